"""Turns unmet expectations into a command's exit code."""

from __future__ import annotations

import sys
from collections.abc import Iterable

import typer

from birdhouse.cli.options import EXIT_UNMET
from topologies.results import Run


def exit_if_unmet(runs: Iterable[Run]) -> None:
    """Name each unmet expectation on stderr, and exit if there is any."""
    lines = [f"birdhouse: {run.folder}: {each}" for run in runs for each in run.summary.unmet]
    if lines:
        print("\n".join(lines), file=sys.stderr)
        raise typer.Exit(EXIT_UNMET)
