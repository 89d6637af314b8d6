"""`birdhouse import` and `birdhouse imports`: the command line of `gateway.imports.client`."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Annotated

import typer

from birdhouse.cli.analysis.data import with_table_options
from birdhouse.cli.diagnostics import print_json_result, print_notes, with_diagnostics
from birdhouse.cli.group import Commands
from birdhouse.cli.options import BadRowsOption, JsonOption
from birdhouse.cli.startup import loading
from birdhouse.cli.tokens import (
    GatewayOptions,
    with_gateway,
)
from gateway.tables.options import TableOptions
from underlay.diagnostics import Diagnostic
from underlay.wording import abridged_list, counted

if TYPE_CHECKING:
    from gateway.imports.client.results import ImportResult, OnProgress, Progress
    from gateway.storage.import_records.catalogue import ImportEntry

LOG_INTERVAL_S = 10.0

app = typer.Typer(name="imports", cls=Commands, help="List and undo imports.", no_args_is_help=True)


@with_diagnostics
@with_table_options
@with_gateway
def import_(
    files: Annotated[
        list[str],
        typer.Argument(metavar="FILES", help="CSV, Excel, JSON or Parquet files, folders or globs."),
    ],
    gateway: GatewayOptions,
    source: Annotated[
        str, typer.Option(metavar="NAME", help="Remember all options under this name, or use them again.")
    ] = "",
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Read and check, but store nothing.")] = False,
    bad_rows_max: BadRowsOption = None,
    keep_conflicts: Annotated[
        bool, typer.Option("--keep-conflicts", help="Accept a series with several values at one instant.")
    ] = False,
    replace: Annotated[
        bool, typer.Option("--replace", help="Delete stored values that differ at the same instant.")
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
        from gateway.cluster.config import DEFAULT_FOLDER
        from gateway.imports.client.files import run_import
        from gateway.imports.client.repeats import ReadDifferently

    announced: list[Diagnostic] = []

    def announce(note: Diagnostic) -> None:
        announced.append(note)
        print(note.labelled(), file=sys.stderr, flush=True)

    client = None
    service_folder = gateway.directory or DEFAULT_FOLDER
    # A dry run needs no store, but uses one if there is an address or a service's folder.
    if not dry_run or gateway.at or service_folder.is_dir():
        client = gateway.client()
    try:
        with showing_progress() as on_progress:
            result = run_import(
                files,
                client,
                table=table,
                source=source,
                bad_rows_max=bad_rows_max,
                keep_conflicts=keep_conflicts,
                replace=replace,
                allow_deletions=allow_deletions,
                dry_run=dry_run,
                on_progress=on_progress,
                announce=announce,
            )
    except ReadDifferently as error:
        # Add the flags that select this store to the error's advice.
        raise ReadDifferently(error.path, error.imports, gateway.flags()) from error
    if as_json:
        print_json_result(result)
    else:
        print_notes(already_shown=announced)
        print(_text(result, dry_run=dry_run))


@app.command("list")
@with_diagnostics
@with_gateway
def list_(gateway: GatewayOptions, as_json: JsonOption = False) -> None:
    """List the imports, oldest first. --json adds their schemas."""
    with loading():
        from birdhouse.cli.tables import print_json
        from gateway.imports.client.upload import read_history

    entries = read_history(gateway.client())
    if as_json:
        print_json(entries)
    else:
        print("\n".join(map(_entry_line, entries)) or "no imports")


@app.command()
@with_diagnostics
@with_gateway
def undo(
    import_id: Annotated[str, typer.Argument(metavar="ID", help="As `birdhouse imports list` shows it.")],
    gateway: GatewayOptions,
    as_json: JsonOption = False,
) -> None:
    """Remove an import's readings, except those that also came live or by another import."""
    with loading():
        from gateway.imports.client.history import run_undo
        from gateway.imports.client.results import Progress

    client = gateway.client()
    with showing_progress() as on_progress:
        removed = run_undo(client, import_id, lambda count: on_progress(Progress("removing", count)))
    if as_json:
        print_json_result({"id": import_id, "removed": removed})
    else:
        print(f"import {import_id} is undone: removed {counted(removed, 'reading')} that only it had brought")


def _entry_line(entry: ImportEntry) -> str:
    started = time.strftime("%Y-%m-%d %H:%MZ", time.gmtime(entry.started_s))
    line = f"{entry.id}  {started}  {entry.state:10}  {counted(entry.readings, 'reading')}"
    line += f" of {abridged_list(entry.devices, 3)} from {abridged_list(entry.files, 3)}"
    if entry.sources and entry.sources[0].name:
        line += f" (source {entry.sources[0].name})"
    return line


def _text(result: ImportResult, *, dry_run: bool) -> str:
    stored = "none stored (dry run)" if dry_run else f"{result.new:,} new, {result.known:,} already stored"
    if result.resent:
        stored += f", {result.resent:,} confirmed after a retry"
    if result.replaced:
        stored += f", {counted(result.replaced, 'stored value')} replaced"
    id_line = f"import: {result.id}\n" if result.id else ""
    return (
        f"columns: {result.columns}\n"
        f"devices: {abridged_list(result.devices, 8)}\n"
        f"kinds: {abridged_list(result.kinds, 8)}\n"
        f"{id_line}"
        f"{counted(result.readings, 'reading')}: {stored}; {counted(result.bad_row_count, 'bad row')}"
    )


@contextmanager
def showing_progress() -> Iterator[OnProgress]:
    """Yield a callback that shows progress on stderr."""
    with showing_status() as show:
        yield lambda progress: show(_line(progress))


@contextmanager
def showing_status() -> Iterator[Callable[[str], None]]:
    """Yield a callback that shows a line of status on stderr.

    On a terminal it redraws one line. Otherwise it prints a line at most every `LOG_INTERVAL_S`.
    """
    from rich.console import Console
    from rich.live import Live

    if sys.stderr.isatty():
        # No refresh thread: checking the files forks, which is unsafe with threads.
        with Live(console=Console(stderr=True), transient=True, auto_refresh=False) as live:
            yield lambda line: live.update(line, refresh=True)
        return
    logged_s = time.monotonic()

    def log(line: str) -> None:
        nonlocal logged_s
        if time.monotonic() - logged_s >= LOG_INTERVAL_S:
            logged_s = time.monotonic()
            print(line, file=sys.stderr)

    yield log


def _line(progress: Progress) -> str:
    if progress.done and progress.total:
        share = progress.done / progress.total
        return f"{progress.phase}: {progress.done:,} of {progress.total:,} ({share:.0%})"
    return f"{progress.phase}: {counted(progress.total or progress.done, 'reading')}"
