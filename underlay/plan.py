"""The plan: the complete input of a fabric for one run.

`topologies.planning.plan` turns an experiment into a plan, and a fabric turns the plan into a trace. Nodes
are given as factories, which are called on their device at every start.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Literal, NamedTuple, Protocol

import msgspec

from underlay.faults import AnyFault, BadSensor, SlowDevice, StopService, TimedFault, describe
from underlay.faults.services import SERVICES
from underlay.faults.watching import Watcher
from underlay.messages import Message
from underlay.network import Detour, Network
from underlay.node import Node
from underlay.program_service import RESTART_DELAY_S, PublishedPort, Readiness, RestartPolicy
from underlay.tracing.drop_log import FindObservations
from underlay.tracing.message_log import Describe
from underlay.tracing.trace import NODES, Event
from underlay.tracing.usage_grid import UsageGrid

FIRST_PORT = 7000
"""Plans assign `NodePlan.port` upwards from this port."""

DOMAIN = "birdhouse.test"
"""The devices' domain. `test` is reserved (RFC 6761), so it cannot collide with a public name."""


class TcpConfig(NamedTuple):
    """A run's TCP settings (`underlay.paths.tcp`). A number applies to all connections between devices."""

    embedded: bool = True
    """Whether routes with small frames get embedded defaults."""
    segment_bytes: int | None = None
    window_segments: int | None = None
    detours: tuple[Detour, ...] = ()
    """User timeouts allow for these routes too."""


class NodePlan(msgspec.Struct, frozen=True):
    """A node on a device."""

    name: str
    make: Callable[[], Node]
    port: int
    """UDP and TCP port in the emulation, the same for nodes of that name on every device."""
    large_store: bool = False
    """Its store may outgrow memory, so an emulated device with this node uses RocksDB."""
    deferred_prefixes: tuple[bytes, ...] = ()
    """Keys whose latest writes the node may lose in a crash. Its messages need not wait for them."""
    runs_user_code: bool = False
    """Its computing is part of the experiment, so an emulation does not count it as host delay."""
    neighbours: frozenset[str] = frozenset()
    """Devices one hop away. While there is no route to one of them, this node's packets take that hop."""
    padded: bool = False
    """Whether its messages to other devices end with `underlay.encryption.PADDING`."""
    stops_alone: bool = False
    """Whether it can stop while the device's other nodes run. It must not use its store, and the nodes that
    send to it must tolerate the loss of local messages."""


class BindingHost(Protocol):
    """The device as a binding sees it in the emulation. Call it only from the device's event loop."""

    @property
    def device(self) -> str: ...

    @property
    def ip(self) -> str:
        """This device's address."""

    @property
    def run(self) -> str | None:
        """The run's name, for reaching its supervisor (`underlay.emulation.run.control`), or None."""

    @property
    def folder(self) -> Path:
        """The device's folder on this machine. Its files survive a crash."""

    def ip_of(self, device: str) -> str:
        """A device's address; KeyError if there is none of that name."""

    def device_at(self, ip: str) -> str | None:
        """The device with that address, or None."""

    def now(self) -> float:
        """The device's clock, seconds."""

    def deliver(self, node: str, message: Message) -> None:
        """Hand `message` to the device's node of that name; its `sender` is `"@<binding name>"`."""

    def sent(self, message: str, size_bytes: int, *, payload: bool, to: str) -> None:
        """Count a protocol message sent to device `to`, for `MessagesSent`."""

    def emit(self, event: Event) -> None:
        """Write to the trace, as the binding."""


class Binding(Protocol):
    """A protocol engine (paho-mqtt, aiocoap) that runs in an emulated device's asyncio loop."""

    async def start(self, host: BindingHost) -> None:
        """Open sockets; called before any node starts."""

    def send(self, node: str, message: Message) -> None:
        """Handle a message that the local node `node` sent to this binding."""

    async def close(self) -> None:
        """Release sockets; not called on a crash."""


class BindingPlan(msgspec.Struct, frozen=True):
    """A binding's model for the simulation and engine for the emulation. Both use the same messages."""

    name: str
    """The address that local nodes use, including the leading `@`."""
    model: Callable[[], Node]
    engine: Callable[[], Binding]
    """Called at every start. The closure holds the engine's settings, such as extra listening addresses."""
    port: int
    """Port of the real protocol (1883, 5683)."""
    padded: bool = False
    """As in `NodePlan`, for the model. The engine must pad by itself."""


class ProgramPlan(msgspec.Struct, frozen=True):
    """A real program on a device: a broker, or a user's own."""

    name: str
    argv: tuple[str, ...]
    """`{dir}` expands to the program's folder, which survives a crash, and `{ip}` to its address."""
    files: Mapping[str, str] = {}
    """Contents by relative path, written to the folder before the first start. Expanded like `argv`."""
    environment: Mapping[str, str] = {}
    ready_port: int | None = None
    """TCP port that accepts connections once the program is up; nodes start afterwards."""
    model: Callable[[], Node] | None = None
    """Replaces the program in the simulation. With None the program is not simulated."""
    expected_to_end: bool = False
    """If False, an exit is reported as a failure."""
    dilated: Callable[[float], ProgramPlan] | None = None
    """Returns this plan with its timers stretched by a factor.

    With None, the program is only told the factor.
    """
    pipe: Literal["input", "output"] | None = None
    """The standard stream that a binding of the device writes or reads (`underlay.emulation.run.pipes`)."""
    ports: tuple[PublishedPort, ...] = ()
    ready: Readiness | None = None
    """Without `start_s`, the run begins once this passes. Nodes do not wait for it after a crash."""
    restart: RestartPolicy = "no"
    restart_delay_s: float = RESTART_DELAY_S
    start_s: float | None = None
    """The time of its first start, on the run's clock. With None it starts before the clock."""
    deferred: bool = False
    """Its first start waits for `control.start_deferred`, after the run has begun."""
    lose_unsynced_writes: bool | None = None
    """Whether a crash loses the program's unsynced writes.

    None means yes for a deferred program, if this machine supports it.
    """
    faketime: bool | None = None
    """Whether the program runs under libfaketime.

    None means yes if the plan is `plain` and offsets the device's clock.
    """
    binary_files: Mapping[str, bytes] = {}
    """Like `files`, but not expanded."""
    make_files: Callable[[], Mapping[str, bytes]] = dict
    """Returns further `binary_files`, which are too costly to create for a simulation."""
    timed_log: bool = False
    """Whether each line of its log begins with its time, in a run of finite length."""

    @property
    def wants_disk(self) -> bool:
        """Whether its folder should be on a disk that can lose power."""
        if self.lose_unsynced_writes is None:
            return self.deferred
        return self.lose_unsynced_writes


def expand_placeholders(text: str, folder: Path, ip: str) -> str:
    """Replace `{dir}` and `{ip}` in an argument, a file or a variable of a `ProgramPlan`."""
    return text.replace("{dir}", str(folder)).replace("{ip}", ip)


class DevicePlan(msgspec.Struct, frozen=True):
    """What runs on one device."""

    nodes: tuple[NodePlan, ...] = ()
    bindings: tuple[BindingPlan, ...] = ()
    programs: tuple[ProgramPlan, ...] = ()


class Plan(msgspec.Struct, frozen=True):
    """The network, software and faults of one run."""

    seed: int
    duration_s: float
    network: Network
    devices: Mapping[str, DevicePlan]
    """By device name; devices that are not listed only forward."""
    faults: tuple[TimedFault, ...] = ()
    route_convergence_s: float | None = 5.0
    """Seconds from a change to new routes; None is never."""
    usage_interval_s: float = 1.0
    """How often `LinkUsage` and `MessagesSent` records are written."""
    trace_bytes_max: int | None = None
    """Size limit for the trace and the output of each emulated process.

    The oldest files are deleted, and the traces are not merged. Reports need None, which keeps everything.
    """
    disk_sync_ms: float = 1.0
    """Duration of one group commit."""
    name_servers: tuple[str, ...] = ()
    """Devices that serve DNS; libc uses at most three. Device names resolve without them."""
    search_domain: str = ""
    """Suffix for names without a dot, such as `birdhouse.test`."""
    frame_class: Callable[[memoryview], bool] | None = None
    """Whether a real IP packet carries observations. The simulation uses `Message.carries_payload`."""
    aliases: Mapping[str, str] = {}
    """Devices by role (`hub`, `cache`), as host names and for faults injected while the network is up."""
    spellings: Mapping[str, str] = {}
    """Devices by the names that the user wrote, which the dashboard shows. Live faults accept them."""
    watcher: Watcher | None = None
    """Adds faults that depend on what happens in the run."""
    watched_texts: tuple[str, ...] = ()
    """The watcher is told when a user's program prints one of these."""
    stations: Mapping[str, str] = {}
    """The first access point of each device that roams."""
    describe_message: Describe | None = None
    """If given, the fabric also writes `underlay.tracing.message_log`, unless traces are bounded."""
    usage_grid: UsageGrid | None = None
    """If given, the simulation uses it in place of `usage_interval_s`."""
    find_observations: FindObservations | None = None
    """If given, the fabric records which observations it drops (`underlay.tracing.drops`)."""
    subscribers: tuple[tuple[str, ...], ...] = ()
    """The devices of each subscriber.

    The simulation records who holds the observations that a subscriber lacks.
    """
    tcp: TcpConfig = TcpConfig()
    plain: bool = False
    """Whether this is a plain network, which runs only the user's programs."""
    numeric_kinds: Mapping[str, tuple[str, ...]] = {}
    """For each device with sensors, the kinds that `bad-sensor` can hit."""
    epoch_s: float = 0.0
    """The Unix time at which a simulation starts."""
    curves: Mapping[str, Mapping[str, str]] = {}
    """By device and kind, the curve of each state and counter, which limits the modes of `bad-sensor`."""
    unmetered_port: int | None = None
    """The ether passes UDP datagrams to this port without airtime or loss, and does not count them."""

    def cpu_shares(self) -> list[float]:
        """The shares of a core that devices have from the start, or get from a planned fault."""
        shares = [device.cpu_share for device in self.network.devices if device.cpu_share]
        shares += [timed.fault.cpu_share for timed in self.faults if isinstance(timed.fault, SlowDevice)]
        return shares

    def ports(self) -> dict[str, int]:
        """Port of every node name."""
        return {node.name: node.port for device in self.devices.values() for node in device.nodes}


def merge_plans(*given: DevicePlan | None) -> DevicePlan:
    """Merge several plans for one device."""
    parts = [part for part in given if part is not None]
    return DevicePlan(
        nodes=tuple(node for part in parts for node in part.nodes),
        bindings=tuple(binding for part in parts for binding in part.bindings),
        programs=tuple(program for part in parts for program in part.programs),
    )


def providers(services: Iterable[str], plan: DevicePlan) -> tuple[str, ...]:
    """Return the parts of a device that must stop for these services to stop.

    The parts are names of programs, bindings and nodes, and `NODES` for the process of all nodes.

    Most nodes cannot stop alone, because the nodes of a device rely on local messages never being lost.
    """
    # Map each name to what must stop.
    parts = {node.name: node.name if node.stops_alone else NODES for node in plan.nodes}
    parts |= {binding.name: binding.name for binding in plan.bindings}
    programs = [program.name for program in plan.programs]
    to_stop: list[str] = []
    for service in services:
        if service in programs or (service == NODES and parts):
            to_stop.append(service)
            continue
        for name in SERVICES.get(service, ()):
            if name in parts:
                to_stop.append(parts[name])
            # Only nodes provide the gateway, although a user's program may be named "sink" too.
            elif name in programs and service != "gateway":
                to_stop.append(name)
    return tuple(dict.fromkeys(to_stop))


def absence(fault: AnyFault, plan: Plan) -> str:
    """Return a warning if `fault` hits a service or sensor that its device lacks, or else an empty string."""
    if isinstance(fault, BadSensor):
        obstacle = fault.obstacle(plan.numeric_kinds) or fault.mismatch(plan.curves.get(fault.device, {}))
        return f"{describe(fault)} has no effect: {obstacle}" if obstacle else ""
    if not isinstance(fault, StopService):
        return ""
    device = plan.devices.get(fault.device, DevicePlan())
    programs = [program.name for program in device.programs]
    running_services = [name for name in (*SERVICES, *programs) if providers([name], device)]
    if fault.service in running_services:
        return ""
    listing = ", ".join(running_services) or "nothing"
    return f"{describe(fault)} has no effect: {fault.device} runs {listing}"
