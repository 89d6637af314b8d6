"""Runs a device's handlers in turns, which implement the node contract's durability guarantee.

A node may write to its store and then send "stored" in the same handler. If the message left at once, a power
cut could undo a write that a peer relies on. If each write waited for its own sync, the disk would limit the
node to one message for each sync. So sends are queued, and a turn does this:

1. It runs the handlers that are ready, for at most about `TURN_S`.
2. It flushes the trace, so that no peer acts on something that the trace lacks.
3. It sends the *early* messages: those that a node issued while it had no uncommitted write.
4. It commits the writes of all nodes with one sync.
5. It sends the *late* messages: those that a node issued after a write.

No message leaves before the earlier writes of its node are durable. For example, 100 observations reach a
sink in one turn. It writes each and replies to each, and the 100 replies leave together after one sync.

If an experiment or a fault sets the time of a commit, turns continue meanwhile, and only the sends that
follow a write wait for it.
"""

from __future__ import annotations

import asyncio
import sys
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from math import inf
from typing import Any

import msgspec

from underlay.clock import DeviceClock
from underlay.faults.kinds import SensorFault
from underlay.hosting.disks.deferring import DEFERRED_S
from underlay.hosting.disks.opening import NodeStore, open_disk
from underlay.hosting.disks.wear import Wear
from underlay.hosting.host_time import HostTime
from underlay.hosting.incarnation import Incarnation
from underlay.hosting.mutual_tls import MutualTls
from underlay.hosting.recording import Recorder
from underlay.hosting.streams import Streams
from underlay.hosting.timers import Timers
from underlay.kernel.dilation import monotonic, read_with_monotonic, uptime_s
from underlay.node import Address, address
from underlay.power.device_usage import DeviceUsage, written_bytes
from underlay.support.notices import NoticeLimit
from underlay.tracing.trace import (
    Event,
    MessagesSent,
    NodeStarted,
    SlowHandler,
    TornWrite,
    TraceFile,
    TraceWriter,
)

TURN_S = 0.02
"""After this long a turn commits and sends, however much is still waiting."""
SLOW_HANDLER_S = 0.01
USAGE_SPACING_S = 0.002
SERVICE_SLACK_S = 0.005
"""How late a service's timers may fire. An experiment's have no slack, because it measures times."""
INBOX_MAX = 2000
"""Above this many pending calls, external clients are not read. Above twice as many, datagrams are dropped.
"""

_Action = tuple[Callable[..., None], tuple[Any, ...]]
_NO_NODE = ""
"""Replaces the node's name in a call that the device makes for itself."""


class _SentCounter(msgspec.Struct):
    """The totals of one usage interval for one kind of message."""

    messages: int = 0
    size_bytes: int = 0
    hops: int = 0


class DiskFailed(Exception):
    """An injected fault failed a commit. This ends the device's nodes but not the run."""


class DeviceLoop:
    """The turns, timers, disk and trace that a device's nodes share. Calls are queued until `start`."""

    def __init__(
        self, incarnation: Incarnation, loop: asyncio.AbstractEventLoop, trace: TraceFile | None
    ) -> None:
        self.incarnation = incarnation
        self.loop = loop
        self.hops = incarnation.hops
        self.failure: asyncio.Future[None] = loop.create_future()
        """Holds the exception of a handler; never completes otherwise."""
        self.timers = Timers(loop, SERVICE_SLACK_S if incarnation.run is None else 0.0)
        self.tls = None
        if incarnation.identity:
            self.tls = MutualTls(incarnation.identity, incarnation.hosts)
        self._notices = NoticeLimit()
        is_large = {node.name: node.large_store for node in incarnation.plan.nodes}
        self._deferred = {
            node.name: node.deferred_prefixes for node in incarnation.plan.nodes if node.deferred_prefixes
        }
        self.disk = open_disk(
            incarnation.store, large=any(is_large.values()), nodes=tuple(is_large), deferred=self._deferred
        )
        endurance_bytes = incarnation.endurance_bytes
        if endurance_bytes is None:
            self.wear = None
        else:
            self.wear = Wear(incarnation.store, endurance_bytes)
        self.clock = incarnation.clock
        self.clock_step_s = 0.0
        self.sensor_faults: tuple[SensorFault, ...] = ()
        self.idle_interfaces: tuple[str, ...] = ()
        self.dropped = self._written_bytes = 0
        self._disk_s = 0.0
        """The time spent in commits since the last `DeviceUsage` record."""
        self.listeners: list[Callable[[], None]] = []
        """Called after a turn that leaves the device not busy, to resume reading from external clients."""
        self.associate: Callable[[str, float], None] | None = None
        """Passes `RadioContext.associate` to the supervisor."""
        self.recorder: Recorder | None = None
        if incarnation.messages is not None:
            path, describe = incarnation.messages
            self.recorder = Recorder(path, describe, incarnation.device, self.t, incarnation.duration_s)
        self._t0_s: float | None = None
        self._elapsed_s = monotonic
        self._started = False
        self._trace = TraceWriter(trace) if trace is not None else None
        self._host_time: HostTime | None = None
        self._slow_commit_s = 0.0
        self._syncing: Sequence[NodeStore] = []
        """The stores in the slow commit that is under way."""
        self._after_sync: list[_Action] = []
        self._disk_fails = False
        self._devices = {ip: device for device, ip in incarnation.addresses.items()}
        self._nodes_by_port = {port: name for name, port in incarnation.ports.items()}
        self._inbox: deque[tuple[str, Callable[..., None], tuple[Any, ...]]] = deque()
        self._early: list[_Action] = []
        self._late: list[_Action] = []
        self._unflushed: dict[Streams, None] = {}
        self._turn_due = False
        self._interval_end_s = incarnation.usage_interval_s
        devices = list(incarnation.addresses)
        # Stagger the devices' usage records within 90 % of the interval; see `_count_usage`.
        spacing_s = min(USAGE_SPACING_S, 0.9 * incarnation.usage_interval_s / len(devices))
        self._usage_phase_s = spacing_s * devices.index(incarnation.device)
        self._sent: dict[tuple[str, str, bool], _SentCounter] = {}
        """By sender, message, and whether it carries payload."""

    def start(self, t0_s: float) -> None:
        """Power on at `t0_s`, the monotonic time of the run's start, or at once if that has passed."""
        self._t0_s = t0_s
        if self.incarnation.run is None:
            # A service's clock must include the time while the machine is suspended, because its readings age
            # meanwhile. An emulated network is suspended together with the machine.
            self._elapsed_s = uptime_s
            up_s, monotonic_s = read_with_monotonic(uptime_s)
            self._t0_s += up_s - monotonic_s
        self.timers.set(("start",), max(0.0, t0_s - monotonic()), self._begin)

    def _begin(self, _token: int) -> None:
        if self.disk.torn:
            self.trace(TornWrite(), None)
        for node in self.incarnation.plan.nodes:
            self.trace(NodeStarted(self.incarnation.number), node.name)
        self._started = True
        self._schedule_turn()
        if self._trace is not None:
            self._count_usage()
            if self.incarnation.run is not None and self.incarnation.duration_s < inf:
                self._host_time = HostTime(self.t())
        if self._deferred:
            self._on_deferred_due()

    def fail(self, error: BaseException) -> None:
        """End the device with a fatal error, such as a bug or a full disk."""
        if not self.failure.done():
            self.failure.set_exception(error)

    def notify(self, text: str) -> None:
        """Write a problem to the device's log, unless it was written recently."""
        if self._notices.admits(text, monotonic()):
            with suppress(OSError):  # the disk may be full
                sys.stderr.write(f"{text}\n")

    # ----------------------------------------------------------------------------------------------- the turn

    def call(self, node: str, handler: Callable[..., None], *arguments: Any) -> None:
        """Run `handler` in the next turn. A slow handler is attributed to `node`."""
        self._inbox.append((node, handler, arguments))
        if not self._turn_due and self._started:
            self._turn_due = True
            self.loop.call_soon(self._turn)

    def cancel_calls(self, node: str) -> None:
        """Drop the node's queued calls and its timers."""
        self._inbox = deque(call for call in self._inbox if call[0] != node)
        self.timers.cancel_if(lambda key: isinstance(key, tuple) and key[0] == node)

    def send(self, store: NodeStore, action: Callable[..., None], *arguments: Any) -> None:
        """Do `action` at the end of this turn, after the commit if anything was written to `store` in it."""
        if store.dirty:
            self._late.append((action, arguments))
        elif store in self._syncing:
            self._after_sync.append((action, arguments))
        else:
            self._early.append((action, arguments))

    def when_durable(self, store: NodeStore, action: Callable[..., None], *arguments: Any) -> None:
        """Do `action` after this turn, once everything written to `store` is durable."""
        if self._slow_commit_s or self._syncing:
            self.send(store, action, *arguments)  # It must not wait for the writes of other nodes.
        else:
            self._late.append((action, arguments))

    def _turn(self) -> None:
        try:
            self._trace_host_time()  # Keeps the idle time before this turn out of its span.
            end_s = monotonic() + TURN_S
            while self._inbox:
                node, handler, arguments = self._inbox.popleft()
                finished_s = self._run(node, handler, arguments)
                if finished_s > end_s:
                    break
                if not self._inbox:
                    self._send_early()  # Local messages are handled in the same turn.
            self._send_early()
            if not self._syncing:
                if self.disk.dirty:
                    self._commit()
                self._do(self._late)
            self._trace_host_time()
        except Exception as error:
            self.fail(error)
            return
        if not self.busy():
            for resume_callers in self.listeners:
                resume_callers()
        self._schedule_turn()

    def _schedule_turn(self) -> None:
        self._turn_due = bool(self._inbox)
        if self._inbox:
            self.loop.call_soon(self._turn)

    def _send_early(self) -> None:
        """Flush the trace, then send the messages issued before any write."""
        if self._trace is not None:
            self._trace.flush()
        if self._early:
            self._do(self._early)

    def disturb_disk(self, commit_s: float, fails: bool) -> None:
        """From now on a commit takes at least `commit_s`, or the next one fails."""
        self._slow_commit_s = commit_s
        self._disk_fails = fails

    def _commit(self) -> None:
        if self._disk_fails:
            raise DiskFailed("a fail-disk fault made the commit fail")
        if self._trace is not None:
            self._close_interval(self.t())
            size_bytes = written_bytes(sum(store.batch_bytes for store in self.disk.dirty_stores()))
            if self.wear is not None:
                self.wear.add(size_bytes)
            self._written_bytes += size_bytes
        if self._slow_commit_s:
            # The real commit happens now. It looks slow because the late messages wait for a timer.
            self._syncing = self.disk.dirty_stores()
            self._after_sync = self._late
            self._late = []
            self.timers.set(("sync",), self._slow_commit_s, self.call, _NO_NODE, self._end_slow_commit)
        started_s = monotonic()
        self.disk.commit()
        self._disk_s += max(self._slow_commit_s, monotonic() - started_s)

    def _on_deferred_due(self, _token: int = 0) -> None:
        self._commit_deferred()
        self.timers.set(("deferred",), DEFERRED_S, self.call, _NO_NODE, self._on_deferred_due)

    def _commit_deferred(self) -> None:
        """Commit the deferred writes, unless other writes are pending.

        In that case the end of the turn commits, which keeps the messages in order.
        """
        if self._deferred and not self.disk.dirty and not self.failure.done():
            self.disk.commit()

    def _end_slow_commit(self, _token: int) -> None:
        self._early += self._after_sync
        self._syncing = []
        self._after_sync = []

    def busy(self, times: int = 1) -> bool:
        """Whether more than `times * INBOX_MAX` calls are pending."""
        return len(self._inbox) > times * INBOX_MAX

    def _run(self, node: str, handler: Callable[..., None], arguments: tuple[Any, ...]) -> float:
        started_s = monotonic()
        handler(*arguments)
        ended_s = monotonic()
        if ended_s - started_s > SLOW_HANDLER_S:
            name = getattr(handler, "__name__", "handler")
            self.trace(SlowHandler(name, round((ended_s - started_s) * 1e3, 1)), node)
        return ended_s

    def _do(self, actions: list[_Action]) -> None:
        for action, arguments in actions:
            action(*arguments)
        actions.clear()
        for streams in self._unflushed:
            streams.flush()
        self._unflushed.clear()

    def flush_later(self, streams: Streams) -> None:
        """Flush `streams` after the current batch of sends."""
        self._unflushed[streams] = None

    # --------------------------------------------------------------------------------- clock, trace, counters

    def t(self) -> float:
        """Global seconds since the run's start; 0 before it."""
        if self._t0_s is None:
            return 0.0
        return self._elapsed_s() - self._t0_s

    def set_clock(self, clock: DeviceClock, step_s: float) -> None:
        """Apply a clock fault. It arrives late, so the offset is adjusted to keep the clock monotonic."""
        t_s = self.t()
        if self._started:
            ahead_s = max(0.0, self.clock.read(t_s) - clock.read(t_s))
        else:
            ahead_s = 0.0
        self.clock = msgspec.structs.replace(clock, offset_s=clock.offset_s + ahead_s)
        self.clock_step_s = step_s - ahead_s

    def trace(self, event: Event, node: str | None) -> None:
        """Buffer a trace event of a node, or of the device if `node` is None."""
        if self._trace is None:
            return
        t_s = self.t()
        if t_s <= self.incarnation.duration_s:
            self._close_interval(t_s)
            self._trace.write(t_s, event, self.incarnation.device, node)

    def count(
        self, sender: str, message: str, payload: bool, size_bytes: int, hops: int, times: int = 1
    ) -> None:
        """Count for `MessagesSent`; `hops` and `size_bytes` are those of one message."""
        if self._trace is None:
            return
        t_s = self.t()
        if t_s > self.incarnation.duration_s:
            return
        self._close_interval(t_s)
        key = (sender, message, payload)
        counter = self._sent.get(key)
        if counter is None:
            counter = self._sent[key] = _SentCounter()
        counter.messages += times
        counter.size_bytes += times * size_bytes
        counter.hops += times * hops

    def _trace_host_time(self) -> None:
        if self._host_time is not None:
            busy = self._host_time.end_span(self.t())
            if busy is not None:
                self.trace(busy, None)

    def _count_usage(self, _token: int = 0) -> None:
        """Write the usage counters shortly after each interval, at a different moment on each device.

        If a thousand devices woke at the same moment, they would delay all messages in flight.
        """
        self._close_interval(self.t())
        self.timers.set(("usage",), self._interval_end_s + self._usage_phase_s - self.t(), self._count_usage)

    def _close_interval(self, t_s: float) -> None:
        """Write the counters of an interval that has ended, before anything later is counted or traced."""
        if t_s >= self._interval_end_s:
            interval_s = self.incarnation.usage_interval_s
            self.flush_usage(self._interval_end_s)
            self._interval_end_s = (t_s // interval_s + 1) * interval_s

    def flush_usage(self, t_s: float | None = None) -> None:
        """Write the counters to the trace, by default with the present time."""
        if self._trace is None:
            return
        if t_s is None:
            t_s = self.t()
        t_s = min(t_s, self.incarnation.duration_s)
        for (sender, message, payload), counter in self._sent.items():
            event = MessagesSent(message, counter.messages, counter.size_bytes, payload, counter.hops)
            self._trace.write(t_s, event, self.incarnation.device, sender)
        self._sent.clear()
        if self.dropped or self._written_bytes:
            usage = DeviceUsage(
                busy_s=0.0,
                dropped=self.dropped,
                written_bytes=self._written_bytes,
                disk_s=round(self._disk_s, 6),
            )
            self._trace.write(t_s, usage, self.incarnation.device)
            self.dropped = 0
            self._written_bytes = 0
            self._disk_s = 0.0
        self._trace.flush()

    # ---------------------------------------------------------------------------------------------- addresses

    def locate(self, peer: Address) -> tuple[str, int] | None:
        """Return the IP address and port of a node, or None if it is unknown."""
        device, _, node = peer.partition("/")
        ports = self.incarnation.ports
        ip = self.incarnation.addresses.get(device)
        port = ports.get(peer, ports.get(node))
        if ip is not None and port is not None:
            return ip, port
        return None

    def address_at(self, ip: str, port: int) -> Address | None:
        """Return the node with this IP address and port, or None."""
        device = self._devices.get(ip)
        node = self._nodes_by_port.get(port)
        if device is not None and node is not None:
            return address(device, node)
        return None

    def device_at(self, ip: str) -> str | None:
        """The device with that address."""
        return self._devices.get(ip)
