"""Regroups a file's bytes into whole lines, in bounded memory.

A logger that reserves its file in advance leaves NUL bytes after its last row. That padding is dropped, as
if the file ended before it. A power cut can also leave NUL bytes within a file. Those stand for lost text, so
their line stays malformed: without them, the start of one row and the end of another could look like a row.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple

LINE_BYTES_MAX = 32 << 20
"""The longest line, without long runs of NUL bytes. A gateway's export has a whole photograph in one."""
LONG_LINE = b"\0LONG\0"
"""Stands for the text of a line above the limit."""
TOO_LONG = f"longer than {LINE_BYTES_MAX >> 20} MiB"
_PADDING_BYTES_KEPT = 1 << 16
"""Once a line has this length, chunks that only continue a run of NUL bytes are not kept."""


class Lines(NamedTuple):
    """Consecutive lines, each with its line feed."""

    text: bytes
    dropped_bytes: int = 0
    """How much longer they are in the file. If this is not 0, `text` is a single line."""


def whole_lines(chunks: Iterable[bytes], line_bytes_max: int = LINE_BYTES_MAX) -> Iterator[Lines]:
    r"""Regroup chunks, which must be shorter than `line_bytes_max`. The last line may lack its line feed.

    >>> [lines.text for lines in whole_lines([b"1,2\n3", b",4\n\0\0", b"\0\0"])]
    [b'1,2\n', b'3,4\n']
    """
    line = _OpenLine(line_bytes_max)
    for chunk in chunks:
        first_end = chunk.find(b"\n")
        if first_end < 0:
            line.add(chunk)
            continue
        last_end = chunk.rfind(b"\n") + 1
        line.add(chunk[:first_end])
        text = line.text()
        dropped_bytes = line.size_bytes - len(text)
        if dropped_bytes:
            yield Lines(text + b"\n", dropped_bytes)
            text = chunk[first_end + 1 : last_end]
        else:
            text += memoryview(chunk)[first_end:last_end]
        if text:
            yield Lines(text)
        line = _OpenLine(line_bytes_max)
        line.add(chunk[last_end:])
    text = line.last_text()
    if text:
        yield Lines(text, line.size_bytes - len(text))


class _OpenLine:
    """Collects the pieces of a line whose end has not been read yet."""

    def __init__(self, bytes_max: int) -> None:
        self._bytes_max = bytes_max
        self._pieces: list[bytes] = []
        self._kept_bytes = 0
        self.size_bytes = 0

    def add(self, piece: bytes) -> None:
        self.size_bytes += len(piece)
        if not piece or self._is_too_long():
            return
        may_be_padding = self._kept_bytes >= _PADDING_BYTES_KEPT and self._pieces[-1].endswith(b"\0")
        if may_be_padding and piece == bytes(len(piece)):
            return
        self._pieces.append(piece)
        self._kept_bytes += len(piece)

    def text(self) -> bytes:
        return LONG_LINE if self._is_too_long() else b"".join(self._pieces)

    def last_text(self) -> bytes:
        """The text if the file ends here."""
        return LONG_LINE if self._is_too_long() else self.text().rstrip(b"\0")

    def _is_too_long(self) -> bool:
        return self._kept_bytes > self._bytes_max
