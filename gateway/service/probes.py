"""Confirms that a running host refuses revoked credentials, by logging in with them on each TCP port.

Silence proves nothing, so each process must answer. It must also accept the new credentials. It knows one
token for each role and one generation of each host, so it then refuses all earlier ones too. That matters if
the stolen machine had missed an update, and holds older credentials than those tried here.

CoAP is not tried, because it takes tokens only on the machine's loopback. It shares a process and its tokens
with HTTP. Open connections need no check: a process gets new credentials only by restarting.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial

import msgspec

from edge.mqtt.client_packets import CONNECT, packet, string
from gateway.cluster.config import Cluster
from gateway.messages import NODE
from gateway.service.feature_level import REPORTER
from gateway.service.reporting import connect_to_host, fetch_report
from underlay.security.credentials import Credentials, Role
from underlay.security.tls import Identity, client_context

_PORT_S = 20.0
"""The time for all attempts on one port."""
_REFUSAL_S = 2.0
"""How long to wait for a node to refuse a certificate, which it does by closing at once.

This is shorter than the node's timeout for idle peers.
"""
_LISTENING_NODES = (REPORTER, NODE)
"""One node of each process. The others may have no open port."""


class Secrets(msgspec.Struct, frozen=True):
    """The tokens and certificates to try."""

    credentials: Credentials
    identities: dict[str, Identity]
    """By host."""


class _Login(msgspec.Struct, frozen=True):
    """A request that only tests a token, and the first bytes of the replies that accept and refuse it."""

    request: Callable[[bytes], bytes]
    accepted: bytes
    refused: bytes


class _Unconfirmed(Exception):
    """A port gave the wrong answer."""


class Probe:
    """Tries the `old` and the `new` secrets on one host."""

    def __init__(self, cluster: Cluster, host: str, admin: Identity, *, old: Secrets, new: Secrets) -> None:
        self._cluster = cluster
        self._host = host
        self._admin = admin
        self._old = old
        self._new = new

    async def obstacle(self) -> str:
        """Why the host is not confirmed. Empty if it is."""
        try:
            report = await fetch_report(self._cluster, self._admin, self._host)
        except OSError:
            return "it does not answer"
        checks = {}
        for protocol, port in report.client_ports.items():
            if protocol in _LOGINS:
                checks[port] = partial(self._try_tokens, _LOGINS[protocol])
        for node, port in report.node_ports.items():
            checks[port] = partial(self._try_node, node)
        for port, check in checks.items():
            problem = await _problem_of(check(port))
            if problem:
                return "; ".join([f"port {port} {problem}", *report.rejected.values()])
        return ""

    async def _try_tokens(self, login: _Login, port: int) -> None:
        for role, token in self._old.credentials.tokens.items():
            if await self._accepts(login, port, token):
                raise _Unconfirmed(f"still accepts the old {role} token")
        for role, token in self._new.credentials.tokens.items():
            if role is Role.INGEST and not self._cluster.ingest.shared_token:
                continue
            if not await self._accepts(login, port, token):
                raise _Unconfirmed(f"does not accept the new {role} token")

    async def _accepts(self, login: _Login, port: int, token: str) -> bool:
        context = client_context(self._admin.ca)
        async with connect_to_host(self._cluster, self._host, port, context) as (reader, writer):
            writer.write(login.request(token.encode()))
            reply = await reader.readexactly(len(login.accepted))
        if reply not in (login.accepted, login.refused):
            raise _Unconfirmed(f"gives the unexpected answer {reply!r}")
        return reply == login.accepted

    async def _try_node(self, node: str, port: int) -> None:
        try:
            for revoked in self._old.identities:
                await self._try_certificate(revoked, port)
        except ConnectionRefusedError:
            if node in _LISTENING_NODES:
                raise

    async def _try_certificate(self, revoked: str, port: int) -> None:
        """Check that the port refuses the host's old certificate and accepts its new one.

        The new certificate's connection must stay open meanwhile, so that a crash is not mistaken for a
        refusal.
        """
        new = self._new.identities[revoked].peer_context(server=False)
        old = self._old.identities[revoked].peer_context(server=False)
        async with connect_to_host(self._cluster, self._host, port, new) as (reader, writer):
            if not await self._closes(port, old):
                raise _Unconfirmed(f"still accepts the old certificate of {revoked}")
            if reader.at_eof() or writer.is_closing():
                raise _Unconfirmed(f"does not accept the new certificate of {revoked}")

    async def _closes(self, port: int, context: ssl.SSLContext) -> bool:
        async with connect_to_host(self._cluster, self._host, port, context) as (reader, _):
            try:
                with suppress(ConnectionError):
                    await asyncio.wait_for(reader.read(), _REFUSAL_S)
            except TimeoutError:
                return False
        return True


async def _problem_of(check: Awaitable[None]) -> str:
    try:
        await asyncio.wait_for(check, _PORT_S)
    except _Unconfirmed as error:
        return str(error)
    except (OSError, EOFError):
        return "does not answer"
    return ""


def _http_request(token: bytes) -> bytes:
    return b"GET /api/v1/access HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer %b\r\n\r\n" % token


def _redis_request(token: bytes) -> bytes:
    return b"*2\r\n$4\r\nAUTH\r\n$%d\r\n%b\r\n" % (len(token), token)


def _mqtt_request(token: bytes) -> bytes:
    """CONNECT of MQTT 3.1.1 §3.1, with a clean session, no keep-alive and no client id."""
    protocol_level = b"\x04"
    flags = b"\xc2"  # user name, password, clean session
    keep_alive = b"\x00\x00"
    header = string(b"MQTT") + protocol_level + flags + keep_alive
    client_id = string(b"")
    user_name = string(b"probe")
    password = string(token)
    return packet(CONNECT << 4, header + client_id + user_name + password)


_LOGINS = {
    "http": _Login(_http_request, accepted=b"HTTP/1.1 200", refused=b"HTTP/1.1 401"),
    "redis": _Login(_redis_request, accepted=b"+OK\r\n", refused=b"-WRON"),
    # The replies are CONNACK packets, with the return codes 0 (accepted) and 4 (bad password).
    "mqtt": _Login(_mqtt_request, accepted=b"\x20\x02\x00\x00", refused=b"\x20\x02\x00\x04"),
}
