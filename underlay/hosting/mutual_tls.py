"""Mutual TLS between the members of a cluster, as a layer between a TCP transport and its protocol.

OpenSSL checks that the cluster's authority signed the peer's certificate. This layer then checks the name in
it, and passes no data in either direction before that.

asyncio's own TLS layer is not used, because it hides a connection from a server until the handshake has
succeeded. The server could neither limit unfinished handshakes nor tell the operator why one failed.

Source: RFC 8446; "Memory BIO Support" in the documentation of `ssl`.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable, Mapping
from typing import Any, cast

from underlay.kernel.sockets import is_delivering
from underlay.node import Address, device_of
from underlay.security.tls import ADMIN, Identity, common_name

HANDSHAKE_TIMEOUT_S = 5.0
PEER_NAME = "peer_name"
"""The key of `get_extra_info` for the name in the peer's certificate."""

_RECORD_BYTES_MAX = 16_384
_OTHER_CLUSTER = "it belongs to another cluster (check the addresses, and which folder was copied there)"
_BY_VERIFY_CODE = {  # X509_V_ERR_* in OpenSSL's x509_vfy.h
    9: "its certificate is not valid yet (check this machine's clock)",
    10: "its certificate has expired (renew it, or correct this machine's clock)",
    **dict.fromkeys((18, 19, 20, 21), _OTHER_CLUSTER),
}
_BY_REASON = {
    "TLSV1_ALERT_UNKNOWN_CA": _OTHER_CLUSTER,
    "SSLV3_ALERT_CERTIFICATE_EXPIRED": "it reports our certificate as expired (renew it, or check its clock)",
    "SSLV3_ALERT_BAD_CERTIFICATE": "it rejects our certificate (check its clock)",
    "PEER_DID_NOT_RETURN_A_CERTIFICATE": "it has no certificate",
    **dict.fromkeys(
        ("WRONG_VERSION_NUMBER", "HTTP_REQUEST", "UNSUPPORTED_PROTOCOL"), "it does not use TLS 1.3"
    ),
}

OnRefused = Callable[[str], None]
"""Receives a message for the operator."""


class MutualTls:
    """Secures the connections of one member. `hosts` gives the name in each member device's certificate."""

    def __init__(self, identity: Identity, hosts: Mapping[str, str]) -> None:
        self._hosts = hosts
        self._members = frozenset((*hosts.values(), ADMIN))
        self._client = identity.peer_context(server=False)
        self._server = identity.peer_context(server=True)

    def host_of(self, peer: Address) -> str | None:
        """The name in the certificate of a node's host. Without `hosts`, it is the device's name."""
        if self._hosts:
            return self._hosts.get(device_of(peer))
        return device_of(peer)

    def outgoing(self, inner: asyncio.Protocol, peer: Address, on_refused: OnRefused) -> asyncio.Protocol:
        """Add TLS to an outgoing connection. The other end must have the certificate of `peer`'s host."""
        expected = self.host_of(peer)

        def check(name: str) -> str | None:
            if expected is None:
                return _not_a_member(device_of(peer))
            if name == expected:
                return None
            return f"it is {name!r}, not {expected!r} (check the addresses)"

        return _Layer(inner, self._client, check, on_refused)

    def incoming(self, inner: asyncio.Protocol, on_refused: OnRefused) -> asyncio.Protocol:
        """Add TLS to an incoming connection. Only members and the administrator are accepted."""

        def check(name: str) -> str | None:
            return None if name in self._members else _not_a_member(name)

        return _Layer(inner, self._server, check, on_refused)


def is_worth_keeping(transport: asyncio.Transport | None) -> bool:
    """Whether a connection to a silent peer should stay open: it uses TLS, and TCP still delivers.

    Protocols reset a silent stream to skip TCP's backoff after a partition. But a peer that is short of CPU
    is silent too. A reset discards its late answer, and the next handshake costs it far more than a request.
    It then misses more timeouts, until it does nothing but handshakes.

    A plain connection is cheap to replace, and an emulation must reset it as the simulation does.
    """
    if not isinstance(transport, _Layer) or transport.is_closing():
        return False
    return is_delivering(transport.get_extra_info("socket"))


def _not_a_member(name: str) -> str:
    return f"{name!r} is not a member (it was replaced, or this machine's cluster file is out of date)"


def _explain(error: ssl.SSLError) -> str:
    if isinstance(error, ssl.SSLCertVerificationError):
        return _BY_VERIFY_CODE.get(error.verify_code, f"its certificate is invalid: {error.verify_message}")
    return _BY_REASON.get(error.reason, f"TLS failed: {error.reason}")


class _Layer(asyncio.Protocol, asyncio.Transport):
    """The TLS layer of one connection. It acts as a protocol towards TCP, and as a transport for `inner`.

    `check` gets the name in the peer's certificate, and returns the reason to refuse it, or None.
    """

    _tcp: asyncio.Transport
    _deadline: asyncio.TimerHandle

    def __init__(
        self,
        inner: asyncio.Protocol,
        context: ssl.SSLContext,
        check: Callable[[str], str | None],
        on_refused: OnRefused,
    ) -> None:
        self._inner = inner
        self._check = check
        self._on_refused = on_refused
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        server = context.protocol == ssl.PROTOCOL_TLS_SERVER
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=server)
        self._peer_name: str | None = None
        self._held = bytearray()
        """What `inner` wrote before the peer was accepted."""

    # ------------------------------------------------------------------------------------------- the protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._tcp = cast("asyncio.Transport", transport)  # uvloop's is not a subclass.
        self._deadline = asyncio.get_running_loop().call_later(HANDSHAKE_TIMEOUT_S, self.abort)
        self._inner.connection_made(self)
        self.data_received(b"")  # A client starts the handshake.

    def data_received(self, data: bytes) -> None:
        self._incoming.write(data)
        records = []
        try:
            if self._peer_name is None:
                self._shake_hands()
            while self._peer_name is not None and self._incoming.pending:
                record = self._tls.read(_RECORD_BYTES_MAX)
                records.append(record)
                if not record:  # The peer has closed the session.
                    self.abort()
                    break
        except ssl.SSLWantReadError:
            pass
        except ssl.SSLError as error:
            self._refuse(_explain(error))
        self._flush()
        if records and not self.is_closing():
            self._inner.data_received(b"".join(records))

    def pause_writing(self) -> None:
        self._inner.pause_writing()

    def resume_writing(self) -> None:
        self._inner.resume_writing()

    def connection_lost(self, exc: Exception | None) -> None:
        self._deadline.cancel()
        self._inner.connection_lost(exc)

    # ------------------------------------------------------------------------------------------ the transport

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if self._peer_name is None:
            self._held += data
        elif data and not self.is_closing():
            try:
                self._tls.write(data)
            except ssl.SSLError as error:
                self._refuse(_explain(error))
            self._flush()

    def get_write_buffer_size(self) -> int:
        return len(self._held) + self._tcp.get_write_buffer_size()

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        if name == PEER_NAME:
            return self._peer_name
        return self._tcp.get_extra_info(name, default)

    def pause_reading(self) -> None:
        self._tcp.pause_reading()

    def resume_reading(self) -> None:
        self._tcp.resume_reading()

    def is_closing(self) -> bool:
        return self._tcp.is_closing()

    def abort(self) -> None:
        self._tcp.abort()

    def _shake_hands(self) -> None:
        self._tls.do_handshake()
        name = common_name(self._tls.getpeercert())
        problem = self._check(name)
        if problem:
            self._refuse(problem)
            return
        self._deadline.cancel()
        self._peer_name = name
        self.write(self._held)
        self._held.clear()

    def _refuse(self, problem: str) -> None:
        remote = self._tcp.get_extra_info("peername")
        peer = remote[0] if remote else "a peer"
        self._on_refused(f"no secure connection with {peer}: {problem}")
        self._flush()  # OpenSSL's alert tells the peer the reason.
        self.abort()

    def _flush(self) -> None:
        if self._outgoing.pending and not self.is_closing():
            self._tcp.write(self._outgoing.read())
