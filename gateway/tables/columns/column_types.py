"""Gives a column one type, from its heading and a sample of its cells.

A cell alone does not show its type: `41000012E3` is a valid number, and also an RFID tag.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from gateway.meaning import QUANTITIES
from gateway.tables.columns.headings import listed
from gateway.tables.columns.unit_symbols import is_unit
from gateway.tables.parsing.cells import LONG_DIGITS, MISSING_WORDS, QUANTITY, number_of, quantities
from underlay.errors import InputError

_NAMES = (
    "id code tag tagid pit pittag rfid transponder ring animal bird individual serial mac sim imei imsi "
    "iccid eui uid epc barcode zip postcode version firmware fw"
)
_NUMBERS = f"{QUANTITIES} temp dir direction speed count month week day hour minute second"
_NAME_WORDS = frozenset(_NAMES.split())
"""Words in a heading that suggest identifiers."""
_NUMBER_WORDS = frozenset(_NUMBERS.split())
"""Words in a heading that suggest measurements."""
_ACCOUNT = re.compile(
    r"(.* )?((account|acct|mpan|mprn)( (id|no|nr|number))?"
    r"|(customer|contract|invoice|premise) (id|no|nr|number))"
)
"""Headings in a utility's export under which numbers of any length are identifiers."""
_HEX = re.compile(r"(?=.*\d)[0-9A-Fa-f]+")
_CODE = re.compile(r"(?=.*\d)(?=.*[A-Za-z])[0-9A-Za-z]+")
_ERROR_CODE = re.compile(r"(?i)(e|err|error)\d+")
_PADDED = re.compile(r"0\d+")
_LIST = re.compile(r"\d+([,. ] ?\d+)+")
_TRIPLES = re.compile(r"\d{3}(,\d{3}){2,}")
_WITH_ATTACHED_UNIT = re.compile(r"[-+]?\d+(?:\.\d+)?(?P<unit>[^\W\d][^\s\d]{0,7})")
_MEASURED_WORDS = frozenset(f"{QUANTITIES} temp level speed".split())
"""Under other headings, a cell such as `10cm` may be the label of a probe."""
_CODE_LENGTH_MIN = 8
"""The shortest hexadecimal identifier. A letter in a shorter number is more likely a transmission error."""
_INT64_LIMIT = 1 << 63


class ColumnType(NamedTuple):
    """What a sample shows about a column."""

    numeric: bool
    """Whether at least half of its values are numbers. This is also true if it has no values."""
    unit: str
    has_numbers: bool
    """Whether it has measurements, even if a failing sensor mostly wrote a word such as `ERR`."""
    text: bool
    """Whether its cells stay text, unless they are the table's values."""
    identifies: bool = False
    """Whether its cells are identifiers, which stay text even if they are the table's values."""


def type_of(heading: str, cells: Iterable[str]) -> ColumnType:
    """Find the type of a column.

    >>> [type_of("x", cells).text for cells in (["4100001234", "41000012E3"], ["5,5,5"], ["045"], ["45"])]
    [True, True, True, False]
    """
    values = values_in(cells)
    distinct = list(dict.fromkeys(values))
    unit = _attached_unit(distinct)
    if unit and not is_identifier(heading):
        # A label keeps the unit too, for a job that computes with it.
        is_measured = not _MEASURED_WORDS.isdisjoint(_words(heading)[-1:])
        return ColumnType(numeric=is_measured, unit=unit, has_numbers=is_measured, text=not is_measured)
    if _are_names(heading, distinct):
        return ColumnType(numeric=False, unit="", has_numbers=False, text=True, identifies=True)
    numeric, unit = quantities(values)
    word_count = sum(not QUANTITY.fullmatch(cell) for cell in distinct)
    # A column of mostly words still has measurements if it has at most two different words.
    has_numbers = word_count < len(distinct) and (numeric or word_count <= 2)
    if not values:
        return ColumnType(numeric, unit, has_numbers, text=is_identifier(heading))
    stays_text = not has_numbers or _may_be_names(heading, distinct)
    return ColumnType(numeric, unit, has_numbers, text=stays_text)


def values_in(cells: Iterable[str], missing: Sequence[object] = ()) -> list[str]:
    """The cells that are neither empty nor a word for a missing value."""
    filled = filter(None, map(str.strip, cells))
    return [cell for cell in filled if cell not in missing and cell.casefold() not in MISSING_WORDS]


def is_identifier(heading: str) -> bool:
    """Whether a heading, such as `animal_id` or `Ring No.`, says that its column holds identifiers."""
    words = _words(heading)
    return bool(words) and words[-1] in _NAME_WORDS


def has_fractions(cells: Iterable[str]) -> bool:
    """Whether a cell has a decimal point, which names rarely do."""
    return any(re.fullmatch(r"[-+]?\d+\.\d+", cell) for cell in cells)


def ambiguous_list(cells: Iterable[str]) -> str:
    """Return the first cell if all cells look like `101,104,103`, and otherwise "".

    Such a cell is more likely a list than a number with thousands separators.
    """
    filled = filter(None, map(str.strip, cells))
    first = next(filled, "")
    if _TRIPLES.fullmatch(first) and all(map(_TRIPLES.fullmatch, filled)):
        return first
    return ""


def no_numbers_error(names: Sequence[str], columns: Iterable[Sequence[str]]) -> InputError:
    """The error for a table without values, given a sample of each column."""
    problem = f"found no column of numbers among {listed(names)}"
    for name, cells in zip(names, columns, strict=False):
        matches = filter(None, map(_WITH_ATTACHED_UNIT.fullmatch, values_in(cells)))
        units = sorted({match["unit"] for match in matches})
        if len(units) > 1 and all(map(is_unit, units)) and not is_identifier(name):
            hint = "write them in one unit, or move the units to a column named unit"
            return InputError(f"{problem}; the cells of {name!r} mix the units {listed(units)}", hint=hint)
    return InputError(problem, hint="use --columns value=NAME, or count the rows with the job `count`")


def _attached_unit(cells: Sequence[str]) -> str:
    """The one unit that directly follows the number in most cells, or "".

    >>> [_attached_unit(cells) for cells in (["0.79m", "1m", "ERR"], ["1m", "80cm"], ["4th", "5th"])]
    ['m', '', '']
    """
    units = [match["unit"] for match in map(_WITH_ATTACHED_UNIT.fullmatch, cells) if match]
    if len(units) > len(cells) / 2 and len(set(units)) == 1 and is_unit(units[0]):
        return units[0]
    return ""


def _are_names(heading: str, cells: Sequence[str]) -> bool:
    """Whether a column cannot hold measurements."""
    if _ACCOUNT.fullmatch(" ".join(_words(heading))):
        return True
    if has_fractions(cells):
        return False
    list_count = sum(map(_is_list, cells))
    if list_count > len(cells) / 4:
        return True
    return _mix_letters_and_digits(cells) or _are_hex_codes(heading, cells)


def _mix_letters_and_digits(cells: Sequence[str]) -> bool:
    """Whether more than a third of the cells are codes such as `A17`."""
    codes = [cell for cell in cells if _CODE.fullmatch(cell) and not _ERROR_CODE.fullmatch(cell)]
    if len(codes) < 2 or len(codes) <= len(cells) / 3:
        return False
    return not all(map(QUANTITY.fullmatch, codes))  # `1E3` is also a number


def _are_hex_codes(heading: str, cells: Sequence[str]) -> bool:
    """Whether most cells are hexadecimal identifiers."""
    codes = list(filter(_HEX.fullmatch, cells))
    if len(codes) <= len(cells) / 2:
        return False
    # Any whole number looks hexadecimal, so more evidence is needed.
    long_codes = [code for code in codes if len(code) >= _CODE_LENGTH_MIN]
    are_long = len(long_codes) > len(cells) / 2
    has_letters = not all(map(str.isdecimal, codes))
    if is_identifier(heading):
        return are_long or has_letters or any(map(_PADDED.fullmatch, codes))
    return are_long and has_letters and not _NUMBER_WORDS.intersection(_words(heading))


def _may_be_names(heading: str, cells: Sequence[str]) -> bool:
    """Whether converting the cells to numbers would lose information, such as leading zeros.

    This does not prove that they are identifiers, because loggers also pad measurements, as in `045`.
    """
    words = _words(heading)
    if _NUMBER_WORDS.intersection(words):
        return False
    fractions = [cell for cell in cells if re.fullmatch(r"\d+\.\d+", cell)]
    if fractions:
        if not _NAME_WORDS.intersection(words):
            return False
        distinct_numbers = set(map(float, fractions))
        return len(distinct_numbers) < len(fractions)  # the versions 1.1 and 1.10 are one number
    long_integers = (cell for cell in cells if len(cell) >= LONG_DIGITS and cell.isdecimal())
    too_long = any(float(cell) >= _INT64_LIMIT for cell in long_integers)
    return too_long or any(map(_PADDED.fullmatch, cells)) or bool(ambiguous_list(cells))


def _words(heading: str) -> list[str]:
    """The words of `tagID` or `Ring No.`, without those that only say "number"."""
    camel_case_split = re.sub(r"(?<=[a-z])(?=[A-Z])", " ", heading)
    words = re.findall(r"[a-z]+", camel_case_split.lower())
    if len(words) > 1 and words[-2] in _NAME_WORDS and words[-1] in ("no", "nr", "number"):
        words.pop()
    return words


def _is_list(cell: str) -> bool:
    """Whether a cell has several groups of digits and is not a valid number in any notation, like `5,5,5`."""
    if not _LIST.fullmatch(cell):
        return False
    for decimal in ".,":
        try:
            number_of(cell, decimal)
        except ValueError:
            continue
        return False
    return True
