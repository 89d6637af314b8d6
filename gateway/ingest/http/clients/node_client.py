"""An async client of the gateway node, with timeouts and a limit on pending requests."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from typing import Any, Concatenate, ParamSpec

from edge.observation import Observation
from edge.sink import SAMPLE_BYTES_MAX, Unreadable
from gateway.delivery.confirmation import WAIT_S_MAX
from gateway.messages import (
    Answer,
    AnyQuestion,
    Ask,
    Decision,
    Fetch,
    Judged,
    Offered,
    OfferedLetter,
    Refused,
    StoredRange,
    Subject,
    TimeRange,
    Withdrawn,
)
from gateway.observations.returns import timed_readings
from gateway.storage.import_records.catalogue import Action, CatalogueRequest
from underlay.kernel.dilation import unix_s
from underlay.messages import Message

P = ParamSpec("P")

TIMEOUT_S = 15.0
"""Longer than the node's own timeouts, so that its more specific error arrives first."""
TRANSFER_TIMEOUT_S = TIMEOUT_S + WAIT_S_MAX
"""For requests that may move photographs. The node gives up much sooner if the store makes no progress."""
PENDING_MAX = 512


class NodeUnavailable(Exception):
    """The node is overloaded or down. The message is shown to the HTTP client."""


class NodeError(Exception):
    """The node replied with an error. The message is shown to the HTTP client."""


class RequestTracker:
    """Sends numbered requests through `send`, and matches the replies to them."""

    def __init__(self, send: Callable[[Message], None]) -> None:
        self._send = send
        self._number = 0
        self._waiting: dict[int, asyncio.Future[Any]] = {}

    async def _request(self, make_request: Callable[[int], Message], *, transfers: bool = False) -> Any:
        """Return a request's reply. Raises NodeUnavailable, or NodeError if the reply has a `problem`."""
        if len(self._waiting) >= PENDING_MAX:
            raise NodeUnavailable("too many requests are in progress")
        self._number += 1
        number = self._number
        future = asyncio.get_running_loop().create_future()
        self._waiting[number] = future
        timeout_s = TRANSFER_TIMEOUT_S if transfers else TIMEOUT_S
        try:
            self._send(make_request(number))
            reply = await asyncio.wait_for(future, timeout_s)
        except TimeoutError as error:
            raise NodeUnavailable("the gateway does not answer") from error
        finally:
            del self._waiting[number]
        if isinstance(reply, Exception):
            raise reply
        problem = getattr(reply, "problem", "")
        if problem:
            raise NodeError(problem)
        return reply

    def fail_latest(self, problem: str) -> None:
        """Let the newest request raise NodeUnavailable, if it is still waiting."""
        self._complete(self._number, NodeUnavailable(problem))

    def fail_all(self, problem: str) -> None:
        """Let every waiting request raise NodeUnavailable."""
        for number in self._waiting:
            self._complete(number, NodeUnavailable(problem))

    def _complete(self, number: int, reply: Message | Exception) -> None:
        future = self._waiting.get(number)
        if future is not None and not future.done():
            future.set_result(reply)


class NodeClient(RequestTracker):
    """Sends requests through `send`. `endpoint` labels dead letters. The clocks are the device's."""

    def __init__(
        self,
        send: Callable[[Message], None],
        endpoint: str,
        now: Callable[[], float],
        unix_now: Callable[[], float] = unix_s,
    ) -> None:
        super().__init__(send)
        self.now = now
        self.unix_now = unix_now
        self.endpoint = endpoint

    async def offer(
        self,
        observations: Sequence[Observation],
        subject: Subject,
        body: bytes,
        nulls: tuple[Observation, ...],
        until_disconnected: Callable[[], Coroutine[None, None, None]],
    ) -> tuple[Decision, ...]:
        """Return one decision per observation, once all are durable or refused."""
        watcher: asyncio.Task[None] | None = None

        async def withdraw(number: int) -> None:
            await until_disconnected()
            self._send(Withdrawn(number))

        def offered(number: int) -> Offered:
            nonlocal watcher
            if timed_readings(observations):  # Only their retries can be mistaken for a state that returns.
                watcher = asyncio.create_task(withdraw(number))
            sample = body[:SAMPLE_BYTES_MAX]
            return Offered(
                number, self.endpoint, tuple(observations), subject, sample, is_ordered=False, nulls=nulls
            )

        try:
            reply: Judged = await self._request(offered, transfers=True)
        finally:
            if watcher:
                watcher.cancel()
        return reply.decisions

    async def offer_letter(self, report: Unreadable) -> tuple[Decision, ...]:
        """Return one decision, once the dead letter is durable or refused."""
        reply: Judged = await self._request(lambda number: OfferedLetter(number, report), transfers=True)
        return reply.decisions

    async def call(
        self, request: Callable[Concatenate[int, P], Message], *fields: P.args, **named: P.kwargs
    ) -> Any:
        """Send a request with these fields after its token, and return the answer. Raises NodeError."""
        answer: Answer = await self._request(lambda number: request(number, *fields, **named))
        return answer.body

    async def transfer(
        self, request: Callable[Concatenate[int, P], Message], *fields: P.args, **named: P.kwargs
    ) -> Any:
        """Like `call`, but wait for `TRANSFER_TIMEOUT_S`."""
        answer: Answer = await self._request(lambda number: request(number, *fields, **named), transfers=True)
        return answer.body

    async def catalogue(self, action: Action, import_id: str = "", description: bytes = b"") -> Any:
        """Return the answer to a `CatalogueRequest`. Raises NodeError."""
        return await self.transfer(CatalogueRequest, action, import_id, description)

    async def ask(self, question: AnyQuestion, *, alone: bool = False) -> Any:
        """Return the query's result, merged across peer gateways unless `alone`. Raises NodeError."""
        transfers = isinstance(question, Fetch | TimeRange | StoredRange)
        answer: Answer = await self._request(lambda number: Ask(number, question, alone), transfers=transfers)
        return answer.body

    def unreadable(self, report: Unreadable) -> None:
        """Record a refused message as a dead letter."""
        self._send(report)

    def refused(self, sender: str, reason: str) -> None:
        """Log why input was refused."""
        self._send(Refused(self.endpoint, sender, reason))

    def on_message(self, message: Message) -> None:
        """Complete the request that this message answers, if any."""
        if isinstance(message, Judged | Answer):
            self._complete(message.token, message)
