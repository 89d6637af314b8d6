"""Caching: birdhouses serve observations over CoAP, and subscribers fetch them through caches.

Each source is the root of a tree of caches that follows the routes of the healthy network. Every parent,
fallbacks included, is nearer to the source than its child, so requests cannot loop. A sleeping source
pushes to a mirror, which is then the root.

A *feed* names one log of observations (`edge.caching.feeds`). A *mirror* is an awake device that serves such
a log for a sleeping one. A *leg* is the route from a CoAP client to its server (`caching_legs`).
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import partial
from itertools import islice

from edge.caching.announcer import AnnouncerConfig
from edge.caching.collector import CollectorConfig
from edge.caching.feeds import mirrored, server_of, source_of
from edge.caching.node import NAME, POSTED, Caching, CachingConfig
from edge.caching.origin import OriginConfig
from edge.caching.proxy import ProxyConfig
from edge.caching.sleeper import Sleeper, SleeperConfig
from edge.coap.frames import carries_content
from edge.coap.messages import ENDPOINT, PORT
from edge.coap.model import ModelEndpoint
from edge.coap.uploads import Bounds
from edge.viewers.caching import CachingViewers
from topologies.network.nat import Barriers
from topologies.network.topology import Topology
from topologies.planning.architectures import Deployment
from topologies.planning.architectures.caching_feeds import Feed, feeds_of
from topologies.planning.architectures.caching_legs import DeviceLegs, Legs
from topologies.planning.experiment import Experiment
from topologies.planning.urgent import check_one_part
from topologies.spec.architectures.caching import CachingOptions
from underlay.errors import InputError
from underlay.network import TTL
from underlay.paths.routes import Router
from underlay.plan import Binding, BindingPlan, DevicePlan, NodePlan

CLIENT_BUDGET_BYTES = 64_000
"""Cache size of a device that serves no others. It only needs entries for revalidation."""
SURVEYED_PAIRS_MAX = 25_000
"""Up to this many (device, source) pairs, all parents are computed before the run."""
SIDE_ROUTES_DEVICES_MAX = 500
"""Finding caches on other routes takes a search per source. In larger networks only the sinks do that."""
SUBSCRIPTIONS_MAX = 4_000_000


def deploy(experiment: Experiment) -> Deployment:
    """A node and an endpoint on every source, cache and subscriber."""
    options = experiment.options
    assert isinstance(options, CachingOptions)
    if len(experiment.subscribers) * len(experiment.sources) > SUBSCRIPTIONS_MAX:
        raise InputError(
            f"caching would need more than {SUBSCRIPTIONS_MAX:,} subscriptions",
            key="subscribers",
            hint='use "storage", fewer devices with sensors, or another architecture',
        )
    planner = Planner(experiment, options)
    devices = {
        device: planner.plan(device)
        for device in experiment.topology.roles
        if device in experiment.sources or device in planner.parents or device in experiment.requests
    }
    return Deployment(devices, carries_content)


class Planner:
    """Configures the roles of each device."""

    def __init__(self, experiment: Experiment, options: CachingOptions) -> None:
        self._experiment = experiment
        self._options = options
        topology = experiment.topology
        caches = _caches(experiment, options)
        # A sink keeps what it collects for its own viewers, but is no parent in the trees.
        self._caches = caches.union(sink for sink in topology.sinks if sink in experiment.requests)
        router = Router(topology.network)
        trees = CacheTrees(router, caches, _side_routes(topology, options.fallbacks), options.fallbacks)
        self._legs = Legs(experiment, options, router, caches)
        barriers = Barriers(topology.network)

        def is_behind_nat(device: str) -> bool:
            return barriers.between(topology.sink, device) is not None

        # The sink cannot fetch from a mirror behind NAT. That still serves as a fallback, which announces.
        self._mirrors = {
            name: tuple(sorted(trees.mirrors(name, topology.sinks), key=is_behind_nat))
            for name in experiment.sources
            if name in experiment.sleep
        }
        self._aliases = {name: mirrored(name, mirrors[0]) for name, mirrors in self._mirrors.items()}
        self.feeds = feeds_of(experiment, options, self._legs, self._mirrors)
        self._quiet = frozenset(name for name in self.feeds if experiment.idle_scale(source_of(name)))
        self._feeds_by_server: defaultdict[str, dict[str, Feed]] = defaultdict(dict)
        for name, feed in self.feeds.items():
            self._feeds_by_server[server_of(name)][name] = feed
        self.parents = {
            device: Parents(trees, device, self.feeds)
            for device in topology.roles
            if device in caches or experiment.subscribes(device)
        }
        self._viewer_parents = {device: self._nearest(trees, device) for device in experiment.requests}
        self._viewer_counts = Counter(
            parent
            for by_feed in self._viewer_parents.values()
            for parents in by_feed.values()
            for parent in parents
        )
        self._subscription_counts = _subscription_counts(topology, self.feeds, self.parents)
        self._budget_bytes = options.budget_bytes or experiment.default_capacity(ProxyConfig({}).budget_bytes)

    def plan(self, device: str) -> DevicePlan:
        timings = DeviceLegs(self._legs, device)
        if device in self._mirrors:
            node = self._sleeper(device, timings)
        else:
            node = self._awake(device, timings)
        bounds = _bounds(
            self._subscription_counts[device] + self._viewer_counts[device],
            self._legs,
            quiet=bool(self._quiet or self._mirrors),
        )
        model = partial(ModelEndpoint, NAME, POSTED, bounds)
        padded = self._experiment.pads_messages
        real = partial(_aiocoap, NAME, bounds, padded=padded)
        nodes = [node]
        if device in self._viewer_parents:
            nodes.append(self._viewers(device, timings))
        return DevicePlan(nodes=tuple(nodes), bindings=(BindingPlan(ENDPOINT, model, real, PORT, padded),))

    def _nearest(self, trees: CacheTrees, device: str) -> dict[str, tuple[str, ...]]:
        """The caches that a device's viewers ask, by feed."""
        if device in self._caches:
            return dict.fromkeys(self.feeds, (device,))
        return {feed: trees.parents(device, server_of(feed)) for feed in self.feeds}

    def _viewers(self, device: str, timings: DeviceLegs) -> NodePlan:
        feeds: dict[str, list[str]] = {}
        for feed in self.feeds:
            feeds.setdefault(source_of(feed), []).append(feed)
        proxy = ProxyConfig(self._viewer_parents[device], serves=False, budget_bytes=0, timings=timings)
        return self._experiment.viewers_node(device, CachingViewers, feeds, proxy)

    def _gaps_s(self, source: str) -> dict[str, float]:
        """The shortest time between two observations of each kind. Empty if the spec sets Max-Age."""
        if self._options.max_age_s:
            return {}
        gaps_s: dict[str, float] = {}
        for sensor in self._experiment.sources[source]:
            at_any_time = sensor.is_random or sensor.kind in gaps_s
            gaps_s[sensor.kind] = 0.0 if at_any_time else sensor.period_s - sensor.jitter_s
        return gaps_s

    def _sleeper(self, device: str, timings: DeviceLegs) -> NodePlan:
        options = self._options
        timeout_s = self._experiment.sleep[device].timeout_s
        queue_bytes = self._experiment.queue_bytes(device)
        check_one_part(self._experiment, device, self._legs.part_bytes(device))
        config = SleeperConfig(
            mirrors=self._mirrors[device],
            timings=timings,
            queue_bytes=queue_bytes,
            durable_log=options.durable_log,
            retry_s=options.retry_s,
            timeout_s=timeout_s,
            part_bytes=self._legs.part_bytes(device),
            urgent_kinds=self._experiment.urgent_kinds,
        )
        return self._experiment.sleeping_node(device, partial(Sleeper, config))

    def _awake(self, device: str, timings: DeviceLegs) -> NodePlan:
        options = self._options
        is_cache = device in self._caches
        budget_bytes = self._budget_bytes if is_cache else CLIENT_BUDGET_BYTES
        proxy = ProxyConfig(
            parents=self.parents.get(device, {}),
            serves=is_cache,
            budget_bytes=budget_bytes,
            stale_on_error=options.stale_on_error,
            stale_s_max=options.stale_s_max,
            renewal=options.renewal,
            retry_s=options.retry_s / 2,
            timings=timings,
            quiet=self._quiet,
        )
        logs = {
            name: OriginConfig(
                feed.max_age_s,
                self._experiment.queue_bytes(source_of(name)),
                durable_log=options.durable_log or name != device,
                timings=timings,
                head_max_age_s=feed.head_max_age_s,
                gaps_s=self._gaps_s(source_of(name)),
                part_bytes=self._legs.part_bytes(server_of(name)),
                urgent_kinds=self._experiment.urgent_kinds,
            )
            for name, feed in self._feeds_by_server[device].items()
        }
        origin = logs.pop(device, None)  # The remaining logs are those that it mirrors for sleepers.
        collector = None
        if self._experiment.subscribes(device):
            collector = self._collector(device, timings)
        config = CachingConfig(
            proxy=proxy,
            origin=origin,
            collector=collector,
            mirrors=logs,
            announcer=self._announcer(device, timings),
            aliases=self._aliases,
        )
        return self._experiment.node(partial(Caching, config))

    def _announcer(self, device: str, timings: DeviceLegs) -> AnnouncerConfig | None:
        feeds = self._feeds_by_server[device].items()
        delays_s = {name: feed.announce_after_s for name, feed in feeds if feed.announce_after_s is not None}
        if not delays_s:
            return None
        sinks = self._experiment.topology.sinks
        deadline_s = self._experiment.spec.deadlines.longest_s
        return AnnouncerConfig(sinks, delays_s, timings, self._options.retry_s, deadline_s)

    def _collector(self, device: str, timings: DeviceLegs) -> CollectorConfig:
        options = self._options
        deadline_s = self._experiment.spec.deadlines.longest_s
        announced = {name: feed for name, feed in self.feeds.items() if feed.announce_after_s is not None}
        return CollectorConfig(
            sources=tuple(self.parents[device]),
            observe=options.observe,
            deliver_to=self._experiment.deliver_to(device),
            retry_s=options.retry_s,
            poll_s_min=options.retry_s / 4,
            timings=timings,
            pending_max=options.pending_max,
            pending_bytes=options.pending_bytes,
            announced={name: feed.head_max_age_s or deadline_s for name, feed in announced.items()},
            standby=frozenset(name for name, feed in announced.items() if feed.standby),
            deadline_s=deadline_s,
            urgent_kinds=self._experiment.urgent_kinds,
        )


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
        if device == source:
            return (source,)
        first_hop = self._router.next_hop(device, source)
        if first_hop == source or first_hop is None:
            return (source,)
        if device not in self._side_routes:
            return (*islice(self._caches_from(first_hop, source), self._parents_max), source)
        limit = self._cost(device, source)
        # Only neighbours that are nearer to the source qualify, so requests cannot loop.
        costs = [(self._cost(neighbour, source), neighbour) for neighbour in self._side_routes[device]]
        nearer_neighbours = [neighbour for cost, neighbour in sorted(costs) if cost < limit]
        caches = self._first_caches([first_hop, *nearer_neighbours], source)
        return (*self._preferred(caches), source)

    def mirrors(self, sleeper: str, sinks: Sequence[str]) -> tuple[str, ...]:
        """List the devices to which a sleeper pushes its observations, in order of preference.

        The order is: the first cache on the route to the nearest sink, the first cache behind each other
        neighbour, the later caches on the route, and the sinks. If the route has no cache, the nearest sink
        comes first.
        """
        sink, *other_sinks = sorted(sinks, key=partial(self._cost, sleeper))
        on_route = list(islice(self._caches_from(sleeper, sink), self._parents_max))
        neighbours = sorted(
            self._side_routes.get(sleeper, ()),
            key=lambda neighbour: (self._cost(sleeper, neighbour) + self._cost(neighbour, sink), neighbour),
        )
        side_caches = self._first_caches(neighbours, sink)
        if not on_route:
            return (sink, *self._preferred(side_caches), *other_sinks)
        first_cache, *later_caches = on_route
        caches = self._preferred([first_cache, *side_caches, *later_caches])
        return (*caches, sink, *other_sinks)

    def _preferred(self, caches: Sequence[str]) -> list[str]:
        """The first distinct caches, as many as a device may have parents."""
        distinct_caches = list(dict.fromkeys(caches))
        return distinct_caches[: self._parents_max]

    def _first_caches(self, neighbours: Sequence[str], source: str) -> list[str]:
        """The first cache on each neighbour's route to `source`, for the routes that have one."""
        caches: list[str] = []
        for neighbour in neighbours:
            caches.extend(islice(self._caches_from(neighbour, source), 1))
        return caches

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
        _, cost, _ = route
        return cost


class Parents(Mapping[str, tuple[str, ...]]):
    """One device's parents by feed. They are computed lazily, because most caches serve few sources."""

    def __init__(self, trees: CacheTrees, device: str, sources: Collection[str]) -> None:
        self._trees = trees
        self._device = device
        self._sources = sources
        self._known: dict[str, tuple[str, ...]] = {}

    def __getitem__(self, source: str) -> tuple[str, ...]:
        if source not in self._known:
            if source not in self:
                raise KeyError(source)
            self._known[source] = self._trees.parents(self._device, server_of(source))
        return self._known[source]

    def __contains__(self, source: object) -> bool:
        return source != self._device and source in self._sources

    def __iter__(self) -> Iterator[str]:
        return (source for source in self._sources if source != self._device)

    def __len__(self) -> int:
        if self._device in self._sources:
            return len(self._sources) - 1
        return len(self._sources)


def _caches(experiment: Experiment, options: CachingOptions) -> frozenset[str]:
    topology = experiment.topology
    birdhouses = topology.birdhouses if options.caches == "all" else ()
    return frozenset((*birdhouses, *topology.relays, topology.hub)) - topology.network.leaves


def _side_routes(topology: Topology, fallbacks: int) -> Mapping[str, Sequence[str]]:
    """The neighbours through which each device looks for fallback caches."""
    leaves = topology.network.leaves
    neighbours: dict[str, list[str]] = {}
    for device, peers in topology.network.neighbours().items():
        neighbours[device] = [peer for peer in peers if peer not in leaves]
    if len(neighbours) <= SIDE_ROUTES_DEVICES_MAX:
        return neighbours
    servers = {*topology.sinks, *topology.storage}
    by_sink: dict[str, list[str]] = {}
    for sink in topology.sinks:
        towards_sources = [peer for peer in neighbours[sink] if peer not in servers]
        by_sink[sink] = towards_sources[: 1 + fallbacks]
    return by_sink


def _subscription_counts(
    topology: Topology, sources: Collection[str], parents: Mapping[str, Parents]
) -> Mapping[str, int]:
    """The number of log subscriptions that each device may serve. For large networks it is an upper bound."""
    if len(topology.roles) * len(sources) > SURVEYED_PAIRS_MAX:
        upper_bounds: dict[str, int] = {}
        for device, peers in topology.network.neighbours().items():
            served_logs = len(sources) if len(peers) > 1 else 1
            upper_bounds[device] = len(parents) * served_logs
        return upper_bounds
    subscriptions = Counter[str]()
    for by_source in parents.values():
        for parent_names in by_source.values():
            subscriptions.update(parent_names)
    return subscriptions


def _bounds(followed: int, legs: Legs, quiet: bool) -> Bounds:
    """Size an endpoint's limits so that `followed` subscriptions and fetches fit in its unreserved half."""
    defaults = Bounds()
    requests_per_log = 1 + legs.fetches_max
    return Bounds(
        requests_max=max(defaults.requests_max, 2 * requests_per_log * followed),
        # A replaced registration remains until the next notification.
        observations_max=max(defaults.observations_max, 4 * followed),
        kept_s=max(defaults.kept_s, legs.patience_s),
        replaces_observations=quiet,
    )


def _aiocoap(server: str, bounds: Bounds, *, padded: bool) -> Binding:
    from edge.coap.aiocoap_binding import AiocoapBinding  # only the emulation needs aiocoap

    return AiocoapBinding(server, resources=POSTED, bounds=bounds, padded=padded)
