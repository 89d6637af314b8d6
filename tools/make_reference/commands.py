"""The page of commands, from the help of the command line."""

import re
from collections.abc import Iterator
from inspect import cleandoc
from typing import Any

import typer

from birdhouse.cli.app import app
from birdhouse.cli.group import without_former_flags
from tools.make_reference.markdown import either, fence, link, paragraphs, table, text
from tools.make_reference.source import required

_PLACEHOLDERS = {"str": "TEXT", "list[str]": "TEXT", "int": "N", "float": "NUMBER"}


def page() -> Iterator[str]:
    root = typer.main.get_command(app)
    context = root.make_context("birdhouse", [], resilient_parsing=True)
    commands = dict(_commands("birdhouse", root))
    rows = [
        (link(f"`{name}`", name), paragraphs(cleandoc(required(command.help, name)))[0])
        for name, command in commands.items()
        if not hasattr(command, "commands")
    ]
    yield from ("# Commands", "`--help` or `-h` after any command prints its part of this page.")
    yield table(("Command", "What it does"), rows)
    for name, command in commands.items():
        yield f"{'###' if name.count(' ') > 1 else '##'} `{name}`"
        yield from paragraphs(cleandoc(required(command.help, name)))
        yield fence(re.sub("[{}]", "", " ".join([name, *command.collect_usage_pieces(context)])))
        rows_of_parameters = [_row(param, context) for param in command.params if not param.hidden]
        yield table(("Argument or option", "Meaning"), rows_of_parameters)
        yield from paragraphs(command.epilog or "")


def _commands(name: str, command: Any) -> Iterator[tuple[str, Any]]:
    yield name, command
    for word, subcommand in getattr(command, "commands", {}).items():
        if not subcommand.hidden:
            yield from _commands(f"{name} {word}", subcommand)


def _row(parameter: Any, context: Any) -> tuple[str, str]:
    """Rewrites a line of the help, such as `--seed <int>` and `The seed.  [default: 1; x>=0]`."""
    written, described = without_former_flags(parameter).get_help_record(context)
    meaning = parameter.help or ""
    notes = described.removeprefix(meaning).strip()[1:-1].split("; ")
    written, _, kind = written.removesuffix(">").partition(" <")
    if "|" in kind:
        notes.insert(0, "one of " + either([f"`{choice}`" for choice in kind.split("|")]))
    kind = kind.removesuffix(" range")
    if kind and parameter.param_type_name == "option":
        written += " " + ("CHOICE" if "|" in kind else _PLACEHOLDERS.get(kind, kind.upper()))
    return f"`{written}`", text(" ".join([meaning, *map(_sentence, filter(None, notes))]))


def _sentence(note: str) -> str:
    if note.startswith("default: "):
        return f"Default: `{note.removeprefix('default: ')}`."
    note = re.sub(r"^(\S+)<=x<=", r"from \1 to ", note).replace("x>=", "at least ").replace("x<=", "at most ")
    return f"{note[0].upper()}{note[1:]}."
