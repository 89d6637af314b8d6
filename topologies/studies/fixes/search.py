"""Screens changes on the run's own seed, then confirms the best on fresh, paired seeds.

The best of many noisy results is partly luck, so the screening contributes nothing to a stated gain.
"""

from __future__ import annotations

import shlex
import time
from collections.abc import Sequence
from math import ceil, inf
from pathlib import Path
from statistics import fmean, median_low

from topologies.explaining.repeats import stored_experiment
from topologies.formats import seconds
from topologies.planning.experiment import Experiment
from topologies.results import Run, load
from topologies.running.parallel import prompt_workers, worker_count
from topologies.running.runner import OnMessage, quiet
from topologies.spec.reader import load_spec
from topologies.statistics.differences import difference
from topologies.studies.fixes.candidates import Candidate, Change, candidates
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
TIME_MARGIN = 1.5
"""Allows for simulations that take longer than those so far."""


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
        self._waiting = candidates(experiment, run.summary.ledger)
        self._tried: list[Candidate] = []
        self._share = 0.0
        self._gains: list[tuple[float, Change]] = []
        self._unchanged: list[Outcome] = []
        self._judged: list[Change] = []
        self._found: list[Fix] = []
        self._rounds_s: list[float] = []

    def result(self) -> Fixes:
        needed_s = None
        self._say(f"searching for a fix, for at most {seconds(self._budget_s)} (--budget)")
        try:
            (baseline,) = filter(None, self._simulate([{}], [self._seed]))
            self._share = baseline.shares.get(self._figure, 1)
            if self._share > 1 - FAILURE_MIN:
                return Fixes("not-reproduced", self._figure)
            self._screen_all(baseline)
            self._combine(baseline)
            while finalists := self._finalists():
                self._confirm(finalists[0])
        except OutOfTime:
            runs = len(self._waiting) + self._runs_to_confirm(max(len(self._finalists()), 1))
            needed_s = ceil(self._budget_s + TIME_MARGIN * self._time_s(runs))
        command = ["birdhouse", "compare", self._run.folder / "spec.toml", "--fabric", "simulation"]
        command += ["--architecture", self._experiment.name, "--seed", self._fresh[0], "--seeds", SEEDS]
        if self._figure != "scheduled_ratio":  # The short table may leave out any other row.
            command.append("--all")
        return Fixes(
            "found" if self._found else "out-of-time" if needed_s else "nothing-helps",
            self._figure,
            tuple(sorted(self._found, key=lambda fix: -round(fix.gain.mean, 2))),
            len(self._tried),
            self._fresh,
            shlex.join(map(str, command)),
            needed_s,
            tuple(dict.fromkeys(each.kind for each in self._tried)),
            next(map(arguments_of, self._finalists()), ""),
        )

    def _screen_all(self, baseline: Outcome) -> None:
        total, count = len(self._waiting), self._pool.count
        while self._waiting:
            self._screen(self._waiting[:count], baseline)
            del self._waiting[:count]
            if self._waiting and (done := total - len(self._waiting)) % 5 < count:
                rest = seconds(ceil(self._time_s(len(self._waiting))))
                self._say(f"tried {done} of {total} changes; the rest takes about {rest}")
            # Secure one fix while there is still time for it.
            reserve_s = TIME_MARGIN * self._time_s(count + self._runs_to_confirm(1))
            if not self._found and time.time() + reserve_s > self._stop_at and (best := self._finalists()):
                self._confirm(best[0])

    def _screen(self, batch: Sequence[Candidate], baseline: Outcome, gain_min: float = 0) -> None:
        outcomes = self._simulate([each.change for each in batch], [self._seed])
        for candidate, outcome in zip(batch, outcomes, strict=True):
            if outcome:
                self._tried.append(candidate)
                gain = outcome.shares.get(self._figure, 0) - self._share
                if gain > gain_min and is_fair([baseline], [outcome]):
                    self._gains.append((gain, candidate.change))

    def _combine(self, baseline: Outcome) -> None:
        """If no change is a cure by itself, try the best with each of the next three."""
        ranked = self._ranked()
        if ranked and self._share + ranked[0][0] < 1 - GAIN_ENOUGH:
            gain, best = ranked[0]
            pairs = [Candidate("pairs of these", other | best) for _, other in ranked[1:4]]
            self._screen(pairs, baseline, gain + GAIN_ENOUGH)

    def _ranked(self) -> list[tuple[float, Change]]:
        """The best value of each key with its gain, the best first."""
        best: dict[str, tuple[float, Change]] = {}
        for gain, change in sorted(self._gains, key=lambda each: -round(each[0] / (1 - self._share), 2)):
            best.setdefault(next(iter(change)), (gain, change))
        return list(best.values())

    def _finalists(self) -> list[Change]:
        """The changes to confirm next."""
        room = min(FIXES_MAX - len(self._found), FINALISTS_MAX - len(self._judged))
        good = (change for gain, change in self._ranked() if gain >= _gain_min(self._share))
        return [each for each in good if each not in self._judged][:room]

    def _confirm(self, change: Change) -> None:
        self._say(f"confirming {arguments_of(change)}")
        self._unchanged = self._unchanged or list(filter(None, self._simulate([{}], self._fresh)))
        after = list(filter(None, self._simulate([change], self._fresh)))
        self._judged.append(change)
        if len(after) == SEEDS and (fix := confirmed(change, self._figure, self._unchanged, after)):
            self._found.append(fix)

    def _runs_to_confirm(self, changes: int) -> int:
        return SEEDS * (changes if self._unchanged else changes + 1)

    def _time_s(self, runs: int) -> float:
        """A forecast from the median round so far. A round is one simulation on each worker."""
        return ceil(runs / self._pool.count) * median_low(self._rounds_s or [self._budget_s])

    def _simulate(self, changes: Sequence[Change], seeds: Sequence[int]) -> list[Outcome | None]:
        folders = self._run.folder, self._experiment.folder
        trials = [Trial(*folders, change, seed, self._stop_at) for change in changes for seed in seeds]
        started_at = time.time()
        outcomes = list(self._pool.map(simulate, trials))
        if any(outcomes):
            self._rounds_s.append((time.time() - started_at) / ceil(len(trials) / self._pool.count))
        return outcomes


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
