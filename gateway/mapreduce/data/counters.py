"""User-defined counters, such as `count("no value")`.

Increments from failed records and from attempts whose output is not used are discarded.
"""

from __future__ import annotations

from contextvars import ContextVar
from typing import NamedTuple

from gateway.mapreduce.data.errors import JobFailed

# These limits make a task's counters fit in one message.
COUNTERS_MAX = 200
NAME_MAX = 100
"""The most characters in a counter's name."""


class _Misuse(NamedTuple):
    problem: str


_staged: ContextVar[dict[str | _Misuse, int] | None] = ContextVar("staged", default=None)


def count(name: str, by: int = 1) -> None:
    """Increment a counter of the running job. Does nothing outside a job."""
    staged = _staged.get()
    if staged is not None:
        staged[name] = staged.get(name, 0) + by


def report_misuse(problem: str) -> None:
    """Report a likely bug in the running job's code. It is kept or discarded like an increment."""
    staged = _staged.get()
    if staged is not None:
        misuse = _Misuse(problem)
        staged[misuse] = staged.get(misuse, 0) + 1


class Counters:
    """The counters of one attempt.

    >>> counters = Counters()
    >>> with counters:
    ...     count("seen"); counters.keep()
    ...     count("seen"); counters.discard()
    >>> counters.totals
    {'seen': 1}
    """

    def __init__(self) -> None:
        self.totals: dict[str, int] = {}
        self.misuses: dict[str, int] = {}
        self.now: dict[str | _Misuse, int] = {}
        """Increments since the last `keep` or `discard`."""

    def __enter__(self) -> Counters:
        self._token = _staged.set(self.now)
        return self

    def __exit__(self, *_: object) -> None:
        _staged.reset(self._token)

    def keep(self) -> None:
        """Add the staged increments to the totals. Raises JobFailed if a limit is exceeded."""
        if self.now:
            for name, by in self.now.items():
                if isinstance(name, _Misuse):
                    self.misuses[name.problem] = self.misuses.get(name.problem, 0) + by
                else:
                    self.totals[name] = self.totals.get(name, 0) + by
            if len(self.totals) > COUNTERS_MAX or max(map(len, self.now)) > NAME_MAX:
                raise JobFailed(
                    f"a task may have {COUNTERS_MAX} counters at most, with names of up to {NAME_MAX} "
                    "characters; to count by value, use the value as the key"
                )
            self.now.clear()

    def discard(self) -> None:
        self.now.clear()


def sum_counters(*given: dict[str, int]) -> dict[str, int]:
    """Sum counters by name, sorted by name."""
    names = sorted({name for counters in given for name in counters})
    totals: dict[str, int] = {}
    for name in names:
        totals[name] = sum(counters.get(name, 0) for counters in given)
    return totals
