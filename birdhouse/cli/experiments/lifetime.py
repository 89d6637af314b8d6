"""The command `birdhouse lifetime`."""

from __future__ import annotations

import msgspec

from birdhouse.cli.diagnostics import print_json_result, print_notes, with_diagnostics
from birdhouse.cli.options import (
    ArchitecturesOption,
    DetailsOption,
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


@with_diagnostics
def lifetime(
    spec: SpecFile,
    architectures: ArchitecturesOption = None,
    seed: SeedOption = None,
    settings: SweepOption = None,
    workers: WorkersOption = None,
    out: OutOption = None,
    as_json: JsonOption = False,
    with_report: ReportOption = True,
    show_all: DetailsOption = False,
) -> None:
    """Project a network over years, with batteries, sun, frost, wear and repairs."""
    from birdhouse.cli.experiments.one_screen import one_screen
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
        print_json_result(msgspec.json.decode(result.json()))
        return
    last_line = f"report: {result.folder / 'report.html'}" if with_report else f"results: {result.folder}"
    note = wording.INTERVALS_NOTE
    answer = wording.answer(result)
    if not show_all:
        print(one_screen(table.short_rows(result.outlooks), [note], answer, last_line))
        return
    print(*answer, "", sep="\n")
    for group in wording.by_setting(result):
        console().print(rows_table(table.all_rows(group)))
    print_notes()
    print(note, *wording.comparisons(result), "", last_line, sep="\n")
