"""Checks that each port on which a machine listens refuses missing and wrong credentials."""

from __future__ import annotations

import socket
import ssl
import subprocess
from contextlib import suppress

import msgspec
import pytest

from tests.gateway.service.machines.clients import COAP, HTTP, MQTT, REDIS, Clients
from tests.gateway.service.machines.network import Machine
from underlay.hosting.streams import Hello, framed
from underlay.security.tls import Identity, client_context

_TOPIC = "birdhouse/stranger/level"
_WRONG = "x" * 43
_TLS_ALERT = b"\x15"


def check_all_ports(clients: Clients, machine: Machine, foreign: Identity) -> None:
    """`foreign` trusts this cluster, but has the certificate of another."""
    tcp, udp = (
        {line.split()[3] for line in machine.as_root(f"ss -Hln --{kind}").splitlines()}
        for kind in ("tcp", "udp")
    )
    assert {address.replace("[::ffff:127.0.0.1]", "127.0.0.1") for address in udp} == {f"127.0.0.1:{COAP}"}
    assert {address.rpartition(":")[0] for address in tcp} == {machine.ip}
    node_ports = {int(address.rpartition(":")[2]) for address in tcp} - {HTTP, MQTT, REDIS}
    assert node_ports
    for port in node_ports:
        _check_node_port(clients, (machine.ip, port), foreign)
    for token, connack in (("", "CONNACK (5)"), (_WRONG, "CONNACK (4)")):
        assert clients.curl(machine.ip, token, "/api/v1/devices")[0] == 401
        assert clients.curl(machine.ip, token, f"/api/v1/topics/{_TOPIC}", "1")[0] == 401
        assert connack in clients.mosquitto_pub(machine.ip, token, _TOPIC, "1")
        assert clients.redis_cli(machine.ip, token, "get", "a").startswith("NOAUTH")
        assert "4.01" in _coap_from_another_user(clients, machine, token)
    for role in ("ingest", "read"):
        assert clients.curl(machine.ip, clients.tokens[role], "/api/v1/jobs", '{"name": "hourly"}')[0] == 403
    assert clients.redis_cli(machine.ip, clients.tokens["read"], "del", "a").startswith("NOPERM")


def check_refused(clients: Clients, where: tuple[str, int], identity: Identity) -> None:
    """The node's port closes the connection of this identity after the handshake."""
    with (
        identity.peer_context(server=False).wrap_socket(_connect(clients, where)) as tls,
        suppress(ConnectionError, ssl.SSLEOFError),
    ):
        tls.sendall(framed(msgspec.msgpack.encode(Hello(""))))
        assert not tls.recv(1)


def _check_node_port(clients, where, foreign):
    with _connect(clients, where) as plain, suppress(ConnectionResetError):
        plain.sendall(framed(msgspec.msgpack.encode(Hello(""))))
        assert plain.recv(1) in (b"", _TLS_ALERT)
    for context, alert in (
        (client_context(clients.ca), "CERTIFICATE_REQUIRED"),
        (foreign.peer_context(server=False), "UNKNOWN_CA"),
    ):
        with (
            context.wrap_socket(_connect(clients, where), server_hostname=where[0]) as tls,
            pytest.raises(ssl.SSLError, match=alert),
        ):
            tls.recv(1)


def _connect(clients, where):
    with clients.desk.namespace.inside():
        return socket.create_connection(where, 30)


def _coap_from_another_user(clients, machine, token):
    url = f"coap://127.0.0.1:{COAP}/topics/{_TOPIC}" + (f"?token={token}" if token else "")
    command = ["coap-client-notls", "-B", "30", "-m", "post", "-e", "1", url]
    with machine.namespace.inside():
        return subprocess.run(
            command, user=clients.desk.uid, capture_output=True, text=True, check=False
        ).stderr
