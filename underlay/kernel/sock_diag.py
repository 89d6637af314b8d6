"""Asks the kernel about sockets: finds the user behind a connection, and destroys sockets.

Source: sock_diag(7), `linux/inet_diag.h`. SOCK_DESTROY needs Linux 4.9 and CONFIG_INET_DIAG_DESTROY.
"""

from __future__ import annotations

import errno
import socket
import struct
from collections.abc import Iterator
from typing import NamedTuple

from underlay.kernel.namespace import Namespace
from underlay.kernel.rtnetlink import messages

_NETLINK_SOCK_DIAG = 4
_SOCK_DIAG_BY_FAMILY = 20
_SOCK_DESTROY = 21
_NLMSG_ERROR, _NLMSG_DONE = 2, 3
_REQUEST, _ACK, _DUMP = 1, 4, 0x300
_HEADER = struct.Struct("=IHHII")  # nlmsghdr: length, type, flags, sequence, port
_QUERY = struct.Struct("=BBBBI")  # inet_diag_req_v2: family, protocol, extensions, padding, states
_RECEIVE_BYTES = 65_536
_ANSWER_HEAD_BYTES = 4
_ID_BYTES = 48
_ALL_STATES = 0xFFFF_FFFF
_ID = struct.Struct("!HH16s16sIq")  # inet_diag_sockid: two ports, two addresses, interface, cookie
_ANY_INTERFACE = 0
_ANY_COOKIE = -1
_STATE_UID_INODE = struct.Struct("=xB62xII")
_LISTEN = 10


class _Socket(NamedTuple):
    state: int
    uid: int


class LocalUsers:
    """Identifies the users of IPv4 connections within the network namespace in which it was created."""

    def __init__(self) -> None:
        self._diag = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETLINK_SOCK_DIAG)

    def uid(self, client: tuple[str, int], server: tuple[str, int]) -> int | None:
        """Return the user who owns the client's end of a TCP connection, or None if it is closed."""
        answer = self._find(socket.IPPROTO_TCP, client, server)
        # If there is no such connection, the kernel falls back to a listener on the client's port.
        if answer is None or answer.state == _LISTEN:
            return None
        return answer.uid

    def server_uid(self, client: tuple[str, int], server: tuple[str, int]) -> int | None:
        """Return the user who owns the server's end of a TCP connection, or None if it is closed."""
        # Until `accept`, that end has no user, and belongs to the listener. Find the listener first: a server
        # that accepts and then stops listening must not pass for the next listener on its port.
        listener = self._find(socket.IPPROTO_TCP, server, (client[0], 0))
        accepted_uid = self.uid(server, client)
        if accepted_uid is None and listener is not None:
            return listener.uid
        return accepted_uid

    def bound_uid(self, client: tuple[str, int], server: tuple[str, int]) -> int | None:
        """Return the user whose UDP socket would receive the reply to a datagram, or None.

        Use it only for ports that are known not to be shared (SO_REUSEADDR).
        """
        answer = self._find(socket.IPPROTO_UDP, server, client)  # The kernel swaps the two for UDP.
        return answer.uid if answer else None

    def _find(self, protocol: int, source: tuple[str, int], target: tuple[str, int]) -> _Socket | None:
        source_ip, source_port = source[:2]  # An IPv6 address has two more fields.
        target_ip, target_port = target[:2]
        addresses = socket.inet_aton(source_ip), socket.inet_aton(target_ip)
        identity = _ID.pack(source_port, target_port, *addresses, _ANY_INTERFACE, _ANY_COOKIE)
        self._diag.send(_message(socket.AF_INET, _SOCK_DIAG_BY_FAMILY, _REQUEST, identity, protocol))
        for kind, _, _, body in messages(self._diag.recv(_RECEIVE_BYTES)):
            if kind == _SOCK_DIAG_BY_FAMILY:
                state, uid, inode = _STATE_UID_INODE.unpack_from(body)
                if inode:  # The kernel reports a closed socket as root's, without an inode.
                    return _Socket(state, uid)
        return None

    def fileno(self) -> int:
        return self._diag.fileno()

    def close(self) -> None:
        self._diag.close()


def destroy_sockets(namespace: Namespace) -> int:
    """Destroy all TCP sockets in the namespace. Return their number, or -1 if the kernel lacks support.

    This imitates a power cut. Otherwise the kernel would keep sending FIN for a killed process after the
    device restarts, whereas a rebooted machine answers old connections with a reset.
    """
    destroyed = 0
    with namespace.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETLINK_SOCK_DIAG) as diag:
        # A dual-stack socket is listed as AF_INET6, also when its peer uses IPv4.
        families = (socket.AF_INET, socket.AF_INET6)
        sockets = [(family, identity) for family in families for identity in _identities(diag, family)]
        for family, identity in sockets:
            diag.send(_message(family, _SOCK_DESTROY, _REQUEST | _ACK, identity))
            (code,) = struct.unpack_from("=i", diag.recv(_RECEIVE_BYTES), _HEADER.size)
            if -code == errno.EOPNOTSUPP:
                return -1
            if code == 0:
                destroyed += 1
    return destroyed


def _identities(diag: socket.socket, family: int) -> Iterator[bytes]:
    diag.send(_message(family, _SOCK_DIAG_BY_FAMILY, _REQUEST | _DUMP, bytes(_ID_BYTES)))
    while True:
        for kind, _, _, body in messages(diag.recv(_RECEIVE_BYTES)):
            if kind in (_NLMSG_DONE, _NLMSG_ERROR):
                return
            yield body[_ANSWER_HEAD_BYTES : _ANSWER_HEAD_BYTES + _ID_BYTES]


def _message(
    family: int, kind: int, flags: int, identity: bytes, protocol: int = socket.IPPROTO_TCP
) -> bytes:
    body = _QUERY.pack(family, protocol, 0, 0, _ALL_STATES) + identity
    return _HEADER.pack(_HEADER.size + len(body), kind, flags, 1, 0) + body
