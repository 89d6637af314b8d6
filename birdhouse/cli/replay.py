"""`birdhouse replay`."""

from __future__ import annotations

import sys
from enum import StrEnum
from pathlib import Path
from typing import Annotated

import typer

from birdhouse.cli.options import TrustOption, log
from birdhouse.cli.startup import loading
from birdhouse.cli.sudo import owned_by_caller

MessagesOption = Annotated[
    bool,
    typer.Option("--messages", help="Record every message for `birdhouse replay`. Only Mininet needs this."),
]


class Format(StrEnum):
    html = "html"
    text = "text"
    mermaid = "mermaid"
    perfetto = "perfetto"


def replay(
    run: Annotated[Path, typer.Argument(metavar="RUN", help="The folder of a run.")],
    observation: Annotated[
        str | None, typer.Option(metavar="ID", help="Follow one observation, such as cam3:17.")
    ] = None,
    key: Annotated[
        str | None,
        typer.Option("--key", metavar="KEY", help="Follow a key of the store. * matches any text."),
    ] = None,
    election: Annotated[
        int | None, typer.Option(metavar="N", help="Follow an election. They count from 1.")
    ] = None,
    device: Annotated[
        str | None, typer.Option(metavar="NAME", help="Only the messages from and to this device.")
    ] = None,
    from_s: Annotated[
        float | None, typer.Option("--from", metavar="SECONDS", help="Leave out what was sent earlier.")
    ] = None,
    to_s: Annotated[
        float | None, typer.Option("--to", metavar="SECONDS", help="Leave out what was sent later.")
    ] = None,
    kind: Annotated[Format, typer.Option("--format", help="A page, or an export.")] = Format.html,
    out: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE", help="Default: replay.html or replay.json in RUN; text and mermaid are printed."
        ),
    ] = None,
    trust: TrustOption = False,
) -> None:
    """Watch a run: its network over time, and a sequence diagram of its messages."""
    with loading():
        from topologies.replay import api

    found = api.replay(
        run,
        observation=observation,
        key=key,
        election=election,
        device=device,
        from_s=from_s,
        to_s=to_s,
        trust=trust,
        say=log,
    )
    for note in found.notes:
        log(note)
    if out is None and kind in (Format.text, Format.mermaid):
        sys.stdout.write(found.export(kind))
        return
    target = out or api.default_path(run, kind)
    with owned_by_caller(target):
        print(found.write(target, kind))
