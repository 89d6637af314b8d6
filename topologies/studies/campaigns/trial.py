"""Makes one run in a temporary folder and reduces it to an outcome."""

from __future__ import annotations

import traceback
from collections.abc import Iterable
from functools import partial
from pathlib import Path
from typing import Any, Literal

import msgspec
from msgspec.structs import replace

from topologies.faults.explicit import explicit_faults, recorded_faults
from topologies.figures import is_unreliable
from topologies.metrics.records.trace_data import TraceData
from topologies.metrics.summary import Summary, summary_of
from topologies.network.topology import build_topology
from topologies.planning.building import build_experiment
from topologies.planning.experiment import Experiment
from topologies.planning.plan import build_plan
from topologies.planning.site import ground_of
from topologies.protocols.guard import ProtocolFailed
from topologies.ranking.contenders import Interruption
from topologies.reporting.grouping import is_too_short_for_traffic
from topologies.reporting.shown_runs import failed_programs, has_private_radios, interruption, lost_sources
from topologies.running.fabrics import choose_fabric
from topologies.running.first_dilation import has_fixed_factor
from topologies.running.runner import record_run
from topologies.running.time_budget import TimeBudget
from topologies.spec.model import Spec
from topologies.spec.stored import MODEL
from topologies.spec.tables.faults import FaultSettings
from topologies.studies.campaigns.shrinking import Schedule
from topologies.studies.campaigns.time_limit import TimedOut, call_within
from topologies.trials import TrialRunner
from underlay.errors import InputError, RunFailed
from underlay.radio.path_loss import GroundModel

State = Literal["safe", "degraded", "broken", "error", "not judged"]
STATES: tuple[State, ...] = ("safe", "degraded", "broken", "error", "not judged")
"""The verdicts from best to worst, then that of INVALID runs. `error` is a run that raised or timed out."""
TIMEOUT_S = 600.0
FIGURES = {
    "scheduled": "on-time rate",
    "delivery": "on-time rate of generated data",
    "survivability": "on time among survivors",
    "reachable": "reachable",
    "availability": "availability",
    "storage_availability": "storage availability",
    "safe": "safe runs",
    "passed": "passed runs",
}
"""The shares that a campaign estimates, with their headings."""
FLAGS = ("safe", "passed")
"""The figures that are shares of runs. The others are means."""


class Trial(msgspec.Struct, frozen=True):
    """One planned run. The spec has one architecture and names its fabric."""

    number: int
    spec: Spec
    killed: tuple[str, ...] = ()
    weight: float = 1.0
    kills: int | None = None
    """The number of victims under `--kill`."""

    def outcome(self, **fields: Any) -> Outcome:
        return Outcome(
            number=self.number, seed=self.spec.seed, killed=self.killed, weight=self.weight, **fields
        )


class Outcome(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What is kept of a run: one line of `runs.jsonl`."""

    number: int
    seed: int
    killed: tuple[str, ...] = ()
    weight: float = 1.0
    state: State
    sentence: str
    failures: tuple[str, ...] = ()
    """Why the run fails: its exception, else its broken checks, else its unmet expectations."""
    promises_kept: bool = False
    figures: dict[str, float]
    """Those of `FIGURES` that the run has."""
    row: dict[str, Any] = {}
    """The run's row of `summary.csv`."""
    schedule: Schedule = ()
    """The faults of a failing run."""
    traceback: str = ""
    timeout_s: float | None = None
    """The limit that ended the run, if one did."""
    ground: GroundModel | None = None
    too_short_for_traffic: bool = False
    private_links: bool = False
    lost_sources: str = ""
    failed_programs: tuple[str, ...] = ()
    ended_programs: tuple[str, ...] = ()
    interruption: Interruption | None = None
    revision: int = 0
    """The summary revision of the release that made the run. Releases up to 0.6.0 did not record it."""
    model: int = 0
    """The model that made the run. Up to release 0.10.0 it is 0, which stands for the design's."""

    @property
    def invalid(self) -> bool:
        """Whether the run is invalid and does not count. The figures then describe the machine."""
        return is_unreliable(self.row)

    @property
    def predates_ledger(self) -> bool:
        """Whether an earlier release made the run. Availability and the verdict meant something else."""
        return bool(self.row) and "scheduled" not in self.row

    @property
    def badness(self) -> tuple[float, ...]:
        """A sort key that is largest for the worst run."""
        delivered = self.figures.get("scheduled", self.figures.get("delivery", 1.0))
        if self.killed:
            delivered = self.figures.get("survivability", 1.0)
        available = self.figures.get("availability", 1.0) * self.figures.get("storage_availability", 1.0)
        # An INVALID run has the last state in `STATES`, so validity must be compared before the state.
        severity = bool(self.failures), not self.invalid, STATES.index(self.state), not self.promises_kept
        return *severity, -delivered, -available, -self.number


def run_trial(
    scratch: Path | None, trial: Trial, timeout_s: float = TIMEOUT_S, budget: TimeBudget | None = None
) -> Outcome:
    """Run in a temporary folder below `scratch`.

    An exception in the run becomes its outcome. Only bad input and a lack of disk or memory on this machine
    raise. A run on Mininet that is invalid because the machine was late is repeated: with a larger dilation
    if that is `auto` and `budget` allows it, otherwise once.
    """
    experiment = build_experiment(trial.spec, trial.spec.architectures[0])
    attempt = partial(_attempt, scratch, trial, experiment, budget)
    if trial.spec.fabric.default == "mininet":  # its duration is known, so it needs no limit
        outcome, is_worth_repeating = attempt()
        if is_worth_repeating and has_fixed_factor(experiment):
            outcome, _ = attempt()
        return outcome
    try:
        outcome, _ = call_within(timeout_s, attempt)
    except TimedOut as error:
        sentence = f"The simulation did not end within {timeout_s:g} s."
        return replace(_raised(trial, error), sentence=sentence, failures=("timeout",), timeout_s=timeout_s)
    return outcome


def _attempt(
    scratch: Path | None, trial: Trial, experiment: Experiment, budget: TimeBudget | None
) -> tuple[Outcome, bool]:
    """The outcome, and whether the machine was late in a way that may not recur."""
    with TrialRunner(scratch) as runner:
        is_worth_repeating = False
        try:
            fabric = choose_fabric(trial.spec)
            fields: dict[str, Any] = {"kills": trial.kills, "weight": trial.weight}
            if fabric.fabric == "simulation":
                trace = runner.simulate(experiment, **fields)
            else:
                record_run(experiment, build_plan(experiment), fabric, runner.folder, budget=budget, **fields)
                trace = TraceData.of(runner.folder)
            summary = summary_of(trace)
            outcome = replace(
                _finished(trial, summary),
                ground=ground_of(experiment.topology),
                too_short_for_traffic=is_too_short_for_traffic(summary),
                private_links=has_private_radios(experiment.topology.diagnostics),
                lost_sources=lost_sources(summary),
                failed_programs=failed_programs(summary),
                ended_programs=summary.health.ended_programs,
                interruption=interruption(summary),
            )
            is_worth_repeating = trace.manifest.verdict.may_be_valid_if_repeated
        except (InputError, OSError, MemoryError):
            raise
        except Exception as error:
            if isinstance(error, RunFailed) and isinstance(error.__cause__, OSError):
                raise
            outcome = _raised(trial, error)
        if outcome.failures and runner.trace_file.exists():
            outcome = replace(outcome, schedule=_tables(recorded_faults(runner.trace_file)))
    return outcome, is_worth_repeating


def planned_schedule(spec: Spec) -> Schedule:
    """The faults that are known before a run. The trace of a run that raised may lack the last ones."""
    return _tables(explicit_faults(spec, build_topology(spec)))


def _finished(trial: Trial, summary: Summary) -> Outcome:
    verdict = summary.verdict
    failures: tuple[str, ...] = ()
    if verdict.state == "broken":  # an INVALID run is not judged
        failures = verdict.named("broken")
    if not failures:
        failures = tuple(f"expect.{expectation.figure}" for expectation in summary.unmet)
    figures = {
        "scheduled": summary.ledger.fates.ratio,
        "delivery": summary.delivery.ratio,
        "survivability": summary.survivors.ratio,
        "reachable": summary.survivors.reachable_ratio,
        "availability": summary.ledger.availability,
        "storage_availability": None if trial.spec.is_plain else summary.tier.availability,
        "safe": verdict.state == "safe",
        "passed": not failures,
    }
    return trial.outcome(
        state=verdict.state,
        sentence=" ".join([verdict.sentence, *(f"The spec {expectation}." for expectation in summary.unmet)]),
        failures=failures,
        promises_kept=verdict.promises_kept and verdict.state != "not judged",
        figures={name: float(value) for name, value in figures.items() if value is not None},
        row=summary.row,
        revision=summary.revision,
        model=MODEL,
    )


def _raised(trial: Trial, error: BaseException) -> Outcome:
    text = "".join(traceback.format_exception(error))
    if isinstance(error, ProtocolFailed):
        place = error.failure
        first_line, _, _ = str(error).partition("\n")
        sentence = first_line[:400]
    else:
        # Name the innermost cause that has a traceback.
        while error.__cause__ is not None and error.__cause__.__traceback__ is not None:
            error = error.__cause__
        frame = traceback.extract_tb(error.__traceback__)[-1]
        place = f"{type(error).__name__} in {frame.name} ({Path(frame.filename).name}:{frame.lineno})"
        lines = str(error)[:300].splitlines()
        sentence = f"{place}: {lines[0]}" if lines else place
    return trial.outcome(
        state="error",
        sentence=sentence,
        failures=(place,),
        figures={"safe": 0.0, "passed": 0.0},
        traceback=text,
    )


def _tables(faults: Iterable[FaultSettings]) -> Schedule:
    """The faults as they are in the journal, without the keys that have their defaults."""
    defaults = {field.name: field.default for field in msgspec.structs.fields(FaultSettings)}
    tables: list[dict[str, Any]] = []
    for fault in faults:
        fields = msgspec.structs.asdict(fault)
        tables.append({key: value for key, value in fields.items() if value != defaults[key]})
    return tuple(msgspec.json.decode(msgspec.json.encode(tables)))
