"""The command `birdhouse lifetime`."""

from __future__ import annotations

from typing import Annotated

import typer

from birdhouse.cli.options import (
    ArchitecturesOption,
    JsonOption,
    OutOption,
    ReportOption,
    SeedOption,
    SpecFile,
    SweepOption,
    WorkersOption,
    command_line,
    log,
)


def lifetime(
    spec: SpecFile,
    architectures: ArchitecturesOption = None,
    seed: SeedOption = None,
    settings: SweepOption = None,
    workers: WorkersOption = None,
    out: OutOption = None,
    as_json: JsonOption = False,
    with_report: ReportOption = True,
    show_all: Annotated[bool, typer.Option("--all", help="Print everything, not only one screen.")] = False,
) -> None:
    """Estimate years of a colony with batteries, sun, frost, wear and repairs."""
    from birdhouse.cli.one_screen import one_screen
    from birdhouse.cli.settings import parse_settings
    from birdhouse.cli.tables import console, rows_table
    from topologies.studies.lifetime import study, table, wording

    result = study.lifetime(
        spec,
        architectures=architectures or (),
        seed=seed,
        sweep=parse_settings(settings or []),
        workers=workers,
        out=out,
        command=command_line(),
        say=log,
        report=with_report,
    )
    if as_json:
        print(result.json().decode(), end="")
        return
    last = f"report: {result.folder / 'report.html'}" if with_report else f"results: {result.folder}"
    note = "Brackets hold 95 % intervals. They cover sampling, not the assumed failure rates and weather."
    answer, warnings = wording.answer(result), list(wording.warnings(result))
    if not show_all:
        print(one_screen(table.short_rows(result.outlooks), [note], warnings, answer, last))
        return
    for group in wording.by_setting(result):
        console().print(rows_table(table.all_rows(group)))
    print(note, *wording.comparisons(result), *warnings, "", *answer, last, sep="\n")
