"""The tables of a spec that describe failures (docs/failures/failures.md)."""

from inspect import get_annotations
from typing import TYPE_CHECKING, Annotated, Literal, cast

import msgspec

from topologies.spec.values import Globs, Kbps, PositiveSeconds, Ratio, Seconds, Table
from underlay.faults.catalogue import KINDS
from underlay.faults.parameters import PARAMETERS, with_parameters

Count = Annotated[int, msgspec.Meta(ge=1)]
Name = Annotated[str, msgspec.Meta(min_length=1, max_length=80)]
Age = Annotated[float, msgspec.Meta(ge=1e-3, le=1e12)]
Shape = Annotated[float, msgspec.Meta(ge=0.1, le=10)]

if TYPE_CHECKING:
    FaultKind = str
else:
    FaultKind = Literal[*KINDS]


class Site(Table, frozen=True, kw_only=True):
    """Devices that can fail together, because they share a place or a power supply."""

    name: Name
    """The name that a fault's `site` refers to."""
    devices: Globs
    """The devices at the site, as names or patterns."""


# The parameters have no bounds here, because the released schema has none. `parse_request` checks the bounds,
# as it does for faults from any other source.
@with_parameters(bounded=False)
class FaultKeys(Table, frozen=True, kw_only=True):
    """What a fault does, and to what."""

    name: Name | None = None
    """The name that `after` refers to. It also seeds the table's random numbers."""
    kind: FaultKind
    """What happens. `birdhouse list faults` describes each kind."""
    device: str | None = None
    """A device or a role (`hub`, `cache`, `sink`)."""
    devices: Globs | None = None
    """Several devices. A link fault hits their links, and a partition cuts them off."""
    site: Globs | None = None
    """Names or patterns of sites. Each fails as a whole. A link fault hits the links that leave it."""
    count: Count | None = None
    """The seed picks this many of the devices, links or sites."""
    between: tuple[str, str] | None = None
    """For a link fault: two neighbours. A one-way-cut is from the first to the second."""
    groups: tuple[tuple[str, ...], ...] | None = None
    """For partition: devices or patterns; those in no group form one more."""
    for_s: PositiveSeconds | None = None
    """How long the fault lasts. Default: to the end."""


class Condition(Table, frozen=True, kw_only=True):
    """What a fault waits for: `leader`, `log`, `have_data_ratio`, `queue_bytes`, `backlog` or `event`."""

    leader: Globs | None = None
    """One of these devices is or becomes leader or primary in the storage tier."""
    group: str | None = None
    """For `leader`: the replica group. Default: any."""
    log: Annotated[str, msgspec.Meta(min_length=1)] | None = None
    """A program prints this text, which is not a pattern. At `at_s`: the device that printed it last."""
    have_data_ratio: Annotated[float, msgspec.Meta(gt=0, le=1)] | None = None
    """An observation has reached this share of the subscribers."""
    queue_bytes: Annotated[int, msgspec.Meta(ge=0)] | None = None
    """A device's send queue on a link was longer than this."""
    backlog: Annotated[int, msgspec.Meta(ge=0)] | None = None
    """More than this many observations of one device have not reached a sink."""
    event: str | None = None
    """This event is recorded in the trace, such as `spool-full`."""
    nth: Count | None = None
    """For `event`: only every n-th record counts."""
    on: Globs | None = None
    """The devices to watch; for `have_data_ratio`, the origins of the observations. Default: all."""


class FaultSettings(FaultKeys, frozen=True, kw_only=True):
    """A fault at a time, after another fault, or when a condition is met."""

    at_s: Seconds | None = None
    """When it begins. With `after` or `when`: earlier causes are ignored."""
    after: str | None = None
    """The name of a fault, random fault or cascade. This fault begins whenever that one begins."""
    when: Condition | None = None
    delay_s: Seconds | None = None
    """For `after` and `when`: time from the cause to the fault."""
    every_s: Annotated[float, msgspec.Meta(ge=1e-3, le=1e8)] | None = None
    """Repeats the fault at this interval."""
    times: Count | None = None
    """Maximum number of occurrences. Default: once for `when` without `every_s`, else no limit."""
    to_s: Seconds | None = None
    """It begins only before this time."""
    streams: Annotated[tuple[int, ...], msgspec.Meta(min_length=1, max_length=2)] | None = None
    """For degrade: selects the link's random numbers during and after it. `birdhouse timeline` sets it."""
    recurring: bool | None = None
    """Whether battery life and monthly data assume that it keeps happening. Default: if it repeats."""


class RandomFault(FaultKeys, frozen=True, kw_only=True):
    """Seeded random failures of each device, link or site. A repair makes the part as good as new."""

    kind: FaultKind = "crash"
    law: Literal["device", "disk"] | None = None
    """Uses the failure distribution and repair time of each device's profile or storage medium."""
    mtbf_s: Annotated[float, msgspec.Meta(gt=0)] | None = None
    """Mean time from a repair to the next failure, without infant mortality and wear-out."""
    shape: Shape | None = None
    """The Weibull shape of that time. The default, 1, gives an exponential distribution."""
    infant_ratio: Annotated[float, msgspec.Meta(ge=1e-9, lt=1)] | None = None
    """Infant mortality: the share of new parts that fail from defects within `infancy_s`."""
    infancy_s: Age | None = None
    """The age by which `infant_ratio` of the parts have failed from defects."""
    wear_out_s: Age | None = None
    """The age by which 63 % of the parts have worn out."""
    wear_out_shape: Shape | None = None
    """The Weibull shape of wear. Default: 3."""
    age_s: Annotated[float, msgspec.Meta(ge=0, le=1e12)] | None = None
    """The age of the parts at `from_s`. Default: new."""
    speedup: Annotated[float, msgspec.Meta(ge=1, le=1e12)] | None = None
    """Seconds of ageing in one second of the run. It does not shorten `mttr_s` or `for_s`."""
    beta: Ratio | None = None
    """The share of failures that have a common cause and hit a whole group at once."""
    beta_group: Literal["all", "site"] | None = None
    """The groups for `beta`: all targets (the default), or those of each site."""
    mttr_s: PositiveSeconds | None = None
    """Mean of the exponential time to repair. `for_s` gives a fixed time instead."""
    from_s: Seconds = 0.0
    """When the parts begin to age and can fail."""
    to_s: Seconds | None = None
    """No failure begins after this time."""


class Cascade(FaultKeys, frozen=True, kw_only=True):
    """Devices fail from overload. The load is the traffic that a device sends and forwards."""

    kind: FaultKind = "crash"
    capacity_kbps: Kbps | None = None
    """A device fails when its load exceeds this."""
    tolerance_ratio: Annotated[float, msgspec.Meta(ge=0, le=1e6)] | None = None
    """Its capacity is this much above its highest load before the first fault, or `capacity_kbps` if more."""
    window_s: Annotated[int, msgspec.Meta(ge=1, le=3600)] = 3
    """The load is averaged over this window."""
    wear_bytes: Annotated[float, msgspec.Meta(ge=1, le=1e18)] | None = None
    """A device wears out after sending this much on average (Weibull, shape 3)."""
    charge_ratio: Annotated[float, msgspec.Meta(gt=0, le=1)] | None = None
    """For empty-battery: the share of its capacity that a battery has at the start and after a recharge.
    Default: 1, unless the table limits the load.
    """

    def __post_init__(self) -> None:
        limits = (self.capacity_kbps, self.tolerance_ratio, self.wear_bytes, self.charge_ratio)
        if self.kind == "empty-battery" and all(limit is None for limit in limits):
            msgspec.structs.force_setattr(self, "charge_ratio", 1.0)


for _table in (FaultKeys.__base__, FaultSettings, RandomFault, Cascade):
    _taken = PARAMETERS.keys() & get_annotations(cast("type", _table))
    assert not _taken, f"a fault's parameter needs another name than the table's key `{min(_taken)}`"
