"""The retry policy of Birdhouse's own protocols. It does no I/O. TCP, MQTT and CoAP keep their own timers.

- The timeout follows the measured round trips (RFC 6298 §2).
- Each failure doubles it, up to a ceiling, so that a sender notices the end of a long outage in bounded time.
- A random extension separates senders that failed together, for example in one collision.
- It never falls below a floor, which planning derives from the rate and the duty cycle of the links. A sender
  that repeats sooner only queues a copy behind the original.

>>> timer = RetryTimer(RetryPolicy(floor_s=0.2, ceiling_s=10.0))
>>> timer.on_answer(after_s=0.5)
>>> timer.timeout_s
1.5
>>> timer.on_timeout()
>>> timer.timeout_s
3.0
"""

from __future__ import annotations

from dataclasses import dataclass
from random import Random

JITTER_RATIO = 0.5
"""A wait is extended by up to this share of it, as in CoAP (RFC 7252 §4.8)."""
CEILING_FLOORS_MIN = 4
"""The ceiling is at least this many times the floor, so that a slow link has room to back off."""
_GRANULARITY_S = 0.05
_DOUBLINGS_MAX = 64
"""Keeps a backoff within the range of a float, however long it lasts."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RetryPolicy:
    """The bounds of the waits on one route, before jitter."""

    floor_s: float
    """The time that a message and its answer need on the idle route, with the silence of a duty cycle."""
    ceiling_s: float
    """The longest wait. A slow route raises it: see `CEILING_FLOORS_MIN`."""
    first_s: float = 0.0
    """The wait until a round trip has been measured. Default: the floor."""

    def backed_off_s(self, base_s: float, failures: int) -> float:
        """Double `base_s` for each failure, within the bounds."""
        ceiling_s = max(self.ceiling_s, CEILING_FLOORS_MIN * self.floor_s, self.first_s)
        doublings = min(failures, _DOUBLINGS_MAX)
        wait_s = max(self.floor_s, base_s) * 2.0**doublings
        return min(ceiling_s, wait_s)

    def pause_s(self, failures: int, rng: Random) -> float:
        """Draw a wait for a sender that measures no round trips. `failures` is 0 for its first wait."""
        return jittered(self.backed_off_s(self.first_s, failures), rng)


class RetryTimer:
    """The timeout for the answers of one peer."""

    __slots__ = ("_deviation_s", "_deviations", "_mean_s", "_policy", "timeout_s")

    def __init__(self, policy: RetryPolicy, deviations: float = 4.0) -> None:
        """The timeout exceeds the mean round trip by `deviations` times its mean deviation."""
        self.timeout_s = policy.backed_off_s(policy.first_s, failures=0)
        """The current timeout, with backoff but without jitter."""
        self._policy = policy
        self._deviations = deviations
        self._mean_s: float | None = None
        self._deviation_s = 0.0

    def wait_s(self, rng: Random) -> float:
        """Draw the time to wait for the answer to a message that is sent now."""
        return jittered(self.timeout_s, rng)

    def on_answer(self, after_s: float) -> None:
        """Record a round trip, which ends the backoff.

        Do not record the answer to a repeated message, which may belong to any of its copies. The backoff
        must then stay, or a timeout that is too short would never be corrected (Karn's algorithm).
        """
        if self._mean_s is None:
            self._mean_s = after_s
            self._deviation_s = after_s / 2
        else:
            self._deviation_s += (abs(after_s - self._mean_s) - self._deviation_s) / 4
            self._mean_s += (after_s - self._mean_s) / 8
        margin_s = max(_GRANULARITY_S, self._deviations * self._deviation_s)
        self.timeout_s = self._policy.backed_off_s(self._mean_s + margin_s, failures=0)

    def on_timeout(self) -> None:
        """Back off. Call it once for all messages that were outstanding together."""
        self.timeout_s = self._policy.backed_off_s(self.timeout_s, failures=1)


def jittered(wait_s: float, rng: Random) -> float:
    """Extend a wait by a random share."""
    return wait_s * (1.0 + JITTER_RATIO * rng.random())
