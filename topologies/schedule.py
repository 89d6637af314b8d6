"""`schedule.json` says what a run was meant to do. The ledger compares the trace with it."""

from __future__ import annotations

from functools import lru_cache
from math import floor, inf
from pathlib import Path
from typing import Any, Literal

import msgspec

from edge.sleeping.cycle import SleepConfig
from topologies.manifest import Manifest
from topologies.ratings import SitePlace
from topologies.spec.tables.clients import Change
from underlay.errors import InputError
from underlay.radio.draws import draw
from underlay.radio.path_loss import GroundModel

FILE = "schedule.json"
_KBIT_PER_BYTE = 8e-3
_WANDER_DATAGRAMS = 20
"""A UDP flow gains or loses up to one interval in this many datagrams. An assumption."""
_CONNECT_SPREAD_S = 0.01
"""How far apart programs connect that were started together. An assumption."""
_draw = lru_cache(maxsize=4096)(draw)  # Consecutive datagrams need the same numbers.

STATED_BATTERIES = "device.battery_mah"
"""The table of a fault that begins because a battery with a stated capacity is empty."""


class PlacedClients(msgspec.Struct, frozen=True):
    """The clients of one `[[client]]` on one device. The times are on the trace's clock."""

    table: int
    device: str
    count: int
    closed: bool
    start_s: float
    stop_s: float


class PlacedSensor(msgspec.Struct, frozen=True, array_like=True):
    """One sensor of one device."""

    device: str
    kind: str
    period_s: float
    size_bytes: float
    due: int
    """The number of its observations, including those of the warm-up."""
    measured: bool
    """Whether any of them is due in the measurement window."""
    regular: bool = True
    """Whether the gaps between them are equal. Otherwise `period_s` is their mean."""


class Flow(msgspec.Struct, frozen=True):
    """One `[[traffic]]`. The times are on the trace's clock."""

    table: int
    source: str
    target: str
    rate_kbps: float | None
    """None for a bulk transfer over TCP."""
    packet_bytes: int
    start_s: float
    stop_s: float
    noise_key: str | None = None
    """Selects the flow's timing noise. Without one, its times are exact."""

    @property
    def protocol(self) -> Literal["udp", "tcp"]:
        return "tcp" if self.rate_kbps is None else "udp"

    @property
    def interval_s(self) -> float:
        assert self.rate_kbps is not None, "only datagrams have a schedule"
        return self.packet_bytes * _KBIT_PER_BYTE / self.rate_kbps

    @property
    def first_s(self) -> float:
        """When the flow connects, or sends its first datagram."""
        if self.noise_key is None or self.stop_s <= self.start_s:
            return self.start_s
        spread_s = _CONNECT_SPREAD_S if self.protocol == "tcp" else self.interval_s
        return self.start_s + min(spread_s, self.stop_s - self.start_s) * _draw(self.noise_key, "start")

    def due_s(self, number: int) -> float:
        """When a datagram is sent.

        A full queue gives each free place to the next packet. Between exactly periodic flows, the phase
        would therefore decide the shares for the whole run. So the phase wanders from one random value to the
        next. It does so slowly, because independent delays would make a flow queue behind itself.
        """
        wander = 0.0
        if self.noise_key is not None:
            leg, step = divmod(number, _WANDER_DATAGRAMS)
            before, after = _draw(self.noise_key, leg), _draw(self.noise_key, leg + 1)
            wander = before + (after - before) * step / _WANDER_DATAGRAMS - _draw(self.noise_key, 0)
        return self.first_s + (number + wander) * self.interval_s

    def due_before(self, t_s: float) -> int:
        """The number of datagrams that are due before a time, if the flow does not stop."""
        # Start below the answer: the wander is less than one interval.
        number = max(0, floor((t_s - self.first_s) / self.interval_s) - 1)
        # The tolerance keeps rounding from counting a datagram that is due exactly at `t_s`.
        while self.due_s(number) < t_s - 1e-6 * self.interval_s:
            number += 1
        return number


class StorageDisk(msgspec.Struct, frozen=True):
    """The medium of a storage host."""

    medium: str
    usd_per_gb: float
    assumed: bool


class Relief(msgspec.Struct, frozen=True):
    """The ground's altitude on a grid, in the coordinates of `SitePlace`."""

    xs_m: list[float]
    ys_m: list[float]
    altitudes_m: list[list[float | None]]
    """A row for each y. None is unknown."""


class Sleeper(msgspec.Struct, frozen=True):
    """The settings of a sleeping device that decide how long its observations wait."""

    connect_s: float
    batches: bool
    scheduled: bool

    @staticmethod
    def of(config: SleepConfig) -> Sleeper:
        return Sleeper(
            connect_s=config.connect_s,
            batches=1 < config.batch < inf,
            scheduled=config.interval_s is not None,
        )


class RateLimit(msgspec.Struct, frozen=True, kw_only=True):
    """The rate limit of a gateway route. It limits arrivals if `on_arrival`, and otherwise store writes."""

    table: str
    per_s: float
    burst: float
    on_arrival: bool


class SpecFault(msgspec.Struct, frozen=True):
    """A table of the spec that causes faults."""

    kind: str
    planned: int
    """How many of its faults are known before the run."""
    if_absent: str
    """A clause that says why, if the trace has none of its faults."""


class RunSchedule(msgspec.Struct, frozen=True, kw_only=True):
    """The observations that the spec schedules, and the settings that decide where they can wait."""

    format: Literal[1] = 1
    architecture: str = ""
    """The architecture behind the run's variant, such as `star`."""
    options: dict[str, Any] = {}
    route_convergence_s: float | None = 0.0
    """How long routes take to adapt to a change. None if they never adapt."""
    due: dict[str, list[tuple[float, str]]] = {}
    """By source, the time on the trace's clock and the kind of each observation. The index is its number."""
    fault_tables: dict[int, str] = {}
    """The table of each planned fault, such as `fault[2]`.

    Consecutive faults from one table share an entry, whose key is the number of the first.
    """
    link_tables: dict[str, str] = {}
    """The table of each link or channel that has its own, such as `link[0]`, or an unusual class."""
    pair_tables: dict[str, dict[str, str]] = {}
    """By both ends, in either order: the `[[link]]` that sets the loss of a pair on a channel."""
    traffic: list[tuple[str, str]] = []
    """The source and the target of each `[[traffic]]`."""
    contacts: list[tuple[str, str, list[tuple[float, float]]]] = []
    """Neighbours that are not always in range, with the periods in which they are."""
    parted: list[tuple[str, str]] = []
    """Pairs of neighbours that move out of range permanently before the cool-down."""
    class_a: dict[str, str] = {}
    """The devices that receive only after they have sent, each with its channel."""
    storage_stretch: float = 1.0
    """The timeouts of the store's clients, as a multiple of their timeouts on a LAN."""
    streams: bool = False
    """Whether a user's protocol sends observations over TCP."""
    clients: list[PlacedClients] = []
    silence_s: float = 0.0
    """The shortest wait of a client that can be a stall."""
    changes: tuple[Change, ...] = ()
    replicas: dict[str, tuple[str, ...]] = {}
    """The names of the replicas that each storage host ever has."""
    disks: dict[str, StorageDisk] = {}
    flows: list[Flow] = []
    """The flows whose arrivals the trace records."""
    site: dict[str, SitePlace] = {}
    """The devices that the spec places. Empty if any of them moves."""
    ground: GroundModel | None = None
    """None without outdoor signals, and in older runs."""
    relief: Relief | None = None
    centre_deg: tuple[float, float] | None = None
    """The latitude and longitude of the site. None if the positions do not say where it is."""
    behind_terrain: tuple[str, ...] = ()
    """The devices that have no path to the sink, mainly because of the terrain."""
    sleepers: dict[str, Sleeper] = {}
    one_off_tables: tuple[str, ...] = ()
    """The tables whose faults or flows do not recur."""
    drain_tables: tuple[str, ...] = ()
    """The cascades that fire when a battery has used up its charge. Kept for readers of the file."""
    election_timeout_s: float | None = None
    """None without a storage tier, and in older runs."""
    rate_limits: tuple[RateLimit, ...] = ()
    load_spans_s: dict[str, float] = {}
    """By device, if any has a budget of airtime: see `topologies.planning.load.load_spans`."""
    sensors: tuple[PlacedSensor, ...] = ()
    """Empty in older runs."""
    unmeasured_faults: tuple[str, ...] = ()
    """The tables whose outages all lie outside the measurement window, such as `fault[0] at 90 s`."""
    requests: dict[str, list[tuple[float, tuple[str, str]]]] | None = None
    """By device, the time, source and kind of each viewer's request. None without a `[[viewer]]`."""
    viewers_unserved: str = ""
    """Why the architecture cannot serve viewers."""
    brokers: tuple[str, ...] = ()
    """The devices with the star's brokers, the preferred one first. Empty in older runs."""
    work_routes: dict[str, tuple[str, str]] = {}
    """By source, the worker of `offload` and the device that gets its results."""
    spec_faults: dict[str, SpecFault] = {}
    """By table, such as `fault[2]`. Empty in older runs."""
    is_mesh: bool = False
    """Whether the network has a shape in which birdhouses are meant to forward. False in older runs."""
    has_logs: bool = False
    """Whether a sensor replays a log."""

    def star_brokers(self, manifest: Manifest) -> tuple[str, ...]:
        """The brokers of a star's run. Older runs had them on the hub and the first relay."""
        if self.brokers:
            return self.brokers
        brokers = [device.name for device in manifest.devices if device.role == "hub"]
        if self.options.get("standby"):
            brokers += [device.name for device in manifest.devices if device.role == "relay"][:1]
        return tuple(brokers)

    def write(self, folder: Path) -> None:
        (folder / FILE).write_bytes(msgspec.json.encode(self) + b"\n")

    @staticmethod
    def read(folder: Path) -> RunSchedule | None:
        """Read a run's schedule.

        None for a run from before this file existed. Raises InputError if it is invalid.
        """
        try:
            return msgspec.json.decode((folder / FILE).read_bytes(), type=RunSchedule)
        except FileNotFoundError:
            return None
        except msgspec.DecodeError as error:
            raise InputError(f"not a valid schedule: {error}", file=folder / FILE) from error
