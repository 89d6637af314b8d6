"""Skipping Pydantic changes no value and no error."""

import os
from pathlib import Path

import typer
from typer.main import get_command

from birdhouse.cli.commands import build_app
from birdhouse.cli.conversion import convert_plain_values

WORDS = [
    "",
    "-",
    "0",
    "7",
    "-1",
    "1e9",
    " 2 ",
    "3h",
    "csv",
    "true",
    "a//b/",
    "é\udcff",
    ".",
    "file",
    "locked",
]


def parameters_of(command):
    yield from command.params
    for member in getattr(command, "commands", {}).values():
        yield from parameters_of(member)


def outcome(parameter, value, context):
    try:
        return repr(parameter.get_runtime_param().coerce(value, param=parameter, ctx=context))
    except typer.TyperException as error:
        return error.format_message()


def test_every_parameter_converts_as_typer_does(tmp_path, monkeypatch):
    """It also fails for a new kind of declaration that `conversion` ignores, such as `exists=True`."""
    monkeypatch.chdir(tmp_path)
    Path("file").touch()
    Path("locked").touch()
    monkeypatch.setattr(
        os, "access", lambda path, _: path in (Path(), Path("file"))
    )  # root can read any file
    command = get_command(build_app())
    context = typer.Context(command)
    errors = set()
    for parameter in parameters_of(command):
        values = [None, parameter.default]
        values += [[], *([word, "file"] for word in WORDS)] if parameter.type_descriptor.is_list else WORDS
        expected = [outcome(parameter, value, context) for value in values]
        convert_plain_values([parameter])
        assert [outcome(parameter, value, context) for value in values] == expected, parameter.name
        errors.update(text for text in expected if text.startswith("Invalid"))
    assert any("'locked' is not readable" in error for error in errors)
