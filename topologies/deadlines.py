"""Looks up the deadline of each kind of observation. Specs, manifests and summaries have `deadlines`."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

import msgspec

from topologies.formats import run_time


class Deadlines(msgspec.Struct, frozen=True):
    """The run's deadline, and those of the kinds that differ from it.

    >>> deadlines = Deadlines(60, {"alarm": 5})
    >>> deadlines.of("alarm"), deadlines.of("photograph"), deadlines.text()
    (5, 60, '60 s; alarm 5 s')
    """

    run_s: float
    by_kind_s: dict[str, float] = {}

    @staticmethod
    def of_row(row: Mapping[str, Any]) -> Deadlines:
        """The deadlines in a row of `summary.csv`. An old journal may lack them."""
        prefix = "deadline_s_of_"
        by_kind_s = {
            name.removeprefix(prefix): row[name] for name in row if name.startswith(prefix) and row[name]
        }
        return Deadlines(row.get("deadline_s") or 0.0, by_kind_s)

    def of(self, kind: str) -> float:
        return self.by_kind_s.get(kind, self.run_s)

    @property
    def shortest_s(self) -> float:
        return min([self.run_s, *self.by_kind_s.values()])

    @property
    def longest_s(self) -> float:
        return max([self.run_s, *self.by_kind_s.values()])

    def text(self, write: Callable[[float], str] = run_time, *, in_sentence: bool = False) -> str:
        own = [f"{kind} {write(deadline_s)}" for kind, deadline_s in sorted(self.by_kind_s.items())]
        if in_sentence and own:
            return f"{write(self.run_s)} ({', '.join(own)})"
        return "; ".join([write(self.run_s), *own])
