"""The top-level commands. Each parses its arguments, calls the Python API and prints the result.

Commands import heavy libraries themselves, so that `birdhouse --help` starts quickly.
"""

from __future__ import annotations

import shlex
import sys
from contextlib import nullcontext
from enum import StrEnum
from pathlib import Path
from typing import Annotated

import typer

import topologies
from birdhouse.cli import (
    campaign,
    data,
    doctor,
    job,
    kv,
    lifetime,
    live,
    question,
    replay,
    routes,
    timeline,
    why,
)
from birdhouse.cli.group import Commands
from birdhouse.cli.live import RunOption
from birdhouse.cli.options import (
    AllOption,
    ArchitectureOption,
    ArchitecturesOption,
    DilationOption,
    FabricOption,
    JsonOption,
    NodeArgument,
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
from birdhouse.cli.settings import parse_ports, parse_settings, single_settings
from birdhouse.cli.startup import loading
from birdhouse.cli.sudo import give_to_caller, owned_by_caller
from birdhouse.cli.tokens import TokenFileOption, TokenOption, read_token

ROOT_PANEL = "Commands that need root (sudo)"

app = typer.Typer(
    name="birdhouse",
    cls=Commands,
    help="Compare edge networks of IoT devices: star, caching and gossip, under failures, on emulated links.",
    no_args_is_help=True,
    epilog="Only Mininet needs root. Without root, run and compare use the simulation.",
    pretty_exceptions_enable=False,
    context_settings={"help_option_names": ["-h", "--help"]},
)
app.add_typer(kv.app, name="kv")
app.add_typer(routes.app, name="routes")
app.add_typer(job.app, name="job")
app.add_typer(data.app, name="data")


class Topic(StrEnum):
    architectures = "architectures"
    profiles = "profiles"
    shapes = "shapes"
    devices = "devices"
    disks = "disks"
    faults = "faults"
    examples = "examples"


def _print_version(requested: bool) -> None:
    if requested:
        from importlib.metadata import version

        print(f"birdhouse {version('birdhouse')}")
        raise typer.Exit


@app.callback()
def _global_options(
    version: Annotated[
        bool,
        typer.Option("--version", callback=_print_version, is_eager=True, help="Show the version and exit."),
    ] = False,
) -> None:
    pass


app.command()(doctor.doctor)


_NEW_SPEC = Path("experiment.toml")


@app.command()
def new(
    path: Annotated[
        Path, typer.Argument(metavar="FILE", help="For a protocol, the default is mine.py.")
    ] = _NEW_SPEC,
    protocol: Annotated[
        bool, typer.Option("--protocol", help="Write a working protocol in Python instead.")
    ] = False,
) -> None:
    """Write a commented spec, or a protocol, to start from."""
    written = topologies.new("mine" if protocol and path == _NEW_SPEC else path, protocol=protocol)
    give_to_caller(written)
    print(f"wrote {written}")
    if written.suffix == ".py":
        print(f"try: birdhouse compare --fabric simulation -a {shlex.quote(str(written))} -a star -a gossip")


@app.command()
def check(
    spec: SpecFile,
    settings: SetOption = None,
    as_json: JsonOption = False,
    plot: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Draw the network in an .svg, .png or .pdf file.")
    ] = None,
    architectures: ArchitecturesOption = None,
    no_exec: Annotated[
        bool,
        typer.Option("--no-exec", help="Execute none of the spec's Python, and list what stays unchecked."),
    ] = False,
) -> None:
    """Validate a spec, describe and draw its network, and warn about overloaded links."""
    with loading():
        from birdhouse.cli.tables import check_table, console, print_json
        from topologies.checks.checking import check_spec
        from topologies.reporting.terminal.network_text import network_text

    with owned_by_caller(plot) if plot else nullcontext():
        checked, topology = check_spec(
            spec, single_settings(settings or []), plot, architectures or (), execute=not no_exec, say=log
        )
    if as_json:
        print_json(checked)
        return
    screen = console()
    screen.print(check_table(checked))
    if plot:
        print(f"plot: {plot}")
    elif topology is not None:
        drawing = network_text(topology, screen.width, ascii_only=screen.options.ascii_only)
        screen.print(drawing or "The network is too large to draw here: use --plot net.svg.")
    for warning in checked.warnings:
        print(f"warning: {warning}")


@app.command("list")
def list_(what: Annotated[Topic, typer.Argument()], as_json: JsonOption = False) -> None:
    """List the names that a spec can use, or the bundled examples."""
    from birdhouse.cli.catalogue import TOPICS
    from birdhouse.cli.tables import console, print_json, rows_table

    rows = TOPICS[what.value]()
    if as_json:
        print_json(rows)
    elif what is Topic.examples:
        for row in rows:
            print(f"{row['name']}: {row['about']}\n  {row['command']}")
    else:
        console().print(rows_table(rows))


@app.command()
def run(
    spec: SpecFile,
    architecture: ArchitectureOption = None,
    fabric: FabricOption = None,
    seed: SeedOption = None,
    out: OutOption = None,
    settings: SetOption = None,
    pcap: PcapOption = False,
    messages: replay.MessagesOption = False,
    as_json: JsonOption = False,
    with_report: ReportOption = True,
    show_all: AllOption = False,
    dilation: DilationOption = None,
) -> None:
    """Run one architecture of a spec."""
    with loading():
        from birdhouse.cli.expectations import exit_if_unmet
        from birdhouse.cli.outcome import print_run
        from birdhouse.cli.tables import print_json

    result = topologies.run(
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
        print_json({"folder": str(result.folder), **result.table()[0]})
    else:
        print_run(result, show_all=show_all)
    exit_if_unmet([result])


@app.command()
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
            help="Replace the spec's faults with 0, 1, ... K crashes; the column k = 2 shows exactly two. "
            "Any device can crash, the hub too, except sinks and storage hosts. They crash together "
            "a quarter into the counted time and stay down. Each seed tries one set of devices: "
            "all sets if --seeds allows, else a weighted sample. From two seeds on, it includes the hub.",
        ),
    ] = None,
    targeted: Annotated[
        bool,
        typer.Option(
            "--targeted", help="With --kill: crash the busiest devices, the same in every architecture."
        ),
    ] = False,
    pcap: PcapOption = False,
    messages: replay.MessagesOption = False,
    as_json: JsonOption = False,
    with_report: ReportOption = True,
    repeat_late: Annotated[
        bool, typer.Option(help="Repeat a run that is invalid because this machine was too slow.")
    ] = True,
    workers: WorkersOption = None,
    show_all: AllOption = False,
    dilation: DilationOption = None,
) -> None:
    """Run all architectures of a spec on the same network and compare them."""
    with loading():
        from birdhouse.cli.expectations import exit_if_unmet
        from birdhouse.cli.outcome import answer_of, print_comparison
        from birdhouse.cli.tables import print_json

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
        pcap=pcap,
        messages=messages,
        out=out,
        command=command_line(),
        say=log_once(),
    )
    if as_json:
        print_json(
            {"folder": str(comparison.folder), "runs": comparison.table(), "answer": answer_of(comparison)}
        )
    else:
        print_comparison(comparison, show_all=show_all)
    exit_if_unmet(comparison.runs)


app.command()(question.question)
app.command()(why.why)
app.command()(replay.replay)
app.command()(campaign.campaign)
app.command()(lifetime.lifetime)


@app.command(
    rich_help_panel=ROOT_PANEL,
    epilog="Needs root. Without root, `birdhouse run` simulates a spec "
    "and `birdhouse kv serve` serves a store.",
)
def up(
    spec: OptionalSpec = None,
    architecture: ArchitectureOption = None,
    seed: SeedOption = None,
    settings: SetOption = None,
    cli: Annotated[bool, typer.Option("--cli", help="Open Mininet's command line.")] = False,
    port: Annotated[
        list[str] | None,
        typer.Option("--port", metavar="NAME=PORT", help="Port on 127.0.0.1, such as http=9000; repeatable."),
    ] = None,
    token: TokenOption = "",
    token_file: TokenFileOption = None,
    as_json: JsonOption = False,
    keep: Annotated[
        Path | None,
        typer.Option(metavar="FOLDER", help="Keep the stored data in this folder, and resume from it."),
    ] = None,
    dilation: DilationOption = None,
) -> None:
    """Start a spec's network on Mininet and serve it on local ports until Ctrl-C."""

    topologies.up(
        spec,
        architecture,
        seed=seed,
        settings=single_settings(with_dilation(settings, dilation)),
        cli=cli,
        ports=parse_ports(port or []),
        token=read_token(token, token_file),
        keep=keep,
        ready=lambda endpoints: live.print_endpoints(endpoints, as_json),
        say=log,
    )


app.command(
    rich_help_panel=ROOT_PANEL,
    epilog="Needs root. Without root, add the fault to a spec and simulate it with `birdhouse run`.",
)(live.fault)


@app.command(
    "exec",
    context_settings={"ignore_unknown_options": True, "allow_interspersed_args": False},
    rich_help_panel=ROOT_PANEL,
    epilog="Needs root. Without root, use the local ports that `birdhouse up` prints.",
)
def exec_(
    node: NodeArgument,
    command: Annotated[list[str], typer.Argument(metavar="COMMAND")],
    in_run: RunOption = None,
) -> None:
    """Run a command inside a device of the running network."""
    from topologies.running.live import execute

    command = command[command[0] == "--" :]  # Typer passes the separator through
    raise typer.Exit(execute(node, command, in_run))


@app.command(
    rich_help_panel=ROOT_PANEL,
    epilog="Needs root. Without root, read the events in trace.jsonl of a simulated run.",
)
def logs(node: NodeArgument, in_run: RunOption = None) -> None:
    """Print the output of a device's processes in the running network."""
    from topologies.running.live import log_files

    for path in log_files(node, in_run):
        print(f"==> {path.name} <==")
        sys.stdout.write(path.read_text(encoding="utf-8", errors="replace"))


@app.command()
def report(
    folders: Annotated[
        list[Path],
        typer.Argument(metavar="DIR", help="Runs, comparisons, or one campaign or lifetime study."),
    ],
    out: Annotated[Path | None, typer.Option(help="Default: report.html in the first folder.")] = None,
) -> None:
    """Write a report from the folders of earlier runs."""
    with loading():
        from topologies import api

    target = out or folders[0] / "report.html"
    with owned_by_caller(target):
        print(api.report(folders, target))


@app.command()
def diff(
    a: Annotated[Path, typer.Argument(metavar="RUN")],
    b: Annotated[Path, typer.Argument(metavar="RUN")],
    as_json: JsonOption = False,
) -> None:
    """Compare two runs, metric by metric."""
    from birdhouse.cli.tables import console, fitted, print_json
    from topologies.reporting.terminal.table import difference as table_of

    found = topologies.diff(a, b)
    if as_json:
        print_json(found)
    else:
        console().print(fitted(table_of(found)))


app.command()(timeline.timeline)
app.command()(live.clean)
