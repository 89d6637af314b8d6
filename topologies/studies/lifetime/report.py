"""The page of a lifetime study."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from topologies.reporting.charts.canvas import label_margin_px, share_chart
from topologies.reporting.charts.palette import MUTED, Palette
from topologies.reporting.html.templates import render_page
from topologies.studies.lifetime import wording
from topologies.studies.lifetime.records import Outlook
from topologies.studies.lifetime.results import LifetimeStudy
from topologies.studies.lifetime.table import main_rows, trust_rows, upkeep_rows, without_dashes
from underlay.diagnostics import visible


def render(study: LifetimeStudy) -> str:
    palette = Palette(outlook.architecture for outlook in study.outlooks)
    settings = msgspec.to_builtins(study.settings)
    for key, values in study.sweep.items():
        settings[key.removeprefix("lifetime.")] = ", ".join(map(str, values))
    return render_page(
        "studies/lifetime/lifetime.html.j2",
        study.title or study.name,
        study=study,
        palette=palette,
        answer=wording.answer(study),
        diagnostics=visible(study.diagnostics),
        comparisons=wording.comparisons(study),
        settings=settings,
        groups=[
            _section(study, group, palette, number) for number, group in enumerate(wording.by_setting(study))
        ],
        checks=_checks(study, palette),
    )


def _section(
    study: LifetimeStudy, outlooks: Sequence[Outlook], palette: Palette, number: int
) -> dict[str, object]:
    """The tables and charts for one setting of the sweep."""
    years = outlooks[0].years or study.settings.years
    return {
        "title": wording.circumstances(outlooks[0]),
        "outlooks": outlooks,
        "results": without_dashes([main_rows(outlook) | upkeep_rows(outlook) for outlook in outlooks]),
        "trust": [trust_rows(outlook) for outlook in outlooks],
        "wide": _years(outlooks, years, palette, width_px=1040, number=number),
        "narrow": _years(outlooks, years, palette, width_px=400, number=number),
    }


def _years(outlooks: Sequence[Outlook], span: float, palette: Palette, width_px: int, number: int) -> str:
    right_px = label_margin_px((outlook.architecture for outlook in outlooks), width_px)
    canvas = share_chart(width_px, "years since deployment on 1 January", right=right_px)
    for outlook in outlooks:
        curve = {(n + 0.5) * span / len(outlook.periods): period for n, period in enumerate(outlook.periods)}
        canvas.band(outlook.architecture, curve, palette, dots=False)
    canvas.axes.set_xlim(0, span)
    return canvas.svg(f"years-{number}-{width_px}", "On-time delivery over the years", palette)


def _checks(study: LifetimeStudy, palette: Palette) -> str:
    canvas = share_chart(480, "predicted delivery", right=20)
    axes = canvas.axes
    axes.plot((0, 1), (0, 1), "--", color=MUTED, linewidth=1)
    for outlook in study.outlooks:
        xs = [check.predicted for check in outlook.checks]
        ys = [check.measured for check in outlook.checks]
        marker = palette.pattern(outlook.architecture).marker
        axes.plot(xs, ys, marker, color=palette[outlook.architecture], markersize=5, alpha=0.6, clip_on=False)
    axes.set_xlim(0, 1)
    axes.xaxis.set_major_formatter(lambda ratio, _: f"{100 * ratio:.0f} %")
    return canvas.svg("checks", "Measured versus predicted delivery", palette)
