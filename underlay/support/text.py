"""Turns the bytes of a user's file into text. chardet recognises the encoding."""

from __future__ import annotations

import re

_UNICODE = ("utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32", "utf-32-le", "utf-32-be")
_CODE_PAGES = ("cp1252", "cp932")
"""A table has few words. With any further code page that we tried, `µg/m³` or `Größe` is misread."""
_NON_ASCII_LINE = re.compile(rb"[\x80-\xff].*\n?")
_CUT_CHARACTER = re.compile(rb"[\xc2-\xf4][\x80-\xbf]?\r?\n")
"""A power cut may leave this of a UTF-8 character. It says nothing about the encoding."""
_CONTEXT_BYTES = 64
"""Of the ASCII before that line. With much more, every code page looks Western."""


def encoding_of(data: bytes) -> str:
    """The encoding of a file, given its start or its first block outside ASCII.

    The first line outside ASCII decides. So a growing file keeps its encoding, even if a later line is bad.

    >>> encoding_of("Köln".encode("latin-1")), encoding_of("Köln".encode())
    ('cp1252', 'utf-8')
    """
    unpadded = data.rstrip(b"\0")
    if unpadded.isascii() and b"\0" not in unpadded:
        return "utf-8"  # most files, which need not wait for the import
    data = data[: len(unpadded) + -len(unpadded) % 4]  # the last character may end in NUL bytes
    import chardet

    line = _NON_ASCII_LINE.search(data)
    if line and _CUT_CHARACTER.fullmatch(line[0]) and not data[line.end() :].isascii():
        data = data[line.end() :]
        line = _NON_ASCII_LINE.search(data)
    start, end = (max(0, line.start() - _CONTEXT_BYTES), line.end()) if line else (0, len(data))
    text = data[start - start % 4 : end + -end % 4]  # whole characters of UTF-32
    candidates = _UNICODE + _CODE_PAGES
    result = chardet.detect(text, max_bytes=len(text), include_encodings=candidates, compat_names=False)
    # chardet names no encoding for binary data. Readers remove a byte order mark themselves.
    return (result["encoding"] or "utf-8").removesuffix("-sig")


def is_guess(encoding: str) -> bool:
    """Whether a result of `encoding_of` may be wrong. The bytes show Unicode, but no code page."""
    return not encoding.startswith("utf")


def is_wide(encoding: str) -> bool:
    """Whether ASCII characters take several bytes, so that a file can be read only from its start."""
    return encoding.startswith(("utf-16", "utf-32"))


def decode(data: bytes, encoding: str = "") -> str:
    """Decode a file, and normalize its line ends. Raises ValueError for invalid text.

    Without `encoding`, the file must be Unicode. A caller that passes a guess must report it.
    """
    if not encoding:
        encoding = encoding_of(data)
        if is_guess(encoding):
            encoding = "utf-8"
    try:
        text = data.decode(encoding)
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        raise ValueError(f"line {line} is not {encoding.upper()} text; save the file as UTF-8") from error
    text = text.rstrip("\0")  # some editors and loggers pad a file
    if "\0" in text:
        raise ValueError("it is not UTF-8 text; save the file as UTF-8")
    return re.sub(r"\r\r?\n|\r", "\n", text.lstrip("\ufeff"))
