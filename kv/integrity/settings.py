"""The pace of comparisons."""

from __future__ import annotations

import msgspec


class Settings(msgspec.Struct, frozen=True):
    """The replicas of a group need not have the same settings."""

    period_s: float = 600.0
    """The shortest time between two periodic comparisons."""
    rest_ratio: float = 30.0
    """The time between them is at least this multiple of a comparison's duration, which bounds their cost."""
    retry_s: float = 1.0
    """A replica that is not found equal asks again after this time. It doubles, up to the period."""
    poll_s: float = 0.25
    """How often the leader asks for the digests that it lacks."""
    patience_s: float = 5.0
    """A member that has not worked on its digest for this long is not compared.

    A primary/backup server also waits this long for the other one after a start, and a Paxos member for
    the others before a snapshot.
    """
    pause_s: float = 0.01
    """The pause after each `kv.steps.STEP_WORK` of a digest, and after each step of a copy."""
    initial_wait_s: float = 2.0
    """How long a leader that has not been compared since its start withholds its answers."""
    cold_start_wait_s: float = 60.0
    """The same limit if other members have started too. A larger one protects larger stores."""
    urgent_poll_s: float = 0.025
    """Replaces `poll_s` while the leader withholds its answers."""
