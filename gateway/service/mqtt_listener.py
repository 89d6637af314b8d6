"""The MQTT port of `birdhouse serve`: a proxy that stores a message's readings before mosquitto sees it.

mosquitto acknowledges a message, so an acknowledgement follows the store's. The gateway does not subscribe:
it has no queue that could overflow and no session that a client could take over. mosquitto only serves the
other subscribers, and no reading depends on its disk.

The proxy also authenticates clients. mosquitto gets each client's role as its user name, and no token.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from contextlib import closing, suppress
from functools import partial
from itertools import count
from typing import NamedTuple

import msgspec

from edge.mqtt import client_packets as packets
from edge.mqtt.client_packets import Login, Publication
from edge.mqtt.durable_broker import read_header
from edge.mqtt.mosquitto import ACCEPTED_PACKET_BYTES_MAX
from edge.mqtt.packets import MQTT_5
from edge.mqtt.private_broker import PrivateBroker
from edge.sink import BrokerState
from gateway.messages import NODE
from gateway.service.mqtt_intake import NAME
from gateway.service.mqtt_local import Completed, Durable, Submitted
from underlay.hosting.secure_listener import Caller, SecureListener
from underlay.messages import Message
from underlay.plan import BindingHost
from underlay.security.access import Access
from underlay.security.credentials import Role

_CONNECT_BYTES_MAX = 100_000
_CLIENT_BYTES_MAX, _TOTAL_BYTES_MAX = 500_000, 32_000_000
"""With this much waiting for the store, the proxy stops reading from one client, or from all publishers."""
_PACKET_OVERHEAD_BYTES = 1024
_CHUNK_BYTES = 1 << 16
_LINGER_S = 10.0
"""How long the last packets of a client that has left may wait for the store and mosquitto."""
_ENDS_CONNECTION = (OSError, EOFError, ValueError)

_Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class Listener(msgspec.Struct, frozen=True):
    ip: str
    port: int
    access: Access


class ListenerBinding:
    """`underlay.plan.Binding` for the port. `log` receives mosquitto's failures."""

    def __init__(self, config: Listener, log: Callable[[str], None]) -> None:
        self._config = config
        self._log = log
        self._problem = ""
        self._tasks: dict[asyncio.Task[None], None] = {}

    async def start(self, host: BindingHost) -> None:
        self._host = host
        self._node = _NodeClient(host)
        self._broker = PrivateBroker(host.folder / "broker", self._report)
        self._reported = asyncio.Event()
        listening = socket.create_server((self._config.ip, self._config.port), backlog=1024)
        self._keep(asyncio.create_task(self._broker.run()))
        await self._reported.wait()
        self._listener = SecureListener(listening, self._config.access, self._protocol)

    def send(self, node: str, message: Message) -> None:
        assert isinstance(message, Durable)
        self._node.on_durable(message.token)

    async def close(self) -> None:
        self._listener.close()
        await self._listener.wait_closed()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def _keep(self, task: asyncio.Task[None]) -> None:
        self._tasks[task] = None
        task.add_done_callback(self._tasks.pop)

    def _report(self, problem: str) -> None:
        if problem != self._problem:
            self._log(problem or "mosquitto is running again")
        self._problem = problem
        self._reported.set()
        self._host.deliver(NODE, BrokerState(not problem, problem))

    def _protocol(self, caller: Caller) -> asyncio.BaseProtocol:
        return asyncio.StreamReaderProtocol(asyncio.StreamReader(), partial(self._on_client, caller))

    def _on_client(self, caller: Caller, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._keep(asyncio.create_task(self._serve(caller, reader, writer)))

    async def _serve(
        self, caller: Caller, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        try:
            with suppress(*_ENDS_CONNECTION):
                await self._admit(caller, reader, writer)
        finally:
            writer.close()
            if caller.is_stranger:  # It must not hold the connection open by delaying the end of TLS.
                writer.transport.abort()
            caller.release()

    async def _admit(
        self, caller: Caller, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        header, body = await _read_packet(reader, _CONNECT_BYTES_MAX)
        if header[0] != packets.CONNECT << 4:
            return
        login = Login.parse(body)
        # A password is checked even for the owner, who could otherwise not try out a sensor's settings.
        trusted = caller.is_owner and not login.password
        role = Role.ADMIN if trusted else self._config.access.credentials.role_of(login.password)
        if role is None:
            refusal = packets.BAD_PASSWORD if login.password else packets.NOT_AUTHORIZED
            writer.write(refusal.encode(login.version))
            return
        caller.release()
        try:
            broker = await self._broker.connect()
        except OSError:
            writer.write(packets.UNAVAILABLE.encode(login.version))
            return
        with closing(broker[1]):
            await _Relay(login, role, (reader, writer), broker, self._node).run()


class _NodeClient:
    """Talks to `LocalIngest`, and bounds what waits there."""

    def __init__(self, host: BindingHost) -> None:
        self._host = host
        self._tokens = count()
        self._pending: dict[int, tuple[asyncio.Event, int]] = {}
        self._pending_bytes = 0
        self._progress = asyncio.Event()

    async def submit(self, client: bytes, publication: Publication) -> asyncio.Event:
        """Wait for room. The returned event is set when the readings are durable."""
        while self._pending_bytes >= _TOTAL_BYTES_MAX:
            self._progress.clear()
            await self._progress.wait()
        token, durable = next(self._tokens), asyncio.Event()
        size_bytes = len(publication.payload) + _PACKET_OVERHEAD_BYTES
        self._pending[token] = durable, size_bytes
        self._pending_bytes += size_bytes
        self._host.deliver(NAME, Submitted(token, client, publication))
        return durable

    def on_durable(self, token: int) -> None:
        durable, size_bytes = self._pending.pop(token)
        self._pending_bytes -= size_bytes
        durable.set()
        self._progress.set()

    def complete(self, client: bytes, packet_id: int) -> None:
        self._host.deliver(NAME, Completed(client, packet_id))


class _Held(NamedTuple):
    """A packet on its way to mosquitto."""

    data: bytes
    durable: asyncio.Event | None = None
    completes: int = 0
    """The packet identifier of a QoS 1 message."""


class _Relay:
    """One authenticated connection. Its packets reach mosquitto in order, except for pings."""

    def __init__(
        self, login: Login, role: Role, client: _Streams, broker: _Streams, node: _NodeClient
    ) -> None:
        self._login = login
        self._role = role
        self._from_client, self._to_client = client
        self._from_broker, self._to_broker = broker
        self._node = node
        self._held = asyncio.Queue[_Held]()
        self._held_bytes = 0
        self._client_left = False

    async def run(self) -> None:
        self._to_broker.write(self._login.as_user(self._role.encode()))
        tasks = [asyncio.create_task(each()) for each in (self._receive, self._forward, self._answer)]
        try:
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in tasks:
                task.cancel()

    async def _receive(self) -> None:
        with suppress(*_ENDS_CONNECTION):
            while True:
                header, body = await _read_packet(self._from_client, ACCEPTED_PACKET_BYTES_MAX)
                if header[0] >> 4 == packets.PINGREQ and not body:  # Keeps a waiting client connected.
                    self._to_broker.write(header)
                    await self._to_broker.drain()
                    continue
                held = await self._examine(header, body)
                self._held.put_nowait(held)
                self._held_bytes += len(held.data) + _PACKET_OVERHEAD_BYTES
                if self._held_bytes >= _CLIENT_BYTES_MAX:
                    await self._held.join()
        self._client_left = True
        with suppress(OSError):
            await asyncio.wait_for(self._held.join(), _LINGER_S)
            self._to_broker.write_eof()
            await asyncio.sleep(_LINGER_S)  # mosquitto reads the rest and closes, which ends `_answer`.

    async def _examine(self, header: bytes, body: bytes) -> _Held:
        kind, client = header[0] >> 4, self._login.client_id
        if not self._role.allows(Role.INGEST):
            # mosquitto refuses the message. In MQTT 3, its refusal would look like an acknowledgement.
            if kind == packets.PUBLISH and self._login.version != MQTT_5:
                raise PermissionError
        elif kind == packets.PUBLISH:
            publication = Publication.parse(header[0], body, self._login.version)
            durable = await self._node.submit(client, publication)
            return _Held(header + body, durable, publication.packet_id if publication.qos == 1 else 0)
        elif kind == packets.PUBREL:
            self._node.complete(client, int.from_bytes(body[:2]))
        return _Held(header + body)

    async def _forward(self) -> None:
        with suppress(OSError):
            while True:
                held = await self._held.get()
                if held.durable:
                    await held.durable.wait()
                if held.completes and not self._client_left:
                    self._node.complete(self._login.client_id, held.completes)
                self._to_broker.write(held.data)
                await self._to_broker.drain()
                self._held_bytes -= len(held.data) + _PACKET_OVERHEAD_BYTES
                self._held.task_done()

    async def _answer(self) -> None:
        with suppress(OSError):
            while chunk := await self._from_broker.read(_CHUNK_BYTES):
                if not self._to_client.is_closing():
                    self._to_client.write(chunk)
                    with suppress(OSError):
                        await self._to_client.drain()


async def _read_packet(reader: asyncio.StreamReader, bytes_max: int) -> tuple[bytes, bytes]:
    header, length = await read_header(reader)
    if len(header) + length > bytes_max:
        raise ValueError("the packet is too large")
    return header, await reader.readexactly(length)
