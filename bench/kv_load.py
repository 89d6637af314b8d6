"""One load generator for the Redis protocol and for etcd's gRPC.

Debian has no gRPC load generator that varies the key, and a gRPC library would be slower than etcd. Each
connection has one request in flight. A refused write or a missing value is an error.

Source: RFC 9113 (HTTP/2), RFC 7541 (HPACK), etcd's `rpc.proto`.
"""

from __future__ import annotations

import select
import socket
import struct
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from random import Random
from time import perf_counter

VALUE_BYTES = 100
BLOCK_KEYS = 100
"""Keys that share a hash tag, so that one request can write them all."""
REPLY_TIMEOUT_S = 30.0

_DATA, _HEADERS, _RESET, _SETTINGS, _PING, _GO_AWAY, _WINDOW_UPDATE = 0, 1, 3, 4, 6, 7, 8
_END_STREAM = _ACK = 1
_END_HEADERS = 4
_FRAME = struct.Struct("!IBI")
"""Length and type, flags, stream."""
_random = Random(0)


class ClientFailed(Exception):
    """A request was refused or not answered."""


class Refused(ClientFailed):
    """The server replied with an error, as it does during a change of leader."""


def key_of(block: int, number: int) -> bytes:
    return b"key:{%07d}:%02d" % (block, number)


class Connection(ABC):
    """A client of the server that has these `blocks` of keys."""

    def __init__(self, server: tuple[str, int], blocks: Sequence[int]) -> None:
        self.socket = socket.create_connection(server)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.blocks = blocks
        self.sent_s = 0.0
        self._received = b""

    def random_key(self) -> bytes:
        place, number = divmod(int(_random.random() * len(self.blocks) * BLOCK_KEYS), BLOCK_KEYS)
        return key_of(self.blocks[place], number)

    @abstractmethod
    def write(self, *keys: bytes) -> None:
        """Send a request that gives each key a random value."""

    @abstractmethod
    def read(self, key: bytes) -> None:
        """Send a request for a key that exists."""

    @abstractmethod
    def receive(self, data: bytes) -> bool:
        """Take bytes from the server, and return whether they complete the reply."""


class Resp(Connection):
    """Speaks the Redis protocol."""

    def write(self, *keys: bytes) -> None:
        request = b"*3\r\n$3\r\nSET\r\n" if len(keys) == 1 else b"*%d\r\n$4\r\nMSET\r\n" % (2 * len(keys) + 1)
        for key in keys:
            request += b"$%d\r\n%b\r\n$%d\r\n%b\r\n" % (len(key), key, VALUE_BYTES, _value())
        self.socket.sendall(request)

    def read(self, key: bytes) -> None:
        self.socket.sendall(b"*2\r\n$3\r\nGET\r\n$%d\r\n%b\r\n" % (len(key), key))

    def receive(self, data: bytes) -> bool:
        data = self._received + data
        if data.startswith((b"-", b"$-")):
            raise Refused(data.decode().strip()) if data[:1] == b"-" else ClientFailed("a key is missing")
        complete = data == b"+OK\r\n" or len(data) == data.find(b"\n") + VALUE_BYTES + 3
        self._received = b"" if complete else data
        return complete


class Grpc(Connection):
    """Speaks as much HTTP/2 as etcd's key-value service needs."""

    def __init__(self, server: tuple[str, int], blocks: Sequence[int]) -> None:
        super().__init__(server, blocks)
        self._stream, self._missing_bytes, self._method = -1, 0, b""
        window = _frame(_WINDOW_UPDATE, 0, 0, (1 << 30).to_bytes(4))
        self.socket.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + _frame(_SETTINGS, 0, 0, b"") + window)

    def write(self, *keys: bytes) -> None:
        puts = [_field(1, key) + _field(2, _value()) for key in keys]
        if len(puts) == 1:
            self._call(b"Put", puts[0], 1)
        else:
            self._call(b"Txn", b"".join(_field(2, _field(2, put)) for put in puts), 1)

    def read(self, key: bytes) -> None:
        self._call(b"Range", _field(1, key), VALUE_BYTES)

    def receive(self, data: bytes) -> bool:
        data, complete = self._received + data, False
        while len(data) >= _FRAME.size:
            head, flags, _ = _FRAME.unpack_from(data)
            kind, end = head & 255, _FRAME.size + (head >> 8)
            if len(data) < end:
                break
            payload, data = data[_FRAME.size : end], data[end:]
            if kind == _DATA:
                self._missing_bytes -= len(payload)
            elif kind == _HEADERS and flags & _END_STREAM:
                complete = True
            elif kind in (_SETTINGS, _PING) and not flags & _ACK:
                self.socket.sendall(_frame(kind, _ACK, 0, payload if kind == _PING else b""))
            elif kind in (_RESET, _GO_AWAY):
                raise ClientFailed("etcd ended the stream")
        if complete and self._missing_bytes > 0:  # A gRPC error has no message.
            raise Refused("etcd refused a request or lacks a key")
        self._received = data
        return complete

    def _call(self, method: bytes, message: bytes, reply_bytes_min: int) -> None:
        self._stream += 2
        self._missing_bytes = reply_bytes_min
        headers = b"\x83\x86"  # POST, http
        if method == self._method:
            headers += b"\xc0\xbf\xbe"  # the three latest entries of the dynamic table
        else:
            path, self._method = b"/etcdserverpb.KV/" + method, method
            headers += b"\x44%c%b\x41\x04etcd\x5f\x10application/grpc" % (len(path), path)
        self.socket.sendall(
            _frame(_HEADERS, _END_HEADERS, self._stream, headers)
            + _frame(_DATA, _END_STREAM, self._stream, len(message).to_bytes(5) + message)
        )


def drive(connections: Sequence[Connection], send: Callable[[Connection], bool]) -> list[float]:
    """Call `send` for each idle connection until it returns False. Close them, and return the latencies."""
    latencies_s, waiting = [], {client.socket.fileno(): client for client in connections}

    def proceed(fd: int, connection: Connection) -> None:
        connection.sent_s = perf_counter()
        if not send(connection):
            waiting.pop(fd).socket.close()

    with select.epoll() as poll, ExitStack() as sockets:
        for fd, connection in list(waiting.items()):
            sockets.enter_context(connection.socket)
            poll.register(fd, select.EPOLLIN)
            proceed(fd, connection)
        while waiting:
            if not (ready := poll.poll(REPLY_TIMEOUT_S)):
                raise ClientFailed(f"no reply in {REPLY_TIMEOUT_S:g} s")
            for fd, _ in ready:
                connection = waiting[fd]
                if not (data := connection.socket.recv(4096)):
                    raise ClientFailed("the server closed the connection")
                if connection.receive(data):
                    latencies_s.append(perf_counter() - connection.sent_s)
                    proceed(fd, connection)
    return latencies_s


def _value() -> bytes:
    return _random.randbytes(VALUE_BYTES)


def _frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
    return _FRAME.pack(len(payload) << 8 | kind, flags, stream) + payload


def _field(number: int, data: bytes) -> bytes:
    """Encode a protobuf field of fewer than 128 bytes."""
    return bytes((number << 3 | 2, len(data))) + data
