"""The list of commands. Each parses its arguments, calls the Python API and prints the result.

Only the module of the command that runs is imported. `birdhouse --help` imports them all, so a command
imports heavy libraries inside its function.
"""

from __future__ import annotations

from collections.abc import Sequence
from pkgutil import resolve_name
from typing import Annotated, Any

import typer

from birdhouse.cli.group import Commands

_SECTIONS = {
    "Compare topologies": {
        "new": "experiments.specs:new",
        "check": "experiments.specs:check",
        "list": "experiments.specs:list_",
        "run": "experiments.runs:run",
        "compare": "experiments.runs:compare",
        "report": "experiments.runs:report",
        "diff": "experiments.runs:diff",
        "question": "experiments.question:question",
        "calibrate": "experiments.calibrate:calibrate",
    },
    "Emulate failures": {
        "up": "experiments.live:up",
        "fault": "experiments.live:fault_command",
        "exec": "experiments.live:exec_",
        "logs": "experiments.live:logs",
        "why": "experiments.why:why",
        "replay": "experiments.replay:replay",
        "timeline": "experiments.timeline:timeline",
        "campaign": "experiments.campaign:campaign",
        "lifetime": "experiments.lifetime:lifetime",
    },
    "Aggregate sensor data": {
        "serve": "service.serve:serve",
        "device": "service.device:app",
        "send": "service.send:send",
        "import": "service.importing:import_",
        "imports": "service.importing:app",
        "export": "service.stored_data:export",
        "delete": "service.stored_data:delete",
        "data": "analysis.data:app",
        "job": "analysis.job:app",
        "routes": "service.routes:app",
        "cluster": "service.cluster:app",
        "kv": "store.kv:app",
    },
    "This machine": {
        "doctor": "doctor:doctor",
        "clean": "experiments.live:clean",
    },
}
"""By heading of the help and by name, each command's function or group of subcommands in this package."""

_NEEDS_NETWORK = "Needs a network of `birdhouse up`. Use sudo if it was started with sudo."
_SETTINGS: dict[str, dict[str, Any]] = {
    "up": {
        "epilog": "Needs root or user namespaces; `birdhouse doctor` checks. Without them, "
        "`birdhouse run` simulates a spec and `birdhouse serve` serves real sensors."
    },
    "fault": {"epilog": _NEEDS_NETWORK},
    "exec": {
        "epilog": _NEEDS_NETWORK,
        "context_settings": {"ignore_unknown_options": True, "allow_interspersed_args": False},
    },
    "logs": {"epilog": _NEEDS_NETWORK},
    # `--at` declares its released default, an empty string. A repeatable option needs that as an empty list.
    "send": {"context_settings": {"default_map": {"at": []}}},
}
"""Further arguments of `Typer.command`."""


def build_app(arguments: Sequence[str] = ()) -> typer.Typer:
    """Build the command line with only the command that the first argument names, or else with all."""
    app = typer.Typer(
        name="birdhouse",
        cls=Commands,
        callback=_global_options,
        help="A workbench for IoT edge networks: compare topologies, emulate failures and aggregate "
        "sensor data.",
        no_args_is_help=True,
        epilog="Mininet needs root or user namespaces. Without root, run and compare simulate by default.",
        pretty_exceptions_enable=False,
        context_settings={"help_option_names": ["-h", "--help"]},
    )
    headings = {name: heading for heading, commands in _SECTIONS.items() for name in commands}
    if arguments and arguments[0] in headings:
        headings = {arguments[0]: headings[arguments[0]]}
    for name, heading in headings.items():
        command = resolve_name(f"birdhouse.cli.{_SECTIONS[heading][name]}")
        if isinstance(command, typer.Typer):
            app.add_typer(command, name=name, rich_help_panel=heading)
        else:
            app.command(name, rich_help_panel=heading, **_SETTINGS.get(name, {}))(command)
    return app


def _print_version(requested: bool) -> None:
    if requested:
        from importlib.metadata import version

        print(f"birdhouse {version('birdhouse')}")
        raise typer.Exit


def _global_options(
    version: Annotated[
        bool,
        typer.Option("--version", callback=_print_version, is_eager=True, help="Show the version and exit."),
    ] = False,
) -> None:
    pass
