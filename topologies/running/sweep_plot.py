"""Checks `compare --figure` and `--plot` before the runs."""

from __future__ import annotations

from pathlib import Path

from topologies.reporting.charts.images import format_of
from topologies.reporting.sweep import chosen_figure
from topologies.running.grid import Settings
from underlay.errors import InputError


def check_chart(
    settings: Settings, figure: str | None, plot: Path | str | None, out: Path | str | None
) -> None:
    """Raises InputError. The plot may lie in the folder `out`, which does not exist yet."""
    if not any(len(values) > 1 for values in settings.values()):
        hint = "give a key several values, such as --set links.radio.loss_ratio=0,0.1"
        raise InputError("needs a sweep", key="--plot" if plot else "--figure", hint=hint)
    if figure:
        chosen_figure(figure)
    if plot:
        format_of(Path(plot))
        folder = Path(plot).resolve().parent
        if not folder.is_dir() and folder != Path(out or ".").resolve():
            raise InputError("there is no such folder", file=folder, key="--plot")
