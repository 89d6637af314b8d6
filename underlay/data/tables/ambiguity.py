"""The error for input that has several plausible meanings. `birdhouse.cli.choices` prints it as commands."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import msgspec

from underlay.data.tables.options import TableOptions
from underlay.errors import InputError


class Choice(msgspec.Struct, frozen=True):
    """One meaning, and what to add to a command or a call to select it."""

    description: str
    options: TableOptions = TableOptions()
    parameters: dict[str, str] = {}
    """Those of the job, as given with `--set`."""

    def arguments(self) -> str:
        """The choice as keyword arguments.

        >>> Choice("", TableOptions(shape="events"), {"kind": "rain"}).arguments()
        "table=TableOptions(shape='events'), kind='rain'"
        """
        arguments = _keywords(self.parameters)
        if self.options != TableOptions():
            arguments.insert(
                0, f"table=TableOptions({', '.join(_keywords(msgspec.to_builtins(self.options)))})"
            )
        return ", ".join(arguments)


class Ambiguous(InputError):
    """The user must choose what the input means."""

    def __init__(
        self, problem: str, choices: Sequence[Choice] = (), *, file: Path | str | None = None
    ) -> None:
        super().__init__(problem, file=file)
        self.choices = tuple(choices)

    @property
    def question(self) -> str:
        """The message without the choices."""
        return f"{super().__str__()}. Choose one:"

    def __str__(self) -> str:
        lines = [f"  {choice.description}: {choice.arguments()}" for choice in self.choices]
        return "\n".join([self.question, *lines])


def _keywords(values: dict[str, str]) -> list[str]:
    return [
        f"{name}={value!r}" if name.isidentifier() else f"**{{{name!r}: {value!r}}}"
        for name, value in values.items()
    ]
