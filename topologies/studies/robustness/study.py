"""Repeats a comparison in the simulation, with one assumption changed at a time."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextvars import Context
from itertools import product
from typing import Any, NamedTuple

import msgspec

from topologies.planning.plan import build_plan
from topologies.ranking.contenders import RunRow
from topologies.reporting.answer import lorawan
from topologies.reporting.robustness import FILE, Check, Robustness, Trial
from topologies.reporting.shown_runs import shown_runs
from topologies.reporting.swept_keys import is_condition
from topologies.results import Comparison
from topologies.running.comparison import Case, fabric_of
from topologies.running.grid import Settings
from topologies.running.runner import OnMessage
from topologies.spec.architectures.program import PROGRAM
from topologies.spec.validation.plain import refuse_plain
from topologies.spec_source import SpecSource
from topologies.studies.case_trials import simulate_batches
from topologies.studies.robustness.assumptions import Alternative, open_assumptions
from topologies.studies.robustness.judging import effect, outcome
from underlay.diagnostics import collecting
from underlay.errors import InputError
from underlay.support.files import write_whole, writing

SEEDS = 5
"""The number of seeds to use if the user gave only one. One seed cannot tell a real change from noise."""
_AS_SPECIFIED = "as specified"

Planner = Callable[[Settings, int], list[Case]]
"""Plans the user's comparison with these settings and this number of seeds."""


class _Point(NamedTuple):
    """Contenders that are compared with each other, and their planned trials."""

    settings: dict[str, Any]
    baseline: list[Case]
    trials: list[tuple[str, Alternative, list[Case]]]
    skipped: dict[str, str]

    def batch(self, label: str) -> str:
        return ", ".join([*(f"{key}={value}" for key, value in self.settings.items()), label])


class RobustnessStudy:
    """Plans all trials, so that bad input is refused before anything runs. Raises InputError.

    Attributes:
        cases: the runs of the comparison itself. In the simulation, they are also the trials' baseline.
    """

    def __init__(
        self, source: SpecSource, plan: Planner, settings: Settings, seeds: int, fabric: str | None
    ) -> None:
        self._source = source
        self._plan = plan
        self._seeds = SEEDS if seeds == 1 else seeds
        if len(settings.get("seed", ())) > 1:
            raise InputError("cannot be combined with a sweep of seed", key="--robust", hint="use --seeds")
        cases = plan(settings, self._seeds)
        refuse_plain(cases[0].spec, "--robust")
        _check_comparable(cases)
        self._emulated = fabric_of(cases, fabric).fabric != "simulation"
        self.cases = plan(settings, seeds) if self._emulated else cases
        self._arguments: list[str] = []
        """What the user must add to the command to repeat a trial, besides its overrides."""
        if seeds != self._seeds:
            self._arguments.append(f"--seeds {self._seeds}")
        if self._emulated:
            self._arguments.append("--fabric simulation")
        # Swept values compete only if the architectures do not, and faults and loads never do.
        architectures_compete = len({case.experiment.name for case in cases}) > 1
        swept = {
            key: settings[key]
            for key in cases[0].settings
            if (architectures_compete or is_condition(key)) and key != "architectures"
        }
        self._points = [self._point(settings, values) for values in _combinations(swept)]

    def run(self, comparison: Comparison, say: OnMessage, workers: int | None) -> None:
        """Store the result in the folder of the finished comparison. The trials' runs are not kept."""
        folders = [run.folder for run in comparison.runs]
        comparison_rows = [run.row for run in shown_runs(folders, comparison.names())]
        batches = {}
        for point in self._points:
            if self._emulated and point.trials:
                batches[point.batch(_AS_SPECIFIED)] = point.baseline
            batches |= {point.batch(case.label): runs for _, case, runs in point.trials}
        # Architectures that the comparison's answer does not rank cannot win a trial either.
        set_apart = {row.name for row in lorawan.ip_runs(comparison_rows)}
        comparison_rows = lorawan.competitors(comparison_rows)
        for label, cases in batches.items():
            batches[label] = [case for case in cases if case.experiment.name not in set_apart]
        if batches:
            say(f"--robust: {sum(map(len, batches.values()))} more simulations")
        rows = Context().run(_simulated, batches, say, workers)
        checks = tuple(self._check(point, comparison_rows, rows) for point in self._points)
        contests = [check for check in checks if not check.baseline.only_contender]
        effects = {trial.effect for check in contests for trial in check.trials}
        if "changes" in effects:
            holds = False
        elif effects == {"same"}:
            holds = True
        else:
            holds = None
        with writing(comparison.folder / FILE):
            result = msgspec.json.encode(Robustness(holds, self._seeds, checks))
            write_whole(comparison.folder / FILE, result.decode())

    def _point(self, settings: Settings, values: dict[str, Any]) -> _Point:
        settings = {**settings, **_fixed(values)}
        point = _Point(values, baseline=self._plan(settings, self._seeds), trials=[], skipped={})
        crashes = point.baseline[-1].kills is not None
        architectures = [case.experiment.architecture for case in point.baseline]
        assumptions = open_assumptions(
            self._source, list(_combinations(settings)), crashes=crashes, architectures=architectures
        )
        for name, cases in assumptions:
            for case in cases:
                try:
                    runs = self._plan({**settings, **_fixed(case.overrides)}, self._seeds)
                    for run in runs:
                        # Validate the alternative by planning its runs with the first seed and no victims.
                        if run.spec.seed == runs[0].spec.seed and not run.kills:
                            build_plan(run.experiment)
                except InputError as error:
                    point.skipped[case.label] = error.problem
                else:
                    point.trials.append((name, case, runs))
        return point

    def _check(
        self, point: _Point, comparison_rows: Sequence[RunRow], rows: dict[str, list[RunRow]]
    ) -> Check:
        # After an emulation, the baseline was simulated separately. Otherwise use the comparison's own runs.
        baseline = rows.get(point.batch(_AS_SPECIFIED))
        if not baseline:
            baseline = [row for row in comparison_rows if point.settings.items() <= row.settings.items()]
        trials = []
        for name, (label, overrides, basis), _ in point.trials:
            batch_rows = rows[point.batch(label)]
            sets = [_set_argument(key, value) for key, value in overrides.items()]
            arguments = " ".join([*sets, *self._arguments])
            trials.append(
                Trial(
                    assumption=name,
                    label=label,
                    basis=basis,
                    overrides=overrides,
                    arguments=arguments,
                    outcome=outcome(batch_rows),
                    effect=effect(baseline, batch_rows),
                )
            )
        return Check(point.settings, outcome(baseline), tuple(trials), point.skipped)


def _set_argument(key: str, value: object) -> str:
    """The override as it is typed in a shell."""
    if isinstance(value, dict):
        entries = ",".join(f'"{name}"={number}' for name, number in value.items())
        return f"--set '{key}={{{entries}}}'"
    return f"--set {key}={str(value).lower()}"


def _check_comparable(cases: Sequence[Case]) -> None:
    if len({(case.experiment.name, repr(case.settings)) for case in cases}) < 2:
        hint = "give two architectures, or sweep a key with --set KEY=A,B"
        raise InputError("there is nothing to compare", key="--robust", hint=hint)
    for case in cases:
        if case.experiment.architecture == PROGRAM:
            problem = f"{case.experiment.name} runs real programs, which cannot be simulated"
            hint = "leave it out, or sweep the assumptions with --set"
            raise InputError(problem, key="--robust", hint=hint)


def _simulated(
    batches: dict[str, list[Case]], say: OnMessage, workers: int | None
) -> dict[str, list[RunRow]]:
    """Simulate the batches of trials.

    Call it in a new context: the trials' warnings concern specs that the user did not write.
    """
    with collecting(lambda _: None):
        if not batches:
            return {}
        return simulate_batches(batches, say, workers)


def _combinations(settings: Settings) -> Iterator[dict[str, Any]]:
    return (dict(zip(settings, values, strict=True)) for values in product(*settings.values()))


def _fixed(values: dict[str, Any]) -> Settings:
    return {key: [value] for key, value in values.items()}
