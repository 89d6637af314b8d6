"""Caching: birdhouses serve observations over CoAP, and subscribers fetch them through caches.

Each source is the root of a tree of caches that follows the routes of the healthy network. Every parent,
fallbacks included, is nearer to the source than its child, so requests cannot loop.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import partial
from itertools import islice
from math import ceil

from edge.caching.collector import CollectorConfig
from edge.caching.node import NAME, Caching, CachingConfig
from edge.caching.origin import OriginConfig
from edge.caching.proxy import ProxyConfig
from edge.coap.frames import carries_content
from edge.coap.messages import ENDPOINT, PORT
from edge.coap.model import ModelEndpoint
from edge.coap.uploads import Bounds
from edge.sensor import SensorConfig
from topologies.network.topology import Topology
from topologies.planning.architectures import Deployment
from topologies.planning.architectures.caching_legs import DeviceLegs, Legs
from topologies.planning.experiment import Experiment
from topologies.spec.architectures.caching import CachingOptions
from underlay.errors import InputError
from underlay.plan import Binding, BindingPlan, DevicePlan
from underlay.routes import Router
from underlay.simulation.forwarding import TTL

CLIENT_BUDGET_BYTES = 64_000
"""Cache size of a device that serves no others. It only needs entries for revalidation."""
FRESH_PERIODS = 2.0
FRESH_S_MAX = 10.0
"""Max-Age is two sensor periods, so that one observation may be late. It is capped, because a silent cache
goes unnoticed for that long.
"""
FRESH_RENEWALS = 20
"""Max-Age may span this many off periods or round trips. Otherwise renewals would use all of a duty cycle, or
be open most of the time, during which a notification for the replaced registration is dropped.
"""
SURVEYED_PAIRS_MAX = 25_000
"""Up to this many (device, source) pairs, all parents are computed before the run."""
SIDE_ROUTES_DEVICES_MAX = 500
"""Finding caches on other routes takes a search per source. In larger networks only the sinks do that."""
SUBSCRIPTIONS_MAX = 4_000_000


def deploy(experiment: Experiment) -> Deployment:
    """A node and an endpoint on every source, cache and subscriber."""
    options = experiment.options
    assert isinstance(options, CachingOptions)
    caches = _caches(experiment, options)
    if len(experiment.subscribers) * len(experiment.sources) > SUBSCRIPTIONS_MAX:
        raise InputError(
            f"caching would need more than {SUBSCRIPTIONS_MAX:,} subscriptions",
            key="subscribers",
            hint='use "storage", fewer devices with sensors, or another architecture',
        )
    side_routes = _side_routes(experiment.topology, options.fallbacks)
    router = Router(experiment.topology.network)
    trees = CacheTrees(router, caches, side_routes, options.fallbacks)
    legs = Legs(experiment, options, router, caches)
    parents = {
        device: Parents(trees, device, experiment.sources)
        for device in experiment.topology.roles
        if device in caches or experiment.subscribes(device)
    }
    followed = _followed(experiment, parents)
    budget_bytes = options.budget_bytes or experiment.default_capacity(ProxyConfig({}).budget_bytes)
    log_bytes = options.log_bytes or experiment.default_capacity(OriginConfig({}).log_bytes)
    devices = {}
    for device in experiment.topology.roles:
        sensors = experiment.sources.get(device)
        if not sensors and device not in parents:
            continue
        timings = DeviceLegs(legs, device)
        proxy = ProxyConfig(
            parents=parents.get(device, {}),
            serves=device in caches,
            budget_bytes=budget_bytes if device in caches else CLIENT_BUDGET_BYTES,
            stale_on_error=options.stale_on_error,
            stale_s_max=options.stale_s_max,
            renewal=options.renewal,
            retry_s=options.retry_s / 2,
            timings=timings,
        )
        origin = collector = None
        if sensors:
            max_age_s = _max_age_s(options, sensors, legs.renewal_s(device))
            origin = OriginConfig(max_age_s, log_bytes, durable_log=options.durable_log, timings=timings)
        if experiment.subscribes(device):
            collector = CollectorConfig(
                sources=tuple(parents[device]),
                observe=options.observe,
                deliver_to=experiment.deliver_to(device),
                retry_s=options.retry_s,
                poll_s_min=options.retry_s / 4,
                timings=timings,
                pending_max=options.pending_max,
                pending_bytes=options.pending_bytes,
            )
        config = CachingConfig(proxy=proxy, origin=origin, collector=collector)
        node = experiment.node(partial(Caching, config))
        bounds = _bounds(followed[device], legs.fetches_max, legs.patience_s)
        endpoint = BindingPlan(
            ENDPOINT, partial(ModelEndpoint, NAME, None, bounds), partial(_aiocoap, NAME, bounds), PORT
        )
        devices[device] = DevicePlan(nodes=(node,), bindings=(endpoint,))
    return Deployment(devices, carries_content)


class CacheTrees:
    """Computes the cache trees."""

    def __init__(
        self,
        router: Router,
        caches: frozenset[str],
        side_routes: Mapping[str, Sequence[str]],
        fallbacks: int,
    ) -> None:
        self._parents_max = 1 + fallbacks
        self._caches = caches
        self._router = router
        self._side_routes = side_routes

    def parents(self, device: str, source: str) -> tuple[str, ...]:
        """The devices to ask, in order: the first cache on the route, caches on other routes, `source`.

        A device without side routes falls back on the next caches of its own route.
        """
        first_hop = self._router.next_hop(device, source)
        if first_hop == source or first_hop is None:
            return (source,)
        if device not in self._side_routes:
            return (*islice(self._caches_from(first_hop, source), self._parents_max), source)
        limit = self._cost(device, source)
        nearer = sorted(
            (cost, n) for n in self._side_routes[device] if (cost := self._cost(n, source)) < limit
        )
        found = dict.fromkeys(
            cache
            for neighbour in (first_hop, *(n for _, n in nearer))
            for cache in islice(self._caches_from(neighbour, source), 1)
        )
        return (*list(found)[: self._parents_max], source)

    def _caches_from(self, device: str, source: str) -> Iterator[str]:
        """The caches on the route that starts with `device`, as far as a packet can travel."""
        for _ in range(TTL):
            if device == source:
                return
            if device in self._caches:
                yield device
            device = self._router.next_hop(device, source) or source

    def _cost(self, device: str, source: str) -> int:
        route = self._router.route(device, source)
        assert route is not None, "a topology is connected"
        return route[1]


class Parents(Mapping[str, tuple[str, ...]]):
    """One device's parents by source. They are computed lazily, because most caches serve few sources."""

    def __init__(self, trees: CacheTrees, device: str, sources: Collection[str]) -> None:
        self._trees = trees
        self._device = device
        self._sources = sources
        self._known: dict[str, tuple[str, ...]] = {}

    def __getitem__(self, source: str) -> tuple[str, ...]:
        if source not in self._known:
            if source not in self:
                raise KeyError(source)
            self._known[source] = self._trees.parents(self._device, source)
        return self._known[source]

    def __contains__(self, source: object) -> bool:
        return source != self._device and source in self._sources

    def __iter__(self) -> Iterator[str]:
        return filter(self._device.__ne__, self._sources)

    def __len__(self) -> int:
        return len(self._sources) - (self._device in self._sources)


def _caches(experiment: Experiment, options: CachingOptions) -> frozenset[str]:
    topology = experiment.topology
    birdhouses = topology.birdhouses if options.caches == "all" else ()
    return frozenset((*birdhouses, *topology.relays, topology.hub)) - topology.network.leaves


def _side_routes(topology: Topology, fallbacks: int) -> Mapping[str, Sequence[str]]:
    """The neighbours through which each device looks for fallback caches."""
    leaves = topology.network.leaves
    neighbours = {
        device: [peer for peer in peers if peer not in leaves]
        for device, peers in topology.network.neighbours().items()
    }
    if len(neighbours) <= SIDE_ROUTES_DEVICES_MAX:
        return neighbours
    behind = {*topology.sinks, *topology.storage}
    return {
        sink: [n for n in neighbours[sink] if n not in behind][: 1 + fallbacks] for sink in topology.sinks
    }


def _followed(experiment: Experiment, parents: Mapping[str, Parents]) -> Mapping[str, int]:
    """The number of log subscriptions that each device may serve. For large networks it is an upper bound."""
    topology, sources = experiment.topology, experiment.sources
    if len(topology.roles) * len(sources) > SURVEYED_PAIRS_MAX:
        return {
            device: len(parents) * (len(sources) if len(peers) > 1 else 1)
            for device, peers in topology.network.neighbours().items()
        }
    return Counter(parent for by_source in parents.values() for row in by_source.values() for parent in row)


def _max_age_s(options: CachingOptions, sensors: Sequence[SensorConfig], renewal_s: float) -> dict[str, int]:
    """Max-Age by kind of observation."""
    fresh_s_max = max(FRESH_S_MAX, FRESH_RENEWALS * renewal_s)
    found: dict[str, int] = {}
    for sensor in sensors:
        age_s = options.max_age_s or ceil(min(fresh_s_max, FRESH_PERIODS * sensor.period_s))
        found[sensor.kind] = min(age_s, found.get(sensor.kind, age_s))
    return found


def _bounds(followed: int, fetches_max: int, patience_s: float) -> Bounds:
    """Endpoint limits under which `followed` subscriptions and their fetches fit the unreserved half."""
    usual, of_each = Bounds(), 1 + fetches_max
    return Bounds(
        requests_max=max(usual.requests_max, 2 * of_each * followed),
        # A replaced registration remains until the next notification.
        observations_max=max(usual.observations_max, 4 * followed),
        kept_s=max(usual.kept_s, patience_s),
    )


def _aiocoap(server: str, bounds: Bounds) -> Binding:
    from edge.coap.aiocoap_binding import AiocoapBinding  # only the emulation needs aiocoap

    return AiocoapBinding(server, bounds=bounds)
