"""Recognises a sleeping device that is permanently cut off, and predicts how often it will try to connect.

Such a device wakes up, fails to connect, and sleeps for a backoff. The backoff doubles with each failure, up
to a maximum. So a short run sees many attempts, while for the rest of its life the device makes only one per
maximum backoff. Extrapolating the run's power would predict far too short a battery life.

The rule is that only the duration of an attempt is taken from the run. The rate of attempts is calculated
from the maximum backoff. In this example, the run has an attempt every minute or so. In the long run, there
is one every 53 minutes:

>>> attempts = [
...     Connection(woke_s=0, cause="", slept_s=10, backoff_s=15),
...     Connection(woke_s=25, cause="", slept_s=35, backoff_s=30),
...     Connection(woke_s=65, cause="", slept_s=75, backoff_s=60),
...     Connection(woke_s=135, cause="", slept_s=145, backoff_s=120),
... ]
>>> retries = Retries(attempts, backoff_max_s=3600, tail_s=20)
>>> retries.awake_s, retries.period_s
(10.0, 3160.0)

A cellular modem stays connected for a *tail* after each attempt. Here the first backoff is shorter than the
tail, so the second attempt reuses the connection. That will not happen in the long run, so the first attempt
is not typical:

>>> [attempt.woke_s for attempt in retries.separate]
[25, 65, 135]

A *one-off* is a fault or transfer that will not recur (`one_offs`).
"""

from __future__ import annotations

from itertools import pairwise
from statistics import fmean
from typing import NamedTuple

from edge.sleeping.cycle import BACKOFF_RATIO_MIN
from topologies.metrics.power.projection.one_offs import OneOffs
from topologies.metrics.power.projection.steady_state import Span
from topologies.metrics.records.sleep import Connection
from topologies.metrics.records.trace_data import TraceData
from underlay.support.intervals import within

ATTEMPTS_MIN = 3
"""Fewer failures in a row may be bad luck."""


class Retries(NamedTuple):
    """The failed attempts with which a run ends."""

    attempts: list[Connection]
    backoff_max_s: float
    tail_s: float
    """How long the modem stays connected after an attempt."""

    @property
    def separate(self) -> list[Connection]:
        """The attempts whose backoff is long enough to be typical of the long run.

        Usually these are the attempts after which the modem disconnects before the next attempt begins.
        """
        return [attempt for attempt in self.attempts if attempt.backoff_s >= self._separating_s]

    @property
    def _separating_s(self) -> float:
        """The shortest backoff that makes an attempt separate.

        This is the modem's tail, unless the tail can outlast even a backoff at the maximum. Attempts then
        share a connection in the long run too, so every backoff that has reached the maximum counts.
        """
        shortest_final_backoff_s = BACKOFF_RATIO_MIN * self.backoff_max_s
        return min(self.tail_s, shortest_final_backoff_s)

    @property
    def typical_from_s(self) -> float:
        """The time from which the run resembles the long run.

        That part of the run has the second half of the separate attempts. It begins in the backoff before
        them, at its middle or at the end of the modem's tail, whichever is later.
        """
        separate = self.separate
        previous = separate[len(separate) // 2 - 1]
        return previous.slept_s + max(previous.backoff_s / 2, self._separating_s)

    @property
    def awake_s(self) -> float:
        """The mean duration of an attempt."""
        return fmean(attempt.slept_s - attempt.woke_s for attempt in self.attempts)

    @property
    def period_s(self) -> float:
        """The mean time from one attempt to the next, in the long run."""
        # A backoff lies between `BACKOFF_RATIO_MIN` times the maximum and the maximum, so take the middle.
        return self.awake_s + self.backoff_max_s * (BACKOFF_RATIO_MIN + 1) / 2

    @property
    def certain_at_s(self) -> float:
        """The latest time by which `ATTEMPTS_MIN` separate attempts will have failed.

        A run that has too few of them for a projection must last until then.
        """
        at_s = self.attempts[-1].slept_s
        backoff_s = self.attempts[-1].backoff_s
        missing = ATTEMPTS_MIN - len(self.separate)
        while missing > 0:
            # A backoff is random, so assume the longest for the time, and the shortest for the count.
            at_s += min(backoff_s / BACKOFF_RATIO_MIN, self.backoff_max_s) + 2 * self.awake_s
            backoff_s *= 2
            if backoff_s * BACKOFF_RATIO_MIN >= self._separating_s:
                missing -= 1
        return at_s


def endless_retries(trace: TraceData, device: str, one_offs: OneOffs) -> Retries | None:
    """Return the failed attempts of a sleeping device that is permanently cut off, or else None.

    A device counts as cut off if all its attempts have failed since the warm-up, or since a permanent fault
    or its departure. Its backoff must also have kept growing, because any progress resets the backoff.
    """
    manifest = trace.manifest
    workload = manifest.workloads.get(device)
    if workload is None or not workload.backoff_max_s:
        return None
    connections = trace.sleep.connections.get(device, [])
    ended = [connection for connection in connections if connection.slept_s < manifest.stop_s]
    has_departed = device in one_offs.departed
    failed = _final_failures(ended)
    if not failed:
        return None
    if len(failed) < len(ended) and not has_departed:
        last_success = ended[-len(failed) - 1]
        # A connection worked after the warm-up and the last permanent fault, so the device is not cut off.
        if last_success.woke_s > max(manifest.warmup_s, one_offs.broken_s):
            return None

    disturbed = one_offs.spans(device)
    last_reset = _last_backoff_reset(failed, workload.backoff_max_s, disturbed)
    if last_reset is not None:
        if not has_departed:
            return None  # Progress or restarts keep resetting the backoff.
        # A departing device still made progress at the edge of the range. Only the later attempts count.
        failed = failed[last_reset:]

    attempts = [attempt for attempt in failed if not within(disturbed, attempt.woke_s, attempt.slept_s)]
    if not attempts:
        return None
    tail_s = trace.energy.meters[device].tail_s
    return Retries(attempts, workload.backoff_max_s, tail_s)


def _final_failures(connections: list[Connection]) -> list[Connection]:
    """Return the connections after the last successful one. Only a failed connection has a backoff."""
    start = len(connections)
    while start > 0 and connections[start - 1].backoff_s:
        start -= 1
    return connections[start:]


def _last_backoff_reset(failed: list[Connection], backoff_max_s: float, disturbed: list[Span]) -> int | None:
    """Return the index of the last attempt whose backoff has not grown, unless a one-off explains that."""
    last_reset = None
    for index, (earlier, later) in enumerate(pairwise(failed), 1):
        has_grown = later.backoff_s >= BACKOFF_RATIO_MIN * min(2 * earlier.backoff_s, backoff_max_s)
        if not has_grown and not within(disturbed, earlier.woke_s, later.slept_s + later.backoff_s):
            last_reset = index
    return last_reset
