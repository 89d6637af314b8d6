"""A value from a foreign message, and its conversion to Birdhouse's names and units."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Callable, Mapping
from hashlib import blake2b
from math import isfinite
from typing import Any, NamedTuple

from gateway.meaning import DEVICE_NAMES, base_unit, convert, is_one_of, unit_name
from gateway.observations.formats.malformed import Malformed, packed

_SEPARATORS = str.maketrans(" /:", "_.-")
_INVALID = re.compile(r"[^A-Za-z0-9._-]")
KIND_LENGTH_MAX = 32
CELSIUS_DIGITS = 6
"""Converted temperatures are rounded, because most Fahrenheit values have no finite decimal in Celsius."""


class Reading(NamedTuple):
    """One value, with the sender's own names and unit."""

    device: str
    kind: str
    value: Any
    unit: str = ""
    unix_s: float | None = None
    """None means the time of arrival."""
    labels: tuple[tuple[str, Any], ...] = ()
    """The names and values of other fields in the message that could identify the sensor."""
    again_s: float | None = None
    """The later instant with the same local time, in the hour that a clock change repeats."""
    is_dated_by_contact: bool = False
    """Whether `unix_s` says only when a bridge last heard from the device (`last_contact`)."""

    def payload(self, labels: Mapping[str, Any] | None = None) -> bytes:
        """Encode the value. Temperatures and percentages get the fields of the built-in sensors."""
        value = self.value
        if isinstance(value, bytes):
            return value
        if isinstance(value, float) and not isfinite(value):
            raise Malformed(f"the value of {self.kind[:40]!r} must be finite, not {value}")
        if labels and isinstance(value, int | float):
            if self.unit and type(value) is not bool:
                fields = self.with_unit()
            else:
                fields = {"value": value}
            return packed(fields | {name: label for name, label in labels.items() if name not in fields})
        if isinstance(value, str):
            return packed({"value": value})
        plain = packed(value)  # refuses an integer that is too large, before any conversion
        if self.unit and type(value) in (int, float):
            return packed(self.with_unit())
        return plain

    def with_unit(self) -> dict[str, Any]:
        """The fields of a number that has a unit."""
        unit = unit_name(self.unit)
        if unit == "%":
            return {"percent": self.value}
        if unit in ("°C", "°F", "K"):
            # A bare C, F or K counts as a temperature scale only if the kind is a temperature.
            is_bare_letter = self.unit in ("C", "F", "K")
            if not is_bare_letter or is_temperature(self.kind):
                celsius = convert(self.value, unit, "°C")
                if unit != "°C":
                    celsius = round(celsius, CELSIUS_DIGITS)
                return {"celsius": celsius}
        return {"value": self.value, "unit": self.unit}


def is_temperature(kind: str) -> bool:
    """Whether a kind is a temperature.

    The unit alone does not tell: C and F are also coulomb and farad, and light's colour is in kelvin too.
    """
    _, _, last_part = kind.lower().removesuffix(".value").rpartition(".")
    return last_part in ("temperature", "temp")


def check_series(readings: list[Reading]) -> None:
    """Raise Malformed if one message would put different things into one series."""
    if len(readings) <= 1:
        return
    first: dict[tuple[str, str], Reading] = {}
    for reading in readings:
        # Compare each reading with the first one that would go into the same series.
        other = first.setdefault((reading.device, kind_name(reading.kind)), reading)
        kind = f"{reading.kind!r:.40}"
        if other.kind != reading.kind:
            raise Malformed(f"{other.kind!r:.40} and {kind} would be one kind: rename one of them")
        if other.unit and reading.unit and _stored_unit(other) != _stored_unit(reading):
            units = f"{other.unit!r:.20} and in {reading.unit!r:.20}"
            raise Malformed(f"{kind} is in {units}: give each quantity a name of its own")
        if other.value != reading.value and is_one_of(reading.kind, DEVICE_NAMES):
            raise Malformed(f"the field {kind} names several devices: add it to the source's `device`")


def _stored_unit(reading: Reading) -> str:
    unit = unit_name(reading.unit)
    return unit if base_unit(unit) != "°C" else "°C"


def device_name(text: str) -> str:
    """A valid device name. If characters are lost, a hash keeps it apart from similar names.

    >>> device_name("attic/north wall"), device_name("Küche")[:6], device_name("屋根") == device_name("台所")
    ('attic.north_wall', 'Kuche-', False)
    """
    return _valid(text, length_max=63)


def kind_name(text: str) -> str:
    """A valid kind: like `device_name`, but shorter and in lower case."""
    return _valid(text.lower(), length_max=KIND_LENGTH_MAX).lower()


def uncut_kind_name(text: str) -> str:
    """Like `kind_name`, but without cutting it or dropping characters.

    >>> uncut_kind_name("Tags/C4:11/Temperature")
    'tags.c4-11.temperature'
    """
    return text.lower().strip().translate(_SEPARATORS)


def stored_pattern(pattern: str, name_of: Callable[[str], str]) -> str:
    """Apply `device_name` or `kind_name` to a name. In a glob, only the separators can be converted."""
    if re.search(r"[*?]|\[.+]", pattern):
        return pattern.translate(_SEPARATORS)
    return name_of(pattern)


def _valid(text: str, length_max: int) -> str:
    text = text.strip().translate(_SEPARATORS)
    decomposed = unicodedata.normalize("NFKD", text[:length_max])  # `ü` becomes `u` and an accent
    name = _INVALID.sub("", decomposed).lstrip("._-")
    if name == text:
        return name
    digest = blake2b(text.encode(), digest_size=4).hexdigest()
    stem = name[: length_max - len(digest) - 1]
    return f"{stem}-{digest}".lstrip("-")
