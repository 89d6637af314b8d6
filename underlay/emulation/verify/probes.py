"""Sends probe frames over the links and records their arrival with kernel timestamps.

Probes go to the nearest-bridge address (IEEE 802.1Q, table 8-1), which no bridge forwards. It is a group
address, so on a channel a probe is a broadcast. `probe_checks` evaluates the results.

A stream's *place* is its index in the list of streams. Each probe carries that place and its own number.
"""

from __future__ import annotations

import select
import socket
import struct
import time
from collections import Counter
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from heapq import heapify, heapreplace
from math import ceil, inf, sqrt

import msgspec

from underlay.emulation.ether.process import PROBE_ETHERTYPE
from underlay.emulation.verify.sampling import DIRECTIONS_MAX, sample, senders_of
from underlay.kernel import dilation
from underlay.kernel.namespace import Namespace
from underlay.kernel.realtime import PROBER_PRIORITY, realtime
from underlay.kernel.timerfd import Timer
from underlay.links.spec import LinkSpec
from underlay.network import Network

WINDOW_S = 5.4
"""Minimum duration of a stream: 5 s to measure the rate, plus a margin for the delay."""
FRAMES_FOR_DELAY = 100
"""Minimum number of arrivals for a 99th percentile."""
FRAMES_FOR_RATE = 20

_BUDGET_PER_S = 10_000
"""Total rate of arrivals that the ether and the prober can sustain without lagging."""
_PER_STREAM_PER_S = 150
_LONGEST_WINDOW_S = 10.5
_SPARE_RATIO = 1.2
"""The least margin on the number of probes. It also covers those that a full queue drops."""
_DEVIATIONS = 5.0
"""The margin for random loss, in standard deviations. One unlucky direction leaves a run not verified."""
_LONGEST_BURST_RATIO = 8.0
_DELAY_MAX_MS = 2_000.0
_SIZE_MIN_BYTES, _SIZE_MAX_BYTES = 46, 1500
_HEAD_START_FRAMES = 3
_OVERLOAD_RATIO = 1.02
"""Probes are offered slightly faster than the link sends, so that it never idles."""
_NEAREST_BRIDGE = bytes.fromhex("0180c200000e")
_CLOSERS = 32
_SENDS_PER_POLL = 8
_DRAIN_TIMEOUT_S = 2.0
"""Extra wait for probes that a stall of the machine left in flight."""
_KEY = struct.Struct("<HHI")
_TIMESPEC = struct.Struct("@qq")
_SO_TIMESTAMPNS = 35
_SO_RCVBUFFORCE = 33
_SOL_PACKET = 263
_PACKET_STATISTICS = 6
_RECEIVE_BUFFER_BYTES = 1 << 22
_ETHERNET_HEADER_BYTES = 14
_NO_TIMEOUT = -1


class ProbePoint(msgspec.Struct, frozen=True):
    """An interface of a device on which probes are sent and received."""

    device: str
    medium: str
    namespace: Namespace
    interface: str


class Stream(msgspec.Struct, frozen=True):
    """The probes that one device sends over one medium."""

    medium: str
    source: str
    targets: tuple[str, ...]
    shared: bool
    """Whether the medium is a channel, which several streams saturate together."""
    spec: LinkSpec
    probe_spec: LinkSpec
    """The spec used during probing: `spec` with scaled time and rate."""
    time_scale: float
    """Speed-up of time (at least 1), so that a slow link carries enough probes."""
    rate_scale: float
    """Reduction of the rate (at most 1), so that few probes saturate a fast link."""
    size_bytes: int
    """Size of a probe, counted as an IP packet."""
    frames: int
    interval_s: float

    @property
    def limited(self) -> bool:
        """Whether the medium has a rate limit. If so, the probes saturate it."""
        return self.spec.rate_kbps < inf or bool(self.spec.opportunities_ms)

    @property
    def group(self) -> tuple[str, str]:
        """The unit whose rate is measured: `(medium, source)`, or `(medium, "*")` for a channel."""
        if self.shared:
            return self.medium, "*"
        return self.medium, self.source

    @property
    def longest_s(self) -> float:
        """Upper bound on the time until the last probe arrives."""
        waits_ms = self.probe_spec.delay_ms + self.probe_spec.jitter_ms
        sending_s = self.frames * self.interval_s * 1.04  # The probes are offered faster than the link sends.
        margin_s = 0.1 / dilation.factor()
        return sending_s + waits_ms * 1e-3 + margin_s


def plan_streams(network: Network) -> list[Stream]:
    """Plan a stream for each sender of a sample, scaled to fit the time limit and the probe budget."""
    senders = sample(senders_of(network), _weight)
    # On a channel, a probe arrives at every hearer.
    total_weight = sum(len(sender.targets) * _weight(sender.spec) for sender in senders)
    members = Counter(sender.medium for sender in senders if sender.shared)
    streams = []
    for sender in senders:
        per_s = min(_PER_STREAM_PER_S, _BUDGET_PER_S * _weight(sender.spec) / max(1.0, total_weight))
        streams.append(
            _stream(sender.medium, sender.source, sender.targets, sender.spec, per_s, members[sender.medium])
        )
    return streams


def _weight(spec: LinkSpec) -> float:
    """How many directions' shares of the probe budget one direction with this spec needs."""
    share = _BUDGET_PER_S * _LONGEST_WINDOW_S / DIRECTIONS_MAX
    return max(1.0, _probes_needed(spec) / share)


def _probes_needed(spec: LinkSpec) -> float:
    """How many probes make it almost certain that `FRAMES_FOR_DELAY` arrive, up to what a stream can send."""
    probes_max = _PER_STREAM_PER_S * _LONGEST_WINDOW_S
    # A probe has several fragments only if even the smallest one has.
    survival = (1.0 - spec.loss_ratio) ** spec.fragments(_SIZE_MIN_BYTES)
    if survival == 0.0:
        return probes_max
    # Bursts increase the variance of the number of losses, by this factor in the Gilbert model.
    burstiness = max(1.0, 2.0 * spec.burst_frames * (1.0 - spec.loss_ratio) - 1.0)
    margin = _DEVIATIONS * sqrt((1.0 - survival) * burstiness)
    # The expected number of arrivals solves: arrivals - margin * sqrt(arrivals) = FRAMES_FOR_DELAY.
    arrivals = ((margin + sqrt(margin**2 + 4.0 * FRAMES_FOR_DELAY)) / 2.0) ** 2
    if spec.loss_ratio:
        # One very long burst is more likely than the variance suggests.
        arrivals += _LONGEST_BURST_RATIO * (spec.burst_frames - 1.0)
    return min(probes_max, max(arrivals, FRAMES_FOR_DELAY * _SPARE_RATIO) / survival)


def _stream(
    medium: str, source: str, targets: tuple[str, ...], spec: LinkSpec, per_s: float, members: int = 0
) -> Stream:
    """Plan a stream of about `per_s` probes per real second.

    `members` is the number of senders on a channel, or 0 for a link. A dilated run speeds up the probed link
    by the dilation factor, so that probing takes no longer than usual.
    """
    senders = max(1, members)
    probes_needed = _probes_needed(spec)
    window_s = min(_LONGEST_WINDOW_S, max(WINDOW_S, probes_needed / per_s))
    size_bytes = _SIZE_MIN_BYTES
    capacity_per_s = inf
    if spec.opportunities_ms:
        size_bytes = max(_SIZE_MIN_BYTES, min(_SIZE_MAX_BYTES, spec.mtu_bytes))
        capacity_per_s = spec.trace_packets_per_s(size_bytes) / senders
    elif spec.rate_kbps < inf:
        # At this size, the probes just fill the medium. 1 kbit/s is 125 bytes per second.
        fits_bytes = int(spec.rate_kbps * 125.0 / (per_s * senders)) - spec.overhead_bytes
        size_bytes = max(_SIZE_MIN_BYTES, min(_SIZE_MAX_BYTES, spec.mtu_bytes, fits_bytes))
        capacity_per_s = 1.0 / (spec.airtime_s(size_bytes) * senders)
    # Speed up a link that cannot carry the probes within the window, or whose delay is too long.
    speed_up = 1.0 if capacity_per_s >= probes_needed / window_s else per_s / capacity_per_s
    time_scale = max(1.0, speed_up, (spec.delay_ms + spec.jitter_ms) / _DELAY_MAX_MS)
    rate_scale = 1.0
    sent_per_s = per_s
    if capacity_per_s < inf:
        # Reduce the rate of a link that is too fast for the probes to saturate.
        excess = capacity_per_s * time_scale / per_s
        rate_scale = 1.0 if excess <= 1.1 else 1.0 / excess
        sent_per_s = capacity_per_s * time_scale * rate_scale * _OVERLOAD_RATIO
    time_scale *= dilation.factor()
    return Stream(
        medium=medium,
        source=source,
        targets=targets,
        shared=members > 0,
        spec=spec,
        probe_spec=_scaled(spec, time_scale, rate_scale),
        time_scale=time_scale,
        rate_scale=rate_scale,
        size_bytes=size_bytes,
        frames=ceil(window_s * sent_per_s) + _HEAD_START_FRAMES,
        interval_s=1.0 / sent_per_s / dilation.factor(),
    )


def _scaled(spec: LinkSpec, time_scale: float, rate_scale: float) -> LinkSpec:
    return msgspec.structs.replace(
        spec,
        rate_kbps=spec.rate_kbps * time_scale * rate_scale,
        delay_ms=spec.delay_ms / time_scale,
        jitter_ms=spec.jitter_ms / time_scale,
        duty_cycle_ratio=1.0,
        measured=None,
        # One fade or outage could drop all probes, so probes are lost frame by frame, with the same mean.
        fade_s=0.0,
        outage_ratio=0.0,
        # Probes measure `loss_ratio`. As broadcasts, they would also suffer the loss that retries repair.
        attempt_loss_ratio=0.0,
        opportunities_ms=tuple(at_ms / (time_scale * rate_scale) for at_ms in spec.opportunities_ms),
    )


class Observations(msgspec.Struct, frozen=True):
    """Send and arrival times of probes, in seconds of `dilation.monotonic`."""

    sent_s: list[list[float]]
    """By stream and number."""
    received_s: list[dict[tuple[int, str], float]]
    """By stream and `(number, receiving device)`."""
    clock_step_s: float
    """How far the wall clock, which kernel timestamps use, was stepped during probing."""
    receiver_drops: int
    """Probes that arrived and found the prober's own socket buffer full."""
    series: int = 0


def key(stream: int, number: int, series: int = 0) -> bytes:
    """Return the identifier that a probe carries and the ether logs."""
    return _KEY.pack(series, stream, number)


def probe(
    points: Sequence[ProbePoint],
    streams: Sequence[Stream],
    series: int = 0,
    under_way: Callable[[], int] = lambda: 0,
) -> Observations:
    """Send all streams concurrently and collect the arrivals.

    Args:
        series: distinguishes these probes from earlier ones that may still arrive.
        under_way: returns the number of frames in flight.
    """
    used = {(stream.medium, device) for stream in streams for device in (stream.source, *stream.targets)}
    prober = _Prober([point for point in points if (point.medium, point.device) in used], streams, series)
    try:
        with realtime(PROBER_PRIORITY):
            return prober.run(under_way)
    finally:
        prober.close()


class _Prober:
    def __init__(self, points: Sequence[ProbePoint], streams: Sequence[Stream], series: int) -> None:
        self._streams = streams
        self._series = series
        self._sent_s: list[list[float]] = [[] for _ in streams]
        self._received_s: list[dict[tuple[int, str], float]] = [{} for _ in streams]
        self._timer = Timer()
        self._poll = select.epoll()
        self._poll.register(self._timer.fd, select.EPOLLIN | select.EPOLLET)
        self._sockets: dict[tuple[str, str], socket.socket] = {}
        self._devices: dict[int, tuple[socket.socket, str]] = {}
        ethertype = int.from_bytes(PROBE_ETHERTYPE)
        for point in points:
            # Protocol 0 until it is bound, or it would receive from all interfaces.
            sock = point.namespace.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
            self._sockets[point.medium, point.device] = sock
            sock.setblocking(False)
            try:
                sock.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, _RECEIVE_BUFFER_BYTES)
            except PermissionError:  # Only root may exceed net.core.rmem_max.
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, _RECEIVE_BUFFER_BYTES)
            sock.setsockopt(socket.SOL_SOCKET, _SO_TIMESTAMPNS, 1)
            sock.bind((point.interface, ethertype))
            self._devices[sock.fileno()] = sock, point.device
            self._poll.register(sock.fileno(), select.EPOLLIN)

    def close(self) -> None:
        self._poll.close()
        self._timer.close()
        # Closing a packet socket waits for a kernel grace period. Threads let those waits overlap.
        with ThreadPoolExecutor(_CLOSERS) as closers:
            for sock in self._sockets.values():
                closers.submit(sock.close)

    def run(self, under_way: Callable[[], int]) -> Observations:
        """Send all streams on their schedules, and then wait for the probes that are `under_way`."""
        clock_offset_s = _wall_minus_monotonic_s()
        start_s = dilation.monotonic() + 0.02
        # Stagger the streams to avoid an unrealistic burst.
        schedule = [
            (start_s + stream.interval_s * place / len(self._streams), place)
            for place, stream in enumerate(self._streams)
        ]
        heapify(schedule)
        templates = [self._frame_template(stream) for stream in self._streams]
        end_s = start_s + max((stream.longest_s for stream in self._streams), default=0.0)
        while True:
            due_s = end_s
            if schedule:
                next_send_s, _ = schedule[0]
                due_s = min(next_send_s, end_s)
            now_s = dilation.monotonic()
            if due_s == inf or now_s >= end_s:
                break
            if due_s > now_s:
                self._timer.set(due_s)
                self._receive(_NO_TIMEOUT, clock_offset_s)
                continue
            for _ in range(_SENDS_PER_POLL):
                due_s, place = schedule[0]
                if due_s > now_s:
                    break
                next_send_s = self._send(place, templates[place], due_s)
                heapreplace(schedule, (next_send_s, place))
            self._receive(0, clock_offset_s)
        while under_way() and dilation.monotonic() < end_s + _DRAIN_TIMEOUT_S:
            self._receive(0.01, clock_offset_s)
        self._receive(0, clock_offset_s)
        return Observations(
            sent_s=self._sent_s,
            received_s=self._received_s,
            clock_step_s=_wall_minus_monotonic_s() - clock_offset_s,
            receiver_drops=sum(self._drops(sock) for sock in self._sockets.values()),
            series=self._series,
        )

    def _send(self, place: int, template: tuple[socket.socket, bytes, bytes], due_s: float) -> float:
        """Send the next probe (a few at first, to fill the queue). Return when the following one is due."""
        stream = self._streams[place]
        sent_s = self._sent_s[place]
        sock, header, padding = template
        frames = _HEAD_START_FRAMES if stream.limited and not sent_s else 1
        for _ in range(frames):
            sent_s.append(dilation.monotonic())
            sock.send(header + key(place, len(sent_s) - 1, self._series) + padding)
        if len(sent_s) < stream.frames:
            return due_s + stream.interval_s
        return inf

    def _receive(self, timeout: float, wall_minus_monotonic_s: float) -> None:
        for fd, _ in self._poll.poll(timeout):
            if fd not in self._devices:
                continue
            sock, device = self._devices[fd]
            try:
                while True:
                    frame, ancillary, _, _ = sock.recvmsg(64, 64)
                    series, place, number = _KEY.unpack_from(frame, _ETHERNET_HEADER_BYTES)
                    if series != self._series:
                        continue
                    _level, _type, timestamp = ancillary[0]
                    seconds, nanoseconds = _TIMESPEC.unpack_from(timestamp)
                    at_s = (seconds - wall_minus_monotonic_s + nanoseconds * 1e-9) / dilation.factor()
                    self._received_s[place].setdefault((number, device), at_s)
            except BlockingIOError:
                pass

    def _frame_template(self, stream: Stream) -> tuple[socket.socket, bytes, bytes]:
        """Return the stream's socket, and the bytes before and after the key in each of its probes."""
        sock = self._sockets[stream.medium, stream.source]
        *_, source_mac = sock.getsockname()
        header = _NEAREST_BRIDGE + source_mac + PROBE_ETHERTYPE
        return sock, header, bytes(stream.size_bytes - _KEY.size)

    @staticmethod
    def _drops(sock: socket.socket) -> int:
        _, drops = struct.unpack("=II", sock.getsockopt(_SOL_PACKET, _PACKET_STATISTICS, 8))
        return int(drops)


def _wall_minus_monotonic_s() -> float:
    """Return the offset between the clocks, from the fastest of 20 readings."""
    readings = []
    for _ in range(20):
        before_ns = time.monotonic_ns()
        wall_ns = time.time_ns()
        after_ns = time.monotonic_ns()
        duration_ns = after_ns - before_ns
        midpoint_ns = (before_ns + after_ns) // 2
        readings.append((duration_ns, wall_ns - midpoint_ns))
    _, offset_ns = min(readings)
    return offset_ns * 1e-9
