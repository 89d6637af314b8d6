"""Extracts the file from a `multipart/form-data` body (RFC 7578) while it arrives.

Camera sketches assemble their forms from strings, so this accepts sloppy headers and takes the boundary from
the body's first line. But the boundary must follow the file: sketches that count the length in 16 bits send
only the start of a large picture.
"""

from __future__ import annotations

import re
from collections.abc import AsyncIterator

from gateway.ingest.http.errors import Problem

MEDIA_TYPE = "multipart/form-data"
_TEXT_BYTES_MAX = 8192
_PARTS_MAX = 32
_PEEK_BYTES = 4
"""Enough for a line end and the `--` of a boundary."""
_NAME = re.compile(rb'\bname="?([^";\r]*)', re.IGNORECASE)
_IS_FILE = re.compile(rb"\bfilename\*?=|content-type: *image/", re.IGNORECASE)


async def file_in_form(chunks: AsyncIterator[bytes], fields: dict[str, str]) -> AsyncIterator[bytes]:
    """Yield the form's only file in pieces, and add its other parts to `fields`. Raises Problem."""
    stream = _Stream(chunks)
    start = await stream.peek(_PEEK_BYTES)
    if not start.lstrip().startswith(b"--"):  # a bare body with the wrong media type
        async for piece in stream.rest():
            yield piece
        return

    boundary = await stream.text_until(b"\r\n")
    if not boundary:  # an empty line may precede the first boundary
        boundary = await stream.text_until(b"\r\n")
    delimiter = b"\r\n" + boundary.strip()
    parts = file_bytes = 0
    while not await _is_at_end(stream):
        parts += 1
        if parts > _PARTS_MAX:
            raise Problem(400, f"the form has more than {_PARTS_MAX} parts")
        headers = await stream.text_until(b"\r\n\r\n")
        if not _IS_FILE.search(headers):
            value = await stream.text_until(delimiter)
            name = _NAME.search(headers)
            if name:
                fields[name[1].decode(errors="replace")] = value.decode(errors="replace")
            continue
        if file_bytes:
            raise Problem(400, "the form has several files: send one in each request")
        async for piece in stream.until(delimiter):
            file_bytes += len(piece)
            yield piece
    if not file_bytes:
        raise Problem(400, "the form has no file: send one as with curl -F image=@bird.jpg")
    async for _ in stream.rest():  # A compressed body ends with its checksum.
        pass


async def _is_at_end(stream: _Stream) -> bool:
    """Whether the boundary just read was the last: `--` follows it, or only white space."""
    ahead = await stream.peek(_PEEK_BYTES)
    return ahead.startswith(b"--") or not ahead.strip()


class _Stream:
    """Reads a stream up to given separators, and buffers little more than one chunk."""

    def __init__(self, chunks: AsyncIterator[bytes]) -> None:
        self._chunks = chunks
        self._buffer = b""

    async def peek(self, count: int) -> bytes:
        while len(self._buffer) < count:
            if not await self._read_more():
                break
        return self._buffer[:count]

    async def until(self, separator: bytes) -> AsyncIterator[bytes]:
        """Yield what precedes the separator, and skip the separator."""
        while separator not in self._buffer:
            # The end of the buffer may be the start of the separator.
            yield self._buffer[: -len(separator)]
            self._buffer = self._buffer[-len(separator) :]
            if not await self._read_more():
                raise Problem(400, "the form ends before its last boundary: check Content-Length")
        piece, _, self._buffer = self._buffer.partition(separator)
        yield piece

    async def text_until(self, separator: bytes) -> bytes:
        text = b""
        async for piece in self.until(separator):
            text += piece
            if len(text) > _TEXT_BYTES_MAX:
                problem = f"a header or a field of the form exceeds {_TEXT_BYTES_MAX} bytes"
                raise Problem(400, f"{problem}: a file needs a filename, and an empty line before its data")
        return text

    async def rest(self) -> AsyncIterator[bytes]:
        yield self._buffer
        async for chunk in self._chunks:
            yield chunk

    async def _read_more(self) -> bool:
        chunk = await anext(self._chunks, None)
        if chunk is None:
            return False
        self._buffer += chunk
        return True
