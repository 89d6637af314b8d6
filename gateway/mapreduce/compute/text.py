"""Reads the lines of a text file, which is unpacked and decoded like a table (`gateway.tables`)."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from io import BytesIO, TextIOWrapper
from pathlib import Path
from typing import IO

from gateway.mapreduce.data.counters import count
from gateway.mapreduce.data.line import Line
from gateway.mapreduce.inputs.splits import as_bad_file
from gateway.tables.detecting.sniffing import blaming
from gateway.tables.opening.blocks import BLOCK_BYTES
from gateway.tables.opening.containers import packing_of, unpacked
from gateway.tables.opening.lines import LONG_LINE, TOO_LONG, whole_lines
from gateway.tables.option_checks import checked
from gateway.tables.options import TableOptions
from underlay.support.text import encoding_of, is_wide

_GARBLED = "lines that are not UTF-8"
"""The counter of lines in which bytes were replaced."""


def lines_of(
    path: Path,
    name: str,
    start: int,
    end: int,
    first: int,
    stated_encoding: str,
    left_out: Callable[[str, str], None],
) -> Iterator[Line]:
    """Yield the lines that begin at `start <= byte < end`, numbered from `first`. Raises BadFile.

    A packed file, UTF-16 and UTF-32 cannot be read from the middle, so the split at byte 0 has all their
    lines. Their offsets count the bytes of the unpacked text, with UTF-16 and UTF-32 converted to UTF-8.
    `left_out` gets the location of each line that is too long, and the reason.
    """
    with as_bad_file(), blaming(path):
        stated_encoding = checked(TableOptions(encoding=stated_encoding)).encoding
        packing = packing_of(path)
        with unpacked(path, packing) as file:
            head = _block(file)
            encoding = stated_encoding or encoding_of(head)
            is_utf16_or_32 = is_wide(encoding)
            reads_whole_file = is_utf16_or_32 or bool(packing)
            if start and (reads_whole_file or start >= end):
                return
            file.seek(start)
            chunks: Iterator[bytes] = iter(partial(file.read, BLOCK_BYTES), b"")
            if is_utf16_or_32:
                decoded = TextIOWrapper(file, encoding, "replace", newline="\n")
                chunks = map(str.encode, iter(partial(decoded.read, BLOCK_BYTES), ""))
                encoding = "utf-8"
            elif head.isascii() and not stated_encoding:
                encoding = ""  # a later line decides
            for number, (offset, data) in enumerate(_with_offsets(chunks, start), first):
                if offset >= end and not reads_whole_file:
                    return
                if data is None:
                    left_out(f"{name} line {number}", f"it is {TOO_LONG}")
                    continue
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


def _with_offsets(chunks: Iterable[bytes], offset: int) -> Iterator[tuple[int, bytes | None]]:
    """Yield each line with its offset. A line that is too long is None."""
    for text, dropped_bytes in whole_lines(chunks):
        if dropped_bytes and text.startswith(LONG_LINE):
            yield offset, None
            offset += len(text)
        else:
            for line in BytesIO(text):
                yield offset, line
                offset += len(line)
        offset += dropped_bytes


def _encoding(file: IO[bytes]) -> str:
    """Detect the encoding in the file's first block outside ASCII, so that all splits agree."""
    data = _block(file)
    while data and data.isascii():
        data = _block(file)
    return encoding_of(data)


def _block(file: IO[bytes]) -> bytes:
    return file.read(BLOCK_BYTES) + file.readline(BLOCK_BYTES)


def _decoded(data: bytes, encoding: str) -> str:
    if encoding != "utf-8":
        count(f"lines read as {encoding}")
    try:
        return data.decode(encoding)
    except UnicodeDecodeError:
        counter = _GARBLED if encoding == "utf-8" else f"lines that are not {encoding}"
        count(counter)
        return data.decode(encoding, "replace")
