"""Emulates links with netem on veth pairs: applies faults, and turns kernel counters into `LinkUsage`.

netem cannot classify packets, so `data_bytes` is 0. Lost frames are counted at the mean size of the others.
The times of packets are unknown, so a cellular radio counts as active when its counters are read.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import ExitStack
from pathlib import Path
from time import monotonic
from typing import Any, NamedTuple

from underlay.access.transceiver import Transceivers, fitted_radios, wait_max_s
from underlay.emulation.ether.hops import HopTotals
from underlay.emulation.mininet.hosts import namespace_of
from underlay.emulation.mininet.links import VethLink
from underlay.emulation.mininet.net import Network
from underlay.emulation.netem import qdisc
from underlay.errors import InputError
from underlay.event_queue import EventQueue
from underlay.faults import AnyFrameFault, Degrade, FrameFault
from underlay.faults.state import NetworkState, directions
from underlay.hosting.trace_file import trace_file
from underlay.kernel import rtnetlink
from underlay.kernel.namespace import Namespace
from underlay.kernel.reactor import Reactor
from underlay.links.link import LOST
from underlay.links.spec import LinkSpec
from underlay.network import Network as Graph
from underlay.plan import Plan
from underlay.tracing.trace import LinkUsage, TraceWriter


class NetemLink(VethLink):
    """A veth pair with netem on both ends. Takes the parameters of `TapLink`.

    Raises InputError for a spec that netem does not support, and NetlinkError if the kernel has no netem.
    """

    def __init__(
        self,
        node1: Any,
        node2: Any,
        *,
        model: tuple[LinkSpec, LinkSpec],
        name: str | None = None,
        **params: Any,
    ) -> None:
        self.name = name or f"{node1}-{node2}"
        self.forward, self.backward = model
        for spec in (self.forward, self.backward):
            qdisc.check_supported(spec, self.name)
        super().__init__(node1, node2, **params)
        for interface, spec in ((self.intf1, self.forward), (self.intf2, self.backward)):
            # One segment at a time, as on a wire: netem would delay and lose 64 KiB of TCP as one frame.
            one_by_one = rtnetlink.set_link(interface.index, segments_max=1)
            namespace_of(interface.node).submit(one_by_one, *qdisc.make(interface.index, spec))


class Netem:
    """Controls a network of `NetemLink`s. Usage goes to `trace`, which rotates at `trace_bytes_max`."""

    def __init__(
        self,
        network: Network,
        reactor: Reactor,
        trace: Path,
        *,
        trace_bytes_max: int | None = None,
        usage_interval_s: float = 1.0,
        graph: Graph | None = None,
    ) -> None:
        self.directions: list[Direction] = []
        for link in network.links:
            self.directions.append(Direction(link, link.intf1, link.forward))
            self.directions.append(Direction(link, link.intf2, link.backward))
        self._by_pair = {(direction.source, direction.target): direction for direction in self.directions}
        self._reactor = reactor
        self._files = ExitStack()
        self._trace = TraceWriter(self._files.enter_context(trace_file(trace, trace_bytes_max)))
        self._interval_s = usage_interval_s
        self._t0_s: float | None = None
        self._stopped = False
        self._transceivers = Transceivers(graph or Graph(()), 0, EventQueue())
        self._transceivers.write = self._trace.write

    def start(self, t0_s: float) -> None:
        self.end_probing()
        self._update()
        for direction in self.directions:
            direction.begin()
            direction.follow_sleep(self._transceivers.sleepers.asleep)
        self._t0_s = t0_s
        interval_end_s = t0_s + self._interval_s
        self._reactor.at(interval_end_s, lambda: self._end_interval(interval_end_s))

    def cut(self, pairs: Collection[tuple[str, str]]) -> None:
        self._change(pairs, Direction.cut)

    def restore(self, pairs: Collection[tuple[str, str]]) -> None:
        self._change(pairs, Direction.restore)

    def set_awake(self, device: str, awake: bool) -> None:
        self._update()
        self._write_usage()
        self._transceivers.set_awake(device, awake)
        for direction in self.directions:
            direction.follow_sleep(self._transceivers.sleepers.asleep)

    def lose_power(self, device: str) -> None:
        if self._transceivers:
            self.set_awake(device, awake=False)
            self._transceivers.lose_power(device)

    def check(self, medium: str, spec: LinkSpec) -> None:
        """Raise InputError if netem does not support `spec`."""
        qdisc.check_supported(spec, medium)

    def reconfigure(self, medium: str, source: str, target: str, spec: LinkSpec) -> None:
        """Queued packets keep their times, which netem fixes on their arrival."""
        self.check(medium, spec)
        self._by_pair[source, target].reconfigure(spec)

    def disturb(self, a: str, b: str, faults: tuple[AnyFrameFault, ...]) -> None:
        raise _no_frame_faults(a, b)

    def use_probe_specs(self, specs: Mapping[tuple[str, str], LinkSpec]) -> None:
        """Use other specs until `end_probing`, by `(medium, source)`."""
        for direction in self.directions:
            if (direction.medium, direction.source) in specs:
                direction.reconfigure(specs[direction.medium, direction.source])

    def end_probing(self) -> None:
        """Restore the planned specs."""
        for direction in self.directions:
            direction.reconfigure(direction.planned)

    def capture(self, _folder: Path) -> None:
        """Raise InputError, because the frames never leave the kernel."""
        raise InputError("netem captures no frames", key="--pcap", hint=qdisc.HINT)

    def totals(self) -> list[HopTotals]:
        """Return each direction's counters since `start`, or before that since its creation."""
        self._update()
        return [direction.totals() for direction in self.directions]

    def stop(self) -> list[HopTotals]:
        """Cut all links, finish the trace and return the final counters."""
        self._stopped = True
        self.cut(self._by_pair)
        totals = self.totals()
        self._write_usage()
        self._files.close()
        return totals

    def kernel_counters(self) -> dict[tuple[str, str], rtnetlink.LinkState]:
        """State of each interface by `(medium, device)`."""
        return {
            (direction.medium, direction.source): direction.namespace.links()[direction.interface]
            for direction in self.directions
        }

    def kill(self) -> None:
        """Close the trace. The qdiscs are removed with their interfaces."""
        self._stopped = True
        self._files.close()

    # ------------------------------------------------------------------------------------------------ records

    def _change(self, pairs: Iterable[tuple[str, str]], action: Callable[[Direction], None]) -> None:
        self._update()  # Count earlier drops first, because later ones have another cause.
        for pair in pairs:
            action(self._by_pair[pair])

    def _update(self) -> None:
        """Read all counters, with one netlink dump per device."""
        namespaces = {direction.namespace.inode: direction.namespace for direction in self.directions}
        counters = {inode: _read(namespace) for inode, namespace in namespaces.items()}
        for direction in self.directions:
            direction.update(counters[direction.namespace.inode][direction.index])

    def _end_interval(self, due_s: float) -> None:
        if self._stopped:
            return
        self._update()
        self._write_usage()
        next_s = due_s + self._interval_s
        self._reactor.at(next_s, lambda: self._end_interval(next_s))

    def _write_usage(self) -> None:
        if self._t0_s is None:
            return
        t_s = monotonic() - self._t0_s
        self._transceivers.events.run_until(t_s)
        for direction in self.directions:
            usage = direction.usage()
            if usage is not None:
                self._trace.write(t_s, usage)
                self._note_activity(usage)
        self._trace.flush()

    def _note_activity(self, usage: LinkUsage) -> None:
        if usage.airtime_s and usage.source in self._transceivers.sleepers.asleep:
            now_s = self._transceivers.events.now  # The kernel's counters show these frames only afterwards.
            self._transceivers.on_busy[usage.link][usage.source](now_s, now_s + usage.airtime_s)
        if usage.frames:
            for device in (usage.source, usage.target):
                radio = self._transceivers.find(device, usage.link)
                if radio:
                    radio.on_sent(usage.bytes_on_air, LOST)


class _Counts(NamedTuple):
    """A direction's counters at one moment, or their growth since such a moment."""

    sent: int
    ip_bytes: int
    lost: int
    queue_dropped: int
    cut_frames: int


class Direction:
    """The qdiscs and counters of one direction of a link."""

    def __init__(self, link: NetemLink, interface: Any, spec: LinkSpec) -> None:
        self.medium = link.name
        self.source: str = interface.node.name
        far_end = link.intf2 if interface is link.intf1 else link.intf1
        self.target: str = far_end.node.name
        self.namespace: Namespace = namespace_of(interface.node)
        self.index: int = interface.index
        self.interface: str = interface.name
        self.planned = self.spec = spec
        self.is_cut = False
        self.sent = self.ip_bytes = self.lost = self.queue_dropped = self.cut_frames = self.under_way = 0
        """Counted since the interface was created."""
        self.was_reconfigured = False
        """Whether the spec has changed since the run began."""
        self._source_asleep = self._target_asleep = False
        self._generation = 0
        self._read = qdisc.Counters()
        self._at_run_start = self._reported = self._snapshot()

    def update(self, counters: qdisc.Counters) -> None:
        """Add what the kernel has counted since the last update."""
        before = self._read
        self._read = counters
        self.sent += counters.frames - before.frames
        self.ip_bytes += counters.ip_bytes - before.ip_bytes
        lost = counters.lost - before.lost
        queue_dropped = counters.queue_dropped - before.queue_dropped
        # Frames that were dropped because an end was asleep do not count as losses.
        if self._target_asleep:
            lost = queue_dropped = 0
        elif self._source_asleep:
            queue_dropped = 0
        if self.is_cut:
            self.cut_frames += lost + queue_dropped
        else:
            self.lost += lost
            self.queue_dropped += queue_dropped
        self.under_way = counters.waiting

    def begin(self) -> None:
        """Take the baseline for the run's counters."""
        self._at_run_start = self._reported = self._snapshot()
        self.was_reconfigured = False

    def cut(self) -> None:
        """Drop all frames."""
        self.is_cut = True
        self.namespace.submit(*qdisc.cut(self.index, self._generation))

    def restore(self) -> None:
        """Undo `cut` with new qdiscs, which discards the frames that are still queued."""
        self.cut_frames += self.under_way
        self.under_way = 0
        self._generation += 1
        self._read = qdisc.Counters()
        self.is_cut = False
        self.namespace.submit(*qdisc.make(self.index, self.spec, self._generation), *self._sleep_requests())

    def follow_sleep(self, asleep: Collection[str]) -> None:
        """Block new frames while either end is asleep. A sleeping source's earlier frames still arrive."""
        source_asleep = self.source in asleep
        target_asleep = self.target in asleep
        if source_asleep != self._source_asleep or target_asleep != self._target_asleep:
            self._source_asleep = source_asleep
            self._target_asleep = target_asleep
            self._apply()

    def reconfigure(self, spec: LinkSpec) -> None:
        """Change the spec. A cut direction stays cut."""
        self.spec = spec
        self.was_reconfigured = True
        self._apply()

    def totals(self) -> HopTotals:
        """Return the counters since the run began."""
        sent, _, lost, queue_dropped, cut_frames = self._since(self._at_run_start)
        return HopTotals(
            medium=self.medium,
            source=self.source,
            target=self.target,
            offered=sent + lost + queue_dropped + cut_frames + self.under_way,
            dropped=lost + queue_dropped,
            cut=cut_frames,
            refused=0,
            written=sent,
            under_way=self.under_way,
        )

    def run_losses(self) -> tuple[int, int]:
        """Return the numbers of frames lost and transmitted since the run began."""
        counts = self._since(self._at_run_start)
        return counts.lost, counts.sent + counts.lost

    def usage(self) -> LinkUsage | None:
        """Return the usage since the last call, or None if the link was idle."""
        sent, ip_bytes, lost, queue_dropped, cut_frames = self._since(self._reported)
        self._reported = self._snapshot()
        if not (sent or lost or queue_dropped or cut_frames):
            return None
        frames = sent + lost
        if sent:
            mean_bytes = ip_bytes / sent
        elif self.sent:
            mean_bytes = self.ip_bytes / self.sent
        else:
            mean_bytes = 0.0
        bytes_on_air = ip_bytes + round(lost * mean_bytes) + frames * self.spec.overhead_bytes
        airtime_s = round(bytes_on_air * 8e-3 / self.spec.rate_kbps, 9)
        return LinkUsage(
            link=self.medium,
            source=self.source,
            target=self.target,
            frames=frames,
            bytes_on_air=bytes_on_air,
            airtime_s=airtime_s,
            received_s=airtime_s,
            lost=lost,
            queue_dropped=queue_dropped,
            cut=cut_frames,
        )

    def _apply(self) -> None:
        if self.is_cut:
            return
        requests = self._sleep_requests()
        if not requests:
            requests = qdisc.change(self.index, self.spec, self._generation)
        self.namespace.submit(*requests)

    def _sleep_requests(self) -> list[rtnetlink.Request]:
        if self._target_asleep:
            return qdisc.cut(self.index, self._generation)
        if not self._source_asleep:
            return []
        return qdisc.close_entry(self.index, self._generation)

    def _snapshot(self) -> _Counts:
        return _Counts(self.sent, self.ip_bytes, self.lost, self.queue_dropped, self.cut_frames)

    def _since(self, before: _Counts) -> _Counts:
        return _Counts(*(now - then for now, then in zip(self._snapshot(), before, strict=True)))


def check_supported(plan: Plan) -> None:
    """Raise InputError if netem does not support a channel, link, fault or TCP setting of the plan."""
    if plan.tcp.segment_bytes or plan.tcp.window_segments:
        raise InputError("netem cannot limit TCP's segments or window", key="tcp", hint=qdisc.HINT)
    if plan.network.nats:
        raise InputError("netem cannot emulate NAT", key=f"{plan.network.nats[0].table}.nat", hint=qdisc.HINT)
    if plan.network.channels:
        channel = plan.network.channels[0]
        raise InputError("netem cannot emulate a shared channel", key=channel.name, hint=qdisc.HINT)
    for link in plan.network.links:
        for spec in (link.forward, link.backward):
            qdisc.check_supported(spec, link.name)
    state = NetworkState(plan.network, plan.faults)
    for timed in sorted(plan.faults, key=lambda timed: timed.at_s):
        if isinstance(timed.fault, FrameFault):
            raise _no_frame_faults(timed.fault.a, timed.fault.b)
        if isinstance(timed.fault, Degrade):
            state.apply(timed.fault, timed.number, timed.ends)
            for name, source, target, spec in directions(plan.network, timed.fault.a, timed.fault.b):
                qdisc.check_supported(state.degraded(source, target, spec), name)


def missing_waits(graph: Graph) -> tuple[str, ...]:
    """Return a finding if the network needs listen windows, which netem lacks.

    This is not an error, because released specs have such networks.
    """
    waits = ((wait_max_s(device, radio), device.name) for device, radio in fitted_radios(graph))
    wait_s, name = max(waits, default=(0.0, ""))
    if not wait_s:
        return ()
    finding = f"netem has no listen windows, so frames arrive up to {wait_s:g} s too early, as at {name}"
    return (f"{finding}: {qdisc.HINT}",)


def _no_frame_faults(a: str, b: str) -> InputError:
    return InputError(
        "only the ether duplicates, reorders and corrupts frames", key=f"{a}-{b}", hint=qdisc.HINT
    )


def _read(namespace: Namespace) -> dict[int, qdisc.Counters]:
    with namespace.enter(), rtnetlink.RouteSocket() as route_socket:
        return qdisc.read(route_socket)
