"""Chooses each architecture's settings on some seeds, and compares them with the defaults on others.

The comparison's folder has the runs with the defaults. Its subfolder `tuned` is an ordinary comparison too,
with the same seeds and the chosen settings. The runs that made the choice are not kept.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextvars import Context

import msgspec

from topologies.ranking.contenders import RunRow
from topologies.reporting.answer import lorawan
from topologies.reporting.shown_runs import ShownRun, shown_runs
from topologies.reporting.tuning import FILE, FOLDER, TunedArchitecture, Tuning
from topologies.results import Comparison
from topologies.running.comparison import Case, run_comparison, write_reports
from topologies.running.grid import Settings
from topologies.running.runner import OnMessage
from topologies.spec.architectures.program import PROGRAM
from topologies.spec.validation.plain import refuse_plain
from topologies.spec_source import SpecSource
from topologies.studies.fixes.result import arguments_of
from topologies.studies.tuning.candidates import Planner
from topologies.studies.tuning.choosing import Choice, choose
from topologies.studies.tuning.judging import improvement
from topologies.studies.tuning.wording import headline, side_by_side
from underlay.diagnostics import collecting
from underlay.errors import InputError
from underlay.support.files import write_whole, writing

REPORTED_SEEDS = 3
CHOOSING_SEEDS = 2
"""Both apply if the user gave only one seed."""


def check_tunable(settings: Settings, fabric: str | None, *, robust: bool, targeted: bool) -> None:
    """Raise InputError for arguments of `compare` that cannot be combined with tuning."""
    conflicts = {
        "a sweep": any(len(values) != 1 for values in settings.values()),
        f"--fabric {fabric}": fabric not in (None, "auto", "simulation"),
        "--robust": robust,
        "--targeted": targeted,  # its victims depend on the traffic, and so on the settings
    }
    for argument, is_given in conflicts.items():
        if is_given:
            hint = f"tune first, and then use {argument} with the --set arguments that it prints"
            raise InputError(f"cannot be combined with {argument}", key="--tune", hint=hint)


class TuningStudy:
    """Plans the runs with the defaults, which are `cases`. Raises InputError."""

    def __init__(
        self,
        source: SpecSource,
        settings: Settings,
        *,
        seed: int | None,
        seeds: int,
        kill: int | None,
        report: bool,
    ) -> None:
        reported_seeds, choosing_seeds = (REPORTED_SEEDS, CHOOSING_SEEDS) if seeds == 1 else (seeds, seeds)
        values = {key: value for key, (value,) in settings.items()}
        refuse_plain(source.read(values.items()), "--tune")
        self._report = report
        self._reporting = Planner(source, values, seed, reported_seeds, kill)
        self.cases = self._reporting.cases({})
        _check_simulated(self.cases)
        first = self.cases[0].spec.seed
        self._seeds = range(first, first + reported_seeds)
        self._choosing_seeds = range(self._seeds.stop, self._seeds.stop + choosing_seeds)

    def run(self, comparison: Comparison, say: OnMessage, workers: int | None) -> None:
        """Add the tuned runs and the result to the folder of the finished comparison."""
        # In a new context, because the trials' warnings concern specs that the user did not write.
        tuning = Context().run(self._tune, comparison, say, workers)
        with writing(comparison.folder / FILE):
            write_whole(comparison.folder / FILE, msgspec.json.encode(tuning).decode())
        if self._report:
            # After the file, which tells the report that these runs are already tuned.
            write_reports(Comparison(comparison.folder / FOLDER))

    def _tune(self, comparison: Comparison, say: OnMessage, workers: int | None) -> Tuning:
        before = _shown(comparison)
        choosing = self._reporting._replace(seed=self._choosing_seeds.start, seeds=len(self._choosing_seeds))
        with collecting(lambda _: None):
            chosen = choose(choosing, say, workers)
            cases = [
                case for name in chosen for case in self._reporting.cases_of(name, chosen[name].settings)
            ]
            say(f"--tune: measuring the chosen settings in {len(cases)} simulations")
            tuned = run_comparison(
                cases,
                fabric="simulation",
                out=comparison.folder / FOLDER,
                command=before[0].manifest.command,
                say=say,
                report=False,
                repeat_late=False,
                workers=workers,
                announce=False,
                warn=False,
            )
            arguments = self._joint_arguments(chosen, cases)
        after = _shown(tuned)
        gains = {name: improvement(self._rows(before, name), self._rows(after, name)) for name in chosen}
        reasons = [reason for choice in chosen.values() for reason in choice.reasons]
        reasons += filter(None, gains.values())
        rows = [run.row for run in after]
        helped = any(gains[row.name] for row in lorawan.competitors(rows))
        return Tuning(
            headline=headline(rows, helped=helped),
            seeds=tuple(self._seeds),
            choosing_seeds=tuple(self._choosing_seeds),
            architectures=tuple(_result(name, chosen[name], confirmed=bool(gains[name])) for name in chosen),
            figures=side_by_side(before, after, reasons),
            arguments=arguments,
        )

    def _rows(self, runs: Sequence[ShownRun], name: str) -> list[RunRow]:
        crashes = self._reporting.kill or 0
        return [run.row for run in runs if run.name == name and run.row.k == crashes]

    def _joint_arguments(self, chosen: Mapping[str, Choice], tuned: Sequence[Case]) -> str | None:
        """None if one architecture's settings would change another, as `[star]` changes `star-standby`."""
        settings = {key: value for choice in chosen.values() for key, value in choice.settings.items()}
        options = {case.experiment.name: case.experiment.options for case in tuned}
        try:
            together = self._reporting.cases(settings)
        except InputError:
            return None
        if any(case.experiment.options != options[case.experiment.name] for case in together):
            return None
        return f"--fabric simulation --seeds {len(self._seeds)} {arguments_of(settings)}".strip()


def _result(name: str, choice: Choice, *, confirmed: bool) -> TunedArchitecture:
    return TunedArchitecture(
        name=name,
        settings=choice.settings,
        arguments=arguments_of(choice.settings),
        changes=tuple(kept.label for kept in choice.configurations),
        prices=tuple(kept.price for kept in choice.configurations if kept.price),
        confirmed=confirmed,
        tried=choice.tried,
        failures=choice.failures,
    )


def _check_simulated(cases: Sequence[Case]) -> None:
    for case in cases:
        if case.experiment.architecture == PROGRAM:
            problem = f"{case.experiment.name} runs real programs, which cannot be simulated"
            raise InputError(problem, key="--tune", hint="leave it out")
    if not cases[0].spec.sensor:
        hint = "sweep the keys of the store or the network with --set KEY=A,B"
        raise InputError("the spec has no sensors, so there is nothing to tune", key="--tune", hint=hint)


def _shown(comparison: Comparison) -> list[ShownRun]:
    return shown_runs([run.folder for run in comparison.runs], comparison.names())
