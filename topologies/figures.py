"""Defines each figure of a run once: its name, source, unit, direction, label and meaning.

A figure is an attribute of a section below, and its docstring is its meaning. From these definitions follow
the columns of `summary.csv`, the keys of `[expect]`, the rows of the full table and of the report, and the
reference in `docs/reference/figures.md`.

`topologies.metrics` computes the values. A figure names its value by a path, not by a function, because specs
are checked against this module and must not load the metrics.

A *pair* is one observation and one subscriber. Its *fate* is what became of it, such as on time or lost.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import KW_ONLY, dataclass, replace
from typing import Any, ClassVar, Literal, NamedTuple

from topologies.formats import (
    age,
    battery_life,
    bit_rate,
    count,
    dollars,
    joules,
    per_second,
    percent,
    plain,
    seconds,
    significant,
)
from underlay.wording import size

REVISION = 24
"""Raise it when a figure is added or corrected, so that stored summaries are computed again."""

Better = Literal["more", "less"] | None


class Unit(NamedTuple):
    """What a figure's values are, and how tables write them."""

    name: str
    format: Callable[[float], str] = str
    words: tuple[str, ...] = ()
    """All possible values, if they are words."""


RATIO = Unit("0 to 1", percent)
SAVING = Unit("at most 1", percent)
SECONDS = Unit("s", seconds)
LATENCY = Unit("s, empty if infinite", seconds)
AGE = Unit("s", age)
BYTES = Unit("bytes", size)
MEGABYTES = Unit("MB", lambda value: size(1e6 * value))
JOULES = Unit("J", joules)
RATE = Unit("1/s", per_second)
BIT_RATE = Unit("kbit/s", bit_rate)
DOLLARS = Unit("US dollars", dollars)
COUNT = Unit("count", count)
NUMBER = Unit("number", plain)
OWN = Unit("as the program printed it", significant)
NOTE = Unit("")
"""Describes the run and measures nothing, so `[expect]` does not accept it."""


def one_of(*words: str) -> Unit:
    return Unit(", ".join(words), words=words)


@dataclass
class Figure:
    """One value of a run. A name that ends in `_of_` stands for one figure for each kind of data."""

    path: str
    """Attributes or keys that lead from a `Summary` to the value. The step `*` selects the kind of data,
    or else sums over a list. If a step finds None, the value is None."""
    unit: Unit
    better: Better = None
    label: str = ""
    """Its row in the full table, which may contain `{deadline}` and `{kind}`. Without one it has no row."""
    _: KW_ONLY
    rare: bool = False
    """The row appears only if some run has a value other than 0."""
    when: str = ""
    """The row appears only if this path leads to a true value in some run."""
    column: bool = True
    """False for a figure that is only in the table, and not in `summary.csv`."""
    name: str = ""
    """The name of the section's attribute that holds this figure."""
    kind: str | None = None
    """Set by `for_kinds`."""

    def __set_name__(self, section: type, name: str) -> None:
        self.name = name

    @property
    def by_kind(self) -> bool:
        return self.name.endswith("_of_")

    def of(self, summary: object) -> Any:
        """The value in one run. Split a figure that is `by_kind` with `for_kinds` first."""
        return follow(self.path, summary, self.kind)

    def for_kinds(self, summaries: Iterable[object]) -> list[Figure]:
        """One figure for each kind of data in these runs."""
        path_to_kinds, _, _ = self.path.partition(".*")
        kinds = {kind for summary in summaries for kind in follow(path_to_kinds, summary)}
        return [replace(self, name=self.name + kind, kind=kind) for kind in sorted(kinds)]


def follow(path: str, value: Any, kind: str | None = None) -> Any:
    """Follow a `Figure.path`.

    >>> follow("a.*", {"a": [1, 2]}), follow("*.real", {"motion": 5}, "motion"), follow("b.real", {"a": 1})
    (3, 5, None)
    """
    while path and value is not None:
        step, _, path = path.partition(".")
        if step == "*" and kind is None:
            return sum(follow(path, item) for item in value)
        if isinstance(value, dict):
            key = kind if step == "*" else step
            value = value.get(key)
        else:
            value = getattr(value, step)
    return value


SECTIONS: list[type[Section]] = []
"""In the order of the full table."""


class Section:
    """The figures under one heading, in the order of their rows."""

    title: ClassVar[str]
    figures: ClassVar[list[Figure]]

    def __init_subclass__(cls, title: str) -> None:
        cls.title = title
        cls.figures = [value for value in vars(cls).values() if isinstance(value, Figure)]
        taken = {figure.name for section in SECTIONS for figure in section.figures} & vars(cls).keys()
        assert not taken, f"another section has a figure named {min(taken)}"
        SECTIONS.append(cls)


class Run(Section, title="The run"):
    name = Figure("run.name", NOTE)
    """The name of the spec."""
    architecture = Figure("run.architecture", NOTE)
    """The architecture of the edge network."""
    seed = Figure("run.seed", NOTE)
    """The seed of all random choices."""
    fabric = Figure("run.fabric", one_of("simulation", "mininet"))
    """Where it ran."""
    simulated = Figure("run.simulated", NOTE)
    """Whether it fell back to the simulation."""
    validity = Figure("run.validity", one_of("valid", "not verified", "invalid"))
    """Whether the emulator was accurate enough."""
    tolerated_lateness_s = Figure("run.tolerated_lateness_s", NOTE)
    """How late the machine was at worst, in an `invalid` run that still counts. Otherwise empty."""
    dilation = Figure("run.dilation", NOTE)
    """How many times slower than real time the emulation ran."""
    subscribers = Figure("run.subscribers", NOTE)
    """Who must receive every observation: `storage` or `all`."""
    deadline_s = Figure("run.deadline_s", NOTE)
    """The longest latency that is on time."""
    deadline_s_of_ = Figure("run.kind_deadlines_s.*", NOTE)
    """The deadline of a kind of data, if it differs from `deadline_s`."""
    tier_kind = Figure("tier.kind", NOTE)
    """The kind of storage."""
    weight = Figure("survivors.weight", NOTE)
    """The sampling weight of the victims of `--kill`. Average the rows by it."""


class Delivery(Section, title="Delivery"):
    scheduled = Figure("ledger.fates.scheduled", COUNT, None, "scheduled")
    """Pairs of an observation and a subscriber that were due in the measurement window."""
    scheduled_ratio = Figure("ledger.fates.ratio", RATIO, "more", "on-time rate (within {deadline})")
    """The on-time rate: the share of `scheduled` that arrived within the deadline."""
    scheduled_ratio_of_ = Figure("ledger.by_kind.*.ratio", RATIO, "more", "on-time rate of {kind} data")
    """`scheduled_ratio` of one kind of data."""
    ongoing_since_s = Figure("ongoing_since_s", SECONDS)
    """When a permanent or repeating `[[fault]]` began, or a battery ran out for good. Otherwise empty."""
    ongoing_scheduled = Figure("ongoing.scheduled", COUNT)
    """The pairs that were due since then. `summary.json` has their fates in `ongoing`."""
    ongoing_ratio = Figure("ongoing.ratio", RATIO, "more")
    """The ongoing rate: the share of `ongoing_scheduled` that was on time."""
    observations = Figure("delivery.observations", COUNT)
    """Counted observations that were generated."""
    expected = Figure("delivery.expected", COUNT)
    """The pairs of these observations."""
    delivery_ratio = Figure("delivery.ratio", RATIO, "more", "on-time rate of generated data")
    """The share of `expected` that was on time."""
    delivery_ratio_of_ = Figure("by_kind.*.ratio", RATIO, "more")
    """`delivery_ratio` of one kind of data."""
    delivery_ratio_ever = Figure("delivery.ratio_ever", RATIO, "more", "generated data that arrived")
    """The share of `expected` that arrived, however late."""
    undelivered = Figure("delivery.undelivered", COUNT, "less")
    """Expected pairs that never arrived."""
    late = Figure("ledger.fates.late", COUNT, "less", "late", rare=True)
    """Pairs that arrived after the deadline."""
    under_way = Figure("ledger.fates.under_way", COUNT, "less", "in flight at the end", rare=True)
    """Pairs that were in flight at the end of the run."""
    lost_on_the_way = Figure("ledger.fates.lost", COUNT, "less", "lost before arrival", rare=True)
    """Pairs with the fate `lost`."""
    no_path = Figure("ledger.fates.no_path", COUNT, "less", "no route", rare=True)
    """Pairs that had no route to their subscriber."""
    never_made = Figure("ledger.fates.never_made", COUNT, "less", "not generated", rare=True)
    """Pairs whose observation was due, but not generated."""
    finished_ratio = Figure("finished_ratio", RATIO, None, "finished with a result", when="finished")
    """The share of `observations` that a protocol finished with `ctx.finish`, which counts as arriving."""
    finished_share_of_ = Figure("finishing.*.finished_share", RATIO)
    """The share of one kind's arrived observations that was finished. Only in runs that finish some."""
    travelling_ratio_of_ = Figure("finishing.*.travelling_ratio", RATIO, "more")
    """`delivery_ratio` of one kind of data, without what a protocol finished early, as a filter does."""
    missed_by_sleepers = Figure("missed_by_sleepers", COUNT, "less", "messages missed in sleep", rare=True)
    """Messages of your protocol that never arrived because their addressee slept, in the whole run."""
    wrong_readings = Figure("wrong_readings", COUNT, "less", "wrong readings", rare=True)
    """Readings whose value a `bad-sensor` changed, including those of the warm-up and any that were lost."""
    sensor_forwarding = Figure("sensor_forwarding", NOTE)
    """Which sensors began to forward for others during a fault, if none did before. Otherwise empty."""
    dead_letters = Figure("dead_letter_count", COUNT, "less", "rejected as dead letters", rare=True)
    """Observations that the sink's gateway rejected and stored nowhere."""
    lost_after_arrival = Figure(
        "lost_in_storage", COUNT, "less", "arrived, then lost in storage", when="tier.lost", column=False
    )
    held_ratio = Figure(
        "tier.held_ratio", RATIO, "more", "arrivals stored at the end", when="tier.lost", column=False
    )
    latency_p50_s = Figure("delivery.p50_s", LATENCY, "less", "latency p50")
    """The median latency. An undelivered pair counts as infinite."""
    latency_p99_s = Figure("delivery.p99_s", LATENCY, "less", "latency p99")
    """The 99th percentile of that latency."""
    latency_p50_s_of_ = Figure("by_kind.*.p50_s", LATENCY, "less", "latency p50 of {kind} data")
    """`latency_p50_s` of one kind of data."""
    latency_p99_s_of_ = Figure("by_kind.*.p99_s", LATENCY, "less", "latency p99 of {kind} data")
    """`latency_p99_s` of one kind of data."""
    storage_delivery_ratio = Figure(
        "storage.ratio", RATIO, "more", "on-time rate to the sink", when="run.to_all"
    )
    """`delivery_ratio` to the sink alone."""
    survivors_delivery_ratio = Figure(
        "survivors.ratio", RATIO, "more", "on-time rate among survivors", when="survivors.k"
    )
    """`delivery_ratio` between survivors, after the last permanent crash."""
    survivors_reachable_ratio = Figure("survivors.reachable_ratio", RATIO, "more")
    """The share of the survivors' pairs that still have a route."""
    failed = Figure("survivors.k", COUNT)
    """Devices permanently down by the end of the measurement window. With `--kill`, only its victims."""
    crashed = Figure("survivors.crashed", COUNT)
    """Devices that crashed before the measurement window ended, whether or not they returned."""
    collisions = Figure("access.*.collisions", COUNT, "less", "collisions", rare=True)
    """Collisions under `aloha` or `csma`, over the whole run."""
    link_retries = Figure("access.*.retries", COUNT, "less")
    """Frames that a radio repeated on such a channel."""
    queue_dropped = Figure(
        "traffic.queue_dropped", COUNT, "less", "packets dropped at a full queue", rare=True
    )
    """Packets dropped at the full queue of a link."""
    reordered = Figure("verdict.reordered", COUNT, "less", "arrivals out of order", rare=True)
    """Arrivals at the sink after a later observation of the same sensor."""
    reordered_across = Figure("verdict.reordered_across", COUNT, "less")
    """Arrivals at the sink after a later observation of another device."""
    availability = Figure("ledger.availability", RATIO, "more")
    """The share of the measurement window in which a source's latest observation was on time."""


class Reasons(Section, title="Reasons"):
    reason = Figure("ledger.main_reason", NOTE)
    """The main reason why pairs were not on time."""
    reason_group = Figure("ledger.main_reason_group", NOTE)
    """A key that is the same in other runs with this reason."""
    survivors_reason = Figure("survivors.reason", NOTE)
    """The main reason why pairs between survivors were not on time."""
    survivors_reason_group = Figure("survivors.reason_group", NOTE)
    """The grouping key of `survivors_reason`."""
    storage_reason = Figure("ledger.main_storage_reason", NOTE)
    """The main reason why arrivals were stored late or lost."""
    client_reason = Figure("clients.reason", NOTE)
    """The main reason why the store did not answer its clients."""
    limit = Figure("main_limit", NOTE)
    """The saturated resource, if any.

    Without sensors, [the clients' bottleneck](failures/clients.md#the-limit).
    """
    unknown_ratio = Figure("ledger.unknown_ratio", RATIO, "less")
    """The share of `scheduled` that missed the deadline for an unknown reason."""


class Roaming(Section, title="Roaming"):
    handovers = Figure("roaming.handovers", COUNT, None, "handovers")
    """Changes of a station's access point."""
    steered = Figure("roaming.steered", COUNT, None, "steered handovers", column=False)
    link_silence_max_s = Figure("roaming.silence_max_s", SECONDS, "less", "longest handover gap")
    """The longest time without a link at a handover."""
    application_pause_max_s = Figure("roaming.pause_max_s", SECONDS, "less", "longest application pause")
    """The longest time at a handover in which observations were in flight and none arrived."""


class Age(Section, title="Age at the sink"):
    age_mean_s = Figure("age.mean_s", AGE, "less", "mean")
    """The age of information, averaged over time and sources."""
    age_peak_s = Figure("age.peak_s", AGE, "less", "peak of the worst source")
    """The highest age of any source."""
    age_share_above = Figure("age.share_above", RATIO, "less", "time above {deadline}")
    """The share of the time in which the age exceeded the deadline, averaged over sources."""


class Outages(Section, title="Outages"):
    outage_delivery_ratio_min = Figure("outage_delivery_ratio_min", RATIO, "more")
    """The lowest `delivery_ratio` during any outage."""
    recovery_max_s = Figure("recovery_max_s", SECONDS, "less")
    """The longest time from a failure to its last missed reading. Empty if that of any outage is missing."""
    routes_pending_until_s = Figure("routes_pending_until_s", SECONDS)
    """When routes recover from a fault, if the measurement window ended before that. Otherwise empty."""
    recovered = Figure("effects.*.recovered", COUNT)
    """Pairs due in an outage that arrived after it. Overlapping outages count some twice."""
    lost_in_outages = Figure("effects.*.lost", COUNT, "less")
    """Pairs due in an outage that were lost or had no route. Overlapping outages count some twice."""


class Cost(Section, title="Cost"):
    bytes_on_air = Figure("traffic.bytes_on_air", BYTES, "less")
    """All transmissions on all hops, with link framing."""
    setup_bytes = Figure("traffic.setup_bytes", BYTES, "less")
    """Sent before the first counted observation, and not part of `bytes_on_air`."""
    air_bytes_per_delivered = Figure(
        "traffic.air_bytes_per_delivered", BYTES, "less", "bytes on air per delivery"
    )
    """`bytes_per_delivered` without Ethernet links, unless there are no others. Comparisons rank by it."""
    bytes_per_delivered = Figure(
        "traffic.bytes_per_delivered", BYTES, "less", "bytes on all links per delivery"
    )
    """`bytes_on_air` for each pair that arrived."""
    control_bytes_per_delivered = Figure(
        "traffic.control_bytes_per_delivered", BYTES, "less", "control bytes per delivery"
    )
    """The part of it in packets that carry no observation."""
    frames_per_delivered = Figure(
        "traffic.frames_per_delivered", NUMBER, "less", "packets on all links per delivery"
    )
    """IP packets on all hops for each pair that arrived."""
    transmissions_per_delivered = Figure("traffic.transmissions_per_delivered", NUMBER, "less")
    """Messages times hops for each pair that arrived."""
    redundancy = Figure("traffic.redundancy", NUMBER, "less")
    """Payload transmissions / delivered pairs − 1. Each chunk counts, so compare within a protocol.
    It can be negative if values share a frame."""
    byte_redundancy = Figure("traffic.byte_redundancy", NUMBER, "less", "extra sends per payload byte")
    """Payload bytes on air / bytes of delivered observations − 1. Like `redundancy`, it leaves out those
    that were finished without leaving their source. It can be negative if values share a frame."""
    last_hop_max = Figure("traffic.last_hop_max", COUNT, "less")
    """The most overlay hops to any receiver, if the protocol counts them."""
    load_max_over_mean = Figure("load.max_over_mean", NUMBER, "less", "busiest sender, times the mean")
    """The bytes that the busiest device transmitted, as a multiple of the mean."""
    load_gini = Figure("load.gini", NUMBER, "less")
    """The Gini coefficient of the bytes that the devices transmitted: 0 if even."""
    energy_mean_j = Figure("energy.all.mean_j", JOULES, "less", "energy per device, mains included")
    """The mean energy of the devices that have a radio or a battery, boards included."""
    energy_jain = Figure("energy.all.jain", NUMBER, "more")
    """Jain's fairness index of that energy: 1 if even."""
    battery_energy_mean_j = Figure("energy.battery.mean_j", JOULES, "less", "energy per battery device")
    """`energy_mean_j` of the devices with a battery."""
    battery_energy_jain = Figure("energy.battery.jain", NUMBER, "more")
    """`energy_jain` of the devices with a battery."""
    lifetime_s = Figure("energy.lifetime_s", Unit("s", battery_life), "more", "shortest battery life")
    """The projected time until the first battery is empty; 100 years if panels sustain all of them. If the
    spec describes batteries, only those count."""
    battery_mean_ma = Figure("energy.battery_mean_ma", Unit("mA", plain), "less")
    """The mean current that the devices draw from their batteries, in the steady state."""
    sustained = Figure("energy.sustained", COUNT, "more", "batteries sustained by panels", rare=True)
    """The batteries that their solar panels keep from ever running empty."""
    awake_ratio = Figure("energy.awake_ratio", RATIO, "less", "time awake", when="energy.wakeups")
    """The mean share of its time for which a birdhouse is awake."""
    mb_per_month = Figure("energy.mb_per_month", MEGABYTES, "less", "monthly data per SIM or birdhouse")
    """The IP bytes that a device with a SIM sends and receives over cellular and satellite links in 30 days,
    on average. If no device has a SIM, those of a birdhouse with a route, by radio."""


class Storage(Section, title="Storage tier"):
    tier_kept = Figure("tier.kept", COUNT, "more")
    """Observations that were acknowledged as durable, those of the warm-up included."""
    tier_held = Figure("tier.held", COUNT, "more")
    """Those that remain at the end."""
    tier_lost = Figure("tier.lost", COUNT, "less")
    """Observations that reached the sink and were lost afterwards. Empty if unchecked."""
    kept_ratio = Figure("tier.kept_ratio", RATIO, "more", "acknowledged as durable", column=False)
    lost_in_storage = Figure("lost_in_storage", COUNT, "less", "acknowledged, then lost", column=False)
    tier_latency_p50_s = Figure("tier.p50_s", LATENCY, "less", "write latency p50")
    """The median time from the sink to the acknowledgement."""
    tier_latency_p99_s = Figure("tier.p99_s", LATENCY, "less", "write latency p99")
    """The 99th percentile of that latency."""
    stored_in_time_ratio = Figure("ledger.stored_in_time_ratio", RATIO, "more", "arrivals stored in time")
    """The share of the observations at the sink that were neither lost there nor waited over `deadline_s`."""
    storage_availability = Figure("tier.availability", RATIO, "more", "available")
    """The share of the measurement window without a stall."""
    tier_unavailable_s = Figure("tier.unavailable_s", SECONDS, "less", "time unavailable")
    """The total time of the stalls, including the time without a leader."""
    longest_stall_s = Figure("tier.longest_s", SECONDS, "less", "longest unavailability", column=False)


class AllJobs(Section, title="All jobs"):
    job_duration_s = Figure("job_duration_s", SECONDS, "less", "job duration")
    """The longest time from a job's submission to its end. Empty if a job has no result."""
    job_repeated_tasks = Figure("job_repeated_tasks", COUNT, "less", "repeated tasks")
    """The map and reduce tasks that were started more than once."""


class Jobs(Section, title="The first job, or the one with `on_the_way`"):
    job_read_bytes = Figure("job.read_bytes", BYTES, "less")
    """The observations that it read: what fetching them from the store would move. Not in a campaign."""
    job_moved_bytes = Figure("job.moved_bytes", BYTES, "less")
    """What it moved between hosts: input from other hosts, map output, and its result."""
    raw_hop_bytes = Figure("job.on_the_way.raw_hop_bytes", BYTES, "less")
    """With `on_the_way`: its observations times their hops to the sink, without headers and retries."""
    combined_hop_bytes = Figure("job.on_the_way.hop_bytes", BYTES, "less")
    """With `on_the_way`: the batches that were combined in the network, on all hops, without headers."""
    job_covered_ratio = Figure("job.covered_ratio", RATIO, "more")
    """With `on_the_way`: the share of its observations that were stored when the job was submitted."""
    combined_covered_ratio = Figure("job.on_the_way.covered_ratio", RATIO, "more")
    """With `on_the_way`: the share of its observations that the batches brought within the cool-down."""


class Clients(Section, title="Clients of the store"):
    client_calls = Figure("clients.calls", COUNT, None, "calls")
    """Calls due in the measurement window. All [client figures](failures/clients.md) refer to these."""
    client_success_ratio = Figure("clients.success_ratio", RATIO, "more", "calls answered")
    """The share of the calls that were answered within the deadline. A closed loop hides outages here."""
    client_shed = Figure("clients.shed", COUNT, "less", "calls not sent (overload)", rare=True)
    """Calls that an open loop did not send, because `outstanding_max` were in flight."""
    client_availability = Figure("clients.availability", RATIO, "more", "store available")
    """The share of the time in which waiting clients [got answers](failures/clients.md#availability)."""
    client_throughput_per_s = Figure("clients.throughput_per_s", RATE, "more", "throughput")
    """Answers per second, over the measurement window in which there were clients."""
    client_final_throughput_per_s = Figure("clients.final_throughput_per_s", RATE, "more")
    """Throughput in the last third of the measurement window. Empty if a change was still running."""
    client_latency_mean_s = Figure("clients.latency_mean_s", SECONDS, "less", "mean latency of a call")
    """From when a call was due until its answer. An unanswered call counts as `deadline_s`."""
    client_read_p50_s = Figure("clients.read_p50_s", SECONDS, "less", "read p50")
    """The median latency of the reads."""
    client_read_p99_s = Figure("clients.read_p99_s", SECONDS, "less", "read p99")
    """The 99th percentile of that latency."""
    client_write_p50_s = Figure("clients.write_p50_s", SECONDS, "less", "write p50")
    """The median latency of the writes."""
    client_write_p99_s = Figure("clients.write_p99_s", SECONDS, "less", "write p99")
    """The 99th percentile of that latency."""
    client_slowest_s = Figure("clients.slowest_s", SECONDS, "less", "slowest call")
    """The highest latency."""
    stale_read_ratio = Figure("clients.stale_read_ratio", RATIO, "less", "stale reads")
    """The share of the answered reads that missed a write which was acknowledged before they began."""
    staleness_p50_s = Figure("clients.staleness_p50_s", SECONDS, "less", "staleness p50", rare=True)
    """The median time from that acknowledgement to the start of a stale read. 0 if no read was stale."""
    staleness_max_s = Figure("clients.staleness_max_s", SECONDS, "less", "longest staleness", rare=True)
    """The longest such time."""
    propagation_p50_s = Figure("clients.propagation_p50_s", SECONDS, "less", "replication time p50")
    """The median time from a write's start until every live replica of its group has applied it."""
    propagation_max_s = Figure("clients.propagation_max_s", SECONDS, "less", "longest replication time")
    """The longest such time. A write that a live replica never gets counts until the end of the run."""
    client_writes_lost = Figure("clients.writes_lost", COUNT, "less", "writes acknowledged, then lost")
    """Acknowledged writes of the whole run that the final read shows to be gone. Empty if it failed."""


class Changes(Section, title="Changes"):
    throughput_before_per_s = Figure(
        "changes.throughput_before_per_s", RATE, "more", "throughput before change"
    )
    """The clients' throughput until the first `[[change]]`."""
    throughput_after_per_s = Figure("changes.throughput_after_per_s", RATE, "more", "throughput after change")
    """Throughput after the last change. Empty if it did not finish in the measurement window."""
    moved_bytes = Figure("changes.moved_bytes", BYTES, "less", "data moved")
    """Keys and current values that went to another group or to a new host. One copy counts."""
    moved_ratio = Figure("changes.moved_ratio", RATIO, "less", "key slots moved")
    """The share of the slots that changed their group at least once."""
    balance_s = Figure("changes.balance_s", SECONDS, "less", "rebalancing time")
    """The longest time from a change until it was complete. Empty if one is unfinished."""
    changes_unfinished = Figure("changes.unfinished", COUNT, "less", "changes not finished", rare=True)
    """Changes that were not complete at the end of the run."""
    change_slowest_s = Figure("changes.slowest_s", SECONDS, "less", "slowest call during a change")
    """The highest latency of a call that was in flight during a change."""


class StorageCost(Section, title="Cost of storage"):
    tier_bytes = Figure("tier_cost.bytes", BYTES, "less", "storage traffic")
    """All traffic of the storage hosts and between gateways in the whole run, with link framing."""
    tier_bytes_per_write = Figure("tier_cost.bytes_per_write", BYTES, "less", "storage traffic per write")
    """That traffic in the measurement window, reads and heartbeats included, per stored write."""
    tier_data_bytes = Figure("tier_cost.data_bytes", BYTES, "less", "data on all hosts")
    """Keys and current values on the hosts that run at the end, without logs and old versions."""
    tier_host_data_max_bytes = Figure(
        "tier_cost.host_data_max_bytes", BYTES, "less", "data on the fullest host"
    )
    """The largest amount of that data on one host."""
    tier_copies = Figure("tier_cost.copies", NUMBER, None, "copies of the data")
    """`tier_data_bytes` as a multiple of one copy. A group without a live replica is left out."""
    tier_load_max_over_mean = Figure(
        "tier_cost.load_max_over_mean", NUMBER, "less", "busiest host, times the mean"
    )
    """How busy the busiest host's processor was, as a multiple of the mean of all storage hosts."""
    tier_usd_per_gb = Figure("tier_cost.usd_per_gb", DOLLARS, "less", "disk price per stored GB")
    """The [price of the media](failures/clients.md#what-storage-costs) that all copies of one GB take."""


class Viewers(Section, title="Viewers"):
    viewer_requests = Figure("viewers.requests", COUNT, None, "requests")
    """The requests of [viewers](failures/viewers.md) that were due in the measurement window."""
    viewer_answered_ratio = Figure("viewers.answered_ratio", RATIO, "more", "requests answered in time")
    """The share of the requests that were answered within the deadline."""
    viewer_fresh_ratio = Figure("viewers.fresh_ratio", RATIO, "more", "fresh answers")
    """The same, without answers for which a newer observation had been due for longer than the deadline."""
    viewer_wait_mean_s = Figure("viewers.wait_mean_s", SECONDS, "less", "mean wait of viewers")
    """From a request until its whole answer. An unanswered request counts as `deadline_s`."""
    viewer_wait_p50_s = Figure("viewers.wait_p50_s", SECONDS, "less", "wait p50")
    """The median of that wait."""
    viewer_wait_p99_s = Figure("viewers.wait_p99_s", SECONDS, "less", "wait p99")
    """The 99th percentile of that wait."""
    viewer_age_mean_s = Figure("viewers.age_mean_s", SECONDS, "less", "mean age of answers")
    """The age of what a viewer sees after the wait. Without an answer, that is the device's previous one."""
    source_load_kbps = Figure("viewers.source_load_kbps", BIT_RATE, "less", "load on a source")
    """All that a device with sensors sent or forwarded over whole sensor periods, as a mean of them."""
    source_load_max_kbps = Figure(
        "viewers.source_load_max_kbps", BIT_RATE, "less", "load on the busiest source"
    )
    """The highest load of any such device."""
    viewers_unserved = Figure("viewers.unserved", NOTE)
    """Why the architecture cannot serve viewers. Empty if it can."""


class Caches(Section, title="Caches"):
    cache_hit_ratio = Figure("cache.hit_ratio", RATIO, None, "hit ratio")
    """The share of the answered requests that found a fresh cached copy. With viewers, only theirs count."""
    origin_load_reduction = Figure("cache.origin_load_reduction", SAVING, None, "origin load saved")
    """The share of the answered requests that did not reach the birdhouse or, without viewers, its mirror."""
    stale_answers = Figure("cache.stale", COUNT, None, "stale answers", rare=True, column=False)


class Convergence(Section, title="Convergence"):
    convergence_t50_s = Figure("convergence.t50_s", LATENCY, "less")
    """The median time until half of an observation's receivers have it."""
    convergence_t90_s = Figure("convergence.t90_s", LATENCY, "less")
    """The same for 90 % of them."""
    convergence_t100_s = Figure("convergence.t100_s", LATENCY, "less")
    """The same for all of them."""
    same_set_s = Figure("convergence.same_set_s", SECONDS, "less")
    """From the last observation until all live subscribers hold the same set."""


class Verdict(Section, title="Verdict"):
    verdict = Figure("verdict.state", one_of("safe", "degraded", "broken", "not judged"))
    """Whether the system met its guarantees."""
    lost = Figure("verdict.checks.lost.count", COUNT, "less")
    """Acknowledged observations that are absent or altered."""
    stored_twice = Figure("verdict.checks.stored_twice.count", COUNT, "less")
    """Observations that are stored under two keys."""
    out_of_order = Figure("verdict.checks.out_of_order.count", COUNT, "less")
    """Observations that a gateway stored in a different order than it accepted them."""
    stale = Figure("verdict.checks.stale.count", COUNT, "less")
    """Answers that caches served beyond their Max-Age."""
    not_linearizable = Figure("verdict.checks.not_linearizable.count", COUNT, "less")
    """Keys whose history is not linearizable."""
    not_recovered = Figure("verdict.checks.not_recovered.count", COUNT, "less")
    """Sources, or storage, that stayed silent after the last fault had ended."""
    over_budget = Figure("verdict.checks.over_budget.count", COUNT, "less")
    """Senders that could not keep up their airtime for a whole period of their duty cycle, if any."""
    unavailable_max_s = Figure("verdict.unavailable_max_s", SECONDS, "less")
    """The longest period in which a source or storage was unavailable."""
    link_utilisation_max = Figure("verdict.busiest_link.utilisation", RATIO, "less")
    """The utilisation of the busiest link, channel or duty cycle."""
    device_utilisation_max = Figure("verdict.busiest_device.utilisation", RATIO, "less")
    """The utilisation of the busiest processor."""
    overload = Figure("verdict.overload", NOTE)
    """The bottleneck, if a [backlog does not drain](reference/results.md#growing-backlogs).

    Otherwise empty.
    """
    unmeasured = Figure("verdict.unmeasured", NOTE)
    """The sensors and faults that lie outside the measurement window, if any."""


class Flows(Section, title="All flows"):
    flow_goodput_kbps = Figure("flows.goodput_kbps", BIT_RATE, "more")
    """The total goodput of the [flows](compare/traffic.md)."""
    flow_goodput_min_kbps = Figure("flows.goodput_min_kbps", BIT_RATE, "more")
    """The goodput of the slowest flow."""
    flow_loss_ratio_max = Figure("flows.loss_ratio_max", RATIO, "less")
    """The highest share of its datagrams that a UDP flow lost."""
    flow_delay_p99_max_s = Figure("flows.delay_p99_max_s", SECONDS, "less")
    """The highest 99th percentile of a UDP flow's one-way delay."""


class Kill(Section, title="Only with `--kill`"):
    survivors_sets = Figure("survivors.sets", NOTE)
    """The number of possible sets of victims."""
    survivors_delivery_ratio_of_ = Figure("survivors.by_kind.*", RATIO, "more")
    """`survivors_delivery_ratio` of one kind of data."""


_RELEASED_ORDER = """
    name architecture seed fabric simulated validity subscribers observations expected delivery_ratio
    delivery_ratio_ever storage_delivery_ratio outage_delivery_ratio_min undelivered latency_p50_s
    latency_p99_s age_mean_s age_peak_s age_share_above bytes_on_air bytes_per_delivered
    control_bytes_per_delivered setup_bytes transmissions_per_delivered frames_per_delivered redundancy
    byte_redundancy last_hop_max load_max_over_mean load_gini energy_mean_j energy_jain battery_energy_mean_j
    battery_energy_jain lifetime_s cache_hit_ratio origin_load_reduction failed survivors_delivery_ratio
    recovery_max_s recovered lost_in_outages tier_kind tier_kept tier_lost tier_latency_p50_s
    tier_latency_p99_s tier_unavailable_s convergence_t50_s convergence_t90_s convergence_t100_s same_set_s
    survivors_reachable_ratio tier_held dead_letters weight handovers link_silence_max_s
    application_pause_max_s verdict lost stored_twice out_of_order stale not_linearizable not_recovered
    unavailable_max_s link_utilisation_max device_utilisation_max collisions link_retries queue_dropped
    reordered deadline_s storage_availability scheduled scheduled_ratio late under_way lost_on_the_way no_path
    never_made unknown_ratio availability reason reason_group storage_reason limit
"""
"""The fixed order of the first columns, which scripts may read by position.

A new figure needs no entry here: its column is appended.
"""

COLUMNS: dict[str, Figure] = {
    figure.name: figure for section in SECTIONS for figure in section.figures if figure.column
}
"""The columns of `summary.csv` by name, in their order."""
# A union keeps the key order of its left side, so the released columns come first.
COLUMNS = {name: COLUMNS[name] for name in _RELEASED_ORDER.split()} | COLUMNS


STATISTICS: dict[str, tuple[Unit, Better, str]] = {
    "count": (COUNT, None, "samples"),
    "mean": (OWN, None, "mean"),
    "median": (OWN, None, "median"),
    "p99": (OWN, None, "p99"),
    "gap_max_s": (SECONDS, "less", "longest gap"),
}
"""What is computed for each figure of a user's program: its unit, direction and label."""


def own_columns(own: Iterable[str]) -> dict[str, Figure]:
    """The columns of these figures of a user's programs. A name that ends in `_of_` takes a device.

    >>> list(own_columns(["rtt_ms"]))[::5]
    ['rtt_ms_count', 'rtt_ms_count_of_']
    """
    columns = {}
    for figure in own:
        for suffix, step, where in (("", "", ""), ("_of_", "by_device.*.", " on {kind}")):
            for statistic, (unit, better, label) in STATISTICS.items():
                name = f"{figure}_{statistic}{suffix}"
                path = f"own_figures.{figure}.{step}statistics.{statistic}"
                columns[name] = Figure(path, unit, better, f"{figure}{where}, {label}", name=name)
    return columns


def named(name: str, own: Iterable[str] = ()) -> Figure | None:
    """The definition of a column, such as `latency_p50_s` or `delivery_ratio_of_photograph`.

    `own` names the figures of the user's programs.
    """
    stem, of, _ = name.partition("_of_")
    columns = COLUMNS | own_columns(own) if own else COLUMNS
    return columns.get(name) or columns.get(stem + of)


def is_latency(name: str) -> bool:
    """Whether the column is a percentile of the observations' latency, of one kind or of all."""
    return name.partition("_of_")[0] in (Delivery.latency_p50_s.name, Delivery.latency_p99_s.name)


def row_of(summary: object) -> dict[str, Any]:
    """A run's row of `summary.csv`."""
    # A run without `--kill` has none of that section's columns.
    absent: set[str] = set()
    if Kill.survivors_sets.of(summary) is None:
        absent = {figure.name for figure in Kill.figures}
    row: dict[str, Any] = {}
    for name, figure in (COLUMNS | own_columns(follow("own_figures", summary))).items():
        if name in absent:
            continue
        columns = figure.for_kinds([summary]) if figure.by_kind else [figure]
        for column in columns:
            row[column.name] = column.of(summary)
    return row


def is_unreliable(row: Mapping[str, Any]) -> bool:
    """Whether the run is invalid and does not count (`Manifest.is_unreliable`)."""
    return row.get("validity") == "invalid" and row.get("tolerated_lateness_s") is None


def lost_in_storage(row: Mapping[str, Any]) -> int | None:
    """The number of observations lost in storage: `tier_lost`, or `lost` if that is empty.

    `tier_lost` is empty if the sink was not read back because its disk had no fault. `lost` is then 0.
    """
    if row.get("tier_lost") is None:
        return row.get("lost")
    return row.get("tier_lost")
