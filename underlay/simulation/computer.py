"""The hardware of a simulated device: clock, disk, processor and pause state. `host` adds the nodes."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any

from underlay.clock import SkewedClock
from underlay.event_queue import Call, EventQueue
from underlay.faults.kinds import SensorFault
from underlay.network import Device, seeded
from underlay.node import Work
from underlay.paths.routing import Routing
from underlay.plan import Plan
from underlay.power.device_usage import CPU_PERIOD_S, DeviceUsage
from underlay.simulation.disk import Disk
from underlay.simulation.holdings import HoldingsRecorder
from underlay.simulation.peaks import PeakMeter
from underlay.simulation.streams import Listeners
from underlay.tracing.trace import Cause, TraceWriter


class Processor:
    """Runs work in FIFO order. Each item takes its cost divided by the CPU share."""

    __slots__ = ("_defer", "_due_s", "_events", "_queue", "_share")

    def __init__(
        self, events: EventQueue, share: float, defer: Callable[[Call, object, object], bool]
    ) -> None:
        self._events = events
        self._share = share
        self._due_s = 0.0
        self._defer = defer
        self._queue: deque[tuple[float, Call, object, object]] = deque()

    def add(self, cost_s: float, done: Call, a: object, b: object) -> None:
        """Queue work, and call `done(a, b)` when it is finished."""
        self._queue.append((cost_s, done, a, b))
        if len(self._queue) == 1:
            self._begin()

    def stop(self) -> None:
        """Discard all work, including the current item."""
        self._queue = deque()

    def set_share(self, share: float) -> None:
        """Change the speed, also for the rest of the current item."""
        left_s = max(0.0, self._due_s - self._events.now) * self._share
        self._share = share
        if self._queue:
            self._queue = deque(self._queue)  # The event of the old queue is ignored.
            self._run_for(left_s)

    def _begin(self) -> None:
        cost_s, _, _, _ = self._queue[0]
        self._run_for(cost_s)

    def _run_for(self, cost_s: float) -> None:
        self._due_s = self._events.now + cost_s / self._share
        self._events.at(self._due_s, self._end, self._queue)

    def _end(self, queue: object, _: object) -> None:
        # `stop` and `set_share` replace the queue, which cancels the event of the old one.
        if self._queue is not queue:
            return
        if self._defer(self._end, queue, None):
            return
        _, done, a, b = self._queue.popleft()
        if self._queue:
            self._begin()
        done(a, b)


class Computer:
    """The resources that a device's nodes share.

    Args:
        end_nodes: terminates the process of the device's nodes.
        stored_bytes: returns the total size of their stores.
        active: the names of the devices whose counters have changed, which all devices share.
    """

    holdings: HoldingsRecorder
    routing: Routing
    """Set by the world before a node starts."""

    def __init__(
        self,
        device: Device,
        plan: Plan,
        events: EventQueue,
        listeners: Listeners,
        trace: TraceWriter,
        end_nodes: Callable[[Cause], None],
        stored_bytes: Callable[[], int],
        active: set[str],
    ) -> None:
        self.name = device.name
        self.clock = SkewedClock(device.clock)
        self.sensor_faults: dict[int, SensorFault] = {}
        self.seed = plan.seed
        self.epoch_s = plan.epoch_s
        self.perform: Callable[[Any, str, Work], None] | None = None
        """If set, it does an incarnation's work elsewhere, and later calls `complete`."""
        self.count_pings: Callable[..., int] | None = None
        """`IdlePings.count`, in a run that allows it."""
        self.events = events
        self.listeners = listeners
        self.trace = trace
        self.drops = listeners.drops
        self.paused = False
        """Whether handlers wait in `backlog`, because the device is frozen or saturated."""
        self.frozen = False
        """Whether a pause fault is in force."""
        self.backlog: deque[tuple[Call, object, object]] = deque()
        self.service_s = device.message_cpu_ms * 1e-3 / (device.cpu_share or 1.0)
        """How long one message keeps the processor busy."""
        self.mark_active: Callable[[], None] = partial(active.add, device.name)
        """Call this when a counter of the device changes. Only marked devices are metered."""
        self.dropped = 0
        """Datagrams that found the backlog full since the last record."""
        self.sync_ms = device.drive.sync_ms if device.drive else plan.disk_sync_ms
        self._peaks: PeakMeter | None = None
        self._saturated = False
        self.busy_s = self._busy_until_s = 0.0
        self.end_nodes = end_nodes

        def make_disk() -> Disk:
            return Disk(
                _events=events,
                _make_rng=lambda: seeded(plan.seed, "disk", device.name),
                _sync_s=self.sync_ms * 1e-3,
                _defer=self.defer_if_paused,
                _failed=end_nodes,
                _stored_bytes=stored_bytes,
                _on_used=self.mark_active,
            )

        self.make_disk: Callable[[], Disk] = make_disk
        self.disk = self.make_disk()
        """Shared by nodes and bindings. Each program gets a separate `Disk`."""
        if device.drive and device.drive.endurance_bytes is not None:
            self.disk.endurance_bytes = device.drive.endurance_bytes
        self.processor = Processor(events, device.cpu_share or 1.0, self.defer_if_paused)

    def serve(self, ratio: float) -> None:
        """Charge the processor `ratio` times the service time of one message.

        Handlers pause while the processor has more than `CPU_PERIOD_S` of unfinished work.
        """
        now_s = self.events.now
        cost_s = ratio * self.service_s
        self.busy_s += cost_s
        self.mark_active()
        start_s = self._busy_until_s if self._busy_until_s > now_s else now_s
        self._busy_until_s = start_s + cost_s
        if self._peaks is not None:
            self._peaks.add_processor_time(start_s, self._busy_until_s)
        resume_s = self._busy_until_s - CPU_PERIOD_S
        if resume_s > now_s:
            self.paused = self._saturated = True
            self.events.at(resume_s, self._catch_up)

    def count_dropped(self) -> None:
        """Count a datagram that found the backlog full."""
        self.dropped += 1
        self.mark_active()
        if self._peaks is not None and self.service_s:
            self._peaks.add("dropped", 1)

    def report_peaks(self, processor: PeakMeter, disk: PeakMeter) -> None:
        """Report to these meters whenever messages cost processor time, as `usage` does."""

        def on_commit(sync_s: float) -> None:
            if self.service_s:
                disk.add("disk_s", sync_s)

        self._peaks = processor
        self.disk.on_commit = on_commit

    def usage(self) -> DeviceUsage | None:
        """Return the usage since the last call, and reset the counters.

        Returns None if the device was idle, or if messages cost it no processor time.
        """
        disk = self.disk
        record = None
        # Work that still lies in the future is carried over to the next interval.
        ahead_s = min(self.busy_s, max(0.0, self._busy_until_s - self.events.now))
        has_other_usage = self.service_s and (self.dropped or disk.used)
        if self.busy_s or has_other_usage:
            busy_s = round(self.busy_s - ahead_s, 6)
            disk_s = round(disk.busy_s, 6)
            record = DeviceUsage(busy_s, self.dropped, disk.written_bytes, disk_s)
        self.busy_s = ahead_s
        if ahead_s:
            self.mark_active()
        self.dropped = 0
        disk.written_bytes = 0
        disk.busy_s = 0.0
        return record

    def is_free(self) -> bool:
        """Whether the device runs, and has finished all messages."""
        return not self.paused and self._busy_until_s <= self.events.now

    def pause(self) -> None:
        self.paused = self.frozen = True

    def resume(self) -> None:
        """Run the deferred calls in order of arrival."""
        self.frozen = False
        self.paused = self._saturated
        while self.backlog and not self.paused:
            call, a, b = self.backlog.popleft()
            call(a, b)

    def defer_if_paused(self, call: Call, a: object, b: object) -> bool:
        """If the device is paused, defer `call(a, b)` until it resumes and return True."""
        if self.paused:
            self.backlog.append((call, a, b))
        return self.paused

    def _catch_up(self, _: object, __: object) -> None:
        self._saturated = False
        if not self.frozen:
            self.resume()
