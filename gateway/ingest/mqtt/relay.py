"""One authenticated connection to the MQTT port (`listener`), between its client and mosquitto.

The client's packets reach mosquitto in order, and a message only when it is durable. Pings go ahead.

A photograph can take many keep-alive periods to arrive and to be stored, and the client's own ping is stuck
behind it. mosquitto would then give up on the client, and the client on mosquitto. So the relay pings while
it is busy with a packet, and the client gets the responses. `Uploads` ends a transfer that has stalled.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from secrets import token_hex
from typing import NamedTuple

from edge.mqtt import client_packets as packets
from edge.mqtt.bridge_replay import BridgeReplay
from edge.mqtt.client_packets import Login, Publication
from edge.mqtt.durable_broker import read_header
from edge.mqtt.packets import MQTT_5
from edge.mqtt.private_broker import user_name
from gateway.ingest.mqtt.budgets import NodeClient, SlowReaders
from gateway.ingest.mqtt.intake import MESSAGE_OVERHEAD_BYTES, Origin, packet_bytes_max, too_large
from gateway.ingest.mqtt.local import Decided
from gateway.ingest.mqtt.masking import masked_packets
from gateway.ingest.mqtt.subscribers import Session, Subscribers
from gateway.ingest.mqtt.topics import DeviceTopics
from gateway.observations.validation import Limits
from underlay.hosting.internal_errors import log_if_it_fails
from underlay.hosting.uploads import SMALL_BYTES, STALL_S, Stalled, UploadError, Uploads
from underlay.security.credentials import Principal, Role

_CLIENT_BYTES_MAX = 500_000
"""The relay stops reading from a client that has this many bytes waiting for the store."""
_TINY_BYTES = 512
"""A packet up to this size arrives at once, so it is read without the overhead of `Uploads`."""
_CHUNK_BYTES = 1 << 16
_LINGER_S = 60.0
"""How long the last packets of a connection that has ended may wait for the store and mosquitto."""
_REFUSAL_S = 10.0
"""How long a refused client has to read the reason."""
_TOPIC_S = 1.0
"""How long the refusal of an oversized message waits for its topic."""
_PINGS_PER_KEEPALIVE = 3
_KIND_SHIFT = 4
"""A packet's type is in the upper four bits of its first byte."""
_PING = packets.packet(packets.PINGREQ << _KIND_SHIFT, b"")
# Positions in the body of a CONNACK.
_CONNACK_FLAGS = 0
_CONNACK_REASON_CODE = 1

Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class Shared(NamedTuple):
    """What all connections of a port share."""

    node: NodeClient
    uploads: Uploads
    slow_readers: SlowReaders
    limits: Limits
    log: Callable[[str], None]
    topics: DeviceTopics
    subscribers: Subscribers


class _Held(NamedTuple):
    """A packet on its way to mosquitto."""

    header: bytes
    body: bytes
    stored: asyncio.Future[Decided] | None = None
    qos: int = 0
    packet_id: int = 0


class _ForbiddenError(Exception):
    """The client's token does not allow a packet."""


class Relay:
    def __init__(
        self, login: Login, principal: Principal, client: Streams, broker: Streams, shared: Shared
    ) -> None:
        self._login = login
        self._principal = principal
        self._may_publish = principal.role.allows(Role.INGEST)
        self._user = user_name(principal).encode()
        self._from_client, self._to_client = client
        self._from_broker, self._to_broker = broker
        self._shared = shared
        self._loop = asyncio.get_running_loop()
        self._client_id = login.client_id or f"auto-{token_hex(16)}".encode()
        self._session = self._user + b":" + self._client_id
        self._subscriptions = Session(readable=())
        self._bridge = BridgeReplay() if login.is_bridge else None
        self._held = asyncio.Queue[_Held]()
        self._held_bytes = 0
        self._unfinished = 0
        """The number of packets that are arriving or held."""
        self._idle_since_s = self._loop.time()
        self._next_ping: asyncio.TimerHandle | None = None
        self._client_left = False
        self._forwarding = True
        self._has_dropped = False
        self._reason_code = 0
        """Why the client was refused, if it was."""

    async def run(self) -> None:
        """Serve the connection until it ends. Raises OSError or EOFError."""
        if not await self._connect():
            return
        receiving = log_if_it_fails(asyncio.create_task(self._receive()))
        forwarding = log_if_it_fails(asyncio.create_task(self._forward()))
        try:
            try:
                await self._answer()
            finally:
                self._shared.subscribers.disconnect(
                    self._session, self._subscriptions, self._loop.time(), self._login.session_expiry_s
                )
            self._stop_forwarding()
            if self._reason_code:
                receiving.cancel()
            elif not self._to_client.is_closing():
                self._to_client.close()
            await asyncio.wait([receiving], timeout=_LINGER_S)
        finally:
            self._stop_forwarding()
            receiving.cancel()
            forwarding.cancel()
        if self._reason_code and self._login.version == MQTT_5:
            await self._send_reason()

    async def _connect(self) -> bool:
        """Forward the CONNECT and return whether mosquitto accepts it.

        If not, later packets must be ignored.
        """
        # An identifier from mosquitto would lack the user's prefix, so its session could not be resumed.
        assigns_id = not self._login.client_id and self._login.version == MQTT_5
        login = replace(self._login, client_id=self._client_id) if assigns_id else self._login
        self._to_broker.write(login.as_user(self._user))
        header, length = await read_header(self._from_broker)
        body = await self._from_broker.readexactly(length)
        kind = header[0] >> _KIND_SHIFT
        accepted = kind == packets.CONNACK and body[_CONNACK_REASON_CODE] == 0
        if accepted and assigns_id:
            body = packets.with_assigned_id(body, self._client_id)
        if accepted:
            resumes = bool(body[_CONNACK_FLAGS] & packets.SESSION_PRESENT)
            self._subscriptions = self._shared.subscribers.connect(
                self._session, self._readable_topics(), resumes=resumes
            )
            if not resumes:
                self._shared.node.start_session(self._session)
        self._to_client.write(packets.packet(header[0], body))
        return accepted

    def _readable_topics(self) -> Sequence[str]:
        """The filters of the topics that mosquitto's access list lets this client read."""
        if self._principal.device:
            return self._shared.topics.filters(self._principal.device)
        return ("#",) if self._principal.role.allows(Role.READ) else ()

    # -- from the client

    async def _receive(self) -> None:
        try:
            while await self._receive_packet():
                pass
        except UploadError as error:
            self._refuse(packets.UNSPECIFIED_ERROR, str(error))
        except ValueError as error:
            self._refuse(packets.MALFORMED_PACKET, f"malformed packet: {error}")
        except _ForbiddenError as error:
            self._refuse(packets.NOT_AUTHORIZED.reason_code, str(error))
        except (OSError, EOFError):
            self._client_left = True
        if self._forwarding:
            with suppress(TimeoutError):
                await asyncio.wait_for(self._held.join(), _LINGER_S)
            self._stop_forwarding()

    async def _receive_packet(self) -> bool:
        """Read and handle one packet. Return whether more packets may follow."""
        header, length, body = await self._read_beginning()
        kind = header[0] >> _KIND_SHIFT
        if header == _PING:
            await self._write(header)
            return True
        if len(header) + length > packet_bytes_max(self._shared.limits):
            problem = too_large(length, self._shared.limits)
            self._refuse(packets.PACKET_TOO_LARGE, problem)
            if kind == packets.PUBLISH and self._may_publish:
                self._shared.node.report_oversized(await self._read_topic(), self._principal, problem)
            return False
        if kind == packets.PUBLISH and not self._may_publish and self._login.version != MQTT_5:
            # In MQTT 3, mosquitto's refusal would look like an acknowledgement.
            raise _ForbiddenError("its token may not publish")
        self._on_packet_begun()
        if length <= _TINY_BYTES:
            await self._hold(header, body)
        else:
            async with self._shared.uploads.receive(self._chunks(length), length) as body:
                await self._hold(header, body)
        self._client_left = kind == packets.DISCONNECT
        return not self._client_left

    async def _read_beginning(self) -> tuple[bytes, int, bytes]:
        """Return the next packet's header, the length of its body, and the body if it is tiny."""
        first_byte = await self._from_client.readexactly(1)
        try:
            async with asyncio.timeout(STALL_S):
                header, length = await read_header(self._from_client, first_byte)
                body = await self._from_client.readexactly(length) if length <= _TINY_BYTES else b""
        except TimeoutError as error:
            raise Stalled from error
        return header, length, body

    async def _read_topic(self) -> str:
        """Read the first field of a PUBLISH. Return an empty string if it does not arrive."""
        with suppress(OSError, EOFError):
            async with asyncio.timeout(_TOPIC_S):
                length = int.from_bytes(await self._from_client.readexactly(2))
                return (await self._from_client.readexactly(length)).decode(errors="replace")
        return ""

    async def _hold(self, header: bytes, body: bytes) -> None:
        """Queue a packet. A large one must keep its part of the uploads' budget until it is forwarded."""
        self._held.put_nowait(await self._examine(header, body))
        self._held_bytes += len(body) + MESSAGE_OVERHEAD_BYTES
        if len(body) > SMALL_BYTES or self._held_bytes >= _CLIENT_BYTES_MAX:
            await self._held.join()

    async def _chunks(self, length: int) -> AsyncIterator[bytes]:
        while length:
            chunk = await self._from_client.read(min(length, _CHUNK_BYTES))
            if not chunk:
                raise EOFError
            length -= len(chunk)
            yield chunk

    async def _examine(self, header: bytes, body: bytes) -> _Held:
        kind = header[0] >> _KIND_SHIFT
        node = self._shared.node
        if kind == packets.PUBLISH and self._may_publish:
            publication = Publication.parse(header[0], body, self._login.version)
            await node.wait_for_room(publication)
            # Once the connection has ended, store only QoS 0 messages. The client will resend the others.
            if self._forwarding or not publication.qos:
                stored = node.submit(
                    self._session,
                    publication,
                    self._principal,
                    self._origin(publication),
                    is_unheard=self._is_unheard(publication),
                )
                return _Held(header, body, stored, publication.qos, publication.packet_id)
        elif kind == packets.PUBREL and self._forwarding:
            packet_id = int.from_bytes(body[:2])
            node.complete(self._session, packet_id)
        elif kind == packets.SUBSCRIBE and self._principal.device and b"$share/" in body:
            # The device could join another client's group. mosquitto would then assign some of that group's
            # messages to the device, and drop them.
            raise _ForbiddenError("a device's token cannot use shared subscriptions")
        elif kind in (packets.SUBSCRIBE, packets.UNSUBSCRIBE):
            filters = packets.topic_filters(kind, body, self._login.version)
            if kind == packets.SUBSCRIBE:
                self._subscriptions.subscribe(filters)
            else:
                self._subscriptions.filters.difference_update(filters)
            if self._bridge:  # These packets are part of its greeting; `BridgeReplay` explains the term.
                packet_id = int.from_bytes(body[:2])
                self._bridge.on_greeting(packet_id)
        return _Held(header, body)

    def _is_unheard(self, publication: Publication) -> bool:
        """Whether a message will be acknowledged, although neither a source nor a subscriber takes it."""
        topic = publication.topic
        if not publication.qos or not self._shared.topics.is_unknown(topic):
            return False
        device = self._principal.device
        if device and not self._shared.topics.owns(device, topic):  # mosquitto will drop it
            return True
        return not self._shared.subscribers.receive(topic, self._loop.time())

    def _origin(self, publication: Publication) -> Origin:
        if not self._bridge:
            return Origin.LIVE
        # A bridge announces its state on the topic of its last will, whenever it connects.
        if publication.qos and publication.topic.encode() == self._login.will_topic:
            self._bridge.on_greeting(publication.packet_id)
        elif self._bridge.may_be_replay(publication):
            return Origin.BRIDGE_REPLAY
        return Origin.BRIDGE_RETAINED if publication.retain else Origin.LIVE

    # -- to mosquitto

    async def _forward(self) -> None:
        while True:
            await self._forward_packet(await self._held.get())
            self._on_packet_ended()
            self._held.task_done()

    async def _forward_packet(self, packet: _Held) -> None:
        decided = None
        if packet.stored:
            decided = await packet.stored
        if decided is not None and decided.refusal:
            await self._on_refused(decided, packet.qos)
        else:
            # mosquitto is about to acknowledge it, which frees its packet identifier. A client that has left
            # may miss the acknowledgement, so its identifier is kept to recognise the resent message.
            if packet.qos == 1 and self._forwarding and not self._client_left:
                self._shared.node.complete(self._session, packet.packet_id)
            if packet.stored:
                self._shared.slow_readers.on_published(len(packet.body))
            await self._write(packet.header + packet.body)
        self._held_bytes -= len(packet.body) + MESSAGE_OVERHEAD_BYTES

    async def _on_refused(self, decided: Decided, qos: int) -> None:
        """Disconnect the client for a refused message, but only drop a forbidden QoS 0 message.

        QoS 0 expects no answer, and firmware with a wrong topic would just reconnect and send the message
        again.
        """
        if decided.is_forbidden and not qos:
            if not self._has_dropped:
                self._log(decided.refusal, outcome="has its messages dropped")
            self._has_dropped = True
            await self._write(_PING)  # mosquitto must see that the client is alive.
            return
        if decided.is_forbidden:
            code = packets.NOT_AUTHORIZED.reason_code
        else:
            code = packets.PACKET_TOO_LARGE
        self._refuse(code, decided.refusal)
        self._stop_forwarding()

    async def _write(self, data: bytes) -> None:
        if self._forwarding and not self._to_broker.is_closing():
            self._to_broker.write(data)
            with suppress(OSError):
                await self._to_broker.drain()

    def _stop_forwarding(self) -> None:
        """Send EOF to mosquitto. It answers the remaining packets and closes, which ends `_answer`."""
        self._forwarding = False
        if not self._to_broker.is_closing():
            with suppress(OSError):
                self._to_broker.write_eof()
        if self._next_ping:
            self._next_ping.cancel()

    # -- keep-alive

    def _on_packet_begun(self) -> None:
        if not self._unfinished:
            self._ping_later()
            if self._bridge:
                self._bridge.on_idle(self._loop.time() - self._idle_since_s)
        self._unfinished += 1

    def _on_packet_ended(self) -> None:
        self._unfinished -= 1
        if not self._unfinished:
            self._idle_since_s = self._loop.time()
            if self._next_ping:
                self._next_ping.cancel()

    def _ping_later(self) -> None:
        if self._login.keepalive_s and self._forwarding:
            delay_s = self._login.keepalive_s / _PINGS_PER_KEEPALIVE
            self._next_ping = self._loop.call_later(delay_s, self._ping)

    def _ping(self) -> None:
        if not self._to_broker.is_closing():
            self._to_broker.write(_PING)
            self._ping_later()

    # -- to the client

    async def _answer(self) -> None:
        send = self._shared.slow_readers.sender(self._to_client, self._log)
        with suppress(OSError, EOFError):
            if self._principal.role is Role.READ:
                async for part in masked_packets(self._from_broker, self._login.version):
                    await send(part)
            else:
                while chunk := await self._from_broker.read(_CHUNK_BYTES):
                    await send(chunk)

    def _refuse(self, reason_code: int, problem: str) -> None:
        self._reason_code = reason_code
        self._log(problem)

    def _log(self, problem: str, outcome: str = "is disconnected") -> None:
        name = self._client_id.decode(errors="replace")[:64]
        self._shared.log(f"MQTT client {name!r} {outcome}: {problem}")

    async def _send_reason(self) -> None:
        """Send DISCONNECT with the reason code, then discard the client's remaining input.

        Closing with unread input would reset the connection, and the client might miss the reason.
        """
        if self._to_client.is_closing():
            return
        body = bytes((self._reason_code, 0))  # 0 is the length of the properties
        self._to_client.write(packets.packet(packets.DISCONNECT << _KIND_SHIFT, body))
        async with asyncio.timeout(_REFUSAL_S):
            while await self._from_client.read(_CHUNK_BYTES):
                pass
