"""The command `birdhouse lifetime`."""

from __future__ import annotations

from topologies.cli.options import (
    ArchitecturesOption,
    JsonOption,
    OutOption,
    ReportOption,
    SeedOption,
    SetOption,
    SpecFile,
    WorkersOption,
    command_line,
    log,
)


def lifetime(
    spec: SpecFile,
    architectures: ArchitecturesOption = None,
    seed: SeedOption = None,
    settings: SetOption = None,
    workers: WorkersOption = None,
    out: OutOption = None,
    as_json: JsonOption = False,
    with_report: ReportOption = True,
) -> None:
    """Estimate years of a colony with batteries, sun, frost, wear and repairs."""
    from topologies.cli.settings import single_settings
    from topologies.cli.tables import console, rows_table
    from topologies.longterm import study
    from topologies.longterm.table import result_rows, trust_rows

    result = study.lifetime(
        spec,
        architectures=architectures or (),
        seed=seed,
        settings=single_settings(settings or []),
        workers=workers,
        out=out,
        command=command_line(),
        say=log,
        report=with_report,
    )
    if as_json:
        print(result.json().decode(), end="")
        return
    columns = {each.architecture: result_rows(each) | trust_rows(each) for each in result.outlooks}
    labels = next(iter(columns.values()))
    console().print(
        rows_table({"": label} | {name: rows[label] for name, rows in columns.items()} for label in labels)
    )
    print("The 95 % intervals cover sampling, not the assumed failure rates and weather.")
    print(f"report: {result.folder / 'report.html'}" if with_report else f"results: {result.folder}")
