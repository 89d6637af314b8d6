"""Derives caching's windows and timeouts from the media of each leg (`edge.caching.timing`).

A leg is the route from a CoAP client to its server, such as from one cache to the next. It can have several
hops. Timings are computed on demand, because a large network uses few of its possible legs.

The ACK timeout follows the leg's round trip and queues (`Legs._tuning`). The times for a failover are
multiples of it, each with a minimum (`Legs._timing`):

- A parent that acknowledges nothing for `PROBE_ACK_TIMEOUTS` timeouts is avoided for as long.
- An observation at a fallback returns to the first parent after a silence of twice the time of avoidance.
  On a quiet workload it returns when Max-Age ends.
- A request that makes no progress for `WAIT_ACK_TIMEOUTS` timeouts goes to the next parent, unless its
  parent may still be fetching blocks (`edge.caching.proxy`).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Container, Iterable, Sequence
from functools import cached_property, lru_cache
from itertools import pairwise
from math import ceil
from typing import NamedTuple

from msgspec.structs import replace

from edge.caching.feeds import server_of
from edge.caching.timing import Timing
from edge.coap.messages import Tuning
from edge.coap.model import EMPTY_ACK_DELAY_S
from edge.coap.packets import BLOCK_BYTES
from edge.sensors.sensor import SensorConfig
from topologies.planning.airtime import peak_bytes
from topologies.planning.experiment import Experiment
from topologies.planning.timing.pace import paces, receive_waits_s
from topologies.spec.architectures.caching import CachingOptions
from underlay.access.transceiver import fitted_radios
from underlay.links.link import LinkSpec
from underlay.network import Channel
from underlay.paths.hops import hops_of
from underlay.paths.routes import Router, routers_of

ACK_TIMEOUT_S_MIN = 0.2
CONTENTION_S_MAX = Tuning().ack_timeout_s
"""The most that contention on a channel adds to the ACK timeout. It is RFC 7252's default timeout."""
PROBE_ACK_TIMEOUTS = 5.0
PROBE_S_MIN = 1.0
WAIT_ACK_TIMEOUTS = 20.0
WAIT_S_MIN = 10.0
AVOID_S_MIN = 5.0
WINDOW_MAX = 32
"""A larger burst can overflow a socket's receive buffer."""
FETCHED_WINDOWS = 4
"""A subscriber asks for this many windows of a birdhouse's parts at once, so that as many hops are busy."""
BULK_WINDOWS = 32
"""The window is widened for observations that would need more windows than this."""
PART_SIZES = (BLOCK_BYTES, 512, 256, 128)
PART_COST_TOLERANCE = 1.1
"""A larger part may cost this factor more airtime, because it needs fewer round trips."""
_REQUEST_BYTES = 100
_BLOCK_BYTES = 1150
"""A packet with a full block, headers included."""
_HEADER_BYTES = 60
_LOOPBACK = Timing(Tuning(ACK_TIMEOUT_S_MIN, nstart=WINDOW_MAX), fetches_max=WINDOW_MAX, in_parts=True)
"""The timing of a subscriber that fetches from a mirror on its own device."""


class _Hop(NamedTuple):
    there: LinkSpec
    back: LinkSpec
    answer_bytes: int
    """The size of the largest packet that carries observations over this hop."""
    turn_s: float = 0.0
    """On a channel, the time in which every other device in range sends one packet."""
    wait_s: float = 0.0
    """How long a request and its answer can wait for idle radios to listen."""
    fragments_collide: bool = False
    """Whether its answers are bursts of frames on a channel with collisions."""
    backlog_s: float = 0.0
    """Under a duty cycle, how long a packet can wait behind those for the sender's other neighbours."""


class Legs:
    """The timing between any client and server of a network."""

    def __init__(
        self, experiment: Experiment, options: CachingOptions, router: Router, caches: Container[str]
    ) -> None:
        self._options = options
        self._router = router
        self._detours = routers_of(experiment.topology.network, experiment.detours)[1:]
        self._caches = caches
        self._devices = experiment.topology.roles
        self._has_urgent = bool(experiment.urgent_kinds)
        self._subscribers = experiment.subscribers
        sensors = (sensor for device_sensors in experiment.sources.values() for sensor in device_sensors)
        largest_bytes = max(map(peak_bytes, sensors), default=0)
        self._bulk_window = largest_bytes // (BULK_WINDOWS * BLOCK_BYTES)
        self._hops = _hops_of(experiment, router)
        self._neighbours = Counter(a for (a, _), hop in self._hops.items() if hop.there.pacing_ratio < 1)
        """By device: the neighbours among which it divides its duty cycle."""
        self._rounds_s: dict[str, float] = {}
        if self._neighbours:
            if experiment.spec.subscribers == "all":
                self._add_backlogs()
            self._rounds_s = self._renewal_rounds_s(experiment)
        self._renewals_s = {self._subscribers[0]: 0.0}
        """Caches `renewal_s` by device, so that each hop towards the subscriber is visited once."""
        self._by_hops: dict[tuple[_Hop, ...], Timing] = {}
        self._between: dict[tuple[str, str], Timing] = {}
        self._towards: dict[str, dict[str, Timing]] = {}
        """Caches `towards` by source and device."""

    @property
    def fetches_max(self) -> int:
        """The most requests that any subscriber has open at once for one birdhouse."""
        window = self._options.window or WINDOW_MAX
        return self._options.fetches_max or FETCHED_WINDOWS * window

    @cached_property
    def patience_s(self) -> float:
        """How long a request may wait for its answer on the slowest hop."""
        return max(self._timing((hop,)).patience_s for hop in self._distinct_hops)

    def between(self, client: str, server: str) -> Timing:
        """The timing of a leg on its slowest route. A client outside the network gets the slowest hop's."""
        if client not in self._devices or client == server:
            return _slowest([self._timing((hop,)) for hop in self._distinct_hops])
        if (client, server) not in self._between:
            paths = (router.path(client, server) for router in (self._router, *self._detours))
            self._between[client, server] = _slowest([self._along(path) for path in paths if path])
        return self._between[client, server]

    def towards(self, device: str, source: str) -> Timing:
        """The slowest leg from one cache to the next on the route from `device` to `source`.

        Every cache on the route needs this value too. So the route is walked once, starting at the source,
        and the result for each cache is remembered.

        Keeping several hops busy gains nothing if they share a channel. Their senders often cannot hear each
        other, and one collision destroys a whole fragmented part. Such a route gets only one window.
        """
        if device == source:
            return _LOOPBACK
        known = self._towards.setdefault(source, {})
        if device not in known:
            path = self._path(device, source)
            # Find the positions on the path at which one leg ends and the next begins.
            ends = [n for n, stop in enumerate(path) if stop in self._caches or stop in (device, source)]
            slowest: Timing | None = None
            colliding_hops = 0
            for start, end in reversed(list(pairwise(ends))):
                client = path[start]
                leg = path[start : end + 1]
                timing = self.between(client, path[end]) if self._detours else self._along(leg)
                slowest = timing if slowest is None else _slowest((timing, slowest))
                known[client] = slowest
                for pair in pairwise(leg):
                    if self._hops[pair].fragments_collide:
                        colliding_hops += 1
                if colliding_hops > 1 and not self._options.fetches_max:
                    known[client] = replace(slowest, fetches_max=slowest.tuning.nstart)
        return known[device]

    def part_bytes(self, source: str) -> int:
        """The part size that suits the worst hop between `source` and any subscriber."""
        if len(self._subscribers) > 1 or self._smallest_part_bytes == BLOCK_BYTES:
            return self._smallest_part_bytes
        route = pairwise(self._path(self._subscribers[0], source))
        return self._part_bytes(self._hops[pair] for pair in route)

    @cached_property
    def _smallest_part_bytes(self) -> int:
        return self._part_bytes(self._distinct_hops)

    def _part_bytes(self, hops: Iterable[_Hop]) -> int:
        sizes = (hop_part_bytes(self._options, hop.there, hop.back) for hop in hops)
        return min(sizes, default=BLOCK_BYTES)

    def renewal_s(self, source: str) -> float:
        """The longest off period or round trip of a hop between `source` and any subscriber."""
        if len(self._subscribers) > 1:
            return self._longest_renewal_s
        # Walk towards the subscriber until a device has a known value, then fill in the values backwards.
        known = self._renewals_s
        route = [source]
        while route[-1] not in known:
            next_hop = self._router.next_hop(route[-1], self._subscribers[0])
            assert next_hop is not None, "a topology is connected"
            route.append(next_hop)
        for a, b in reversed(list(pairwise(route))):
            known[a] = max(known[b], _renewal_s(self._hops[a, b]))
        return known[source]

    def renewal_round_s(self, source: str) -> float:
        """How long a duty cycle on the routes from `source` needs to renew all observations once."""
        return self._rounds_s.get(source, 0.0)

    def _renewal_rounds_s(self, experiment: Experiment) -> dict[str, float]:
        topology = experiment.topology
        awake = [source for source in experiment.sources if source not in experiment.sleep]
        by_source = paces(
            topology.network, awake, topology.sinks, detours=experiment.detours, slowed=experiment.slowed
        )
        turns_s = {name: pace.turn_s for name, pace in by_source.items()}
        if len(self._subscribers) == len(topology.sinks):
            return turns_s
        # Every neighbour of a cache observes every log, and gets an empty ACK and a separate response.
        packets = 2 * max(self._neighbours.values()) * len(awake)
        return dict.fromkeys(awake, packets * max(_off_period_s(hop.there) for hop in self._distinct_hops))

    def _add_backlogs(self) -> None:
        """Add to the hops the time that answers queue at a cache.

        If all birdhouses subscribe, a cache sends each observation to all its neighbours at once.
        Each can have a message and an ACK waiting, as far as the send queue holds them. With only sinks
        there are no such bursts, and a longer timeout would only delay the repair of losses.
        """
        for (a, b), hop in self._hops.items():
            others = max(self._neighbours[a], self._neighbours[b], 1) - 1
            packets = min(2 * others, hop.there.queue_bytes // _REQUEST_BYTES)
            off_period_s = max(_off_period_s(hop.there), _off_period_s(hop.back))
            self._hops[a, b] = hop._replace(backlog_s=packets * off_period_s)

    @cached_property
    def _distinct_hops(self) -> Collection[_Hop]:
        return dict.fromkeys(self._hops.values())

    @cached_property
    def _longest_renewal_s(self) -> float:
        return max(map(_renewal_s, self._distinct_hops))

    def _path(self, start: str, end: str) -> list[str]:
        path = self._router.path(start, end)
        assert path is not None, "a topology is connected"
        return path

    def _along(self, path: Sequence[str]) -> Timing:
        return self._timing(tuple(self._hops[pair] for pair in pairwise(path)))

    def _timing(self, hops: tuple[_Hop, ...]) -> Timing:
        if hops not in self._by_hops:
            tuning = self._tuning(hops)
            probe_s = max(PROBE_S_MIN, PROBE_ACK_TIMEOUTS * tuning.ack_timeout_s)
            avoid_s = max(AVOID_S_MIN, probe_s)
            # A request gets the time for all its repetitions.
            wait_s = WAIT_ACK_TIMEOUTS * tuning.ack_timeout_s * 2 ** max(0, tuning.max_retransmit - 3)
            small_parts = self._smallest_part_bytes < BLOCK_BYTES
            # An urgent reading could not overtake an entry that is fetched whole.
            in_parts = tuning.nstart > 1 or small_parts or bool(self._options.part_bytes) or self._has_urgent
            needs_blocks = all(hop.answer_bytes > _HEADER_BYTES + BLOCK_BYTES for hop in hops)
            self._by_hops[hops] = Timing(
                tuning,
                probe_s=probe_s,
                avoid_s=avoid_s,
                return_s=2 * avoid_s,
                patience_s=max(WAIT_S_MIN, wait_s),
                fetches_max=self._options.fetches_max or FETCHED_WINDOWS * tuning.nstart,
                in_parts=in_parts,
                blockwise=needs_blocks and not in_parts,
            )
        return self._by_hops[hops]

    def _tuning(self, hops: Sequence[_Hop]) -> Tuning:
        """The transmission parameters of a leg.

        A timeout that fires while a message still waits in a queue adds load where there is too much already.
        So it covers the round trip, the wait for a piggybacked response, the rest of the sender's window, and
        on a shared channel the windows of the other devices in range. See also `_add_backlogs`.
        """
        options = self._options
        media = [spec for hop in hops for spec in (hop.there, hop.back)]
        block_bytes = _BLOCK_BYTES - BLOCK_BYTES + self._part_bytes(hops)
        hops = [hop._replace(answer_bytes=min(hop.answer_bytes, block_bytes)) for hop in hops]
        round_trip_s = sum(self._round_trip_s(hop, block_bytes) for hop in hops)
        block_s = _spacing_s(media, block_bytes)
        # This many blocks keep the slowest medium busy for one round trip.
        in_flight = ceil(round_trip_s / block_s) if block_s else WINDOW_MAX
        if block_s and not any(hop.fragments_collide for hop in hops):
            # A cache holds back its ACK while it fetches the part, and the request stays in the window.
            # Covering that wait lengthens the queues and the timeout, so it pays only for long transfers.
            with_wait = ceil((round_trip_s + EMPTY_ACK_DELAY_S) / block_s)
            in_flight = max(in_flight, min(with_wait, self._bulk_window))
        # The default window fills at most half of the smallest send queue.
        queue_blocks = min(medium.queue_bytes for medium in media) // (2 * block_bytes)
        window = options.window or max(1, min(in_flight, queue_blocks, WINDOW_MAX))
        contention_s = min(window * max(hop.turn_s for hop in hops), CONTENTION_S_MAX)
        queue_s = (window - 1) * _spacing_s(media, min(hop.answer_bytes for hop in hops)) + contention_s
        queue_s += sum(hop.wait_s + hop.backlog_s for hop in hops)
        default_timeout_s = max(ACK_TIMEOUT_S_MIN, EMPTY_ACK_DELAY_S + 1.5 * round_trip_s + queue_s)
        return Tuning(
            ack_timeout_s=options.ack_timeout_s or default_timeout_s,
            max_retransmit=options.max_retransmit,
            confirm_interval_s=options.confirm_interval_s,
            nstart=window,
        )

    def _round_trip_s(self, hop: _Hop, block_bytes: int) -> float:
        """The time for a request and a full block, without queueing.

        The request's off period includes the silences between its own frames. The server's earlier off period
        passes at the same time, so it is not added to the silences within a long answer.
        """
        there = hop.there
        back = hop.back
        flights_s = (there.delay_ms + there.jitter_ms + back.delay_ms + back.jitter_ms) * 1e-3
        silences_s = _off_period_s(there) + max(_off_period_s(back), back.silence_s(hop.answer_bytes))
        return flights_s + silences_s + there.airtime_s(_REQUEST_BYTES) + back.airtime_s(block_bytes)


class DeviceLegs(NamedTuple):
    """The `Timings` of one device."""

    legs: Legs
    device: str

    def of_parent(self, parent: str) -> Timing:
        if parent == self.device:
            return _LOOPBACK
        return self.legs.between(self.device, parent)

    def of_client(self, client: str) -> Timing:
        return self.legs.between(client, self.device)

    def of_source(self, source: str) -> Timing:
        return self.legs.towards(self.device, server_of(source))


def hop_part_bytes(options: CachingOptions, there: LinkSpec, back: LinkSpec) -> int:
    """The part size for one hop, on which requests go `there`."""
    if options.part_bytes:
        return options.part_bytes
    if options.window == 1:  # plain CoAP
        return BLOCK_BYTES
    return _best_part_bytes(there, back)


def _hops_of(experiment: Experiment, router: Router) -> dict[tuple[str, str], _Hop]:
    """Describe both directions between all neighbours, on the medium for which timers are planned."""
    carried_bytes = _answer_bytes(experiment, router)
    largest_bytes = max(map(_answer_bytes_of, experiment.sources.values()), default=0)
    waits_s = _waits_s(experiment)
    network = experiment.topology.planned
    on_channel: dict[str, _Hop] = {}
    for channel in network.channels:
        directions = [*channel.pairs, *((b, a) for a, b in channel.pairs)]
        sizes = [carried_bytes[direction] for direction in directions if direction in carried_bytes]
        size_bytes = max(sizes, default=largest_bytes)
        hop = _Hop(channel.spec, channel.spec, size_bytes, _turn_s(channel, size_bytes))
        if channel.access and channel.spec.pacing_ratio == 1:
            hop = hop._replace(fragments_collide=channel.spec.fragments(size_bytes) > 2)
        on_channel[channel.name] = hop
    hops: dict[tuple[str, str], _Hop] = {}
    for (a, b), (medium, spec) in hops_of(network).items():
        if isinstance(medium, Channel):
            hop = on_channel[medium.name]
        else:
            there_bytes = carried_bytes.get((medium.a, medium.b))
            size_bytes = there_bytes or carried_bytes.get((medium.b, medium.a)) or largest_bytes
            hop = _Hop(spec, medium.spec_from(b), size_bytes)
        if (a, b) in experiment.slowed:
            hop = hop._replace(there=experiment.slowed[a, b], back=experiment.slowed[b, a])
        wait_s = waits_s.get((a, medium.name), 0.0) + waits_s.get((b, medium.name), 0.0)
        hops[a, b] = hop._replace(wait_s=wait_s) if wait_s else hop
    return hops


def _waits_s(experiment: Experiment) -> dict[tuple[str, str], float]:
    """How long a packet waits until its receiver listens.

    By device and medium. A cellular modem needs no paging on a busy workload, or on a sleeper.
    """
    network = experiment.topology.network
    busy = experiment.idle_scale() is None
    if busy and not network.sleepers:
        return {}
    waits_s = receive_waits_s(network)
    for device, fitted in fitted_radios(network):
        needs_no_paging = busy or device.sleep
        if fitted.radio.tail_s and needs_no_paging:
            waits_s |= {(device.name, medium): 0.0 for medium in fitted.media}
    return waits_s


def _answer_bytes(experiment: Experiment, router: Router) -> dict[tuple[str, str], int]:
    """The largest answer on each hop of the routes to the subscriber. Empty with several subscribers."""
    sizes = {source: _answer_bytes_of(sensors) for source, sensors in experiment.sources.items()}
    largest_bytes: dict[tuple[str, str], int] = {}
    if len(experiment.subscribers) == 1:
        # The largest sources come first, so a walk can stop at the first hop that already has a size.
        for source in sorted(sizes, key=lambda name: -sizes[name]):
            here = source
            while True:
                next_hop = router.next_hop(here, experiment.subscribers[0])
                if not next_hop or (here, next_hop) in largest_bytes:
                    break
                largest_bytes[here, next_hop] = sizes[source]
                here = next_hop
    return largest_bytes


def _answer_bytes_of(sensors: Iterable[SensorConfig]) -> int:
    sizes = map(peak_bytes, sensors)
    return min(_HEADER_BYTES + max(sizes, default=0), _BLOCK_BYTES)


@lru_cache(1024)
def _best_part_bytes(there: LinkSpec, back: LinkSpec) -> int:
    """The largest part size with nearly the least airtime per delivered byte, including its request.

    Small parts are mostly headers. A large part is lost with any one of its fragments. A loss counts twice,
    because it costs a timeout as well as the repetition.
    """

    def cost(part_bytes: int) -> float:
        answer_bytes = part_bytes + _HEADER_BYTES
        on_air_bytes = there.bytes_on_air(_HEADER_BYTES) + back.bytes_on_air(answer_bytes)
        return on_air_bytes / (part_bytes * max(back.arrival_ratio(answer_bytes), 1e-9) ** 2)

    least = min(map(cost, PART_SIZES))
    return next(size for size in PART_SIZES if cost(size) <= PART_COST_TOLERANCE * least)


def _slowest(timings: Sequence[Timing]) -> Timing:
    """The timing with the longest timeout. In a tie, the widest window marks the longest round trip."""
    return max(timings, key=lambda timing: (timing.tuning.ack_timeout_s, timing.tuning.nstart))


def _spacing_s(media: Sequence[LinkSpec], size_bytes: int) -> float:
    """The time from one packet to the next on the slowest medium."""
    return max(medium.airtime_s(size_bytes) / medium.pacing_ratio for medium in media)


def _turn_s(channel: Channel, size_bytes: int) -> float:
    """The time in which every other device in range of the busiest receiver sends one packet."""
    in_range = Counter(device for pair in channel.pairs_in_range for device in pair)
    return (max(in_range.values(), default=1) - 1) * channel.spec.airtime_s(size_bytes)


def _renewal_s(hop: _Hop) -> float:
    return max(
        _off_period_s(hop.there), _off_period_s(hop.back), 1e-3 * (hop.there.delay_ms + hop.back.delay_ms)
    )


def _off_period_s(spec: LinkSpec) -> float:
    """How long the duty cycle silences a sender after a small message."""
    return spec.airtime_s(_REQUEST_BYTES) * (1.0 / spec.pacing_ratio - 1.0)
