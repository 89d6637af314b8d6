"""Reads request bodies in bounded memory, and decompresses them (RFC 9110 §8.4)."""

from __future__ import annotations

import zlib
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from fastapi import Request

from gateway.ingest.http import form
from gateway.ingest.http.errors import Problem
from underlay.hosting.uploads import NoSpace, Stalled, TooLarge, Uploads

COMPRESSED = ("gzip", "x-gzip", "deflate")
_PIECE_BYTES = 16 * 1024
_GZIP_OR_ZLIB = 32 + zlib.MAX_WBITS


class BodyReader:
    """Reads request bodies through `uploads`, which bounds their time and memory."""

    def __init__(self, uploads: Uploads | None = None) -> None:
        self._uploads = uploads or Uploads()

    @asynccontextmanager
    async def read(
        self,
        request: Request,
        bytes_max: int,
        form_fields: dict[str, str] | None = None,
        *,
        in_memory: bool = False,
    ) -> AsyncIterator[bytes]:
        """Yield the body, which uses the memory budget until the block ends. Raises Problem.

        With `form_fields`, the body of a form is its file, and its other fields are added there.
        For `in_memory`, see `Uploads.receive`.
        """
        length = request.headers.get("content-length", "0")
        if not length.isdecimal() or int(length) > bytes_max:
            raise Problem(413, str(TooLarge(bytes_max)))
        content = _content(request, bytes_max)
        is_form = request.headers.get("content-type", "").lower().startswith(form.MEDIA_TYPE)
        if is_form and form_fields is not None:
            content = form.file_in_form(_bounded(content, bytes_max), form_fields)
        try:
            async with self._uploads.receive(content, bytes_max, in_memory=in_memory) as body:
                yield body
        except TooLarge as error:
            raise Problem(413, str(error)) from error
        except Stalled as error:
            problem = Problem(408, str(error))
            problem.headers["Connection"] = "close"
            raise problem from error
        except NoSpace as error:
            raise Problem(503, str(error), retry_after_s=1.0) from error


async def _content(request: Request, bytes_max: int) -> AsyncIterator[bytes]:
    """The body in pieces, decompressed; `bytes_max` bounds what is sent."""
    coding = request.headers.get("content-encoding", "").strip().lower()
    if coding not in ("", "identity", *COMPRESSED):
        raise Problem(415, f"Content-Encoding {coding[:40]!r} is not supported: use gzip or deflate")
    pieces = _bounded(request.stream(), bytes_max)
    if coding in COMPRESSED:
        pieces = decompressed(pieces)
    try:
        async for piece in pieces:
            yield piece
    except zlib.error as error:
        raise Problem(400, f"the body is not valid {coding}: {error}") from error


async def _bounded(chunks: AsyncIterator[bytes], bytes_max: int) -> AsyncIterator[bytes]:
    size_bytes = 0
    async for chunk in chunks:
        size_bytes += len(chunk)
        if size_bytes > bytes_max:
            raise TooLarge(bytes_max)
        yield chunk


async def decompressed(chunks: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    """Yields small pieces, so that the caller can stop at its limit. Raises zlib.error."""
    stream = zlib.decompressobj(_GZIP_OR_ZLIB)
    async for chunk in chunks:
        for start in range(0, len(chunk), _PIECE_BYTES):
            rest = chunk[start : start + _PIECE_BYTES]
            while rest:
                if stream.eof:  # a gzip file may have several members
                    stream = zlib.decompressobj(_GZIP_OR_ZLIB)
                yield stream.decompress(rest, _PIECE_BYTES)
                rest = stream.unused_data if stream.eof else stream.unconsumed_tail
    if not stream.eof:
        raise zlib.error("it is truncated")


async def until_disconnected(request: Request) -> None:
    """Wait until the client has left. Any unread part of the body is discarded."""
    while (await request.receive())["type"] != "http.disconnect":
        pass
