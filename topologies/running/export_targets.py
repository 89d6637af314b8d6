"""Keeps a report or a replay from overwriting results or the user's other files."""

from __future__ import annotations

import os
import re
from collections.abc import Collection
from pathlib import Path

from topologies.results import Comparison
from topologies.study_folders import is_study
from underlay.errors import InputError
from underlay.support.files import writing
from underlay.tracing import message_log

_READ_IF_PRESENT = (
    message_log.FILE,
    "verdict.json",
    "schedule.json",
    "sensors.json.gz",
    "summary.json",
    Comparison.FILE,
)
_EXPORT_STARTS = (
    r"\s*<!doctype html>(?s:.*)<title>.* \u2013 Birdhouse( campaign)?</title>",
    r"# .* · (simulation|mininet) · seed -?\d+",
    r"sequenceDiagram\r?\n  participant d0 as ",
    r'\{"traceEvents":\[',
)
"""Patterns for the start of each export format. A suffix cannot tell an export from a user's file."""


def check_target(target: Path, also: Collection[str] = ()) -> None:
    """Check that a file may be written. Only an earlier export may be replaced. Raises InputError.

    `also` has further names that are refused in a folder of results.
    """
    with writing(target):
        path = Path(os.path.realpath(target))
        is_among_results = any(_has_results(folder) for folder in path.parents)
        # Among results, the reserved names are refused even if no such file exists yet.
        is_reserved = is_among_results and path.name in (*_READ_IF_PRESENT, *also)
        if not is_reserved and (not path.is_file() or _is_export(path)):
            return
        if is_among_results:
            problem = "belongs to the results in its folder, which are never overwritten"
            raise InputError(problem, file=target, hint="choose another file with --out")
        problem = "exists, and is not an earlier report or replay"
        raise InputError(problem, file=target, hint="choose another file with --out, or remove it")


def _has_results(folder: Path) -> bool:
    is_run = (folder / "manifest.json").exists() and (folder / "spec.toml").exists()
    return is_run or (folder / Comparison.FILE).exists() or is_study(folder)


def _is_export(path: Path) -> bool:
    with path.open("rb") as file:
        start = file.read(4096).decode(errors="replace")
    # An empty file may be replaced too.
    return not start or any(re.match(pattern, start) for pattern in _EXPORT_STARTS)
