"""Tells readers which numbers of a column are no values.

Those are the numbers that `missing` gives with a name, and the error codes that `checking.code_verdicts` has
found in the file.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from math import isfinite

from gateway.meaning import base_unit, key_of, unit_name
from gateway.tables.layout import Code, Field, Layout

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
CODES = frozenset({*GENERAL_CODES, DISCONNECTED_CELSIUS})
_TEMPERATURE = re.compile(r"(?<!at)temp(?![ol])|celsius|ds18|°[cf]|[℃℉]", re.IGNORECASE)
_BRACKETS = re.compile(r"[(\[].*")
CAMEL_HUMP = re.compile(r"(?<=[a-z])(?=[A-Z])")


def codes_for(names: tuple[str, ...], unit: str) -> frozenset[float]:
    """The numbers that can be error codes in a column with these names."""
    if base_unit(unit_name(unit)) == "°C" or _TEMPERATURE.search(" ".join((*names, unit))):
        return CODES
    return CODES - {DISCONNECTED_CELSIUS}


def codes_of(layout: Layout, field: Field, kind: str = "") -> set[float]:
    """The numbers that are no values in a column. `kind` matters if the column `has_codes_by_kind`."""
    if field.text or layout.has_payloads or not (layout.missing or layout.codes):
        return set()
    names = names_of(layout, field, kind)
    numbers = set(stated_numbers(layout.missing, names)).difference(stated_numbers(layout.not_missing, names))
    for code in layout.codes:
        if code.at == field.at and code.kind in ("", kind):
            if code.verdict == "dropped":
                numbers.add(code.number)
            else:
                numbers.discard(code.number)
    return numbers


def has_codes_by_kind(layout: Layout, field: Field) -> bool:
    """Whether a column holds the values of several kinds, whose codes may differ."""
    return layout.kind >= 0 and _is_value(layout, field)


def possible_codes(layout: Layout) -> list[float]:
    """Every number that is no value in only some columns, kinds or rows."""
    numbers = {code.number for code in layout.codes if code.verdict == "dropped"}
    numbers.update(number for name, number in _stated(layout.missing) if name)
    return sorted(numbers | CODES if layout.stored_codes else numbers)


def names_of(layout: Layout, field: Field, kind: str = "") -> tuple[str, str, str]:
    """The heading, field and kind by which an option can name a column. Only values have a kind."""
    if layout.wide:
        kind = field.name if any(other.at == field.at for other in layout.fields) else ""
    elif _is_value(layout, field):
        kind = kind or layout.kind_name
    else:
        kind = ""
    return layout.names[field.at], field.name, kind


def field_at(layout: Layout, at: int) -> Field:
    """The field that records get from a column, or else the column itself."""
    return next(field for field in (*layout.fields, *layout.columns) if field.at == at)


def kind_of(layout: Layout, code: Code) -> str:
    """The kind of the records whose value a code is. It is empty in any other column."""
    _, _, kind = names_of(layout, field_at(layout, code.at), code.kind)
    return kind


def column_name(layout: Layout, code: Code) -> str:
    """The kind or the heading of a code's column. The heading lacks its unit, unless that sets it apart."""
    heading = layout.names[code.at]
    stem = _BRACKETS.sub("", heading).strip()
    stems = [key_of(_BRACKETS.sub("", name)) for name in layout.names]
    if key_of(stem) and stems.count(key_of(stem)) == 1:
        heading = stem
    return code.kind or heading or field_at(layout, code.at).name


def option_word(layout: Layout, code: Code) -> str:
    """How `missing` and `not_missing` name a code in its column only, such as `co2=999`."""
    return f"{key_of(column_name(layout, code))}={code.number:g}"


def stated_numbers(words: tuple[str, ...], names: Iterable[str]) -> list[float]:
    """The numbers of an option such as `missing` that apply to a column with these names.

    >>> stated_numbers(("-1", "ERR", "co2=999", "wind=99"), ["CO2 (ppm)"])
    [-1.0, 999.0]
    """
    keys = {""}
    for name in names:
        keys |= {key_of(name), key_of(_BRACKETS.sub("", name))}
    return [number for name, number in _stated(words) if name in keys]


def _is_value(layout: Layout, field: Field) -> bool:
    return not layout.wide and layout.value is not None and layout.value.at == field.at


def _stated(words: tuple[str, ...]) -> Iterator[tuple[str, float]]:
    """The key of the name, if any, and the number of each word `[NAME=]NUMBER`."""
    for word in words:
        name, _, number = word.rpartition("=")
        with suppress(ValueError):
            if isfinite(float(number)):
                yield key_of(name), float(number)
