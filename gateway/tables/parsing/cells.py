"""Converts cells to names and values, and recognises how a table writes its numbers."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Callable, Iterable
from contextlib import suppress
from math import inf

from gateway.tables.ambiguity import Ambiguous, Choice
from gateway.tables.layout import Field, Layout
from gateway.tables.options import TableOptions
from gateway.tables.parsing.error_codes import codes_of

Value = int | float | str | None

MISSING_WORDS = frozenset(
    {"nan", "-nan", "na", "n/a", "n.a.", "null", "none", "nil", "unavailable", "unknown", "missing", "\\n"}
    | {"-", "--", "---", "–", "—", "?", "#n/a", "#nv", "#div/0!", "#value!", "#ref!", "#num!"}
)
"""In a column of numbers, these always mean "no reading"."""
BUOY_MARKER = "MM"
"""The National Data Buoy Center's word for a missing value. In lower case, it is a unit."""
GAP_FIELD = "$gap"
GAP_FIELDS = {"value": None, GAP_FIELD: True}
"""The record that a marker in a wide table gives. See `Layout.gaps`."""
EMPTY_CELLS = "$empty"
"""The field that lists a record's empty cells, to tell them from markers. See `Layout.gaps`."""
QUANTITY = re.compile(
    r"([-+−]?[.,]?\d(?:[\d.,'’\s]*\d)?(?:[eE][-+]?\d+)?)\s*((?:[%°℃℉]|(?<=\s)[^\W\d])[^\s\d]{0,7})?"
)
"""A number in any notation, and its unit."""
_NUMBER_GROUP = 1
_UNIT_GROUP = 2
LONG_DIGITS = 19
"""From this length, a whole number may exceed 64 bits."""
_SPACING = re.compile(r"(?<=\d)['’\s](?=\d{3}(?!\d))")
_GROUPED = {
    ".": re.compile(r"[-+]?[1-9]\d{0,2}(,\d\d)*(,\d{3})+(\.\d*)?"),
    ",": re.compile(r"[-+]?[1-9]\d{0,2}(\.\d{3})+(,\d*)?"),
}
"""Numbers with thousands separators, by decimal sign."""
_AMBIGUOUS = re.compile(r"[-+−]?[1-9]\d{0,2}[.,]\d{3}")


class AmbiguousNumber(Ambiguous):
    """Nothing shows what a number such as `1,234` means."""


def is_marker(value: object) -> bool:
    """Whether a value is a word for "no value", where a number or a state is expected.

    >>> [is_marker(value) for value in ("Unavailable", "MM", "mm", "off", 0)]
    [True, True, False, False, False]
    """
    return isinstance(value, str) and (value == BUOY_MARKER or value.casefold() in MISSING_WORDS)


def name_of(cell: str) -> str:
    """Trim a name and compose its accents, so that names that look the same are equal."""
    if cell.isascii():
        return cell.strip().strip("\0")
    return unicodedata.normalize("NFC", cell.strip().strip("\ufeff\u200b\0").replace("\xa0", " "))


def number_of(cell: str, decimal: str = ".") -> int | float:
    """Parse a number. Raises ValueError.

    >>> number_of("1.013,25", ","), number_of("1,013"), number_of("−12,5")
    (1013.25, 1013, -12.5)
    """
    text = _SPACING.sub("", cell.strip()).replace("−", "-").replace("．", ".")
    if "_" in text:
        raise ValueError(f"{cell!r:.40} is not a number")  # though Python would read 1_0 as 10
    if _GROUPED[decimal].fullmatch(text):
        thousands_separator = "," if decimal == "." else "."
        text = text.replace(thousands_separator, "")
    if text.lstrip("+-").isdecimal():
        return int(text)
    return float(text.replace(",", "."))


def value_parser(layout: Layout, field: Field, kind: str = "") -> Callable[[str], Value]:
    """Return the converter of a field's cells. It gives None for a missing value and keeps other text.

    `kind` is the rows' kind if a column names it.
    """
    decimal, numeric = layout.decimal, field.numeric
    missing_words = {"", *(word.casefold() for word in layout.missing)}
    missing_numbers = codes_of(layout, field, kind)
    for word in layout.missing:
        with suppress(ValueError):
            missing_numbers.add(number_of(word))
    missing_max = max((number for number in missing_numbers if number >= -inf), default=-inf)  # not NaN

    def parse_unusual(cell: str) -> Value:
        text = name_of(cell)
        if text.casefold() in missing_words or (numeric and is_marker(text)):
            return None
        if numeric and not field.text:
            with suppress(ValueError):
                number = number_of(text.removesuffix(field.unit), decimal)
                return None if number in missing_numbers else number
        return text

    def parse(cell: str) -> Value:
        """The fast path, for the plain numbers that most cells hold."""
        text = cell
        if "_" in cell:  # Python would read 1_000 as a number
            return parse_unusual(cell)
        if decimal == ",":
            if numeric and "." in cell:
                return parse_unusual(cell)
            text = cell.replace(",", ".")
        try:
            number = float(text) if "." in text else int(text)
        except ValueError:
            return parse_unusual(cell)
        if len(cell) >= LONG_DIGITS and may_identify(layout, field) and _exceeds_int64(number):
            return cell.strip()  # such as a SIM's number, which neither a key nor SQL could hold
        if number <= missing_max and number in missing_numbers:  # comparing is faster than hashing
            return None
        return number

    return parse_unusual if field.text else parse


def _exceeds_int64(number: float) -> bool:
    return type(number) is int and number >= 1 << 63


def may_identify(layout: Layout, field: Field) -> bool:
    """Whether a field may hold an identifier written in digits.

    In a long table, any field except the value may.
    """
    return not layout.wide and field != layout.value


def quantities(cells: Iterable[str]) -> tuple[bool, str]:
    """Whether at least half of a column's values are numbers, and the unit if they have only one."""
    values = [cell for cell in map(str.strip, cells) if cell and cell.casefold() not in MISSING_WORDS]
    matches = list(filter(None, map(QUANTITY.fullmatch, values)))
    if matches:  # without any number, these letters may be somebody's initials
        values = [cell for cell in values if cell != BUOY_MARKER]
    units = {match[_UNIT_GROUP] for match in matches if match[_UNIT_GROUP]}
    mostly_numbers = 2 * len(matches) >= len(values)
    only_unit = min(units) if len(units) == 1 else ""
    return mostly_numbers, only_unit


def doubtful_thousands(cells: Iterable[str], decimal: str) -> str:
    """Find a number such as 1,234 that is read as thousands without evidence from its own column.

    >>> [doubtful_thousands(cells, ".") for cells in (["1,234", "9.5"], ["1,234"], ["1,234", "9.5", "9,5"])]
    ['', '1,234', '1,234']
    """
    thousands_sign = "," if decimal == "." else "."
    numbers = _numbers_in(cells)
    doubtful = [number for number in numbers if thousands_sign in number and _AMBIGUOUS.fullmatch(number)]
    if not doubtful:
        return ""
    decimal_signs: set[str] = set()
    for number in numbers:
        signs = re.findall("[.,]", number)
        if not signs or _AMBIGUOUS.fullmatch(number):
            continue
        last_sign = signs[-1]
        if signs.count(last_sign) == 1:
            decimal_signs.add(last_sign)
        else:  # A repeated sign separates thousands.
            decimal_signs.add(decimal)
    return "" if decimal_signs == {decimal} else doubtful[0]


def _numbers_in(cells: Iterable[str]) -> list[str]:
    """The text of each number, without its unit. Other cells are skipped."""
    matches = map(QUANTITY.fullmatch, map(str.strip, cells))
    return [match[_NUMBER_GROUP] for match in matches if match]


def decimal_evidence(cells: Iterable[str]) -> tuple[str, str]:
    """Return the decimal sign that most numbers show, and one such number.

    If no number shows the sign, return "" and an ambiguous number, if there is one.
    """
    numbers_by_sign: dict[str, list[str]] = {".": [], ",": []}
    first_ambiguous = ""
    for number in _numbers_in(cells):
        signs = re.findall("[.,]", number)
        # Only the last sign can be the decimal one, and only if it occurs once.
        if not signs or signs.count(signs[-1]) > 1:
            continue
        if not _AMBIGUOUS.fullmatch(number):
            numbers_by_sign[signs[-1]].append(number)
        elif not first_ambiguous:
            first_ambiguous = number
    sign = max(".,", key=lambda candidate: len(numbers_by_sign[candidate]))
    if numbers_by_sign[sign]:
        return sign, numbers_by_sign[sign][0]
    return "", first_ambiguous


def decimal_sign(cells: Iterable[str], separator: str) -> str:
    """Find the decimal sign. Raises InputError if numbers such as 1,234 are the only evidence."""
    sign, unclear = decimal_evidence(cells)
    if sign:
        return sign
    if not unclear:
        return "."
    # Accept the sign that is usual for this separator. Ask about the other one.
    usual = "," if separator == ";" else "."
    if usual in unclear:
        return usual
    raise AmbiguousNumber(
        f"{unclear!r} can be {number_of(unclear, '.')} or {number_of(unclear, ',')}",
        [Choice(f"it is {number_of(unclear, sign)}", TableOptions(decimal=sign)) for sign in ".,"],
    )
