"""`birdhouse import`: the command line of `gateway.importing`."""

from __future__ import annotations

import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Annotated

import typer

from birdhouse.cli.data import with_table_options
from birdhouse.cli.diagnostics import print_json_result, print_notes, with_diagnostics
from birdhouse.cli.options import JsonOption
from birdhouse.cli.startup import loading
from birdhouse.cli.tokens import AtOption, CaOption, DirOption, TokenFileOption, TokenOption, api_client
from underlay.data.tables.options import TableOptions
from underlay.wording import abridged_list, counted

if TYPE_CHECKING:
    from gateway.importing.results import ImportResult, OnProgress, Progress

LOG_INTERVAL_S = 10.0


@with_diagnostics
@with_table_options
def import_(
    files: Annotated[
        list[str],
        typer.Argument(metavar="FILES", help="CSV, Excel, JSON or Parquet files, folders or globs."),
    ],
    directory: DirOption = None,
    at: AtOption = "",
    token: TokenOption = "",
    token_file: TokenFileOption = None,
    ca: CaOption = None,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Read and check, but store nothing.")] = False,
    bad_rows_max: Annotated[
        int, typer.Option(metavar="N", min=0, help="Store nothing if there are more bad rows.")
    ] = 100,
    keep_conflicts: Annotated[
        bool, typer.Option("--keep-conflicts", help="Accept a series with several values at one instant.")
    ] = False,
    allow_deletions: Annotated[
        bool, typer.Option("--allow-deletions", help="Import even if retention then deletes readings.")
    ] = False,
    as_json: JsonOption = False,
    *,
    table: TableOptions,
) -> None:
    """Load tables of readings or events into the running store.

    Repeating an import adds only what is missing. For example: birdhouse import garden.csv
    """
    with loading():
        from gateway.importing.checking import InputFiles
        from gateway.importing.files import run_import
        from underlay.security.credentials import Role

    client = None if dry_run else api_client(at, directory, token, token_file, ca, Role.ADMIN)
    inputs = InputFiles(files, table, keep_conflicts=keep_conflicts)
    with _progress() as on_progress:
        result = run_import(inputs, client, bad_rows_max, on_progress, allow_deletions=allow_deletions)
    if as_json:
        print_json_result(result)
    else:
        print_notes()
        print(_text(result, dry_run=dry_run))


def _text(result: ImportResult, *, dry_run: bool) -> str:
    stored = "none stored (dry run)" if dry_run else f"{result.new:,} new, {result.known:,} already stored"
    if result.resent:
        stored += f", {result.resent:,} confirmed after a retry"
    return (
        f"columns: {result.columns}\n"
        f"devices: {abridged_list(result.devices, 8)}\n"
        f"kinds: {abridged_list(result.kinds, 8)}\n"
        f"{counted(result.readings, 'reading')}: {stored}; {counted(result.bad_row_count, 'bad row')}"
    )


@contextmanager
def _progress() -> Iterator[OnProgress]:
    """A terminal gets one line that is redrawn, and a log a line now and then."""
    from rich.console import Console
    from rich.live import Live

    if sys.stderr.isatty():
        # No refreshing thread, because the check forks.
        with Live(console=Console(stderr=True), transient=True, auto_refresh=False) as live:
            yield lambda progress: live.update(_line(progress), refresh=True)
        return
    logged_s = time.monotonic()

    def log(progress: Progress) -> None:
        nonlocal logged_s
        if time.monotonic() - logged_s >= LOG_INTERVAL_S:
            logged_s = time.monotonic()
            print(_line(progress), file=sys.stderr)

    yield log


def _line(progress: Progress) -> str:
    if progress.done and progress.total:
        share = progress.done / progress.total
        return f"{progress.phase}: {progress.done:,} of {progress.total:,} ({share:.0%})"
    return f"{progress.phase}: {counted(progress.total or progress.done, 'reading')}"
