"""Orders the readings that a sensor sent with one time, for aggregates that depend on their order.

A door that opens and closes within one second is closed afterwards. The gateway records that order by raising
`t_gen` by a millisecond for each reading (`gateway.observations.returns`). Aggregates get only a time and a
value, so here each such reading comes a microsecond after the one before it. That keeps them all ahead of a
state that has returned, which is stored a millisecond later.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from gateway.observations.validation import UNNUMBERED

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

_POSITION_MAX = 999
_ROUNDING_MS = 0.01


def ordered_s(record: Any) -> float:
    """A record's `t_event`, with a microsecond for each reading that arrived before it with that time."""
    time_s: float = record.t_event
    if record.t_gen > time_s and record.sequence == UNNUMBERED:
        return time_s + _offset_s((record.t_gen - time_s) * 1000)
    return time_s


def ordered_times_s(
    t_event: NDArray[np.float64], t_gen: NDArray[np.float64], sequence: NDArray[np.integer[Any]]
) -> NDArray[np.float64]:
    """Like `ordered_s`, for columns."""
    (rows,) = ((t_gen > t_event) & (sequence == UNNUMBERED)).nonzero()
    if not len(rows):
        return t_event
    times_s = t_event.copy()
    times_s[rows] += list(map(_offset_s, ((t_gen[rows] - t_event[rows]) * 1000).tolist()))
    return times_s


def _offset_s(difference_ms: float) -> float:
    position = round(min(difference_ms, _POSITION_MAX))
    return position / 1e6 if abs(difference_ms - position) < _ROUNDING_MS else 0.0
