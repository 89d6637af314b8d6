"""The error for input that has several plausible meanings. `birdhouse.cli.choices` prints it as commands."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Literal

import msgspec

from gateway.tables.options import TableOptions, flags_of
from underlay.errors import InputError


class Choice(msgspec.Struct, frozen=True):
    """One meaning, and what to add to a command or a call to select it."""

    description: str
    options: TableOptions = TableOptions()
    parameters: dict[str, str] = {}
    """The job's parameters, as given with `--set`."""
    switches: tuple[str, ...] = ()
    """Boolean arguments of the command itself, such as `keep_conflicts`."""

    def flags(self) -> list[str]:
        """The options and switches as arguments of a command."""
        return [*flags_of(self.options), *(f"--{name.replace('_', '-')}" for name in self.switches)]

    def arguments(self) -> str:
        """The choice as arguments of `birdhouse.query`.

        >>> Choice("", TableOptions(shape="events"), {"kind": "rain"}).arguments()
        "table=TableOptions(shape='events'), parameters={'kind': 'rain'}"
        """
        arguments = []
        options = [f"{name}={value!r}" for name, value in msgspec.to_builtins(self.options).items()]
        if options:
            arguments.append(f"table=TableOptions({', '.join(options)})")
        if self.parameters:
            arguments.append(f"parameters={self.parameters!r}")
        arguments += (f"{name}=True" for name in self.switches)
        return ", ".join(arguments)


class Question(msgspec.Struct, frozen=True):
    """An ambiguity in a table. Only a job that depends on the answer raises `Ambiguous`."""

    about: Literal["channel", "date", "device", "time", "time column", "value"]
    problem: str
    choices: tuple[Choice, ...]
    likely: tuple[int, ...] = ()
    """The columns that probably belong to the device, if the rows suggest only one answer."""
    is_clear: bool = False
    """Whether no other answer is plausible for these rows. Fewer rows might suggest a different answer."""
    columns: tuple[int, ...] = ()
    """The columns of values that the question concerns. Empty means all."""


class Ambiguous(InputError):
    """The user must choose what the input means."""

    def __init__(
        self, problem: str, choices: Sequence[Choice] = (), *, file: Path | str | None = None
    ) -> None:
        super().__init__(problem, file=file)
        self.choices = tuple(choices)
        # For callers that reword errors, as a spec's checks do.
        self.hint = "use " + " or ".join(shlex.join(choice.flags()) for choice in choices)

    @property
    def question(self) -> str:
        """The message without the choices."""
        return f"{super().__str__()}. Choose one:"

    def __str__(self) -> str:
        lines = [f"  {choice.description}: {choice.arguments()}" for choice in self.choices]
        return "\n".join([self.question, *lines])


def column_argument(names: Sequence[str], places: Iterable[int]) -> str:
    """Columns as `TableOptions.columns` takes them. A heading that could be misread becomes a number.

    >>> column_argument(["site", "a+b", ""], [0, 1, 2])
    'site+2+3'
    """
    words = []
    for at in places:
        heading = names[at]
        is_plain = re.fullmatch(r"[^+=,\n]+", heading) is not None
        if is_plain and names.count(heading) == 1:
            words.append(heading)
        else:
            words.append(str(at + 1))
    return "+".join(words)
