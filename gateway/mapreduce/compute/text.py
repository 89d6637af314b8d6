"""Reads the lines of a text file, which is unpacked and decoded like a table (`underlay.data.tables`)."""

from __future__ import annotations

from collections.abc import Iterator
from io import TextIOWrapper
from pathlib import Path
from typing import IO

from gateway.mapreduce.data.counters import count
from gateway.mapreduce.data.line import Line
from gateway.mapreduce.inputs.splits import as_bad_file
from underlay.data.tables.detecting.headers import SAMPLE_ROWS
from underlay.data.tables.detecting.sniffing import ENCODING_BYTES
from underlay.data.tables.opening.blocks import BLOCK_BYTES
from underlay.data.tables.opening.containers import packing_of, unpacked
from underlay.data.tables.opening.encodings import encoding_of, unicode_form

_GARBLED = "lines that are not UTF-8"
"""The counter of lines in which bytes were replaced."""


def lines_of(path: Path, name: str, start: int, end: int, first: int) -> Iterator[Line]:
    """Yield the lines that begin at `start <= byte < end`, numbered from `first`. Raises BadFile.

    A packed file, UTF-16 and UTF-32 cannot be read from the middle, so the split at byte 0 has all their
    lines. Their offsets count the bytes of the unpacked text, with UTF-16 and UTF-32 converted to UTF-8.
    """
    with as_bad_file():
        packing = packing_of(path)
        with unpacked(path, packing) as file:
            form = unicode_form(file.read(1024))
            is_utf16_or_32 = form not in ("", "utf-8")
            reads_whole_file = is_utf16_or_32 or bool(packing)
            if reads_whole_file and start:
                return
            file.seek(start)
            lines: Iterator[bytes] = file
            if is_utf16_or_32:
                lines = map(str.encode, TextIOWrapper(file, form, "replace", newline="\n"))
            encoding = "utf-8" if form else ""
            offset = start
            for number, data in enumerate(lines, first):
                if offset >= end and not reads_whole_file:
                    return
                if data.isascii():
                    text = data.decode()
                else:
                    if not encoding:
                        with unpacked(path, packing) as file_from_start:
                            encoding = _encoding(file_from_start)
                    text = _decoded(data, encoding)
                if offset == 0:
                    text = text.removeprefix("\ufeff")  # the byte order mark
                yield Line(text.rstrip("\r\n"), name, offset, number)
                offset += len(data)


def _encoding(file: IO[bytes]) -> str:
    """Guess the encoding from the file's first non-ASCII words, so that all splits agree."""
    # Skip to the first block that is not pure ASCII.
    data = file.read(BLOCK_BYTES)
    while data and file.tell() < ENCODING_BYTES and data.isascii():
        data = file.read(BLOCK_BYTES)
    data += file.readline(BLOCK_BYTES)  # complete the last line
    non_ascii_words = [word for word in dict.fromkeys(data.split()) if not word.isascii()]
    return encoding_of(b"\n".join(non_ascii_words[:SAMPLE_ROWS]))


def _decoded(data: bytes, encoding: str) -> str:
    if encoding != "utf-8":
        count(f"lines read as {encoding}")
    try:
        return data.decode(encoding)
    except UnicodeDecodeError:
        counter = _GARBLED if encoding == "utf-8" else f"lines that are not {encoding}"
        count(counter)
        return data.decode(encoding, "replace")
