"""Prepares the tables and charts of `programs.html.j2`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from topologies.reporting.answer.programs import points
from topologies.reporting.charts import samples
from topologies.reporting.charts.palette import Palette
from topologies.reporting.program_tables import grids
from topologies.reporting.shown_runs import ShownRun

_RUNS_MAX = 8


def programs_section(shown: Sequence[ShownRun]) -> dict[str, Any]:
    """The charts show the first run at each point of a sweep. Of many points, only the ends are drawn."""
    field = points([run.row for run in shown])
    drawn = field if len(field) <= _RUNS_MAX else [field[0], field[-1]]
    palette = Palette(source.device for run in shown for source in run.manifest.sample_sources)
    charts: list[tuple[str, list[str], dict[str, str]]] = []
    for point in drawn:
        run = next(run for run in shown if run.row is point.runs[0])
        which = f", {point.name}" if len(field) > 1 else ""
        if len(shown) > len(field):
            which += f", seed {run.row.seed}"
        for figure, by_device in samples.samples_of(run).items():
            drawings = samples.page_charts(run, figure, by_device, palette, f"samples{len(charts)}")
            charts.append((figure + which, list(by_device), drawings))
    return {"grids": grids(shown), "charts": charts, "palette": palette, "caption": samples.CAPTION}
