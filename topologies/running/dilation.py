"""Repeats an emulation that falls behind, with a larger dilation factor, as long as the time budget allows.

A run is repeated only if a factor that the budget can pay for may make it valid. Otherwise it goes on, and
the later runs keep its factor: a late run still has a result (`Manifest.tolerated_lateness_s`).

Two rules make sure that there is always a result. An attempt is stopped early only if another one follows.
An attempt that ran to its end stays on disk until a better one exists.
"""

from __future__ import annotations

import shutil
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import NamedTuple

from topologies.formats import seconds
from topologies.manifest import EmulationValidity
from topologies.planning.timing.dilation_factors import at_least
from topologies.running.interrupts import uninterrupted
from topologies.running.time_budget import TimeBudget

STEP_MAX = 4
"""Late frames and wake-ups multiply the factor by at most this, before it is rounded up.

Overload makes queues grow without limit, so an attempt's lateness overstates what the next one needs.
"""
MARGIN = 1.5
"""The factor is this much larger than lateness alone requires, because lateness varies."""
_BEST = "best-attempt"
"""The subfolder in which the best finished attempt waits while another one runs."""
_FAILED = "failed-attempt"

StopRule = Callable[[float, float], bool]
"""Whether to stop an attempt that cannot become valid, given its `late_ratio` and `pause_ratio` so far."""
Attempt = Callable[[float, StopRule], EmulationValidity]
"""Runs with a factor."""


class Outcome(NamedTuple):
    """How an attempt ended."""

    validity: EmulationValidity
    factor: float = 1.0

    @property
    def needed_factor(self) -> float:
        """The factor at which the same delays of the machine would be safely within the limits."""
        return MARGIN * self.validity.late_ratio * self.factor

    def __str__(self) -> str:
        return f"at dilation {self.factor:g}, {self.validity.reason}"


class Attempts:
    """The attempts at the budget's next run. They write to `folder`."""

    def __init__(self, folder: Path, budget: TimeBudget, say: Callable[[str], None], *, repeat: bool) -> None:
        self.best: Outcome | None = None
        """The attempt that counts. Its files are in the folder when `make` returns or raises."""
        self._outcomes: list[Outcome] = []
        self._folder = folder
        self._budget = budget
        self._say = say
        self._repeat = repeat
        self._not_output = {*folder.iterdir(), folder / _BEST, folder / _FAILED}

    @property
    def set_aside(self) -> tuple[str, ...]:
        """Why each of the other attempts does not count."""
        return tuple(str(outcome) for outcome in self._outcomes if outcome is not self.best)

    def make(self, attempt: Attempt) -> None:
        """Make attempts until one is not late, or no useful one fits in the budget."""
        try:
            self._until_in_time(attempt)
        except Exception:
            if self.best is not None:
                self._move_output(self._folder / _FAILED)  # Its logs explain the error.
            raise
        finally:
            with uninterrupted():
                self._restore_best()

    def _until_in_time(self, attempt: Attempt) -> None:
        factor = self._budget.begin_run()
        run = self._budget.current
        why = run.why if factor == run.factors[0] else "this machine fell behind in an earlier run"
        while True:
            if factor > 1:
                time_s = round(self._budget.setup_s + factor * run.duration_s)
                notice = f"dilation {factor:g}: the run will take {seconds(time_s)}"
                self._say(f"{notice} ({why})" if why else notice)
            outcome = Outcome(attempt(factor, partial(self._is_worth_repeating, factor)), factor)
            with uninterrupted():
                self._keep_if_best(outcome)
            validity = outcome.validity
            if not self._repeat or len(run.factors) == 1:
                return
            if not validity.machine_was_late:
                # Later runs go faster again if this one had time to spare.
                self._budget.learn(min(factor, MARGIN * outcome.needed_factor))
                return
            lateness = validity.late_ratio, validity.step_min
            if not validity.stopped_early and not self._is_worth_repeating(factor, *lateness):
                self._budget.learn(factor)
                self._say("this machine was late; a run that is slow enough to hide that would take too long")
                return
            wanted = _wanted_factor(factor, *lateness)
            self._budget.learn(wanted)
            # The time may have run out since the decision to stop. The next attempt then runs to its end.
            factor = max(factor, self._budget.affordable(wanted, instead_of=factor))
            self._repeat = factor > outcome.factor
            why = f"starting again, because {outcome}"

    def _is_worth_repeating(self, factor: float, late_ratio: float, step_min: float) -> bool:
        """Whether the budget has time for a factor that may be valid."""
        wanted = _wanted_factor(factor, late_ratio, step_min)
        affordable = self._budget.affordable(wanted, instead_of=factor)
        # The lag of an overloaded run overstates its need, so the largest factor is always worth a try.
        for_lag = at_least(min(STEP_MAX, late_ratio) * factor, self._budget.current.factors)
        return self._repeat and affordable > factor and affordable >= max(for_lag, step_min * factor)

    def _keep_if_best(self, outcome: Outcome) -> None:
        """Clear the folder for another attempt."""
        self._outcomes.append(outcome)
        is_best = self.best is None or _badness(outcome) <= _badness(self.best)
        if is_best and not outcome.validity.stopped_early:
            shutil.rmtree(self._folder / _BEST, ignore_errors=True)
            self._move_output(self._folder / _BEST)
            self.best = outcome
        else:
            self._remove_output()

    def _restore_best(self) -> None:
        if self.best is None:
            return
        self._remove_output()
        for path in list((self._folder / _BEST).iterdir()):
            path.rename(self._folder / path.name)
        (self._folder / _BEST).rmdir()

    def _output(self) -> list[Path]:
        return sorted(set(self._folder.iterdir()) - self._not_output)

    def _move_output(self, target: Path) -> None:
        target.mkdir()
        for path in self._output():
            path.rename(target / path.name)

    def _remove_output(self) -> None:
        for path in self._output():
            if path.is_dir():
                shutil.rmtree(path)
            else:
                path.unlink()


def _wanted_factor(factor: float, late_ratio: float, step_min: float) -> float:
    """Raise the factor in proportion to the lateness, but at least double it."""
    step = min(STEP_MAX, max(2.0, MARGIN * late_ratio))
    return factor * max(step, step_min)


def _badness(outcome: Outcome) -> tuple[bool, float]:
    return outcome.validity.validity == "invalid", outcome.validity.late_ratio
