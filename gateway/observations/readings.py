"""Decodes payloads for display, route conditions and JSON output."""

from __future__ import annotations

import re
from base64 import b64encode
from math import isfinite
from typing import Any

import msgspec

from edge.observation import Observation
from edge.sensors.datasets import Measurement, Motion
from gateway.meaning import looks_like_a_time, value_fields
from gateway.tables.parsing.cells import GAP_FIELDS

JPEG_START = b"\xff\xd8"
MAP_OR_ARRAY = re.compile(rb"[\x80-\x9f\xdc-\xdf]")
"""How they start in msgpack."""
NOT_FINITE = ("nan", "-nan", "NaN", "NAN", "inf", "-inf", "ovf", "Infinity", "-Infinity")
"""What C, Arduino and JavaScript print for a failed number. In capitals, `INF` is a level of logging."""
GAP_PAYLOAD = msgspec.msgpack.encode(GAP_FIELDS)
"""Says that a sensor has no value from now on. Such a *gap record* is not a reading."""
_EVENT_START = re.compile(rb"[\x81-\x84]\xa6\$event")
"""A msgpack map with one to four entries, whose first key is `$event`."""
CANDIDATES = "$candidates"
_NOTES = ("$bookkeeping", "$copy", CANDIDATES)
_JSON_CELL = re.compile(r'[{\["]|(true|false|null|-?(0|[1-9]\d*)(\.\d+)?([eE][-+]?\d+)?)$')


class Notes(msgspec.Struct, frozen=True, omit_defaults=True, rename="${}".format):
    """Metadata in a payload. Its keys start with `$`, and are not fields of the reading."""

    times: dict[str, str | None] | None = None
    """The dates of an event, in ISO 8601."""
    bookkeeping: tuple[str, ...] = ()
    """Fields that only describe an export or repeat the series. They are ignored when comparing records."""
    copy: int = 0
    """How many equal events its live source sent before it."""
    candidates: tuple[str, ...] = ()
    """The fields that could each be the value. The reading's `value` is then null."""


def notes_of(payload: bytes) -> Notes:
    try:
        return msgspec.msgpack.decode(payload, type=Notes)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError):
        return Notes()


def value_candidates(payload: bytes) -> tuple[str, ...]:
    """The fields among which a job or a chart must choose. Empty if a reading has a value, or has failed."""
    return notes_of(payload).candidates if CANDIDATES.encode() in payload else ()


def with_notes(payload: bytes, notes: Notes) -> bytes:
    """Add notes to a payload in msgpack."""
    value = msgspec.msgpack.decode(payload)
    if not isinstance(value, dict):
        value = {"value": value}
    return msgspec.msgpack.encode(value | msgspec.to_builtins(notes))


def json_value(payload: bytes) -> Any:
    """The value of a payload that is msgpack for a JSON value other than a string; otherwise base64.

    >>> json_value(msgspec.msgpack.encode(21.5)), json_value(b"21.5")
    (21.5, 'MjEuNQ==')
    """
    try:
        value = msgspec.msgpack.decode(payload)
        # This raises if JSON cannot represent the value.
        msgspec.json.encode(value)
    except (msgspec.DecodeError, ValueError, OverflowError, TypeError, RecursionError):
        pass
    else:
        if isinstance(value, dict | list | int | None):
            return value
        if isinstance(value, float) and isfinite(value):
            return value
    return b64encode(payload).decode()


def to_cell(value: Any) -> str:
    """A `json_value` as a CSV cell. Base64 has quotes only if it would be mistaken for JSON."""
    is_plain = isinstance(value, str) and not _JSON_CELL.match(value)
    return str(value) if is_plain else msgspec.json.encode(value).decode()


def from_cell(cell: str) -> Any:
    """Invert `to_cell`. Raises msgspec.DecodeError."""
    return msgspec.json.decode(cell) if _JSON_CELL.match(cell) else cell


def event_payload(fields: dict[str, Any], times: dict[str, str | None] | None = None) -> bytes:
    """Encode a row of an event log. The wrapper keeps its fields from being read as sensor values.

    `times` has the row's dates in ISO 8601.
    """
    return msgspec.msgpack.encode({"$event": fields, "$times": times})


def is_event(payload: bytes) -> bool:
    return _EVENT_START.match(payload) is not None


def whole_value(payload: bytes) -> Any:
    """Like `json_value`, but without `Notes` and the wrapper of an event."""
    value = json_value(payload)
    if not isinstance(value, dict):
        return value
    if is_event(payload):
        return value["$event"]
    for note in _NOTES:
        value.pop(note, None)
    return value


def decode_reading(kind: str, payload: bytes) -> Any:
    """Decode a built-in reading to named units (`{"celsius": 3.9}`), and others with `json_value`.

    In an object, the field with the kind's value comes first, which is where jobs look for it.
    """
    if is_event(payload):
        return whole_value(payload)
    try:
        match kind:
            case "temperature" | "humidity":
                measured = Measurement.decode(payload)
                if _is_measurement(kind, measured, msgspec.msgpack.decode(payload)):
                    return {_UNITS.get(measured.unit, measured.unit): measured.value_hundredths / 100}
            case "motion" | "motion-bursts":
                motion = Motion.decode(payload)
                return {"seconds": motion.duration_ms / 1000, "percent": round(motion.area_ppm / 10_000, 2)}
    except (msgspec.DecodeError, UnicodeDecodeError):
        pass  # a custom payload under a built-in kind
    value = whole_value(payload)
    if isinstance(value, dict) and len(value) > 1 and "value" not in value:
        numbers = numeric_fields(value)
        # Numbers that look like times go last.
        numbers.sort(key=lambda name: looks_like_a_time(value[name]))
        candidates = value_fields(kind, map(str, numbers))
        if candidates and candidates[0] in value:
            best_field = candidates[0]
            # A union keeps the order of its left side, so this moves the field to the front.
            return {best_field: value[best_field]} | value
    return value


def numeric_fields(fields: dict[Any, Any]) -> list[Any]:
    """The names of the numbers, including those that have failed. No other field may take their place."""
    return [
        name for name, value in fields.items() if isinstance(value, int | float | None) or value in NOT_FINITE
    ]


def state_of(kind: str, payload: bytes) -> str | None:
    """A reading's value as text, if it is a state: a boolean, a word, or 0 or 1 without a unit.

    >>> values = True, {"value": "open"}, {"value": 0.0}, 2, {"value": 1, "unit": "mm"}, {"value": "1:30"}
    >>> [state_of("door", msgspec.msgpack.encode(value)) for value in values]
    ['1', 'open', '0', None, None, None]
    """
    value = decode_reading(kind, payload)
    if isinstance(value, dict) and value and "unit" not in value:
        value = value["value"] if "value" in value else next(iter(value.values()))
        if isinstance(value, str) and value[:1].isalpha():
            return value
    return str(int(value)) if value in (0, 1) else None


def _is_measurement(kind: str, measured: Measurement, fields: dict[Any, Any]) -> bool:
    """Whether a payload is a built-in sensor's `Measurement`.

    A device may well send `h` for the humidity and `u` for a unit, beside its temperature.
    """
    others = [str(name) for name, value in fields.items() if name != "h" and isinstance(value, int | float)]
    if not others:
        return True
    return measured.unit in _UNITS and not value_fields(kind, others)


def is_unclear(kind: str, fields: dict[str, Any]) -> bool:
    """Whether no single field of a decoded object is clearly the kind's value."""
    if "value" in fields or (kind, *fields) == ("motion", "seconds", "percent"):
        return False
    names = (str(name) for name in numeric_fields(fields) if not looks_like_a_time(fields[name]))
    return len(value_fields(kind, names)) != 1


def document(observation: Observation) -> dict[str, Any]:
    """Return the JSON form that file and MQTT destinations receive."""
    return {
        "device": observation.id.device,
        "sequence": observation.id.sequence,
        "kind": observation.kind,
        "t_event": observation.t_event,
        "t_gen": observation.t_gen,
        "value": decode_reading(observation.kind, observation.payload),
    }


_UNITS = {"Cel": "celsius", "%RH": "percent"}
