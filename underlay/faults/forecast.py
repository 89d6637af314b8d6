"""Works out from the scheduled faults how a degraded link's rate and duty cycle will change.

Both fabrics pass the answer to the models of links and channels. `underlay.links.pace` says why they need it.

The forecast covers the time until the link is no longer degraded. It includes the faults that begin in that
time. Otherwise, if one `degrade` follows another without a gap, the backlog of the first would be sent at the
full rate during the second.
"""

from __future__ import annotations

from bisect import bisect_right, insort
from collections import defaultdict
from itertools import groupby
from operator import attrgetter

from underlay.faults import Degrade, TimedFault
from underlay.faults.state import Change, NetworkState
from underlay.links.pace import Upcoming, with_pace_of
from underlay.links.spec import LinkSpec

_VERBS_MAX = 100
"""A forecast looks at this many of a link's verbs, because each verb asks for a new one."""
_TIME = attrgetter("at_s")


class Forecast:
    """The scheduled beginnings and ends of the `degrade` faults of one run."""

    def __init__(self, state: NetworkState) -> None:
        self._state = state
        self._verbs: defaultdict[frozenset[str], list[TimedFault]] = defaultdict(list)
        """By pair of devices, in the order in which they apply."""

    def add(self, timed: TimedFault) -> None:
        """Note a verb that has been scheduled."""
        if isinstance(timed.fault, Degrade):
            insort(self._verbs[frozenset(timed.fault.devices)], timed, key=_TIME)

    def add_end(self, change: Change, end_s: float | None) -> None:
        """Note the end of the fault that `change` begins, if it is known but has not been scheduled."""
        if isinstance(change.fault, Degrade) and change.number is not None and end_s is not None:
            self.add(TimedFault(end_s, Degrade(change.fault.a, change.fault.b), ends=change.number))

    def upcoming(self, a: str, b: str, planned: LinkSpec, now_s: float) -> Upcoming:
        """The changes of a direction's pace after `now_s`. All other keys keep their current values."""
        pair = frozenset((a, b))
        first = bisect_right(self._verbs[pair], now_s, key=_TIME)
        verbs = self._verbs[pair][first : first + _VERBS_MAX]
        future = NetworkState(planned=verbs)
        for number, fault in self._state.holds.items():
            if isinstance(fault, Degrade) and frozenset(fault.devices) == pair:
                future.apply(fault, number)
        previous = self._state.degraded(a, b, planned)
        changes = []
        for at_s, simultaneous in groupby(verbs, key=_TIME):
            if not future.holds:
                break
            for timed in simultaneous:
                if timed.number not in future.holds:  # A real timer may have fired a moment early.
                    future.apply(timed.fault, timed.number, timed.ends)
            spec = with_pace_of(future.degraded(a, b, planned), previous)
            if spec != previous:
                changes.append((at_s, spec))
                previous = spec
        return changes
