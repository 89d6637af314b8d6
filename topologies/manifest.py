"""`manifest.json` describes a run. Metrics and reports read it together with the trace."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from math import isinf
from pathlib import Path
from typing import Any, Literal

import msgspec

from topologies.cards import Cards
from topologies.deadlines import Deadlines
from topologies.rules import runs as rules
from topologies.samples import SampleSource
from topologies.workload import Rate, SensorWork, Transfer, Workload
from underlay.diagnostics import Diagnostic
from underlay.errors import InputError, unknown
from underlay.links.link import LINK_KEYS, LinkSpec
from underlay.network import Device, Nat, Network
from underlay.power.energy import Power, Radio
from underlay.power.sun import Sun

JOBS_FILE = "jobs.json"
SCHEMA_VERSION = 1

Validity = Literal["valid", "not verified", "invalid"]
LATENESS_MAX_RATIO = 0.1
"""A late run still counts if its worst delay is at most this part of the deadline.

docs/design/validation.md compares such runs with others.
"""
LATE_BUT_COUNTED = "the run counts, but this machine was late, so its times are inexact"


class DeviceInfo(msgspec.Struct, frozen=True):
    """The properties of a device that metrics and reports need."""

    name: str
    role: str
    """`birdhouse`, `hub`, `relay`, `sink`, `storage`."""
    profile: str
    x: float | None = None
    y: float | None = None
    radio: Radio | None = None
    battery_j: float | None = None
    label: str = ""
    """The name as a network file writes it, if that differs."""
    avoid_transit: bool = False
    """Whether routes pass through it only if there is no other path."""
    forwards: bool = True
    """False for a leaf, through which no route passes."""
    power: Power | None = None
    """Older manifests have only `radio`."""
    uplinks: tuple[str, ...] = ()
    """See `Device.uplinks`. Empty in older manifests, where names decided between equal routes."""


class LinkInfo(msgspec.Struct, frozen=True):
    """A link, or one pair of a channel, as the report draws it."""

    name: str
    """As in the trace's `link-usage` records (a channel's name for its pairs)."""
    a: str
    b: str
    profile: str
    rate_kbps: float | None
    """None is unlimited."""
    delay_ms: float
    jitter_ms: float
    loss_ratio: float
    mtu_bytes: int = 1500
    overhead_bytes: int = 0
    """Framing per fragment of at most mtu_bytes."""
    channel: bool = False
    asymmetric: bool = False
    """Whether the direction from b to a has other values."""
    duty_cycle_ratio: float | None = None
    """None in older manifests, where the profile's applies."""
    back: tuple[float | None, float, float] | None = None
    """`rate_kbps`, `delay_ms` and `loss_ratio` from b to a, if the link is asymmetric."""
    other_keys: tuple[tuple[str, float], ...] = ()
    """Names and values of the link keys from a to b that have no field here and differ from their default."""
    measured_loss: tuple[float, float] | None = None
    """The mean loss of a survey or a trace, from a to b and back. `loss_ratio` does not include it."""
    pair_senders: tuple[str, ...] = ()
    """The ends whose direction has its own loss instead of the channel's."""
    duty_cycle_period_s: float | None = None
    """None in older manifests, where a duty cycle is a pause after each frame."""
    sensing_hops: int = 1
    """On a channel with carrier sense, how many hops away a radio senses a sender."""


class RareEvent(msgspec.Struct, frozen=True):
    """The work of a random sensor on a sleeping device, if its mean period exceeds the measurement window."""

    kind: str
    per_s: float
    """The expected rate in the window, which is lower at night."""
    medium: str = ""
    """The link or channel that carries it. Empty if it cannot be sent."""
    size_bytes: int = 0
    airtime_s: float = 0.0
    wait_s: float = 0.0
    """The time spent waiting for LoRaWAN class A receive windows."""

    def as_work(self, device: str) -> SensorWork:
        transfer = Transfer(
            sender=device,
            receiver="",
            medium=self.medium,
            ip_bytes=self.size_bytes,
            airtime_s=self.airtime_s,
            wait_s=self.wait_s,
        )
        rate = Rate(self.per_s, self.per_s)
        return SensorWork(
            kind=self.kind, rate=rate, size_bytes=self.size_bytes, varies=True, route=(transfer,)
        )


class SampledTrack(msgspec.Struct, frozen=True):
    """Where a device was during the run."""

    device: str
    points: tuple[tuple[float, float, float], ...]
    """Seconds, and x and y in metres. A fixed device has one point."""
    range_m: float = 0.0
    """How far it reaches devices that move, without shadowing."""
    margins_db: tuple[float, ...] = ()
    """The strongest neighbour's signal above the sensitivity, at even steps from start to end."""


class FabricChoice(msgspec.Struct, frozen=True):
    """Which fabric and enforcer ran, and why."""

    fabric: Literal["simulation", "mininet"]
    enforcer: Literal["simulation", "ether", "netem"]
    asked: str
    """The requested fabric: `auto`, `simulation` or `mininet`."""
    reason: str

    @property
    def fell_back(self) -> bool:
        """Whether the run fell back to the simulation. Shown as SIMULATED."""
        return self.fabric == "simulation" and self.asked != "simulation"


class EmulationValidity(msgspec.Struct, frozen=True):
    """Whether the links behaved as specified, so that the run's figures can be trusted."""

    validity: Validity
    reason: str
    links: tuple[dict[str, Any], ...] = ()
    """Requested and measured values, one row per link direction."""
    health: dict[str, Any] = {}
    """Ether lag (`lag_p99_ms`, `lag_max_ms`), CPU saturation (`cpu_ratio`) and a description of the host."""
    late: bool = False
    """Whether a timing check failed because the machine missed its timers."""
    pauses: tuple[tuple[float, float], ...] = ()
    """Start and end of the longest periods in which this machine kept the run waiting."""

    @property
    def machine_was_late(self) -> bool:
        """Whether the run is invalid and the host missed its timers, so that another attempt may be valid."""
        return self.validity == "invalid" and self.late

    @property
    def late_ratio(self) -> float:
        """The worst measure of lateness, as a multiple of its limit."""
        return float(self.health.get("late_ratio", 1.0))

    @property
    def pause_ratio(self) -> float:
        """The lag that recurring pauses of the machine would cause, as a multiple of its limit."""
        return float(self.health.get("pause_ratio", 0.0))

    @property
    def may_be_valid_if_repeated(self) -> bool:
        """Whether the run was late, and another with the same dilation factor may not be."""
        return self.machine_was_late and self.pause_ratio <= 1

    @property
    def step_min(self) -> float:
        """The dilation factor must grow at least this many times to make the run valid.

        Pauses of the machine and the host's delay shrink only in proportion to the factor.
        """
        return max(self.pause_ratio, float(self.health.get("host_delay_ratio", 0.0)))

    @property
    def stopped_early(self) -> bool:
        """Whether the attempt was given up because of its lag. A stored run never was."""
        return "stopped_s" in self.health


class Manifest(msgspec.Struct, frozen=True):
    """One run of one architecture."""

    name: str
    """The spec's name."""
    architecture: str
    seed: int
    chosen: FabricChoice
    verdict: EmulationValidity
    """The stored name of this field. It is not the run's verdict, which the summary holds."""
    duration_s: float
    warmup_s: float
    """Observations generated before it are not counted."""
    stop_s: float
    """Sensors stop here; the rest of the run is cool-down."""
    deadline_s: float
    subscribers: Literal["storage", "all"]
    sink: str
    birdhouses: tuple[str, ...]
    devices: tuple[DeviceInfo, ...]
    links: tuple[LinkInfo, ...]
    storage: str = "sink"
    """The kind of storage tier, or `sink` for the sink's own disk."""
    ports: dict[str, int] = {}
    """The UDP and TCP port of each node name, to identify protocols in captures."""
    command: str = ""
    """The command that reproduces the run."""
    versions: dict[str, str] = {}
    notes: tuple[str, ...] = ()
    """The texts of `diagnostics`."""
    schema: int = SCHEMA_VERSION
    set_aside: tuple[str, ...] = ()
    """For each other attempt at this run, why it was invalid."""
    kills: int | None = None
    """How many devices `--kill` crashed."""
    weight: float = 1.0
    """The sampling weight of those devices."""
    expect: dict[str, float | str] = {}
    """The spec's `[expect]`."""
    ways: tuple[SampledTrack, ...] = ()
    """Empty if nothing moves."""
    dilation: float = 1.0
    """How many times slower than real time the emulation ran. All other times are the experiment's."""
    has_sensors: bool = True
    """Without sensors, the delivery figures do not apply."""
    inputs: dict[str, str] = {}
    """The SHA-256 of the protocol and of each file that the spec names, by the name in the original spec."""
    has_own_protocol: bool = False
    diagnostics: tuple[Diagnostic, ...] = ()
    """What the checks of the spec and the fabric reported."""
    ignore: tuple[str, ...] = ()
    """The codes of the diagnostics that the spec ignores."""
    sun: Sun | None = None
    periods_s: dict[str, tuple[float, ...]] = {}
    """By source, the periods of its sensors and of its connections."""
    daylight_sources: tuple[str, ...] = ()
    """The sources that behave differently at night."""
    rare_events: dict[str, tuple[RareEvent, ...]] = {}
    """By source. `periods_s` leaves these sensors out."""
    tcp_window_bytes: dict[str, int] = {}
    """By source, the window of its connections to the broker, if the spec sets `tcp.window_segments`."""
    workloads: dict[str, Workload] = {}
    """By source. Older runs have only `daylight_sources` and `rare_events`."""
    dilation_needed: float | None = None
    """For a late run, the factor that should make it valid. None if it cannot have a larger one."""
    former_profile_loss: dict[str, float] | None = None
    """The `loss_ratio` of the link profiles that the run's model had, where it is not today's.
    None in older manifests."""
    launcher: tuple[str, ...] = ("birdhouse",)
    """For a late run, the words that start Birdhouse on its machine, with `sudo` if the run had it."""
    nats: tuple[Nat, ...] = ()
    bystanders: dict[str, tuple[tuple[str, str], ...]] = {}
    """By channel, the pairs that sense each other but have no entry in `links`. See `Channel.bystanders`."""
    title: str = ""
    """The spec's `name`, or else that of its file. Empty in older manifests, so read `heading`."""
    cards: Cards | None = None
    """What each group of equal devices is taken to be. None in older manifests."""
    sample_sources: tuple[SampleSource, ...] = ()
    """The patterns of the programs' figures. Empty in a simulation, which runs no programs."""
    programs: dict[str, bool] = {}
    """The names of the spec's programs, and whether each has `ready`."""
    is_own_program: bool = False
    """Whether the architecture consists of the user's programs. False in older manifests."""
    kind_deadlines_s: dict[str, float] = {}
    """The deadlines that differ from `deadline_s`, by kind."""
    urgent_kinds: tuple[str, ...] = ()

    @property
    def deadlines(self) -> Deadlines:
        return Deadlines(self.deadline_s, self.kind_deadlines_s)

    @property
    def is_plain(self) -> bool:
        """Whether the network has only the user's own hosts and programs, and therefore no sink."""
        return not self.sink

    @property
    def own_figures(self) -> tuple[str, ...]:
        """The names of the programs' figures."""
        return tuple(dict.fromkeys(source.figure for source in self.sample_sources))

    @property
    def heading(self) -> str:
        """What a report or a replay calls the experiment."""
        return self.title or self.name

    @property
    def sinks(self) -> frozenset[str]:
        """The sink and all other gateways."""
        return frozenset((self.sink, *(device.name for device in self.devices if device.role == "sink")))

    def device_named(self, name: str, key: str) -> str:
        """Resolve a device's name or label to its name in the trace. Raises InputError about `key`."""
        names = {device.label: device.name for device in self.devices if device.label}
        names |= {device.name: device.name for device in self.devices}
        if name not in names:
            raise unknown("device", name, list(names), key)
        return names[name]

    @property
    def tolerated_lateness_s(self) -> float | None:
        """How late the machine was at worst, if the run is invalid but still counts. Otherwise None.

        A run that is invalid only because it was late still counts, if its worst delay is small beside the
        deadline. Without sensors there is no deadline, and the result is a latency or a throughput.
        """
        late_max_ms = self.verdict.health.get("late_max_ms")
        if late_max_ms is None or not self.has_sensors:
            return None
        late_s = round(float(late_max_ms) / 1e3, 6)
        return late_s if late_s <= LATENESS_MAX_RATIO * self.deadlines.shortest_s else None

    @property
    def is_unreliable(self) -> bool:
        """Whether the figures may describe this machine more than the experiment."""
        return self.verdict.validity == "invalid" and self.tolerated_lateness_s is None

    def validity_diagnostics(self) -> list[Diagnostic]:
        """A warning if the run is invalid or not verified."""
        if self.verdict.validity == "valid":
            return []
        subjects = [f"{self.architecture}, seed {self.seed}"]
        if self.tolerated_lateness_s is not None:
            # Without a magnitude, this is not merged into the warning about a run that does not count.
            return [rules.INVALID_RUN(LATE_BUT_COUNTED, subjects=subjects)]
        if self.verdict.validity == "invalid":
            rule = rules.INVALID_RUN
        else:
            rule = rules.UNVERIFIED_RUN
        message = f"the run is {self.verdict.validity.upper()}: {self.validity_reason}"
        return [rule(message, subjects=subjects, magnitude=self.verdict.late_ratio)]

    @property
    def validity_reason(self) -> str:
        """Why the run is not valid. If it was too late to count, that comes first."""
        late_max_ms = self.verdict.health.get("late_max_ms")
        if late_max_ms is None or not self.has_sensors or not self.is_unreliable:
            return self.verdict.reason
        excess = f"its worst delay, {late_max_ms:,.0f} ms, is over a tenth of the deadline"
        return f"{excess}; {self.verdict.reason}"

    def write(self, folder: Path) -> None:
        """Write `manifest.json` into the run's folder."""
        data = msgspec.json.format(msgspec.json.encode(self), indent=2)
        (folder / "manifest.json").write_bytes(data + b"\n")

    @staticmethod
    def read(folder: Path) -> Manifest:
        """Read a run's manifest. Raises InputError if it is missing or invalid."""
        path = folder / "manifest.json"
        try:
            return msgspec.json.decode(path.read_bytes(), type=Manifest)
        except (FileNotFoundError, NotADirectoryError) as error:
            raise InputError("not a run folder: it has no manifest.json", file=folder) from error
        except msgspec.DecodeError as error:
            raise InputError(
                f"not a valid manifest for this version of Birdhouse: {error}", file=path
            ) from error


def device_infos(
    network: Network, roles: Mapping[str, str], labels: Mapping[str, str]
) -> tuple[DeviceInfo, ...]:
    """The devices of a network, in its order."""
    shared_fields = [name for name in DeviceInfo.__struct_fields__ if name in Device.__struct_fields__]
    infos: list[DeviceInfo] = []
    for device in network.devices:
        fields = {name: getattr(device, name) for name in shared_fields}
        infos.append(DeviceInfo(role=roles[device.name], label=labels.get(device.name, ""), **fields))
    return tuple(infos)


def link_infos(network: Network) -> tuple[LinkInfo, ...]:
    """Links, then every pair of every channel."""
    infos = []
    for link in network.links:
        fields = _fields_of_both(link.forward, link.backward)
        infos.append(LinkInfo(link.name, link.a, link.b, link.profile, **fields))
    fields_of = cache(_fields_of_both)  # a channel has many pairs, and few specs
    for channel in network.channels:
        duty = min(channel.spec.duty_cycle_ratio, channel.duty_cycle_ratio)
        hops_with_own_spec = {(sender, target) for sender, target, _ in channel.pair_specs}
        for a, b in channel.pairs:
            hops = ((a, b), (b, a))
            senders = tuple(sender for sender, target in hops if (sender, target) in hops_with_own_spec)
            fields = fields_of(channel.spec_between(a, b), channel.spec_between(b, a))
            fields = fields | {"channel": True, "duty_cycle_ratio": duty, "pair_senders": senders}
            if channel.access:
                fields["sensing_hops"] = channel.access.sensing_hops
            infos.append(LinkInfo(channel.name, a, b, channel.profile, **fields))
    measured = [(link.name, link.a, link.b, link.forward.measured) for link in network.links]
    measured += [(link.name, link.b, link.a, link.backward.measured) for link in network.links]
    measured += [(channel.name, *hop) for channel in network.channels for hop in channel.measured]
    losses = {(name, a, b): round(series.mean_loss_ratio(), 6) for name, a, b, series in measured if series}
    for n, info in enumerate(infos):
        there = losses.get((info.name, info.a, info.b))
        back = losses.get((info.name, info.b, info.a))
        if there is not None or back is not None:
            infos[n] = msgspec.structs.replace(info, measured_loss=(there or 0.0, back or 0.0))
    return tuple(infos)


def _fields_of_both(forward: LinkSpec, back: LinkSpec) -> dict[str, Any]:
    fields = _fields_of(forward)
    if back != forward:
        fields |= {"asymmetric": True, "back": (_rate_kbps(back), back.delay_ms, back.loss_ratio)}
    return fields


def _fields_of(spec: LinkSpec) -> dict[str, Any]:
    """The fields of `LinkInfo` that hold link keys."""
    fields = {name: getattr(spec, name) for name in LINK_KEYS if name in LinkInfo.__struct_fields__}
    others = tuple((name, value) for name, value in spec.given().items() if name not in fields)
    return fields | {"rate_kbps": _rate_kbps(spec), "other_keys": others}


def _rate_kbps(spec: LinkSpec) -> float | None:
    return None if isinf(spec.rate_kbps) else spec.rate_kbps
