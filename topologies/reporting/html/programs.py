"""Prepares the tables and charts of `programs.html.j2`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from topologies.reporting.charts import samples
from topologies.reporting.charts.palette import Palette
from topologies.reporting.program_tables import first_runs, grids
from topologies.reporting.shown_runs import ShownRun

_RUNS_MAX = 8


def programs_section(shown: Sequence[ShownRun]) -> dict[str, Any]:
    """The charts show the first run at each point of a sweep. Of many points, only the ends are drawn."""
    field = list(first_runs(shown).items())
    drawn = field if len(field) <= _RUNS_MAX else [field[0], field[-1]]
    by_point = {point: samples.samples_of(run) for point, run in drawn}
    palette = Palette(name for found in by_point.values() for series in found.values() for name in series)
    charts: list[tuple[str, list[str], dict[str, str]]] = []
    for point, run in drawn:
        which = f", {point}" if len(field) > 1 else ""
        if len(shown) > len(field):
            which += f", seed {run.row.seed}"
        for figure, by_series in by_point[point].items():
            drawings = samples.page_charts(run, figure, by_series, palette, f"samples{len(charts)}")
            charts.append((figure + which, list(by_series), drawings))
    return {"grids": grids(shown), "charts": charts, "palette": palette, "caption": samples.CAPTION}
