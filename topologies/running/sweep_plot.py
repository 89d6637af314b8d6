"""Checks `compare --figure` and `--plot` before the runs."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from topologies.planning.experiment import Experiment
from topologies.reporting.charts.images import format_of
from topologies.reporting.sweep import chosen_figure
from topologies.running.grid import Point, Settings
from underlay.errors import InputError


def check_figure(figure: str, planned: Sequence[Experiment | Point], also_known: Sequence[str] = ()) -> None:
    """Raises InputError unless the runs will have this column."""
    own: dict[str, list[str]] = {}
    for experiment in planned:
        for n, program in enumerate(experiment.spec.program):
            for name in program.figures:
                devices = experiment.topology.devices(program.devices, f"program[{n}].devices")
                own[name] = list(dict.fromkeys([*own.get(name, ()), *devices]))
    chosen_figure(figure, also_known, own, plain=all(each.spec.is_plain for each in planned))


def check_chart(settings: Settings, plot: Path | str | None, out: Path | str | None) -> None:
    """Raises InputError. The plot may lie in the folder `out`, which does not exist yet."""
    if not any(len(values) > 1 for values in settings.values()):
        hint = "give a key several values, such as --set links.radio.loss_ratio=0,0.1"
        raise InputError("needs a sweep", key="--plot" if plot else "--figure", hint=hint)
    if plot:
        format_of(Path(plot))
        folder = Path(plot).resolve().parent
        if not folder.is_dir() and folder != Path(out or ".").resolve():
            raise InputError("there is no such folder", file=folder, key="--plot")
