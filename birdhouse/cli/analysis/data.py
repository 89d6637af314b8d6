"""`birdhouse data`, and the options of all commands that read tables."""

from __future__ import annotations

import inspect
from collections.abc import Callable
from pathlib import Path
from typing import Annotated, Any

import typer

from birdhouse.cli.diagnostics import with_diagnostics
from birdhouse.cli.group import Commands
from birdhouse.cli.options import JsonOption, log, with_flags_for
from gateway.tables.options import TableOptions

app = typer.Typer(
    name="data",
    cls=Commands,
    help="Inspect your own data files: CSV, Excel, JSON or Parquet.",
    no_args_is_help=True,
)

# Each table option has a type, a placeholder and a help text.
_FLAGS: dict[str, tuple[Any, str, str]] = {
    "schema": (str, "FILE", "A schema from `data look --save-schema`. A file that differs is an error."),
    "columns": (
        list[str],
        "NAME=COLUMN,...",
        "Which column is device, kind, t_event, value or sequence: device=entity_id,value=state. "
        "With one column per kind: temperature=T,humidity=RH. "
        "Join columns with t_event=Date+Time or device=site+id. "
        "t_event=none says that the table has no times.",
    ),
    "device": (str, "NAME", "The device name, if there is no device column. Default: the file's name."),
    "kind": (str, "NAME", "The kind of reading, if there is no kind column."),
    "missing": (list[str], "VALUE,...", "Values that mark a missing reading, such as -99.9,ERR,co2=999."),
    "not_missing": (list[str], "NUMBER,...", "Numbers that are no error codes, such as -9999,co2=999."),
    "timezone": (str, "ZONE", "Zone of times without an offset, such as Europe/Berlin. Default: UTC."),
    "time_format": (str, "FORMAT", "s, ms, us, ns, excel, iso, dmy, mdy, ymd, or a strptime pattern."),
    "separator": (str, "CHAR", "The character between cells, or tab."),
    "decimal": (str, "CHAR", "The decimal point or comma."),
    "encoding": (str, "NAME", "The text encoding, such as cp1252."),
    "sheet": (str, "NAME", "The sheet of a workbook; several as May/June, or * for all."),
    "header_line": (int, "N", "The line with the column names; 0 if there is none."),
    "shape": (str, "SHAPE", "readings (series of values) or events (one record per row)."),
}
_PANEL = "Reading tables (detected unless given)"


def with_table_options(command: Callable[..., None]) -> Callable[..., None]:
    """Replace a command's parameter `table` by one flag for each of the `TableOptions`."""
    parameters = []
    for name, (value_type, metavar, help_text) in _FLAGS.items():
        option = typer.Option(
            None, f"--{name.replace('_', '-')}", metavar=metavar, help=help_text, rich_help_panel=_PANEL
        )
        parameters.append(
            inspect.Parameter(
                name, inspect.Parameter.KEYWORD_ONLY, default=option, annotation=value_type | None
            )
        )
    return with_flags_for("table", command, parameters, _table_options)


def _table_options(**flags: Any) -> TableOptions:
    set_flags = {name: value for name, value in flags.items() if value is not None}
    # These three are repeatable, and each occurrence may be a comma-separated list.
    set_flags["columns"] = ",".join(set_flags.get("columns", ()))
    for name in ("missing", "not_missing"):
        words: list[str] = []
        for occurrence in set_flags.get(name, ()):
            words += [word.strip() for word in occurrence.split(",")]
        set_flags[name] = tuple(words)
    return TableOptions(**set_flags)


@app.command()
@with_diagnostics
@with_table_options
def look(
    file: Annotated[
        list[str], typer.Argument(metavar="FILE...", help="Data files, folders or globs, or a run's folder.")
    ],
    as_json: JsonOption = False,
    save_schema: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Write the schema, for use with --schema.")
    ] = None,
    *,
    table: TableOptions,
) -> None:
    """Show how files are parsed: their schema, time span, gaps and skipped rows."""
    from birdhouse.cli.analysis.data_tables import print_look
    from birdhouse.job_progress import showing_stages
    from birdhouse.run_inputs import with_run_exported

    with showing_stages(log), with_run_exported(file) as inputs:
        print_look(file, inputs, table, as_json=as_json, schema_file=save_schema)
