"""Error handling and help layout for all commands."""

from __future__ import annotations

import os
import re
import shutil
import sys
from collections import Counter
from contextlib import suppress
from functools import partial
from typing import Any

import typer
from typer.core import TyperCommand, TyperGroup

from birdhouse.cli import usage_hints
from birdhouse.cli.choices import with_commands
from birdhouse.cli.conversion import convert_plain_values
from birdhouse.cli.examples import suggest_copying
from birdhouse.cli.pipes import outliving_readers
from gateway.tables.ambiguity import Ambiguous
from underlay.errors import BirdhouseError, InputError
from underlay.support.packages import explaining_imports

_EXIT_INTERRUPTED = 130
_ARGUMENTS = "birdhouse.arguments"
_PLACEHOLDERS = {"int": "N", "float": "NUMBER", "str": "TEXT"}
_SHORT_LIST_MAX = 8
"""A command with more options than this lists them under several headings."""
_VERDICT_COMMANDS = ("run", "compare", "campaign", "lifetime", "question", "diff")
"""Commands whose exit code is a verdict. They run to the end even if their output pipe is closed."""


class Commands(TyperGroup):
    """Turns a user's error into one line on stderr and an exit code, without a traceback."""

    def get_command(self, ctx: Any, cmd_name: str) -> Any:
        command = super().get_command(ctx, cmd_name)
        if isinstance(command, TyperCommand):
            # At 80 columns, Rich's table of options leaves under 20 for the text and truncates words.
            command.rich_markup_mode = None
            command.context_settings["max_content_width"] = shutil.get_terminal_size().columns
            _hide_types(command.params)
            vars(command)["format_options"] = _format_options
            vars(command)["make_parser"] = _make_parser
        return command

    def resolve_command(self, ctx: Any, args: list[str]) -> Any:
        ctx.meta.setdefault(_ARGUMENTS, list(args))  # only the outermost group sees all arguments
        name = args[0]
        if name not in self.commands and not ctx.resilient_parsing:  # shell completion must not fail
            raise InputError(f"no such command {name!r}", hint=usage_hints.for_command(name, ctx))
        is_outermost = ctx.parent is None
        if is_outermost and _exit_code_is_verdict(args):
            ctx.with_resource(outliving_readers())
        return super().resolve_command(ctx, args)

    def format_help(self, ctx: Any, formatter: Any) -> None:
        _hide_types(self.get_params(ctx))
        super().format_help(ctx, formatter)

    def make_parser(self, ctx: Any) -> Any:
        convert_plain_values(self.get_params(ctx))
        return super().make_parser(ctx)

    def make_context(self, *arguments: Any, **options: Any) -> Any:
        try:
            return super().make_context(*arguments, **options)
        except typer.TyperException as error:
            raise _usage_error(error) from error

    def invoke(self, ctx: Any) -> Any:
        try:
            return self._invoke_without_traceback(ctx)
        except typer.Exit as ending:
            if ending.exit_code and ctx.parent is None:
                suggest_copying(ctx.meta.get(_ARGUMENTS, ()))
            raise

    def _invoke_without_traceback(self, ctx: Any) -> Any:
        command_name = f"`{ctx.command_path}`" if ctx.parent else "this"
        try:
            with explaining_imports(command_name):
                return super().invoke(ctx)
        except typer.TyperException as error:
            raise _usage_error(error) from error
        except BirdhouseError as error:
            print(f"birdhouse: {_message(error, ctx)}", file=sys.stderr)
            raise typer.Exit(error.exit_code) from error
        except BrokenPipeError as error:  # the reader, such as `head`, closed the pipe
            # Python flushes stdout at exit, which would fail again on the closed pipe.
            os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
            raise typer.Exit(0) from error
        except KeyboardInterrupt as error:
            with suppress(OSError):  # after SIGHUP the terminal is gone
                print("birdhouse: interrupted", file=sys.stderr)
            raise typer.Exit(_EXIT_INTERRUPTED) from error


def _exit_code_is_verdict(args: list[str]) -> bool:
    return args[0] in _VERDICT_COMMANDS or args[:2] == ["kv", "test"] or "--strict" in args


def _message(error: BirdhouseError, ctx: Any) -> str:
    if isinstance(error, Ambiguous):
        return with_commands(error, ctx.meta[_ARGUMENTS])
    return str(error)


def _make_parser(ctx: Any) -> Any:
    """A command's parser, which also reports each option that takes one value but got several.

    That is no error, because scripts override an option by repeating it.
    """
    convert_plain_values(ctx.command.get_params(ctx))
    parser = type(ctx.command).make_parser(ctx.command, ctx)
    parse = parser.parse_args

    def parse_and_report(args: list[str]) -> Any:
        values, remaining, occurrences = parse(args=args)
        for option, count in Counter(occurrences).items():
            if count > 1 and not (option.multiple or option.is_flag or option.count):
                notice = f"{option.opts[0]} is given {count} times; only the last counts"
                print(f"birdhouse: {notice}", file=sys.stderr)
        return values, remaining, occurrences

    parser.parse_args = parse_and_report
    return parser


def _format_options(ctx: Any, formatter: Any) -> None:
    """List the arguments, the everyday options, and then each `rich_help_panel`.

    Typer shows panels only in Rich's layout.
    """
    arguments: list[tuple[str, str]] = []
    panels: dict[str, list[tuple[str, str]]] = {"Options": []}
    for parameter in ctx.command.get_params(ctx):
        row = parameter.get_help_record(ctx)
        if row is None:  # hidden
            continue
        if parameter.param_type_name == "argument":
            arguments.append(row)
        else:
            panels.setdefault(parameter.rich_help_panel or "Options", []).append(row)
    options = [row for rows in panels.values() for row in rows]
    if len(options) <= _SHORT_LIST_MAX:
        panels = {"Options": options}
    for heading, rows in {"Arguments": arguments, **panels}.items():
        if rows:
            with formatter.section(heading):
                formatter.write_dl(rows)


def _hide_types(parameters: list[Any]) -> None:
    """Replace Python types in the help, such as `<list[Path]>`, with placeholders.

    Typer has no setting for this.
    """
    for parameter in parameters:
        parameter.display_type = partial(_placeholder, parameter)


def _placeholder(parameter: Any, ctx: Any) -> str:
    """What to write for a parameter without a `metavar`: its choices, or a word such as `PATH`."""
    typer_text = type(parameter).display_type(parameter, ctx)  # the class still has Typer's own method
    # Reduce `<list[Path]>` to `Path`, and `<int range>` to `int`.
    type_name: str = re.sub(r"^<(list\[)?|( range)?\]?>$", "", typer_text)
    if parameter.type_descriptor.is_choice:
        return type_name
    if parameter.param_type_name == "argument" or parameter.is_flag:
        return ""
    return _PLACEHOLDERS.get(type_name, type_name.upper())


def _usage_error(error: Any) -> Exception:
    """Print Typer's usage error on one line, like other errors."""
    text = error.message if _is_unknown_flag(error) else error.format_message()
    message = " ".join(text.split()).rstrip(".").replace("Value error, ", "")
    if message:  # empty if Typer has printed the help instead
        hint = f" ({_usage_hint(error)})" if error.ctx else ""
        print(f"birdhouse: {message[0].lower()}{message[1:]}{hint}", file=sys.stderr)
    return typer.Exit(error.exit_code)


def _usage_hint(error: Any) -> str:
    if _is_unknown_flag(error):
        return usage_hints.for_flag(error.option_name, error.ctx)
    if error.message.startswith("Got unexpected extra argument"):
        return usage_hints.for_extra_arguments(error.ctx)
    if re.search(r"a valid (integer|number|float)", error.message) and getattr(error, "param", None):
        return usage_hints.for_number(error.param, error.ctx)
    return usage_hints.for_choice(error.message) or f"see {error.ctx.command_path} --help"


def _is_unknown_flag(error: Any) -> bool:
    return type(error).__name__ == "NoSuchOption"  # Typer does not export the class
