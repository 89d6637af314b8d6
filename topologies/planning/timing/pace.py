"""Estimates before a run how quickly clients can exchange small packets with a server.

A timeout that follows only the round trip is too short where clients share something: a channel, a link near
the server, or a gateway's duty cycle. For example, a LoRa gateway at SF7 may send a small packet every 19 s.
The round trip of a single client is 0.4 s, but the last of ten clients gets its answer after 190 s.

The estimate takes a channel as one medium, even where senders that are far apart could use it at the same
time, so it errs on the slow side.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import product
from typing import NamedTuple

from underlay.access.transceiver import fitted_radios, wait_max_s
from underlay.faults.verb import Pair
from underlay.links.link import LinkSpec
from underlay.network import TTL, Channel, Detour, Link, Network
from underlay.paths.hops import as_planned, class_a_waits_s, hops_of
from underlay.paths.routes import Router, routers_of
from underlay.radio.access_rules import lorawan_factor

PACKET_BYTES = 100
"""About a TCP segment with a CONNECT or a reading, or a ping with its acknowledgement."""
CONTENDED_SLOWDOWN = 5
"""Collisions and TCP's timeouts make a backlog last this much longer. Fitted to three hops of 802.15.4."""


class Pace(NamedTuple):
    """The times that a client's route needs for small packets."""

    round_trip_s: float = 0.0
    """The round trip on the idle route, including waits for radios that do not always listen."""
    airtime_s: float = 0.0
    """How long the route's busiest medium transmits if all clients send one packet and get one back."""
    turn_s: float = 0.0
    """Like `airtime_s`, but including the pauses that a duty cycle may require."""
    backlog_s: float = 0.0
    """How long the busiest medium needs if all clients fill their queues with their largest observation."""


class _Hop(NamedTuple):
    spec: LinkSpec
    pacing_ratio: float
    medium: str
    """A channel, or one direction of a link."""
    transmitter: str
    """What a duty cycle limits: a device on one channel, or on all its limited links together."""
    airtime_s: float
    one_way_s: float
    """The one-way time of a packet of `PACKET_BYTES`."""
    paging_s: float
    """The wait for an idle cellular radio. An answer does not wait, because the radio is still connected."""


def paces(
    network: Network,
    clients: Collection[str],
    servers: Sequence[str],
    largest_bytes: Mapping[str, int] | None = None,
    subscribers: Collection[str] = (),
    detours: Collection[Detour] = (),
    slowed: Mapping[Pair, LinkSpec] = {},
) -> dict[str, Pace]:
    """Each client's pace with the slowest server, on the slowest of its routes. It is zero without a route.

    The server passes the observations of `largest_bytes` on to the `subscribers`.
    """
    hops = dict(_hops(network, slowed))
    contended = {channel.name for channel in network.channels if channel.access}
    by_client = dict.fromkeys(clients, Pace())
    passed_on_bytes = sum(max(0, size - PACKET_BYTES) for size in (largest_bytes or {}).values())
    for router, server in product(routers_of(network, detours), servers):
        routes = {client: list(_there_and_back(router, hops, client, server)) for client in clients}
        airtimes_s = defaultdict[str, float](float)
        turns_s = defaultdict[str, float](float)
        for route in routes.values():
            for hop in route:
                airtimes_s[hop.medium] += hop.airtime_s
                if hop.pacing_ratio < 1:
                    turns_s[hop.transmitter] += hop.airtime_s / hop.pacing_ratio
        backlogs_s = _backlogs_s(routes, largest_bytes or {}, contended)
        for client, route in routes.items():
            backlog_s = max((backlogs_s[hop.medium] for hop in route), default=0.0)
            if client in subscribers and passed_on_bytes:
                for hop in _towards_client(route):
                    queued_bytes = min(passed_on_bytes, hop.spec.queue_bytes)
                    backlog_s = max(backlog_s, hop.spec.airtime_s(queued_bytes) / hop.pacing_ratio)
            airtime_s = max((airtimes_s[hop.medium] for hop in route), default=0.0)
            turn_s = max((turns_s[hop.transmitter] for hop in route), default=0.0)
            paging_s = sum(hop.paging_s for hop in _towards_server(route))
            round_trip_s = sum(hop.one_way_s for hop in route) + paging_s
            pace = Pace(round_trip_s, airtime_s, max(airtime_s, turn_s), backlog_s)
            by_client[client] = Pace(*map(max, by_client[client], pace))
    return by_client


def receive_waits_s(network: Network) -> dict[tuple[str, str], float]:
    """By device and medium: how long a packet can wait until the device listens, beyond the link's delay."""
    network = as_planned(network)
    media: list[tuple[Link | Channel, tuple[str, ...]]] = [(link, (link.a, link.b)) for link in network.links]
    media += [(channel, channel.members) for channel in network.channels]
    in_use = {(member, medium.name) for medium, members in media for member in members}
    waits_s = {
        (device.name, medium): wait_max_s(device, fitted)
        for device, fitted in fitted_radios(network)
        for medium in fitted.media
        if (device.name, medium) in in_use
    }
    sleepers = network.sleepers
    for medium, members in media:
        factor = lorawan_factor(medium.profile)
        if factor:
            delay_s = medium.windows.after(factor).rx2.delay_s
            waits_s |= {(member, medium.name): delay_s for member in members if member in sleepers}
    return waits_s | class_a_waits_s(network)


def _backlogs_s(
    routes: Mapping[str, list[_Hop]], largest_bytes: Mapping[str, int], contended: Collection[str]
) -> defaultdict[str, float]:
    """How long each medium's queue takes to drain if all clients send their largest message at once."""
    backlogs_s = defaultdict[str, float](float)
    for client, size_bytes in largest_bytes.items():
        if size_bytes <= PACKET_BYTES:
            continue
        for hop in _towards_server(routes[client]):
            queued_bytes = min(size_bytes - PACKET_BYTES, hop.spec.queue_bytes)
            contention = CONTENDED_SLOWDOWN if hop.medium in contended else 1
            slowdown = max(contention, 1 / hop.pacing_ratio)
            backlogs_s[hop.medium] += slowdown * hop.spec.airtime_s(queued_bytes)
    return backlogs_s


def _there_and_back(
    router: Router, hops: dict[tuple[str, str], _Hop], client: str, server: str
) -> Iterator[_Hop]:
    """Yield each hop of the route and then its reverse. Yield nothing if the route exceeds IP's TTL."""
    route = router.route(client, server)
    if route is None:
        return
    _, _, hop_count = route
    if hop_count <= TTL:
        for a, b in router.pairs(client, server):
            yield from (hops[a, b], hops[b, a])


def _towards_server(route: list[_Hop]) -> list[_Hop]:
    """Leave out the reverse hops of a route from `_there_and_back`."""
    return route[::2]


def _towards_client(route: list[_Hop]) -> list[_Hop]:
    return route[1::2]


def _hops(network: Network, slowed: Mapping[Pair, LinkSpec]) -> Iterator[tuple[tuple[str, str], _Hop]]:
    """The times of each directed hop."""
    waits_s = receive_waits_s(network)
    paging_s: dict[tuple[str, str], float] = {}
    for device, fitted in fitted_radios(network):
        if fitted.radio.tail_s:  # A cellular radio's wait counts as paging instead.
            for medium_name in fitted.media:
                paging_s[device.name, medium_name] = waits_s.pop((device.name, medium_name), 0.0)
    spreading = {
        channel.name: dict(channel.access.spreading) for channel in network.channels if channel.access
    }
    for (sender, target), (medium, spec) in hops_of(network).items():
        spec = slowed.get((sender, target), spec)
        if isinstance(medium, Channel):
            factors = spreading.get(medium.name, {})
            hop_spreading = factors.get(sender) or factors.get(target)
            if hop_spreading:
                spec = hop_spreading.spec
            name = medium.name
            transmitter = f"{sender} on {medium.name}"
            pacing_ratio = medium.pacing_ratio
        else:
            name = f"{sender} to {target}"
            pacing_ratio = spec.pacing_ratio
            transmitter = sender if pacing_ratio < 1 else ""
        airtime_s = spec.airtime_s(PACKET_BYTES)
        one_way_s = (spec.delay_ms + spec.jitter_ms) * 1e-3 + airtime_s + spec.silence_s(PACKET_BYTES)
        hop = _Hop(
            spec=spec,
            pacing_ratio=pacing_ratio,
            medium=name,
            transmitter=transmitter,
            airtime_s=airtime_s,
            one_way_s=one_way_s + waits_s.get((target, medium.name), 0.0),
            paging_s=paging_s.get((target, medium.name), 0.0),
        )
        yield (sender, target), hop
