"""Chooses a campaign's charts and renders its one report."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator
from functools import partial
from typing import NamedTuple

from topologies.figures import RATIO
from topologies.reporting.charts.canvas import Canvas
from topologies.reporting.charts.palette import Palette
from topologies.reporting.charts.sweep_axes import Axis
from topologies.reporting.charts.sweeps import Curves
from topologies.reporting.html.sweep import sweep_charts
from topologies.reporting.html.templates import render_page
from topologies.reporting.sweep import CHARTS_MAX, Sweep
from topologies.reporting.swept_values import are_numbers
from topologies.statistics.estimates import Estimate
from topologies.studies.campaigns import charts, wording
from topologies.studies.campaigns.results import Campaign
from topologies.studies.campaigns.trial import FIGURES

_BARS = "Bars show 95 % confidence intervals, except where runs are identical or exhaustive."
_DEFINITIONS = {
    "availability": "Share of the time in which a source’s latest scheduled observation was on time.",
    "storage_availability": "Share of the measurement window in which no write was stalled.",
}


class _Chart(NamedTuple):
    title: str
    caption: str
    draw: Callable[[], Canvas]
    series: tuple[str, ...] = ()
    """The names in its legend."""


def render(campaign: Campaign, figure: str | None = None) -> str:
    """The page. `figure` is one of the campaign's own shares, or else a column of `summary.csv`."""
    share = figure if figure in FIGURES else None
    all_charts = list(_charts(campaign, share))
    sweep_section = None
    if campaign.grid.design.swept:
        sweep = Sweep(wording.ranked_runs(campaign), None if share else figure, _architectures(campaign))
        sweep_section = sweep_charts(sweep, with_curves=not share)
    return render_page(
        "studies/campaigns/campaign.html.j2",
        campaign.grid.points[0].title,
        design=campaign.grid.design,
        palette=_palette(campaign),
        sweep=sweep_section,
        answer=wording.answer(campaign, figure),
        diagnostics=campaign.diagnostics,
        notes=wording.notes(campaign),
        leads=list(wording.leads(campaign)),
        findings=list(wording.findings(campaign)),
        charts=[
            (chart, chart.draw().svg(f"chart{n}", chart.title, _palette(campaign)))
            for n, chart in enumerate(all_charts[:CHARTS_MAX])
        ],
        omitted=len(all_charts[CHARTS_MAX:]),
        cells=wording.cell_rows(campaign),
        worst=wording.worst_rows(campaign),
    )


def _palette(campaign: Campaign) -> Palette:
    return Palette(_architectures(campaign))


def _architectures(campaign: Campaign) -> list[str]:
    return [condition.architecture for condition in campaign.grid.conditions]


def _charts(campaign: Campaign, figure: str | None) -> Iterator[_Chart]:
    design = campaign.grid.design
    swept = design.swept
    shown = figure or campaign.main_figure
    if len(swept) > 1:
        x, y, *_ = swept.items()
        yield from _heat_maps(campaign, shown, Axis(*x), Axis(*y))
    if design.kill:
        yield from _curves(
            campaign, "Survivability", figure="survivability", key="k", axis="permanently failed machines"
        )
    for key in swept:
        if key.endswith("mtbf_s"):
            for name in dict.fromkeys((*_DEFINITIONS, figure or "availability")):
                title = f"{FIGURES[name].capitalize()} against MTBF"
                yield from _curves(campaign, title, figure=name, key=key, axis=key)
        elif len(swept) == 1 and figure:
            yield from _curves(campaign, FIGURES[shown].capitalize(), figure=shown, key=key, axis=key)


def _curves(campaign: Campaign, title: str, figure: str, key: str, axis: str) -> Iterator[_Chart]:
    """One chart for each combination of the other keys."""
    palette = _palette(campaign)
    panels: defaultdict[str, dict[str, dict[int, Estimate]]] = defaultdict(dict)
    bounds: defaultdict[str, dict[int, Estimate]] = defaultdict(dict)
    # The x axis is a swept key, or else the number of crashes.
    design = campaign.grid.design
    values = list(design.swept.get(key, range((design.kill or 0) + 1)))
    if are_numbers(values):
        values.sort()
    for cell in campaign.cells:
        if figure in cell.figures:
            condition = cell.condition
            title_suffix = "".join(f", {circumstance}" for circumstance in condition.circumstances(key))
            x = values.index(condition.settings.get(key, condition.k or 0))
            curve = panels[title_suffix].setdefault(condition.architecture, {})
            curve[x] = cell.figures[figure]
            if key == "k":
                bounds[title_suffix][x] = cell.figures["reachable"]
    definition = ""
    if key == "k":
        definition = "On-time rate among survivors; the dashed line is the share that still had a path."
    elif campaign.has_ledger:
        definition = _DEFINITIONS.get(figure, "")
    caption = f"{definition} {_BARS}"
    for title_suffix, lines in panels.items():
        curves = Curves(title, lines, Axis(axis, values), RATIO)
        draw = partial(curves.draw, palette, bounds[title_suffix])
        yield _Chart(title + title_suffix, caption, draw, tuple(lines))


def _heat_maps(campaign: Campaign, figure: str, x: Axis, y: Axis) -> Iterator[_Chart]:
    """One map for each architecture and combination of the other keys, all on one scale."""
    x_key, x_values = x
    y_key, y_values = y
    maps: defaultdict[str, dict[tuple[int, int], Estimate]] = defaultdict(dict)
    lowest = 0.9  # so that tiny losses do not look dramatic
    for cell in campaign.cells:
        if figure in cell.figures:
            column = x_values.index(cell.condition.settings[x_key])
            row = y_values.index(cell.condition.settings[y_key])
            label = cell.condition.label(x_key, y_key)
            maps[label][column, row] = cell.figures[figure]
            lowest = min(lowest, cell.figures[figure].mean)
    caption = "Mean and 95 % confidence interval. Darker is worse; all maps share one scale."
    for label, cells in maps.items():
        yield _Chart(
            f"{FIGURES[figure].capitalize()}: {label}", caption, partial(charts.heat_map, cells, x, y, lowest)
        )
