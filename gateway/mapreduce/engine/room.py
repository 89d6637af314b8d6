"""Keeps a reducer's result from taking the disk space that readings need.

A store frees the space of removed results only when its room runs low, and that takes a while. So a reducer
that finds too little room pauses, and fails only if the room does not return.
"""

from __future__ import annotations

import shutil
from collections.abc import Callable
from math import inf
from pathlib import Path

from kv.client import Client
from kv.messages import Status
from underlay.node import Address, Context, Timer, device_of

ROOM_BYTES_MIN = 80 << 20
"""A result must leave this much. A gateway refuses readings below 64 MiB; a store compacts below 96 MiB."""
UNCHECKED_BYTES = 1 << 20
"""A reducer writes this much between checks. Small jobs thus work on a nearly full disk."""
WAIT_S = 50.0
"""Long enough to sweep the rows of a failed job (`leftovers`), discard the history and compact."""
_ASK_S = 0.5


class RoomGate:
    """Holds back one reducer's writes while the store lacks room. Call `ask` when `timer` fires."""

    def __init__(self, client: Client[Context], timer: Timer, fail: Callable[[Context, str], None]) -> None:
        self._client = client
        self._timer = timer
        self._fail = fail
        self._replica: Address = ""
        self._unchecked_bytes = 0
        self._paused_s = inf
        self._held: list[Callable[[Context], None]] = []
        self._is_stopped = False

    def on_written(self, ctx: Context, replica: Address, size_bytes: int) -> None:
        self._replica = replica
        self._unchecked_bytes += size_bytes
        if self._unchecked_bytes >= UNCHECKED_BYTES:
            self._unchecked_bytes = 0
            self.ask(ctx)

    def when_open(self, ctx: Context, write: Callable[[Context], None]) -> None:
        if self._paused_s == inf:
            write(ctx)
        else:
            self._held.append(write)

    def ask(self, ctx: Context) -> None:
        self._client.status(ctx, self._replica, self._on_status)

    def stop(self) -> None:
        self._is_stopped = True

    def _on_status(self, ctx: Context, status: Status | None) -> None:
        if self._is_stopped:
            return
        # If the replica is gone, the next writes find the new leader.
        details = {} if status is None else status.details
        if not details.get("disk_full") and details.get("room_bytes", inf) >= ROOM_BYTES_MIN:
            self._paused_s = inf
            held, self._held = self._held, []
            for write in held:
                write(ctx)
        elif ctx.now - self._paused_s >= WAIT_S:
            self._fail(ctx, too_full(device_of(self._replica)))
        else:
            self._paused_s = min(self._paused_s, ctx.now)
            ctx.set_timer(self._timer, _ASK_S)


def crowds_disk(file: Path) -> bool:
    """Whether a scratch file is large and leaves too little free space."""
    try:
        return file.lstat().st_size > UNCHECKED_BYTES and shutil.disk_usage(file.parent).free < ROOM_BYTES_MIN
    except FileNotFoundError:
        return False


def too_full(device: str) -> str:
    return (
        f"the disk of {device} is too full for the result, which must leave {ROOM_BYTES_MIN >> 20} MiB "
        "for readings; select less data or free space"
    )
