"""The socket calls that differ between Linux and macOS."""

from __future__ import annotations

import errno
import socket
from collections.abc import Iterable

from underlay.errors import Unavailable
from underlay.kernel.system import LINUX

_PACKET_BYTES_MAX = 1 << 20
_LENGTH_BYTES = 4
_TCP_KEEPALIVE = 0x10
"""macOS's name for `TCP_KEEPIDLE`."""
_TCP_ESTABLISHED = 1
_TCP_INFO_BYTES = 5
"""The first fields of Linux's `struct tcp_info`, which have one byte each."""


def packet_pair() -> tuple[socket.socket, socket.socket]:
    """Return two connected sockets for `send_packet`.

    macOS has no SOCK_SEQPACKET, so there each packet has a length prefix.
    """
    return socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET if LINUX else socket.SOCK_STREAM)


def send_packet(channel: socket.socket, data: bytes) -> None:
    if LINUX:
        channel.send(data)
        return
    channel.setblocking(True)
    try:
        channel.sendall(len(data).to_bytes(_LENGTH_BYTES) + data)
    finally:
        channel.setblocking(False)


def receive_packet(channel: socket.socket) -> bytes:
    """The next packet of a non-blocking socket, or nothing if the other end is closed."""
    if LINUX:
        return channel.recv(_PACKET_BYTES_MAX)
    channel.recv(1, socket.MSG_PEEK)  # raises BlockingIOError unless a packet has begun
    channel.setblocking(True)
    try:
        length = int.from_bytes(channel.recv(_LENGTH_BYTES, socket.MSG_WAITALL))
        data = channel.recv(length, socket.MSG_WAITALL) if length else b""
    finally:
        channel.setblocking(False)
    return data if len(data) == length else b""


def detect_dead_peer(tcp: socket.socket, *, idle_s: int, pause_s: int, unacknowledged_ms: int) -> None:
    """Turn on keepalive probes. Only Linux also limits how long data may stay unacknowledged."""
    tcp.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    tcp.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, pause_s)
    if LINUX:
        tcp.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, idle_s)
        tcp.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, unacknowledged_ms)
    else:
        tcp.setsockopt(socket.IPPROTO_TCP, _TCP_KEEPALIVE, idle_s)


def is_delivering(tcp: socket.socket) -> bool:
    """Whether the connection is established and TCP is not backing off. Only Linux can confirm that.

    The peer's kernel acknowledges data even if its process is slow. TCP backs off when the peer's machine is
    unreachable, or when its receive buffer stays full.
    """
    if not LINUX:
        return False
    info = tcp.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO_BYTES)
    state, _, retransmits, unanswered_probes, backoff = info
    return state == _TCP_ESTABLISHED and not (retransmits or unanswered_probes or backoff)


def require_loopback(addresses: Iterable[str]) -> None:
    """Raise Unavailable if this machine lacks one of the addresses.

    Of 127.0.0.0/8, macOS has only 127.0.0.1.
    """
    if LINUX:
        return
    missing = []
    for ip in addresses:
        with socket.socket() as probe:
            try:
                probe.bind((ip, 0))
            except OSError as error:
                if error.errno != errno.EADDRNOTAVAIL:
                    raise
                missing.append(ip)
    if missing:
        command = f"for ip in {' '.join(missing)}; do sudo ifconfig lo0 alias $ip; done"
        raise Unavailable("each host needs a loopback address of its own", hint=f"add them with `{command}`")
