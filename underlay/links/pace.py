"""How fast a queued packet is sent if a `degrade` fault ends while it waits. Links and channels use it.

The models decide a packet's times when it is queued. If they took the rate of that moment, a full queue of
75 kB would block a link for 60 s after a fault had lowered its rate to 10 kbit/s, however short the fault
was. So they are told in advance how the *pace*, which is the rate and the duty cycle, will change
(`underlay.faults.forecast`). They book each packet at the pace that it will meet, and no event is ever moved.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Sequence
from math import inf

from msgspec.structs import replace

from underlay.links.spec import LinkSpec

Upcoming = Sequence[tuple[float, LinkSpec]]
"""The times at which a direction's pace will change, in ascending order, each with the spec from then on."""
SpecAt = Callable[[float], tuple[LinkSpec, float]]
"""Returns the spec at a time, and until when it holds."""


def with_pace_of(other: LinkSpec, spec: LinkSpec) -> LinkSpec:
    """Return `spec` with the rate and the duty cycle of `other`."""
    return replace(
        spec,
        rate_kbps=other.rate_kbps,
        duty_cycle_ratio=other.duty_cycle_ratio,
        duty_cycle_period_s=other.duty_cycle_period_s,
    )


def spec_at(current: LinkSpec, upcoming: Upcoming, time_s: float) -> tuple[LinkSpec, float]:
    """The spec at a time, and until when it holds."""
    passed = bisect_right(upcoming, time_s, key=lambda change: change[0])
    spec = upcoming[passed - 1][1] if passed else current
    until_s = upcoming[passed][0] if passed < len(upcoming) else inf
    return spec, until_s


def find_start(
    free_s: float, size_bytes: int, specs: SpecAt, earliest_s: Callable[[float, LinkSpec], float]
) -> tuple[float, LinkSpec]:
    """When a packet starts, and the spec with which it is sent.

    The start depends on the pace, because of the duty cycle, and the pace depends on the start. So this tries
    one time after another, until the packet need not wait any longer.

    Args:
        free_s: when the sender's previous packet ends.
        earliest_s: the first time, from a given one on, at which the packet could start with a given spec.
            It returns inf if the packet never can. The caller then has to drop it.
    """
    start_s = free_s
    while True:
        _, until_s = specs(start_s)
        spec = _with_mean_rate(start_s, size_bytes, specs)
        allowed_s = earliest_s(start_s, spec)
        if allowed_s in (start_s, inf):
            return start_s, spec
        start_s = min(allowed_s, until_s)


def _with_mean_rate(start_s: float, size_bytes: int, specs: SpecAt) -> LinkSpec:
    """The spec at a packet's start. If the rate changes during the packet, the spec gets the mean rate."""
    first, until_s = specs(start_s)
    if start_s + first.airtime_s(size_bytes) <= until_s:
        return first
    rest_kbit = size_kbit = first.bytes_on_air(size_bytes) * 8e-3
    spec = first
    time_s = start_s
    while time_s + rest_kbit / spec.rate_kbps > until_s:
        rest_kbit -= (until_s - time_s) * spec.rate_kbps
        time_s = until_s
        spec, until_s = specs(time_s)
    airtime_s = time_s - start_s + rest_kbit / spec.rate_kbps
    return replace(first, rate_kbps=size_kbit / airtime_s)
