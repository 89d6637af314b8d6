"""The page of a lifetime study."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import jinja2
import msgspec
import numpy as np

from topologies import reporting
from topologies.longterm import wording
from topologies.longterm.results import LifetimeStudy, Outlook
from topologies.longterm.table import main_rows, trust_rows, upkeep_rows, without_dashes
from topologies.reporting.canvas import LETTER_PX, SMALL_PX, Canvas
from topologies.reporting.charts import percent_axis
from topologies.reporting.page import nonbreaking
from topologies.reporting.palette import MUTED, Palette


def render(study: LifetimeStudy) -> str:
    palette = Palette(dict.fromkeys(outlook.architecture for outlook in study.outlooks))
    loader = jinja2.FileSystemLoader([Path(__file__).parent, *reporting.__path__])
    environment = jinja2.Environment(loader=loader, autoescape=True, undefined=jinja2.StrictUndefined)
    return environment.get_template("lifetime.html.j2").render(
        study=study,
        palette=palette,
        answer=[nonbreaking(sentence) for sentence in wording.answer(study)],
        warnings=list(wording.warnings(study)),
        comparisons=wording.comparisons(study),
        settings=msgspec.to_builtins(study.settings)
        | {key.removeprefix("lifetime."): ", ".join(map(str, each)) for key, each in study.sweep.items()},
        groups=[
            {
                "title": wording.circumstances(group[0]),
                "outlooks": group,
                "results": without_dashes([main_rows(each) | upkeep_rows(each) for each in group]),
                "trust": [trust_rows(each) for each in group],
                "wide": _years(group, group[0].years or study.settings.years, palette, 1040, number),
                "narrow": _years(group, group[0].years or study.settings.years, palette, 400, number),
            }
            for number, group in enumerate(wording.by_setting(study))
        ],
        checks=_checks(study, palette),
    )


def _years(outlooks: Sequence[Outlook], span: float, palette: Palette, width_px: int, number: int) -> str:
    room = 14 + LETTER_PX * max(len(outlook.architecture) for outlook in outlooks)
    canvas = Canvas(width_px, 300, left=44, right=min(room, width_px / 2), top=14, bottom=42)
    ends = []
    for outlook in outlooks:
        means, lows, highs = zip(*((each.mean, each.low, each.high) for each in outlook.periods), strict=True)
        years = (np.arange(len(means)) + 0.5) * span / len(means)
        colour = palette[outlook.architecture]
        canvas.axes.fill_between(years, lows, highs, color=colour, alpha=0.09, linewidth=0)
        canvas.axes.plot(years, means, color=colour, linewidth=1.8)
        ends.append((means[-1], outlook.architecture, colour))
    canvas.axes.set(xlim=(0, span), ylim=(0, 1.02))
    canvas.axes.set_xlabel("years since deployment on 1 January", fontsize=SMALL_PX, labelpad=6)
    percent_axis(canvas.axes)
    canvas.label_ends(ends)
    return canvas.svg(f"years-{number}-{width_px}", "On-time delivery over the years", palette)


def _checks(study: LifetimeStudy, palette: Palette) -> str:
    canvas = Canvas(480, 300, left=44, right=20, top=14, bottom=42)
    axes = canvas.axes
    axes.plot((0, 1), (0, 1), "--", color=MUTED, linewidth=1)
    for outlook in study.outlooks:
        xs, ys = [each.predicted for each in outlook.checks], [each.measured for each in outlook.checks]
        axes.plot(xs, ys, "o", color=palette[outlook.architecture], markersize=5, alpha=0.6, clip_on=False)
    axes.set(xlim=(0, 1), ylim=(0, 1.02))
    percent_axis(axes)
    axes.xaxis.set_major_formatter(lambda ratio, _: f"{100 * ratio:.0f} %")
    axes.set_xlabel("predicted delivery", fontsize=SMALL_PX, labelpad=6)
    return canvas.svg("checks", "Measured over predicted delivery", palette)
