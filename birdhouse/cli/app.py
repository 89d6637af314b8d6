"""The list of commands. Each parses its arguments, calls the Python API and prints the result.

Commands import heavy libraries themselves, so that `birdhouse --help` starts quickly.
"""

from __future__ import annotations

from typing import Annotated

import typer

from birdhouse.cli import (
    calibrate,
    campaign,
    cluster,
    data,
    doctor,
    importing,
    job,
    kv,
    lifetime,
    live,
    question,
    replay,
    routes,
    runs,
    serve,
    specs,
    timeline,
    why,
)
from birdhouse.cli.diagnostics import with_diagnostics
from birdhouse.cli.group import Commands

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
app.add_typer(cluster.app, name="cluster")
app.add_typer(routes.app, name="routes")
app.add_typer(job.app, name="job")
app.add_typer(data.app, name="data")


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
app.command()(specs.new)
app.command()(specs.check)
app.command("list")(specs.list_)
app.command()(runs.run)
app.command()(runs.compare)
app.command()(question.question)
app.command()(why.why)
app.command()(replay.replay)
app.command()(campaign.campaign)
app.command()(lifetime.lifetime)
app.command()(calibrate.calibrate)
app.command("import")(importing.import_)
app.command()(serve.serve)
app.command(
    rich_help_panel=ROOT_PANEL,
    epilog="Needs root. Without root, `birdhouse run` simulates a spec "
    "and `birdhouse serve` serves real sensors.",
)(live.up)
app.command(
    rich_help_panel=ROOT_PANEL,
    epilog="Needs root. Without root, add the fault to a spec and simulate it with `birdhouse run`.",
)(with_diagnostics(live.fault))
app.command(
    "exec",
    context_settings={"ignore_unknown_options": True, "allow_interspersed_args": False},
    rich_help_panel=ROOT_PANEL,
    epilog="Needs root. Without root, use the local ports that `birdhouse up` prints.",
)(live.exec_)
app.command(
    rich_help_panel=ROOT_PANEL,
    epilog="Needs root. Without root, read the events in trace.jsonl of a simulated run.",
)(live.logs)
app.command()(runs.report)
app.command()(runs.diff)
app.command()(timeline.timeline)
app.command()(live.clean)
