"""Runs mosquitto behind a proxy that passes an acknowledgement on only after mosquitto has saved its state.

mosquitto alone loses acknowledged messages in four ways, whatever its settings:

- It acknowledges a message before it saves it. So the proxy holds back PUBACK, PUBREC and PUBCOMP until a
  save that began after them has ended. One save serves all clients that wait (group commit).
- It acknowledges a message that has no subscriber, and MQTT 3.1.1 cannot tell the publisher. So the sinks'
  persistent sessions are created before the proxy accepts its first client.
- It counts its own downtime towards the expiry of sessions. See `edge.mqtt.saved_sessions`.
- It does not save a session that began with Clean Start. See `edge.mqtt.clean_start`.

Connecting with a sink's identifier would take over or discard its queue, so the proxy refuses that to local
users other than the network's owner.

The proxy changes no bytes but that flag. It ends when mosquitto ends, and mosquitto is killed with it.

Sources: mosquitto(8) for SIGUSR1, and MQTT 5 sections 2 and 3.
"""

# ruff: noqa: TID251 - a program of its own, not a node

from __future__ import annotations

import asyncio
import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Collection
from contextlib import suppress
from pathlib import Path

import msgspec

from edge.mqtt.broker_log import BrokerLog
from edge.mqtt.clean_start import CLEAN_START, MQTT_5_HEADER, client_id_of, new_persistent_session
from edge.mqtt.client_packets import packet, string
from edge.mqtt.frames import packet_size
from edge.mqtt.mosquitto import LOOPBACK, ProxyConfig
from edge.mqtt.saved_sessions import restart_expiry
from underlay.kernel.processes import die_with_parent
from underlay.kernel.users import GUEST_IP

DATABASE_FILE = "mosquitto.db"
DELIVERED_SAVE_S = 1.0
"""Deliveries are saved within this time, so that a restarted broker repeats only the most recent ones."""
RETRY_S = 1.0
_POLL_S = 0.01
_HOSTS = Path("/etc/hosts")
_CHUNK_BYTES = 1 << 16
_CONNECT, _PUBACK, _PUBREC, _PUBCOMP, _SUBSCRIBE, _PINGREQ, _DISCONNECT = 1, 4, 5, 7, 8, 12, 14
_NEVER_EXPIRES = b"\x11\xff\xff\xff\xff"
_RECEIVE_ONE = b"\x21\0\1"
"""A Receive Maximum of 1. Without it, the broker would send a sink's whole queue to the proxy."""
_HEADER_BYTES_MAX = 5
_CONNECT_BYTES_MAX = 100_000
"""The proxy does not buffer a larger CONNECT."""
_NO_LOCAL, _RETAINED_IF_NEW = 0x04, 0x10


class AcknowledgementScanner:
    """Follows the packet boundaries in one direction of a connection, without buffering packets."""

    def __init__(self) -> None:
        self._skip_bytes = 0
        self._length = 0
        self._shift: int | None = None
        """The position of the next bits of the Remaining Length. None outside that field."""

    def finds_one_in(self, chunk: bytes) -> bool:
        """Whether a PUBACK, PUBREC or PUBCOMP begins in the stream's next bytes."""
        found, at = False, self._skip_bytes
        while at < len(chunk):
            byte = chunk[at]
            at += 1
            if self._shift is None:
                found |= byte >> 4 in (_PUBACK, _PUBREC, _PUBCOMP)
                self._length = self._shift = 0
            elif byte & 0x80:
                self._length |= (byte & 0x7F) << self._shift
                self._shift = min(self._shift + 7, 21)  # mosquitto disconnects after a longer field
            else:
                at += self._length | byte << self._shift
                self._shift = None
        self._skip_bytes = at - len(chunk)
        return found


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
        flags, properties = (0, _NEVER_EXPIRES + _RECEIVE_ONE) if persistent else (CLEAN_START, b"")
        header = MQTT_5_HEADER + bytes((flags, 0, 0, len(properties))) + properties
        try:
            await client._exchange(_CONNECT << 4, header + string(client_id.encode()))
        except BaseException:
            client._writer.close()
            raise
        return client

    async def subscribe(self, filters: tuple[str, ...], qos: int) -> None:
        options = bytes((qos | _NO_LOCAL | _RETAINED_IF_NEW,))
        await self._exchange(
            _SUBSCRIBE << 4 | 2, b"\0\1\0" + b"".join(string(f.encode()) + options for f in filters)
        )

    async def ping(self) -> None:
        await self._exchange(_PINGREQ << 4, b"")

    async def disconnect(self) -> None:
        self._writer.write(bytes((_DISCONNECT << 4, 0)))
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


async def read_header(reader: asyncio.StreamReader) -> tuple[bytes, int]:
    """Return the next packet's fixed header and the length of its body."""
    header = await reader.readexactly(2)
    while (size := packet_size(header)) is None:
        if len(header) == _HEADER_BYTES_MAX:
            raise ConnectionAbortedError("malformed Remaining Length")
        header += await reader.readexactly(1)
    return header, size - len(header)


async def _read_connect(reader: asyncio.StreamReader, broker_port: int, reserved: Collection[str]) -> bytes:
    """Return a client's first bytes as mosquitto should get them, after carrying out a Clean Start.

    Raises ConnectionAbortedError if the client may be using one of the `reserved` identifiers.
    """
    header, length = await read_header(reader)
    examined = header[0] == _CONNECT << 4 and length <= _CONNECT_BYTES_MAX
    body = await reader.readexactly(length) if examined else b""
    if reserved and client_id_of(body) in (None, *reserved):
        raise ConnectionAbortedError("the client identifier is reserved")
    if session := new_persistent_session(body):
        discarding = await _Client.connect(broker_port, session.client_id)
        await discarding.disconnect()
        body = session.body
    return header + body


class _Saver:
    """Makes mosquitto save, for all who wait at that time."""

    def __init__(self, request_save: Callable[[], None], client: _Client, database: Path) -> None:
        self._request_save = request_save
        self._client = client
        self._database = database
        self._wanted = asyncio.Event()
        self._next = asyncio.Event()
        """Set when the next save, which has not begun yet, has ended."""
        self._timer: asyncio.TimerHandle | None = None

    async def saved(self) -> None:
        """Return once everything that the broker has done so far is on disk."""
        self._wanted.set()
        await self._next.wait()

    def save_soon(self) -> None:
        self._timer = self._timer or asyncio.get_running_loop().call_later(DELIVERED_SAVE_S, self._wanted.set)

    async def run(self) -> None:
        clock = asyncio.get_running_loop().time
        while await self._wanted.wait():
            self._wanted.clear()
            if self._timer:
                self._timer.cancel()
            ended, self._next, self._timer = self._next, asyncio.Event(), None
            began_s = clock()
            while not await self._save():
                print("the broker cannot save, so it acknowledges nothing", file=sys.stderr)
                await asyncio.sleep(RETRY_S)
                began_s = clock()
            ended.set()
            # mosquitto serves nobody while it saves. A long queue must leave it half of the time to deliver.
            await asyncio.sleep(clock() - began_s)

    async def _save(self) -> bool:
        """mosquitto saves at the end of a turn of its loop: it writes a new file, syncs it and renames it.

        The first ping is answered in the turn that saves, or in a later one. So the second is answered after
        the save.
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


async def _serve(
    config: ProxyConfig, ip: str, folder: Path, broker: subprocess.Popen[bytes], log: BrokerLog
) -> None:
    for session in config.sessions:
        client = await _Client.connect(config.broker_port, session.client_id, persistent=True)
        await client.subscribe(session.filters, session.qos)
        await client.disconnect()
    control = await _Client.connect(config.broker_port)
    saver = _Saver(lambda: broker.send_signal(signal.SIGUSR1), control, folder / DATABASE_FILE)

    async def copy(
        reader: asyncio.StreamReader, writer: asyncio.StreamWriter, *, to_client: bool, first: bytes = b""
    ) -> None:
        scanner = AcknowledgementScanner()
        with suppress(OSError):
            while chunk := first or await reader.read(_CHUNK_BYTES):
                first = b""
                if scanner.finds_one_in(chunk):
                    if to_client:
                        await saver.saved()
                    else:
                        saver.save_soon()
                writer.write(chunk)
                await writer.drain()

    async def on_client(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            from_broker, to_broker = await asyncio.open_connection(LOOPBACK, config.broker_port)
        except OSError:
            writer.close()
            return

        peer = writer.get_extra_info("peername")
        log.on_client(peer[0] if peer else "an unknown address", to_broker.get_extra_info("sockname")[1])
        is_guest = peer is None or peer[0] == GUEST_IP
        reserved = [session.client_id for session in config.sessions] if is_guest else []

        async def upstream() -> None:
            with suppress(OSError, EOFError):
                first = await _read_connect(reader, config.broker_port, reserved)
                await copy(reader, to_broker, to_client=False, first=first)
            with suppress(OSError):
                to_broker.write_eof()  # mosquitto reads the rest, and then closes

        sending = asyncio.create_task(upstream())
        await copy(from_broker, writer, to_client=True)
        if reader.at_eof() or reader.exception():  # the client has left, but its last messages may wait here
            await sending
        sending.cancel()
        writer.close()
        to_broker.close()

    await asyncio.start_server(on_client, ip, config.port, backlog=4096)
    await saver.run()


async def _run(config: ProxyConfig, ip: str, configuration: Path) -> int:
    """Returns mosquitto's exit status, or minus its signal."""
    proxy = os.getpid()

    def prepare() -> None:
        die_with_parent()
        if os.getppid() != proxy:
            os._exit(1)

    restart_expiry(configuration.parent / DATABASE_FILE, int(time.time()))
    loop, changed = asyncio.get_running_loop(), asyncio.Event()
    loop.add_signal_handler(signal.SIGCHLD, changed.set)
    command = ["mosquitto", "-c", str(configuration)]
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
    """Takes a `ProxyConfig` as JSON, the address to listen on, and the path of mosquitto.conf."""
    running = _run(msgspec.json.decode(config, type=ProxyConfig), ip, Path(configuration))
    status = asyncio.new_event_loop().run_until_complete(running)
    if status == -signal.SIGKILL:
        signal.raise_signal(signal.SIGKILL)
    os._exit(status if status >= 0 else 128 - status)  # at once: the connections have nothing left to say


if __name__ == "__main__":
    main(*sys.argv[1:])
