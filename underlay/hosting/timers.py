"""The timers of one device, in a heap behind one timerfd.

Moved and cancelled timers are deleted lazily. The heap is swept when half of it is stale, because most timers
are cancelled timeouts and would slow down garbage collection.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Hashable
from heapq import heapify, heappop, heappush
from typing import Any

from underlay.kernel.dilation import monotonic
from underlay.kernel.system import LINUX

_NEVER_S = 1e9
_TICK_S = 0.001
_SLACK_RATIO = 0.02
"""The slack is at most this share of the time until a timer is due, so short timers stay precise."""
_SWEPT_MIN = 256
"""Smaller heaps are not swept."""


def _alarm(loop: asyncio.AbstractEventLoop, ring: Callable[[], None]) -> Callable[[float], None]:
    """Return a function that sets or moves the time at which `ring` is called."""
    if LINUX:  # The loop's own timers count whole milliseconds, so they are 0.5 ms late on average.
        from underlay.kernel.timerfd import Timer

        timer = Timer()
        loop.add_reader(timer.fd, ring)
        return timer.set
    pending: list[asyncio.TimerHandle] = []

    def move(at_s: float) -> None:
        if pending:
            pending.pop().cancel()
        if at_s < _NEVER_S:
            pending.append(loop.call_later(max(_TICK_S, at_s - monotonic()), ring))

    return move


class Timers:
    """A due timer calls `announce(*arguments, token)`. It can be moved or cancelled until `take`.

    Firing has two steps, because a due timer is only queued for the next turn. A handler that runs before it
    in that turn may still cancel it, such as the reply for which it is the timeout. Each `set` therefore
    makes a new token, and `take` accepts only the current one.

    A timer may fire up to `slack_s` late, but never early or out of order. Waking an idle process costs more
    than most handlers do. With some slack, periodic timers share their wake-ups instead of drifting apart.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, slack_s: float = 0.0) -> None:
        self._slack_s = slack_s
        self._wake_at = _alarm(loop, self._announce)
        # Entries are (due time, token, key, announce, arguments). One is stale unless its key has that token.
        self._heap: list[tuple[float, int, Hashable, Callable[..., None], tuple[Any, ...]]] = []
        self._tokens: dict[Hashable, int] = {}
        self._next_token = 0
        self._wake_s = _NEVER_S

    def set(self, key: Hashable, delay_s: float, announce: Callable[..., None], *arguments: Any) -> None:
        """Set or move the timer `key` to `delay_s` from now, whatever the device's clock does."""
        self._next_token += 1
        token = self._next_token
        self._tokens[key] = token
        due_s = monotonic() + delay_s
        if len(self._heap) >= max(_SWEPT_MIN, 2 * len(self._tokens)):
            self._sweep()
        heappush(self._heap, (due_s, token, key, announce, arguments))
        if due_s < self._wake_s:
            self._arm(min(self._wake_s, due_s + self._slack_for(delay_s)))

    def cancel(self, key: Hashable) -> None:
        """Cancel the timer, if it is set."""
        self._tokens.pop(key, None)

    def cancel_if(self, matches: Callable[[Hashable], bool]) -> None:
        """Cancel the timers whose keys match."""
        self._tokens = {key: token for key, token in self._tokens.items() if not matches(key)}

    def take(self, key: Hashable, token: int) -> bool:
        """Consume an announced timer. Return False if it has been moved or cancelled since."""
        if self._tokens.get(key) != token:
            return False
        del self._tokens[key]
        return True

    def _sweep(self) -> None:
        """Remove stale entries. At least half are stale, so the amortized cost is constant."""
        current_entries = []
        for entry in self._heap:
            _, token, key, _, _ = entry
            if self._tokens.get(key) == token:
                current_entries.append(entry)
        heapify(current_entries)
        self._heap = current_entries

    def __len__(self) -> int:
        """The number of heap entries, including stale ones."""
        return len(self._heap)

    def _slack_for(self, delay_s: float) -> float:
        return min(self._slack_s, _SLACK_RATIO * delay_s)

    def _arm(self, due_s: float) -> None:
        self._wake_s = due_s
        self._wake_at(due_s)

    def _announce(self) -> None:
        now_s = monotonic()
        # Pop the entries that are due or stale, so that the alarm is set for a timer that still exists.
        while self._heap:
            due_s, token, key, announce, arguments = self._heap[0]
            is_current = self._tokens.get(key) == token
            is_due = due_s <= now_s
            if is_current and not is_due:
                self._arm(due_s + self._slack_for(due_s - now_s))
                return
            heappop(self._heap)
            if is_current:
                announce(*arguments, token)
        self._arm(_NEVER_S)
