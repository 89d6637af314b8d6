"""Skips a suspected replay if it equals the last message of its topic.

The last message's hash is in the store, at `mqtt:last:<hash of the topic>`, so all gateways share it and it
survives their restarts. The hash is written only when the message is durable, so a skipped message is always
stored already. The messages of a topic are handled one at a time, because a replay can directly follow its
original.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial
from hashlib import blake2b
from typing import NamedTuple

from kv.client import Client, Reply
from kv.operations import Command
from underlay.node import Context, Timer

_ASK_AGAIN = "ask-again"
_RETRY_S = 0.5

Done = Callable[[Context], None]


class Compared(NamedTuple):
    """A message to compare with its topic's last.

    `store` makes it durable, then calls its second argument.
    """

    digest: bytes
    skip_repeat: bool
    store: Callable[[Context, Done], None]
    done: Done


class Repeats:
    """Queues and compares the messages of each topic. The owning node must forward its timers."""

    def __init__(self, client: Client[Context]) -> None:
        self._client = client
        self._queues: dict[bytes, deque[Compared]] = {}
        self._retries: dict[Timer, Done] = {}

    def submit(self, ctx: Context, topic: str, message: Compared) -> None:
        """Store or skip the message, and then call its `done`."""
        key = b"mqtt:last:" + blake2b(topic.encode(), digest_size=16).hexdigest().encode()
        queue = self._queues.setdefault(key, deque())
        queue.append(message)
        # Otherwise an earlier message is in progress, and `_finish` starts this one.
        if len(queue) == 1:
            self._start(ctx, key)

    def on_timer(self, ctx: Context, timer: Timer) -> bool:
        """Returns whether the timer was this object's."""
        retry = self._retries.pop(timer, None)
        if retry:
            retry(ctx)
        return retry is not None

    def _start(self, ctx: Context, key: bytes) -> None:
        message = self._queues[key][0]

        def compare(ctx: Context, last_digest: object) -> None:
            if last_digest == message.digest:
                self._finish(ctx, key)
            else:
                message.store(ctx, remember)

        def remember(ctx: Context) -> None:
            self._call((b"SET", key, message.digest), lambda ctx, _: self._finish(ctx, key), ctx)

        if message.skip_repeat:
            self._call((b"GET", key), compare, ctx)
        else:
            message.store(ctx, remember)

    def _finish(self, ctx: Context, key: bytes) -> None:
        message = self._queues[key].popleft()
        if self._queues[key]:
            self._start(ctx, key)
        else:
            del self._queues[key]
        message.done(ctx)

    def _call(self, command: Command, then: Callable[[Context, object], None], ctx: Context) -> None:
        """Repeat a command until it succeeds."""

        def answered(ctx: Context, reply: Reply) -> None:
            if reply.outcome is None or reply.outcome.failure:
                key = command[1]
                timer = _ASK_AGAIN, key
                self._retries[timer] = partial(self._call, command, then)
                ctx.set_timer(timer, _RETRY_S)
            else:
                then(ctx, reply.outcome.value)

        self._client.call(ctx, command, answered)
