"""Tells from outside what the timers of a protocol on a sleeping device are for.

A timer takes its `Purpose` from the handler that sets it. So the purpose passes along a chain of timers,
until a handler sends: the timers that it sets wait for an answer.
"""

from __future__ import annotations

from enum import Enum, auto
from typing import NamedTuple

from underlay.node import Context, Timer


class Purpose(Enum):
    WORK = auto()
    """Begun by an observation. It keeps the board awake, and needs no network."""
    ANSWER = auto()
    """Such as a retransmission. It keeps a connection open, and fires only in one."""
    OTHER = auto()
    """Such as a periodic timer from `on_start`. It keeps nothing awake, and wakes nothing."""


class Work(NamedTuple):
    observation_id: str
    delay_s: float


class Timers:
    """The pending timers of one protocol. Those that are neither in `work` nor in `answers` are `OTHER`."""

    def __init__(self, ctx: Context) -> None:
        self._ctx = ctx
        self.work: dict[Timer, Work] = {}
        self.answers: dict[Timer, None] = {}
        self.expired: dict[Timer, None] = {}
        """Those that came due during sleep, and have not fired."""
        self._postponed_s: dict[Timer, float] = {}
        """The delays of those that start with the next connection."""
        self._new_s: dict[Timer, float] = {}
        """The delays of those that the running handler has set."""

    def set(self, key: Timer, delay_s: float) -> None:
        self._ctx.set_timer(key, delay_s)
        self.expired.pop(key, None)
        self._postponed_s.pop(key, None)
        self._new_s[key] = delay_s

    def cancel(self, key: Timer) -> None:
        self._ctx.cancel_timer(key)
        self._postponed_s.pop(key, None)
        self._new_s.pop(key, None)
        self.take(key)

    def take(self, key: Timer) -> Purpose:
        """Forget a timer, and return what it was for."""
        self.expired.pop(key, None)
        if key in self.answers:
            del self.answers[key]
            return Purpose.ANSWER
        return Purpose.WORK if self.work.pop(key, None) else Purpose.OTHER

    def classify_new(self, purpose: Purpose, observation_id: str, *, connected: bool) -> None:
        """Call after each handler. A timer that waits for an answer still does so after it was moved."""
        for key, delay_s in self._new_s.items():
            if purpose is Purpose.ANSWER or key in self.answers:
                self.work.pop(key, None)
                self.answers[key] = None
                if not connected:
                    self._ctx.cancel_timer(key)
                    self._postponed_s[key] = delay_s
            elif purpose is Purpose.WORK:
                self.work[key] = Work(observation_id, delay_s)
        self._new_s.clear()

    def start_postponed(self) -> None:
        for key, delay_s in self._postponed_s.items():
            self._ctx.set_timer(key, delay_s)
        self._postponed_s.clear()
