"""Notices when the nodes of an emulated device are held up by the machine that runs the emulation.

*Host time* is the time in which the nodes' process computes or waits for a core.
`underlay.emulation.verify.host_delay` decides whether it changed a result.
"""

from __future__ import annotations

import os
import time
from contextlib import suppress
from typing import NamedTuple

from underlay.kernel import dilation
from underlay.tracing.trace import HostBusy

SPAN_S = 0.01
"""Host time is averaged over at least this long, which is more than a single message takes."""
BUSY_RATIO = 0.8
"""A span counts if host time fills more than this share of it.

Below that, the nodes keep up with their links, and their work overlaps with the transfer.
"""


class HostTime:
    """Divides the run into spans. It has no timer, so an idle device costs nothing."""

    def __init__(self, t_s: float) -> None:
        self._began_s = t_s
        self._used_s = _used_s()

    def end_span(self, t_s: float) -> HostBusy | None:
        """End the current span if it is long enough, and return it if it was busy."""
        span_s = t_s - self._began_s
        if span_s < SPAN_S:
            return None
        used_s = _used_s()
        busy_s = min(span_s, used_s - self._used_s)
        self._began_s = t_s
        self._used_s = used_s
        if busy_s > BUSY_RATIO * span_s:
            return HostBusy(round(span_s, 6), round(busy_s, 6))
        return None


class ProcessTimes(NamedTuple):
    """The host time of a process so far, in seconds of the experiment."""

    computed_s: float
    waited_s: float
    """How long its main thread has waited for a core."""

    @classmethod
    def of(cls, pid: int) -> ProcessTimes:
        factor = dilation.factor()
        return cls(cpu_time_s(pid) / factor, _waited_s(str(pid)) / factor)


def cpu_time_s(pid: int) -> float:
    """A process's CPU time in real seconds. Raises OSError if there is no such process."""
    return time.clock_gettime((~pid << 3) | 2)  # The id of its clock, as clock_getcpuclockid(3) computes it.


def _used_s() -> float:
    """This thread's host time so far, in seconds of the experiment."""
    return (time.thread_time() + _waited_s("thread-self")) / dilation.factor()


def _waited_s(thread: str) -> float:
    waited_ns = 0
    with suppress(OSError):  # Some kernels do not count waits.
        fd = os.open(f"/proc/{thread}/schedstat", os.O_RDONLY)
        try:
            waited_ns = int(os.read(fd, 128).split()[1])
        finally:
            os.close(fd)
    return 1e-9 * waited_ns
