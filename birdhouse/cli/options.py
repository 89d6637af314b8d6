"""The arguments and options that several commands share, and their progress output."""

from __future__ import annotations

import functools
import inspect
import os
import shlex
import sys
from collections.abc import Callable
from enum import StrEnum
from pathlib import Path
from typing import Annotated

import typer

from birdhouse.status_lines import Terminal, is_terminal
from underlay.errors import InputError

EXIT_UNMET = 3

# Headings in `--help`. An option without one is an everyday option, and comes first.
CONNECTION = "Connection"
EXECUTION = "Execution"
OUTPUT = "More output options"
STUDIES = "Sweeps and crashes"
WARNINGS = "Warnings"


class FabricName(StrEnum):
    auto = "auto"
    simulation = "simulation"
    mininet = "mininet"


def _split_names(values: list[str] | None) -> list[str] | None:
    """Split values at commas. The path of an existing file stays whole."""
    names = []
    for value in values or ():
        if os.path.isfile(value):  # Path.is_file raises for very long names.
            names.append(value)
        else:
            names += [name.strip() for name in value.split(",")]
    return names or None


SpecFile = Annotated[Path, typer.Argument(metavar="SPEC", help="A TOML file; `birdhouse new` writes one.")]
OptionalSpec = Annotated[
    Path | None, typer.Argument(metavar="SPEC", help="Default: the bundled quickstart.", show_default=False)
]
FabricOption = Annotated[
    FabricName | None,
    typer.Option(
        help="mininet needs root or user namespaces; auto uses it as root if it can. "
        "Default: the spec's fabric, or auto."
    ),
]
DilationOption = Annotated[
    str | None,
    typer.Option(
        metavar="K|auto",
        help="Run Mininet K times slower than real time, to emulate larger or faster networks. "
        "Default: the spec's fabric.dilation, or auto.",
        rich_help_panel=EXECUTION,
    ),
]
SeedOption = Annotated[int | None, typer.Option(metavar="N", min=0, help="Override the spec's seed.")]
OutOption = Annotated[Path | None, typer.Option(help="New folder for the results. Default: runs/<name>-<n>.")]
BadRowsOption = Annotated[
    str | None,
    typer.Option(
        metavar="N",
        help="Refuse the input if it has more bad rows: a number, or a share such as 5%. "
        "Default: 1% of the lines, and at least 100.",
    ),
]
JsonOption = Annotated[bool, typer.Option("--json", help="Print the result as JSON.")]
PcapOption = Annotated[
    bool,
    typer.Option("--pcap", help="Capture every link's packets. Needs Mininet.", rich_help_panel=OUTPUT),
]
MessagesOption = Annotated[
    bool,
    typer.Option(
        "--messages",
        help="Record every message for `birdhouse replay`. Only Mininet needs this.",
        rich_help_panel=OUTPUT,
    ),
]
SetOption = Annotated[
    list[str] | None,
    typer.Option(
        "--set", metavar="KEY=VALUE", help="Override a spec key, such as links.radio.loss_ratio=0.05."
    ),
]
ArchitectureOption = Annotated[
    str | None,
    typer.Option(
        "--architecture",
        "-a",
        metavar="NAME",
        help="A name or a protocol's .py file. Default: the spec's first.",
    ),
]
DeviceArgument = Annotated[str, typer.Argument(metavar="DEVICE", help="A device of the running network.")]
TrustOption = Annotated[
    bool, typer.Option("--trust", help="Allow the run's protocol, jobs or Mininet script to be executed.")
]
ReportOption = Annotated[
    bool, typer.Option("--report/--no-report", help="Write report.html.", rich_help_panel=OUTPUT)
]
DetailsOption = Annotated[
    bool, typer.Option("--details", help="Print the full results instead of a summary.")
]
ArchitecturesOption = Annotated[
    list[str] | None,
    typer.Option(
        "--architecture",
        "-a",
        metavar="NAME[,NAME]...",
        callback=_split_names,
        help="A name or a protocol's .py file; repeatable. Default: the spec's list.",
    ),
]
SweepOption = Annotated[
    list[str] | None,
    typer.Option(
        "--set",
        metavar="KEY=VALUE[,VALUE]...",
        help="Override a spec key; repeatable. Several values make a sweep.",
    ),
]
WorkersOption = Annotated[
    int | None,
    typer.Option(
        metavar="N",
        min=1,
        help="Simulations to run at once. Default: one per core.",
        rich_help_panel=EXECUTION,
    ),
]


def with_flags_for(
    name: str, command: Callable[..., None], flags: list[inspect.Parameter], build: Callable[..., object]
) -> Callable[..., None]:
    """Replace a command's parameter by several flags. `build` makes its value from theirs."""

    @functools.wraps(command)
    def with_flags(**arguments: object) -> None:
        arguments[name] = build(**{flag.name: arguments.pop(flag.name) for flag in flags})
        command(**arguments)

    # Typer reads the options from a function's signature, so the wrapper gets one that has the flags.
    parameters: list[inspect.Parameter] = []
    for parameter in inspect.signature(command, eval_str=True).parameters.values():
        parameters += flags if parameter.name == name else [parameter]
    parameters = [parameter.replace(kind=parameter.KEYWORD_ONLY) for parameter in parameters]
    vars(with_flags)["__signature__"] = inspect.Signature(parameters)
    with_flags.__annotations__ = {parameter.name: parameter.annotation for parameter in parameters}
    return with_flags


def log(text: str) -> None:
    """Print progress to stderr, because stdout is for results."""
    print(f"birdhouse: {text}", file=sys.stderr, flush=True)


def log_once() -> Callable[[str], None]:
    """Return a function like `log` that prints each distinct message once, not for every seed or setting.

    On a terminal, the result is also a `topologies.running.stage_display.StatusLine`.
    """
    if is_terminal():
        return Terminal(functools.cache(log))
    return functools.cache(log)


def with_dilation(settings: list[str] | None, dilation: str | None) -> list[str]:
    """`--dilation K` is short for `--set fabric.dilation=K`."""
    all_settings = list(settings or [])
    if dilation is not None:
        all_settings.append(f"fabric.dilation={dilation}")
    return all_settings


def command_line() -> str:
    line = shlex.join(["birdhouse", *sys.argv[1:]])
    return line.encode(errors="replace").decode()  # A file's name may not be UTF-8, which JSON needs.


def argument_bytes(text: str, *, stdin: str) -> bytes:
    """The argument itself, the contents of `@FILE`, or standard input if the argument is `stdin`."""
    if text == stdin:
        return sys.stdin.buffer.read()
    if not text.startswith("@"):
        return os.fsencode(text)
    file_name = text.removeprefix("@")
    try:
        return Path(file_name).read_bytes()
    except OSError as error:
        raise InputError(f"cannot be read: {error.strerror}", file=file_name) from error
