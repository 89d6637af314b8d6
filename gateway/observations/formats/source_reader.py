"""Turns a message into readings, as a `Source` says."""

from __future__ import annotations

import re
from codecs import BOM_UTF8
from collections.abc import Iterator
from itertools import islice
from typing import Any

from gateway.meaning import is_one_of, key_of
from gateway.observations.formats.bare_values import check_is_no_picture
from gateway.observations.formats.credentials import MASK, is_credential_name, is_credential_topic, masked
from gateway.observations.formats.dialects import DIALECTS, Dialect
from gateway.observations.formats.documents import FIELDS_MAX, check_fields, check_name, parse_message
from gateway.observations.formats.filters import wildcard_values
from gateway.observations.formats.forms import credentials_in, numbers_in, parse_form
from gateway.observations.formats.malformed import Malformed, OtherFields, packed
from gateway.observations.formats.nesting import Fields, Path, named_item_times, without_positions
from gateway.observations.formats.reading import Reading, kind_name
from gateway.observations.formats.senml import parse_cbor, read_pack
from gateway.observations.formats.source import ARRIVAL, PLACEHOLDER, Source
from gateway.observations.formats.timestamps import (
    Envelope,
    Timestamp,
    check_is_current,
    named_timestamp,
    timestamps_in,
)
from gateway.observations.formats.units import with_stated_units
from gateway.observations.formats.values import has_failed, is_quantity, scalar
from gateway.observations.readings import JPEG_START, event_payload
from gateway.tables.parsing.cells import GAP_FIELDS

MESSAGE_BYTES_MAX = 64 * 1024
_DEPTH_MAX = 16
_ESPHOME_SENSOR = re.compile(r"/sensor/[^/]+/state\Z")
"""Here, `None` is a failed reading (ESPHome's `publish_nan_as_none`). Under other topics it is text."""
_MAY_HAVE_NULL = re.compile(rb'null|""|=(?:&|\s*\Z)')
_TEXT_KINDS = "state status text message"


class SourceReader:
    """Reads the messages under a source's topics. It keeps no state."""

    def __init__(self, source: Source) -> None:
        self._source = source
        self._dialect = DIALECTS.get(source.platform) or Dialect()

    def copied_topic(self, topic: str) -> str:
        """The topic of the JSON object from which a bare value under `topic` may be a copy, if any."""
        return self._dialect.copied_topic(topic)

    def read(self, topic: str, body: bytes, unix_now: float) -> list[Reading]:
        """The readings in a message under a matching topic. Raises Malformed."""
        if self._source.ignores(topic):
            return []
        if body in (b"", b"None") and _ESPHOME_SENSOR.search(topic):
            body = b"nan"
        if not body:
            names_one_series = self._source.kind and not (
                self._source.fields or self._source.event or self._names_fields
            )
            return [Reading(*self._names(topic, values={}), GAP_FIELDS)] if names_one_series else []
        if body.startswith(JPEG_START):
            device, kind = self._names(topic, values={})
            return [Reading(device, kind or "photograph", body)]
        check_is_no_picture(body)
        if len(body) > MESSAGE_BYTES_MAX:
            raise Malformed(f"the message has {len(body)} bytes and the limit is {MESSAGE_BYTES_MAX}")
        if self._source.format == "senml":
            pack = parse_message(body) if is_json(body) else parse_cbor(body)
            check_fields(pack)
            device, kind = self._names(topic, values={})
            readings = [self._with_own_unit(reading) for reading in read_pack(pack, unix_now, device, kind)]
        else:
            readings = self._read_message(topic, self._dialect.repaired(body), unix_now)
        return [reading for reading in readings if reading.value is not None]

    def nulls(self, topic: str, body: bytes, unix_now: float) -> list[Reading]:
        """The series whose last value in a readable message is null or empty.

        A platform's null counts only for a quantity: Zigbee2MQTT sets `action_duration` to null after each
        action.
        """
        if self._source.format == "senml" or body.startswith(JPEG_START) or not _MAY_HAVE_NULL.search(body):
            return []
        readings = self._read_message(topic, self._dialect.repaired(body), unix_now)
        last = {(reading.device, reading.kind): reading for reading in readings}
        nulls = [reading for reading in last.values() if reading.value is None]
        return [reading for reading in nulls if not self._source.is_platform or is_quantity(reading.kind)]

    def _read_message(self, topic: str, body: bytes, unix_now: float) -> list[Reading]:
        value_is_secret = is_credential_topic(topic) and not self._keeps_credential
        form = {} if value_is_secret else self._form(topic, body)
        message: Any
        if form:
            message = self._form_values(form)
        else:
            message = parse_message(body, failed=b'"nan"') if is_json(body) else _text(body)
        if len(list(islice(_flatten(message), FIELDS_MAX + 1))) > FIELDS_MAX:
            raise Malformed(f"the message has more than {FIELDS_MAX} fields")
        check_fields(message)
        is_batch = isinstance(message, list) and all(isinstance(item, dict) for item in message)
        read = self._read_event if self._source.event else self._read_fields
        # A form's texts often include a password, so they are stored only if the source names them.
        keeps_texts = (
            not form or bool(self._source.fields) or (bool(self._source.kind) and not self._source.event)
        )
        readings = []
        for item in message if is_batch else [message]:
            fields = self._masked_fields(item, form, value_is_secret=value_is_secret)
            readings += read(topic, fields, unix_now, is_item=is_batch, keeps_texts=keeps_texts)
        if form and all(reading.value in (None, MASK) for reading in readings):
            raise Malformed(
                "the form has no number or state: to store a text, name it in the source's `fields`"
            )
        return readings

    def _form(self, topic: str, body: bytes) -> dict[str, Any]:
        """The fields of a form. Empty for JSON, and for a text that only looks like one, as `mode=auto`."""
        form = parse_form(body)
        if not form or self._source.is_platform:  # No platform sends forms.
            return {}
        if self._source.fields or (len(form) > 1 and credentials_in(form)):
            return form
        if not self._source.kind:
            return form if numbers_in(form) or credentials_in(form) else {}
        if self._source.event:
            return form if numbers_in(form) else {}
        if self._names_fields or self._has_value_of_kind(topic, form):
            return form
        # As a text, its numbers would be lost to jobs without notice. But a text sensor may say anything.
        _, kind = self._names(topic, form)
        may_be_text = is_one_of(kind, _TEXT_KINDS) or _ESPHOME_SENSOR.search(topic)
        return form if numbers_in(form) and not may_be_text else {}

    @property
    def _names_fields(self) -> bool:
        """Whether the time, the device or the kind comes from a field. A text has no fields."""
        placeholders = PLACEHOLDER.findall(self._source.device + self._source.kind)
        return self._source.time not in ("", ARRIVAL) or not all(map(str.isdecimal, placeholders))

    def _has_value_of_kind(self, topic: str, form: dict[str, Any]) -> bool:
        """Whether a form has a value for the source's kind. Without a number, `state=open` is a text."""
        _, kind = self._names(topic, form)
        values = self._form_values(form)
        (name,) = self._chosen_fields(kind, {}, values).values()
        if name not in values or isinstance(values[name], list):
            return False
        return bool(numbers_in(form)) or not isinstance(scalar(values[name], kind), str)

    def _form_values(self, form: dict[str, Any]) -> dict[str, Any]:
        """A form's empty field is null. An empty time, or an event's empty field, is missing."""
        return {
            name: text or None
            for name, text in form.items()
            if text or not (self._source.event or name == self._source.time)
        }

    def _masked_fields(self, message: Any, form: dict[str, Any], *, value_is_secret: bool) -> Fields:
        """A message's fields with the credentials masked, except those that the source names."""
        named = {
            *self._source.fields.values(),
            self._source.time or None,
            *PLACEHOLDER.findall(self._source.device + self._source.kind),
        }
        sent = dict(_flatten(message))
        if self._keeps_credential and not self._source.event:
            named.update(
                self._chosen_fields(self._source.kind, sent, {".".join(path): None for path in sent}).values()
            )
        safe = masked(message | credentials_in(form) if form else message, value_is_secret=value_is_secret)
        return dict(_flatten(safe)) | {path: value for path, value in sent.items() if ".".join(path) in named}

    @property
    def _keeps_credential(self) -> bool:
        """Whether `kind` is a credential's name. A sender's topic, as in `{2}`, cannot ask for one."""
        return is_credential_name(self._source.kind) and not PLACEHOLDER.search(self._source.kind)

    def _with_own_unit(self, reading: Reading) -> Reading:
        return reading._replace(unit=self._source.units.get(kind_name(reading.kind), reading.unit))

    def _read_fields(
        self, topic: str, fields: Fields, unix_now: float, *, is_item: bool, keeps_texts: bool
    ) -> list[Reading]:
        """Read the fields that the source chooses, or else all that are neither a time nor the device."""
        dialect = self._dialect
        paths = {".".join(path): path for path in fields}
        values = {name: fields[path] for name, path in paths.items()}
        device, kind = self._names(topic, values)
        timestamps = timestamps_in(values, self._source.timezone)
        rest = self._without_time_and_device(fields, timestamps)
        envelope = self._envelope(fields, values, timestamps, unix_now)
        chosen = self._chosen_fields(kind, fields, values)
        if chosen:
            present = self._present(chosen, values)
            stored = [paths[name] for name in present.values() if paths[name] in rest]
            own_times = dialect.own_times(rest, envelope, stored)
            readings = []
            for field_kind, name in present.items():
                reading = Reading(device, field_kind, values[name], dialect.unit(paths[name], fields))
                readings.append(_dated(_checked(reading), own_times.get(paths[name])))
        else:
            readings = list(map(_checked, dialect.readings(device, topic, rest, envelope)))
        readings = with_stated_units(readings, values, chosen, self._with_own_unit)

        labels = (("topic", topic), *dialect.labels(fields).items())
        completed = []
        for reading in readings:
            value = self._value(reading.kind, reading.value)
            # `nan`, unlike null, says that the sensor failed.
            if has_failed(reading.value, reading.kind) and not dialect.is_text(reading.kind):
                value = GAP_FIELDS
            if keeps_texts or value == MASK or not isinstance(value, str):
                completed.append(reading._replace(value=value, labels=labels))
        return self._with_times(completed, values, envelope, is_item=is_item)

    def _read_event(
        self, topic: str, fields: Fields, unix_now: float, *, is_item: bool, keeps_texts: bool
    ) -> list[Reading]:
        """Read the same fields as one record. It gets the time of its first field that has one."""
        paths = {".".join(path): path for path in fields}
        values = {name: fields[path] for name, path in paths.items()}
        device, kind = self._names(topic, values)
        timestamps = timestamps_in(values, self._source.timezone)
        rest = self._without_time_and_device(fields, timestamps)
        if self._source.fields:
            chosen = {
                heading: paths[name] for heading, name in self._present(self._source.fields, values).items()
            }
        else:
            chosen = {".".join(path) or "value": path for path in rest}
        cells = {}
        for heading, path in chosen.items():
            cell = self._value(heading, fields[path])
            # A failed cell stays as null, because jobs take an event's first cell for its value.
            if cell is None and not has_failed(fields[path]):
                continue
            if keeps_texts or cell == MASK or not isinstance(cell, str):
                cells[heading] = cell
        cells = dict(sorted(cells.items(), key=lambda cell: cell[1] == MASK))
        packed(cells)  # refuses an integer that is too large

        envelope = self._envelope(fields, values, timestamps, unix_now)
        own_times = self._dialect.own_times(
            rest, envelope, [path for path in chosen.values() if path in rest]
        )
        own_time = next((own_times[path] for path in chosen.values() if path in own_times), None)
        event = _dated(Reading(device, kind or "event", event_payload(cells, times={})), own_time)
        return self._with_times([event], values, envelope, is_item=is_item) if fields else []

    def _value(self, kind: str, written: Any) -> Any:
        stays_text = written and self._dialect.is_text(kind)
        return written if stays_text else scalar(written, kind)

    def _without_time_and_device(self, fields: Fields, timestamps: list[Timestamp]) -> Fields:
        used = {self._source.time or self._dialect.time, *PLACEHOLDER.findall(self._source.device)}
        if self._source.time == ARRIVAL:
            used.add(self._dialect.time)
        used.update(timestamp.field for timestamp in timestamps)
        used.discard("")  # an unset `time` must not exclude a bare value, whose name is empty
        return {path: value for path, value in fields.items() if ".".join(path) not in used}

    def _envelope(
        self, fields: Fields, values: dict[str, Any], timestamps: list[Timestamp], unix_now: float
    ) -> Envelope:
        """Apply `time`, which names a field of the message, a field of its items, or the arrival."""
        item_times = {}
        if not self._source.time:
            message_time = self._detected_time(values, timestamps)
        elif self._source.time in values:
            needs_zone = self._dialect.local_time
            message_time = named_timestamp(
                self._source.time, values[self._source.time], self._source.timezone, needs_zone=needs_zone
            )
        elif self._source.time == ARRIVAL:
            message_time = None
        elif self._source.time in map(without_positions, fields):
            item_times = named_item_times(fields, self._source.time, self._source.timezone)
            message_time = self._detected_time(values, timestamps)
        else:
            raise missing_field(self._source.time, values)
        return Envelope(
            self._source.timezone, message_time, unix_now, item_times, is_settled=bool(self._source.time)
        )

    def _detected_time(self, values: dict[str, Any], timestamps: list[Timestamp]) -> Timestamp | None:
        """The time in the field that the platform names, or else the best of `timestamps`."""
        name = self._dialect.time
        named = None
        if name:
            named = named_timestamp(
                name, values.get(name), self._source.timezone, needs_zone=self._dialect.local_time
            )
        if not timestamps:
            return named
        if timestamps[0].field == "Epoch":  # Tasmota's `Epoch` needs no zone
            return timestamps[0]
        return named or timestamps[0]

    def _with_times(
        self, readings: list[Reading], values: dict[str, Any], envelope: Envelope, *, is_item: bool
    ) -> list[Reading]:
        """Give the message's time to readings without their own, and to all if `time` says so."""
        dialect, message_time = self._dialect, envelope.time
        dates_all = bool(self._source.time) and not envelope.item_times
        is_contact = bool(
            dialect.time_is_last_contact and message_time and message_time.field == dialect.time
        )
        dated = [
            _dated(reading, message_time)._replace(is_dated_by_contact=is_contact)
            if dates_all or not reading.unix_s
            else reading
            for reading in readings
        ]
        if self._source.time != ARRIVAL and any(reading.unix_s is None for reading in dated):
            considered = {self._source.time: values.get(self._source.time)} if self._source.time else values
            check_is_current(considered, envelope.unix_now, is_item=is_item)
        return dated

    def _present(self, chosen: dict[str, str], values: dict[str, Any]) -> dict[str, str]:
        """The chosen fields that a message has. Raises Malformed if it has none."""
        present = {kind: name for kind, name in chosen.items() if name in values}
        if present:
            return present
        if self._source.fields:
            raise OtherFields(missing_field(" or ".join(chosen.values()), values).problem)
        (kind,) = chosen
        raise missing_field(f"value or {kind[:40]}", values, hint="; name one in the source's `fields`")

    def _chosen_fields(self, kind: str, fields: Fields, values: dict[str, Any]) -> dict[str, str]:
        """The field of each kind. It is empty if the source names neither fields nor a kind."""
        if self._source.fields:
            return self._source.fields
        if not kind:
            return {}
        if () in fields:  # the message is a bare value
            return {kind: ""}
        for name in values:
            if key_of(name) == key_of(kind):
                return {kind: name}
        return {kind: "value"}

    def _names(self, topic: str, values: dict[str, Any]) -> tuple[str, str]:
        """The device and the kind, with their placeholders filled in."""
        wildcards = wildcard_values(self._source.filter, topic)

        def fill(placeholder: re.Match[str]) -> str:
            name = placeholder[1]
            if name.isdecimal():
                return wildcards[int(name) - 1]
            if values.get(name) in (None, "nan"):
                raise missing_field(name, values)
            return str(values[name])

        default = wildcards[self._source.device_wildcard] if wildcards else ""
        device = PLACEHOLDER.sub(fill, self._source.device) or default
        kind = PLACEHOLDER.sub(fill, self._source.kind)
        return device, kind


def is_json(body: bytes) -> bool:
    """Whether a message starts like a JSON object, array or string."""
    return body.removeprefix(BOM_UTF8).lstrip().startswith((b"{", b"[", b'"'))


def missing_field(name: str, values: dict[str, Any], hint: str = "") -> Malformed:
    return Malformed(f"the message has no field {name}: it has {', '.join(values)[:200] or 'none'}{hint}")


def _text(body: bytes) -> str | None:
    try:
        text = body.decode("utf-8-sig").rstrip("\0").strip()
    except UnicodeDecodeError:
        raise Malformed("expected JSON or a bare value in UTF-8") from None
    return None if text == "null" else text


def _flatten(value: Any, path: Path = ()) -> Iterator[tuple[Path, Any]]:
    if len(path) > _DEPTH_MAX:
        raise Malformed(f"the message is nested more than {_DEPTH_MAX} levels deep")
    if path and value == {}:  # It has no reading, but the field is there.
        yield path, None
    elif isinstance(value, dict):
        for key, inner in value.items():
            yield from _flatten(inner, (*path, str(key)))
    elif isinstance(value, list):
        for index, inner in enumerate(value):
            yield from _flatten(inner, (*path, str(index)))
    else:
        yield path, value


def _checked(reading: Reading) -> Reading:
    """Refuse a long name before the next reading copies it. Names can also come from a message's values."""
    check_name(reading.device, "device")
    check_name(reading.kind, "kind")
    check_name(reading.unit, "unit")
    return reading


def _dated(reading: Reading, timestamp: Timestamp | None) -> Reading:
    if timestamp is None:
        return reading._replace(unix_s=None, again_s=None)
    return reading._replace(unix_s=timestamp.unix_s, again_s=timestamp.again_s)
