"""Recognises text encodings.

A table has only a few names outside ASCII, which is too little for statistical detectors. Each code page is
therefore rated by the share of those characters that are common in its languages.
"""

from __future__ import annotations

import codecs
import re
from collections.abc import Sequence
from functools import lru_cache
from itertools import filterfalse, islice

_MARKS = (
    (codecs.BOM_UTF32_LE, "utf-32"),
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
    (codecs.BOM_UTF8, "utf-8"),
)
_CELL_ENDS = bytes.maketrans(b",;\t\r", b"\n\n\n\n")
_CUT_JSON = re.compile(rb'\{".*[\x80-\xff]')
"""A line of JSON that ends like this may have been cut within a character."""
_CELLS_MAX = 1000
_UNDECODABLE = -1
"""The plausibility of an encoding in which the bytes are invalid."""
_WESTERN = r"(?<![^\0-\x7f])(?:[À-ÖØ-öø-ÿœ°ºµ€–—‘’“”\xa0]{1,2}|[²³](?![a-z]))(?![^\0-\x7f])"
_COMMON: dict[str, str | tuple[bytes, bytes]] = {
    "cp1252": _WESTERN,
    "cp1250": r"(?<![^\0-\x7f])[À-Źż-žŻµ°]{1,2}ź?(?![^\0-\x7f])",  # a lone ź is more likely a Mac's ü
    "cp1251": r"\b(?:[А-ЯЁІЇЄ]?[а-яёіїє]{2,}|[А-ЯЁ]{5,})(?![^\0-\x7f])|°",
    "cp949": (b"\xb0\xa1", b"\xc8\xfe"),
    "gb18030": (b"\xb0\xa1", b"\xd7\xf9"),
    "cp932": (b"\x81\x40", b"\x98\x72"),
    "big5": (b"\xa4\x40", b"\xc6\x7e"),
    "mac_roman": _WESTERN,
    "cp850": _WESTERN,
}
"""For each code page, a pattern of typical text or the byte range of its frequent characters.

The first code page wins a tie.
"""


def unicode_form(head: bytes) -> str:
    """The encoding that a byte order mark or a pattern of zero bytes shows, or an empty string."""
    for mark, encoding in _MARKS:
        if head.startswith(mark):
            return encoding
    # In UTF-16, ASCII text has a zero in every second byte.
    even_zeros = head[::2].count(0)
    odd_zeros = head[1::2].count(0)
    if abs(even_zeros - odd_zeros) > len(head) / 4:
        return "utf-16-le" if odd_zeros > even_zeros else "utf-16-be"
    return ""


def foreign_cells(data: bytes) -> list[bytes]:
    """The first distinct cells that are not ASCII."""
    header, _, rows = data.partition(b"\n")
    if rows.isascii():  # often only a unit such as °C is foreign
        data = header
    foreign_lines = filterfalse(bytes.isascii, data.split(b"\n"))
    lines = b"\n".join(filterfalse(_CUT_JSON.fullmatch, foreign_lines))
    cells = filterfalse(bytes.isascii, lines.translate(_CELL_ENDS).split(b"\n"))
    return list(islice(dict.fromkeys(cells), _CELLS_MAX))


def disputed(files: Sequence[tuple[str, list[bytes]]]) -> list[int]:
    """The indexes of the files that decode the same bytes differently, given their encodings and cells."""
    decodings: dict[bytes, set[str]] = {}
    for encoding, cells in files:
        for cell in cells:
            decodings.setdefault(cell, set()).add(cell.decode(encoding, "replace"))
    disputed_cells = {cell for cell, texts in decodings.items() if len(texts) > 1}
    return [n for n, (_, cells) in enumerate(files) if disputed_cells.intersection(cells)]


@lru_cache(maxsize=16)
def encoding_of(lines: bytes) -> str:
    """The most plausible encoding of whole lines.

    >>> encoding_of("Köln".encode("latin-1")), encoding_of("Köln".encode())
    ('cp1252', 'utf-8')
    """
    text = lines.decode(errors="replace")
    invalid = text.count("\ufffd")
    if not invalid or _foreign(text) > 5 * invalid:  # a few damaged bytes do not make a code page
        return "utf-8"
    best = max(_COMMON, key=lambda encoding: _plausibility(lines, encoding))
    if _plausibility(lines, best) == _UNDECODABLE:
        return "latin-1"
    return best


def _plausibility(data: bytes, encoding: str) -> float:
    """The share of the characters outside ASCII that are common in this encoding."""
    try:
        text = data.decode(encoding)
    except UnicodeDecodeError:
        return _UNDECODABLE
    common = _COMMON[encoding]
    if isinstance(common, str):
        return _foreign("".join(re.findall(common, text))) / _foreign(text)
    low, high = common
    codes = (char.encode(encoding, "replace") for char in text if not char.isascii())
    # A character is common if it lies in the range, and its second byte is not below the range's first.
    common_codes = [code for code in codes if low <= code <= high and code[1:] >= low[1:]]
    return len(common_codes) / _foreign(text)


def _foreign(text: str) -> int:
    """Count the characters outside ASCII."""
    return len(text) - len(text.encode("ascii", "ignore"))
