"""The result of `birdhouse.campaign`: its folder, with diagnostics and a notebook view."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from topologies.notebook_view import Chart, Displayed, View, data_frame, location_note
from topologies.reporting.notebook import sweep_chart
from topologies.results import plot_sweep
from topologies.studies.campaigns import wording
from topologies.studies.campaigns.folder import CampaignFolder
from underlay.diagnostics import Diagnostic, visible
from underlay.errors import InputError


class Campaign(CampaignFolder, Displayed):
    """The folder of a campaign, finished or not. Raises InputError for another folder."""

    def __repr__(self) -> str:
        return f"Campaign({str(self.folder)!r})"

    @property
    def diagnostics(self) -> tuple[Diagnostic, ...]:
        """Warnings about runs that the means exclude."""
        return visible(wording.exclusions(self), self.grid.points[0].spec.ignore)

    def to_pandas(self) -> Any:
        """`table()` as a pandas DataFrame. Raises Unavailable without pandas."""
        return data_frame(self.table())

    def plot(self, path: Path | str | None = None, figure: str | None = None) -> Any:
        """Save the chart of a sweep, as `Comparison.plot` does. Raises InputError."""
        if next(self.missing(), None) is not None:
            hint = f"resume it with `birdhouse campaign {self.folder}`"
            raise InputError("the campaign is unfinished", file=self.folder, key="--plot", hint=hint)
        return plot_sweep(wording.ranked_runs(self), self.folder, path, figure)

    def _chart(self) -> Chart | None:
        if not self.grid.design.swept or next(self.missing(), None) is not None:
            return None
        return sweep_chart(wording.ranked_runs(self))

    def _view(self) -> View:
        title = f"{self.grid.points[0].title} · campaign"
        missing = sum(1 for _ in self.missing())
        if missing:
            answer = f"Unfinished: {missing:,} of {len(self.grid):,} runs are missing."
            return View(title, [answer], notes=[f"Resume with `birdhouse campaign {self.folder}`."])
        notes = [*wording.notes(self), location_note(self.folder)]
        view = View(title, wording.answer(self), notes=notes, diagnostics=self.diagnostics)
        return view.with_table(wording.cell_rows(self))
