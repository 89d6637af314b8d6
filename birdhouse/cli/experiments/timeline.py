"""`birdhouse timeline`: exports the faults of a run."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from birdhouse.cli.sudo import owned_by_caller


def timeline(
    run: Annotated[Path, typer.Argument(metavar="RUN", help="The folder of a finished run.")],
    out: Annotated[
        Path | None,
        typer.Option(help="A new file to write, next to the original spec if that names files."),
    ] = None,
) -> None:
    """Print a spec that repeats a run, with each of its faults as a table to edit."""
    from topologies.faults.export import export_timeline
    from underlay.support.files import writing

    text = export_timeline(run)
    if out is None:
        print(text, end="")
        return
    with writing(out, "choose another --out"), owned_by_caller(out), out.open("x", encoding="utf-8") as file:
        file.write(text)
