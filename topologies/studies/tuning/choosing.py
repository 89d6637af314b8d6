"""Tries each architecture's configurations in turn, each on top of those that were kept.

So eight trials can find a combination, such as a standby broker with queues on disk. They miss two changes
that help only together. The architectures advance in step, so that their runs share the workers.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from itertools import chain
from typing import Any, NamedTuple

from topologies.ranking.contenders import Criterion, RunRow
from topologies.reporting.tuning import FailedChange
from topologies.running.comparison import Case
from topologies.running.parallel import prompt_workers, worker_count
from topologies.running.progress import OnStep, Progress, Step
from topologies.running.runner import OnMessage
from topologies.studies.case_trials import simulate_case
from topologies.studies.fixes.result import arguments_of
from topologies.studies.tuning.candidates import Planner, candidates
from topologies.studies.tuning.configurations import Configuration
from topologies.studies.tuning.judging import improvement
from underlay.errors import InputError, RunFailed
from underlay.support.pool import send_note


class Choice(NamedTuple):
    """The configurations that were kept for one architecture."""

    configurations: tuple[Configuration, ...] = ()
    reasons: tuple[Criterion, ...] = ()
    """The figures that decided for them, or for those that they replaced."""
    tried: int = 0
    """The number of configurations that were tried, including those that failed."""
    failures: tuple[FailedChange, ...] = ()

    @property
    def settings(self) -> dict[str, Any]:
        return {key: value for kept in self.configurations for key, value in kept.options.items()}

    def adding(self, new: Configuration) -> Choice:
        """Add a configuration. Earlier ones keep only the keys that it does not replace."""
        remaining = []
        for kept in self.configurations:
            options = {key: value for key, value in kept.options.items() if key not in new.options}
            if options == kept.options:
                remaining.append(kept)
            elif options:
                # Its label is no longer true: rare announcements undo "quick repairs".
                label = ", ".join(f"{key.rpartition('.')[2]} = {value}" for key, value in options.items())
                remaining.append(kept._replace(label=label, options=options))
        return self._replace(configurations=(*remaining, new))


def choose(planner: Planner, say: OnMessage, workers: int | None) -> dict[str, Choice]:
    """Choose the settings of each architecture on the planner's seeds. Raises InputError or RunFailed."""
    defaults: dict[str, list[Case]] = {}
    for case in planner.cases({}):
        if case.kills == planner.kill:
            defaults.setdefault(case.experiment.name, []).append(case)
    to_try = {name: candidates(planner, cases[0].with_victims()) for name, cases in defaults.items()}
    chosen = {name: Choice(tried=len(to_try[name])) for name in defaults}
    tunable = {name: cases for name, cases in defaults.items() if to_try[name]}
    if not tunable:
        return chosen
    planned = [name for name in tunable for _ in range((1 + len(to_try[name])) * planner.seeds)]
    say(f"--tune: choosing the settings in up to {len(planned)} simulations")
    count = min(worker_count(workers), len(tunable) * planner.seeds)
    with Progress(say, planned, count) as progress, prompt_workers(count, progress.update) as pool:
        on_step = send_note if count > 1 else progress.update
        baseline = [
            result.row for result in pool.map(partial(simulate_case, on_step), chain(*tunable.values()))
        ]
        best = {name: [row for row in baseline if row.name == name] for name in tunable}
        steps = max(map(len, to_try.values()))
        for step in range(steps):
            added = {name: to_try[name][step] for name in tunable if step < len(to_try[name])}
            labels = "; ".join(f"{name}: {configuration.label}" for name, configuration in added.items())
            say(f"[{step + 1}/{steps}] {labels}")
            trials = {name: chosen[name].adding(configuration) for name, configuration in added.items()}
            cases, problems = _plan_trials(planner, trials)
            results = list(pool.map(partial(_attempt, on_step), chain(*cases.values())))
            for case, result in zip(chain(*cases.values()), results, strict=True):
                if isinstance(result, str):
                    problems.setdefault(case.experiment.name, result)
            for name, trial in trials.items():
                if name in problems:
                    failure = FailedChange(added[name].label, problems[name])
                    chosen[name] = chosen[name]._replace(failures=(*trial.failures, failure))
                    continue
                rows = [row for row in results if isinstance(row, RunRow) and row.name == name]
                reason = improvement(best[name], rows)
                if reason:
                    chosen[name] = trial._replace(reasons=(*trial.reasons, reason))
                    best[name] = rows
                    say(f"best so far for {name}: {arguments_of(trial.settings)}")
    return chosen


def _plan_trials(
    planner: Planner, trials: Mapping[str, Choice]
) -> tuple[dict[str, list[Case]], dict[str, str]]:
    """By architecture: the runs of the trials that fit the spec, and the problems of the others."""
    cases = {}
    problems = {}
    for name, trial in trials.items():
        try:
            planned = planner.cases_of(name, trial.settings)
        except InputError as error:
            problems[name] = error.problem
        else:
            cases[name] = [case for case in planned if case.kills == planner.kill]
    return cases, problems


def _attempt(on_step: OnStep, case: Case) -> RunRow | str:
    """The result, or the problem if the options do not fit the network or the protocol fails with them."""
    try:
        return simulate_case(on_step, case).row
    except (InputError, RunFailed) as error:
        on_step(Step(case.label(many_seeds=True), case.experiment.name, share=None))
        problem = error.problem if isinstance(error, InputError) else str(error)
        return problem.partition("\n")[0]
