"""The commands that create and compare runs: `run`, `compare`, `report` and `diff`."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

import topologies
from birdhouse.cli.diagnostics import print_json_result, with_diagnostics
from birdhouse.cli.options import (
    EXECUTION,
    STUDIES,
    ArchitectureOption,
    ArchitecturesOption,
    DetailsOption,
    DilationOption,
    FabricOption,
    JsonOption,
    MessagesOption,
    OptionalSpec,
    OutOption,
    PcapOption,
    ReportOption,
    SeedOption,
    SetOption,
    SpecFile,
    SweepOption,
    WorkersOption,
    command_line,
    log,
    log_once,
    with_dilation,
)
from birdhouse.cli.settings import parse_settings, single_settings
from birdhouse.cli.startup import loading
from birdhouse.cli.sudo import owned_by_caller
from underlay.errors import InputError
from underlay.support.garbage_collection import rare_collections

FigureOption = Annotated[
    str | None,
    typer.Option(
        metavar="NAME",
        help="The column of summary.csv that the table and a sweep's curves show. Without a sweep, "
        "latency_p50_s_of_KIND makes --plot draw that kind's latency. With the name of a program's figure, "
        "--plot draws its samples over time, for a sweep or a single run. With `store` or `job`, it draws "
        "that time line.",
        rich_help_panel=STUDIES,
    ),
]
PlotOption = Annotated[
    Path | None,
    typer.Option(
        metavar="FILE",
        help="Save an .svg, .png or .pdf chart of a sweep, each kind's latency, samples or time lines.",
        rich_help_panel=STUDIES,
    ),
]


@with_diagnostics
@rare_collections()
def run(
    spec: SpecFile,
    architecture: ArchitectureOption = None,
    fabric: FabricOption = None,
    seed: SeedOption = None,
    out: OutOption = None,
    settings: SetOption = None,
    pcap: PcapOption = False,
    messages: MessagesOption = False,
    as_json: JsonOption = False,
    with_report: ReportOption = True,
    show_all: DetailsOption = False,
    dilation: DilationOption = None,
) -> None:
    """Run one architecture of a spec."""
    with loading():
        from birdhouse.cli.experiments.outcome import exit_if_unmet, print_run
        from topologies.running import single_run

    result = single_run.run(
        spec,
        architecture,
        fabric=fabric,
        seed=seed,
        settings=single_settings(with_dilation(settings, dilation)),
        pcap=pcap,
        messages=messages,
        report=with_report,
        out=out,
        command=command_line(),
        say=log_once(),
    )
    if as_json:
        print_json_result({"folder": str(result.folder), **result.table()[0]})
    else:
        print_run(result, show_all=show_all)
    exit_if_unmet([result])


@with_diagnostics
def compare(
    spec: OptionalSpec = None,
    architectures: ArchitecturesOption = None,
    fabric: FabricOption = None,
    seed: SeedOption = None,
    seeds: Annotated[
        int, typer.Option(metavar="N", min=1, help="Number of seeds to run per architecture.")
    ] = 1,
    out: OutOption = None,
    settings: SweepOption = None,
    kill: Annotated[
        int | None,
        typer.Option(
            metavar="K",
            min=1,
            help="Replace the spec's faults with 0, 1, ... K simultaneous, permanent crashes, a quarter into "
            "the measurement window. Any device except sinks and storage hosts can crash. "
            "Each seed tests one set of devices: every set if --seeds allows, otherwise a weighted sample. "
            "With two or more seeds, the sample includes the hub.",
            rich_help_panel=STUDIES,
        ),
    ] = None,
    targeted: Annotated[
        bool,
        typer.Option(
            "--targeted",
            help="With --kill: crash the busiest devices, the same in every architecture.",
            rich_help_panel=STUDIES,
        ),
    ] = False,
    pcap: PcapOption = False,
    messages: MessagesOption = False,
    as_json: JsonOption = False,
    with_report: ReportOption = True,
    repeat_late: Annotated[
        bool,
        typer.Option(
            help="Repeat a run that is invalid because this machine was too slow.", rich_help_panel=EXECUTION
        ),
    ] = True,
    workers: WorkersOption = None,
    show_all: DetailsOption = False,
    dilation: DilationOption = None,
    robust: Annotated[
        bool,
        typer.Option(
            "--robust",
            help="Test whether the winner depends on an assumption that you did not set, such as "
            "frame loss or route repair time. Simulates 5 seeds per case unless --seeds is 2 or more.",
            rich_help_panel=STUDIES,
        ),
    ] = False,
    figure: FigureOption = None,
    plot: PlotOption = None,
    tune: Annotated[
        bool,
        typer.Option(
            "--tune",
            help="For each architecture, try up to 8 changes to the options that you did not "
            "set, and keep those that help. Simulates 2 seeds to choose and 3 to report, "
            "unless --seeds is 2 or more.",
            rich_help_panel=STUDIES,
        ),
    ] = False,
) -> None:
    """Run all architectures of a spec on the same network and compare them."""
    with loading():
        from birdhouse.cli.experiments.outcome import answer_of, exit_if_unmet, print_comparison
        from birdhouse.cli.experiments.robustness import print_robustness
        from birdhouse.cli.experiments.tuning import print_tuning

    comparison = topologies.compare(
        spec,
        architectures=architectures or (),
        fabric=fabric,
        seed=seed,
        seeds=seeds,
        settings=parse_settings(with_dilation(settings, dilation)),
        kill=kill,
        targeted=targeted,
        report=with_report,
        repeat_late=repeat_late,
        workers=workers,
        robust=robust,
        tune=tune,
        figure=figure,
        plot=plot,
        pcap=pcap,
        messages=messages,
        out=out,
        command=command_line(),
        say=log_once(),
    )
    robustness = comparison.robustness
    if as_json:
        document: dict[str, object] = {
            "folder": str(comparison.folder),
            "runs": comparison.table(),
            "answer": answer_of(comparison, figure),
        }
        if robustness:
            document["robustness"] = robustness
        if comparison.tuned:
            document["tuning"] = comparison.tuning
            document["tuned_runs"] = comparison.tuned.table()
        print_json_result(document)
    elif tune:
        print_tuning(comparison, show_all=show_all)
    else:
        print_comparison(comparison, show_all=show_all, figure=figure)
        if robustness:
            print_robustness(robustness)
    exit_if_unmet(comparison.runs)


@with_diagnostics
def report(
    folders: Annotated[
        list[Path],
        typer.Argument(metavar="FOLDER", help="Runs, comparisons, or one campaign or lifetime study."),
    ],
    out: Annotated[Path | None, typer.Option(help="Default: report.html in the first folder.")] = None,
    figure: FigureOption = None,
    plot: PlotOption = None,
) -> None:
    """Write a report from the folders of earlier runs, or with --plot the chart of a sweep or a run."""
    with loading():
        from birdhouse.job_progress import showing_stages
        from topologies import api
        from topologies.results import load
        from topologies.study_folders import is_campaign

    if figure and not plot:
        raise InputError("needs --plot", key="--figure", hint="add --plot chart.pdf")
    if plot:
        if len(folders) > 1:
            raise InputError("needs the folder of one run, comparison or campaign", key="--plot")
        with owned_by_caller(plot), showing_stages(log):
            result = topologies.Campaign(folders[0]) if is_campaign(folders[0]) else load(folders[0])
            result.plot(plot, figure)
        print(plot)
        if out is None:
            return
    target = out or folders[0] / "report.html"
    with owned_by_caller(target), showing_stages(log):
        written = api.report(folders, target)
    print(written)


@with_diagnostics
def diff(
    a: Annotated[Path, typer.Argument(metavar="RUN")],
    b: Annotated[Path, typer.Argument(metavar="RUN")],
    as_json: JsonOption = False,
) -> None:
    """Compare two runs, metric by metric."""
    from birdhouse.cli.tables import console, fitted
    from birdhouse.job_progress import showing_stages
    from topologies.reporting.terminal.table import difference as table_of

    with showing_stages(log):
        difference = topologies.diff(a, b)
    if as_json:
        print_json_result(difference)
    else:
        console().print(fitted(table_of(difference)))
