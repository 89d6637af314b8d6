"""The processor of an emulated device: enforces its CPU share, and measures how busy it is."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from math import inf
from pathlib import Path

from underlay.emulation.verify.lateness import CoreWaits
from underlay.hosting.host_time import cpu_time_s
from underlay.kernel import dilation
from underlay.kernel.cgroups import Cgroup
from underlay.kernel.namespace import Namespace, processes_in
from underlay.power.device_usage import DeviceUsage


class Processor:
    """Limits and measures the CPU time of one device.

    `limit(share, required)` creates or changes the device's control group; see `RunGroups.limit`.

    In a dilated run, a device with a user's code gets one core by default. Otherwise a dilation of 10
    would let that code do ten times as much work per second of the experiment. Other devices have no
    default limit, because dilation is meant to shrink the time that the nodes compute.
    """

    def __init__(
        self,
        planned: float | None,
        limit: Callable[[float | None, bool], Cgroup | None],
        *,
        has_user_code: bool,
    ) -> None:
        if dilation.factor() > 1 and planned is None:
            # Without a limit, the control group still keeps hundreds of nodes from starving the supervisor.
            planned = 1.0 if has_user_code else None
            quota: float | None = planned or inf
        else:
            quota = planned
        self.planned = self._share = planned
        self.cgroup = limit(quota, planned is not None)
        self._limit = limit
        self._adjustable = quota is not None and self.cgroup is not None
        self._has_user_code = has_user_code
        self._share_since_s = self._waits_read_s = dilation.monotonic()
        self._past_limits: list[tuple[float, float]] = []
        """When each earlier share began and ended."""
        self._used_s: dict[int, float] = {}
        """CPU time of each process at the last reading."""
        self._busy_s = 0.0
        self._dropped = 0
        self._waits: dict[int, tuple[int, int, int]] = {}
        """By process, at the last reading: nanoseconds waited for a core, and the number of time slices."""

    def add(self, pid: int) -> None:
        """Limit and measure a new process."""
        self._used_s[pid] = 0.0
        if self.cgroup is not None:
            self.cgroup.add(pid)

    def prepare(self, namespace: Namespace) -> bool:
        """Make the share adjustable, which takes some milliseconds. Return False if that is impossible."""
        if self._adjustable:
            return True
        cgroup = self._limit(self._share or inf, True)
        if cgroup is None:
            return False
        self._read_clocks()
        self.cgroup = cgroup
        self._adjustable = True
        pids = [*self._used_s, *processes_in(namespace)]
        for pid in dict.fromkeys(pids):
            cgroup.add(pid)
        return True

    def confine(self, pids: Iterable[int]) -> None:
        """Limit processes that the supervisor has not started."""
        if self.cgroup is not None:
            for pid in pids:
                self.cgroup.add(pid)

    def set_share(self, share: float | None) -> None:
        """Change the share of one core; None is no limit."""
        if self._adjustable and share != self._share:
            self._read_clocks()
            now_s = dilation.monotonic()
            if self._share is not None:
                self._past_limits.append((self._share_since_s, now_s))
            self._share_since_s = now_s
            self._share = share
            self._limit(share or inf, True)

    def was_limited(self, from_s: float, to_s: float) -> bool:
        """Whether a share or a user's code may have slowed the device between these monotonic times."""
        if self._has_user_code or (self._share is not None and self._share_since_s < to_s):
            return True
        return any(began_s < to_s and from_s < ended_s for began_s, ended_s in self._past_limits)

    @contextmanager
    def unlimited(self) -> Iterator[None]:
        """Lift the limit while processes are killed. Their exit needs CPU time, and the supervisor waits."""
        share = self._share
        self.set_share(None)
        try:
            yield
        finally:
            self.set_share(share)

    def usage(self) -> DeviceUsage:
        """The use since the last call."""
        self._read_clocks()
        busy_s = self._busy_s
        self._busy_s = 0.0
        dropped_before = self._dropped
        if busy_s:
            self._dropped = max(dropped_before, _overflowed_datagrams(self._used_s))
        return DeviceUsage(round(busy_s, 6), self._dropped - dropped_before)

    def count_waits(self, waits: CoreWaits) -> None:
        """Add the waits for a core since the last call, unless the experiment may have caused them."""
        previous = self._waits
        self._waits = {}
        now_s = dilation.monotonic()
        was_limited = self.was_limited(self._waits_read_s, now_s)
        self._waits_read_s = now_s
        for pid in self._used_s:
            with suppress(OSError):
                ran_ns, waited_ns, turns = map(int, Path(f"/proc/{pid}/schedstat").read_text().split())
                self._waits[pid] = ran_ns, waited_ns, turns
                if not was_limited and pid in previous:
                    previous_ran_ns, previous_ns, previous_turns = previous[pid]
                    waited_s = 1e-9 * (waited_ns - previous_ns) / dilation.factor()
                    ran_s = 1e-9 * (ran_ns - previous_ran_ns) / dilation.factor()
                    waits.add(waited_s, turns - previous_turns, ran_s)

    def _read_clocks(self) -> None:
        share = dilation.factor()  # Without a limit, dilation makes a core that much faster.
        if self._adjustable and self._share:
            share = self._share
        for pid, before_s in list(self._used_s.items()):
            try:
                self._used_s[pid] = cpu_time_s(pid)
            except OSError:
                del self._used_s[pid]
            else:
                # With a tenth of a core, one second of CPU time keeps the device busy for ten.
                self._busy_s += (self._used_s[pid] - before_s) / share


def _overflowed_datagrams(pids: Iterable[int]) -> int:
    """The number of datagrams dropped by full receive buffers in these processes' network namespace."""
    for pid in pids:
        net = Path(f"/proc/{pid}/ns/net")
        with suppress(OSError):
            if not net.samefile("/proc/self/ns/net"):  # A new process has not entered its namespace yet.
                lines = Path(f"/proc/{pid}/net/snmp").read_text().splitlines()
                names, values = (line.split() for line in lines if line.startswith("Udp:"))
                return int(values[names.index("RcvbufErrors")])
    return 0
