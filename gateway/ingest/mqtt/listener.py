"""The MQTT port of `birdhouse serve`: a proxy that stores a message's readings before mosquitto sees it.

mosquitto acknowledges a message, so an acknowledgement follows the store's. The gateway does not subscribe:
it has no queue that could overflow and no session that a client could take over. mosquitto only serves the
other subscribers, and no reading depends on its disk.

The proxy also authenticates clients. mosquitto gets the role or the device as a user name, and no token.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from functools import partial

import msgspec

from edge.mqtt import client_packets as packets
from edge.mqtt.client_packets import Login
from edge.mqtt.durable_broker import read_header
from edge.mqtt.private_broker import FOLDER, PrivateBroker
from edge.sink import BrokerState
from gateway.ingest.mqtt.budgets import NodeClient, SlowReaders
from gateway.ingest.mqtt.local import Decided
from gateway.ingest.mqtt.relay import Relay, Shared
from gateway.ingest.mqtt.subscribers import Subscribers
from gateway.ingest.mqtt.topics import DeviceTopics
from gateway.messages import NODE
from gateway.observations.formats.source import Source
from gateway.observations.validation import Limits
from underlay.hosting.internal_errors import log_internal_error
from underlay.hosting.secure_listener import Caller, SecureListener
from underlay.hosting.uploads import Uploads
from underlay.messages import Message
from underlay.plan import BindingHost
from underlay.security.access import Access
from underlay.security.credentials import Role
from underlay.security.refused_senders import Sender

_CONNECT_BYTES_MAX = 100_000
_CLOSE_S = 10.0
"""How long a client may take to read the rest of a closed connection."""


class Listener(msgspec.Struct, frozen=True):
    ip: str
    port: int
    access: Access
    limits: Limits = Limits()


class ListenerBinding:
    """`underlay.plan.Binding` for the port. `log` receives mosquitto's failures and refused messages."""

    def __init__(self, config: Listener, log: Callable[[str], None], sources: Sequence[Source] = ()) -> None:
        self._config = config
        self._topics = DeviceTopics(sources)
        self._log = log
        self._problem = ""
        self._tasks: dict[asyncio.Task[None], None] = {}

    async def start(self, host: BindingHost) -> None:
        self._host = host
        limits = self._config.limits
        self._shared = Shared(
            NodeClient(host),
            Uploads(host.folder),
            SlowReaders(),
            limits,
            self._log,
            self._topics,
            Subscribers(),
        )
        self._broker = PrivateBroker(host.folder / FOLDER, self._report, self._topics.filters)
        self._reported = asyncio.Event()
        listening = socket.create_server((self._config.ip, self._config.port), backlog=1024)
        self._keep(asyncio.create_task(self._broker.run()))
        await self._reported.wait()
        self._listener = SecureListener(listening, self._config.access, self._protocol)

    def send(self, node: str, message: Message) -> None:
        assert isinstance(message, Decided)
        self._shared.node.on_decided(message)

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
        closed = False
        try:
            with suppress(OSError, EOFError):
                await self._admit(caller, reader, writer)
                if not writer.is_closing():
                    writer.close()
                # An unauthenticated client must not keep the connection open by delaying the TLS shutdown.
                if not caller.is_stranger:
                    await asyncio.wait_for(writer.wait_closed(), _CLOSE_S)
                    closed = True
        except Exception as error:
            log_internal_error("an MQTT connection", error)
        finally:
            if not closed:
                writer.transport.abort()
            caller.release()

    async def _admit(
        self, caller: Caller, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        login = await _read_login(reader)
        if login is None:
            return
        credentials = self._config.access.credentials
        principal = credentials.authenticate(login.password, devices_only=caller.is_exposed)
        sender = Sender("mqtt", caller.ip, login.client_id.decode(errors="replace"))
        if principal is None:
            credentials.refused.add(sender, has_token=bool(login.password))
            refusal = packets.BAD_PASSWORD if login.password else packets.NOT_AUTHORIZED
            if caller.is_exposed:
                reason = "without TLS, the password must be a token from `birdhouse device add`"
            else:
                reason = f"the password must be {credentials.where_to_find(Role.INGEST)}"
            with suppress(ValueError):  # Its properties are malformed.
                writer.write(login.refuse(refusal, reason))
            return
        credentials.refused.remove(sender)
        caller.release()
        try:
            broker = await self._broker.connect(principal.device)
        except OSError:
            writer.write(packets.UNAVAILABLE.encode(login.version))
            return
        # Closing the socket would not be enough: the relay would still store the input that it has buffered.
        serving = asyncio.current_task()
        assert serving is not None
        _, to_broker = broker
        with closing(to_broker), credentials.devices.watch(principal, serving.cancel):
            await Relay(login, principal, (reader, writer), broker, self._shared).run()


async def _read_login(reader: asyncio.StreamReader) -> Login | None:
    """Read the first packet. Return None unless it is a small, well-formed CONNECT."""
    try:
        header, length = await read_header(reader)
        # A packet's type is in the upper four bits.
        if header[0] != packets.CONNECT << 4 or length > _CONNECT_BYTES_MAX:
            return None
        return Login.parse(await reader.readexactly(length))
    except ValueError:
        return None
