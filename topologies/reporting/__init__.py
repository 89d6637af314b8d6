"""Presents runs. It computes no metric: `topologies.figures` names those of `topologies.metrics`.

`terminal`, `html` and `notebook` are independent views. They build on the other modules, none of which
imports a view. Start with `shown_runs`, which loads what every view shows.

- Who won, and how is that worded? `answer`
- Which rows does the short table have? `key_figures`. The full table: `rows`, with `flows` and `reception`.
- Which charts does a sweep get? `sweep`. Who wins at its points? `answer.sweep`
- What is a swept key called, and can its values win? `swept_keys`
- Which runs and outages belong together? `grouping`
- How are verdicts, warnings, energy and `--robust` worded? `verdicts`, `diagnostics`, `power`, `robustness`
- What does a view call a device? `device_labels`
- What does `--tune` store and show? `tuning`
- What does the answer add for the unchanged demo? `demo`
- What if a spec has no sensors? `without_sensors`
- What is shown of the figures of programs? `answer.programs`, `program_tables`, `charts.samples`
- Where do the rows of `Run.signal` come from? `signal_levels`
- How is something drawn? `charts`. Drawings of networks share `network_sketch` and `map_labels`, and maps to
  scale come from `site` and `site_files`.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from underlay.diagnostics import Diagnostic
from underlay.errors import InputError
from underlay.support.files import write_whole

if TYPE_CHECKING:
    from topologies.reporting.playback.excerpts import Excerpts


def write(
    folders: Sequence[Path],
    target: Path,
    names: Sequence[str] = (),
    warnings: Sequence[Diagnostic] = (),
    figure: str | None = None,
    excerpts: Excerpts | None = None,
) -> None:
    """Write the report on the runs in `folders` to `target`: one HTML page without external resources.

    `names` labels the runs if their architectures do not distinguish them. `warnings` adds to their own.
    `figure` is the column that the curves of a sweep show. `excerpts` spare it from reading those traces.
    Raises InputError if `folders` is empty or contains something other than a run folder.
    """
    # Imported late: `birdhouse check` draws its network with this package and needs no metrics.
    from topologies.reporting.html.page import render
    from topologies.reporting.shown_runs import shown_runs

    if not folders:
        raise InputError("there is no run to report on")
    write_whole(target, render(shown_runs(folders, names), warnings, target.parent, figure, excerpts))
