"""Recognises the headings of coordinates and altitudes, and words the settings that choose a column."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping, Sequence
from functools import lru_cache

from anyascii import anyascii

from gateway.tables.columns.headings import heading_of
from underlay.errors import InputError, unknown

_SYSTEM = "(gps|decimal|dec|dd|wgs|wgs84|location|position|geo|site|station|deg|degrees)*"
_GRID = r"(utm\d*|bng|osgb|os|rd|nztm|gps|pos|position|point|vehicle|coord|coordinate)?"
_HEADINGS = {
    "lat": rf"{_SYSTEM}(lat|latitude|latitud|breitengrad){_SYSTEM}[nsy]?",
    "lon": rf"{_SYSTEM}(lon|lng|long|longitude|longitud|langengrad){_SYSTEM}[ewx]?",
    "x": rf"{_GRID}(x|east|eastings?|utme|rechtswert){_GRID}m?",
    "y": rf"{_GRID}(y|north|northings?|utmn|hochwert){_GRID}m?",
    "altitude": r"(gps|ground)?(alt|altitude?|ele|elev|elevation|masl)(in)?(m|meters|metres|ft|feet)?(asl)?",
}
_METRES = {"": 1.0, "m": 1.0, "km": 1e3, "cm": 1e-2, "mm": 1e-3, "ft": 0.3048, "feet": 0.3048}


class Question(InputError):
    """A file is ambiguous. The hint lists the settings to choose from."""


def letters(heading: str) -> str:
    """A heading without case, accents, punctuation and unit."""
    name, _ = heading_of(heading)
    return re.sub(r"[\W_]", "", anyascii(name).lower())


def recognised(role: str, columns: Iterable[str]) -> list[str]:
    return [column for column in columns if re.fullmatch(_HEADINGS[role], letters(column))]


def measures_position(column: str) -> bool:
    return letters(column) == "z" or any(recognised(role, [column]) for role in _HEADINGS)


def axes_of(columns: Sequence[str], stated: Mapping[str, str]) -> tuple[str, str] | None:
    """Choose the coordinates: `("lat", "lon")`, `("x", "y")`, or None if there are none.

    Degrees are preferred, because x and y beside a latitude often come from an accelerometer.
    """
    pairs = [("x", "y")] if "x" in stated else [("lat", "lon"), ("x", "y")]
    for axes in pairs:
        if all(axis in stated or recognised(axis, columns) for axis in axes):
            return axes
    return None


def column_of(role: str, columns: Sequence[str], stated: Mapping[str, str], key: str) -> str:
    """The column with this role, or "". Raises InputError if several could have it."""
    if role in stated:
        if not stated[role]:  # the spec says that no column has this role
            return ""
        return named_column(stated[role], columns)
    candidates = recognised(role, columns)
    if len(candidates) > 1:
        choices = [setting(f"{key}.columns.{role}", column) for column in candidates]
        raise question(f"several columns could be {role}", choices)
    return candidates[0] if candidates else ""


def named_column(name: str, columns: Sequence[str]) -> str:
    """Find a column by its heading, or by its number from 1. Raises InputError."""
    if name in columns:
        return name
    for column in columns:
        name_without_unit, _ = heading_of(column)
        if name.strip().casefold() in (column.casefold(), name_without_unit):
            return column
    if name.isdecimal() and 1 <= int(name) <= len(columns):
        return columns[int(name) - 1]
    raise unknown("column", name, columns, "columns")


def unit_of(heading: str) -> str:
    """The unit or hemisphere in a heading such as `x (km)`, `elevation_ft` or `Long W`."""
    _, unit = heading_of(heading)
    if unit:
        return unit
    suffix = re.search(r"(?i)(ft|feet|(?<=[\W_])[sw])$", heading)
    return suffix.group() if suffix else ""


@lru_cache
def metres_per(unit: str) -> float:
    """The length of a unit in metres. Raises InputError for an unknown unit."""
    # Drop "above sea level" in its spellings. The name of a grid, such as UTM, stands for metres.
    short = re.sub(r"\s*(a\.?m?\.?s\.?l\.?|above sea level)$|^(utm|osgb|bng|epsg).*", "", unit.lower())
    short = re.sub(r"^met(er|re)s?$", "m", short)
    if short not in _METRES:
        raise InputError(f"{unit!r} is not a unit of length", hint="use m, km, cm, mm or ft")
    return _METRES[short]


def setting(key: str, value: str, effect: str = "") -> str:
    """A line of TOML."""
    line = f"{key} = {json.dumps(value, ensure_ascii=False)}"
    return f"{line}  # {effect}" if effect else line


def question(problem: str, settings: Iterable[str]) -> Question:
    return Question(problem, hint="\n  ".join(["set one of these:", *settings]))
