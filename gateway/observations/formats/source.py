"""A spec's `[[gateway.source]]`, which maps the messages under an MQTT topic to readings."""

from __future__ import annotations

import re
from codecs import BOM_UTF8
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Any, Literal

import msgspec

from edge.mqtt.messages import topic_matches
from gateway.observations.formats.credentials import is_credential, is_credential_name
from gateway.observations.formats.dialects import DIALECTS, Dialect, Fields, Path
from gateway.observations.formats.documents import BATCH_MAX, Malformed, packed, parse_json
from gateway.observations.formats.filters import is_filter, wildcard_values
from gateway.observations.formats.forms import has_credential_among_fields, numbers_in, parse_form
from gateway.observations.formats.reading import Reading, kind_name
from gateway.observations.formats.senml import parse_cbor, read_pack
from gateway.observations.formats.timestamps import Envelope, Timestamp, named_timestamp, timestamps_in
from gateway.observations.formats.units import with_stated_units
from gateway.observations.formats.values import scalar
from gateway.observations.readings import JPEG_START, event_payload
from gateway.observations.validation import KIND
from underlay.data.meaning import key_of
from underlay.data.tables.parsing.cells import GAP_FIELDS, is_marker
from underlay.data.times import zone_of
from underlay.errors import InputError

MESSAGE_BYTES_MAX = 64 * 1024
_DEPTH_MAX = 16
_ESPHOME_SENSOR = re.compile(r"/sensor/[^/]+/state\Z")
"""Here, `None` is a failed reading (ESPHome's `publish_nan_as_none`). Under other topics it is text."""
_PLACEHOLDER = re.compile(r"\{([^{}]+)\}")


class Source(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """How to read the messages that your own devices publish."""

    topic: str = ""
    """An MQTT topic filter, such as `tele/+/SENSOR`. Default: the usual one of `format`."""
    format: (
        Literal[
            "json", "senml", "tasmota", "zigbee2mqtt", "home-assistant", "the-things-network", "chirpstack"
        ]
        | None
    ) = None
    """Default: the format whose usual topic this is, or else `json`, which includes bare values and
    forms."""
    device: str = ""
    """The device's name. `{1}` is the topic's first wildcard (the default), and `{a.b}` is a field."""
    kind: str = ""
    """The kind of a bare value, the field `value`, a JPEG or an event, with the same placeholders. Default:
    the topic's last level, but `photograph` for a JPEG and `event` for an event."""
    fields: dict[str, str] = {}
    """The field of each kind, such as `temperature = "AM2301.Temperature"`. Default: all fields."""
    units: dict[str, str] = {}
    """The unit of each kind, such as `Cel`, `°F`, `%` or `hPa`."""
    time: str = ""
    """The field with the time: ISO 8601, or Unix time in s, ms, µs or ns. Default: a field such as
    `timestamp` that has such a time, or else the time of arrival. For photographs: `exif` or
    `arrival`. Default: EXIF, if it is at most 30 days old."""
    timezone: str = ""
    """The zone of times that have none, such as `Europe/Berlin` or `+01:00`."""
    repeats: Literal["keep", "drop", "distinct"] | None = None
    """What `birdhouse serve` does with an MQTT message that equals the last one of its topic. Default: keep
    it, unless a bridge replays it when it connects. Equal messages with one time of their own are one
    event, unless this is `distinct`."""
    event: bool = False
    """Store each message as one record with all its `fields`, instead of a reading for each field."""

    @property
    def filter(self) -> str:
        """The effective topic filter."""
        return self.topic or self._dialect.topic

    @property
    def device_template(self) -> str:
        """The effective `device`."""
        count = len(wildcard_values(self.filter, self.filter))
        if self.device or not count:
            return self.device
        index = self._dialect.device_wildcard % count  # -1 becomes the last wildcard
        return "{" + str(index + 1) + "}"  # placeholders count from 1

    @property
    def _dialect(self) -> Dialect:
        if self.format:
            return DIALECTS.get(self.format) or Dialect()
        for dialect in DIALECTS.values():
            if dialect.topic == self.topic:
                return dialect
        return Dialect()

    def check(self, key: str) -> None:
        """Raise InputError for invalid settings. `key` is this table's path in the spec."""
        if not is_filter(self.filter):
            problem = f"invalid topic filter {self.topic!r}" if self.topic else "a topic is required"
            raise InputError(
                problem,
                key=f"{key}.topic",
                hint='such as "garden/+/air": + is one whole level, and a final # is all further levels',
            )
        if re.fullmatch(r"birdhouse/[^/]*/[^/#]*", self.topic):
            self._check_own_topic(key)
        else:
            self._check_templates(key)
        for table in ("fields", "units"):
            for kind in getattr(self, table):
                if not KIND.match(kind):
                    hint = f"the keys of this table are kinds, such as {kind_name(kind)!r}"
                    raise InputError(f"invalid kind {kind!r}", key=f"{key}.{table}", hint=hint)
        if self.format == "senml":
            for name in ("fields", "time", "timezone", "event"):
                if getattr(self, name):
                    raise InputError("has no effect on SenML", key=f"{key}.{name}", hint="remove it")
        if self.event and self.units:
            hint = "remove it, and put the unit into the field's name"
            raise InputError("has no effect on an event", key=f"{key}.units", hint=hint)
        try:
            zone_of(self.timezone)
        except ValueError as error:
            raise InputError(str(error), key=f"{key}.timezone") from None

    def _check_own_topic(self, key: str) -> None:
        allowed = Source(self.topic, time=self.time, timezone=self.timezone, repeats=self.repeats)
        sets_other_keys = self != allowed
        sets_only_topic = self == Source(self.topic)
        if sets_other_keys or sets_only_topic:
            problem = "topics of the form birdhouse/DEVICE/KIND cannot be mapped"
            raise InputError(problem, key=f"{key}.topic", hint="publish under another first level")
        if self.time not in ("", "exif", "arrival"):
            problem = "applies only to photographs under birdhouse/DEVICE/KIND"
            raise InputError(problem, key=f"{key}.time", hint='use "exif" or "arrival"')

    def _check_templates(self, key: str) -> None:
        count = len(wildcard_values(self.filter, self.filter))
        if not count and not self.device and self.format != "senml":
            hint = 'use a name, or a field such as "{id}"'
            raise InputError("is required if the topic has no wildcard", key=f"{key}.device", hint=hint)
        for name in ("device", "kind"):
            for placeholder in _PLACEHOLDER.findall(getattr(self, name)):
                if placeholder.isdecimal() and not 1 <= int(placeholder) <= count:
                    hint = f"{self.filter!r} has {count}, counted from 1"
                    raise InputError(f"there is no wildcard {placeholder}", key=f"{key}.{name}", hint=hint)

    def ignores(self, topic: str) -> bool:
        """Whether a matching topic carries commands or status instead of readings."""
        return self._dialect.ignores(topic)

    def read(self, topic: str, body: bytes, unix_now: float) -> list[Reading]:
        """The readings in a message under a matching topic. Raises Malformed."""
        if not body or self.ignores(topic):  # an empty message deletes a retained one
            return []
        if body.startswith(JPEG_START):
            device, kind = self._names(topic, values={})
            return [Reading(device, kind or "photograph", body)]
        if len(body) > MESSAGE_BYTES_MAX:
            raise Malformed(f"the message has {len(body)} bytes and the limit is {MESSAGE_BYTES_MAX}")
        if self.format == "senml":
            pack = parse_json(body) if is_json(body) else parse_cbor(body)
            device, kind = self._names(topic, values={})
            readings = [self._with_own_unit(reading) for reading in read_pack(pack, unix_now, device, kind)]
        else:
            readings = self._read_message(topic, self._dialect.repaired(body))
        return [reading for reading in readings if reading.value is not None]

    def _read_message(self, topic: str, body: bytes) -> list[Reading]:
        if body == b"None" and _ESPHOME_SENSOR.search(topic):
            body = b"nan"
        form = self._form(topic, body)
        message: Any
        if form:
            message = self._form_values(form)
        else:
            message = parse_message(body) if is_json(body) else _text(body)
        fields = dict(islice(_flatten(message), BATCH_MAX + 1))
        if len(fields) > BATCH_MAX:
            raise Malformed(f"the message has more than {BATCH_MAX} fields")
        is_batch = isinstance(message, list) and all(isinstance(item, dict) for item in message)
        items = [dict(_flatten(item)) for item in message] if is_batch else [fields]
        items = [self._without_credentials(topic, item) for item in items]
        read = self._read_event if self.event else self._read_fields
        # A form's texts often include a password, so they are stored only if the source names them.
        keeps_texts = not form or bool(self.fields) or (bool(self.kind) and not self.event)
        return [reading for item in items for reading in read(topic, item, keeps_texts=keeps_texts)]

    def _form(self, topic: str, body: bytes) -> dict[str, Any]:
        """The fields of a form. Empty for JSON, and for a text that only looks like one, as `mode=auto`."""
        form = parse_form(body)
        if not form or self._dialect.topic:  # No platform sends forms.
            return {}
        if self.fields or has_credential_among_fields(form):
            return form
        if not self.kind:
            return form if numbers_in(form) or any(map(is_credential_name, form)) else {}
        if self.event:
            return form if numbers_in(form) else {}
        return form if self._names_fields or self._has_value_of_kind(topic, form) else {}

    @property
    def _names_fields(self) -> bool:
        """Whether the time, the device or the kind comes from a field. A text has no fields."""
        placeholders = _PLACEHOLDER.findall(self.device + self.kind)
        return bool(self.time) or not all(map(str.isdecimal, placeholders))

    def _has_value_of_kind(self, topic: str, form: dict[str, Any]) -> bool:
        """Whether a form has a value for the source's kind. Without a number, `state=open` is a text."""
        _, kind = self._names(topic, form)
        values = self._form_values(form)
        (name,) = self._chosen_fields(kind, {}, values).values()
        if name not in values or isinstance(values[name], list):
            return False
        return bool(numbers_in(form)) or not isinstance(scalar(values[name], kind), str)

    def _form_values(self, form: dict[str, Any]) -> dict[str, Any]:
        """Leave out a form's empty fields, and its credentials unless the source names them."""
        named = self._named_fields
        return {
            name: text
            for name, text in form.items()
            if text and (name in named or not is_credential_name(name))
        }

    def _without_credentials(self, topic: str, fields: Fields) -> Fields:
        """Leave out a message's credentials, unless the source names them."""
        credentials = {path for path, value in fields.items() if is_credential(path, value)}
        if not credentials:
            return fields
        named = self._named_fields
        if not self.event:
            values = {".".join(path): value for path, value in fields.items()}
            _, kind = self._names(topic, values)
            named.update(self._chosen_fields(kind, fields, values).values())
        return {
            path: value
            for path, value in fields.items()
            if path not in credentials or ".".join(path) in named
        }

    @property
    def _named_fields(self) -> set[str]:
        """The fields that `fields`, `time` or a placeholder names."""
        return {*self.fields.values(), self.time, *_PLACEHOLDER.findall(self.device + self.kind)}

    def _with_own_unit(self, reading: Reading) -> Reading:
        return reading._replace(unit=self.units.get(kind_name(reading.kind), reading.unit))

    def _read_fields(self, topic: str, fields: Fields, *, keeps_texts: bool) -> list[Reading]:
        """Read the fields that the source chooses, or else all that are neither a time nor the device."""
        dialect = self._dialect
        paths = {".".join(path): path for path in fields}
        values = {name: fields[path] for name, path in paths.items()}
        device, kind = self._names(topic, values)
        timestamps = timestamps_in(values, self.timezone)
        rest = self._without_time_and_device(fields, timestamps)
        envelope = Envelope(self.timezone, self._message_time(values, timestamps))
        chosen = self._chosen_fields(kind, fields, values)
        if chosen:
            own_times = dialect.own_times(rest, envelope)
            readings = []
            for field_kind, name in _present(chosen, values).items():
                reading = Reading(device, field_kind, values[name], dialect.unit(paths[name], fields))
                readings.append(_dated(reading, own_times.get(paths[name])))
        else:
            readings = list(dialect.readings(device, topic, rest, envelope))
        readings = with_stated_units(readings, values, chosen, self._with_own_unit)

        labels = (("topic", topic), *dialect.labels(fields).items())
        completed = []
        for reading in readings:
            value = self._value(reading.kind, reading.value)
            if value is None and is_marker(reading.value):  # `nan`, unlike null, says that the sensor failed
                value = GAP_FIELDS
            if keeps_texts or not isinstance(value, str):
                completed.append(self._with_time(reading._replace(value=value, labels=labels), envelope.time))
        return completed

    def _read_event(self, topic: str, fields: Fields, *, keeps_texts: bool) -> list[Reading]:
        """Read the same fields as one record. It gets the time of its first field that has one."""
        paths = {".".join(path): path for path in fields}
        values = {name: fields[path] for name, path in paths.items()}
        device, kind = self._names(topic, values)
        timestamps = timestamps_in(values, self.timezone)
        rest = self._without_time_and_device(fields, timestamps)
        if self.fields:
            chosen = {heading: paths[name] for heading, name in _present(self.fields, values).items()}
        else:
            chosen = {".".join(path) or "value": path for path in rest}
        cells = {}
        for heading, path in chosen.items():
            cell = self._value(heading, fields[path])
            if cell is not None and (keeps_texts or not isinstance(cell, str)):
                cells[heading] = cell
        packed(cells)  # refuses an integer that is too large

        envelope = Envelope(self.timezone, self._message_time(values, timestamps))
        own_times = self._dialect.own_times(rest, envelope)
        own_time = next((own_times[path] for path in chosen.values() if path in own_times), None)
        event = _dated(Reading(device, kind or "event", event_payload(cells, times={})), own_time)
        return [self._with_time(event, envelope.time)] if fields else []

    def _value(self, kind: str, written: Any) -> Any:
        stays_text = written and self._dialect.is_text(kind)
        return written if stays_text else scalar(written, kind)

    def _without_time_and_device(self, fields: Fields, timestamps: list[Timestamp]) -> Fields:
        used = {self.time or self._dialect.time, *_PLACEHOLDER.findall(self.device)}
        used.update(timestamp.field for timestamp in timestamps)
        used.discard("")  # an unset `time` must not exclude a bare value, whose name is empty
        return {path: value for path, value in fields.items() if ".".join(path) not in used}

    def _with_time(self, reading: Reading, message_time: Timestamp | None) -> Reading:
        """A reading keeps the time of its own object, unless `time` names a field."""
        if reading.unix_s and not self.time:
            return reading
        return _dated(reading, message_time)

    def _message_time(self, values: dict[str, Any], timestamps: list[Timestamp]) -> Timestamp | None:
        """The time in the field that the source or its platform names, or else the best of `timestamps`."""
        if self.time and self.time not in values:
            raise _missing(self.time, values)
        name = self.time or self._dialect.time
        named = None
        if name:
            named = named_timestamp(
                name, values.get(name), self.timezone, needs_zone=self._dialect.local_time
            )
        if self.time or not timestamps:
            return named
        if timestamps[0].field == "Epoch":  # Tasmota's `Epoch` needs no zone
            return timestamps[0]
        return named or timestamps[0]

    def _chosen_fields(self, kind: str, fields: Fields, values: dict[str, Any]) -> dict[str, str]:
        """The field of each kind. It is empty if the source names neither fields nor a kind."""
        if self.fields:
            return self.fields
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
        wildcards = wildcard_values(self.filter, topic)

        def fill(placeholder: re.Match[str]) -> str:
            name = placeholder[1]
            if name.isdecimal():
                return wildcards[int(name) - 1]
            if values.get(name) is None:
                raise _missing(name, values)
            return str(values[name])

        default = wildcards[self._dialect.device_wildcard] if wildcards else ""
        device = _PLACEHOLDER.sub(fill, self.device) or default
        kind = _PLACEHOLDER.sub(fill, self.kind)
        return device, kind


READY_MADE = tuple(Source(dialect.topic) for dialect in DIALECTS.values())
ESPHOME = (
    Source("+/sensor/+/state", kind="{2}"),
    Source("+/binary_sensor/+/state", kind="binary_{2}"),
    Source("+/switch/+/state", kind="switch_{2}"),
)
"""Built in only on a service's own ports. These filters start with a wildcard, so they overlap the others,
and a subscription to all of them could bring a broker's whole traffic."""


def repeats_setting(sources: Sequence[Source], topic: str) -> str | None:
    """`repeats` of the first source that matches."""
    for source in sources:
        if topic_matches(source.filter, topic):
            return source.repeats
    return None


def parse_message(body: bytes) -> Any:
    """Like `parse_json`, but read a bare `nan` as null. Firmware prints it after a failed reading."""
    try:
        return parse_json(body)
    except Malformed:
        return parse_json(re.sub(rb'":\s*-?(?i:nan)(?=\s*[,}])', b'":null', body))


def is_json(body: bytes) -> bool:
    """Whether a message starts like a JSON object, array or string."""
    return body.removeprefix(BOM_UTF8).lstrip().startswith((b"{", b"[", b'"'))


def _text(body: bytes) -> str | None:
    try:
        text = body.decode("utf-8-sig").rstrip("\0").strip()
    except UnicodeDecodeError:
        raise Malformed("expected JSON or a bare value in UTF-8") from None
    return None if text == "null" else text


def _flatten(value: Any, path: Path = ()) -> Iterator[tuple[Path, Any]]:
    if len(path) > _DEPTH_MAX:
        raise Malformed(f"the message is nested more than {_DEPTH_MAX} levels deep")
    if isinstance(value, dict):
        for key, inner in value.items():
            yield from _flatten(inner, (*path, str(key)))
    elif isinstance(value, list):
        for index, inner in enumerate(value):
            yield from _flatten(inner, (*path, str(index)))
    else:
        yield path, value


def _dated(reading: Reading, timestamp: Timestamp | None) -> Reading:
    if timestamp is None:
        return reading._replace(unix_s=None, again_s=None)
    return reading._replace(unix_s=timestamp.unix_s, again_s=timestamp.again_s)


def _present(chosen: dict[str, str], values: dict[str, Any]) -> dict[str, str]:
    """The chosen fields that a message has. Raises Malformed if it has none."""
    present = {kind: name for kind, name in chosen.items() if name in values}
    if not present:
        raise _missing(" or ".join(chosen.values()), values)
    return present


def _missing(name: str, values: dict[str, Any]) -> Malformed:
    return Malformed(f"the message has no field {name}: it has {', '.join(values)[:200] or 'none'}")
