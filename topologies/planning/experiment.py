"""An experiment: one architecture of a spec, with its network and faults.

The spec says what the user wrote. An `Experiment` says what follows from it on this network: which devices
have sensors, which subscribe, which sleep, and how large their queues are. `building` creates it, and the
rest of this package asks it these questions while placing nodes.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import cached_property, partial
from math import ceil
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec
from msgspec.structs import replace

from edge.dissemination import Placement
from edge.offload.protocol import WorkRoute
from edge.queues.device_queue import QUEUE_BYTES
from edge.sensors.sensor import SensorConfig
from edge.sleeping.cycle import DutyCycle, SleepConfig, SleepingNode
from edge.uplinks.codec import FIXED_HEADER_BYTES
from edge.uplinks.frames import typical_value_bytes
from edge.viewers.node import NAME as VIEWERS
from edge.viewers.node import Request
from gateway.delivery.routing.config import Routing
from gateway.ingest.share import NODE as SHARE
from gateway.messages import NODE as GATEWAY
from kv.node_names import CLIENTS, OPERATOR
from topologies.faults.timeline import timeline
from topologies.faults.victims import crashing
from topologies.network.topology import Topology
from topologies.planning.airtime import HEADER_BYTES
from topologies.planning.brokers import brokers_of
from topologies.planning.gateways import gateways_of
from topologies.planning.sensing.logs import burst_bytes
from topologies.planning.sensing.replays import Replay
from topologies.planning.sensing.sensors import sensors_of
from topologies.planning.timing.crystals import Crystals, in_step_with_timer
from topologies.planning.timing.degrades import slowed_hops
from topologies.planning.timing.detours import detours_of
from topologies.planning.timing.idle import IdleScale, idle_scale_of
from topologies.planning.timing.sleep import sleep_configs
from topologies.planning.viewers import requests_of
from topologies.planning.workers import work_routes_of
from topologies.protocols.source import ProtocolSource
from topologies.schedule import PlacedClients
from topologies.spec.architectures import Options
from topologies.spec.architectures.program import PROGRAM
from topologies.spec.architectures.star import StarOptions
from topologies.spec.model import Spec
from topologies.spec.options import ARCHITECTURES, QUEUE_OPTIONS, OffloadOptions, UnconfirmedOptions
from topologies.spec.profiles import device_profile
from topologies.spec.sensor_logs import Log, with_log_sizes
from topologies.spec.sun import sun_of
from topologies.spec.tables.protocols import PROTOCOL
from topologies.spec.urgent import urgent_kinds
from underlay.faults import TimedFault
from underlay.faults.verb import Pair
from underlay.links.spec import LinkSpec
from underlay.network import Detour, Device
from underlay.node import Node
from underlay.paths.routes import Router
from underlay.plan import FIRST_PORT, NodePlan
from underlay.power.sun import Sun

if TYPE_CHECKING:
    from gateway.mapreduce.model.job import JobSource
    from topologies.planning.store import ChangingTier
    from topologies.planning.timing.storage_timing import StorageTiming

SENSORS = "sensors"
SINK = "sink"
TRAFFIC = "traffic"
_RELEASED_NODES = (
    *(SENSORS, SINK, TRAFFIC, "star", "caching", "gossip", "unconfirmed"),
    *(GATEWAY, PROGRAM, PROTOCOL, CLIENTS, OPERATOR, VIEWERS),
)
"""They keep their ports, by which stored captures are decoded."""
_NODES = dict.fromkeys((*_RELEASED_NODES, *ARCHITECTURES))
PORTS = {name: FIRST_PORT + n for n, name in enumerate(_NODES)}
"""The port of each node. The storage tier assigns its own (`kv.tiers`)."""
SHARDS_PER_GATEWAY = 2
_BUFFER_FACTORS = {"small": 1, "large": 4, "huge": 8}
_USUAL_PAYLOAD_BYTES_MAX = 1024 * 1024


class Experiment(msgspec.Struct, frozen=True, dict=True):
    """One architecture of a spec, on its network."""

    spec: Spec
    name: str
    """The variant's name, such as `caching-relays`."""
    architecture: str
    """The architecture of that variant, such as `caching`."""
    options: Options
    topology: Topology
    faults: tuple[TimedFault, ...]
    jobs: tuple[tuple[float, JobSource], ...] = ()
    """Submission times and jobs."""
    unending: bool = False
    """Whether the network stays up: sensors never stop, and nothing is read back."""
    resumed_sources: Mapping[str, tuple[SensorConfig, ...]] | None = None
    """Replaces the spec's sensors in a network that resumes from saved data, or to vary their phases."""
    replays: Mapping[int, Replay] = {}
    """The files of the spec's sensors, by the sensor's position."""
    logs: Mapping[int, Log] = {}
    """Likewise for the sensors with `trigger = "file"`."""
    protocol: ProtocolSource | None = None
    """The user's protocol, if the architecture is one."""
    folder: Path = Path()
    """The spec's folder."""
    drains_batteries: bool = True
    """False in a study that decides by itself when the stated batteries are empty."""
    former_standby: str | None = None
    """Where a network that resumes from saved data had its standby broker."""
    stored_work_routes: Mapping[str, tuple[str, str]] = {}
    """The `work_routes` of a stored run that is simulated again. Its release may have chosen others."""
    stated_duration_s: float | None = None
    """The user's `duration_s`, if `spec` goes on beyond it for a job."""
    title: str = ""
    """What reports call the experiment. Empty for the spec's `name`."""
    sweep_interval_s: float = 0.0
    """Lengthens the pause between the sweeps of retention; see `GatewayConfig`."""

    def without_overtime(self, spec: Spec) -> Spec:
        """Restore the user's times in a copy of `self.spec` that will be read and built again."""
        if self.stated_duration_s is None:
            return spec
        return replace(spec, duration_s=self.stated_duration_s, cooldown_s=None)

    @cached_property
    def brokers(self) -> tuple[str, ...]:
        """The devices with the star's brokers, the preferred one first. Empty in other architectures."""
        if not isinstance(self.options, StarOptions):
            return ()
        return brokers_of(self.options, self.topology, self.former_standby)

    @cached_property
    def work_routes(self) -> dict[str, WorkRoute]:
        """By source, where `offload` works and where its results go. Empty in other architectures."""
        if not isinstance(self.options, OffloadOptions):
            return {}
        if self.stored_work_routes:
            return {name: WorkRoute(*route) for name, route in self.stored_work_routes.items()}
        table = f"variant.{self.name}.options" if self.name in self.spec.variant else self.architecture
        return work_routes_of(self.options, self.spec, self.topology, self.sources, table)

    @cached_property
    def subscribers(self) -> tuple[str, ...]:
        """Devices that must get every observation."""
        if self.spec.subscribers == "all":
            return (*self.topology.birdhouses, *self.topology.sinks)
        return self.topology.sinks

    def subscribes(self, device: str) -> bool:
        """Whether `device` must get every observation."""
        role = self.topology.roles[device]
        if role == "birdhouse":
            return self.spec.subscribers == "all"
        return role == "sink"

    @cached_property
    def next_hops(self) -> Mapping[str, str]:
        """Each device's next hop towards the sink, if it has one."""
        router = Router(self.topology.network)
        hops = {name: router.next_hop(name, self.topology.sink) for name in self.topology.roles}
        return {name: hop for name, hop in hops.items() if hop}

    @cached_property
    def detours(self) -> tuple[Detour, ...]:
        """The failures after which traffic uses a slower backup link."""
        return detours_of(self.spec, self.topology, self.faults, self.sources, unending=self.unending)

    @cached_property
    def slowed(self) -> dict[Pair, LinkSpec]:
        """The hops whose timers must suit a `degrade`."""
        return slowed_hops(self.spec, self.topology, self.faults, self.sources)

    @cached_property
    def sources(self) -> dict[str, tuple[SensorConfig, ...]]:
        """The sensors of every device that has any."""
        if self.resumed_sources is not None:
            return dict(self.resumed_sources)
        offsets_s = {device.name: device.clock.offset_s for device in self.topology.network.devices}
        drifts_ppm = {device.name: device.clock.drift_ppm for device in self.topology.network.devices}
        read_together = list(offsets_s) if self.shares_frames else self.topology.network.sleepers
        sources = sensors_of(
            self.spec,
            self.topology,
            self.replays,
            offsets_s,
            self.unending,
            self.sun,
            read_together,
            drifts_ppm,
            self.logs,
        )
        crystals = Crystals(self.spec, self.topology.planned, sources)
        sources = {device: crystals.sensors(device, sensors) for device, sensors in sources.items()}
        if self.shares_frames:
            sources = {device: tuple(map(in_step_with_timer, sensors)) for device, sensors in sources.items()}
        return sources

    @cached_property
    def urgent_kinds(self) -> frozenset[str]:
        """The kinds that overtake pictures."""
        return urgent_kinds(self.spec)

    @property
    def shares_frames(self) -> bool:
        """Whether the values that a device takes at one moment travel in one frame."""
        return self.architecture == "unconfirmed"

    @cached_property
    def value_bytes(self) -> dict[str, list[int | None]]:
        """For each sensor in `sources`, the typical size of a value in a frame. None if it is unknown."""
        return {
            device: [typical_value_bytes(sensor, device) for sensor in sensors]
            for device, sensors in self.sources.items()
        }

    @property
    def sun(self) -> Sun:
        return sun_of(self.spec, self.topology.placement.latitude)

    @cached_property
    def sleep(self) -> dict[str, SleepConfig]:
        """The devices that sleep."""
        crystals = Crystals(self.spec, self.topology.planned, self.sources)
        # The route to the sink covers a broker on the hub, but one elsewhere may be slower to reach.
        servers = [broker for broker in self.brokers[:1] if broker != self.topology.hub]
        servers += sorted({end for name, route in self.work_routes.items() for end in route if end != name})
        configs = sleep_configs(self.topology, self.sources, servers, self.detours, self.slowed)
        return {
            device: replace(crystals.sleep(device, config), urgent_kinds=self.urgent_kinds)
            for device, config in configs.items()
        }

    def placement(self, device: str, roles: Mapping[str, str], neighbours: tuple[str, ...]) -> Placement:
        """What a `Dissemination` on `device` knows. `roles` are those of the devices that run it."""
        return Placement(
            node=self.architecture,
            roles=roles,
            neighbours=tuple(name for name in neighbours if name not in self.sleep),
            sinks=self.topology.sinks,
            subscribers=self.subscribers,
            subscribes=self.subscribes(device),
            deliver_to=self.deliver_to(device),
            forwards=device not in self._leaves,
            sleeps=device in self.sleep,
            sleepers=self._sleepers,
        )

    @cached_property
    def _sleepers(self) -> frozenset[str]:
        return frozenset(self.sleep)

    @cached_property
    def _leaves(self) -> frozenset[str]:
        return self.topology.network.leaves

    def queue_bytes(self, device: str) -> int:
        """The capacity of a device's queue: from the architecture's option, the device, or the default."""
        option = QUEUE_OPTIONS.get(self.architecture)
        if option and getattr(self.options, option):
            return int(getattr(self.options, option))
        return self._device_queues[device]

    @cached_property
    def _device_queues(self) -> dict[str, int]:
        default_bytes = self.default_capacity(QUEUE_BYTES)
        return {
            device.name: device.queue_bytes or default_bytes + burst_bytes(self.sources.get(device.name, ()))
            for device in self.topology.network.devices
        }

    @cached_property
    def all_queues_bytes(self) -> int:
        """What a device needs to hold the full queues of all sources."""
        return sum(map(self.queue_bytes, self.sources))

    @cached_property
    def sized_spec(self) -> Spec:
        """The spec with the largest size of each log as its `payload_bytes`."""
        return with_log_sizes(self.spec, self.logs)

    def default_capacity(self, usual_bytes: int) -> int:
        """Scale a buffer to the size of the pictures, which it must not evict before they are passed on."""
        factor = 1
        for sensor in self.sized_spec.sensor:
            for_payload = ceil((sensor.payload_bytes or 0) / _USUAL_PAYLOAD_BYTES_MAX)
            factor = max(factor, for_payload, _BUFFER_FACTORS[sensor.pictures])
        return usual_bytes * factor

    def node(self, make: Callable[[], Node]) -> NodePlan:
        """The architecture's node for one device. `make` is called at every start and must be picklable."""
        return NodePlan(self.architecture, make, PORTS[self.architecture], padded=self.pads_messages)

    @cached_property
    def pads_messages(self) -> bool:
        """Whether `tls` adds a fixed size to each message. The star does real TLS. LoRaWAN has its own."""
        if not self.spec.tls or self.architecture in ("star", PROGRAM):
            return False
        return not self.fixed_header_sources

    @cached_property
    def fixed_header_sources(self) -> tuple[str, ...]:
        """The sources on a link or channel that, like LoRaWAN, carries only an observation's payload."""
        options = self.options
        network = self.topology.planned
        if not (isinstance(options, UnconfirmedOptions) and options.fixed_header):
            return ()
        elided_bytes = HEADER_BYTES + FIXED_HEADER_BYTES
        members: set[str] = set()
        for channel in network.channels:
            if channel.spec.elided_bytes == elided_bytes:
                members.update(channel.members)
        for link in network.links:
            if link.forward.elided_bytes == elided_bytes:
                members.update((link.a, link.b))
        return tuple(name for name in self.sources if name in members)

    def tls_handshake_s(self, name: str) -> float:
        """How long a device computes for a full handshake."""
        device = self._devices[name]
        board = device.power.board if device.power else device_profile(device.profile).board
        return board.tls_handshake_s

    @cached_property
    def _devices(self) -> dict[str, Device]:
        return {device.name: device for device in self.topology.network.devices}

    def sleeping_node(
        self,
        device: str,
        make: Callable[[], SleepingNode],
        *,
        linger_round_trips: float = 0,
        spread_s: float = 0,
        extra_timeout_s: float = 0,
    ) -> NodePlan:
        """Like `node`, for a sleeping device. The options are those of `SleepConfig`.

        `extra_timeout_s` lengthens the timeout, unless the spec sets that.
        """
        config = self.sleep[device]
        sleep = self.topology.network.device(device).sleep
        if extra_timeout_s and sleep and not sleep.timeout_s:
            config = replace(config, timeout_s=config.timeout_s + extra_timeout_s)
        config = replace(config, linger_s=linger_round_trips * config.linger_s, spread_s=spread_s)
        return self.node(partial(DutyCycle, make, config))

    def idle_scale(self, device: str | None = None) -> IdleScale | None:
        """The time scale for the idle timers of a device or the network. None if fixed timers apply."""
        sensors = self.sources.get(device or "", ())
        return idle_scale_of(self.spec, sensors)

    @cached_property
    def tier(self) -> ChangingTier | None:
        """The storage tier, or None if the sink stores to its own disk."""
        if self.spec.storage.kind == "sink":
            return None
        from topologies.planning.store import tier_of

        return tier_of(self.spec, self.topology, self.timing)

    @cached_property
    def clients(self) -> list[PlacedClients]:
        if not self.spec.client:
            return []
        from topologies.planning.store import placed_clients

        return placed_clients(self.spec, self.topology, unending=self.unending)

    @cached_property
    def requests(self) -> dict[str, list[Request]]:
        """The requests at each device with viewers. A network that stays up has only real viewers."""
        return {} if self.unending else requests_of(self.spec, self.topology, self.sources)

    def viewers_node(self, device: str, make: Callable[..., Node], *settings: object) -> NodePlan:
        """The node of a device's viewers. `make` is a subclass of `Viewers`, which also takes `settings`."""
        clock = next(other.clock for other in self.topology.network.devices if other.name == device)
        requests = [Request(clock.read(due_s), series) for due_s, series in self.requests.get(device, ())]
        return NodePlan(VIEWERS, partial(make, requests, self.spec.deadline_s, *settings), PORTS[VIEWERS])

    @cached_property
    def timing(self) -> StorageTiming:
        from topologies.planning.timing.storage_timing import StorageTiming

        return StorageTiming(self.sized_spec, self.topology, self.detours, live=self.unending)

    @cached_property
    def gateways(self) -> Mapping[str, Routing]:
        """The routing of each gateway by device, sinks first. Empty without a storage tier."""
        return {} if self.tier is None else gateways_of(self.spec, self.topology)

    @property
    def has_several_sinks(self) -> bool:
        return len(self.topology.sinks) > 1

    @property
    def shards(self) -> int:
        """The number of shards into which redundant gateways divide the devices."""
        return SHARDS_PER_GATEWAY * len(self.topology.sinks)

    def deliver_to(self, device: str) -> str | None:
        """The name of the local node that receives observations on a sink. None on other devices."""
        if device not in self.topology.sinks:
            return None
        if self.tier is None:
            return SINK
        # Gateways that share wait for each other, and a user's architecture may serve only one of them.
        if self.has_several_sinks and self.architecture not in (PROGRAM, PROTOCOL):
            return SHARE
        return GATEWAY


def with_crashes(experiment: Experiment, victims: Sequence[str]) -> Experiment:
    """The experiment with its faults replaced by crashes of `victims`."""
    spec = crashing(experiment.spec, victims)
    return replace(experiment, spec=spec, faults=timeline(spec, experiment.topology))
