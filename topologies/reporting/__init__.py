"""Builds the report from run folders: one HTML page without scripts or external resources.

`headline` writes the opening text, `charts` and `drawing` make the figures, and `page` fills the template.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import msgspec

from topologies.captures import read_analysis
from topologies.job_results import read_jobs
from topologies.manifest import Manifest
from topologies.metrics.summary import read_summary
from topologies.results import Comparison
from underlay.errors import InputError


def write(folders: Sequence[Path], target: Path, names: Sequence[str] = ()) -> None:
    """Write the report on the runs in `folders` to the file `target`.

    `names` labels the runs if their architectures do not distinguish them. Raises InputError if `folders` is
    empty or contains something other than a run folder.
    """
    from topologies.reporting.page import render

    if not folders:
        raise InputError("there is no run to report on")
    runs = [(_manifest(folder), read_summary(folder)) for folder in folders]
    if names:
        runs = [
            (msgspec.structs.replace(manifest, architecture=name), summary.called(name))
            for name, (manifest, summary) in zip(names, runs, strict=True)
        ]
    captures = {
        manifest.architecture: analysis
        for (manifest, _), folder in zip(runs, folders, strict=True)
        if (analysis := read_analysis(folder)) is not None
    }
    jobs = [
        (manifest.architecture, read_jobs(folder))
        for (manifest, _), folder in zip(runs, folders, strict=True)
    ]
    markers = dict.fromkeys(folder.parent / Comparison.INCOMPLETE for folder in folders)
    incomplete = [path.read_text(encoding="utf-8").strip() for path in markers if path.exists()]
    target.write_text(render(runs, captures, jobs, incomplete), encoding="utf-8")


def _manifest(folder: Path) -> Manifest:
    """Release 0.1.0 recorded `--kill` only in the index of the comparison."""
    manifest = Manifest.read(folder)
    if manifest.kills is None and (folder.parent / Comparison.FILE).exists():
        for case in Comparison(folder.parent).cases:
            if case.folder == folder.name and case.killed is not None:
                return msgspec.structs.replace(manifest, kills=len(case.killed))
    return manifest
