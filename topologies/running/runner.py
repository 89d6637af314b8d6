"""Runs one experiment and writes its folder: resolved spec, manifest, trace and summary.

A run may be in a worker process, so it only stores its diagnostics. The caller reports them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, suppress
from contextvars import Context
from hashlib import sha256
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec
from msgspec.structs import replace

from topologies.checks.diagnose import diagnose, unwritten_files
from topologies.explaining.stored_observations import write_sensors
from topologies.manifest import JOBS_FILE, EmulationValidity, FabricChoice, Manifest
from topologies.metrics import summarize
from topologies.planning.experiment import Experiment
from topologies.planning.plan import build_plan
from topologies.planning.run_manifest import finish_run, manifest_of, sample_sources
from topologies.planning.timing.dilation_factors import has_own_clocks, larger_factor
from topologies.protocols.source import keep_copies
from topologies.rules import runs as rules
from topologies.rules.reports import JOB_UNFINISHED
from topologies.running.dilation import Attempts, Outcome, StopRule
from topologies.running.fabrics import enforcer_of
from topologies.running.interrupts import uninterrupted
from topologies.running.time_budget import TimeBudget
from topologies.spec.inputs import digests, located, with_files
from topologies.spec.model import Spec
from topologies.spec.network_copy import with_network_copy
from topologies.spec.reader import to_toml
from underlay.diagnostics import Collector, Diagnostic, collecting, grouped, log_warning
from underlay.errors import InputError
from underlay.plan import Plan
from underlay.support.garbage_collection import rare_collections

if TYPE_CHECKING:
    from topologies.reporting.playback.excerpts import Excerpts

OnMessage = Callable[[str], None]
"""Receives progress messages and warnings."""

_USE_MININET = "Use --fabric mininet."
_REAL_TIME = rules.NOT_DILATED(
    "this machine fell behind, and `auto` does not dilate your programs, whose timers run in real time",
    "If they have no timers, or multiply them by BIRDHOUSE_DILATION, try --dilation 4.",
)


def quiet(_: str) -> None:
    """Discard a progress message."""


def warnings_to(say: OnMessage) -> AbstractContextManager[Collector]:
    """Collect the diagnostics of an API call. Warnings go to the caller's callback, or else to the log."""

    def show(diagnostic: Diagnostic) -> None:
        if diagnostic.severity == "warning":
            say(diagnostic.labelled())

    return collecting(log_warning if say is quiet else show)


@rare_collections()
def known_before(experiment: Experiment, chosen: FabricChoice) -> list[Diagnostic]:
    """The diagnostics that need no run. They are stored, so the command's `--ignore` does not apply."""
    diagnostics = list(Context().run(diagnose, experiment))
    if chosen.fabric == "simulation":
        diagnostics += unwritten_files(experiment)
        if experiment.spec.pcap:
            diagnostics.append(rules.NEEDS_MININET("the simulation has no frames to capture", _USE_MININET))
    return [diagnostic for diagnostic in diagnostics if diagnostic.code not in experiment.spec.ignore]


def run_experiment(
    experiment: Experiment,
    chosen: FabricChoice,
    folder: Path,
    say: OnMessage = quiet,
    pauses: Iterable[float] = (),
    *,
    known: Sequence[Diagnostic] | None = None,
    excerpts: Excerpts | None = None,
    **fields: Any,
) -> Manifest:
    """Run an experiment into an existing empty folder. Raises RunFailed.

    `pauses` are for the simulation (`topologies.running.progress`).
    `known` is the result of `known_before`, if the caller has it. `fields` go to `record_run`.
    If a report will follow, `excerpts` gets what it needs of the trace.
    """
    with rare_collections():
        plan = build_plan(experiment)
    if known is None:
        known = known_before(experiment, chosen)
    fields["inputs"] = _store_spec(experiment, folder)
    write_sensors(experiment, folder)
    if experiment.topology.ground:
        experiment.topology.ground.store(folder)
    diagnostics = (*known, *_model_limits(plan, chosen))
    manifest = record_run(experiment, plan, chosen, folder, say, pauses, diagnostics=diagnostics, **fields)
    manifest = _analyse_captures(experiment, manifest, folder)
    if experiment.jobs:
        _write_job_results(experiment, folder)
    _summarize(folder, excerpts)
    return manifest


@rare_collections()
def _summarize(folder: Path, excerpts: Excerpts | None) -> None:
    if excerpts is None:
        summarize(folder)
        return
    from topologies.reporting.playback.excerpts import TRACE_BYTES_MAX, TracePass

    if (folder / "trace.jsonl").stat().st_size > TRACE_BYTES_MAX:  # The report would not draw it.
        summarize(folder)
        return
    trace_pass = TracePass(folder)
    summarize(folder, trace_pass.analysis)
    excerpts[folder] = trace_pass.excerpt()


def keep_run(experiment: Experiment, folder: Path, *missing: Diagnostic) -> bool:
    """Make the folder of a stopped `run_experiment` usable. Returns False if the run did not reach its end.

    The summary is left to the first reader. Job results and captures need the experiment, so they cannot be.
    `missing` says what else the result lacks.
    """
    try:
        manifest = Manifest.read(folder)
    except InputError:
        return False
    table = folder / "summary.csv"  # the last file of a run
    if not table.exists() or table.stat().st_size == 0:
        table.unlink(missing_ok=True)
        (folder / "summary.json").unlink(missing_ok=True)
        with suppress(Exception):  # The same error may have stopped the run, and is then reported.
            manifest = _analyse_captures(experiment, manifest, folder)
        try:
            if experiment.jobs:
                _write_job_results(experiment, folder)
        except Exception as error:
            missing += (JOB_UNFINISHED(f"the results of the jobs could not be written: {error}"),)
    if missing:
        _with_diagnostics(manifest, missing).write(folder)
    return True


def record_run(
    experiment: Experiment,
    plan: Plan,
    chosen: FabricChoice,
    folder: Path,
    say: OnMessage = quiet,
    pauses: Iterable[float] = (),
    *,
    repeat_late: bool = True,
    budget: TimeBudget | None = None,
    **fields: Any,
) -> Manifest:
    """Run a plan and write only what metrics need: trace, schedule, and the manifest with `fields`.

    `budget` is that of the command to which an emulation belongs.
    """
    if chosen.fabric == "simulation":
        from underlay.simulation import Simulation

        Simulation().run(plan, folder, pauses=pauses)
        outcome = Outcome(_validity(folder, chosen))
        with uninterrupted():  # The finished trace is useless without its manifest.
            return _describe_run(experiment, plan, chosen, folder, outcome, fields)
    from topologies.running.countdown import countdown
    from topologies.running.first_dilation import budget_for, planned_run
    from underlay.emulation.run.fabric import Emulation

    spec = experiment.spec
    budget = budget or budget_for([experiment])
    if not budget.waiting:
        budget.add(planned_run(experiment))

    def attempt(factor: float, stop_rule: StopRule) -> EmulationValidity:
        may_repeat = repeat_late and len(budget.current.factors) > 1
        timing: dict[str, Any] = {
            "dilation": factor,
            "warmup_s": spec.counted_s[0],
            "deadline_s": spec.deadlines.shortest_s,
        }
        if may_repeat:
            timing["stop_if_late"] = stop_rule
        enforcer = enforcer_of(chosen)
        with countdown(say, budget, factor, may_repeat=may_repeat) as on_start:
            Emulation().run(
                plan, folder.absolute(), enforcer=enforcer, pcap=spec.pcap, on_start=on_start, **timing
            )
        return _validity(folder, chosen)

    attempts = Attempts(folder, budget, lambda text: say(f"{experiment.name}: {text}"), repeat=repeat_late)
    manifest = None
    try:
        attempts.make(attempt)
    finally:  # After Ctrl-C or an error, the manifest lets the caller keep a finished attempt.
        if attempts.best is not None:
            fields = {"set_aside": attempts.set_aside, **fields}
            with uninterrupted():
                manifest = _describe_run(experiment, plan, chosen, folder, attempts.best, fields)
    assert manifest is not None
    return manifest


@rare_collections()
def _describe_run(
    experiment: Experiment,
    plan: Plan,
    chosen: FabricChoice,
    folder: Path,
    outcome: Outcome,
    fields: dict[str, Any],
) -> Manifest:
    fields = {"dilation": outcome.factor, "ports": plan.ports(), **fields}
    if chosen.fabric == "mininet":
        fields["sample_sources"] = tuple(sample_sources(experiment, plan))
        fields["programs"] = {program.name: program.ready is not None for program in experiment.spec.program}
    diagnostics = [rules.EMULATOR_LIMIT(finding) for finding in outcome.validity.health.get("findings", ())]
    if outcome.validity.machine_was_late:
        from underlay.support.launcher import launcher

        fields["launcher"] = launcher()
        larger = larger_factor(experiment.spec, plan, outcome.factor, outcome.needed_factor)
        if larger and larger >= outcome.factor * outcome.validity.step_min:
            fields["dilation_needed"] = larger
        # Dilation is no remedy for programs that measure: it scales the times that they print.
        spec = experiment.spec
        if spec.fabric.dilation == "auto" and has_own_clocks(plan) and not spec.own_figures:
            diagnostics.append(_REAL_TIME)
    if outcome.factor > 1 and experiment.architecture == "star":
        diagnostics.append(
            rules.DILATED_ACKS("delayed ACKs are not dilated, so TCP may send a third more bytes")
        )
    manifest = replace(manifest_of(experiment, chosen, outcome.validity), **fields)
    manifest = _with_diagnostics(manifest, diagnostics)
    finish_run(experiment, manifest, folder)
    return manifest


def _store_spec(experiment: Experiment, folder: Path) -> dict[str, str]:
    """Write a `spec.toml` that repeats this run, and return the digests of its input files."""
    spec = _with_copy(experiment, folder)
    spec, input_digests = _anchored(spec, experiment)
    spec = with_network_copy(spec, experiment.folder, folder)
    # This run's architecture comes first, because `run` takes the first.
    architectures = tuple(dict.fromkeys((experiment.name, *spec.architectures)))
    spec = replace(experiment.without_overtime(spec), architectures=architectures)
    (folder / "spec.toml").write_text(to_toml(spec), encoding="utf-8")
    return input_digests


def _analyse_captures(experiment: Experiment, manifest: Manifest, folder: Path) -> Manifest:
    if experiment.spec.pcap and manifest.chosen.fabric == "mininet":
        from topologies.captures import analyse  # imports scapy, which only captures need

        if not analyse(folder).agrees:
            mismatch = rules.CAPTURE_MISMATCH("captures and link counters disagree", "See captures.json.")
            manifest = _with_diagnostics(manifest, [mismatch])
            manifest.write(folder)
    return manifest


def _write_job_results(experiment: Experiment, folder: Path) -> None:
    from topologies.job_results import collect  # these import the job engine
    from topologies.planning.jobs import aggregation_tree

    tree = aggregation_tree(experiment.spec, experiment.topology, experiment.jobs)
    collect(
        folder,
        tree,
        experiment.jobs,
        _sensor_units(experiment),
        deadlines=experiment.spec.deadlines,
        sinks=experiment.topology.sinks,
        time_lapse=experiment.spec.time_lapse,
    )


def _with_diagnostics(manifest: Manifest, more: Iterable[Diagnostic]) -> Manifest:
    added = (replace(diagnostic, architectures=(manifest.architecture,)) for diagnostic in more)
    diagnostics = grouped(
        diagnostic for diagnostic in (*manifest.diagnostics, *added) if diagnostic.code not in manifest.ignore
    )
    return replace(manifest, diagnostics=diagnostics, notes=tuple(map(str, diagnostics)))


def _sensor_units(experiment: Experiment) -> dict[str, str]:
    """The unit of each kind. A kind has no unit if its sensors may disagree."""
    units: dict[str, str] = {}
    for n, sensor in enumerate(experiment.spec.sensor):
        own = experiment.replays[n].units if n in experiment.replays else {sensor.kind: sensor.value_unit}
        for kind, unit in own.items():
            units[kind] = unit if units.get(kind, unit) == unit else ""
    return units


def _anchored(spec: Spec, experiment: Experiment) -> tuple[Spec, dict[str, str]]:
    """Return the spec with absolute file names, and the files' digests for `Manifest.inputs`.

    Absolute names let the stored spec run from the results folder.
    """
    paths: dict[str, Path] = {}

    def locate_and_record(name: str) -> str:
        paths.setdefault(name, located(name, experiment.folder))
        return str(paths[name])

    spec = with_files(spec, locate_and_record)
    file_digests = digests(paths.values())
    inputs = {name: file_digests[path] for name, path in paths.items() if path in file_digests}
    source = experiment.protocol
    if source:
        inputs[f"protocol.{source.name}"] = sha256(source.text.encode()).hexdigest()
    return spec, inputs


def _with_copy(experiment: Experiment, folder: Path) -> Spec:
    """Keep a copy of a user's protocol in the folder, and return the spec that names it."""
    spec, source = experiment.spec, experiment.protocol
    if source is None:
        return spec
    (file,) = keep_copies([source], folder)
    copy = replace(spec.protocol[source.name], source=None, class_name=None, file=file)
    if copy.module:  # it may import the rest of its package
        return spec
    return replace(spec, protocol={**spec.protocol, source.name: copy})


def _validity(folder: Path, chosen: FabricChoice) -> EmulationValidity:
    """The outcome of the fabric's link verification."""
    path = folder / "verdict.json"
    if path.exists():
        return msgspec.json.decode(path.read_bytes(), type=EmulationValidity)
    if chosen.fabric == "simulation":
        return EmulationValidity("valid", "the simulation's links are the model itself")
    return EmulationValidity("not verified", "the fabric did not verify its links")


def _model_limits(plan: Plan, chosen: FabricChoice) -> Iterator[Diagnostic]:
    channels = plan.network.channels
    programs = [program for device in plan.devices.values() for program in device.programs]
    queues = [channel.name for channel in channels if channel.access is None]
    if queues:
        yield rules.MODEL_LIMIT('channels with access = "queue" have no collisions', subjects=queues)
    if len(channels) > 1:
        yield rules.MODEL_LIMIT("different channels do not interfere with each other")
    if any(program.pipe for program in programs):
        yield rules.MODEL_LIMIT(
            "Birdhouse sees only what your programs read and print: it cannot tell their payload from their "
            "control traffic, and an observation that they still hold at the end may count as lost"
        )
    if chosen.fabric == "mininet":
        if not plan.plain:
            yield rules.MODEL_LIMIT("a crash discards uncommitted writes, but not the kernel's page cache")
        return
    skipped = sorted({program.name for program in programs if program.model is None})
    if skipped:
        yield rules.NEEDS_MININET("programs are not simulated", _USE_MININET, subjects=skipped)


def write_page(
    folders: Sequence[Path],
    target: Path,
    names: Sequence[str] = (),
    warnings: Sequence[Diagnostic] = (),
    figure: str | None = None,
    excerpts: Excerpts | None = None,
) -> None:
    """Write the report on these runs. `names` replace the names of their architectures."""
    from topologies import reporting  # imports matplotlib, which a run does not need

    reporting.write(folders, target, names, warnings, figure, excerpts)


def draw_jobs(folders: Iterable[Path]) -> None:
    """Add a chart of each job's result to the folders of these runs."""
    for folder in folders:
        if (folder / JOBS_FILE).exists():
            from topologies.reporting.charts.job_chart import draw_results  # imports the job engine

            draw_results(folder)
