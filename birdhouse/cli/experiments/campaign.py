"""`birdhouse campaign`."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from birdhouse.cli.diagnostics import print_json_result, print_notes, with_diagnostics
from birdhouse.cli.options import (
    EXECUTION,
    EXIT_UNMET,
    STUDIES,
    ArchitecturesOption,
    DetailsOption,
    DilationOption,
    FabricName,
    JsonOption,
    OutOption,
    ReportOption,
    SeedOption,
    SweepOption,
    WorkersOption,
    log,
    with_dilation,
)
from birdhouse.cli.settings import parse_seconds
from underlay.diagnostics import texts

if TYPE_CHECKING:
    from topologies.studies.campaigns.results import Campaign

FAULTS_SHOWN = 3
"""A schedule with more faults than this is printed only with `--details`."""


@with_diagnostics
def campaign(
    spec: Annotated[
        Path | None,
        typer.Argument(
            metavar="SPEC", help="A spec, or a campaign's folder to resume. Default: the quickstart."
        ),
    ] = None,
    architectures: ArchitecturesOption = None,
    fabric: Annotated[
        FabricName | None,
        typer.Option(
            help="mininet needs root or user namespaces, and runs one experiment at a time per machine. "
            "auto means simulation, except for a plain network or programs with figures."
        ),
    ] = None,
    seed: SeedOption = None,
    seeds: Annotated[
        int | None,
        typer.Option(
            metavar="N",
            min=1,
            help="Runs per architecture and setting. Default: 100. A larger N extends a campaign's folder.",
        ),
    ] = None,
    settings: SweepOption = None,
    kill: Annotated[
        int | None,
        typer.Option(
            metavar="K",
            min=1,
            help="Replace the spec's faults with 0, 1, ... K crashes, as in compare.",
            rich_help_panel=STUDIES,
        ),
    ] = None,
    shrink: Annotated[
        int,
        typer.Option(
            metavar="N", min=0, help="Number of distinct failures to minimize.", rich_help_panel=STUDIES
        ),
    ] = 3,
    figure: Annotated[
        str | None,
        typer.Option(
            metavar="NAME",
            help="The metric in a sweep's charts: a column of summary.csv, "
            "scheduled, delivery, survivability, reachable, "
            "availability, storage_availability, safe or passed.",
            rich_help_panel=STUDIES,
        ),
    ] = None,
    workers: WorkersOption = None,
    scheduler: Annotated[
        str,
        typer.Option(
            metavar="ADDRESS", help="Run on this Dask scheduler's workers.", rich_help_panel=EXECUTION
        ),
    ] = "",
    timeout: Annotated[
        float,
        typer.Option(
            metavar="SECONDS",
            parser=parse_seconds,
            help="Time limit per simulation; exceeding it is an error.",
            rich_help_panel=EXECUTION,
        ),
    ] = 600,
    out: OutOption = None,
    as_json: JsonOption = False,
    with_report: ReportOption = True,
    show_all: DetailsOption = False,
    dilation: DilationOption = None,
) -> None:
    """Run many seeds and fault schedules, and reduce failing runs to the fewest faults.

    The exit code is 3 if a run violates a guarantee, raises an error or misses an expectation.
    After an interrupt, the same command resumes the campaign.
    """
    import topologies
    from birdhouse.cli.settings import parse_settings
    from topologies.studies.campaigns import wording

    result = topologies.campaign(
        spec,
        architectures=architectures or (),
        fabric=fabric,
        seed=seed,
        seeds=seeds,
        settings=parse_settings(with_dilation(settings, dilation)),
        kill=kill,
        shrink=shrink,
        figure=figure,
        workers=workers,
        scheduler=scheduler,
        timeout_s=timeout,
        out=out,
        say=log,
        report=with_report,
    )
    if as_json:
        print_json_result(
            {
                "folder": str(result.folder),
                "counts": result.counts,
                "cells": result.cells,
                "worst": result.worst,
                "shrunk": result.shrunk,
                "leads": result.leads,
                "answer": wording.answer(result, figure),
                "left_out": texts(wording.exclusions(result)),
            }
        )
    else:
        last_line = f"report: {result.folder / 'report.html'}" if with_report else f"results: {result.folder}"
        if show_all:
            _print_all(result, last_line, figure)
        else:
            _print_screen(result, last_line, figure)
    if result.counts["failed"]:
        raise typer.Exit(EXIT_UNMET)


def _print_screen(result: Campaign, last_line: str, figure: str | None) -> None:
    from birdhouse.cli.experiments.one_screen import one_screen
    from topologies.studies.campaigns import wording

    first_note, *other_notes = wording.notes(result)
    notes = [first_note]
    for finding in wording.findings(result):
        notes.append(f"{finding.title}. {finding.sentences[0]}")
        if len(finding.faults) <= FAULTS_SHOWN:
            notes += [fault for fault in finding.faults if fault]
        if finding.command:
            notes.append(finding.command)
    notes += other_notes
    print(one_screen(wording.cell_rows(result), notes, wording.answer(result, figure), last_line))


def _print_all(result: Campaign, last_line: str, figure: str | None) -> None:
    from birdhouse.cli.tables import console, rows_table
    from topologies.studies.campaigns import wording

    print(*wording.answer(result, figure), "", sep="\n")
    console().print(rows_table(wording.cell_rows(result)))
    print(*wording.notes(result), *wording.leads(result), sep="\n")
    console().print(rows_table(wording.worst_rows(result)))
    for finding in wording.findings(result):
        print(finding.title, *finding.sentences, *finding.faults, finding.command, sep="\n  ", end="\n\n")
    print_notes()
    print("", last_line, sep="\n")
