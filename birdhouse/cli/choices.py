"""Writes each choice of an `Ambiguous` error as a complete command."""

from __future__ import annotations

import shlex
from collections.abc import Sequence

import msgspec

from gateway.tables.ambiguity import Ambiguous, Choice
from gateway.tables.options import TableOptions


def with_commands(error: Ambiguous, arguments: Sequence[str]) -> str:
    """The error's message. `arguments` are those of the command that failed."""
    lines = [error.question]
    for choice in error.choices:
        command = shlex.join(_arguments_with_choice(choice, arguments))
        lines += [f"  # {choice.description}", f"  birdhouse {command}"]
    if any(word.partition("=")[0] == "--token" for word in arguments):
        lines.append("Add your --token, or set BIRDHOUSE_TOKEN.")
    return "\n".join(lines)


def _arguments_with_choice(choice: Choice, arguments: Sequence[str]) -> list[str]:
    """Return the command's arguments with the flags of `choice` added and `--token` removed.

    Appending a flag is enough, because it overrides an earlier one. The exception is `--columns`: its values
    accumulate, and a repeated role is an error. They are therefore merged into one flag.
    """
    new_arguments: list[str] = []
    columns: dict[str, str] = {}
    # Words after `--` are not options, so the new flags go before it.
    options_end = arguments.index("--") if "--" in arguments else len(arguments)
    words = iter(arguments[:options_end])
    for word in words:
        flag, equals, value = word.partition("=")
        if flag in ("--columns", "--token") and not equals:
            value = next(words)  # written as `--flag value`
        if flag == "--columns":
            columns |= TableOptions(columns=value).column_map()
        elif flag != "--token":  # omit the secret, because messages end up in logs
            new_arguments.append(word)
    columns |= choice.options.column_map()
    options = msgspec.structs.replace(choice.options, columns=columns or "")
    new_arguments += msgspec.structs.replace(choice, options=options).flags()
    for name, value in choice.parameters.items():
        new_arguments += ["--set", f"{name}={value}"]
    new_arguments += arguments[options_end:]
    return new_arguments
