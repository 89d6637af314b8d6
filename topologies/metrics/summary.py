"""Combines all metrics of a run into `summary.json` and the one-row `summary.csv`.

The schema is stable and documented in `docs/reference/results.md`. Infinite and undefined values are null.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec
from msgspec.structs import replace

from topologies import figures
from topologies.deadlines import Deadlines
from topologies.formats import csv_text
from topologies.manifest import Manifest, Validity
from topologies.metrics import incidents, program_exits
from topologies.metrics.checks.judge import expectations, judge
from topologies.metrics.clients.changes import Changes
from topologies.metrics.clients.totals import Clients, StoreUse
from topologies.metrics.failures.bad_sensors import WrongReadings, bad_sensors
from topologies.metrics.failures.losses import DiskLoss, disk_losses
from topologies.metrics.failures.outages import Outage
from topologies.metrics.impact.chart_windows import sensor_cycles_s
from topologies.metrics.impact.effects import DeliverySeries, OutageEffect, delivery_series, effects
from topologies.metrics.impact.fault_costs import FaultCost, fault_costs, forwarding
from topologies.metrics.impact.ongoing import ongoing
from topologies.metrics.impact.route_repair import assumed_repair, pending_until_s
from topologies.metrics.impact.survivors import Survivors, survivors
from topologies.metrics.ledger.analysis import DeliveryAnalysis
from topologies.metrics.ledger.pings import ping_bytes
from topologies.metrics.ledger.totals import LIMIT_RATIO, Fates, Ledger
from topologies.metrics.network.caching import CacheUse, cache_use
from topologies.metrics.network.flows import Flows, flow_results
from topologies.metrics.network.roaming import Roaming
from topologies.metrics.network.traffic import LinkTraffic, Load, Traffic, link_traffic, load, traffic
from topologies.metrics.power.energy import EnergyUse, energy_use
from topologies.metrics.program_figures import ProgramFigure, doubts, program_figure, series_of
from topologies.metrics.records.access import DeviceAccess, most_collisions_first
from topologies.metrics.records.job_traffic import JobTraffic
from topologies.metrics.records.reception import GatewayReception
from topologies.metrics.records.trace_data import TraceData, has_end_record
from topologies.metrics.storage.tier import Tier, storage_outages, tier
from topologies.metrics.storage.tier_cost import TierCost, tier_cost
from topologies.metrics.timeliness.age import Age, AgeWindows, age, age_curves
from topologies.metrics.timeliness.convergence import Convergence, convergence
from topologies.metrics.timeliness.delivery import Delivery, Pairs, delivery
from topologies.metrics.timeliness.finishing import Finishing, finishing_by_kind
from topologies.metrics.timeliness.viewers import Viewing, viewing
from topologies.metrics.verdict import Expectation, RunVerdict
from topologies.rules import runs as rules
from topologies.rules.workloads import STORM
from underlay.diagnostics import Diagnostic, grouped, report, texts
from underlay.errors import InputError
from underlay.support.garbage_collection import rare_collections
from underlay.wording import counted

SCHEMA_VERSION = 3
_EXACT_FAULTS_REVISION = 21
"""Since this revision, a fault's misses include its backlog, and recovery ends at the last miss."""


class Run(msgspec.Struct, frozen=True, kw_only=True):
    """The identity, timing and validity of a run."""

    name: str
    architecture: str
    seed: int
    fabric: str
    enforcer: str
    simulated: bool
    """Whether the run fell back to the simulation. Shown as SIMULATED."""
    validity: Validity
    reason: str
    subscribers: str
    duration_s: float
    warmup_s: float
    stop_s: float
    deadline_s: float
    set_aside: tuple[str, ...] = ()
    """For each earlier attempt that this run replaces, why it was invalid."""
    dilation: float = 1.0
    """How many times slower than real time the emulation ran."""
    has_sensors: bool = True
    tolerated_lateness_s: float | None = None
    """How late the machine was at worst, if the run is invalid but still counts."""
    kind_deadlines_s: dict[str, float] = {}
    """The deadlines that differ from `deadline_s`, by kind."""

    @property
    def deadlines(self) -> Deadlines:
        return Deadlines(self.deadline_s, self.kind_deadlines_s)

    @property
    def is_unreliable(self) -> bool:
        """Whether the run is invalid and does not count."""
        return self.validity == "invalid" and self.tolerated_lateness_s is None

    @property
    def to_all(self) -> bool:
        """Whether every birdhouse subscribes, and not only the sink."""
        return self.subscribers == "all"


class Health(msgspec.Struct, frozen=True):
    """Problems of the run that the experiment did not intend."""

    verified: dict[str, Any]
    """The emulator's measurements of itself, such as ether lag and CPU saturation."""
    slow_handlers: int
    malformed: int
    ended_processes: tuple[str, ...]
    """Processes that ended unexpectedly, with their last line of output."""
    warnings: tuple[str, ...] = ()
    """Faults that had no effect, such as the restart of a running device, and a program's ignored lines."""
    failed_programs: tuple[str, ...] = ()
    """The user's programs whose last status is not 0, each as `ping on h1`."""
    ended_programs: tuple[str, ...] = ()
    """Those that ended with status 0, but lack `expected_to_end`."""


class Summary(msgspec.Struct, frozen=True, kw_only=True):
    """All metrics of one run."""

    schema: int = SCHEMA_VERSION
    revision: int = 0
    run: Run
    delivery: Delivery
    """Delivery to the run's subscribers."""
    storage: Delivery
    """Delivery to the sink alone."""
    tier: Tier
    by_kind: dict[str, Delivery]
    """`delivery` for each kind of observation, without its quantiles."""
    age: Age
    traffic: Traffic
    links: tuple[LinkTraffic, ...]
    load: Load
    energy: EnergyUse
    cache: CacheUse | None
    outages: tuple[Outage, ...]
    effects: tuple[OutageEffect, ...]
    """Effects of outages in the edge network. Those of storage outages are in `tier`."""
    survivors: Survivors
    convergence: Convergence
    series: DeliverySeries
    discarded: dict[str, int]
    """Observations that devices dropped, by reason."""
    disconnects: int
    health: Health
    disk_losses: tuple[DiskLoss, ...] = ()
    dead_letters: dict[str, int] = {}
    """Observations that the gateway rejected permanently, by reason. They count as undelivered."""
    access: tuple[DeviceAccess, ...] = ()
    """Each sender on a channel with collisions."""
    roaming: Roaming = Roaming()
    verdict: RunVerdict = RunVerdict()
    expectations: tuple[Expectation, ...] = ()
    ledger: Ledger = Ledger()
    job: JobTraffic | None = None
    clients: Clients | None = None
    changes: Changes | None = None
    tier_cost: TierCost | None = None
    diagnostics: tuple[Diagnostic, ...] = ()
    """All warnings, assumptions and notes about the run, including those of its manifest."""
    flows: Flows | None = None
    reception: tuple[GatewayReception, ...] = ()
    """The uplinks that each LoRaWAN gateway received."""
    routes_pending_until_s: float | None = None
    """When routes recover, if the measurement window ended before that."""
    ongoing_since_s: float | None = None
    """When a permanent or repeating fault began."""
    ongoing: Fates | None = None
    """The fates of the pairs that were due since then."""
    viewers: Viewing | None = None
    scheduled_series: DeliverySeries | None = None
    """Like `series`, but with the observations that were due and not generated."""
    wrong_readings: int = 0
    bad_sensors: tuple[WrongReadings, ...] = ()
    """The wrong readings by sensor and mode, the most frequent first."""
    fault_costs: tuple[FaultCost, ...] = ()
    """What each fault table of the spec is blamed for, or why for nothing."""
    finished: int = 0
    """The counted observations that a protocol finished before they reached the sink, if they ever did."""
    missed_by_sleepers: int = 0
    """The messages of a user's protocol that never arrived because their addressee slept."""
    own_figures: dict[str, ProgramFigure] = {}
    """What the user's programs printed, by the name of the figure."""
    job_duration_s: float | None = None
    job_repeated_tasks: int | None = None
    finishing: dict[str, Finishing] = {}
    """By kind of observation. Empty unless the run finished some."""
    kind_quantiles_s: dict[str, tuple[float | None, ...]] = {}
    """Like `delivery.quantiles_s`, for each kind in `by_kind`."""

    @property
    def finished_ratio(self) -> float | None:
        """The share of the counted observations that is `finished`."""
        observations = self.delivery.observations
        return self.finished / observations if observations else None

    @property
    def sensor_forwarding(self) -> str:
        return forwarding(self.fault_costs)

    @property
    def main_limit(self) -> str:
        """The busiest saturated resource. Without sensors, the clients' bottleneck."""
        if self.clients and self.clients.limit and not self.run.has_sensors:
            return self.clients.limit
        return self.ledger.main_limit

    @property
    def bottlenecks(self) -> tuple[str, ...]:
        """What `main_limit` names, without the measurements."""
        if self.clients and self.clients.limit and not self.run.has_sensors:
            return self.clients.bottlenecks
        limits = self.ledger.limits
        if limits and limits[0].utilisation >= LIMIT_RATIO:
            return (limits[0].subject,)
        return ()

    @property
    def unmet(self) -> tuple[Expectation, ...]:
        """The expectations that the run failed."""
        return tuple(expectation for expectation in self.expectations if not expectation.met)

    @property
    def lost_in_storage(self) -> int | None:
        """`tier.lost`, or 0 if no read-back was needed to know that."""
        return figures.lost_in_storage(self.row)

    @property
    def dead_letter_count(self) -> int:
        return sum(self.dead_letters.values())

    @property
    def outage_delivery_ratio_min(self) -> float | None:
        return min((e.during.ratio for e in self.effects if e.during.ratio is not None), default=None)

    @property
    def recovery_max_s(self) -> float | None:
        """The longest recovery. None if there is no outage, or if any recovery time is missing."""
        times_s: list[float] = []
        for effect in self.effects:
            if effect.recovery.after_s is None:
                return None
            times_s.append(effect.recovery.after_s)
        return max(times_s, default=None)

    def called(self, name: str) -> Summary:
        """Return a copy with `name` in place of the architecture's name."""
        return replace(self, run=replace(self.run, architecture=name))

    @property
    def row(self) -> dict[str, Any]:
        """The row of `summary.csv`. `topologies.figures` defines its columns."""
        return figures.row_of(self)


def summarize(folder: Path, analysis: DeliveryAnalysis | None = None) -> Summary:
    """Compute a run's metrics and write `summary.json` and `summary.csv` into its folder.

    `analysis` is that of the run, if the caller has it. Raises InputError if `folder` is not a run folder.
    """
    summary = summary_of(analysis.trace if analysis else TraceData.of(folder), analysis)
    return _saved(_with_stored_fault_figures(summary, _stored(folder)), folder)


def _stored(folder: Path) -> Summary | None:
    """The run's `summary.json`, unless it is missing, damaged or of another schema."""
    try:
        summary = msgspec.json.decode((folder / "summary.json").read_bytes(), type=Summary)
    except (FileNotFoundError, msgspec.DecodeError):
        return None
    return summary if summary.schema == SCHEMA_VERSION else None


def _saved(summary: Summary, folder: Path) -> Summary:
    data = msgspec.json.format(msgspec.json.encode(summary), indent=2)
    (folder / "summary.json").write_bytes(data + b"\n")
    (folder / "summary.csv").write_text(to_csv([summary]), encoding="utf-8")
    return summary


def read_summary(folder: Path) -> Summary:
    """The summary of a run, computed if it is missing, of another version, or older than the trace."""
    stored = None
    is_fresh = False
    with suppress(FileNotFoundError):
        inputs_changed_ns = max(
            (folder / name).stat().st_mtime_ns for name in ("manifest.json", "trace.jsonl")
        )
        stored = _stored(folder)
        is_fresh = stored is not None and (folder / "summary.json").stat().st_mtime_ns >= inputs_changed_ns
    if stored and not stored.diagnostics:  # Earlier releases stored only texts.
        legacy = [rules.LEGACY_WARNING(warning) for warning in stored.health.warnings]
        stored = _diagnosed(stored, Manifest.read(folder), legacy)
    current = None
    if stored and is_fresh and stored.revision >= figures.REVISION:
        current = stored
    if current and has_end_record(folder):
        return current
    trace = TraceData.of(folder)
    if not trace.complete:  # as after an interrupted copy; the saved figures may be all that is left
        if stored:
            return _marked_truncated(stored, folder, "The figures are those that the run saved.")
        return _marked_truncated(summary_of(trace), folder, "The figures cover only that part.")
    if current:
        return current
    summary = _with_stored_fault_figures(summary_of(trace), stored)
    # An earlier revision's files stay as they are: the folder may be a read-only archive.
    return summary if is_fresh else _saved(summary, folder)


def _with_stored_fault_figures(summary: Summary, stored: Summary | None) -> Summary:
    """Keep the faults' counts of misses and the recovery times that a run was stored with.

    A lower bound is corrected, because the stored one may be false. If a figure is kept, the revision stays
    below today's, so that the figure is kept the next time too.
    """
    if stored is None or stored.revision >= _EXACT_FAULTS_REVISION:
        return summary
    stored_costs = {(cost.table, cost.kind): cost for cost in stored.fault_costs}
    costs = []
    for cost in summary.fault_costs:
        then = stored_costs.get((cost.table, cost.kind), cost)
        is_same = (then.missed, then.missed_at_most, then.missed_meanwhile) == (
            cost.missed,
            cost.missed_at_most,
            cost.missed_meanwhile,
        )
        why_harmless = then.why_harmless.replace("cost no delivery", "blamed for no miss")
        costs.append(cost if is_same else replace(then, why_harmless=why_harmless))
    recoveries = {(effect.outage.name, effect.outage.start_s): effect.recovery for effect in stored.effects}
    kept_effects = []
    for effect in summary.effects:
        recovery = recoveries.get((effect.outage.name, effect.outage.start_s), effect.recovery)
        if recovery.at_least_s:
            recovery = replace(recovery, at_least_s=effect.recovery.after_s or effect.recovery.at_least_s)
        kept_effects.append(replace(effect, recovery=recovery))
    kept = replace(summary, fault_costs=tuple(costs), effects=tuple(kept_effects))
    return summary if kept == summary else replace(kept, revision=_EXACT_FAULTS_REVISION - 1)


def to_csv(summaries: Iterable[Summary]) -> str:
    """A row for each run, with a header; null is an empty field."""
    rows = [summary.row for summary in summaries]
    if not rows:
        raise InputError("a CSV table needs at least one run")
    return csv_text(rows, line_end="\n")


@rare_collections()
def summary_of(trace: TraceData, analysis: DeliveryAnalysis | None = None) -> Summary:
    """Compute all metrics."""
    manifest = trace.manifest
    start_s, stop_s = manifest.warmup_s, manifest.stop_s
    analysis = analysis or DeliveryAnalysis(trace)
    use = StoreUse(analysis)
    pairs = analysis.pairs
    to_sink = analysis.to_sink
    outages = analysis.outages
    curves = age_curves(trace)
    in_storage = storage_outages(outages, manifest)
    at_edge = [outage for outage in outages if outage not in in_storage]
    down_at_end = [outage.subject for outage in outages if outage.kind == "crash" and outage.end_s is None]
    never_in_range = {(a, b) for a, b, periods in trace.schedule.contacts if not periods}
    delivered = delivery(pairs)
    flows = flow_results(trace)
    viewers = viewing(trace)
    ongoing_since_s, ongoing_fates = ongoing(outages, stop_s, analysis.accounts.between)
    samples = series_of(trace)
    in_trace = [
        *trace.programs.diagnostics(),
        *program_exits.failures(trace),
        *doubts(trace, samples),
        *incidents.skipped_faults(trace),
        *incidents.unstarted_groups(trace, in_storage),
        *incidents.idle_flows(flows),
        *incidents.missed_by_sleepers(trace),
        *assumed_repair(analysis),
    ]
    if trace.sightings.storm:
        in_trace.append(STORM)
    in_trace = [diagnostic for diagnostic in in_trace if diagnostic.code not in manifest.ignore]
    cycles_s = sensor_cycles_s(trace.schedule.sensors, stop_s - start_s)
    series = scheduled_series = delivery_series(pairs, start_s, stop_s, outages, cycles_s)
    scheduled = Pairs.scheduled(trace, pairs)
    if scheduled is not pairs:
        scheduled_series = delivery_series(scheduled, start_s, stop_s, outages, cycles_s)
    by_kind = {kind: delivery(kind_pairs) for kind, kind_pairs in pairs.by_kind().items()}
    summary = Summary(
        revision=figures.REVISION,
        run=_run(manifest),
        delivery=delivered,
        storage=delivered if to_sink is pairs else delivery(to_sink),
        tier=tier(trace, analysis.stalls, in_storage),
        by_kind={kind: msgspec.structs.replace(each, quantiles_s=()) for kind, each in by_kind.items()},
        kind_quantiles_s={kind: each.quantiles_s for kind, each in by_kind.items()},
        age=age(curves, start_s, stop_s, threshold_s=manifest.deadline_s),
        traffic=traffic(trace, pairs, ping_bytes(trace, analysis.accounts.reachability)),
        links=link_traffic(trace.usage),
        reception=tuple(trace.reception.by_gateway()),
        access=most_collisions_first(trace.access.values()),
        load=load(trace),
        energy=energy_use(trace),
        cache=cache_use(trace.read_answers),
        outages=outages,
        effects=effects(
            at_edge,
            pairs,
            AgeWindows(curves),
            start_s,
            stop_s,
            analysis.accounts.between,
            analysis.blamed_misses,
        ),
        survivors=survivors(pairs, outages, manifest, never_in_range, analysis.accounts.misses, trace.faults),
        convergence=convergence(pairs, down_at_end),
        series=series,
        scheduled_series=scheduled_series,
        discarded=dict(sorted(trace.discarded.items())),
        disconnects=trace.disconnects,
        finished=len(trace.finished.keys() & trace.counted.made.keys()),
        finishing=finishing_by_kind(trace, pairs),
        missed_by_sleepers=trace.sleep.missed_messages().total(),
        wrong_readings=len(trace.misread),
        bad_sensors=bad_sensors(trace),
        fault_costs=fault_costs(analysis, use),
        health=Health(
            verified=manifest.verdict.health,
            slow_handlers=trace.slow_handlers,
            malformed=trace.malformed,
            ended_processes=tuple(trace.ended_processes),
            warnings=texts(in_trace),
            failed_programs=program_exits.failed(trace),
            ended_programs=program_exits.ended_early(trace),
        ),
        disk_losses=disk_losses(trace),
        dead_letters=dict(sorted(Counter(trace.dead_letters.values()).items())),
        roaming=analysis.roaming,
        verdict=judge(analysis, use, flows, viewers, in_trace),
        viewers=viewers,
        flows=flows,
        clients=use.clients,
        changes=use.changes,
        tier_cost=tier_cost(trace),
        ledger=analysis.ledger,
        job=trace.job,
        job_duration_s=trace.job_records.longest_s if all(job.is_saved for job in trace.jobs) else None,
        job_repeated_tasks=trace.job_records.repeated_tasks,
        routes_pending_until_s=pending_until_s(analysis),
        ongoing_since_s=ongoing_since_s,
        ongoing=ongoing_fates,
        own_figures={name: program_figure(parts, outages) for name, parts in samples.items()},
    )
    if use.clients and not manifest.has_sensors:
        summary = replace(summary, tier=_as_clients_saw_it(summary.tier, use))
    expected = manifest.expect
    if expected and manifest.has_own_protocol and summary.finished:
        # Otherwise a protocol could meet every limit by finishing each observation at once.
        expected = {**expected, "finished_ratio": expected.get("finished_ratio", 0)}
    summary = replace(summary, expectations=expectations(expected, summary.row))
    return _diagnosed(summary, manifest, in_trace, program_exits.hint_on_deaths(trace))


def _diagnosed(
    summary: Summary, manifest: Manifest, in_trace: Iterable[Diagnostic], hint_on_deaths: str = ""
) -> Summary:
    deaths = [f"on {process.removesuffix('.')}" for process in summary.health.ended_processes]
    during = [
        *in_trace,
        *_storage_diagnostics(summary),
        *incidents.dead_letters(summary.dead_letters),
        *incidents.batteries(summary.energy, summary.outages, manifest),
        *incidents.first_of(rules.PROCESS_DIED, deaths, hint_on_deaths),
        *(rules.RUN_REPEATED(f"an attempt was discarded: {why}") for why in manifest.set_aside),
    ]
    diagnostics = manifest.validity_diagnostics()
    diagnostics += manifest.diagnostics or [rules.LEGACY_NOTE(note) for note in manifest.notes]
    diagnostics += (replace(diagnostic, architectures=(manifest.architecture,)) for diagnostic in during)
    return replace(
        summary,
        diagnostics=grouped(
            diagnostic for diagnostic in diagnostics if diagnostic.code not in manifest.ignore
        ),
    )


def _marked_truncated(summary: Summary, folder: Path, hint: str) -> Summary:
    """Report that the trace is incomplete, and add that warning to the summary."""
    warning = rules.TRUNCATED_TRACE("the trace ends before the run did", hint, file=folder, magnitude=0)
    report([warning])
    health = replace(summary.health, warnings=(str(warning), *summary.health.warnings))
    return replace(summary, health=health, diagnostics=(warning, *summary.diagnostics))


def _storage_diagnostics(summary: Summary) -> Iterator[Diagnostic]:
    lost = summary.tier.lost
    if lost:
        message = f"storage lost {lost} of the {summary.tier.given} observations that reached the sink"
        yield rules.DATA_LOST(message, magnitude=lost)
    for loss in summary.disk_losses:
        what = "a disk was lost" if loss.kind == "lose-disk" else "a disk was corrupted"
        yield rules.DATA_LOST(what, subjects=[f"{loss.device} at {loss.at_s:.0f} s"])
    if summary.clients and summary.clients.unpropagated:
        writes = summary.clients.unpropagated
        message = f"propagation times omit {counted(writes, 'write')} that a live replica lacked at the end"
        yield rules.REPLICA_BEHIND(message, magnitude=writes)
    if summary.clients and summary.tier_cost and not summary.changes:
        for name, host in summary.tier_cost.hosts.items():
            if host.data_bytes is None:
                yield rules.HOST_NOT_MEASURED("data and copies omit hosts that were down", subjects=[name])


def _as_clients_saw_it(tier_metrics: Tier, use: StoreUse) -> Tier:
    """Take the tier's availability from its clients, for a run without sensors."""
    assert use.clients is not None
    stalls_s = [round(end_s - start_s, 6) for start_s, end_s in use.unavailable]
    return replace(
        tier_metrics,
        availability=use.clients.availability,
        unavailable_s=sum(stalls_s, 0.0),
        longest_s=max(stalls_s, default=0.0),
    )


def _run(manifest: Manifest) -> Run:
    return Run(
        name=manifest.name,
        architecture=manifest.architecture,
        seed=manifest.seed,
        fabric=manifest.chosen.fabric,
        enforcer=manifest.chosen.enforcer,
        simulated=manifest.chosen.fell_back,
        validity=manifest.verdict.validity,
        reason=manifest.verdict.reason,
        subscribers=manifest.subscribers,
        duration_s=manifest.duration_s,
        warmup_s=manifest.warmup_s,
        stop_s=manifest.stop_s,
        deadline_s=manifest.deadline_s,
        kind_deadlines_s=manifest.kind_deadlines_s,
        set_aside=manifest.set_aside,
        dilation=manifest.dilation,
        has_sensors=manifest.has_sensors,
        tolerated_lateness_s=manifest.tolerated_lateness_s,
    )
