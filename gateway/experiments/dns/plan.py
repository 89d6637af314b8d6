"""Plans a run's announcers and name servers.

The caller merges the result of `names_plan` into its devices and lists the servers in its `Plan`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial

import msgspec

from gateway.experiments.dns.messages import ANNOUNCER, NAMES, Announce, Service, check
from gateway.experiments.dns.node import Announcer, NameServer, Settings
from gateway.experiments.dns.server import Listener, dns_port
from kv.redis.binding import PORT as REDIS_PORT
from kv.tiers import Tier
from underlay.errors import InputError, unknown
from underlay.node import device_of
from underlay.plan import DevicePlan, NodePlan

NAMES_PORT, ANNOUNCER_PORT = 7090, 7091
"""The nodes' ports. DNS clients use `server.PORT`."""
MQTT = "_mqtt._tcp"
COAP = "_coap._udp"
HTTP = "_http._tcp"
DNS = "_dns._udp"
REDIS = "_redis._tcp.kv"
"""Announced by every storage host."""
GATEWAY = "gateway"
"""The name that all gateways share."""


class Served(msgspec.Struct, frozen=True):
    """Services to announce, as `{device: port}`."""

    mqtt: Mapping[str, int] = {}
    coap: Mapping[str, int] = {}
    http: Mapping[str, tuple[int, int]] = {}
    """Gateways, as `{device: (port, weight)}`. Clients choose in proportion to the weight (RFC 2782)."""


def names_plan(
    addresses: Mapping[str, str],
    servers: Sequence[str],
    *,
    roles: Mapping[str, str] | None = None,
    kinds: Mapping[str, Sequence[str]] | None = None,
    served: Served | None = None,
    storage: Tier | None = None,
    replaces: Mapping[str, str] | None = None,
    listeners: Mapping[str, Sequence[Listener]] | None = None,
    settings: Settings | None = None,
) -> dict[str, DevicePlan]:
    """Return device plans with an announcer on every device and a name server on each of `servers`.

    Args:
        addresses: the IPv4 address of every device that gets a name.
        servers: at least one device.
        roles: for TXT records such as `role=birdhouse`.
        kinds: sensor kinds, for TXT records such as `kind=image`.
        served: brokers, CoAP servers and gateways.
        storage: its hosts are announced as `_redis._tcp.kv`, and per group as `_redis._tcp.g1.kv`.
        replaces: `{replacement: replaced}`. The replacement takes over the name.
        listeners: where each server listens; by default, port 53 of its device. Only listeners on the
            device's own address are announced, because an SRV record points to a device.

    Raises:
        InputError: a device is not in `addresses`, or its name is not valid in DNS.
    """
    served = served or Served()
    settings = settings or Settings()
    if not servers:
        raise InputError("at least one name server is required", key="servers")
    _check_known(addresses, servers, "servers")
    for what, offered in (("mqtt", served.mqtt), ("coap", served.coap), ("http", served.http)):
        _check_known(addresses, tuple(offered), f"served.{what}")
    _check_known(addresses, tuple(replaces or ()), "replaces")
    server_devices = tuple(servers)
    listeners = listeners or {}
    listeners_of = {server: tuple(listeners.get(server, (Listener(),))) for server in servers}
    ports = {server: _announced_ports(listeners_of[server], addresses[server]) for server in servers}
    plans = {}
    for device in addresses:
        announced = _announced(device, ports, roles or {}, kinds or {}, served, storage, replaces or {})
        try:
            check(announced)
        except ValueError as error:
            raise InputError(f"{device} cannot be registered in DNS: {error}", key="names") from error
        announcer = NodePlan(
            ANNOUNCER, partial(Announcer, announced, server_devices, settings), ANNOUNCER_PORT
        )
        if device in servers:
            name_server = NodePlan(
                NAMES, partial(NameServer, addresses, server_devices, settings), NAMES_PORT
            )
            plans[device] = DevicePlan((name_server, announcer), (dns_port(listeners_of[device]),))
        else:
            plans[device] = DevicePlan((announcer,))
    return plans


def _announced_ports(listeners: Sequence[Listener], device_ip: str) -> tuple[int, ...]:
    """The distinct ports on which a server listens at its device's own address."""
    ports = [listener.port for listener in listeners if listener.ip in ("", device_ip)]
    return tuple(dict.fromkeys(ports))


def _announced(
    device: str,
    servers: Mapping[str, tuple[int, ...]],
    roles: Mapping[str, str],
    kinds: Mapping[str, Sequence[str]],
    served: Served,
    storage: Tier | None,
    replaces: Mapping[str, str],
) -> Announce:
    services = []
    if device in served.mqtt:
        services.append(Service(MQTT, served.mqtt[device]))
    if device in served.coap:
        services.append(Service(COAP, served.coap[device]))
    if device in served.http:
        port, weight = served.http[device]
        services.append(Service(HTTP, port, weight))
    services += [Service(DNS, port) for port in servers.get(device, ())]
    if storage is not None and device in storage.hosts:
        services.append(Service(REDIS, REDIS_PORT))
        for group, replicas in storage.groups.items():
            if any(device_of(replica) == device for replica in replicas):
                services.append(Service(f"_redis._tcp.{group}.kv", REDIS_PORT))
    texts = [f"role={roles[device]}"] if device in roles else []
    texts += [f"kind={kind}" for kind in kinds.get(device, ())]
    name = device
    generation = 0
    while name in replaces:  # follow a chain of replacements
        if generation > len(replaces):
            raise InputError(f"the replacements of {device} form a cycle", key="replaces")
        name = replaces[name]
        generation += 1
    needs_gateway_alias = device in served.http and name != GATEWAY
    return Announce(
        name=name,
        lease_s=1.0,  # the announcer overrides this
        generation=generation,
        aliases=(GATEWAY,) if needs_gateway_alias else (),
        services=tuple(services),
        texts=tuple(texts),
    )


def _check_known(addresses: Mapping[str, str], devices: Sequence[str], key: str) -> None:
    for device in devices:
        if device not in addresses:
            raise unknown("device", device, addresses, key)
