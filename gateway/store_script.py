"""Runs a sequence of dependent storage commands that is written as a generator."""

from __future__ import annotations

from collections.abc import Callable, Generator
from typing import Any, TypeVar

from gateway.store_reader import DEADLINE_S
from kv.client import Client, Reply
from kv.operations import Command
from underlay.node import Context

T = TypeVar("T")
Script = Generator[tuple[Command, str], Any, T]
"""Yields a command and the group to ask, which is empty if the command has a key. Receives its value."""


def run_script(
    ctx: Context, client: Client[Context], script: Script[T], done: Callable[[Context, T | None], None]
) -> None:
    """Call `done` with the script's result, or with None as soon as a command fails."""

    def advance(ctx: Context, value: object) -> None:
        try:
            command, group = script.send(value)
        except StopIteration as end:
            done(ctx, end.value)
        else:
            client.call(ctx, command, answered, deadline_s=DEADLINE_S, group=group)

    def answered(ctx: Context, reply: Reply) -> None:
        if reply.outcome is None or reply.outcome.failure:
            done(ctx, None)
        else:
            advance(ctx, reply.outcome.value)

    advance(ctx, None)
