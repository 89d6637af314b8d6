"""Runs a sequence of dependent storage commands that is written as a generator."""

from __future__ import annotations

from collections.abc import Callable, Generator
from typing import TYPE_CHECKING, Any, TypeVar

from gateway.storage.large_observations import Call
from gateway.storage.reader import DEADLINE_S, PAGE_KEYS, problem_of
from kv.operations import Command
from underlay.node import Context

if TYPE_CHECKING:
    from kv.client import Client, Reply

T = TypeVar("T")
Script = Generator[tuple[Command, str], Any, T]
"""A generator that yields `(command, group)` and receives the command's result.

For example: `value = yield (b"GET", key), ROUTE_BY_KEY`. A command without a key names a replica group.
"""
ROUTE_BY_KEY = ""
"""In place of a group: send the command to the group that holds its key."""


class CommandFailed(Exception):
    """Raised in a script, at the `yield` of a command that failed or whose outcome is unknown."""

    def has_code(self, code: str) -> bool:
        """Whether the store answered with this error, such as NOSPACE."""
        return code in str(self)


class SlotsMissing(CommandFailed):
    """Raised by a script if the known groups do not serve all slots. `run_script` then refreshes them."""


def run_script(
    ctx: Context,
    client: Client[Context],
    script: Script[T],
    done: Callable[[Context, T | None], None],
    *,
    try_s: float | None = None,
    reserved: bool = False,
    waits_for_space: bool = True,
) -> None:
    """Call `done` with the script's result, or with None after `CommandFailed`. See `Client.call`."""

    def advance(ctx: Context, value: object) -> None:
        try:
            if isinstance(value, CommandFailed):
                command, group = script.throw(value)
            else:
                command, group = script.send(value)
        except StopIteration as end:
            done(ctx, end.value)
        except SlotsMissing:
            client.refresh(ctx, lambda ctx: done(ctx, None))
        except CommandFailed:
            done(ctx, None)
        else:
            client.call(
                ctx,
                command,
                answered,
                deadline_s=DEADLINE_S,
                group=group,
                try_s=try_s,
                reserved=reserved,
                waits_for_space=waits_for_space,
            )

    def answered(ctx: Context, reply: Reply) -> None:
        if reply.outcome is None or reply.outcome.failure:
            advance(ctx, CommandFailed(problem_of(reply)))
        else:
            advance(ctx, reply.outcome.value)

    advance(ctx, None)


def call_script(ctx: Context, call: Call, script: Script[T], done: Callable[[Context, T], None]) -> None:
    """Run a script whose commands all have keys. `call` handles a failure, which ends the script."""

    def advance(ctx: Context, value: object) -> None:
        try:
            command, _ = script.send(value)
        except StopIteration as end:
            done(ctx, end.value)
        else:
            call(ctx, command, advance)

    advance(ctx, None)


def read_range(start: bytes, end: bytes) -> Script[dict[bytes, bytes]]:
    """The values from `start` to before `end`, in the slot of `start`."""
    stored: dict[bytes, bytes] = {}
    while True:
        _, keys, values, more = yield (b"BH.RANGE", start, end, b"%d" % PAGE_KEYS), ROUTE_BY_KEY
        stored.update(zip(keys, values, strict=True))
        if not more:
            return stored
        start = keys[-1] + b"\0"  # the smallest key after it


def read_existing(keys: list[bytes]) -> Script[dict[bytes, bytes]]:
    """Read keys of one slot, and return the values of those that exist."""
    stored: dict[bytes, bytes] = {}
    for first in range(0, len(keys), PAGE_KEYS):
        page = keys[first : first + PAGE_KEYS]
        values = yield (b"MGET", *page), ROUTE_BY_KEY
        stored |= {key: value for key, value in zip(page, values, strict=True) if value is not None}
    return stored


def is_vacant(keys: list[bytes]) -> Script[bool]:
    """Whether no key exists from `min(keys)` to `max(keys)`, or starts with the latter. All share a slot."""
    end = max(keys) + b"\xff"  # above every key that extends the last one with text
    _, stored, _, _ = yield (b"BH.RANGE", min(keys), end, b"1"), ROUTE_BY_KEY
    return not stored
