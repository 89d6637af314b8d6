"""Plans a run's announcers and name servers.

The caller merges the result of `names_plan` into its devices and lists the servers in its `Plan`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial

import msgspec

from gateway.experiments.dns.messages import ANNOUNCER, NAMES, Announce, Service, check
from gateway.experiments.dns.node import Announcer, NameServer, Settings
from gateway.experiments.dns.server import PORT, dns_port
from kv.redis.binding import PORT as REDIS_PORT
from kv.tiers import Tier
from underlay.errors import InputError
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
    http: Mapping[str, int] = {}


def names_plan(
    addresses: Mapping[str, str],
    servers: Sequence[str],
    *,
    roles: Mapping[str, str] | None = None,
    kinds: Mapping[str, Sequence[str]] | None = None,
    served: Served | None = None,
    storage: Tier | None = None,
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

    Raises:
        InputError: a device's name is not valid in DNS.
    """
    served = served or Served()
    settings = settings or Settings()
    server_devices = tuple(servers)
    plans = {}
    for device in addresses:
        announced = _announced(device, servers, roles or {}, kinds or {}, served, storage)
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
            plans[device] = DevicePlan((name_server, announcer), (dns_port(),))
        else:
            plans[device] = DevicePlan((announcer,))
    return plans


def _announced(
    device: str,
    servers: Sequence[str],
    roles: Mapping[str, str],
    kinds: Mapping[str, Sequence[str]],
    served: Served,
    storage: Tier | None,
) -> Announce:
    services = []
    if device in served.mqtt:
        services.append(Service(MQTT, served.mqtt[device]))
    if device in served.coap:
        services.append(Service(COAP, served.coap[device]))
    if device in served.http:
        services.append(Service(HTTP, served.http[device]))
    if device in servers:
        services.append(Service(DNS, PORT))
    if storage is not None and device in storage.hosts:
        services.append(Service(REDIS, REDIS_PORT))
        for group, replicas in storage.groups.items():
            if any(device_of(replica) == device for replica in replicas):
                services.append(Service(f"_redis._tcp.{group}.kv", REDIS_PORT))
    texts = [f"role={roles[device]}"] if device in roles else []
    texts += [f"kind={kind}" for kind in kinds.get(device, ())]
    needs_gateway_alias = device in served.http and device != GATEWAY
    return Announce(
        name=device,
        lease_s=1.0,  # the announcer overrides this
        aliases=(GATEWAY,) if needs_gateway_alias else (),
        services=tuple(services),
        texts=tuple(texts),
    )
