"""Shows the stage that long work has announced (`underlay.support.stages`), and estimates the rest of it."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from contextvars import copy_context
from threading import Event, Lock, Thread
from time import monotonic
from typing import Protocol, runtime_checkable

from topologies.formats import seconds
from underlay.support.stages import Stage, listening

LONG_S = 10.0
"""Work that takes longer than this shows its progress."""
PLAIN_INTERVAL_S = 30.0
"""Without a terminal, lines are at least this far apart. They get rarer as the work goes on."""
_REDRAW_S = 0.25
_ESTIMATE_AFTER_S = 1.0
_COUNTED_MAX = 10_000
"""A stage with more steps, such as the bytes of a file, is shown in per cent."""


@runtime_checkable
class StatusLine(Protocol):
    """A receiver of messages that can also rewrite one line, as on a terminal."""

    def __call__(self, text: str, /) -> None:
        """Print a message."""

    def status(self, text: str) -> None:
        """Replace the line. An empty text removes it."""


class StageDisplay:
    """Shows the latest stage after `quiet_s`. A thread does that, so one long step cannot keep it silent.

    With `rewrites`, `show` replaces one line, and an empty text removes it. Otherwise it gets rare messages.
    """

    def __init__(self, show: Callable[[str], None], *, rewrites: bool, quiet_s: float = LONG_S) -> None:
        self._show = show
        self._rewrites = rewrites
        self._start_s = monotonic()
        self._due_s = self._start_s + quiet_s
        self._owes_estimate = False
        """Whether the last message had no estimate. The next one then does not wait for its time."""
        self._stage = Stage("starting")
        self._began: dict[tuple[str, int], tuple[float, int]] = {}
        """By name and total, the time and count of a stage's first step. Those of workers can alternate."""
        self._ended = Event()
        self._starting = Lock()
        # The context tells a notebook's kernel to which cell the thread's output belongs.
        self._thread = Thread(target=copy_context().run, args=[self._keep_refreshing], daemon=True)

    def update(self, stage: Stage | None) -> None:
        """A `Listener`. The first stage starts the thread, so the caller can fork safely until then."""
        if stage is None:
            self.close()
            return
        key = stage.name, stage.total
        if not stage.done or key not in self._began:
            self._began[key] = monotonic(), stage.done
        self._stage = stage
        # A forked worker may call this too, so it must take no lock once the thread exists.
        if self._thread.ident is None:
            with self._starting:
                if self._thread.ident is None:
                    self._thread.start()

    def postpone(self) -> None:
        """Stay silent for a while, because the caller shows the progress itself."""
        self._owes_estimate = False
        self._due_s = max(self._due_s, monotonic() + LONG_S)

    def close(self) -> None:
        self._ended.set()
        if self._thread.is_alive():
            self._thread.join()
        if self._rewrites:
            self._show("")

    def refresh(self) -> None:
        now_s = monotonic()
        stage = self._stage
        left_s = self._left_s(stage, now_s)
        if now_s < self._due_s and not (self._owes_estimate and left_s):
            return
        spent_s = now_s - self._start_s
        if not self._rewrites:
            self._due_s = now_s + max(PLAIN_INTERVAL_S, spent_s / 5)
            self._owes_estimate = not left_s
        estimate = f", about {roughly(left_s)} left" if left_s else ""
        self._show(f"{_describe(stage)}{estimate} ({spent_s:.0f} s)")

    def _keep_refreshing(self) -> None:
        while not self._ended.wait(_REDRAW_S):
            self.refresh()

    def _left_s(self, stage: Stage, now_s: float) -> float | None:
        began_s, done_then = self._began[stage.name, stage.total]
        if not done_then < stage.done < stage.total or now_s - began_s < _ESTIMATE_AFTER_S:
            return None
        return (stage.total - stage.done) * (now_s - began_s) / (stage.done - done_then)


@contextmanager
def showing_planning(say: Callable[[str], None]) -> Iterator[None]:
    """Show the stages of building experiments, such as reading a sensor's file.

    It waits only half of `LONG_S`, because more work follows. Its thread ends before workers are forked.
    """
    line = say if isinstance(say, StatusLine) else None
    display = StageDisplay(line.status if line else say, rewrites=bool(line), quiet_s=LONG_S / 2)
    with closing(display), listening(display.update):
        yield


def _describe(stage: Stage) -> str:
    name, done, total = stage
    if total <= 1:
        return name
    steps = f"{done:,} of {total:,}" if total <= _COUNTED_MAX else f"{100 * done // total} %"
    return f"{name}, {steps} done"


def roughly(time_s: float) -> str:
    """Format a duration with at most two digits, because a forecast is not more precise."""
    if 100 <= time_s < 600:
        return f"{time_s / 60:.0f} min"
    return seconds(max(round(time_s), 1))
