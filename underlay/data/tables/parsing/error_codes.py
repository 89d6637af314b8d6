"""Decides which numbers of a column are error codes, and so no values.

The rule needs only the cell and the names of its column, so that every part of every file is read alike:
-9999 and its like are error codes, and -127 is one in a temperature. A column of power, money, elevations or
coordinates has none. `checking.doubtful_codes` asks about the numbers that this rule may have misjudged.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import lru_cache
from math import isfinite
from typing import NamedTuple

from underlay.data import rules
from underlay.data.meaning import base_unit, key_of, unit_name
from underlay.data.tables.layout import Field, Layout
from underlay.diagnostics import Diagnostic
from underlay.wording import abridged_list

GENERAL_CODES = (
    -999999,
    -99999,
    -32768,
    -9999.99,
    -9999.9,
    -9999,
    -9900,
    -7999,
    -6999,
    -999.99,
    -999.9,
    -999,
)
DISCONNECTED_CELSIUS = -127
"""What the usual library of the DS18B20 returns if the sensor does not answer."""
_TEMPERATURE = re.compile(r"(?<!at)temp(?![ol])|celsius|ds18|°[cf]|[℃℉]", re.IGNORECASE)
_SIGNED_WORDS = (
    "power energy watts? grid export balance amount price costs? profit revenue eur usd gbp chf "
    "elev(ation)? alt(itude)? x y z easting northing"
)
_SIGNED = re.compile(rf"(?<![a-z])({_SIGNED_WORDS.replace(' ', '|')})(?![a-z])|[€$£]")
"""Matches the name or the unit of a quantity that really reaches numbers such as -999."""
_BRACKETS = re.compile(r"[(\[].*")
CAMEL_HUMP = re.compile(r"(?<=[a-z])(?=[A-Z])")


class FoundCode(NamedTuple):
    """An error code that a reader has left out."""

    heading: str
    field: str
    kind: str
    """The kind of the records whose value it is. It is empty in any other field."""
    number: float


class CodeLog:
    """Collects the error codes that readers leave out of the rows with a selected device and time."""

    def __init__(self, selects: Callable[[str, float], bool] = lambda device, t_event: True) -> None:
        self.selects = selects
        self.found: set[FoundCode] = set()


def codes_of(layout: Layout, field: Field, kind: str = "") -> frozenset[float]:
    """The error codes of a column. `kind` is the row's kind, which matters if `has_codes_by_kind`."""
    if not layout.drops_codes or field.text:
        return frozenset()
    names = layout.names[field.at], field.name, _kind_of(layout, field, kind)
    return _codes(names, field.unit, layout.missing, layout.not_missing)


def has_codes_by_kind(layout: Layout, field: Field) -> bool:
    """Whether a column holds the values of several kinds, whose codes may differ."""
    return layout.drops_codes and layout.kind >= 0 and _is_value(layout, field)


def possible_codes(layout: Layout) -> list[float]:
    """Every number that may be an error code in some column."""
    if not layout.drops_codes:
        return []
    stated = [number for name, number in _stated(layout.missing) if name]
    return [*GENERAL_CODES, DISCONNECTED_CELSIUS, *stated]


def found_code(layout: Layout, field: Field, kind: str, number: float) -> FoundCode:
    return FoundCode(layout.names[field.at], field.name, _kind_of(layout, field, kind), float(number))


def stated_numbers(words: tuple[str, ...], names: Iterable[str]) -> list[float]:
    """The numbers of an option such as `missing` that apply to a column with these names.

    >>> stated_numbers(("-1", "ERR", "co2=999", "wind=99"), ["CO2 (ppm)"])
    [-1.0, 999.0]
    """
    keys = {""}
    for name in names:
        keys |= {key_of(name), key_of(_BRACKETS.sub("", name))}
    return [number for name, number in _stated(words) if name in keys]


def about_codes(found: Iterable[FoundCode]) -> Iterator[Diagnostic]:
    """One note for all error codes that were left out."""
    found = sorted(found)
    if not found:
        return
    numbers = ",".join(f"{number:g}" for number in sorted({code.number for code in found}))
    headings = abridged_list(list(dict.fromkeys(repr(code.heading) for code in found)), 3)
    problem = f"{numbers} in {headings} is an error code, and is read as no value"
    yield rules.ERROR_CODE(problem, f"Use --not-missing={numbers} to keep it.")


def _is_value(layout: Layout, field: Field) -> bool:
    return not layout.wide and layout.value is not None and layout.value.at == field.at


def _kind_of(layout: Layout, field: Field, kind: str) -> str:
    if layout.wide:
        return field.name
    if _is_value(layout, field):
        return kind or layout.kind_name
    return ""


@lru_cache(1 << 12)
def _codes(
    names: tuple[str, ...], unit: str, missing: tuple[str, ...], not_missing: tuple[str, ...]
) -> frozenset[float]:
    text = " ".join((*names, unit))
    base = base_unit(unit_name(unit))
    codes: set[float] = set(GENERAL_CODES)
    if base == "°C" or _TEMPERATURE.search(text):
        codes.add(DISCONNECTED_CELSIUS)
    elif base in ("W", "kWh") or _SIGNED.search(CAMEL_HUMP.sub(" ", text).lower()):
        codes.clear()
    codes.update(stated_numbers(missing, names))
    codes.difference_update(stated_numbers(not_missing, names))
    # What is missing in every column is left out like a word, without a note.
    return frozenset(codes.difference(stated_numbers(missing, ())))


def _stated(words: tuple[str, ...]) -> Iterator[tuple[str, float]]:
    """The key of the name, if any, and the number of each word `[NAME=]NUMBER`."""
    for word in words:
        name, _, number = word.rpartition("=")
        with suppress(ValueError):
            if isfinite(float(number)):
                yield key_of(name), float(number)
