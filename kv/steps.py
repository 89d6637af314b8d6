"""Splits long computations over several handlers.

Handlers cannot read a processor clock, so they count *work*. One unit is about 2 microseconds: one small
record in memory, or `WORK_BYTES` of a large one. A long computation is a generator that yields the work
done since its last yield. Other handlers may run at each yield.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Generator
from typing import TypeVar, cast

from underlay.node import Context, Timer

T = TypeVar("T")
Steps = Generator[int, None, T]

STEP_WORK = 1000
"""A handler stops at the first yield after this much work."""
WORK_BYTES = 1024
STARTED_MAX = 32
"""Behind this many long tasks, a new one waits its turn. A started task may hold a few megabytes."""


def finish(steps: Steps[T]) -> T:
    """Run all steps now."""
    try:
        while True:
            next(steps)
    except StopIteration as stop:
        return cast("T", stop.value)


class Tasks:
    """Runs a node's computations. The node calls `renew` in each handler, and `resume` when `timer` fires.

    New tasks go first, because most are short. Long ones run one at a time, which bounds their memory.
    """

    def __init__(self, timer: Timer) -> None:
        self.timer = timer
        self._new: deque[Steps[None]] = deque()
        self._long: deque[Steps[None]] = deque()
        self._left = STEP_WORK
        self._due = False

    def __len__(self) -> int:
        return len(self._new) + len(self._long)

    def renew(self) -> None:
        self._left = STEP_WORK

    def start(self, ctx: Context, task: Steps[None]) -> None:
        """Run as much of the task as this handler has time for, and the rest later."""
        if self._left <= 0:
            self._new.append(task)
        elif len(self._long) < STARTED_MAX and self._run(task):
            return
        else:
            self._long.append(task)
        self._schedule(ctx)

    def resume(self, ctx: Context) -> None:
        self._due = False
        while self._new and self._left > 0:
            self.start(ctx, self._new.popleft())
        while self._long and self._left > 0 and self._run(self._long[0]):
            self._long.popleft()
        if self:
            self._schedule(ctx)

    def cancel_all(self) -> None:
        self._new.clear()
        self._long.clear()

    def _run(self, task: Steps[None]) -> bool:
        """Return whether the task has ended."""
        for work in task:
            self._left -= work
            if self._left <= 0:
                return False
        return True

    def _schedule(self, ctx: Context) -> None:
        if not self._due:
            self._due = True
            ctx.set_timer(self.timer, 0.0)
