"""Reads a campaign's folder. Outcomes are streamed, so only eight bytes a run stay in memory."""

from __future__ import annotations

import heapq
from array import array
from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

import msgspec

from topologies.campaigns.design import NumberedGrid
from topologies.campaigns.journal import RUNS, SHRUNK, Journal, read_design
from topologies.campaigns.shrinking import Schedule
from topologies.campaigns.trial import FIGURES, STATES, Outcome
from topologies.metrics.comparison import percent
from topologies.metrics.survivability import wilson
from topologies.results import Row
from topologies.running.grid import Condition

WORST_MAX = 5


class Estimate(msgspec.Struct, frozen=True):
    """A weighted mean of shares, with its 95 % interval."""

    mean: float
    low: float
    high: float

    def __str__(self) -> str:
        return f"{percent(self.mean)} ({self.interval})"

    @property
    def interval(self) -> str:
        return f"{percent(self.low)}–{percent(self.high)}".replace(" %", "")


class Cell(msgspec.Struct, frozen=True):
    """The runs of one condition."""

    condition: Condition
    counts: dict[str, int]
    """The number of `runs`, of each state, and of runs that are `failed`, `promises_kept` and `invalid`."""
    figures: dict[str, Estimate]


class Shrunk(msgspec.Struct, frozen=True):
    """A failing run, reduced to the faults that matter."""

    number: int
    seed: int
    faults_before: int
    faults: Schedule
    sentence: str
    """The verdict on the reduced run."""
    note: str
    """Empty if no fault can be removed; otherwise why the search ended early."""
    file: str
    """A spec that replays it, relative to the campaign's folder."""


class Campaign:
    """The folder of a campaign, finished or not. Raises InputError for another folder.

    Runs that timed out under a lower limit than `timeout_s` count as missing.
    """

    def __init__(self, folder: Path | str, timeout_s: float = 0.0) -> None:
        self.folder = Path(folder)
        self.grid = NumberedGrid(read_design(self.folder))
        self._journal = Journal(self.folder / RUNS, Outcome)
        self._offsets = array("q", [-1]) * len(self.grid)
        for offset, outcome in self._journal.scan():
            if 0 <= outcome.number < len(self._offsets) and (outcome.timeout_s or timeout_s) >= timeout_s:
                self._offsets[outcome.number] = offset

    def __repr__(self) -> str:
        return f"Campaign({str(self.folder)!r})"

    def outcomes(self) -> Iterator[Outcome]:
        """The finished runs, in the order of their numbers."""
        return (self._journal.at(offset) for offset in self._offsets if offset >= 0)

    def missing(self) -> Iterator[int]:
        """The numbers of the runs that have not finished."""
        return (number for number, offset in enumerate(self._offsets) if offset < 0)

    def rows(self) -> Iterator[Row]:
        """Like `table`, one row at a time."""
        for outcome in self.outcomes():
            condition = self.grid.condition(outcome.number)
            own = {
                "architecture": condition.architecture,
                **condition.settings,
                "seed": outcome.seed,
                "killed": " ".join(outcome.killed),
                "weight": outcome.weight,
                "verdict": outcome.state,
                "failures": "; ".join(outcome.failures),
                "sentence": outcome.sentence,
                "availability": outcome.figures.get("availability"),
                "storage_availability": outcome.figures.get("storage_availability"),
            }
            yield own | {key: value for key, value in outcome.row.items() if key not in own}

    def table(self) -> list[Row]:
        """One row per run, with its settings, victims, weight, verdict and headline metrics."""
        return list(self.rows())

    @cached_property
    def cells(self) -> tuple[Cell, ...]:
        """Counts and estimates for each architecture, swept setting and number of failures."""
        conditions = self.grid.conditions
        counts = [
            dict.fromkeys(("runs", *STATES, "failed", "promises_kept", "invalid"), 0) for _ in conditions
        ]
        means = [defaultdict[str, _Mean](_Mean) for _ in conditions]
        for outcome in self.outcomes():
            index = outcome.number % len(conditions)
            counts[index]["runs"] += 1
            counts[index][outcome.state] += 1
            counts[index]["failed"] += bool(outcome.failures)
            counts[index]["promises_kept"] += outcome.promises_kept
            counts[index]["invalid"] += outcome.row.get("validity") == "invalid"
            for name, value in outcome.figures.items():
                means[index][name].add(value, outcome.weight)
        return tuple(
            Cell(condition, count, {name: mean[name].estimate() for name in FIGURES if name in mean})
            for condition, count, mean in zip(conditions, counts, means, strict=True)
        )

    @property
    def counts(self) -> dict[str, int]:
        """The sums of the cells' counts."""
        return {key: sum(cell.counts[key] for cell in self.cells) for key in self.cells[0].counts}

    @cached_property
    def worst(self) -> tuple[Outcome, ...]:
        """The worst runs, including the worst of each architecture. `worst-1.toml` replays the first."""
        by_name: defaultdict[str, list[Outcome]] = defaultdict(list)
        for outcome in self.outcomes():
            kept = by_name[self.grid.condition(outcome.number).architecture]
            kept[:] = heapq.nlargest(WORST_MAX, [*kept, outcome], key=lambda each: each.badness)
        firsts = [kept[0] for kept in by_name.values()]
        others = (outcome for kept in by_name.values() for outcome in kept[1:])
        firsts += heapq.nlargest(WORST_MAX - len(firsts), others, key=lambda each: each.badness)
        return tuple(sorted(firsts, key=lambda each: each.badness, reverse=True))

    @cached_property
    def findings(self) -> list[tuple[Outcome, int]]:
        """For each way in which an architecture failed: its worst run and the number of runs. Worst first."""
        worst: dict[tuple[str, ...], Outcome] = {}
        runs: Counter[tuple[str, ...]] = Counter()
        for outcome in self.outcomes():
            if outcome.failures:
                key = (self.grid.condition(outcome.number).architecture, *outcome.failures)
                worst[key] = max(worst.get(key, outcome), outcome, key=lambda each: each.badness)
                runs[key] += 1
        return sorted(
            ((worst[key], runs[key]) for key in worst), key=lambda pair: pair[0].badness, reverse=True
        )

    @property
    def shrunk(self) -> tuple[Shrunk, ...]:
        """The smallest schedules of the first `findings`."""
        path = self.folder / SHRUNK
        return msgspec.json.decode(path.read_bytes(), type=tuple[Shrunk, ...]) if path.exists() else ()


@dataclass
class _Mean:
    total: float = 0.0
    weights: float = 0.0
    squares: float = 0.0

    def add(self, value: float, weight: float) -> None:
        self.total += value * weight
        self.weights += weight
        self.squares += weight**2

    def estimate(self) -> Estimate:
        mean = self.total / self.weights
        return Estimate(mean, *wilson(mean, self.weights**2 / self.squares))
