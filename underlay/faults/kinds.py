"""The kinds of fault that both fabrics can inject, one class each. `verb` explains how to define one."""

import re
from collections.abc import Collection, Mapping, Sequence
from typing import TYPE_CHECKING, Annotated, Literal, NamedTuple

from msgspec import UNSET, Meta, UnsetType, field

from underlay.errors import InputError
from underlay.faults.verb import DeviceFault, Effect, Fault, Key, LinkFault, Pair
from underlay.links.spec import WHOLE_LINK_KEYS, LinkSpec

if TYPE_CHECKING:
    from underlay.network import Network


class Crash(DeviceFault, frozen=True, tag="crash"):
    """Power cut: processes die, links go silent, and state in memory is lost.

    Its peers are not notified. A commit in progress may or may not survive.
    """

    clause = "{} was down"
    ended_by = "restart"


class Restart(DeviceFault, frozen=True, tag="restart"):
    """Power returns, a failing disk works again, and dead processes start with what was durable."""

    no_effect = "the device is running"

    def effects(self, network: "Network | None") -> list[Effect]:
        return [("crash", self.device), ("fail-disk", self.device)]


class Pause(DeviceFault, frozen=True, tag="pause"):
    """Processes freeze. The kernel keeps forwarding, and buffers arriving packets."""

    clause = "{} was paused"
    ended_by = "resume"


class Resume(DeviceFault, frozen=True, tag="resume"):
    """Ends every pause of the device."""

    no_effect = "the device is not paused"

    def effects(self, network: "Network | None") -> list[Effect]:
        return [("pause", self.device)]


class LinkDown(LinkFault, frozen=True, tag="link-down"):
    """Nothing passes between two neighbours."""

    clause = "the link {} was cut"
    ended_by = "link-up"
    cuts = True


class LinkUp(LinkFault, frozen=True, tag="link-up"):
    """Ends every cut between two neighbours."""

    no_effect = "the link is not cut"

    def effects(self, network: "Network | None") -> list[Effect]:
        return [("cut", *hop) for hop in self.hops(network)]


class Degrade(LinkFault, frozen=True, tag="degrade"):
    """Both directions of a link take other values. Empty `changes` restore it."""

    clause = "the link {} was degraded"
    graded = True
    no_effect = "the link is not degraded"
    changes: Annotated[dict[str, float], Key("keys of a link")] = field(default_factory=dict)

    @property
    def parameters(self) -> list[str]:
        return [f"{name}={value:g}" for name, value in self.changes.items()]

    def applied_to(self, spec: LinkSpec) -> LinkSpec:
        """Return `spec` with the changes; raises ValueError if the result is invalid."""
        changes = dict(self.changes)
        for name, value in self.changes.items():
            if name in WHOLE_LINK_KEYS:
                if value % 1 != 0:
                    raise ValueError(f"{name} = {value} is not an integer")
                changes[name] = int(value)
        return spec.changed(changes)


class OneWayCut(Fault, frozen=True, tag="one-way-cut"):
    """Nothing passes from the first of two neighbours to the second."""

    takes = "between"
    clause = "the direction {} was cut"
    ended_by = "link-up"
    cuts = True
    source: str
    target: str

    @property
    def devices(self) -> tuple[str, ...]:
        return self.source, self.target

    @property
    def subject(self) -> str:
        return f"{self.source} → {self.target}"

    def hops(self, network: "Network | None") -> list[Pair]:
        return [(self.source, self.target)]


class Partition(Fault, frozen=True, tag="partition"):
    """Nothing passes between the groups. The devices in no group form one more."""

    takes = "groups"
    clause = "the network was split into {}"
    ended_by = "heal"
    cuts = True
    no_effect = "no link joins two of its groups"
    groups: tuple[tuple[str, ...], ...]

    @property
    def devices(self) -> tuple[str, ...]:
        return tuple(device for group in self.groups for device in group)

    @property
    def subject(self) -> str:
        return " | ".join(", ".join(group) for group in self.groups)

    @property
    def parameters(self) -> list[str]:
        return []

    def hops(self, network: "Network | None") -> list[Pair]:
        if not network:
            return []
        hops: list[Pair] = []
        for a, b in cut_edges(self, network):
            hops += [(a, b), (b, a)]
        return hops


def cut_edges(partition: Partition, network: "Network") -> list[tuple[str, str]]:
    """The neighbouring pairs that `partition` separates.

    >>> from underlay.links.link import LinkSpec
    >>> from underlay.network import Device, Link, Network
    >>> wire = LinkSpec()
    >>> links = (Link("a", "b", wire, wire), Link("b", "c", wire, wire))
    >>> line = Network((Device("a"), Device("b"), Device("c")), links)
    >>> cut_edges(Partition((("a", "b"),)), line)
    [('b', 'c')]
    """
    group_of = {device: index for index, group in enumerate(partition.groups) for device in group}
    # Devices in no group all get None, so they stay connected to each other.
    return [(a, b) for a, b in network.edges() if group_of.get(a) != group_of.get(b)]


class SlowDisk(DeviceFault, frozen=True, tag="slow-disk"):
    """A commit takes `commit_ms`, or `factor` times as long as usual. A factor of 1 restores the disk."""

    clause = "the disk of {} was slow"
    graded = True
    no_effect = "the disk is not slow"
    factor: Annotated[float, Key("commit latency, as a multiple of normal", Meta(ge=0, le=1e6))] = 1.0
    commit_ms: Annotated[
        float | UnsetType, Key("commit latency, instead of `factor`", Meta(gt=0, le=600_000))
    ] = UNSET

    @property
    def parameters(self) -> list[str]:
        if self.commit_ms is UNSET:
            return [f"factor={self.factor:g}"]
        return [f"commit_ms={self.commit_ms:g}"]

    def commit_s(self, nominal_ms: float) -> float:
        """Duration of a commit on a disk that normally takes `nominal_ms`."""
        if self.commit_ms is UNSET:
            return nominal_ms * 1e-3 * self.factor
        return self.commit_ms * 1e-3

    @classmethod
    def check_keys(cls, given: Collection[str]) -> None:
        if ("factor" in given) == ("commit_ms" in given):
            problem = "slow-disk requires exactly one of `commit_ms` and `factor`"
            raise InputError(problem, key="commit_ms", hint="such as commit_ms = 200")


class FailDisk(DeviceFault, frozen=True, tag="fail-disk"):
    """The next commit fails and ends the device's nodes.

    That commit may or may not survive. The kernel closes the nodes' connections and keeps forwarding.
    """

    clause = "the disk of {} was failing"
    ended_by = "restart"


class LoseDisk(DeviceFault, frozen=True, tag="lose-disk"):
    """Everything durable is gone at the next start."""

    clause = "the disk of {} was lost"


class RotDisk(DeviceFault, frozen=True, tag="rot-disk"):
    """One durable bit flips. A checksum finds it at the next start."""

    clause = "the disk of {} was corrupted"


class EmptyBattery(Crash, frozen=True, tag="empty-battery"):
    """A power cut that `restart` does not end."""

    clause = "the battery of {} was empty"
    ended_by = "recharge"


class Recharge(DeviceFault, frozen=True, tag="recharge"):
    """Ends every empty-battery of the device."""

    no_effect = "the battery is not empty"

    def effects(self, network: "Network | None") -> list[Effect]:
        return [("empty-battery", self.device)]


class SlowDevice(DeviceFault, frozen=True, tag="slow-device"):
    """Its processes get `cpu_share` of one core. A share of 1 restores the device."""

    clause = "{} was slow"
    graded = True
    cpu_share: Annotated[float, Key("the share of one core", Meta(ge=0.001, le=1), "0.01")] = 1.0


class SkewClock(DeviceFault, frozen=True, tag="skew-clock"):
    """Its time of day is `offset_s` ahead, and its clocks run `drift_ppm` fast. Both at 0 restore it. One at
    0 keeps the value of an earlier skew-clock.
    """

    clause = "the clock of {} was wrong"
    graded = True
    offset_s: Annotated[float, Key("how far the clock is ahead", Meta(ge=-1e9, le=1e9))] = 0.0
    drift_ppm: Annotated[float, Key("the clock's drift; positive is fast", Meta(ge=-5e5, le=1e6))] = 0.0

    @classmethod
    def check_keys(cls, given: Collection[str]) -> None:
        if "offset_s" not in given and "drift_ppm" not in given:
            problem = "skew-clock requires `offset_s` or `drift_ppm`"
            raise InputError(problem, key="offset_s", hint="such as offset_s = 3600")


class BadSensor(DeviceFault, frozen=True, tag="bad-sensor"):
    """Its sensors, or one `sensor`, report wrong values. The `mode` is stuck, offset, drift, noise or spikes,
    with an `amount` in the sensor's unit. The mode none repairs them.
    """

    clause = "a sensor of {} was wrong"
    graded = True
    no_effect = "its sensors work"
    mode: Annotated[
        Literal["stuck", "offset", "drift", "noise", "spikes", "none"],
        Key("how the values are wrong", required_like='"stuck"'),
    ] = "none"
    amount: Annotated[
        float | UnsetType,
        Key(
            "the offset, the drift per hour, the noise's standard deviation, a spike's height, "
            "or the stuck value in place of the last one",
            Meta(ge=-1e9, le=1e9),
        ),
    ] = UNSET
    sensor: Annotated[
        str | UnsetType, Key("the kind of the sensor; by default all that send numbers", Meta(min_length=1))
    ] = UNSET

    def __post_init__(self) -> None:
        if self.mode == "none" and (self.amount, self.sensor) != (UNSET, UNSET):
            hint = "remove `amount` and `sensor`; to end one fault, give it `for_s`"
            raise InputError("the mode none repairs all sensors of a device", key="mode", hint=hint)
        if self.amount is UNSET and self.mode not in ("stuck", "none"):
            hint = "such as amount = 5, in the sensor's unit"
            raise InputError(f"`amount` is required for the mode {self.mode}", key="amount", hint=hint)

    @property
    def parameters(self) -> list[str]:
        sensor = [] if self.sensor is UNSET else [self.sensor]
        amount = [] if self.amount is UNSET else [f"amount={self.amount:g}"]
        return [*sensor, self.mode, *amount]

    def hits(self, kind: str) -> bool:
        """Case and punctuation do not matter, so a file's heading such as `CO2` works too."""
        return self.sensor is UNSET or _words(self.sensor) == _words(kind)

    def obstacle(self, numeric_kinds: Mapping[str, Sequence[str]]) -> str | None:
        """Why it hits nothing. Each device with sensors has an entry, with those that send numbers."""
        kinds = numeric_kinds.get(self.device)
        if kinds is None:
            return f"{self.device} has no sensor"
        if not kinds:
            return f"{self.device} sends only pictures, motion events or random bytes, which are no numbers"
        if not any(map(self.hits, kinds)):
            return f"{self.device} sends no numbers of the kind {self.sensor!r}, only of {', '.join(kinds)}"
        return None

    def mismatch(self, curves: Mapping[str, str]) -> str | None:
        """Why it makes no sense for a sensor that it hits. `curves` has the device's curve of each kind.

        A `meter` is a counter that rises in fractions.
        """
        if self.mode == "none":
            return None
        amount = 0 if self.amount is UNSET else self.amount
        for kind, curve in curves.items():
            if not self.hits(kind):
                continue
            sensor = f"{kind} of {self.device}"
            if curve == "on-off" and self.mode != "stuck":
                return f"{sensor} is on or off, so its only mode is stuck, not {self.mode}"
            if curve == "on-off" and amount not in (0, 1):
                return f"{sensor} is on or off, so it can be stuck at 0 or 1, not at {amount:g}"
            if curve in ("counter", "meter") and self.mode == "noise":
                return f"{sensor} is a counter, so its modes are stuck, offset, drift and spikes, not noise"
            if curve == "counter" and self.mode != "drift" and amount % 1:
                return f"{sensor} is a counter, so the amount must be a whole number, not {amount:g}"
        return None


def _words(name: str) -> list[str]:
    return re.findall(r"[^\W_]+", name.lower())


class SensorFault(NamedTuple):
    """A `BadSensor` in force, and its start on the device's clock."""

    fault: BadSensor
    since_s: float


class ServiceFault(DeviceFault, frozen=True):
    """A verb for one of the `services` of a device."""

    service: Annotated[
        str,
        Key(
            "broker, gateway, name-server, worker, nodes, or a program",
            Meta(min_length=1, max_length=100),
            '"broker"',
        ),
    ]

    def effects(self, network: "Network | None") -> list[Effect]:
        return [("stop-service", self.device, self.service)]


class StopService(ServiceFault, frozen=True, tag="stop-service"):
    """A `service` is killed and stays down. The device refuses its connections."""

    clause = "the {service} service on {} was down"
    ended_by = "start-service"


class StartService(ServiceFault, frozen=True, tag="start-service"):
    """Ends every stop of that `service`."""

    no_effect = "the service is not stopped"


class FrameFault(LinkFault, frozen=True):
    """Hits some of the frames between two neighbours. A `ratio` of 0 ends it."""

    graded = True
    ratio: Annotated[float, Key("the fraction of frames affected", Meta(ge=0, le=1), "0.2")] = 0.0

    @property
    def is_neutral(self) -> bool:
        return not self.ratio


class DuplicateFrames(FrameFault, frozen=True, tag="duplicate-frames"):
    """The share `ratio` of the frames arrives twice."""

    clause = "the link {} duplicated frames"


class ReorderFrames(FrameFault, frozen=True, tag="reorder-frames"):
    """The share `ratio` of the frames is `delay_ms` late, so that later ones overtake it."""

    clause = "the link {} reordered frames"
    delay_ms: Annotated[float, Key("a frame's extra delay, by default 100", Meta(gt=0, le=60_000))] = 100.0


class CorruptFrames(FrameFault, frozen=True, tag="corrupt-frames"):
    """One bit flips in the share `ratio` of the frames. A checksum then discards the packet."""

    clause = "the link {} corrupted frames"


class Heal(Fault, frozen=True, tag="heal"):
    """Ends every fault that cuts links."""

    no_effect = "no link is cut"
