"""The driver for file destinations. The `@files` binding (`disk`) does the I/O and skips duplicates."""

from __future__ import annotations

from dataclasses import dataclass

from gateway.delivery.device_queue import Entry
from gateway.delivery.writer import RETRY_S, Driver, Failed, Finish, Write
from underlay.messages import Message
from underlay.node import Address, Context, Timer

ENDPOINT = "@files"


class WriteFiles(Message, frozen=True, array_like=True, tag=1):
    """Write the observations in order. The reply is `FilesWritten`."""

    transport = "local"
    token: int
    destination: str
    observations: tuple[bytes, ...]


class FilesWritten(Message, frozen=True, array_like=True, tag=2):
    """The batch is durable. If `problem` is set, it may be partly written."""

    transport = "local"
    token: int
    problem: str = ""


@dataclass(slots=True)
class _PendingWrite:
    destination: str
    device: str
    observations: tuple[bytes, ...]
    finish: Finish
    failed: Failed


class Files(Driver):
    """Tracks the batches in flight and retries failed ones."""

    def __init__(self) -> None:
        self._number = 0
        self._waiting: dict[int, _PendingWrite] = {}
        """By token."""

    def write_to(self, name: str, failed: Failed) -> Write:
        """Return the write function for the named destination."""

        def write(ctx: Context, batch: tuple[Entry, ...], data: list[bytes], finish: Finish) -> None:
            self._number += 1
            self._waiting[self._number] = _PendingWrite(name, batch[0].device, tuple(data), finish, failed)
            self._ask(ctx, self._number)

        return write

    def on_message(self, ctx: Context, sender: Address, message: Message) -> bool:
        if not isinstance(message, FilesWritten):
            return False
        pending = self._waiting.get(message.token)
        if pending is not None:
            if message.problem:
                pending.failed(pending.device, message.problem)
                ctx.set_timer((ENDPOINT, message.token), RETRY_S)
            else:
                del self._waiting[message.token]
                pending.finish(ctx, "written", "")
        return True

    def on_timer(self, ctx: Context, timer: Timer) -> bool:
        if not (isinstance(timer, tuple) and timer[0] == ENDPOINT):
            return False
        _, token = timer
        self._ask(ctx, token)
        return True

    def _ask(self, ctx: Context, token: int) -> None:
        pending = self._waiting[token]
        ctx.send(ENDPOINT, WriteFiles(token, pending.destination, pending.observations))
