"""The driver for webhooks. `webhook_messages` writes the messages, and `webhook_binding` posts them.

A failed message is retried on its own. A rate limit, however, applies to the whole webhook: then all its
messages wait for the pause to end, and leave one at a time. Notices of silence go first, so that readings
cannot use up the few requests that are allowed.

A device's later messages wait behind a failed one, so a message is given up after `ATTEMPTS_MAX` bad answers.
Attempts do not count while the webhook is unreachable or asks for a pause: nothing else would get through.
"""

from __future__ import annotations

from collections import Counter
from typing import Literal

import msgspec

from edge.observation import Observation
from gateway.delivery.destinations.webhook_messages import is_notice, message_of
from gateway.delivery.device_queue import Entry
from gateway.delivery.writer import RETRY_S, Driver, Failed, Finish, Outcome, Write
from underlay.messages import Message
from underlay.node import Address, Context, Timer
from underlay.retry import RetryPolicy

ENDPOINT = "@webhooks"
SPOOL_SUFFIX = ".webhook"
"""Ends the name of a webhook's spool. If the webhook is removed, its messages must not go to the store."""
_RETRY = RetryPolicy(floor_s=RETRY_S, ceiling_s=60.0)
PAUSE_S = 5.0
"""The first pause for a rate limit that states no time. ntfy allows one request in this time."""

Failure = Literal["unreachable", "redirect", "error"]
"""Why an attempt failed. With an `error`, the webhook got the request, and gave a bad answer or none."""
ATTEMPTS_MAX: dict[Failure, int] = {"redirect": 3, "error": 1440}
"""After this many such failures, a message becomes a dead letter.

A webhook that redirects, other than with 307 or 308, may have acted on the message each time. Errors are
retried for about a day, so that the owner can repair the server or the URL.
"""


class Post(Message, frozen=True, array_like=True, tag=1):
    """Post JSON to the webhook of this name. The reply is `Posted`."""

    transport = "local"
    token: int
    destination: str
    body: bytes


class Posted(Message, frozen=True, array_like=True, tag=2):
    """The result of one attempt. `problem` has no part of the URL."""

    transport = "local"
    token: int
    outcome: Outcome
    problem: str = ""
    is_limited: bool = False
    """Whether the webhook asked for a pause."""
    retry_after_s: float | None = None
    """How long that should be, if it said so."""
    failure: Failure = "unreachable"
    """Applies to the outcome `again`, unless the webhook asked for a pause."""


class _Pending(msgspec.Struct):
    post: Post
    device: str
    finish: Finish
    failed: Failed
    is_notice: bool
    retry_s: float = RETRY_S
    failures: Counter[Failure] = msgspec.field(default_factory=Counter)


class _RateLimit(msgspec.Struct):
    """A webhook that has asked for a pause. Unless it is paused, one of its messages is in flight."""

    held: list[_Pending] = []
    paused_until_s: float | None = None
    pause_s: float = PAUSE_S
    released_token: int | None = None
    """The message that left last. Only its answer releases the next, not a late one from before the pause."""


class Webhooks(Driver):
    """Tracks the messages in flight. The delay between attempts doubles, to spare a public service."""

    def __init__(self) -> None:
        self._number = 0
        self._pending: dict[int, _Pending] = {}
        self._limits: dict[str, _RateLimit] = {}

    def write_to(self, name: str, failed: Failed) -> Write:
        """Return the write function for the named webhook. A batch has one observation."""

        def write(ctx: Context, batch: tuple[Entry, ...], data: list[bytes], finish: Finish) -> None:
            self._number += 1
            observation = Observation.decode(data[0])
            post = Post(self._number, name, msgspec.json.encode(message_of(observation)))
            self._pending[post.token] = _Pending(
                post, batch[0].device, finish, failed, is_notice(observation)
            )
            self._send(ctx, self._pending[post.token])

        return write

    def on_message(self, ctx: Context, sender: Address, message: Message) -> bool:
        if not isinstance(message, Posted):
            return False
        pending = self._pending[message.token]
        if message.is_limited:
            pending.failed(pending.device, message.problem)
            self._pause(ctx, pending, message.retry_after_s)
            return True
        if message.outcome == "again":
            self._on_failure(ctx, pending, message)
        else:
            self._finish(ctx, pending, message.outcome, message.problem)
        limit = self._limits.get(pending.post.destination)
        if limit and limit.paused_until_s is None and message.token == limit.released_token:
            limit.pause_s = PAUSE_S
            self._release_one(ctx, pending.post.destination)
        return True

    def on_timer(self, ctx: Context, timer: Timer) -> bool:
        if not (isinstance(timer, tuple) and timer[0] == ENDPOINT):
            return False
        match timer[1]:
            case int(token):  # a message is due again
                self._send(ctx, self._pending[token])
            case str(name):  # a webhook's pause has ended
                self._limits[name].paused_until_s = None
                self._release_one(ctx, name)
        return True

    def _on_failure(self, ctx: Context, pending: _Pending, result: Posted) -> None:
        """Retry a message later, or give it up."""
        pending.failures[result.failure] += 1
        attempts = pending.failures[result.failure]
        if attempts == ATTEMPTS_MAX.get(result.failure):
            self._finish(ctx, pending, "refused", f"{result.problem}; gave up after {attempts} attempts")
            return
        pending.failed(pending.device, result.problem)
        ctx.set_timer((ENDPOINT, result.token), pending.retry_s)
        pending.retry_s = _RETRY.backed_off_s(pending.retry_s, failures=1)

    def _finish(self, ctx: Context, pending: _Pending, outcome: Outcome, problem: str) -> None:
        del self._pending[pending.post.token]
        pending.finish(ctx, outcome, problem)

    def _send(self, ctx: Context, pending: _Pending) -> None:
        limit = self._limits.get(pending.post.destination)
        if limit:
            limit.held.append(pending)
        else:
            ctx.send(ENDPOINT, pending.post)

    def _pause(self, ctx: Context, pending: _Pending, retry_after_s: float | None) -> None:
        name = pending.post.destination
        limit = self._limits.setdefault(name, _RateLimit())
        limit.held.append(pending)
        if retry_after_s is not None:
            until_s = ctx.now + max(RETRY_S, retry_after_s)
        elif limit.paused_until_s is None:
            until_s = ctx.now + limit.pause_s
            limit.pause_s = _RETRY.backed_off_s(limit.pause_s, failures=1)
        else:
            return  # The message was already in flight when the pause began.
        limit.paused_until_s = max(until_s, limit.paused_until_s or 0.0)
        ctx.set_timer((ENDPOINT, name), limit.paused_until_s - ctx.now)

    def _release_one(self, ctx: Context, name: str) -> None:
        limit = self._limits[name]
        if not limit.held:
            del self._limits[name]
            return
        limit.held.sort(key=lambda pending: (not pending.is_notice, pending.post.token))
        post = limit.held.pop(0).post
        limit.released_token = post.token
        ctx.send(ENDPOINT, post)
