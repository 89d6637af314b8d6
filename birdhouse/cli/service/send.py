"""`birdhouse send`: the command line of `gateway.sending`."""

from __future__ import annotations

import os
from contextlib import closing
from pathlib import Path
from typing import Annotated

import typer

from birdhouse.cli.options import CONNECTION, log
from birdhouse.cli.service.importing import showing_status
from birdhouse.cli.startup import loading
from birdhouse.cli.tokens import DEFAULT_URL, CaOption, DirOption, TokenFileOption, TokenOption, api_client
from underlay.errors import InputError


def send(
    folder: Annotated[
        Path,
        typer.Argument(metavar="FOLDER", help="A folder of JPEGs, or - for JSON lines on standard input."),
    ],
    device: Annotated[str, typer.Option(metavar="NAME", help="The name under which they are stored.")],
    directory: DirOption = None,
    at: Annotated[
        list[str],
        typer.Option(
            metavar="URL",
            help=f"A gateway; repeatable for a cluster. Default: those of --dir, or else {DEFAULT_URL}.",
            show_default=False,
            rich_help_panel=CONNECTION,
        ),
    ] = "",  # type: ignore[assignment]
    token: TokenOption = "",
    token_file: TokenFileOption = None,
    ca: CaOption = None,
    watch: Annotated[bool, typer.Option("--watch", help="Keep running, and send new pictures.")] = False,
    timezone: Annotated[
        str,
        typer.Option(metavar="ZONE", help="The camera's zone, unless EXIF has it. Default: this machine's."),
    ] = "",
    again: Annotated[
        bool, typer.Option("--again", help="Also upload pictures that were sent before.")
    ] = False,
    queue: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE", help="Where readings wait. Default: ~/.local/state/birdhouse/NAME.queue."
        ),
    ] = None,
) -> None:
    """Send a camera's pictures, or readings, to a service.

    It waits through outages, and stores each once. For example: birdhouse send /media/card --device nest
    """
    with loading():
        from gateway.sending.pictures import FolderSender
        from gateway.sending.readings import ReadingQueue, send_readings
        from gateway.sending.uplink import Tally, Uplink
        from gateway.times import zone_of
        from underlay.security.credentials import Role

    has_readings = str(folder) == "-"
    if has_readings and (watch or timezone or again):
        raise InputError("--watch, --timezone and --again apply only to a folder")
    if queue and not has_readings:
        raise InputError("applies only to readings; pictures wait in their folder", key="--queue")
    try:
        zone = zone_of(timezone) if timezone else None
    except ValueError as error:
        raise InputError(str(error), key="--timezone") from error

    # The last comes first, because a script may override an option by repeating it.
    *fallbacks, last = at or [""]
    client = api_client(last, directory, token, token_file, ca, Role.ADMIN, fallbacks if last else ())
    with closing(Uplink(client, device, log)) as uplink, showing_status() as show:
        tally = Tally(log, show)
        if has_readings:
            # Python aborts at exit if a thread still reads `sys.stdin` itself.
            lines = os.fdopen(0, "rb", closefd=False)
            with closing(ReadingQueue(queue or _default_queue(device))) as waiting:
                send_readings(lines, waiting, uplink, tally)
        elif watch:
            FolderSender(folder, uplink, tally, zone=zone, again=again).watch()
        else:
            FolderSender(folder, uplink, tally, zone=zone, again=again).send_all()
    print(tally, flush=True)
    for note in tally.notes:
        log(note)
    if tally.refused:
        raise typer.Exit(1)


def _default_queue(device: str) -> Path:
    state = os.environ.get("XDG_STATE_HOME") or os.path.expanduser("~/.local/state")
    return Path(state, "birdhouse", f"{device}.queue")
