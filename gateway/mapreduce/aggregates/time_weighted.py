"""Means and integrals over time, for sensors that report only changes: a value holds until the next one.

A window's own readings give only the `Span` from the first to the last of them. What held before that is in
an earlier window, so `model.carrying` passes the spans of a series through a `HeldValue`, in order.
All arithmetic is exact, and the result is rounded once.
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Hashable, Iterable, Iterator
from fractions import Fraction
from math import inf, isnan
from typing import Any, Literal, NamedTuple

import numpy as np
from numpy.typing import NDArray

from gateway.mapreduce.aggregates.aggregate import Number, Unsuitable, integer_bytes, integer_of
from gateway.mapreduce.aggregates.exact import (
    FIXED_BITS,
    as_finite_doubles,
    common_integers,
    fixed,
    quotient,
    weighted_sum,
)
from gateway.mapreduce.aggregates.ordered import OrderedAggregate, Points, SortedPoints, are_sorted, double
from gateway.mapreduce.aggregates.windows import UNITS_S
from gateway.meaning import STATES
from gateway.tables.checking.dated_gaps import GAP_DELAY_S
from underlay.durations import duration_s

NO_VALUE = -inf
"""Stands for a marker among the points. Any reading at the same time is larger, and so takes its place."""
_PACKED_POINT_BYTES = 16
_LEAST_POINT = np.array([-inf, 0])
_Reading = tuple[float, Number | str | None]


class Period(NamedTuple):
    """The part of a window that lies within the job's bounds."""

    start_s: float
    end_s: float
    window_s: float
    """The length of the whole window."""
    ends_data: bool
    """Whether the value of its last record holds no further."""
    spreads_steps: bool = False
    """Whether a counter rises evenly between its readings."""

    def share(self, covered: int) -> float:
        """The share of the whole window that is covered. The argument is a `fixed` number of seconds."""
        if self.window_s == self.end_s - self.start_s:
            # As a double, this difference may be rounded or even infinite.
            return quotient(covered, fixed(self.end_s) - fixed(self.start_s))
        return quotient(covered, fixed(self.window_s))


class Incident(NamedTuple):
    """Something in a series that the job reports."""

    what: Literal["partial", "reset", "ignored", "fall"]
    time_s: float
    detail: str


class Span(NamedTuple):
    """The integral from a window's first to its last reading.

    Large integers are `integer_bytes`, so that rows can be packed.
    """

    first_s: float
    last_s: float
    last_value: float
    integral: bytes
    """A sum of products of two `fixed` numbers, so it has twice their binary places."""
    covered: bytes
    """The time during which a value held, as a `fixed` number of seconds."""


class TimeWeighted(OrderedAggregate[_Reading]):
    """Takes (time, value) pairs. Of several values at one time the largest holds, as in `Last`.

    The value None ends the previous one. States such as `on` and `off` count as 1 and 0.
    """

    safe_under_duplicates = True
    _on: tuple[str, ...] = ()
    """The states that count as 1, if the job names them. All others then count as 0."""

    @property
    def shared(self) -> Hashable:
        return TimeWeighted, self._on

    def zero(self) -> SortedPoints:
        return SortedPoints(np.maximum)

    def add(self, state: SortedPoints, value: _Reading) -> SortedPoints:
        time_s, reading = value
        if self._on and reading is not None:
            reading = int(_state_name(reading) in self._on)
        elif isinstance(reading, str):
            if reading.casefold() not in STATES:
                raise Unsuitable(
                    f"{reading!r} is not a number; for the time in a state, "
                    "use --set how=time_on --set on=STATE, or TimeOn(on=...)"
                )
            reading = STATES[reading.casefold()]
        state.add(double(time_s), NO_VALUE if reading is None else double(reading))
        return state

    def add_many(self, state: SortedPoints, values: Iterable[_Reading]) -> SortedPoints:
        points = as_finite_doubles(values)
        if points is None or self._on:
            return super().add_many(state, values)
        state.extend(points)
        return state

    def finish(self, state: SortedPoints) -> float | None:
        """The result from the first to the last reading. A job extends it to the whole window."""
        span = span_of(state, hold_max_s=inf)
        if span is None:
            return None
        carrier = self._carrier(inf)
        period = Period(span.first_s, span.last_s, span.last_s - span.first_s, ends_data=True)
        summary = carrier.summarize(state)
        carrier.look_ahead([summary])
        return carrier.advance(period, summary)

    def pack_points(self, points: Points) -> bytes:
        return points.astype("<f8").tobytes()

    def unpack(self, data: bytes) -> SortedPoints:
        if len(data) % _PACKED_POINT_BYTES == 0:
            points = np.frombuffer(data, "<f8").reshape(-1, 2)
            if are_sorted(np.maximum(points, _LEAST_POINT)):  # this makes `NO_VALUE` finite
                return SortedPoints(np.maximum, points)
        raise Unsuitable(f"{data[:20]!r} is not a valid packed {type(self).__name__}")

    @abstractmethod
    def divisor_s(self, covered_s: Fraction) -> Fraction:
        """The time by which the integral is divided."""

    def _carrier(self, hold_max_s: float) -> HeldValue:
        return HeldValue(self, hold_max_s)


class TimeWeightedMean(TimeWeighted):
    """The mean of a window in which each value counts for as long as it held; None if no value held."""

    def divisor_s(self, covered_s: Fraction) -> Fraction:
        return covered_s


class Integral(TimeWeighted):
    """The sum of each value times how long it held in a window; None if no value held.

    Args:
        per: the unit of time. With `"1h"`, watts give watt-hours. With `"1s"`, they give joules.
    """

    def __init__(self, per: str | float = "1h") -> None:
        self._per_s = duration_s(per)
        if not 0 < self._per_s < inf:
            raise ValueError(f"Integral: per must be a positive duration such as 1h, got {per!r}")

    def divisor_s(self, covered_s: Fraction) -> Fraction:
        return Fraction(self._per_s)

    def unit_of(self, unit: str) -> str:
        """The unit of the result, given that of the values.

        >>> Integral().unit_of("W"), Integral("1min").unit_of("L/min")
        ('W·h', 'L')
        """
        names = {size_s: name for name, size_s in UNITS_S.items()}
        time = names.get(self._per_s, f"{self._per_s:g} s")
        if unit.endswith(f"/{time}"):
            return unit.removesuffix(f"/{time}")
        return f"{unit}·{time}"


class TimeOn(Integral):
    """For how long a value was not 0, `off`, `false`, `closed`, `no` or `offline`; None if no value held.

    Args:
        per: the unit of the result.
        on: the only states that count as on, such as `"heating,cooling"`.
    """

    def __init__(self, per: str | float = "1h", on: str = "") -> None:
        super().__init__(per)
        if on:
            self._on = tuple(map(_state_name, on.split(",")))

    def unit_of(self, unit: str) -> str:
        """The unit of the result, whatever that of the values is."""
        return super().unit_of("").removeprefix("·")

    def _carrier(self, hold_max_s: float) -> HeldValue:
        return _HeldSwitch(self, hold_max_s)


class Coverage(TimeWeighted):
    """The share of a window during which a value held, from 0 to 1.

    Args:
        on: as in `TimeOn`, if the values are names of states.
    """

    def __init__(self, on: str = "") -> None:
        if on:
            self._on = tuple(map(_state_name, on.split(",")))

    def divisor_s(self, covered_s: Fraction) -> Fraction:
        return Fraction(1)

    def _carrier(self, hold_max_s: float) -> HeldValue:
        return _HeldCoverage(self, hold_max_s)


def _state_name(state: Number | str) -> str:
    """Normalize a state. A numeric code may arrive as 2 or as 2.0."""
    return str(state).strip().casefold().removesuffix(".0")


def add_points(aggregate: TimeWeighted, state: SortedPoints, points: Points) -> SortedPoints:
    """Add rows of a finite time and a finite value. NaN in place of the value stands for a marker."""
    if aggregate._on:
        readings = ((time_s, None if isnan(value) else value) for time_s, value in points.tolist())
        return aggregate.add_many(state, readings)
    state.extend(np.fmax(points, NO_VALUE))  # `fmax` replaces only NaN
    return state


def carrier_of(aggregate: TimeWeighted, hold_max_s: float) -> HeldValue:
    """Create the object that computes an aggregate for the windows of one series."""
    return aggregate._carrier(hold_max_s)


class HeldValue:
    """Carries the latest value of one series from window to window."""

    def __init__(self, aggregate: TimeWeighted, hold_max_s: float) -> None:
        self._aggregate = aggregate
        self._hold_max_s = hold_max_s
        self._latest: Span | None = None
        self.coverage = 0.0
        """The covered share of the latest window."""
        self.incidents: list[Incident] = []
        """What happened in the latest window."""

    @property
    def last_s(self) -> float:
        """The time of the reading whose value holds now. Infinite if there is none."""
        return self._latest.last_s if self._latest else inf

    def summarize(self, readings: SortedPoints) -> Any:
        """Reduce a window's readings to what `advance` needs, in a form that a row can hold."""
        return span_of(readings, self._hold_max_s)

    def look_ahead(self, summaries: Iterable[Any]) -> None:
        """Offer all summaries of the series before the first `advance`. Only a counter needs them."""

    def advance(self, period: Period, summary: Any) -> float | None:
        """Return the next window's result, from its summary, which may be None."""
        integral, covered = self._integrate(period, summary)
        self.coverage = 0.0
        if not covered:
            return None
        self.coverage = period.share(covered)
        divisor_s = self._aggregate.divisor_s(Fraction(covered, 1 << FIXED_BITS))
        numerator, denominator = divisor_s.as_integer_ratio()
        return quotient(integral * denominator, numerator << (2 * FIXED_BITS))

    def _integrate(self, period: Period, packed_span: Any) -> tuple[int, int]:
        """The integral over the next window, and for how long a value held, in the units of `Span`."""
        if packed_span is None:
            return self._held(period.start_s, period.start_s if period.ends_data else period.end_s)
        span = Span(*packed_span)
        # The window has three parts: before its first reading, between its readings, and after the last.
        integral_before, before = self._held(period.start_s, span.first_s)
        self._latest = span
        integral_after, after = self._held(span.last_s, span.last_s if period.ends_data else period.end_s)
        integral = integral_before + integer_of(span.integral) + integral_after
        return integral, before + integer_of(span.covered) + after

    def _held(self, start_s: float, end_s: float) -> tuple[int, int]:
        """The integral of the latest value between two times, and for how long it held."""
        if self._latest is None or self._latest.last_value == NO_VALUE:
            return 0, 0
        until = fixed(end_s)
        if self._hold_max_s < inf:
            until = min(until, fixed(self._latest.last_s) + fixed(self._hold_max_s))
        held = max(0, until - fixed(start_s))
        return fixed(self._latest.last_value) * held, held


class _HeldSwitch(HeldValue):
    def summarize(self, readings: SortedPoints) -> Any:
        return span_of(readings, self._hold_max_s, as_switch=True)


class _HeldCoverage(_HeldSwitch):
    def advance(self, period: Period, summary: Any) -> float:
        _, covered = self._integrate(period, summary)
        self.coverage = period.share(covered) if covered else 0.0
        return self.coverage


def span_of(readings: SortedPoints, hold_max_s: float, *, as_switch: bool = False) -> Span | None:
    """Integrate from the first to the last reading, if there are any. A switch is 1 unless it is 0."""
    integral = covered = 0
    first_s = inf
    points = None
    for block in _with_dated_gaps(readings, hold_max_s):
        # Start with the previous block's last reading, whose value holds into this block.
        points = block if points is None else np.concatenate([points[-1:], block])
        first_s = min(first_s, points.item(0, 0))
        values = points[:-1, 1]
        has_value = values != NO_VALUE
        held_ticks, shift = _held_ticks(points[:, 0], hold_max_s)
        covered += int(held_ticks[has_value].sum()) << shift
        if as_switch:
            integral += int(held_ticks[has_value & (values != 0)].sum()) << (shift + FIXED_BITS)
        else:
            integral += weighted_sum(values[has_value], held_ticks[has_value].tolist()) << shift
    if points is None:
        return None
    last_s, last_value = points[-1].tolist()
    if as_switch and last_value != NO_VALUE:
        last_value = float(last_value != 0)
    return Span(first_s, last_s, last_value, integer_bytes(integral), integer_bytes(covered))


def _with_dated_gaps(readings: SortedPoints, hold_max_s: float) -> Iterator[Points]:
    """Yield blocks in which the last reading before a gap between dated files has no value.

    The markers of such gaps are removed. They have no effect if the job says how long a value holds.
    """
    markers_s = np.concatenate([[], *(block[block[:, 1] == NO_VALUE, 0] for block in readings.blocks())])
    if not len(markers_s):
        yield from readings.blocks()
        return
    removed_s = np.empty(0)
    for block in readings.blocks():
        times_s, values = block.T
        is_last = (values != NO_VALUE) & np.isin(times_s + GAP_DELAY_S, markers_s)
        removed_s = np.append(removed_s, [times_s[is_last] + GAP_DELAY_S, times_s[is_last] + 2 * GAP_DELAY_S])
        is_kept = (values != NO_VALUE) | ~np.isin(times_s, removed_s)
        if hold_max_s == inf:
            is_revoked = np.isin(times_s + 2 * GAP_DELAY_S, markers_s)
            values = np.where(is_last & ~is_revoked, NO_VALUE, values)
        if is_kept.any():
            yield np.column_stack([times_s, values])[is_kept]


def _held_ticks(times_s: NDArray[np.float64], hold_max_s: float) -> tuple[NDArray[Any], int]:
    """For how long each reading but the last may hold, in the form of `common_integers`."""
    if hold_max_s == inf:
        ticks, shift = common_integers(times_s)
        return ticks[1:] - ticks[:-1], shift
    # Convert the limit together with the times, so that all are integers of one unit.
    ticks, shift = common_integers(np.append(times_s, hold_max_s))
    return np.minimum(ticks[1:-1] - ticks[:-2], ticks[-1:]), shift
