"""Runs mosquitto behind a proxy that passes an acknowledgement on only after mosquitto has saved its state.

mosquitto alone loses acknowledged messages in five ways, whatever its settings:

- It acknowledges a message before it saves it. So the proxy holds back PUBACK, PUBREC and PUBCOMP until a
  save that began after them has ended. One save serves all clients that wait (group commit).
- It acknowledges a message that has no subscriber, and MQTT 3.1.1 cannot tell the publisher. So the sinks'
  persistent sessions are created before the proxy accepts its first client.
- It acknowledges a message that does not fit into the sink's queue. See `edge.mqtt.sink_queue`.
- It counts its own downtime towards the expiry of sessions. See `edge.mqtt.saved_sessions`.
- It does not save a session that began with Clean Start, so a crash loses its QoS 2 messages between PUBREC
  and PUBREL. The proxy discards the old session itself and clears that flag, which the client cannot tell.

Connecting with a sink's identifier would take over or discard its queue, so the proxy refuses that to local
users other than the network's owner, and to attached boards.

The proxy changes no bytes but that flag. It ends when mosquitto ends, and mosquitto is killed with it.

Sources: mosquitto(8) for SIGUSR1, and MQTT 5 sections 2 and 3.
"""

# ruff: noqa: TID251 - a program of its own, not a node

from __future__ import annotations

import asyncio
import os
import re
import signal
import ssl
import subprocess
import threading
import time
from collections.abc import Callable, Collection
from contextlib import suppress
from functools import lru_cache
from pathlib import Path

import msgspec

from edge.mqtt.broker_log import BrokerLog, log_line
from edge.mqtt.client_packets import (
    CLEAN,
    CONNECT,
    DISCONNECT,
    PINGREQ,
    PUBLISH,
    SUBSCRIBE,
    UNSUBSCRIBE,
    Login,
    packet,
    string,
    subscribe_properties,
)
from edge.mqtt.frames import packet_size
from edge.mqtt.ignored_topics import REPORT_TOPIC, IgnoredTopics
from edge.mqtt.messages import topic_matches
from edge.mqtt.mosquitto import LOOPBACK, ProxyConfig, SinkSession, find_mosquitto
from edge.mqtt.packet_scanner import ACKNOWLEDGEMENTS, PacketScanner, ScannedPacket
from edge.mqtt.saved_sessions import DATABASE_FILE, restart_expiry, subscribed_filters
from edge.mqtt.sink_queue import Admissions, SinkQueue
from underlay.kernel.processes import die_with_parent
from underlay.kernel.users import BOARD_PORTS, GUEST_IP
from underlay.security.run_certificates import CHAIN_FILE, KEY_FILE

DELIVERED_SAVE_S = 1.0
"""Deliveries are saved within this time, so that a restarted broker repeats only the most recent ones."""
RETRY_S = 1.0
_RECHECK_RATIO = 100
"""While a queue stays full, the pause between measurements is this many times the duration of one."""
_REPORT_S = 1.0
_POLL_S = 0.01
_HOSTS = Path("/etc/hosts")
_CHUNK_BYTES = 1 << 16
_MQTT_5_HEADER = b"\0\4MQTT\5"
_NEVER_EXPIRES = b"\x11\xff\xff\xff\xff"
_RECEIVE_ONE = b"\x21\0\1"
"""A Receive Maximum of 1. Without it, the broker would send a sink's whole queue to the proxy."""
_HEADER_BYTES_MAX = 5
_CONNECT_BYTES_MAX = 100_000
"""The proxy does not buffer a larger CONNECT."""
_NO_LOCAL, _RETAINED_IF_NEW = 0x04, 0x10


class _Client:
    """The proxy's own MQTT 5 connection. It never acknowledges a message, so the broker keeps them all."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader, self._writer = reader, writer

    @classmethod
    async def connect(cls, port: int, client_id: str = "", *, persistent: bool = False) -> _Client:
        """Wait for the broker to start. Unless `persistent`, any session of this client is discarded."""
        while True:
            with suppress(ConnectionRefusedError):
                client = cls(*await asyncio.open_connection(LOOPBACK, port))
                break
            await asyncio.sleep(_POLL_S)
        if persistent:
            flags = 0
            properties = _NEVER_EXPIRES + _RECEIVE_ONE
        else:
            flags = CLEAN
            properties = b""
        # The two zero bytes turn the keep-alive off.
        header = _MQTT_5_HEADER + bytes((flags, 0, 0, len(properties))) + properties
        try:
            await client._exchange(CONNECT << 4, header + string(client_id.encode()))
        except BaseException:
            client._writer.close()
            raise
        return client

    async def subscribe(self, session: SinkSession) -> None:
        options = bytes((session.qos | _NO_LOCAL | _RETAINED_IF_NEW,))
        filters = b"".join(string(filter_.encode()) + options for filter_ in session.filters)
        properties = subscribe_properties(session.identifier)
        # MQTT requires the flags to be 2. The body begins with the packet identifier, here always 1.
        await self._exchange(SUBSCRIBE << 4 | 2, b"\0\1" + properties + filters)

    async def unsubscribe(self, filter_: str) -> None:
        # As in `subscribe`. The zero after the packet identifier is the length of the properties.
        await self._exchange(UNSUBSCRIBE << 4 | 2, b"\0\1\0" + string(filter_.encode()))

    def publish(self, topic: str, payload: bytes) -> None:
        """Publish with QoS 0."""
        self._writer.write(packet(PUBLISH << 4, string(topic.encode()) + b"\0" + payload))

    async def ping(self) -> None:
        await self._exchange(PINGREQ << 4, b"")

    async def disconnect(self) -> None:
        self._writer.write(bytes((DISCONNECT << 4, 0)))
        while await self._reader.read(_CHUNK_BYTES):
            pass
        self._writer.close()

    async def _exchange(self, first_byte: int, body: bytes) -> None:
        """Send a request, and skip packets up to its response, which has the next type number."""
        self._writer.write(packet(first_byte, body))
        while True:
            received, length = await read_header(self._reader)
            await self._reader.readexactly(length)
            if received[0] >> 4 == (first_byte >> 4) + 1:
                return


async def read_header(reader: asyncio.StreamReader, first_byte: bytes = b"") -> tuple[bytes, int]:
    """Return the next packet's fixed header and the length of its body. `first_byte` was read before."""
    header = first_byte + await reader.readexactly(2 - len(first_byte))
    while (size := packet_size(header)) is None:
        if len(header) == _HEADER_BYTES_MAX:
            raise ConnectionAbortedError("malformed Remaining Length")
        header += await reader.readexactly(1)
    return header, size - len(header)


async def _read_connect(reader: asyncio.StreamReader, broker_port: int, reserved: Collection[str]) -> bytes:
    """Read a client's CONNECT, and return the bytes to forward to mosquitto.

    Raises ConnectionAbortedError if the client may be using one of the `reserved` identifiers.
    """
    header, length = await read_header(reader)
    examined = header[0] == CONNECT << 4 and length <= _CONNECT_BYTES_MAX
    body = await reader.readexactly(length) if examined else b""
    try:
        login = Login.parse(body)
        client_id = login.client_id.decode()
        persists = login.protocol == _MQTT_5_HEADER and login.session_expiry_s > 0
    except ValueError as error:
        if reserved:
            raise ConnectionAbortedError("the client identifier is unreadable") from error
        return header + body
    if client_id in reserved:
        raise ConnectionAbortedError("the client identifier is reserved")
    if persists and login.flags & CLEAN:
        discarding = await _Client.connect(broker_port, client_id)
        await discarding.disconnect()
        body = login.protocol + bytes((login.flags ^ CLEAN,)) + body[len(login.protocol) + 1 :]
    return header + body


class _Saver:
    """Makes mosquitto save its database, once for all waiting clients (group commit).

    After each save, it measures the sink's queue if that may be full.
    """

    def __init__(
        self, request_save: Callable[[], None], client: _Client, database: Path, queue: SinkQueue
    ) -> None:
        self._queue = queue
        self._request_save = request_save
        self._client = client
        self._database = database
        self._wanted = asyncio.Event()
        self._next = asyncio.Event()
        """Set when the next save completes. A save that is already running does not count."""
        self._timer: asyncio.TimerHandle | None = None

    async def saved(self) -> None:
        """Return once everything that the broker has done so far is on disk."""
        self._wanted.set()
        await self._next.wait()

    def save_soon(self) -> None:
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(DELIVERED_SAVE_S, self._wanted.set)

    async def run(self) -> None:
        loop = asyncio.get_running_loop()
        clock = loop.time
        recheck: asyncio.TimerHandle | None = None
        while await self._wanted.wait():
            self._wanted.clear()
            if self._timer:
                self._timer.cancel()
            if recheck:
                recheck.cancel()
            # Clients that begin to wait from now on get a new event, because this save may miss their
            # messages.
            ended = self._next
            self._next = asyncio.Event()
            self._timer = None
            began_s = clock()
            settled = self._queue.settled
            while not await self._save():
                log_line("The broker cannot save, so it acknowledges nothing.")
                await asyncio.sleep(RETRY_S)
                began_s = clock()
            ended.set()
            # mosquitto serves no clients while it saves. Pause for as long as the save took, so that it has
            # half of the time for delivery even with a long queue.
            await asyncio.sleep(clock() - began_s)
            if self._queue.may_be_full:
                await self._queue.measure(self._database, settled_before=settled)
            if self._queue.may_be_full:
                # Measure again later. The queue can shrink unnoticed, if messages expire or if the save came
                # before mosquitto processed the sink's last PUBACKs.
                pause_s = max(RETRY_S, _RECHECK_RATIO * (clock() - began_s))
                recheck = loop.call_later(pause_s, self._wanted.set)

    async def _save(self) -> bool:
        """Make mosquitto save, wait for it, and return whether the database file changed.

        mosquitto saves at the end of an iteration of its event loop: it writes a new file, syncs it and
        renames it. The first ping is answered in that iteration or a later one, so the second is answered
        after the save.
        """
        before = self._version()
        self._request_save()
        await self._client.ping()
        await self._client.ping()
        return self._version() != before

    def _version(self) -> tuple[int, int] | None:
        with suppress(FileNotFoundError):
            status = self._database.stat()
            return status.st_ino, status.st_mtime_ns
        return None


class _Proxy:
    """Carries the clients' connections to mosquitto."""

    def __init__(self, config: ProxyConfig, saver: _Saver, queue: SinkQueue, log: BrokerLog) -> None:
        self._broker_port = config.broker_port
        self._saver = saver
        self._queue = queue
        self._log = log
        self._subscribed: tuple[str, ...] = ()
        self._read: tuple[str, ...] = ()
        for session in config.sessions:
            self._subscribed += session.filters
            self._read += session.read_filters or session.filters
        self._own_topics = re.compile("|".join(session.own_topics for session in config.sessions))
        self._ignored = IgnoredTopics()

    async def on_client(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            from_broker, to_broker = await asyncio.open_connection(LOOPBACK, self._broker_port)
        except OSError:
            writer.close()
            return

        peer = writer.get_extra_info("peername")
        self._log.on_client(
            peer[0] if peer else "an unknown address", to_broker.get_extra_info("sockname")[1]
        )
        is_guest = peer is None or peer[0] == GUEST_IP or peer[1] in BOARD_PORTS
        reserved = self._queue.client_ids if is_guest else ()
        admissions = Admissions(self._queue)

        async def upstream() -> None:
            scanner = PacketScanner()
            with suppress(OSError, EOFError):
                chunk = await _read_connect(reader, self._broker_port, reserved)
                while chunk:
                    await self._to_broker(chunk, scanner, admissions, to_broker)
                    if admissions.unanswered:
                        # Stop reading from a client that does not read its acknowledgements. Otherwise its
                        # unsettled messages would pile up.
                        with suppress(OSError):
                            await writer.drain()
                    chunk = await reader.read(_CHUNK_BYTES)
            with suppress(OSError):
                to_broker.write_eof()  # mosquitto reads the rest, and then closes

        sending = asyncio.create_task(upstream())
        with suppress(OSError):
            await self._to_client(from_broker, admissions, writer)
        sending.cancel()
        writer.close()
        to_broker.close()
        if admissions.on_closed():
            self._saver.save_soon()

    async def report_ignored(self, client: _Client) -> None:
        while True:
            await asyncio.sleep(_REPORT_S)
            counts = self._ignored.take_unreported()
            if counts:
                client.publish(REPORT_TOPIC, msgspec.json.encode(counts))

    async def _to_broker(
        self, chunk: bytes, scanner: PacketScanner, admissions: Admissions, writer: asyncio.StreamWriter
    ) -> None:
        """Forward a client's bytes to the broker, and wait while the sink's queue is full.

        Only a packet's last byte waits for room, so a slow or stalled upload reserves none.
        """
        written = 0
        for last_at, request in scanner.ending_in(chunk):
            self._note(request)
            load = admissions.on_request(request, for_sink=self._is_for_sink(request))
            if load is None:
                continue
            if load.messages and self._queue.must_wait:
                writer.write(chunk[written:last_at])
                written = last_at
                if not self._queue.is_known:
                    await self._saver.saved()  # a save triggers the queue's first measurement
                if self._is_own_output(request):
                    await self._queue.wait_until_settled()
                else:
                    await self._queue.wait_for_room()
            admissions.admit(load)
        writer.write(chunk[written:])
        await writer.drain()

    async def _to_client(
        self, reader: asyncio.StreamReader, admissions: Admissions, writer: asyncio.StreamWriter
    ) -> None:
        """Forward the broker's bytes to a client, holding acknowledgements back until the broker has saved.

        This continues until mosquitto closes the connection, because the last messages of a client that has
        left may still be in transit.
        """
        scanner = PacketScanner()
        while chunk := await reader.read(_CHUNK_BYTES):
            responses = [response for _, response in scanner.ending_in(chunk)]
            for response in responses:
                admissions.on_response(response)
            if any(response.type in ACKNOWLEDGEMENTS for response in responses):
                await self._saver.saved()
            if not writer.is_closing():
                writer.write(chunk)
                with suppress(OSError):
                    await writer.drain()

    def _note(self, request: ScannedPacket) -> None:
        if request.type in ACKNOWLEDGEMENTS:
            self._saver.save_soon()
        if request.type != PUBLISH or _may_match(self._read, request.topic):
            return
        if not self._is_own_output(request):
            self._ignored.count(request.topic)

    def _is_own_output(self, request: ScannedPacket) -> bool:
        return request.type == PUBLISH and bool(request.topic and self._own_topics.fullmatch(request.topic))

    def _is_for_sink(self, request: ScannedPacket) -> bool:
        return request.type == PUBLISH and _may_match(self._subscribed, request.topic)


@lru_cache(maxsize=256)
def _may_match(filters: tuple[str, ...], topic: str) -> bool:
    """Whether a topic may match one of the filters. An empty topic is an alias, which may mean any topic."""
    return not topic or any(topic_matches(filter_, topic) for filter_ in filters)


async def _prepare_session(session: SinkSession, broker_port: int, database: Path) -> None:
    """Create or resume a sink's session, with exactly its configured filters.

    A filter left over from an earlier start is removed, because it could deliver a second copy of a message.
    """
    client = await _Client.connect(broker_port, session.client_id, persistent=True)
    await client.subscribe(session)
    for filter_ in subscribed_filters(database, session.client_id):
        if filter_ not in session.filters:
            await client.unsubscribe(filter_)
    await client.disconnect()


async def _serve(
    config: ProxyConfig, ip: str, folder: Path, broker: subprocess.Popen[bytes], log: BrokerLog
) -> None:
    database = folder / DATABASE_FILE
    for session in config.sessions:
        await _prepare_session(session, config.broker_port, database)
    control = await _Client.connect(config.broker_port)
    queue = SinkQueue(config)
    saver = _Saver(lambda: broker.send_signal(signal.SIGUSR1), control, database, queue)
    proxy = _Proxy(config, saver, queue, log)
    if config.tls_port:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(folder / CHAIN_FILE, folder / KEY_FILE)
        await asyncio.start_server(proxy.on_client, ip, config.tls_port, backlog=4096, ssl=context)
    await asyncio.start_server(proxy.on_client, ip, config.port, backlog=4096)
    await asyncio.gather(saver.run(), proxy.report_ignored(control))


async def _run(config: ProxyConfig, ip: str, configuration: Path) -> int:
    """Run mosquitto and the proxy until one of them ends.

    Returns mosquitto's exit status, or minus its signal.
    """
    proxy = os.getpid()

    def prepare() -> None:
        die_with_parent()
        # The proxy may have died before `die_with_parent` took effect.
        if os.getppid() != proxy:
            os._exit(1)

    restart_expiry(configuration.parent / DATABASE_FILE, int(time.time()))
    loop = asyncio.get_running_loop()
    changed = asyncio.Event()
    loop.add_signal_handler(signal.SIGCHLD, changed.set)
    command = [find_mosquitto() or "mosquitto", "-c", str(configuration)]
    broker = subprocess.Popen(command, stderr=subprocess.PIPE, preexec_fn=prepare)  # noqa: PLW1509 - no threads yet
    log = BrokerLog(_HOSTS.read_text(errors="replace") if _HOSTS.exists() else "")
    copying = threading.Thread(target=log.copy, args=(broker.stderr,), daemon=True)
    copying.start()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, broker.terminate)
    serving = asyncio.create_task(_serve(config, ip, configuration.parent, broker, log))
    serving.add_done_callback(lambda _: broker.kill())
    while broker.poll() is None:
        await changed.wait()
        changed.clear()
    copying.join()
    # A broken connection to mosquitto only means that it has ended.
    error = serving.exception() if serving.done() else None
    if error and not isinstance(error, EOFError | ConnectionError):
        raise error
    return broker.returncode


def main(config: str, ip: str, configuration: str) -> None:
    """Run the broker, given a `ProxyConfig` as JSON, the address to listen on, and mosquitto.conf's path."""
    running = _run(msgspec.json.decode(config, type=ProxyConfig), ip, Path(configuration))
    status = asyncio.new_event_loop().run_until_complete(running)
    # End as mosquitto did. Other signals become 128 plus their number, as in a shell.
    if status == -signal.SIGKILL:
        signal.raise_signal(signal.SIGKILL)
    os._exit(status if status >= 0 else 128 - status)  # no cleanup, since mosquitto has ended
