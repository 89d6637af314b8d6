"""How often to try again during a wait that may last for hours, such as for a majority.

Quick retries end a short wait soon, but over hours they would be nearly all of a quiet store's traffic. So
the interval grows with the wait, and lengthens it by at most `DELAY_RATIO`.
"""

from __future__ import annotations

DELAY_RATIO = 0.02


def retry_interval_s(waited_s: float, *, shortest_s: float, longest_s: float) -> float:
    """The time until the next try.

    >>> [retry_interval_s(waited_s, shortest_s=0.1, longest_s=5.0) for waited_s in (1, 100, 10_000)]
    [0.1, 2.0, 5.0]
    """
    return max(shortest_s, min(longest_s, DELAY_RATIO * waited_s))
