"""Limits how often a message reaches the operator. A refused peer tries again several times a second."""

from __future__ import annotations

INTERVAL_S = 600.0
"""A message is repeated after this time at the earliest."""
DISTINCT_MAX = 32
"""Limit on different messages within one interval."""


class NoticeLimit:
    """Remembers the messages of the last interval.

    >>> limit = NoticeLimit()
    >>> [limit.admits("expired", now_s) for now_s in (0, 1, INTERVAL_S)]
    [True, False, True]
    """

    def __init__(self) -> None:
        self._shown_s: dict[str, float] = {}

    def admits(self, text: str, now_s: float) -> bool:
        """Whether to show this message now."""
        self._shown_s = {shown: t_s for shown, t_s in self._shown_s.items() if now_s - t_s < INTERVAL_S}
        if text in self._shown_s or len(self._shown_s) >= DISTINCT_MAX:
            return False
        self._shown_s[text] = now_s
        return True
