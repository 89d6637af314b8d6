"""Bounds what the MQTT port's clients keep in memory: publishers in the node, and readers in mosquitto."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import count

from edge.mqtt.client_packets import Publication
from gateway.ingest.mqtt.intake import MESSAGE_OVERHEAD_BYTES, NAME, Origin
from gateway.ingest.mqtt.local import Completed, Decided, Oversized, SessionStarted, Submitted
from underlay.hosting.uploads import MEMORY_BYTES_MAX, SMALL_BYTES
from underlay.plan import BindingHost
from underlay.security.credentials import Principal

_SMALL_MESSAGES_BYTES_MAX = 32_000_000
_UNREAD_BYTES_MAX = 192_000_000
_BLOCKED_S_MAX = 600.0
_CAUGHT_UP_S = 1.0
"""A reader has caught up if mosquitto has sent it nothing for this long."""


@dataclass
class _Budget:
    free_bytes: int
    released: asyncio.Event = field(default_factory=asyncio.Event)


class NodeClient:
    """Submits messages to `LocalIngest` within a memory budget.

    A message counts against the budget until it is stored, even if its client has disconnected.

    Small and large messages have separate budgets, so that readings do not wait for photographs.
    """

    def __init__(self, host: BindingHost) -> None:
        self._host = host
        self._tokens = count()
        self._pending: dict[int, tuple[asyncio.Future[Decided], _Budget, int]] = {}
        self._small = _Budget(_SMALL_MESSAGES_BYTES_MAX)
        self._large = _Budget(MEMORY_BYTES_MAX)

    async def wait_for_room(self, publication: Publication) -> None:
        budget = self._budget(publication)
        while budget.free_bytes <= 0:
            budget.released.clear()
            await budget.released.wait()

    def submit(
        self,
        client: bytes,
        publication: Publication,
        principal: Principal,
        origin: Origin,
        *,
        is_unheard: bool = False,
    ) -> asyncio.Future[Decided]:
        token = next(self._tokens)
        decision = asyncio.Future[Decided]()
        budget = self._budget(publication)
        size_bytes = len(publication.topic) + len(publication.payload) + MESSAGE_OVERHEAD_BYTES
        self._pending[token] = decision, budget, size_bytes
        budget.free_bytes -= size_bytes
        self._host.deliver(NAME, Submitted(token, client, publication, principal, origin, is_unheard))
        return decision

    def on_decided(self, message: Decided) -> None:
        decision, budget, size_bytes = self._pending.pop(message.token)
        budget.free_bytes += size_bytes
        budget.released.set()
        if not decision.cancelled():
            decision.set_result(message)

    def report_oversized(self, topic: str, principal: Principal, reason: str) -> None:
        self._host.deliver(NAME, Oversized(topic, principal, reason))

    def complete(self, client: bytes, packet_id: int) -> None:
        self._host.deliver(NAME, Completed(client, packet_id))

    def start_session(self, client: bytes) -> None:
        self._host.deliver(NAME, SessionStarted(client))

    def _budget(self, publication: Publication) -> _Budget:
        if len(publication.payload) > SMALL_BYTES:
            return self._large
        return self._small


@dataclass(eq=False)
class _Reader:
    writer: asyncio.StreamWriter
    log: Callable[[str], None]
    behind_bytes: int = 0
    sent_s: float = 0.0


class SlowReaders:
    """Disconnects the clients that fall too far behind, since mosquitto 2.0 buffers for them without limit.

    We cannot see that buffer. It holds at most what was published while the client's socket was full, less
    what the client has read since.
    """

    def __init__(self, bytes_max: int = _UNREAD_BYTES_MAX) -> None:
        self._bytes_max = bytes_max
        self._blocked: dict[_Reader, None] = {}

    def sender(
        self, writer: asyncio.StreamWriter, log: Callable[[str], None]
    ) -> Callable[[bytes], Awaitable[None]]:
        """A function that writes to a client, and waits while its socket is full."""
        return partial(self._send, _Reader(writer, log))

    def on_published(self, size_bytes: int) -> None:
        for reader in self._blocked:
            reader.behind_bytes += size_bytes
        # The limit is shared. The reader that is farthest behind is disconnected first.
        while sum(reader.behind_bytes for reader in self._blocked) > self._bytes_max:
            self._disconnect(max(self._blocked, key=lambda reader: reader.behind_bytes))

    async def _send(self, reader: _Reader, data: bytes) -> None:
        if reader.writer.is_closing():
            return
        loop = asyncio.get_running_loop()
        if loop.time() - reader.sent_s > _CAUGHT_UP_S:
            reader.behind_bytes = 0
        reader.behind_bytes = max(0, reader.behind_bytes - len(data))
        reader.writer.write(data)
        self._blocked[reader] = None
        timeout = loop.call_later(_BLOCKED_S_MAX, self._disconnect, reader)
        try:
            with suppress(OSError):
                await reader.writer.drain()
        finally:
            timeout.cancel()
            self._blocked.pop(reader, None)
            reader.sent_s = loop.time()

    def _disconnect(self, reader: _Reader) -> None:
        self._blocked.pop(reader, None)
        reader.log("it reads its subscriptions too slowly")
        reader.writer.transport.abort()
