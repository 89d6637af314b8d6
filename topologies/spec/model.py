"""The keys of a spec, with their types, bounds and defaults (docs/compare/experiments.md).

`docs/spec.schema.json` is generated from these types and their docstrings.
"""

# ruff: noqa: PLC0414 (`X as X` marks a name that others import from here)

import re
from typing import TYPE_CHECKING, Annotated, Any, Literal, get_args

import msgspec

from edge.observation import PAYLOAD_BYTES_MAX
from edge.sensors.datasets import KINDS, SENSOR_UNITS, Pictures
from edge.sensors.invented import Curve, Quantity
from gateway.delivery.routing.config import Routing
from gateway.meaning import unit_name
from gateway.tables.options import TableOptions
from topologies.deadlines import Deadlines
from topologies.rules import check_codes
from topologies.spec.architectures.program import PROGRAM
from topologies.spec.named_shapes import NetworkFile, Plain
from topologies.spec.options import ARCHITECTURES
from topologies.spec.shapes import AnyShape, Tree
from topologies.spec.tables.clients import ChangeSettings, ClientSettings
from topologies.spec.tables.faults import Cascade, Site
from topologies.spec.tables.faults import FaultKind as FaultKind
from topologies.spec.tables.faults import FaultSettings as FaultSettings
from topologies.spec.tables.faults import RandomFault as RandomFault
from topologies.spec.tables.lifetime import LifetimeSettings
from topologies.spec.tables.link_keys import AllKeys, CommonLossSettings, DirectionKeys, PairLossSettings
from topologies.spec.tables.lorawan import LorawanSettings
from topologies.spec.tables.motion import Degrees, Position, SignalSettings, TrackSettings, Waypoints
from topologies.spec.tables.power import PowerSettings, RadioSettings
from topologies.spec.tables.programs import ProgramSettings as ProgramSettings
from topologies.spec.tables.programs import check_programs
from topologies.spec.tables.protocols import ProtocolSettings
from topologies.spec.tables.question import QuestionSettings
from topologies.spec.tables.roaming import RoamingSettings
from topologies.spec.tables.route_repair import DEFAULT_REPAIR_S, RouteRepair
from topologies.spec.tables.sun import SunSettings
from topologies.spec.tables.tcp import TcpSettings
from topologies.spec.tables.terrain import Altitude, TerrainSettings
from topologies.spec.tables.traffic import TrafficSettings as TrafficSettings
from topologies.spec.tables.traffic import check_traffic
from topologies.spec.tables.viewers import ViewerSettings
from topologies.spec.values import Factor as Factor
from topologies.spec.values import Globs as Globs
from topologies.spec.values import Kbps, PositiveSeconds, Ratio, Seconds, Table
from underlay.errors import InputError
from underlay.power.sleep import Sleep
from underlay.radio.access_rules import Region

ObservationKind = Literal["temperature", "humidity", "photograph", "motion", "motion-bursts"]
SensorKind = Annotated[
    str,
    msgspec.Meta(
        extra_json_schema={"anyOf": [{"enum": list(get_args(ObservationKind))}, {"type": "string"}]}
    ),
]
ArchitectureName = Annotated[
    str, msgspec.Meta(extra_json_schema={"anyOf": [{"enum": [*ARCHITECTURES, PROGRAM]}, {"type": "string"}]})
]
_SPEC_NAME = r"^[A-Za-z0-9][A-Za-z0-9._-]*$"
"""`Spec` checks this pattern itself, so that its error can give it in words."""


# This type is made from the registry, which a type checker cannot follow.
if TYPE_CHECKING:
    _OptionTables = Table
else:
    _OptionTables = msgspec.defstruct(
        "_OptionTables",
        [(name, options, options()) for name, options in ARCHITECTURES.items()],
        bases=(Table,),
        kw_only=True,
    )


class DownSettings(DirectionKeys, frozen=True, kw_only=True):
    """What differs in a link's other direction."""

    opportunities_file: str | None = None
    """The Mahimahi trace of this direction."""

    def given(self) -> dict[str, Any]:
        if self.opportunities_file is None:
            return super().given()
        return super().given() | {"opportunities_file": self.opportunities_file}


class LinkSettings(AllKeys, frozen=True, kw_only=True):
    """A link profile with overrides. Omitted keys keep the profile's value."""

    profile: str | None = None
    """A name from `birdhouse list profiles`."""
    down_rate_kbps: Kbps | None = None
    """Net rate in the direction of `down`. By default, `rate_kbps` applies to both directions."""
    opportunities_file: str | None = None
    """A Mahimahi trace of delivery opportunities, one time in ms per line. It replaces the rate.
    Each delivers `opportunity_bytes`. `down` can name another trace."""
    down: DownSettings | None = None
    """Overrides for the direction away from the sink; on an added link, towards its first device."""
    nat: bool | None = None
    """Whether a packet from the sink's side passes only on a flow on which the other side has recently sent,
    as at a home router or a mobile carrier. No address is translated. It is off by default."""
    nat_udp_timeout_s: PositiveSeconds | None = None
    """How long `nat` keeps a UDP flow open after its last outgoing packet. The default of 65 is assumed."""
    nat_tcp_timeout_s: PositiveSeconds | None = None
    """The same for a TCP connection. The default of 30 minutes is assumed."""


class ChannelSettings(LinkSettings, frozen=True, kw_only=True):
    """The keys that apply only to a shared channel."""

    signal: SignalSettings | None = None
    """Makes the channel's rate and loss depend on distance. `{}` uses the profile's values.
    That is the default if all members have positions (docs/compare/motion.md)."""
    access: Literal["queue", "aloha", "csma"] | None = None
    """Senders take ideal turns (`queue`), do not listen (`aloha`), or listen and back off (`csma`)."""
    capture_db: Annotated[float, msgspec.Meta(gt=0, le=100)] | Literal["never"] | None = None
    """A frame survives an overlap if it is this much stronger."""
    retries: Annotated[int, msgspec.Meta(ge=0, le=255)] | None = None
    """How often `csma` resends an unacknowledged frame. With 0 there are no acknowledgements.
    It also applies to private links whose delivery ratio or signal was measured."""
    sensing_hops: Annotated[int, msgspec.Meta(ge=1, le=3)] | None = None
    """How many hops away a `csma` radio senses a sender, unless `signal` or measurements decide that.
    The default is 2. With `shared = true` or in a `[[channel]]` it is 1, so only neighbours are sensed."""
    deaf_backoff: bool | None = None
    """Whether a `csma` radio receives nothing while it backs off, as an AT86RF2xx with hardware CSMA."""
    sends_all_fragments: bool | None = None
    """Whether `csma` sends the rest of a packet after it has given up on a fragment. By default it stops."""
    spreading_factors: dict[str, Annotated[int, msgspec.Meta(ge=7, le=12)]] | None = None
    """LoRa devices that use a lower spreading factor than the profile, such as `{ "cam1*" = 7 }`."""
    class_a: Globs | None = None
    """LoRa devices that sleep, and can receive one frame after each that they send. Others always listen."""
    end_devices: Globs | None = None
    """Members that never forward. The others are gateways, and each of them receives every uplink in range.
    With a `lorawan` profile, the default is the birdhouses and `class_a`. `[]` makes the channel a mesh."""
    frequencies: Annotated[int, msgspec.Meta(ge=1, le=96)] | Region | None = None
    """How many frequencies `aloha` chooses from for each frame, or a LoRaWAN region.
    A region also sets the band, the duty cycle, the frame sizes and the receive windows of LoRa.
    The `lorawan` profiles have the 3 of `EU868`, and all others 1."""
    common: CommonLossSettings | None = None
    """The part of the loss that all receivers of a frame share, such as `{ loss_ratio = 0.1 }`."""
    pair: tuple[PairLossSettings, ...] | None = None
    """Other loss settings from some senders to some receivers."""
    attempt_loss_ratio: Annotated[float, msgspec.Meta(ge=0, le=1)] | None = None
    """The loss that a radio's retries hide. Frames that are sent once, such as broadcasts, have it in
    addition to `loss_ratio`. The default is the profile's, or 0 if `loss_ratio` is 0."""


class LinkClass(ChannelSettings, frozen=True, kw_only=True):
    """All links of a class."""

    shared: bool | None = None
    """Whether the links form one half-duplex channel, on which a broadcast reaches all neighbours.
    By default, the Wi-Fi, HaLow, 802.15.4 and LoRa links of `links.radio` do, and all others are private.
    """


class RadioLinks(LinkClass, frozen=True, kw_only=True):
    """Links between a birdhouse and any device except the sink."""

    profile: str | None = "wifi-edge"


class BackhaulLinks(LinkClass, frozen=True, kw_only=True):
    """All other links: between relays and hub, to the sink, and those of a plain network."""

    profile: str | None = "ethernet-100m"


class StorageLinks(LinkClass, frozen=True, kw_only=True):
    """Links from each storage host to the sinks and to the next host, and between sinks."""

    profile: str | None = "ethernet-100m"


class Links(Table, frozen=True, kw_only=True):
    """Settings by class of link."""

    radio: RadioLinks = RadioLinks()
    backhaul: BackhaulLinks = BackhaulLinks()
    storage: StorageLinks = StorageLinks()


class ExplicitLink(LinkSettings, frozen=True, kw_only=True):
    """Adds a link, or overrides one of the shape."""

    between: tuple[str, str]
    """The two devices that it connects."""
    remove: bool = False
    """Whether to remove the shape's link."""


class ExplicitChannel(ChannelSettings, frozen=True, kw_only=True):
    """A shared channel among `members`. It replaces the shape's links between members that are in range."""

    name: str
    """The channel's name in results and in the trace. It also seeds the channel's random losses."""
    members: Globs
    """The devices on the channel, as names or patterns."""
    pairs: tuple[tuple[str, str], ...] = ()
    """The members that are in range of each other. Default: all."""


class DeviceSettings(Table, frozen=True, kw_only=True):
    """Hardware, clocks and positions of devices. Later tables override earlier ones."""

    devices: Globs
    """The devices that this table applies to, as names or patterns."""
    profile: str | None = None
    """The hardware: a name from `birdhouse list devices`. By default, a birdhouse is an `esp32-cam` if it
    takes pictures, or has Wi-Fi or a cable, and otherwise a `sensor-node`."""
    battery_j: Annotated[float, msgspec.Meta(gt=0)] | None = None
    """The energy of a full battery. The device stops when it is used up.
    Default: the profile's, which never runs out during a run. Hub, sinks and storage hosts have mains."""
    cpu_share: Annotated[float, msgspec.Meta(gt=0, le=1)] | None = None
    """CPU limit as a share of one core. It is enforced only if given."""
    memory_mb: Annotated[int, msgspec.Meta(ge=1)] | None = None
    """Memory limit. It is enforced only if given."""
    queue_bytes: Annotated[int, msgspec.Meta(ge=1)] | None = None
    """Payload bytes of its own observations that a device can keep, in every architecture. A larger queue
    outlasts a longer outage. Default: 4 MB, or 16 MB with `large` and 32 MB with `huge` pictures;
    at least 4 MB for each started MiB of `sensor.payload_bytes`. A log adds its busiest hour."""
    enforce_profile: bool | None = None
    """Whether both fabrics enforce the profile's CPU share and disk."""
    disk: str | None = None
    """The storage medium: `ssd`, `hdd` or `sd-card`. Both fabrics enforce its commit time and wear."""
    disk_endurance_bytes: Annotated[float, msgspec.Meta(gt=0)] | None = None
    """Bytes of commits that the disk has left. Default: those of a new one."""
    clock_offset_s: float = 0.0
    """How far the device's clock is ahead at the start. A negative value puts it behind."""
    drift_ppm: float = 0.0
    """Drift of the device's clock and timers. A negative value makes them slow."""
    position_m: Position | None = None
    """`[x, y]`: metres to the east and north."""
    altitude_m: Altitude | None = None
    """The ground's height above sea level at a fixed device. Default: that in its file of positions."""
    position_deg: Degrees | None = None
    """`[latitude, longitude]`. The first such point of the spec or its track files is `[0, 0]` in metres."""
    track: TrackSettings | Waypoints | str | None = None
    """How the devices move. A list is short for `{ points = ... }`, and text for `{ file = ... }`."""
    listen_ratio: Ratio | None = None
    """The share of its idle time for which the radio listens. Frames wait for it.
    With 0, birdhouses sleep, and devices in other roles always listen."""
    forwards: bool | None = None
    """`false` makes a leaf, which does not route, cache or gossip for other devices.
    The stations of a Wi-Fi `[[channel]]` are leaves by default, and `true` makes them a mesh."""
    tx_power_dbm: Annotated[float, msgspec.Meta(ge=-100, le=100)] | None = None
    """Transmit power on channels with `signal`. Default: the channel's."""
    antenna_gain_dbi: Annotated[float, msgspec.Meta(ge=-60, le=60)] | None = None
    """Antenna gain minus cable loss, for both sending and receiving. Default: 0."""
    height_m: Annotated[float, msgspec.Meta(ge=0.1, le=1e4)] | None = None
    """The antenna's height above the surrounding ground, in an outdoor `signal.environment`. Default: 1.5."""
    sleep: bool | Sleep | None = None
    """Whether the devices sleep between connections (docs/compare/energy.md).

    A table also says when they connect.
    """
    battery_mah: Annotated[float, msgspec.Meta(ge=1e-6, le=1e9)] | None = None
    """The usable capacity at `battery_volts`, instead of `battery_j`."""
    battery_volts: Annotated[float, msgspec.Meta(ge=0.5, le=1000)] | None = None
    """The battery's nominal voltage. Default: the profile's, usually 3.7."""
    panel_w: Annotated[float, msgspec.Meta(ge=0, le=1e4)] | None = None
    """Peak power of a horizontal solar panel that charges the battery. Default: `lifetime.panel_w`."""
    shade_ratio: Ratio | None = None
    """The share of the light that the panel loses. Default in a run: half of `lifetime.shade_ratio`."""
    power: PowerSettings | None = None
    radio: RadioSettings | None = None

    def __post_init__(self) -> None:
        if isinstance(self.track, str):
            msgspec.structs.force_setattr(self, "track", TrackSettings(file=self.track))
        elif isinstance(self.track, tuple):
            msgspec.structs.force_setattr(self, "track", TrackSettings(points=self.track))


class SensorSettings(Table, frozen=True, kw_only=True):
    """One kind of observation on some devices."""

    kind: SensorKind = ""
    """A bundled kind, or any other name, whose values are then invented.
    With a `file` of readings, one of the file's kinds; by default all of them."""
    period_s: Annotated[float, msgspec.Meta(ge=1e-3, le=1e8)] = msgspec.field(default_factory=float)
    """The time between two observations of one device. It is required, except that a log sets its own."""
    devices: Globs = "cam*"
    """The default means all birdhouses if no name is like `cam1`. `*` omits sinks and storage hosts."""
    file: str | None = None
    """A table of readings to replay, one per period, or a log (see `trigger`). It is relative to the spec."""
    columns: dict[str, str] | str | None = None
    """Which column of `file` is which, such as `{ device = "entity_id", value = "state" }`."""
    table: TableOptions | None = None
    """Other options for reading `file`, such as `missing` and `timezone`."""
    pictures: Pictures = "small"
    """For photographs: `small` has 5 to 60 kB, `large` 80 to 250 kB like an ESP32-CAM, and `huge` 1 MB."""
    jitter_s: Seconds = 0.0
    """Maximum random delay of each observation after its scheduled time. At most `period_s`."""
    payload_bytes: Annotated[int, msgspec.Meta(ge=1, le=PAYLOAD_BYTES_MAX)] | None = None
    """Replaces the data with this many random bytes, which jobs and routes cannot read as a value."""
    trigger: Literal["timer", "motion", "file"] = "timer"
    """With `motion`, observations come at random times (a Poisson process), on average every `period_s`.
    With `file`, each row of `file` is sent once, at its own time, with its size or else `payload_bytes`."""
    deadline_s: PositiveSeconds | None = None
    """The deadline of this kind, in place of the run's. It may be shorter or longer."""
    urgent: bool = False
    """Whether this kind overtakes pictures, and outlasts them in a full queue. For up to 1,400 bytes."""
    daylight_only: bool = False
    """Whether to skip the observations between sunset and sunrise. `sun` gives the place and the date."""
    unit: Annotated[str, msgspec.Meta(max_length=32)] | None = None
    """The unit of the invented values, or of a file that states none."""
    range: tuple[float, float] | None = None
    """The lowest and the highest invented value; by default 0 and 100.
    With it, `temperature` and `humidity` are invented too. For a counter, it is the increase per hour."""
    curve: Curve = "smooth"
    """How invented values change. `on-off` gives 0 or 1, and keeps a state for ten periods on average.
    `counter` never falls, and gives whole numbers unless it has a `unit`."""

    @property
    def is_log(self) -> bool:
        """Whether its file gives the times and sizes of its observations, and no values."""
        return self.trigger == "file"

    @property
    def describes_values(self) -> bool:
        """Whether `range` or `curve` asks for invented values."""
        return bool(self.range) or self.curve != "smooth"

    @property
    def is_bundled(self) -> bool:
        """Whether it replays one of the bundled data sets."""
        return self.kind in KINDS and not self.file and not self.describes_values

    @property
    def value_unit(self) -> str:
        """The unit of a sensor without a file. Empty if it has none."""
        return unit_name(self.unit) if self.unit else SENSOR_UNITS.get(self.kind, "")

    @property
    def invented(self) -> Quantity | None:
        """The range, the unit and the curve of its values, if they are invented."""
        if self.is_bundled or self.file or self.payload_bytes:
            return None
        low, high = self.range or (0, 1 if self.curve == "on-off" else 100)
        return Quantity(float(low), float(high), self.value_unit, self.curve)


class StorageSettings(Table, frozen=True, kw_only=True):
    """Where observations are stored. With a storage tier, a gateway on the sink writes them to it."""

    kind: Literal["none", "sink", "primary-backup", "paxos", "sharded"] = "sink"
    """The kind of storage tier. With `none`, also spelled `sink`, the sink uses its own disk."""
    hosts: Annotated[int, msgspec.Meta(ge=2, le=100)] = 5
    """Number of storage hosts, named `store1` to `storeN`."""
    groups: Annotated[int, msgspec.Meta(ge=1, le=100)] = 3
    """Number of replica groups in a sharded store, not counting the controller."""
    replicas: Annotated[int, msgspec.Meta(ge=1, le=9)] = 3
    """Replicas per group."""
    gateways: Annotated[int, msgspec.Meta(ge=1, le=9)] = 1
    """Number of redundant gateways. They run on `sink`, `sink2`, ..., which all have the same links.

    A `[[link]]` or `[[channel]]` of `sink` applies to all, except to pairs with a table of their own.
    """
    keep_days: Annotated[float, msgspec.Meta(gt=0)] | None = None
    """Retention: observations are deleted this many days after they were stored. Default: never."""
    keep_bytes: Annotated[int, msgspec.Meta(ge=1)] | None = None
    """Retention: the oldest observations by event time are deleted while keys and values exceed this size,
    not counting replication. It can be text such as "20GB". Default: no limit.
    """
    election_timeout_s: Annotated[float, msgspec.Meta(ge=0.01, le=3600)] | None = None
    """The timeout after which a leader or primary is replaced. Clients' timeouts grow with it.
    Default: five round trips between the hosts, and at least 0.5.
    Rare readings lengthen it in runs of over 3 hours, or if no fault can hit the store.
    """
    takeover_s: Annotated[float, msgspec.Meta(ge=0.01, le=3600)] | None = None
    """The timeout after which another gateway takes over. Default: two round trips, and at least 2.
    Rare readings lengthen it in the same runs as `election_timeout_s`."""

    def __post_init__(self) -> None:
        if self.kind == "none":  # results and saved data use one spelling
            msgspec.structs.force_setattr(self, "kind", "sink")


class JobSettings(Table, frozen=True, kw_only=True):
    """An aggregation job that runs once over the stored data (docs/data/jobs.md)."""

    job: str
    """The name of a built-in job (`hourly`), or a job file relative to the spec (`mine.py`)."""
    at_s: Seconds | None = None
    """When it is submitted; by default just after the deadline of the last observation."""
    parameters: dict[str, str | int | float | bool] = msgspec.field(default_factory=dict)
    """Parameters passed to the job."""
    on_the_way: bool = False
    """Whether to compute the result in the network too, hop by hop. At most one job can set this."""
    epoch_s: PositiveSeconds = 5.0
    """Interval between batches of the in-network aggregation."""


class Variant(Table, frozen=True, kw_only=True):
    """An architecture with changed options, under a name of its own."""

    of: ArchitectureName
    """A built-in architecture, `program`, or your own protocol by its name or its file."""
    options: dict[str, Any] = msgspec.field(default_factory=dict)
    """Overrides for that architecture's table."""


class FabricSettings(Table, frozen=True, kw_only=True):
    """Whether the experiment is simulated or emulated, and how."""

    default: Literal["auto", "simulation", "mininet"] = "auto"
    """The fabric unless `--fabric` is given. `auto` is Mininet if it can run the spec here."""
    enforcer: Literal["auto", "ether", "netem"] = "auto"
    """The link emulator on Mininet. `auto` is the ether (docs/failures/emulation.md)."""
    disk_sync_ms: Seconds = 1.0
    """Duration of a disk sync in an experiment, on both fabrics."""
    dilation: Annotated[float, msgspec.Meta(ge=1, le=100)] | Literal["auto"] = "auto"
    """How many times slower than real time Mininet runs. `auto` finds a factor that gives a valid run."""


TIME_LAPSE_SPEED = 600.0
"""The default `replay_speed` at which a short run shows hours of the bundled weather."""
JOB_TIME_RATIO = 0.9
"""A job's share of the time after the last deadline. Before it, the gateway stores the last arrivals."""
_JOB_S = 5.0
"""The least time that a job takes from the measurement window, if the run has room."""
_JOB_S_MIN = 1.0
"""With less time than this after the last deadline, a job does not wait for that deadline."""


class Spec(_OptionTables, frozen=True, kw_only=True):
    """One experiment. Every key has a default. Each architecture has a table of options, such as `[star]`."""

    name: Annotated[str, msgspec.Meta(max_length=80, extra_json_schema={"pattern": _SPEC_NAME})] = (
        "experiment"
    )
    """Names the folder of the results, and their report, which otherwise takes the name of the spec's file.
    It may have letters, digits, `.`, `_` and `-`."""
    description: str = ""
    """Free text that says what the experiment is about."""
    seed: Annotated[int, msgspec.Meta(ge=0)] = 1
    """Seeds all random choices. In the simulation, the same spec and seed give the same run."""
    duration_s: PositiveSeconds = 120.0
    """The length of the run, with warm-up and cool-down. A final job may add up to 15 s.
    By default it is longer where the sensors and faults need that (docs/reference/experiment-rules.md)."""
    warmup_s: Seconds = 5.0
    """Initial period that the metrics ignore, while connections are set up. Sensors start halfway in.
    A run that is too short for the default gets a shorter one, and one with `tls` a longer one."""
    deadline_s: PositiveSeconds = 60.0
    """An observation is on time if it arrives within this time of being due, even if it is generated later.
    The default is at most half of the run, or `cooldown_s` if that is set. A sensor may have its own."""
    cooldown_s: Seconds | None = None
    """Final period without new observations. Its default and minimum is the longest deadline.
    A job without `at_s` adds its own time to the default (docs/data/jobs.md)."""
    subscribers: Literal["storage", "all"] = "storage"
    """Who must receive every observation: the sink (`storage`), or the sink and all birdhouses (`all`)."""
    replay_speed: PositiveSeconds = TIME_LAPSE_SPEED
    """Seconds of data time that pass in one second of the run. It is 1 by default.
    Only `up` and runs of under an hour get 600, if all their sensors replay bundled data."""
    architectures: Annotated[tuple[str, ...], msgspec.Meta(min_length=1)] = ("star", "caching", "gossip")
    """The variants to compare: from `birdhouse list architectures` or `[variant.NAME]`, or `.py` files.
    Stated variants replace the default, but a single one that does not offload is added to it.
    If the spec names a `lorawan` profile, the default also has `star-lorawan`. On a LoRaWAN site it comes
    first, so a single run uses it (docs/compare/radio.md#lorawan)."""
    network: AnyShape = Tree()
    """The devices and which of them are linked. `shape` selects the other keys. Default: a tree."""
    links: Links = Links()
    link: tuple[ExplicitLink, ...] = ()
    channel: tuple[ExplicitChannel, ...] = ()
    device: tuple[DeviceSettings, ...] = ()
    sensor: tuple[SensorSettings, ...] = (
        SensorSettings(kind="temperature", period_s=1.0, devices="birdhouses"),
    )
    """What the devices observe. Default: the temperature on every birdhouse, once a second.
    A spec with flows, programs or clients has no default, unless it needs readings: for a job, a viewer,
    a variant, or several listed `architectures`."""
    roaming: RoamingSettings | None = None
    site: tuple[Site, ...] = ()
    fault: tuple[FaultSettings, ...] = ()
    random_fault: tuple[RandomFault, ...] = ()
    cascade: tuple[Cascade, ...] = ()
    lifetime: LifetimeSettings = LifetimeSettings()
    traffic: tuple[TrafficSettings, ...] = ()
    program: tuple[ProgramSettings, ...] = ()
    variant: dict[str, Variant] = msgspec.field(default_factory=dict)
    storage: StorageSettings = StorageSettings()
    gateway: Routing = Routing()
    """Routes and destinations of the sink's gateway (docs/data/routes.md)."""
    gateways: dict[str, Routing] = msgspec.field(default_factory=dict)
    """Upstream gateways by device or role. A destination with `type = "gateway"` forwards to them."""
    job: tuple[JobSettings, ...] = ()
    route_convergence_s: Seconds | RouteRepair = DEFAULT_REPAIR_S
    """Delay between a change of the network and the update of its routes, or a routing protocol's name."""
    expect: dict[str, float | str] = msgspec.field(default_factory=dict)
    """Conditions on a run's figures, such as `scheduled_ratio = ">= 0.9"` (docs/reference/figures.md)."""
    fabric: FabricSettings = FabricSettings()
    ipv6: bool = False
    """Whether each device on Mininet also has an IPv6 address and routes, for your own programs."""
    pcap: bool = False
    """Whether to capture the packets of every link."""
    route_metric: Literal["signal", "nominal"] = "signal"
    """Routes weigh a hop by its `signal` or its measurements. With `nominal` they ignore both."""
    protocol: dict[str, ProtocolSettings] = msgspec.field(default_factory=dict)
    messages: bool = False
    """Whether to record every message for `birdhouse replay`. Only runs on Mininet need it."""
    question: QuestionSettings | None = None
    """Makes the spec a question for `birdhouse question`. Other commands ignore it."""
    client: tuple[ClientSettings, ...] = ()
    change: tuple[ChangeSettings, ...] = ()
    ignore: tuple[str, ...] = ()
    """Codes of diagnostics that are not reported (docs/reference/diagnostics.md)."""
    idle_timers: Literal["workload", "fixed"] = "workload"
    """Default keep-alives and heartbeats follow the sensors' period and the deadline, unless `fixed`."""
    usage_interval_s: Annotated[int, msgspec.Meta(ge=1, le=100_000_000)] | None = None
    """Seconds between a simulation's usage records. Default: 1, or as needed for at most 600 intervals."""
    sun: SunSettings = SunSettings()
    tcp: TcpSettings = TcpSettings()
    lorawan: LorawanSettings = LorawanSettings()
    profile_loss: dict[str, Annotated[float, msgspec.Meta(ge=0, le=1)]] = msgspec.field(default_factory=dict)
    """Replaces the `loss_ratio` that link profiles assume, such as `{ "802.15.4" = 0.01 }`.
    Links whose loss is set or measured keep it."""
    terrain: TerrainSettings = TerrainSettings()
    viewer: tuple[ViewerSettings, ...] = ()
    tls: bool | Literal["resumed"] = False
    """Whether the architectures pay for encryption. With `resumed`, a client of the star resumes its last TLS
    session (docs/compare/energy.md#encryption)."""

    def __post_init__(self) -> None:
        check_codes(self.ignore, "ignore")
        check_traffic(self.traffic)
        if not re.fullmatch(_SPEC_NAME, self.name):
            hint = "use letters without accents, digits, '.', '_' or '-', starting with a letter or digit"
            raise InputError(f"{self.name!r} is not a valid folder name", key="name", hint=hint)
        check_programs(self.program)

    @property
    def time_lapse(self) -> float | None:
        """`replay_speed`, if it makes the times of any sensor differ from run time."""
        if self.replay_speed == 1 or all(sensor.file for sensor in self.sensor):
            return None
        return self.replay_speed

    @property
    def own_figures(self) -> tuple[str, ...]:
        """The names of the programs' figures."""
        return tuple(dict.fromkeys(figure for program in self.program for figure in program.figures))

    @property
    def is_plain(self) -> bool:
        """Whether the network has only the user's own hosts and programs."""
        return isinstance(self.network, Plain)

    @property
    def network_file(self) -> str:
        """The file or script that describes the network. Empty if there is none."""
        if isinstance(self.network, NetworkFile | Plain):
            return self.network.file or ""
        return ""

    @property
    def deadlines(self) -> Deadlines:
        """The deadline of each kind."""
        by_kind_s = {
            sensor.kind: sensor.deadline_s
            for sensor in self.sensor
            if sensor.deadline_s and sensor.deadline_s != self.deadline_s
        }
        return Deadlines(self.deadline_s, by_kind_s)

    @property
    def effective_cooldown_s(self) -> float:
        """`cooldown_s`, or else the longest deadline plus the time for the jobs that start after it."""
        if self.cooldown_s is not None:
            return self.cooldown_s
        has_final_job = any(job.at_s is None for job in self.job)
        deadline_s = self.deadlines.longest_s
        if not has_final_job:
            return deadline_s
        window_s = max(0.0, self.duration_s - self.warmup_s - deadline_s)
        # This ignores the faults, so that a job has the same input with and without them.
        job_s = max(_JOB_S, deadline_s / 2)
        return deadline_s + min(job_s, window_s / 2)

    @property
    def counted_s(self) -> tuple[float, float]:
        """Start and end of the measurement window. On a plain network, it is the whole run."""
        if self.is_plain:
            return 0.0, self.duration_s
        return self.warmup_s, self.duration_s - self.effective_cooldown_s

    @property
    def has_triggers(self) -> bool:
        """Whether some faults depend on what happens in the run."""
        return bool(self.cascade) or any(fault.when is not None for fault in self.fault)

    def submitted_s(self, job: JobSettings) -> float:
        """When a job is submitted. By default, every observation has had its deadline by then."""
        if job.at_s is not None:
            return job.at_s
        cooldown_s = self.effective_cooldown_s
        spare_s = cooldown_s - self.deadlines.longest_s
        if spare_s < _JOB_S_MIN:
            return self.duration_s - cooldown_s / 3
        return self.duration_s - JOB_TIME_RATIO * spare_s
