"""The values that a user's reducer or combiner gets. They are streamed, since they may not fit in memory."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain
from typing import Any

from gateway.mapreduce.data.counters import report_misuse


class Values:
    """An iterator that reports being used like a list. A second pass would otherwise be silently empty."""

    __slots__ = ("_ended", "_iterator")

    def __init__(self, values: Iterator[Any]) -> None:
        self._ended: list[bool] = []
        self._iterator = chain(values, _end(self._ended))

    def __iter__(self) -> Iterator[Any]:
        if self._ended:
            report_misuse("`values` was empty on a second pass; begin with values = list(values)")
        return self._iterator

    def __next__(self) -> Any:
        return next(self._iterator)

    def __bool__(self) -> bool:
        return True

    def __len__(self) -> int:
        raise TypeError("`values` is an iterator, which has no len(); begin with values = list(values)")


def _end(ended: list[bool]) -> Iterator[Any]:
    """An empty iterator that notes in `ended` that it was reached."""
    ended.append(True)
    yield from ()
