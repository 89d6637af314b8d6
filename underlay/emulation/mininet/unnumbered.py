"""Configures one address per device, unnumbered links (RFC 1812 section 2.2.7) and static routes.

Each device has a /32 on its loopback. Neighbour entries are permanent, so slow links carry no ARP, and
packets to a crashed device are lost silently. A device with one neighbour gets only a default route.

With IPv6, each address, neighbour and route has a twin (`underlay.ipv6`). The twin of a route always leads
through the neighbour's link-local address, so Linux sends no redirects.
"""

from __future__ import annotations

import errno
from collections.abc import Collection, Mapping, Sequence
from itertools import islice
from pathlib import Path
from typing import Any

from underlay import ipv6
from underlay.emulation.mininet import tcp_timers, upstream
from underlay.errors import InputError
from underlay.kernel.dilation import real_s
from underlay.kernel.rtnetlink import (
    IPV4_FORWARDING,
    IPV4_RP_FILTER,
    IPV4_SEND_REDIRECTS,
    LOOPBACK,
    Request,
    add_address,
    add_fallback_rules,
    delete_route,
    set_link,
    set_neighbour,
    set_route,
)
from underlay.network import Network
from underlay.paths.hops import hops_of
from underlay.paths.routes import Routes
from underlay.plan import DevicePlan

RouteTable = Mapping[str, Sequence[tuple[str, str, str]]]
"""For each device `(destination device, next device, own interface's name)`."""
Media = Mapping[str, Mapping[str, str]]
"""For each device and neighbour, the name of a link or channel."""


def configure_unnumbered(
    network: upstream.Mininet,
    addresses: Mapping[str, str],
    routes: RouteTable,
    leaves: Collection[str] = (),
    *,
    patient_handshakes: bool = False,
    with_ipv6: bool = False,
) -> None:
    """Give every device its addresses, permanent neighbours and routes, in one batch per device."""
    if with_ipv6 and not Path("/proc/sys/net/ipv6").is_dir():
        raise InputError("this machine's kernel has no IPv6", key="ipv6")
    # The kernel combines this with the interface's setting, and a namespace may inherit it from the host.
    filters_reverse_path = Path("/proc/sys/net/ipv4/conf/all/rp_filter").read_text() != "0\n"
    for name, address in addresses.items():
        host = network[name]
        is_router = name not in leaves and not _is_leaf(host)
        settings = _INTERFACE_SETTINGS | {IPV4_FORWARDING: int(is_router)}
        requests = [add_address(LOOPBACK, address, _HOST_PREFIX_LENGTH)]
        for interface in host.interfaces:
            interface.ip = address
            interface.prefixLen = _HOST_PREFIX_LENGTH
            interface.borrowed = True
            requests.append(set_link(interface.index, ipv4=settings))
        timers = tcp_timers.sysctls(patient_handshakes=patient_handshakes)
        if timers:
            host.namespace.configure(timers)
        if filters_reverse_path:
            host.namespace.configure({"ipv4/conf/all/rp_filter": 0})
        if any(interface.channel for interface in host.interfaces):
            # A channel forwards out of the incoming interface, which must not cause ICMP redirects.
            host.namespace.configure({"ipv4/conf/all/send_redirects": 0})
        if with_ipv6:
            host.namespace.configure(_ipv6_settings(host, is_router=is_router))
            requests.append(add_address(LOOPBACK, ipv6.address_of(address), 128))
        host.has_ipv6 = with_ipv6
        host.addresses = addresses
        host.routes = {}
        host.multicast_routes = []
        host.neighbour_routes = []
        host.params["ip"] = None  # Keeps Mininet from assigning an address of its own.
        host.namespace.submit(*requests, *_neighbours(host), *_changes(host, routes.get(name, ())))


def add_neighbour_routes(network: upstream.Mininet, devices: Mapping[str, DevicePlan], media: Media) -> None:
    """Let each node reach its `NodePlan.neighbours` while the main table has no route to them.

    The node gets a routing table of its own, which has the number of its port. Other traffic never uses it.
    """
    for name, device in devices.items():
        host = network[name]
        for node in device.nodes:
            if not node.neighbours:
                continue
            next_hops = {peer: peer for peer in sorted(node.neighbours)}
            routes = [
                _route(host, host.addresses[peer], peer, interface, table=node.port)
                for peer, _, interface in route_table(network, {name: next_hops}, media)[name]
            ]
            host.neighbour_routes += routes
            host.namespace.submit(*routes, *add_fallback_rules(node.port, table=node.port))


def silence_routers(network: upstream.Mininet) -> None:
    """Make routers drop packets without a route silently, as in the simulation.

    Linux would answer with ICMP "net unreachable", and each answer undoes one of TCP's backoffs (RFC 6069).
    These answers have a machine-wide rate limit in real time, so the recovery from an outage would depend on
    the dilation. The rate limiter accumulates at most five seconds of credit. A namespace whose
    `icmp_ratelimit` is longer than that therefore sends no answers.
    """
    pause_ms = round(max(_SILENCING_PAUSE_MS, real_s(1000)))
    for host in network.hosts:
        if not _is_leaf(host):
            host.namespace.configure({"ipv4/icmp_ratelimit": pause_ms})


def replace_routes(network: upstream.Mininet, routes: RouteTable) -> None:
    """Replace the routes of the devices in `routes`, sending only differences. Others keep theirs."""
    for name, table in routes.items():
        host = network[name]
        host.namespace.submit(*_changes(host, table))


def restore(host: Any) -> None:
    """Reinstall neighbours and routes, which the kernel deletes when an interface goes down."""
    lost_routes = host.routes
    host.routes = {}  # so that `_set_routes` sends them all
    host.namespace.submit(
        *_neighbours(host), *_set_routes(host, lost_routes), *host.multicast_routes, *host.neighbour_routes
    )


def best_media(graph: Network) -> Media:
    """Each device's planned medium to each neighbour."""
    media: dict[str, dict[str, str]] = {device.name: {} for device in graph.devices}
    for (source, target), hop in hops_of(graph).items():
        media[source][target] = hop.medium.name
    return media


def with_choices(planned: Media, chosen: Mapping[tuple[str, str], str]) -> Media:
    """The media, with those that routes have chosen for now."""
    media = dict(planned)
    for (source, target), medium in chosen.items():
        media[source] = {**media[source], target: medium}
    return media


def interfaces_by_medium(host: Any) -> dict[str, str]:
    return {(interface.channel or interface.link).name: interface.name for interface in host.interfaces}


def route_table(
    network: upstream.Mininet, routes: Routes, media: Media | None = None
) -> dict[str, list[tuple[str, str, str]]]:
    """Add the outgoing interface to each route. A leaf gets one entry, for its default route.

    Without `media`, no two devices may be on more than one medium together.
    """
    table: dict[str, list[tuple[str, str, str]]] = {}
    for name, next_hops in routes.items():
        host = network[name]
        interface_to = {
            peer.node.name: interface.name for interface in host.interfaces for peer in interface.peers()
        }
        if media is not None:
            interface_on = interfaces_by_medium(host)
            interface_to = {peer: interface_on[medium] for peer, medium in media[name].items()}
        routes_max = 1 if _is_leaf(host) else None
        hops = islice(next_hops.items(), routes_max)
        table[name] = [(destination, via, interface_to[via]) for destination, via in hops]
    return table


def _changes(host: Any, table: Sequence[tuple[str, str, str]]) -> list[Request]:
    """The netlink requests that change the host's current routes to those in `table`."""
    addresses = host.addresses
    if _is_leaf(host) and table:
        _, via, interface = table[0]
        wanted = {"default": (via, interface)}
    else:
        wanted = {addresses[destination]: (via, interface) for destination, via, interface in table}
    unwanted = [destination for destination in host.routes if destination not in wanted]
    if host.has_ipv6:
        unwanted += [_ipv6_destination(destination) for destination in unwanted]
    return [*map(delete_route, unwanted), *_set_routes(host, wanted)]


def _set_routes(host: Any, wanted: dict[str, tuple[str, str]]) -> list[Request]:
    """Record the `wanted` routes, and return the netlink requests for those that the host lacks."""
    requests = []
    for destination, hop in wanted.items():
        if host.routes.get(destination) != hop:
            requests.append(_route(host, destination, *hop))
            if host.has_ipv6:
                requests.append(_route(host, _ipv6_destination(destination), *hop))
    host.routes = wanted
    return requests


def _route(
    host: Any, destination: str, next_device: str, interface: str, table: int | None = None
) -> Request:
    via = host.addresses[next_device]
    source = host.addresses[host.name]
    if ":" in destination:
        via, source = ipv6.link_local_of(via), ipv6.address_of(source)
    request = set_route(
        destination,
        index=host.namespace.index(interface),
        via=None if via == destination else via,  # A direct neighbour needs no gateway.
        source=source,
        congestion_control=host.route_congestion_control,
        rto_min_s=tcp_timers.rto_min_s(),
        table=table,
    )
    # Mininet's `link` command may have taken an interface down. `restore` installs its routes later.
    return request._replace(ignored_errors=(errno.ENETDOWN,))


def _neighbours(host: Any) -> list[Request]:
    requests = []
    for interface in host.interfaces:
        if host.has_ipv6:  # The kernel also deletes this address when the interface goes down.
            requests.append(add_address(interface.index, ipv6.link_local_of(host.addresses[host.name]), 64))
        for peer in interface.peers():
            if peer.node.name in host.addresses:
                address = host.addresses[peer.node.name]
                requests.append(set_neighbour(interface.index, address, peer.MAC()))
                if host.has_ipv6:
                    requests.append(set_neighbour(interface.index, ipv6.link_local_of(address), peer.MAC()))
    return requests


def _ipv6_destination(destination: str) -> str:
    return "::/0" if destination == "default" else ipv6.address_of(destination)


def _ipv6_settings(host: Any, *, is_router: bool) -> dict[str, int]:
    """No device looks for routers, because it has its routes."""
    settings = {"ipv6/conf/all/disable_ipv6": 0, "ipv6/conf/all/forwarding": int(is_router)}
    for name in ("default", *(interface.name for interface in host.interfaces)):
        settings[f"ipv6/conf/{name}/accept_ra"] = 0
    return settings


def _is_leaf(host: Any) -> bool:
    interfaces = host.interfaces
    return len(interfaces) == 1 and len(interfaces[0].peers()) <= 1


_HOST_PREFIX_LENGTH = 32
_SILENCING_PAUSE_MS = 6000
_INTERFACE_SETTINGS = {IPV4_RP_FILTER: 0, IPV4_SEND_REDIRECTS: 0}
"""Reverse path filtering is off, because routes may be asymmetric."""
