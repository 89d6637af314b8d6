"""Checks `compare --figure` and `--plot` before the runs."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from topologies.figures import is_latency
from topologies.planning.experiment import Experiment
from topologies.reporting.charts.images import format_of
from topologies.reporting.sweep import chosen_figure
from topologies.running.grid import Point, Settings
from underlay.errors import InputError, unknown


def check_figure(figure: str, planned: Sequence[Experiment | Point], also_known: Sequence[str] = ()) -> None:
    """Raises InputError unless the runs will have this column."""
    own: dict[str, list[str]] = {}
    for experiment in planned:
        for n, program in enumerate(experiment.spec.program):
            for name in program.figures:
                devices = experiment.topology.devices(program.devices, f"program[{n}].devices")
                own[name] = list(dict.fromkeys([*own.get(name, ()), *devices]))
    kind = chosen_figure(figure, also_known, own, plain=all(each.spec.is_plain for each in planned)).kind
    kinds = [sensor.kind or "" for each in planned for sensor in each.spec.sensor]
    # A sensor without a kind replays all those of its file.
    if kind and not own and kinds and all(kinds) and kind not in kinds:
        raise unknown("kind of data", kind, sorted(set(kinds)), "--figure")


def check_chart(
    settings: Settings, figure: str | None, plot: Path | str | None, out: Path | str | None
) -> None:
    """Raises InputError. The plot may lie in the folder `out`, which does not exist yet."""
    is_sweep = any(len(values) > 1 for values in settings.values())
    if plot and figure and not is_latency(figure) and not is_sweep:
        hint = "give a key several values, such as --set links.radio.loss_ratio=0,0.1"
        raise InputError(f"a chart of {figure} needs a sweep", key="--plot", hint=hint)
    if plot:
        format_of(Path(plot))
        folder = Path(plot).resolve().parent
        if not folder.is_dir() and folder != Path(out or ".").resolve():
            raise InputError("there is no such folder", file=folder, key="--plot")
