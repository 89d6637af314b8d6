"""Errors that are shown to users. Any other exception is a bug and produces a traceback."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from pathlib import Path
from typing import ParamSpec

from underlay.similar_names import similar_names
from underlay.wording import abridged_list

_NAMES_SHOWN = 40
_ERRORS_SHOWN = 50
_P = ParamSpec("_P")


class BirdhouseError(Exception):
    """Base class. The command line prints the message on stderr and exits with `exit_code`."""

    exit_code = 1


class InputError(BirdhouseError):
    """Invalid input. The message has the form `file: key: problem (hint)`.

    `further` has the other errors of the same input. Each adds a line to the message.
    """

    exit_code = 2

    def __init__(
        self,
        problem: str,
        *,
        file: Path | str | None = None,
        key: str | None = None,
        hint: str | None = None,
        further: Iterable[InputError] = (),
    ) -> None:
        self.problem = problem
        self.file = str(file) if file is not None else None
        self.key = key
        self.hint = hint
        self.further = tuple(further)
        text = ": ".join(part for part in (self.file, key, problem) if part)
        if hint:
            text += f" ({hint})"
        lines = [text, *map(str, self.further)]
        if len(lines) > _ERRORS_SHOWN:
            omitted = len(lines) - _ERRORS_SHOWN
            lines = [*lines[:_ERRORS_SHOWN], f"and {omitted:,} more"]
        super().__init__("\n".join(lines))

    @property
    def errors(self) -> tuple[InputError, ...]:
        """This error and the further ones, each on its own."""
        if not self.further:
            return (self,)
        return (InputError(self.problem, file=self.file, key=self.key, hint=self.hint), *self.further)


class ErrorList(list[InputError]):
    """Collects the errors of independent checks, so that the user sees them together."""

    def check(self, rule: Callable[_P, object], *arguments: _P.args, **options: _P.kwargs) -> None:
        """Call `rule`, and keep the errors that it raises."""
        try:
            rule(*arguments, **options)
        except InputError as error:
            self.extend(error.errors)

    def combined(self) -> InputError:
        """Combine the errors into one, without duplicates. The list must not be empty."""
        distinct: dict[tuple[str | None, str], InputError] = {}
        for error in self:
            distinct.setdefault((error.key, error.problem), error)
        first, *further = distinct.values()
        if not further:
            return first
        return InputError(first.problem, file=first.file, key=first.key, hint=first.hint, further=further)

    def raise_if_any(self) -> None:
        if self:
            raise self.combined()


class Unavailable(InputError):
    """This machine lacks a requirement, such as root, Mininet or netem. The hint gives the remedy."""


class RunFailed(BirdhouseError):
    """A run failed, for example because a process died or the disk is full."""


class StoreFailed(BirdhouseError):
    """The command was refused or timed out. It had no effect, unless this is an `OutcomeUnknown`."""


def nearest(word: str, known: Iterable[str]) -> str | None:
    """The known word most similar to `word`, or None if none is close.

    >>> nearest("losss_ratio", ["loss_ratio", "rate_kbps"])
    'loss_ratio'
    """
    matches = similar_names(word, sorted(set(known)))
    return matches[0] if matches else None


def suggestion(word: str, known: Iterable[str], otherwise: str | None = None) -> str:
    """The hint for an unknown word: the similar names, else `otherwise`, else a list of the known words.

    >>> suggestion("hbu", ["hub", "sink"]), suggestion("x", ["hub", "sink"])
    ("did you mean 'hub'?", 'choose one of hub, sink')
    """
    names = list(dict.fromkeys(known))
    matches = similar_names(word, names)
    if matches:
        return did_you_mean(matches)
    if otherwise:
        return otherwise
    if not names:
        return "there is none"
    return f"choose one of {abridged_list(names, _NAMES_SHOWN)}"


def did_you_mean(names: Iterable[str]) -> str:
    return f"did you mean {' or '.join(map(repr, names))}?"


def unknown(
    what: str, name: str, known: Iterable[str], key: str | None = None, *, file: Path | str | None = None
) -> InputError:
    """The error for an unknown name, such as that of a device or a column."""
    return InputError(f"there is no {what} {name!r}", file=file, key=key, hint=suggestion(name, known))


class FaultWarning(RuntimeWarning):
    """A fault on a live network had no effect, or did not reach one of the user's processes."""
