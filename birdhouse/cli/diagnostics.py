"""How commands show diagnostics: warnings on stderr, `--ignore`, `--strict` and the JSON key."""

from __future__ import annotations

import inspect
import sys
from collections.abc import Callable, Sequence
from functools import wraps
from typing import Any

import msgspec
import typer

from birdhouse.cli.options import EXIT_UNMET, WARNINGS, log
from underlay.diagnostics import Diagnostic, collecting
from underlay.wording import counted

_IGNORE = typer.Option(
    None,
    "--ignore",
    metavar="CODE",
    help="Hide diagnostics with this code; repeatable.",
    rich_help_panel=WARNINGS,
)
_STRICT = typer.Option(
    False,
    "--strict",
    help="Exit with code 3 after any warning. Results are still written.",
    rich_help_panel=WARNINGS,
)
_FLAGS = (
    inspect.Parameter("ignore", inspect.Parameter.KEYWORD_ONLY, default=_IGNORE, annotation=list[str] | None),
    inspect.Parameter("strict", inspect.Parameter.KEYWORD_ONLY, default=_STRICT, annotation=bool),
)


def with_diagnostics(command: Callable[..., None]) -> Callable[..., None]:
    """Give a command `--ignore` and `--strict`, and print each warning that it reports once."""

    @wraps(command)
    def with_flags(*, ignore: Sequence[str] | None = None, strict: bool = False, **arguments: Any) -> None:
        if ignore:
            from topologies.rules import check_codes

            check_codes(ignore, "--ignore")
        with collecting(_print_warning, ignore or ()) as collector:
            command(**arguments)
        warnings = [diagnostic for diagnostic in collector.diagnostics if diagnostic.severity == "warning"]
        if strict and warnings:
            log(f"--strict: failed with {counted(len(warnings), 'warning')}")
            raise typer.Exit(EXIT_UNMET)

    # Typer reads the options from a function's signature, so the wrapper gets one that has the flags.
    parameters = [*inspect.signature(command, eval_str=True).parameters.values(), *_FLAGS]
    vars(with_flags)["__signature__"] = inspect.Signature(parameters)
    with_flags.__annotations__ = {parameter.name: parameter.annotation for parameter in parameters}
    return with_flags


def reported() -> tuple[Diagnostic, ...]:
    """What the current command has reported so far, without the ignored codes."""
    with collecting() as collector:
        return collector.diagnostics


def print_json_result(result: object) -> None:
    """Print a dict or a struct as a JSON object, with the command's `diagnostics`."""
    from birdhouse.cli.tables import print_json

    print_json({**msgspec.to_builtins(result), "diagnostics": reported()})


def print_notes(*, already_shown: Sequence[Diagnostic] = ()) -> None:
    """Print the assumptions and notes in full, on stderr like the warnings."""
    for diagnostic in reported():
        if diagnostic.severity != "warning" and diagnostic not in already_shown:
            print(diagnostic.labelled(), file=sys.stderr)


def _print_warning(diagnostic: Diagnostic) -> None:
    if diagnostic.severity == "warning":
        print(diagnostic.labelled(), file=sys.stderr, flush=True)
