"""Lets long work announce the stage that it has reached, without knowing how or whether that is shown."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import NamedTuple, TypeVar

T = TypeVar("T")


class Stage(NamedTuple):
    name: str
    done: int = 0
    total: int = 0
    """0 if the steps are not counted."""


Listener = Callable[[Stage | None], None]
"""None means that something else needs the terminal for the rest of the work, such as a debugger."""

_listener: ContextVar[Listener] = ContextVar("listener", default=lambda _: None)


def listener() -> Listener:
    """The current listener. Other threads can call it too."""
    return _listener.get()


def announce(name: str, done: int = 0, total: int = 0) -> None:
    listener()(Stage(name, done, total))


def in_stage(name: str, results: Iterable[T], total: int) -> Iterator[T]:
    """Pass on the results of a stage's steps, and announce each."""
    announce(name, 0, total)
    for done, result in enumerate(results, start=1):
        announce(name, done, total)
        yield result


@contextmanager
def listening(on_stage: Listener) -> Iterator[None]:
    token = _listener.set(on_stage)
    try:
        yield
    finally:
        _listener.reset(token)
