"""A comparison: the runs of one spec across architectures, seeds, swept settings and numbers of failures.

Simulations run in parallel. Runs on Mininet are sequential, because they would disturb each other.

`kills` is the number of machines that `--kill` crashes in a run, and the victims are those machines.
"""

from __future__ import annotations

import functools
import re
import shutil
from collections import Counter
from collections.abc import Iterable, Sequence
from itertools import groupby, product
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec

from topologies.comparison_index import CaseRecord, SweepPages, settings_label
from topologies.faults.victims import FailureSet, busiest_first, bytes_sent
from topologies.formats import run_time
from topologies.manifest import FabricChoice
from topologies.planning.experiment import Experiment, with_crashes
from topologies.results import Comparison, write_csv
from topologies.running.fabrics import choose_fabric, may_change_length, priority_for, require_enforceable
from topologies.running.first_dilation import budget_for, has_fixed_factor
from topologies.running.folders import atomic_folder, new_folder
from topologies.running.grid import Grid, Settings, check_sweep
from topologies.running.interrupts import report_hint
from topologies.running.parallel import prompt_workers, worker_count
from topologies.running.progress import OnStep, Progress, unwatched, watched
from topologies.running.runner import (
    OnMessage,
    draw_jobs,
    keep_run,
    known_before,
    quiet,
    run_experiment,
    write_page,
)
from topologies.running.time_budget import TimeBudget
from topologies.spec.model import Spec
from topologies.spec_source import AnySpec, Architectures, SpecSource, source_of
from underlay import diagnostics
from underlay.errors import InputError
from underlay.support.file_names import file_names
from underlay.support.pool import Workers, send_note

if TYPE_CHECKING:
    from topologies.reporting.playback.excerpts import Excerpts

SET_ASIDE = "set-aside"
"""The subfolder for invalid attempts that were repeated. They count in no metric."""
_LIKE_A_RESULT_FILE = re.compile(r"[\w-]+\.(csv|html|jsonl?|svg|toml|txt)", re.IGNORECASE)
"""No run's folder gets such a name. Files such as `report.html` are written beside the runs, and others,
such as `manifest.json`, tell a reader which kind of results a folder holds."""
_CAMPAIGN_HINT = "for runs that resume after an interrupt, give the spec to `birdhouse campaign`"


class Case(msgspec.Struct, frozen=True):
    """One planned run."""

    experiment: Experiment
    settings: dict[str, Any]
    kills: int | None = None
    failures: FailureSet | None = None
    """None without `kills`, or while targeted victims are still unknown."""
    folder: str = ""
    """The name of the run's folder. It depends on the other runs, so it is chosen when they start."""

    @property
    def spec(self) -> Spec:
        return self.experiment.spec

    @property
    def awaits_victims(self) -> bool:
        """Whether it has crashes whose victims are not chosen yet, as under `--targeted`."""
        return bool(self.kills) and self.failures is None

    def targeting(self, baselines: Iterable[Counter[str]]) -> Case:
        """Choose the busiest devices as victims, from the `bytes_sent` in the runs without failures."""
        victims = busiest_first(self.experiment.topology, *baselines)[: self.kills]
        return msgspec.structs.replace(self, failures=FailureSet(tuple(victims)))

    def with_victims(self) -> Experiment:
        if self.failures is None:
            return self.experiment
        victims, _weight = self.failures
        return with_crashes(self.experiment, victims)

    def record(self) -> CaseRecord:
        victims, _weight = self.failures or (None, 1.0)
        return CaseRecord(self.folder, self.experiment.name, self.spec.seed, self.settings, victims)

    def label(self, many_seeds: bool) -> str:
        """What distinguishes the run from the others, such as `star,loss_ratio=0.1,seed=2`."""
        parts = [self.experiment.name]
        parts += settings_label(self.settings)
        if self.kills is not None:
            parts.append(f"kill={self.kills}")
        if many_seeds:
            parts.append(f"seed={self.spec.seed}")
        return ",".join(parts)


def plan_comparison(
    spec: AnySpec | SpecSource | None,
    *,
    architectures: Architectures = (),
    seed: int | None = None,
    seeds: int = 1,
    settings: Settings | None = None,
    kill: int | None = None,
    targeted: bool = False,
    fabric: str | None = "simulation",
) -> list[Case]:
    """Plan and validate all runs. The arguments are as in `topologies.compare`. Raises InputError."""
    settings = settings or {}
    source = spec if isinstance(spec, SpecSource) else source_of(spec, architectures)
    path = source.file
    names = source.architectures
    for index, name in enumerate(names):
        if name in names[:index]:
            problem = f"an architecture is given twice: {name!r}"
            raise InputError(problem, key="--architecture", hint="name each once")
    if len(settings.get("seed", ())) > 1 and seeds > 1:
        hint = "give the first seed with --seed, and their number with --seeds"
        raise InputError("a sweep of seed cannot be combined with --seeds", key="--set", hint=hint)
    check_sweep(settings, seed, seeds, names)

    def cases_on(fabric: str | None) -> list[Case]:
        read = functools.partial(source.read, fabric=fabric)
        grid = Grid(read, path, architectures=names, seed=seed, seeds=seeds, settings=settings, kill=kill)
        return _cases_of(grid, targeted)

    cases = cases_on(fabric)
    chosen = fabric_of(cases, fabric) if fabric in (None, "auto") else None
    if chosen and may_change_length(chosen, source):
        return cases_on(chosen.fabric)
    return cases


def _cases_of(grid: Grid, targeted: bool) -> list[Case]:
    cases = []
    for point in grid.points:
        experiments = [experiment for seed in point.seeds for experiment in point.experiments(seed)]
        for kills, experiment in product(grid.kills, experiments):
            # Targeted victims are chosen later, from the results of the runs without failures.
            chosen_later = targeted and kills != 0
            failures = None
            if kills is not None and not chosen_later:
                failures = point.failures(kills, experiment.spec.seed)
            cases.append(Case(experiment, point.settings, kills, failures))
    return cases


def run_comparison(
    cases: Sequence[Case],
    *,
    fabric: str | None,
    out: Path | str | None,
    command: str,
    say: OnMessage,
    report: bool,
    repeat_late: bool,
    workers: int | None,
    announce: bool = True,
    warn: bool = True,
    figure: str | None = None,
    reserved: Sequence[str] = (),
) -> Comparison:
    """Run all cases. The comparison's folder appears at the end. Raises RunFailed.

    After an interrupt or a failed run, the folder holds the finished runs, if there are any.
    With `announce`, the fabric and each run get a progress line. Call it within `warnings_to`.
    Without `warn`, the caller reports the diagnostics. `reserved` names the subfolders that it will add.
    """
    spec = cases[0].spec
    chosen = fabric_of(cases, fabric)
    say_heading = say if announce else quiet
    say_heading(f"{chosen.fabric} ({chosen.reason})")
    processes = min(worker_count(workers), len(cases))
    simulated = chosen.fabric == "simulation"
    progress = Progress(say, (case.experiment.name for case in cases), processes)
    on_step = progress.update if simulated else unwatched
    pool_size = processes if simulated else 1
    preload = ["matplotlib.figure"] if spec.job else []  # each run draws the results of its jobs
    many_seeds = len({case.spec.seed for case in cases}) > 1
    cases = _with_folders(cases, many_seeds, reserved)
    if out is not None and Path(out, Comparison.INCOMPLETE).exists():
        problem = "holds an interrupted comparison, which cannot be resumed"
        raise InputError(problem, file=out, hint=f"choose another --out; {_CAMPAIGN_HINT}")
    folder = new_folder(spec.name, out)
    with priority_for(chosen):
        if warn:
            _warn_in_advance(cases, chosen)
        budget = None if simulated else budget_for(case.experiment for case in cases)
    records: list[CaseRecord] = []
    excerpts: Excerpts = {}

    def keep(unfinished: Path) -> str | None:
        count = _keep_finished(unfinished, cases, records)
        if not count:
            return None
        message = f"{count} of {len(cases)} runs were finished and are kept; {report_hint(folder)}"
        if count < len(cases):
            message += f"; {_CAMPAIGN_HINT}"
        return message

    with priority_for(chosen), atomic_folder(folder, keep, say) as unfinished, progress:
        with prompt_workers(pool_size, on_step, preload) as pool:
            drawn_seed = spec.seed if report else None
            runner = _Runner(chosen, unfinished, command, repeat_late, many_seeds, budget, drawn_seed)
            runner.run_all(cases, pool, records, excerpts, say_heading, on_step)
        _write_index(unfinished, records)
        if report:
            write_reports(Comparison(unfinished), figure, excerpts)
    result = Comparison(folder)
    if warn:
        diagnostics.report(result.diagnostics)
    return result


def fabric_of(cases: Sequence[Case], asked: str | None) -> FabricChoice:
    """The fabric for all cases. Raises Unavailable or InputError."""
    devices = max(len(case.experiment.topology.roles) for case in cases)
    names = list(dict.fromkeys(case.experiment.name for case in cases))
    chosen = choose_fabric(cases[0].spec, asked, devices, names)
    if chosen.fabric == "mininet":
        for case in cases:
            require_enforceable(case.spec)
    return chosen


def _with_folders(cases: Sequence[Case], many_seeds: bool, reserved: Sequence[str] = ()) -> list[Case]:
    """Give each case a folder of its own, named after its label."""
    labels = [case.label(many_seeds) for case in cases]
    pages = SweepPages(case.settings for case in cases)
    like_files = filter(_LIKE_A_RESULT_FILE.fullmatch, file_names(labels))
    folders = file_names(labels, [SET_ASIDE, *reserved, *pages, *like_files])
    return [msgspec.structs.replace(case, folder=folder) for case, folder in zip(cases, folders, strict=True)]


def _warn_in_advance(cases: Sequence[Case], chosen: FabricChoice) -> None:
    """Report the first seed's problems. Those of other seeds or victims are reported with the results."""
    seed = cases[0].spec.seed
    samples = (case.with_victims() for case in cases if case.spec.seed == seed and not case.kills)
    diagnostics.report(problem for experiment in samples for problem in known_before(experiment, chosen))


def _write_index(partial: Path, records: Sequence[CaseRecord]) -> None:
    (partial / Comparison.FILE).write_bytes(msgspec.json.encode(records))
    # After Ctrl-C, the user should not have to wait for a summary.
    if all((partial / record.folder / "summary.json").exists() for record in records):
        write_csv(Comparison(partial).table(), partial / "summary.csv")


def _keep_finished(partial: Path, cases: Sequence[Case], reported: Sequence[CaseRecord]) -> int:
    """Remove incomplete output, index the finished runs, and return their number."""
    records = list(reported)
    # A later run may have overtaken an earlier one, or may lack only its summary.
    for case in cases[len(reported) :]:
        folder = partial / case.folder
        earlier_attempt = partial / SET_ASIDE / case.folder
        if earlier_attempt.exists() and not (folder / "manifest.json").exists():
            shutil.rmtree(folder, ignore_errors=True)
            earlier_attempt.rename(folder)
        if folder.exists():
            started = _with_busiest(case, partial, reported) if case.awaits_victims else case
            if keep_run(started.with_victims(), folder):
                records.append(started.record())
    if not records:
        return 0
    planned = len(cases)
    finished = {SET_ASIDE, *(record.folder for record in records)}
    for path in list(partial.iterdir()):
        if not path.is_dir():
            path.unlink()
        elif path.name not in finished:
            shutil.rmtree(path)
    if len(records) < planned:
        note = f"This comparison is incomplete: it was stopped after {len(records)} of {planned} runs.\n"
        (partial / Comparison.INCOMPLETE).write_text(note, encoding="utf-8")
    _write_index(partial, records)
    return len(records)


class _Runner(msgspec.Struct, frozen=True):
    """Runs cases into the folder `partial`. Worker processes get a copy of it."""

    chosen: FabricChoice
    partial: Path
    command: str
    repeat_late: bool
    many_seeds: bool
    budget: TimeBudget | None = None
    """For emulations, which run in this process."""
    drawn_seed: int | None = None
    """The seed whose runs the report will draw."""

    def run_all(
        self,
        cases: Sequence[Case],
        pool: Workers,
        records: list[CaseRecord],
        excerpts: Excerpts,
        say: OnMessage,
        on_step: OnStep,
    ) -> None:
        """Append the record of each finished run to `records`, in the order of the cases. Add its `excerpts`.

        The victims of `--targeted` are the busiest devices, and only the runs without failures show who that
        is. Those runs come first for each point of the sweep. So the cases go to the pool in groups, and a
        group of targeted cases starts when the group before it has ended.
        """
        for targeted, members in groupby(cases, lambda case: case.awaits_victims):
            group = list(members)
            if targeted:
                group = [_with_busiest(case, self.partial, records) for case in group]
            results = pool.map(self._run_in_worker, group)
            for case in group:
                label = case.label(self.many_seeds)
                say(f"[{len(records) + 1}/{len(cases)}] {label}: {run_time(case.spec.duration_s)}")
                if pool.count > 1:
                    record, excerpt = next(results)
                else:  # run it in this process, where it can report its progress directly
                    record, excerpt = self._run(case, say, on_step)
                records.append(record)
                excerpts.update(excerpt)

    def _run_in_worker(self, case: Case) -> tuple[CaseRecord, Excerpts]:
        return self._run(case, quiet, send_note)

    def _run(self, case: Case, say: OnMessage, on_step: OnStep) -> tuple[CaseRecord, Excerpts]:
        _victims, weight = case.failures or (None, 1.0)
        experiment = case.with_victims()
        label = case.label(self.many_seeds)
        folder = self.partial / case.folder
        fields: dict[str, Any] = {"command": self.command, "kills": case.kills, "weight": weight}
        fields["budget"] = self.budget
        excerpts: Excerpts = {}
        if case.spec.seed == self.drawn_seed:
            fields["excerpts"] = excerpts
        folder.mkdir()
        with watched(on_step, case.folder, experiment) as pauses:
            manifest = run_experiment(
                experiment, self.chosen, folder, say, pauses, repeat_late=self.repeat_late, **fields
            )
        validity = manifest.verdict
        if self.repeat_late and validity.may_be_valid_if_repeated and has_fixed_factor(experiment):
            say(f"{label}: the machine fell behind; moving the run to {SET_ASIDE}/ and repeating it once")
            (self.partial / SET_ASIDE).mkdir(exist_ok=True)
            folder.rename(self.partial / SET_ASIDE / case.folder)
            folder.mkdir()
            if self.budget is not None:
                self.budget.add(self.budget.current)
            run_experiment(experiment, self.chosen, folder, say, **fields, set_aside=(validity.reason,))
        return case.record(), excerpts


def _with_busiest(case: Case, partial: Path, before: Iterable[CaseRecord]) -> Case:
    """Choose the victims from the runs without failures that have the same seed and settings."""
    baselines = [
        partial / record.folder / "trace.jsonl"
        for record in before
        if record.killed == () and (record.seed, record.settings) == (case.spec.seed, case.settings)
    ]
    return case.targeting(map(bytes_sent, baselines))


def write_reports(
    comparison: Comparison, figure: str | None = None, excerpts: Excerpts | None = None
) -> None:
    """Write `report.html`, after the pages on each point of a sweep to which it links.

    The runs of the first seed also get the charts of their jobs.
    """
    first_seed = comparison.runs[0].manifest.seed
    draw_jobs(run.folder for run in comparison.runs if run.manifest.seed == first_seed)
    excerpts = {} if excerpts is None else excerpts
    pages = SweepPages(case.settings for case in comparison.cases)
    for group in comparison.together():
        if group.settings:
            folders = [run.folder for run in group.runs]
            write_page(
                folders, comparison.folder / pages.name(group.settings), group.names, excerpts=excerpts
            )
    folders = [run.folder for run in comparison.runs]
    write_page(folders, comparison.folder / "report.html", comparison.names(), (), figure, excerpts)
