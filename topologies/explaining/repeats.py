"""Tests blame by experiment: simulates a run again without each suspected fault."""

from __future__ import annotations

import shlex
from collections.abc import Collection, Sequence
from pathlib import Path

from msgspec.structs import replace

from topologies.explaining.needed_code import needed_code
from topologies.explaining.why import Repeat
from topologies.faults.explicit import applied, tables_of, with_faults
from topologies.faults.timeline import timeline
from topologies.manifest import Manifest
from topologies.metrics.clients.totals import StoreUse
from topologies.metrics.failures.outages import Outage
from topologies.metrics.ledger.analysis import DeliveryAnalysis
from topologies.metrics.ledger.totals import Fates
from topologies.planning.building import build_experiment
from topologies.planning.experiment import Experiment
from topologies.rules import runs as rules
from topologies.schedule import RunSchedule
from topologies.spec.inputs import with_files, written_name
from topologies.spec.model import Spec
from topologies.spec.network_copy import with_copy_found
from topologies.spec.reader import errors_in_file, load_spec
from topologies.spec.tables.faults import FaultSettings
from topologies.spec.validation.timing import with_job_overtime
from topologies.trials import TrialRunner
from underlay.diagnostics import Diagnostic
from underlay.errors import InputError
from underlay.support.intervals import length, within
from underlay.tracing.trace import read_trace

SUSPECTS_MAX = 8


def repeats(
    folder: Path, analysis: DeliveryAnalysis, suspects: Sequence[Outage], subject: str, *, trust: bool
) -> tuple[tuple[Repeat, ...], list[Diagnostic]]:
    """Simulate the run unchanged, without each suspect, and without any fault.

    Returns the results and notes on their limits. Raises InputError.

    All other faults keep their times, even those that a trigger or cascade began. Faults of one kind at one
    place are one suspect. `subject` limits the counts to a source or an observation.
    """
    manifest = analysis.trace.manifest
    records = (record for record in read_trace(folder / "trace.jsonl") if record["event"] == "fault-applied")
    tables = tables_of(applied(records))
    if not tables:
        if subject:
            return (), [rules.PARTIAL_TEST("the run has no fault, so none can be left out")]
        return (), []
    spec = with_faults(load_spec(folder / "spec.toml"), (table for _, table in tables))
    experiment = stored_experiment(spec, folder, manifest, trust=trust)
    groups: dict[tuple[str, str, str], list[Outage]] = {}
    for outage in suspects:
        if outage.kind != "process-ended":
            groups.setdefault((outage.kind, outage.detail, outage.subject), []).append(outage)

    def repeat(name: str, kept: Sequence[FaultSettings]) -> Repeat:
        changed = with_job_overtime(with_faults(spec, kept))
        repetition = replace(
            experiment, spec=changed, faults=timeline(changed, experiment.topology), drains_batteries=False
        )
        with TrialRunner() as runner:
            return _counted(name, DeliveryAnalysis(runner.simulate(repetition, manifest=manifest)), subject)

    baseline = repeat("nothing", spec.fault)
    results = [baseline]
    notes: list[str] = []
    if baseline != _counted("nothing", analysis, subject):
        why = "was on Mininet" if manifest.chosen.fabric == "mininet" else "does not repeat exactly"
        notes.append(f"the run {why}, so the baseline is its simulation: {baseline.on_time:,} on time")
    for outages in list(groups.values())[:SUSPECTS_MAX]:
        name = outages[0].label
        if len(outages) > 1:
            name += f" and {len(outages) - 1} more like it"
        kept = [table for number, table in tables if not _is_among(number, table, outages)]
        results.append(repeat(name, kept))
    if len(groups) > SUSPECTS_MAX:
        notes.append(f"only the first {SUSPECTS_MAX} of {len(groups)} suspects were tested individually")
    # If a single suspect covers all faults, the run without any fault has been simulated already.
    one_suspect_covers_all = False
    if len(groups) == 1:
        (outages,) = groups.values()
        one_suspect_covers_all = all(_is_among(number, table, outages) for number, table in tables)
    if not one_suspect_covers_all:
        results.append(repeat("any fault", ()))
    return tuple(results), [rules.PARTIAL_TEST(note) for note in notes]


def has_faults(folder: Path) -> bool:
    """Whether `repeats` has anything to simulate for this run."""
    trace = folder / "trace.jsonl"
    return trace.exists() and any(record["event"] == "fault-applied" for record in read_trace(trace))


def stored_experiment(spec: Spec, folder: Path, manifest: Manifest, *, trust: bool) -> Experiment:
    """Rebuild the experiment of a stored run.

    The run's folder has copies of its protocol and network. Other files that have moved are looked up beside
    the original spec.

    The folder may be somebody else's, so Python files that it names are executed only with `trust`.
    """
    code = needed_code(spec, manifest.architecture)
    if code and not trust:
        raise InputError(f"repeating the run would execute {code}", hint="allow that with --trust")
    spec = with_stored_files(spec, folder, manifest)
    # Try the folder of the spec in the original command, the working directory, and the run's folder.
    spec_folders = [Path(word).parent for word in shlex.split(manifest.command) if word.endswith(".toml")]
    errors = []
    for place in dict.fromkeys((*spec_folders, Path(), folder)):
        try:
            with errors_in_file(folder / "spec.toml"):
                experiment = build_experiment(spec, manifest.architecture, place)
        except InputError as error:
            errors.append(error)
            continue
        schedule = RunSchedule.read(folder)
        return replace(experiment, stored_work_routes=schedule.work_routes) if schedule else experiment
    errors[0].add_note("a repetition needs the files that the spec names; call it in the spec's folder")
    raise errors[0]


def with_stored_files(spec: Spec, folder: Path, manifest: Manifest) -> Spec:
    """Return the spec with its file names pointing to the copies in the run's folder."""
    copies = {
        name: replace(protocol, file=str(folder.absolute() / protocol.file))
        for name, protocol in spec.protocol.items()
        if protocol.file
    }
    spec = with_copy_found(replace(spec, protocol=spec.protocol | copies), folder)

    def existing_name(name: str) -> str:
        return name if Path(name).exists() else written_name(name, manifest.inputs)

    return with_files(spec, existing_name)


def _is_among(number: int | None, table: FaultSettings, outages: Collection[Outage]) -> bool:
    """Whether a fault caused one of these outages.

    A lost disk has no number, because it does not end. It is matched by kind, device and time.
    """
    if number is not None:
        return any(number in outage.numbers for outage in outages)
    return any(
        (outage.kind, outage.subject, outage.start_s) == (table.kind, table.device, table.at_s)
        for outage in outages
    )


def _counted(name: str, analysis: DeliveryAnalysis, subject: str) -> Repeat:
    def wanted(observation_id: str) -> bool:
        source, _, _ = observation_id.rpartition(":")
        return not subject or subject in (observation_id, source)

    manifest = analysis.trace.manifest
    fates_by_kind = analysis.accounts.of(filter(wanted, analysis.accounts.ids))
    on_time = Fates.sum(fates_by_kind.values()).on_time
    stalled_s = length(within(analysis.stalls.periods, manifest.warmup_s, manifest.stop_s))
    not_stored = sum(wanted(miss.id) for miss in analysis.storage_misses)
    clients = StoreUse(analysis).clients
    answered = clients.answered if clients else None
    return Repeat(name, on_time, not_stored, round(stalled_s, 6), answered)
