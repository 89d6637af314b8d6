"""Gives a campaign more seeds. The result is that of a campaign that had them from the start.

Each step leaves a folder that resumes: first the conclusions of the smaller campaign go, then the design is
replaced, then the weights are corrected. The caller holds the folder's lock.
"""

from __future__ import annotations

from pathlib import Path

from msgspec.structs import replace

from topologies.campaigns.design import NumberedGrid
from topologies.campaigns.journal import DESIGN, RUNS, SHRUNK, Journal, read_design, write_json
from topologies.campaigns.trial import Outcome
from underlay.errors import InputError

_CONCLUSIONS = (SHRUNK, "report.html", "summary.csv", "worst-[0-9].toml", "shrunk-[0-9]*.toml")


def extend(folder: Path, grid: NumberedGrid) -> None:
    """Make the folder's campaign that of `grid`, which differs at most in its seeds. Raises InputError."""
    begun = read_design(folder).seeds
    if grid.seeds < begun:
        hint = f"use {begun} or more, or start a new campaign"
        raise InputError(f"the campaign already has {begun} seeds", file=folder, key="--seeds", hint=hint)
    if grid.seeds > begun:
        _check_victims(folder, grid, begun)
        for pattern in _CONCLUSIONS:
            for path in list(folder.glob(pattern)):
                path.unlink()
        write_json(folder / DESIGN, grid.design)
    if grid.design.kill:
        _reweigh(Journal(folder / RUNS, Outcome), grid)


def _check_victims(folder: Path, grid: NumberedGrid, begun: int) -> None:
    """A sample of victims is stratified for its size. Only a round through all sets can simply go on."""
    sets = max(point.sets(k or 0) for point in grid.points for k in grid.kills)
    if sets > begun:
        raise InputError(
            f"cannot be extended: its {begun} seeds are a sample of {sets:,} sets of victims, "
            "and a larger sample picks other sets",
            file=folder,
            key="--seeds",
            hint=f"start a new campaign with --seeds {grid.seeds}",
        )


def _reweigh(journal: Journal[Outcome], grid: NumberedGrid) -> None:
    """A set's runs share its weight, so the weights change when some sets get another run."""

    def reweighed(outcome: Outcome) -> Outcome:
        k = grid.condition(outcome.number).k or 0
        weight = grid.point(outcome.number).failures(k, outcome.seed).weight
        return replace(outcome, weight=weight, row=outcome.row and outcome.row | {"weight": weight})

    if any(reweighed(outcome).weight != outcome.weight for _, outcome in journal.scan()):
        journal.rewrite(reweighed(outcome) for _, outcome in journal.scan())
