"""The value and the unit of a reading, as a job sees them.

The dashboard, `device list`, alerts, metrics and route conditions all get them here. This module has no rule
of its own for choosing the value: it asks a job's `Record`.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Any, NamedTuple

import msgspec

from gateway.mapreduce.data.records import Record
from gateway.mapreduce.inputs.payload_units import stated_unit, value_field
from gateway.meaning import base_unit, convert, key_of, plain_names
from gateway.observations.formats.reading import is_temperature
from gateway.observations.readings import value_candidates, whole_value

TEXT_CHARACTERS_MAX = 200
_DIGITS_MAX = 10


class MainValue(NamedTuple):
    """A reading's value. It is None for a photograph, a list or a failed reading."""

    value: Any = None
    unit: str = ""
    """Empty unless the reading states one."""
    field: str = ""
    """The value's field, if the reading has several and neither the kind nor the unit tells which it is."""

    @property
    def text(self) -> str:
        """One short, printable line for people. A fraction has at most ten significant digits.

        >>> MainValue(0.1 + 0.2, "V").text, MainValue(True).text, MainValue(3.0, field="seconds").text
        ('0.3 V', 'true', '3 (seconds)')
        """
        if self.value is None:
            return ""
        text = f"{_value_text(self.value)} {self.unit}"
        if self.field:
            text += f" ({self.field})"
        return one_line(text)


def main_value(kind: str, payload: bytes) -> MainValue:
    """Return `Record.value`, and the unit that the reading states."""
    record = _record(kind, payload)
    if not record.fields:
        return MainValue()
    field = value_field(record)
    unit = stated_unit(record) or ""
    is_obvious = unit or len(record.fields) == 1 or key_of(str(field)) in plain_names(kind)
    return MainValue(record.fields[field], unit, "" if is_obvious else str(field))


def candidates_text(payload: bytes) -> str:
    """The fields that could be the value of an object without one, such as `interval 60, mm 0.4`."""
    names = value_candidates(payload)
    fields = _record("", payload).fields if names else {}
    return one_line(", ".join(f"{name} {_value_text(fields[name])}" for name in names if name in fields))


def payload_text(payload: bytes) -> str:
    """The beginning of a payload in JSON."""
    return one_line(msgspec.json.encode(whole_value(payload)).decode())


def one_line(text: str) -> str:
    """Shorten text that comes from a device, and replace its control characters."""
    printable = "".join(character if character.isprintable() else " " for character in text)
    line = " ".join(printable.split())
    if len(line) > TEXT_CHARACTERS_MAX:
        return line[: TEXT_CHARACTERS_MAX - 1] + "…"
    return line


def condition_fields(kind: str, payload: bytes) -> dict[str, Any]:
    """Return `Record.fields`, and the value under the names `value`, the kind, and `celsius` or `percent`.

    A number without a unit is taken to be in the usual unit of its kind.
    """
    record = _record(kind, payload)
    if not record.fields:
        return {}
    value = record.fields[value_field(record)]
    unit = stated_unit(record)
    aliases = {"value": value, kind: value}
    implies_percent = unit == "" and "percent" in plain_names(kind)
    if unit == "%" or implies_percent:
        aliases["percent"] = value
    elif unit is not None and is_temperature(kind):
        temperature_unit = unit or "°C"
        if base_unit(temperature_unit) == "°C":
            aliases["celsius"] = convert(value, temperature_unit, "°C")
    # A real field takes precedence over an alias of the same name.
    return aliases | record.fields


def value_names(kind: str) -> Collection[str]:
    """The names under which `condition_fields` gives a plain number of this kind."""
    return condition_fields(kind, msgspec.msgpack.encode(0)).keys()


def _record(kind: str, payload: bytes) -> Record:
    return Record(device="", sequence=0, kind=kind, t_event=0.0, t_gen=0.0, payload=payload)


def _value_text(value: Any) -> str:
    if isinstance(value, str):
        return value
    if not isinstance(value, float):
        return msgspec.json.encode(value).decode()
    has_many_whole_digits = 10**_DIGITS_MAX <= abs(value) < 2**63
    if has_many_whole_digits:
        return str(round(value))
    return f"{value:.{_DIGITS_MAX}g}"
