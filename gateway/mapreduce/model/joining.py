"""A join by nearest time (an as-of join), done by the reducers.

Each value starts with its time in an order-preserving encoding. The shuffle sorts values by their bytes, so
the reducer gets both sides in time order and needs one pass.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, NamedTuple

from gateway.mapreduce.aggregates.extremes import tie_order
from gateway.mapreduce.data import keys
from gateway.mapreduce.data.counters import count
from gateway.mapreduce.inputs.splits import Selection

DIRECTIONS = ("nearest", "backward", "forward")
_RIGHT, _LEFT = 0, 1
"""At equal times, the right side sorts first."""

Reading = tuple[float, Any]
"""A time in Unix seconds, and a value."""


class Side(NamedTuple):
    """One input of a join. `name` is its column in the result; the functions take a record."""

    name: str
    selection: Selection
    takes: Callable[[Any], bool]
    key: Callable[[Any], Any]
    value: Callable[[Any], Any]


@dataclass(frozen=True)
class NearestJoin:
    """Gives each left record the value of the right record with the same key that is nearest in time.

    The earlier of two equally near records wins. Among right records of one time, `Last`'s choice wins.
    """

    left: Side
    right: Side
    direction: str
    within_s: float

    def __call__(self, record: Any) -> Iterator[tuple[Any, Any]]:
        """The job's mapper."""
        for tag, side in ((_LEFT, self.left), (_RIGHT, self.right)):
            if not side.takes(record):
                continue
            value = side.value(record)
            # A left record always gets a row. A right record without a value cannot be a match.
            if tag == _LEFT or value is not None:
                yield side.key(record), (keys.pack(record.t_event), tag, float(record.t_event), value)

    def reducer(self, key: Any, values: Iterator[Any]) -> Iterator[dict[str, Any]]:
        # `before` and `after` are consecutive right readings. The left ones wait in `between`.
        before: Reading | None = None
        after: Reading | None = None
        between: list[Reading] = []
        for _, tag, t_s, value in values:
            if after is not None:
                after_s, after_value = after
                # `after` is final once no other right reading of the same time can follow.
                if tag == _LEFT or t_s > after_s:
                    yield from (self._row(reading, before, after) for reading in between)
                    before = after
                    after = None
                    between = []
                elif tie_order(value) > tie_order(after_value):
                    after = t_s, value
            if tag == _LEFT:
                between.append((t_s, value))
            elif after is None:
                after = t_s, value
        yield from (self._row(reading, before, after) for reading in between)

    def _row(self, reading: Reading, before: Reading | None, after: Reading | None) -> dict[str, Any]:
        t_s, value = reading
        low_s = 0.0 if self.direction == "forward" else -self.within_s
        high_s = 0.0 if self.direction == "backward" else self.within_s
        match: Any = None
        offset_s: float | None = None
        for candidate in (before, after):
            if candidate is None:
                continue
            candidate_s, candidate_value = candidate
            # Rounding to microseconds removes the error of subtracting two large doubles.
            candidate_offset_s = round(candidate_s - t_s, 6)
            if not low_s <= candidate_offset_s <= high_s:
                continue
            if offset_s is None or abs(candidate_offset_s) < abs(offset_s):
                match = candidate_value
                offset_s = candidate_offset_s
        if offset_s is None:
            count("records without a match")
        time = datetime.fromtimestamp(t_s, UTC)
        return {"time": time, self.left.name: value, self.right.name: match, "offset_s": offset_s}
