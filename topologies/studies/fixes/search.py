"""Screens changes on the run's own seed, then confirms the best on fresh, paired seeds.

The best of many noisy results is partly luck, so the screening contributes nothing to a stated gain.
"""

from __future__ import annotations

import shlex
import time
from collections.abc import Iterator, Sequence
from math import ceil, inf
from pathlib import Path
from statistics import fmean

from topologies.explaining.repeats import stored_experiment
from topologies.formats import seconds
from topologies.metrics.ledger.totals import LIMIT_RATIO
from topologies.planning.experiment import Experiment
from topologies.results import Run, load
from topologies.running.parallel import prompt_workers, worker_count
from topologies.running.runner import OnMessage, quiet
from topologies.spec.reader import load_spec
from topologies.statistics.differences import difference
from topologies.studies.fixes.candidates import Change, candidates
from topologies.studies.fixes.result import Fix, Fixes, arguments_of
from topologies.studies.fixes.trials import Outcome, OutOfTime, Trial, is_fair, shares_of, simulate, values_of
from underlay.errors import InputError
from underlay.support.pool import Workers

SEEDS = 6
FIXES_MAX = 3
FINALISTS_MAX = 5
FAILURE_MIN = 0.01
"""A share that is closer than this to 100 % needs no fix."""
GAIN_ENOUGH = 0.05
"""A fix must gain this much, or half of what is missing."""


def find_fixes(
    run: Run | Path | str,
    *,
    budget_s: float = 300,
    workers: int | None = None,
    trust: bool = False,
    say: OnMessage = quiet,
) -> Fixes:
    """Search in the simulation for up to three settings that cure a run's failure. Raises InputError.

    Args:
        run: a run, or its folder.
        budget_s: the longest time that the search may take.
        workers: simulations to run at once. The default is one per core.
        trust: allows executing the Python files that the run names, such as its protocol.
        say: receives the forecast and the progress.
    """
    if not 0 < budget_s < inf:
        raise InputError(
            f"cannot search for {budget_s:g} s", key="--budget", hint="give seconds, such as 600"
        )
    loaded = load(run) if isinstance(run, Path | str) else run
    if not isinstance(loaded, Run):
        raise InputError("expected one run", key="run", hint="choose one of a comparison's `runs`")
    count, shares = worker_count(workers), shares_of(loaded.summary)
    if min(shares.values(), default=1) > 1 - FAILURE_MIN:
        return Fixes("nothing-wrong")
    spec = load_spec(loaded.folder / "spec.toml")
    experiment = stored_experiment(spec, loaded.folder, loaded.manifest, trust=trust)
    with prompt_workers(count, lambda _: None, ["underlay.simulation"]) as pool:
        return _Search(loaded, experiment, min(shares, key=shares.__getitem__), pool, budget_s, say).result()


class _Search:
    def __init__(
        self, run: Run, experiment: Experiment, figure: str, pool: Workers, budget_s: float, say: OnMessage
    ) -> None:
        self._run, self._experiment, self._figure, self._pool, self._say = run, experiment, figure, pool, say
        self._budget_s, self._stop_at = budget_s, time.time() + budget_s
        self._seed = experiment.spec.seed
        self._fresh = tuple(range(self._seed + 1000, self._seed + 1000 + SEEDS))
        self._tried = 0

    def result(self) -> Fixes:
        ledger = self._run.summary.ledger
        hints = [key for each in (*ledger.reasons, *ledger.storage_reasons) for key in each.keys]
        hints += [key for each in ledger.limits if each.utilisation >= LIMIT_RATIO for key in each.keys]
        changes = candidates(self._experiment, hints)
        rounds = 1 + (len(changes) + (1 + FINALISTS_MAX) * SEEDS) / self._pool.count
        found: list[Fix] = []
        run_s = self._budget_s
        try:
            self._say(f"searching for a fix, for at most {seconds(self._budget_s)} (--budget)")
            (baseline,) = filter(None, self._simulate([{}], [self._seed]))
            run_s = max(self._budget_s - (self._stop_at - time.time()), 0.001)
            if baseline.shares.get(self._figure, 1) > 1 - FAILURE_MIN:
                return Fixes("not-reproduced", self._figure)
            self._say(f"trying all {len(changes)} changes takes about {seconds(ceil(rounds * run_s))}")
            count = affordable(int((self._budget_s / run_s - 1) * self._pool.count))
            is_complete = count >= len(changes)
            for fix in self._confirmed(self._finalists(changes[:count], baseline)):
                found.append(fix)
                if len(found) == FIXES_MAX:
                    break
        except OutOfTime:
            is_complete = False
        command = ["birdhouse", "compare", self._run.folder / "spec.toml", "--fabric", "simulation"]
        command += ["--architecture", self._experiment.name, "--seed", self._fresh[0], "--seeds", SEEDS]
        return Fixes(
            "found" if found else "nothing-helps" if is_complete else "out-of-time",
            self._figure,
            tuple(sorted(found, key=lambda fix: -round(fix.gain.mean, 2))),
            self._tried,
            self._fresh,
            shlex.join(map(str, command)),
            None if is_complete else ceil(2 * max(rounds * run_s, self._budget_s)),
        )

    def _finalists(self, changes: Sequence[Change], baseline: Outcome) -> list[Change]:
        """The best value of each key. If no change is a cure by itself, the best are also tried in pairs."""
        before = baseline.shares[self._figure]
        best: dict[str, tuple[float, Change]] = {}
        for gain, change in self._screened(changes, baseline):
            best.setdefault(next(iter(change)), (gain, change))
        ranked = list(best.values())
        if ranked and before + ranked[0][0] < 1 - GAIN_ENOUGH:
            gain, change = ranked[0]
            pairs = self._screened([change | other for _, other in ranked[1:4]], baseline)
            ranked[:0] = [each for each in pairs[:1] if each[0] >= gain + GAIN_ENOUGH]
        return [change for gain, change in ranked if gain >= _gain_min(before)][:FINALISTS_MAX]

    def _screened(self, changes: Sequence[Change], baseline: Outcome) -> list[tuple[float, Change]]:
        """The fair changes that gain anything, the best first."""
        gains = []
        for n, outcome in enumerate(self._simulate(changes, [self._seed])):
            self._tried += outcome is not None
            if outcome and is_fair([baseline], [outcome]):
                gains.append(
                    (outcome.shares.get(self._figure, 0) - baseline.shares[self._figure], changes[n])
                )
            if (n + 1) % 10 == 0:
                self._say(f"tried {n + 1} of {len(changes)} changes")
        return sorted((each for each in gains if each[0] > 0), key=lambda each: -round(each[0], 2))

    def _confirmed(self, finalists: Sequence[Change]) -> Iterator[Fix]:
        before: list[Outcome] = []
        for change in finalists:
            self._say(f"confirming {arguments_of(change)}")
            before = before or list(filter(None, self._simulate([{}], self._fresh)))
            after = list(filter(None, self._simulate([change], self._fresh)))
            if len(after) == SEEDS and (fix := confirmed(change, self._figure, before, after)):
                yield fix

    def _simulate(self, changes: Sequence[Change], seeds: Sequence[int]) -> Iterator[Outcome | None]:
        folders = self._run.folder, self._experiment.folder
        trials = (Trial(*folders, change, seed, self._stop_at) for change in changes for seed in seeds)
        return self._pool.map(simulate, trials)


def affordable(runs: int) -> int:
    """How many changes to screen if there is time for `runs` simulations. The rest is for confirming.

    >>> affordable(12), affordable(20), affordable(100)
    (0, 4, 44)
    """
    return max((runs - 2 * SEEDS) // 2, 0)


def confirmed(change: Change, figure: str, before: Sequence[Outcome], after: Sequence[Outcome]) -> Fix | None:
    """The change as a fix, if it is fair and its paired gain is significant and large enough."""
    old, new = values_of(before, figure), values_of(after, figure)
    gain = difference(new, old, negligible=FAILURE_MIN / 2, share=True).estimate
    if gain.low <= 0 or gain.mean < _gain_min(fmean(old)) or not is_fair(before, after):
        return None
    sent = [fmean(each.sent_bytes for each in side) for side in (before, after)]
    lives = [[each.lifetime_s for each in side if each.lifetime_s is not None] for side in (before, after)]
    lifetime_s = (fmean(lives[0]), fmean(lives[1])) if all(lives) else None
    return Fix(change, arguments_of(change), (fmean(old), fmean(new)), gain, (sent[0], sent[1]), lifetime_s)


def _gain_min(share: float) -> float:
    return min(GAIN_ENOUGH, (1 - share) / 2)
