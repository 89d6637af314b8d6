"""Finds the few faults and incidents that a failure needs. The result is the same each time."""

from __future__ import annotations

from collections.abc import Callable, Collection
from contextlib import redirect_stdout
from dataclasses import replace
from typing import NamedTuple
from unittest.mock import patch

from birdhouse.labs.trial import Trial
from birdhouse.labs.watchdog import Overrun
from underlay.races import Schedule, shrink

MESSAGES_MAX = 1_500_000
"""Shrinking stops after this many, which take about 30 s. A limit on time would not repeat."""
_OVERRUN_MESSAGES = MESSAGES_MAX // 5
"""What a run counts as if the watchdog has stopped it."""
_STEPS_PER_MESSAGE = 3
"""A message takes about as long as this many timers."""
_RUNS = 1200
_PATIENCE_RATIO = 0.15

MakeTrial = Callable[[Schedule, Collection[str]], Trial]


class Shrunk(NamedTuple):
    schedule: Schedule
    omitted: frozenset[str] = frozenset()
    stopped_early: bool = False


def outcome(trial: Trial) -> str:
    """Run a trial, and return the kind of its failure or exception. It is empty if the trial passed.

    Raises `Overrun`. Such a failure is neither repeated nor shrunk, because each run would take seconds.
    """
    try:
        with trial.limits():
            trial.run()
            failure = trial.failure()
    except Exception as error:
        trial.error = error
        return type(error).__name__
    return failure.headline.partition(":")[0] if failure else ""


def shrunk(make: MakeTrial, seed: int) -> Shrunk:
    """The seed's schedule. If it fails, then with only what the failure needs."""
    with patch("sys.breakpointhook"), redirect_stdout(None):  # These runs are not the one to debug.
        first = make(Schedule(seed), ())
        kind = outcome_in_limits(first)
        if not kind:
            return Shrunk(Schedule(seed))
        hurried = _Shrinker(make, first, kind, _PATIENCE_RATIO).result()
        if outcome_in_limits(make(hurried.schedule, hurried.omitted)) == kind:
            return hurried
        # With less patience, a run that was merely slow has counted as stuck.
        return _Shrinker(make, first, kind, 1.0).result()


def outcome_in_limits(trial: Trial) -> str | None:
    """None if the watchdog has stopped the trial."""
    try:
        return outcome(trial)
    except Overrun:
        return None


class _Shrinker:
    def __init__(self, make: MakeTrial, failed: Trial, kind: str, patience_ratio: float) -> None:
        self._make = make
        self._failed = failed
        self._kind = kind
        self._patience_ratio = patience_ratio
        self._omitted: frozenset[str] = frozenset()
        self._messages = 0

    def result(self) -> Shrunk:
        schedule = self._failed.schedule
        self._omit_incidents(schedule)
        schedule = shrink(self._fails_in_budget, schedule, _RUNS)
        self._omit_incidents(schedule)
        is_minimal = schedule.is_minimal and self._messages < MESSAGES_MAX
        return Shrunk(schedule, self._omitted, stopped_early=not is_minimal)

    def _fails_in_budget(self, schedule: Schedule) -> bool:
        return self._messages < MESSAGES_MAX and self._fails(schedule)

    def _omit_incidents(self, schedule: Schedule) -> None:
        self._fails(schedule)
        for name in reversed(list(self._failed.incidents)):
            if self._messages < MESSAGES_MAX and self._fails(replace(schedule), self._omitted | {name}):
                self._omitted |= {name}
        self._fails(schedule)  # Its `strikes` are those of its latest run.

    def _fails(self, schedule: Schedule, omitted: frozenset[str] | None = None) -> bool:
        trial = self._make(schedule, self._omitted if omitted is None else omitted)
        trial.patience_ratio = self._patience_ratio
        kind = outcome_in_limits(trial)
        if kind is None:
            self._messages += _OVERRUN_MESSAGES
        else:
            self._messages += max(trial.message_count, trial.step_count // _STEPS_PER_MESSAGE)
        fails = kind == self._kind
        if fails:
            self._failed = trial
        return fails
