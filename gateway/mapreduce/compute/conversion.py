"""Converts many raw cells at once, with the results that the table reader's parsers give for each."""

from __future__ import annotations

import re
from collections.abc import Callable, Set
from contextlib import suppress
from functools import cache
from math import nan
from typing import Any

import msgspec
import numpy as np

from gateway.mapreduce.aggregates.coded import Numbers
from underlay.data.tables.times import FIRST_S, LAST_S, PER_SECOND

Parser = Callable[[str], Any]

_CHUNK_CELLS = 256
"""One unusual cell sends this many to the parser."""
_SHAPES_MAX = 16
TIME_BYTES_MAX = 64
_CLOCK = re.compile(rb"[^:]*\d:(\d\d)(?::(\d\d)(?:\.(\d{1,6}))?)?(?![\d.,:])")
_DIGITS_US = (600_000_000, 60_000_000, 10_000_000, 1_000_000, 100_000, 10_000, 1000, 100, 10, 1)
_DIGITS_MAX = (5, 9, 5, 9, 9, 9, 9, 9, 9, 9)
_TO_ZEROS = bytes.maketrans(b"123456789", b"000000000")
_TO_JSON = bytes.maketrans(b",\0", b".,")
_decode = msgspec.json.Decoder(list[int | float]).decode


def unquoted(cell: bytes) -> bytes:
    if cell.endswith(b'"'):
        return cell.lstrip()[1:-1].replace(b'""', b'"').replace(b"\r\n", b"\n")
    return cell


def parsed(cell: bytes, parse: Parser, invalid: Any) -> Any:
    """Parse one cell. Returns `invalid` in place of a ValueError."""
    try:
        return parse(cell.decode(errors="surrogateescape"))
    except (ValueError, OverflowError):
        return invalid


def numbers_of(
    cells: list[bytes], parse: Parser, decimal: str, missing: Set[float] = frozenset()
) -> list[Any]:
    """Parse cells, using a JSON decoder for the plain decimals. Invalid ones are NaN."""
    values: list[Any] = []
    plain = b"\0-0123456789" + decimal.encode()
    for start in range(0, len(cells), _CHUNK_CELLS):
        chunk = cells[start : start + _CHUNK_CELLS]
        text, found = b"\0".join(chunk), []
        if not text.translate(None, plain):
            with suppress(msgspec.DecodeError):
                found = _decode(b"[%b]" % text.translate(_TO_JSON))
        if not found or (missing and not missing.isdisjoint(found)):
            found = [parsed(cell, parse, nan) for cell in chunk]
        values += found
    return values


def times_of(cells: Any, parse: Parser, form: str) -> Numbers:
    """Parse a list or an array of times in the reader's format `form`. Invalid ones are NaN."""
    texts = np.asarray(cells)
    times = np.full(len(texts), nan)
    if len(texts) and texts.dtype.kind == "S" and texts.itemsize <= TIME_BYTES_MAX:
        if form in PER_SECOND:
            numbers = _whole_numbers(texts)
            if numbers is None:
                numbers = np.array(numbers_of(texts.tolist(), float, "."), np.float64)
            times = numbers / PER_SECOND[form]
            times[(times < FIRST_S) | (times > LAST_S) | (times == 0)] = nan  # JSON drops the sign of -0
        else:
            _by_hour(texts, parse, times)
    rest = np.flatnonzero(np.isnan(times))
    times[rest] = [parsed(cell, parse, nan) for cell in texts[rest].tolist()]
    return times


def _whole_numbers(texts: Any) -> Numbers | None:
    """The nearest doubles, if all cells are digits, equally many, and fit in 64 bits."""
    size = len(texts[0])
    signs = texts.view(np.uint8).reshape(len(texts), -1)
    if not 0 < size <= 19 or signs[:, size : size + 1].any():
        return None
    digits = np.ascontiguousarray(signs[:, :size].T) - np.uint8(ord("0"))
    if digits.max() > 9:
        return None
    numbers = np.zeros(len(texts), np.uint64)
    for start in range(0, size, 4):  # short integers are several times faster
        group = np.zeros(len(texts), np.uint16)
        for digit in digits[start : start + 4]:
            group = group * np.uint16(10) + digit
        numbers = numbers * np.uint64(10 ** min(4, size - start)) + group
    return numbers.astype(np.float64)


def _by_hour(texts: Any, parse: Parser, times: Numbers) -> None:
    """Fill in `times` where it can. Cells have the same shape if they differ only in digits."""
    shapes = np.frombuffer(texts.tobytes().translate(_TO_ZEROS), texts.dtype)
    left = np.arange(len(texts))
    for _ in range(_SHAPES_MAX):
        alike = shapes[left] == shapes[left[0]]
        rows, left = left[alike], left[~alike]
        if clock := _CLOCK.match(texts[rows[0]]):
            places = [at for group in (1, 2, 3) for at in range(*clock.span(group))]
            times[rows] = _of_one_shape(texts[rows], places, parse)
        if len(left) == 0:
            return


def _of_one_shape(texts: Any, places: list[int], parse: Parser) -> Numbers:
    """Parse each hour once, and add the minutes and seconds, whose digits are at `places`."""
    weights_us, digits_max = np.array(_DIGITS_US[: len(places)]), _DIGITS_MAX[: len(places)]
    span_us = int(weights_us @ digits_max)

    @cache
    def start_us(hour: bytes) -> float:
        """NaN unless the clock runs evenly through the hour, and a double holds its microseconds."""
        end = bytearray(hour)
        for at, digit in zip(places, digits_max, strict=True):
            end[at] += digit
        first_us: float = parsed(hour, parse, nan) * 1e6
        even = parsed(bytes(end), parse, nan) == (first_us + span_us) / 1e6
        return first_us if even and abs(first_us) < 1 << 52 else nan

    signs = texts.view(np.uint8).reshape(len(texts), -1)
    digits = signs[:, places] - ord("0")
    signs[:, places] = ord("0")
    runs = np.flatnonzero(np.append(True, texts[1:] != texts[:-1]))
    starts_us = np.repeat(list(map(start_us, texts[runs].tolist())), np.diff(runs, append=len(texts)))
    return np.where((digits <= digits_max).all(axis=1), (starts_us + digits @ weights_us) / 1e6, nan)
