"""Records which machines a `--kill` campaign could crash, and whether it tries every set of them.

Both facts come from the network, and building a network can execute a Mininet script. A stored folder may be
somebody else's, so the campaign records them when it runs, and readers never execute the script.
"""

from __future__ import annotations

import ast
import warnings
from collections import defaultdict
from collections.abc import Iterable
from contextlib import suppress
from math import comb
from pathlib import Path
from typing import NamedTuple

import msgspec

from topologies.faults.victims import candidates
from topologies.running.grid import Point
from topologies.spec.files.formats import read_content, split_script
from topologies.spec.named_shapes import NetworkFile
from topologies.studies.campaigns.design import NumberedGrid
from topologies.studies.campaigns.journal import COVERAGE, RUNS, Journal, write_json
from topologies.studies.campaigns.trial import Outcome
from underlay.errors import InputError


class Coverage(msgspec.Struct, frozen=True):
    """The possible victims at one point of the sweep."""

    machines: int
    """The number of machines that may crash. 0 if unknown."""
    names: tuple[str, ...]
    """Their names. Empty if unknown."""
    exact: tuple[int, ...]
    """The numbers of failures for which the seeds try every set, all in the same network."""


def check_victims(folder: Path, grid: NumberedGrid) -> None:
    """Raise InputError if finished runs crashed machines that the network no longer has."""
    if not grid.design.kill:
        return
    names = [set(candidates(point.topology)) for point in grid.points]
    for _, outcome in Journal(folder / RUNS, Outcome).scan():
        if unknown := set(outcome.killed) - names[grid.point_index(outcome.number)]:
            problem = f"cannot be continued: it crashed {min(unknown)}, which today's network does not have"
            raise InputError(problem, file=folder, hint="start a new campaign")


def record_coverage(folder: Path, grid: NumberedGrid) -> None:
    """Write `coverage.json`. This builds the networks, so only a running campaign may call it."""
    if grid.design.kill:
        write_json(folder / COVERAGE, [_from_network(point) for point in grid.points])


def read_coverage(folder: Path, grid: NumberedGrid, outcomes: Iterable[Outcome]) -> list[Coverage]:
    """One entry for each point of the grid. Executes no user code. Raises InputError for a damaged file."""
    path = folder / COVERAGE
    hint = "resume the campaign to write it again"
    try:
        coverages = msgspec.json.decode(path.read_bytes(), type=list[Coverage])
    except FileNotFoundError:
        return _reconstruct(grid, outcomes)
    except (OSError, ValueError, msgspec.DecodeError) as error:
        raise InputError(f"cannot be read: {error}", file=path, hint=hint) from error
    if len(coverages) != len(grid.points):
        raise InputError(f"has {len(coverages)} entries instead of {len(grid.points)}", file=path, hint=hint)
    return coverages


def _from_network(point: Point) -> Coverage:
    names = tuple(candidates(point.topology))
    exact: tuple[int, ...] = ()
    with suppress(InputError):  # the last seed has no valid network, which its run reports
        exact = tuple(k for k in _failure_counts(point) if point.is_exact(k))
    return Coverage(len(names), names, exact)


def _failure_counts(point: Point) -> range:
    """From one failure up to the value of `--kill`."""
    return range(1, (point.kill or 0) + 1)


class _SingleVictimRun(NamedTuple):
    """A run with one victim."""

    victim: str
    weight: float
    machines: int | None


def _reconstruct(grid: NumberedGrid, outcomes: Iterable[Outcome]) -> list[Coverage]:
    """Work out the coverage of a campaign that did not record it.

    For folders of earlier releases: use the network if it needs no script and still has the runs' victims,
    and otherwise the runs.
    """
    singles: list[dict[int, _SingleVictimRun]] = [{} for _ in grid.points]
    for outcome in outcomes:
        if len(outcome.killed) == 1:
            single = _SingleVictimRun(outcome.killed[0], outcome.weight, outcome.row.get("survivors_sets"))
            singles[grid.point_index(outcome.number)][outcome.seed] = single
    return [_infer(point, list(runs.values())) for point, runs in zip(grid.points, singles, strict=True)]


def _infer(point: Point, runs: list[_SingleVictimRun]) -> Coverage:
    network = point.spec.network
    script = split_script(network.file) if isinstance(network, NetworkFile) else None
    if not script:
        with suppress(InputError):  # the network's file is gone, but the results can still be read
            coverage = _from_network(point)
            if all(
                run.victim in coverage.names and run.machines in (None, coverage.machines) for run in runs
            ):
                return coverage
    machines = _count_machines(runs, len(point.seeds))
    # Claim that every set was tried only if all seeds are known to have the same network.
    may_vary = _may_vary(point.file.parent / script[0]) if script else not isinstance(network, NetworkFile)
    if machines and not may_vary:
        exact = tuple(k for k in _failure_counts(point) if comb(machines, k) <= len(point.seeds))
        return Coverage(machines, names=(), exact=exact)
    return Coverage(machines, names=(), exact=())


def _count_machines(runs: list[_SingleVictimRun], seeds: int) -> int:
    """The number of possible victims, or 0 if the runs do not show it.

    The oldest rows lack the number, but the weights imply it. With two or more seeds, the runs that crash the
    hub stand for that machine alone. Their weights add up to `seeds / machines`, and no victim has less.
    """
    for run in runs:
        if run.machines:
            return run.machines
    if len(runs) < max(seeds, 2):
        return 0
    weights: defaultdict[str, float] = defaultdict(float)
    for run in runs:
        weights[run.victim] += run.weight
    least = min(weights.values())
    return round(seeds / least) if least > 0 else 0


def _may_vary(script: Path) -> bool:
    """Whether the script is unreadable or imports `random`, through which the seed reaches it."""
    try:
        with warnings.catch_warnings(action="ignore"):
            tree = ast.parse(read_content(script))
    except (InputError, SyntaxError, ValueError, RecursionError):
        return True
    for node in ast.walk(tree):
        if isinstance(node, ast.alias) and node.name == "random":
            return True
        if isinstance(node, ast.ImportFrom) and node.module == "random":
            return True
    return False
