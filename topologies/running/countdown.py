"""Shows the time left of a sequence of emulations.

An emulation takes its duration times its dilation factor, so unlike a simulation (`progress`), it need not be
watched.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from threading import Event, Thread
from time import monotonic

from topologies.running.stage_display import LONG_S, StatusLine, roughly
from topologies.running.time_budget import TimeBudget

_TICK_S = 1.0
_MARGIN_S = 60.0
"""The worst case is named only if it is this much longer."""


@contextmanager
def countdown(
    say: Callable[[str], None], budget: TimeBudget, factor: float, *, may_repeat: bool
) -> Iterator[Callable[[], None]]:
    """Count down an attempt at the budget's current run. Call what this yields when the run's clock starts.

    A terminal shows the time on its last line. Without a terminal, long work gets a line per attempt.
    The display thread starts only with the clock, because the fabric must fork before any thread exists.
    """
    began_s = monotonic()
    ended = Event()
    line = say if isinstance(say, StatusLine) else None

    def text(left_s: float) -> str:
        most_s = budget.available_s()
        if may_repeat and most_s > left_s + _MARGIN_S:
            return f"about {roughly(left_s)} left, or up to {roughly(most_s)} if this machine falls behind"
        return f"about {roughly(left_s)} left"

    def tick() -> None:
        now_s = monotonic()
        end_s = now_s + budget.forecast_s(factor, done_s=now_s - began_s)
        while line is not None and not ended.wait(_TICK_S):
            line.status(text(end_s - monotonic()))

    def on_start() -> None:
        budget.clock_started(factor, setup_s=monotonic() - began_s)
        ticker.start()

    ticker = Thread(target=tick, daemon=True)
    forecast_s = budget.forecast_s(factor)
    if line is not None:
        line.status(text(forecast_s))
    elif began_s - budget.start_s + forecast_s > LONG_S:
        say(text(forecast_s))
    try:
        yield on_start
    finally:
        ended.set()
        if ticker.is_alive():
            ticker.join()
        if line is not None:
            line.status("")
