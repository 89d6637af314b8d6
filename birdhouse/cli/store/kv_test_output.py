"""Prints the result of `birdhouse kv test`."""

from __future__ import annotations

from pathlib import Path

import typer

from topologies.store_testing.evidence.folder import result_json
from topologies.store_testing.evidence.terminal import describe
from topologies.store_testing.results import StoreResult


def print_result(result: StoreResult, folder: Path, as_json: bool) -> None:
    if as_json:
        typer.echo(result_json(result, folder))
    else:
        typer.echo(describe(result, folder))
