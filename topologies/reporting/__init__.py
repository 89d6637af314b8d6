"""Builds the report from run folders: one HTML page without scripts or external resources.

`answer` writes the opening text, `charts`, `time_charts` and `drawing` make the figures, and `page` fills
the template.
`templates` and `canvas` also serve the reports of campaigns and lifetime studies.
`screen` and `table` show the same runs in the terminal.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from underlay.errors import InputError


def write(
    folders: Sequence[Path], target: Path, names: Sequence[str] = (), warnings: Sequence[str] = ()
) -> None:
    """Write the report on the runs in `folders` to the file `target`.

    `names` labels the runs if their architectures do not distinguish them, and `warnings` open the page.
    Raises InputError if `folders` is empty or contains something other than a run folder.
    """
    # Here, because `birdhouse check` draws its network with this package and needs no metrics.
    from topologies.captures import read_analysis
    from topologies.job_results import read_jobs
    from topologies.reporting import without_sensors
    from topologies.reporting.html.page import render
    from topologies.reporting.shown_runs import shown_runs
    from topologies.results import Comparison
    from underlay.simulation.collector import rare_collections

    if not folders:
        raise InputError("there is no run to report on")
    runs = shown_runs(folders, names)
    captures = {
        run.manifest.architecture: found for run in runs if (found := read_analysis(run.folder)) is not None
    }
    jobs = [(run.manifest.architecture, read_jobs(run.folder)) for run in runs]
    markers = dict.fromkeys(folder.parent / Comparison.INCOMPLETE for folder in folders)
    incomplete = [path.read_text(encoding="utf-8").strip() for path in markers if path.exists()]
    warnings = [*incomplete, *warnings]
    if without_sensors.applies([run.summary for run in runs]):
        target.write_text(without_sensors.render(runs, warnings), encoding="utf-8")
        return
    with rare_collections():  # importing matplotlib and drawing make many objects that stay
        target.write_text(render(runs, captures, jobs, warnings), encoding="utf-8")
