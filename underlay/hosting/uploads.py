"""Receives message bodies from slow and fast clients in bounded memory.

A total deadline cuts off a photograph on a slow link, and a plain idle timeout lets a client stay for ever by
sending a byte now and then. So a client has a credit of time, as with Apache's `MinRate`. The credit runs
down while we wait, and each byte that arrives adds to it, up to its initial value.

A large body goes to a temporary file while it arrives, and takes its part of the memory budget only when it
is complete. A slow client therefore never holds memory for which a fast one is waiting.
"""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from tempfile import SpooledTemporaryFile, gettempdir
from typing import IO

SMALL_BYTES = 64 * 1024
"""A body up to this size stays in memory, and never waits for others."""
MEMORY_BYTES_MAX = 16 * 1024 * 1024
"""The budget for complete large bodies. Storing one takes several times its size."""
FREE_BYTES_MIN = 64 * 1024 * 1024
"""Temporary files leave this much of the disk free."""
STALL_S = 120.0
RATE_MIN_BYTES_PER_S = 200
"""Less than a fifth of the slowest GPRS link: one time slot of 9 kbit/s."""


class UploadError(Exception):
    """The body was not received. The message is meant for the client and the log."""


class TooLarge(UploadError):
    def __init__(self, bytes_max: int) -> None:
        super().__init__(f"the body exceeds the limit of {bytes_max} bytes")


class Stalled(UploadError):
    def __init__(self) -> None:
        super().__init__(f"the upload stopped, or was slower than {RATE_MIN_BYTES_PER_S} bytes per second")


class NoSpace(UploadError):
    """The temporary file cannot be written."""


class Uploads:
    """The uploads of one port. Temporary files are in `folder`, and have no name, so a crash leaves none."""

    def __init__(
        self,
        folder: Path | None = None,
        stall_s: float = STALL_S,
        memory_bytes_max: int = MEMORY_BYTES_MAX,
        free_bytes_min: int = FREE_BYTES_MIN,
    ) -> None:
        self._folder = folder or Path(gettempdir())
        self._stall_s = stall_s
        self._memory_bytes_max = memory_bytes_max
        self._free_bytes_min = free_bytes_min
        self._memory_bytes = 0
        self._turn = asyncio.Lock()
        self._released = asyncio.Event()

    @asynccontextmanager
    async def receive(
        self, chunks: AsyncIterator[bytes], bytes_max: int, *, in_memory: bool = False
    ) -> AsyncIterator[bytes]:
        """Yield the whole body, which uses the memory budget until the block ends. Raises UploadError.

        `in_memory` is for a trusted client whose request must work on a full disk.
        """
        memory_bytes = bytes_max if in_memory else SMALL_BYTES
        file = SpooledTemporaryFile(memory_bytes, dir=str(self._folder))  # noqa: SIM115 - closing can fail
        try:
            await self._copy(chunks, file, bytes_max, memory_bytes)
            async with self._reserved(file.tell()):
                file.seek(0)
                body = file.read()
                file.close()
                yield body
        finally:
            with suppress(OSError):  # Closing flushes again, which fails on a full disk.
                file.close()

    async def _copy(
        self, chunks: AsyncIterator[bytes], file: IO[bytes], bytes_max: int, memory_bytes: int
    ) -> None:
        loop = asyncio.get_running_loop()
        deadline_s = loop.time() + self._stall_s
        try:
            async with asyncio.timeout_at(deadline_s) as timeout:
                async for chunk in chunks:
                    if file.tell() + len(chunk) > bytes_max:
                        raise TooLarge(bytes_max)
                    self._append(file, chunk, memory_bytes)
                    earned_s = len(chunk) / RATE_MIN_BYTES_PER_S
                    deadline_s = min(deadline_s + earned_s, loop.time() + self._stall_s)
                    timeout.reschedule(deadline_s)
        except TimeoutError as error:
            raise Stalled from error

    def _append(self, file: IO[bytes], chunk: bytes, memory_bytes: int) -> None:
        try:
            needs_disk = file.tell() + len(chunk) > memory_bytes
            if needs_disk and shutil.disk_usage(self._folder).free < self._free_bytes_min:
                raise NoSpace("the gateway's disk is full")
            file.write(chunk)
            file.flush()
        except OSError as error:
            raise NoSpace(f"the gateway cannot write to its disk: {error.strerror}") from error

    @asynccontextmanager
    async def _reserved(self, size_bytes: int) -> AsyncIterator[None]:
        """Reserve memory for a body, waiting in order of arrival.

        A body larger than the budget waits until no other body has a reservation.
        """
        if size_bytes <= SMALL_BYTES:
            yield
            return
        async with self._turn:
            while self._memory_bytes and self._memory_bytes + size_bytes > self._memory_bytes_max:
                self._released.clear()
                await self._released.wait()
            self._memory_bytes += size_bytes
        try:
            yield
        finally:
            self._memory_bytes -= size_bytes
            self._released.set()
