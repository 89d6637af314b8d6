"""The addresses on which a machine listens, and the check that they are free."""

from __future__ import annotations

import errno
import socket
from collections.abc import Iterable, Mapping
from ipaddress import IPv4Address

import msgspec

from gateway.cluster.config import FILE, LOOPBACK, Cluster, Ports
from gateway.service.options import Options
from underlay.errors import InputError, unknown

_CONSECUTIVE = ("http", "mqtt", "coap", "redis")
_FIRST_PORT_MAX = 65530
"""Leaves room for these, with three ports for Redis."""


class Endpoint(msgspec.Struct, frozen=True):
    """A listening address. `name` is its key in the cluster file's `[ports]`."""

    name: str
    ip: str
    port: int

    @property
    def url(self) -> str:
        secure = self.name != "coap" and not IPv4Address(self.ip).is_loopback
        scheme = f"{self.name}s" if secure else self.name
        return f"{scheme}://{self.ip}:{self.port}"


def chosen_ports(first: int | None, named: Mapping[str, int]) -> dict[str, int]:
    """Consecutive ports from `first`, overridden by `named`. Raises InputError.

    >>> chosen_ports(9000, {"mqtt": 1883})
    {'http': 9000, 'mqtt': 1883, 'coap': 9002, 'redis': 9003}
    """
    for name, port in named.items():
        if name not in Ports.__struct_fields__:
            raise unknown("port", name, Ports.__struct_fields__, "--port")
        _check_range(port, 65535)
    if first is None:
        return dict(named)
    _check_range(first, _FIRST_PORT_MAX)
    return {name: port for port, name in enumerate(_CONSECUTIVE, first)} | dict(named)


def client_endpoints(cluster: Cluster, hosts: Iterable[str], options: Options) -> list[Endpoint]:
    """Where clients reach these hosts."""
    endpoints = []
    for host in hosts:
        ip = cluster.client_address(host)
        if cluster.hosts[host].gateway:
            endpoints.append(Endpoint("http", ip, cluster.ports.http))
            if options.local_broker:
                endpoints.append(Endpoint("mqtt", ip, cluster.ports.mqtt))
            coap_ip = LOOPBACK
            if options.open_coap or IPv4Address(ip).is_loopback:
                coap_ip = ip
            endpoints.append(Endpoint("coap", coap_ip, cluster.ports.coap))
        endpoints.append(Endpoint("redis", *cluster.redis_endpoints[host]))
    return endpoints


def check_free(endpoints: Iterable[Endpoint], *, local: bool) -> None:
    """Raise InputError for the first endpoint that cannot be bound."""
    for endpoint in endpoints:
        is_udp = endpoint.name == "coap"
        socket_type = socket.SOCK_DGRAM if is_udp else socket.SOCK_STREAM
        with socket.socket(type=socket_type) as probe:
            if not is_udp:  # On UDP this option would hide a conflict.
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind((endpoint.ip, endpoint.port))
            except OSError as error:
                raise _unusable(endpoint, error, local) from error


def _check_range(port: int, port_max: int) -> None:
    if not 1 <= port <= port_max:
        raise InputError(f"port {port} is out of range (1 to {port_max})", key="--port")


def _unusable(endpoint: Endpoint, error: OSError, local: bool) -> InputError:
    name = endpoint.name
    if error.errno == errno.EADDRNOTAVAIL:
        hint = f"check --host, and the host's address in {FILE}"
        return InputError(f"this machine does not have the address {endpoint.ip}", hint=hint)
    if error.errno == errno.EADDRINUSE:
        problem = "is already in use"
    else:
        problem = f"cannot be used: {error.strerror}"
    if local:
        hint = f"choose another with --port {name}=N"
    else:
        hint = f"free it, or change ports.{name} in {FILE}"
    return InputError(f"port {endpoint.port} for {name} {problem}", hint=hint)
