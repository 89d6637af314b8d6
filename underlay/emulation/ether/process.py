"""The ether's process: executes commands, and writes `LinkUsage` and `EtherLag` to its trace.

It asks for real-time priority, so that frames do not wait for a node's time slice. Garbage collection is off,
because the loop creates no reference cycles.
"""

from __future__ import annotations

import gc
import os
import signal
from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import partial
from itertools import islice
from multiprocessing.connection import Connection
from pathlib import Path
from time import process_time

import msgspec

from underlay.emulation.ether.drops import FrameDrops
from underlay.emulation.ether.hops import ETHERNET_BYTES, Hop, Media, Outcome, Port, Tap
from underlay.emulation.ether.lag import EtherLag
from underlay.emulation.ether.loop import EtherLoop
from underlay.emulation.ether.messages import Answer, Failed, FrameOutcome, Lags, ProbeLog, Totals
from underlay.emulation.ether.nat import FrameFilter
from underlay.emulation.ether.pauses import SAMPLE_INTERVAL_S, Pauses
from underlay.emulation.ether.pcap import FrameCapture
from underlay.emulation.ether.tcp_clamp import TcpClamp
from underlay.faults import AnyFrameFault
from underlay.kernel.dilation import factor, monotonic, real_s
from underlay.kernel.processes import close_all_but, die_with_parent
from underlay.kernel.realtime import ETHER_PRIORITY, become_realtime
from underlay.links.link import CUT
from underlay.links.spec import LinkSpec
from underlay.nat import NatFilter
from underlay.network import addresses
from underlay.paths.tcp import TcpTuning
from underlay.plan import Plan
from underlay.tracing.trace import Event, TraceWriter

PROBE_ETHERTYPE = b"\x88\xb5"
"""Local experimental ethertype 1 (IEEE 802), which no protocol uses."""
PROBE_KEY_BYTES = 8
"""Length of the identifier at the start of a probe's payload."""

_HOPS_PER_SLICE = 16
"""How many usage records are written before the loop handles frames again."""
_SLICE_PAUSE_S = 100e-6


def become_ether(parent: int, keep: Collection[int]) -> None:
    """Set up a forked child as the ether's process.

    It dies with `parent`, and closes all descriptors but `keep` and the standard ones. It ignores SIGINT and
    SIGTERM, so that the runner can stop it in order.
    """
    die_with_parent()
    if os.getppid() != parent:
        os._exit(1)
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    close_all_but(*keep)
    gc.disable()
    gc.freeze()
    become_realtime(ETHER_PRIORITY)


class EtherProcess:
    """Runs the loop and executes commands.

    A command is a public method of this class with its arguments, as a pickle from the parent process. The
    answer is msgpack, because it can hold the outcomes of 50,000 probes.
    """

    def __init__(
        self, plan: Plan, ports: Sequence[Port], control: Connection, trace: TraceWriter, live: bool
    ) -> None:
        self._plan = plan
        self._addresses = addresses(plan.network)
        self._live = live
        self._media = media = Media(plan.network, ports, plan.seed, plan.duration_s)
        self._control = control
        self._trace = trace
        media.transceivers.write = self._write
        self._interval_s = plan.usage_interval_s
        self._loop = EtherLoop(media.taps, media.agenda, media.duplicates, plan.frame_class)
        self._loop.unmetered_port = plan.unmetered_port
        tuning = TcpTuning(plan.network, plan.tcp)
        if tuning.has_effect:
            self._loop.tcp_clamp = TcpClamp(tuning, self._addresses)
        self._loop.on_readable(control.fileno(), self._on_command)
        self._capture: FrameCapture | None = None
        self._probes: list[FrameOutcome] | None = None
        self._t0_s: float | None = None
        self._started_cpu_s = self._reported_cpu_s = process_time()
        self._started_s = self._reported_s = monotonic()
        self._failure = ""
        """A write error, such as a full disk. It is reported in the next answer."""

    def run(self) -> None:
        """Run until `stop` is called or the control socket closes."""
        self._loop.run()

    # ----------------------------------------------------------------------------------------------- commands

    def start(self, t0_s: float) -> None:
        """Reset the models and start the trace at monotonic time `t0_s`."""
        self._loop.at(t0_s, lambda: self._begin(t0_s))

    def cut(self, pairs: Sequence[tuple[str, str]], cut: bool) -> None:
        self._loop.advance(monotonic())
        self._media.cut(pairs, cut)

    def set_awake(self, device: str, awake: bool) -> None:
        self._loop.drain(device)
        self._loop.advance(monotonic())
        self._media.transceivers.set_awake(device, awake)
        self._loop.set_alarm()

    def lose_power(self, device: str) -> None:
        self._loop.advance(monotonic())
        self._media.lose_power(device)

    def reconfigure(self, medium: str, source: str, target: str, spec: LinkSpec, nth: int) -> None:
        self._loop.advance(monotonic())
        self._loop.move_frames(medium, self._media.reconfigure(medium, source, target, spec, nth))

    def disturb(self, a: str, b: str, faults: tuple[AnyFrameFault, ...]) -> None:
        self._media.disturb(a, b, faults)

    def use_probe_specs(self, specs: Mapping[tuple[str, str], LinkSpec]) -> None:
        self._media.use_probe_specs(specs)

    def end_probing(self) -> None:
        self._media.end_probing()

    def log_probes(self, on: bool) -> ProbeLog:
        """Start or stop logging the outcome of every frame, and return the log so far."""
        probes = self._probes or []
        self._probes = [] if on else None
        self._set_observer()
        return ProbeLog(probes)

    def capture(self, folder: Path) -> None:
        self._capture = FrameCapture(folder, self._media, buffered=not self._live)
        self._set_observer()

    def stop(self) -> Totals:
        self._loop.stop()
        if self._loop.drops is not None:
            self._loop.drops.log.flush(monotonic() - self._loop.origin_s)
        # Running the generator to its end writes the last records.
        for _ in self._records():
            pass
        self._trace.flush()
        self._end_capture()
        return self.totals()

    def lags(self) -> Lags:
        return Lags(self._loop.lag.counts(), self._loop.pauses.lag_p99_ms(monotonic() - self._started_s))

    def totals(self) -> Totals:
        elapsed_s = monotonic() - self._started_s
        wall_s = max(1e-9, real_s(elapsed_s))
        return Totals(
            hops=self._media.hop_totals(),
            ports=self._media.port_totals(),
            lag=self._loop.lag.total(),
            cpu_ratio=(process_time() - self._started_cpu_s) / wall_s,
            pause_ms=self._loop.pauses.recurring().lag_p99_ms(elapsed_s),
        )

    def _on_command(self) -> None:
        try:
            command, arguments = self._control.recv()
        except EOFError:
            self._loop.stop()
            return
        answer: Answer = None
        try:
            answer = command(self, *arguments)
        except OSError as problem:
            self._failure = str(problem)
        if self._failure:
            answer = Failed(self._failure)
        self._control.send_bytes(msgspec.msgpack.encode(answer))

    def _begin(self, t0_s: float) -> None:
        self._loop.origin_s = self._t0_s = t0_s
        self._media.restart()
        if self._plan.find_observations and not self._live:
            self._loop.drops = FrameDrops(
                self._plan.find_observations,
                self._addresses,
                self._media,
                self._write,
                at=lambda t_s, call: self._loop.at(t0_s + t_s, call),
            )
        if self._plan.network.nats:
            frames = FrameFilter(NatFilter(self._plan.network.nats, self._write), self._addresses)
            for hop in self._media.hops():
                if frames.nat.on(hop.source, hop.target, hop.medium):
                    hop.nat = partial(self._passes_nat, frames)
                    hop.leads_out = not frames.nat.leads_inwards(hop.source, hop.target, hop.medium)
        self._loop.lag.clear()
        self._loop.pauses = Pauses()
        self._started_cpu_s = self._reported_cpu_s = process_time()
        self._started_s = self._reported_s = monotonic()
        interval_end_s = t0_s + self._interval_s
        self._loop.at(interval_end_s, lambda: self._end_interval(interval_end_s))
        if not self._live:
            self._sample_pauses()

    def _passes_nat(self, nat: FrameFilter, hop: Hop, frame: bytes, now_s: float) -> bool:
        if nat.passes(hop.source, hop.target, frame, now_s, hop.medium):
            return True
        if self._loop.drops is not None:
            self._loop.drops.add(now_s, frame, ((hop, CUT),), "nat")
        return False

    def _sample_pauses(self) -> None:
        self._loop.at(monotonic() + SAMPLE_INTERVAL_S / factor(), self._sample_pauses)

    # ------------------------------------------------------------------------------------------------ records

    def _write(self, _model_s: float, event: Event, device: str | None) -> None:
        """Write a record with the current time instead of the model's, because the trace must be in order."""
        try:
            self._trace.write(monotonic() - self._loop.origin_s, event, device)
        except OSError as problem:
            self._failure = str(problem)

    def _end_interval(self, due_s: float) -> None:
        self._write_slice(self._records())
        next_s = due_s + self._interval_s
        self._loop.at(next_s, lambda: self._end_interval(next_s))

    def _write_slice(self, records: Iterator[None]) -> None:
        """Write a few records, then let frames pass: a thousand links' records at once would delay them."""
        try:
            written = sum(1 for _ in islice(records, _HOPS_PER_SLICE))
        except OSError as problem:
            self._failure = str(problem)
            return
        if written == _HOPS_PER_SLICE:
            self._loop.at(monotonic() + _SLICE_PAUSE_S, lambda: self._write_slice(records))

    def _records(self) -> Iterator[None]:
        """Writes the records of the interval that ends now, pausing after each direction."""
        if self._t0_s is None:
            return
        self._write_lag(self._t0_s)
        for usage in self._media.usage(monotonic() - self._t0_s):
            if usage is not None:
                self._trace.write(monotonic() - self._t0_s, usage)
            yield
        if self._capture is not None:
            self._capture.flush()
        self._trace.flush()

    def _write_lag(self, t0_s: float) -> None:
        now_s = monotonic()
        cpu_s = process_time()
        wall_s = max(1e-9, real_s(now_s - self._reported_s))
        cpu_ratio = (cpu_s - self._reported_cpu_s) / wall_s
        self._reported_s = now_s
        self._reported_cpu_s = cpu_s
        lag = self._loop.lag.end_interval()
        if lag.frames:
            self._trace.write(now_s - t0_s, EtherLag(lag.frames, lag.p99_ms, lag.max_ms, round(cpu_ratio, 3)))

    # ---------------------------------------------------------------------------------------------- observers

    def _set_observer(self) -> None:
        watching = self._capture is not None or self._probes is not None
        self._loop.observer = self._observe if watching else None

    def _observe(self, tap: Tap, frame: bytes, read_s: float, outcomes: Sequence[Outcome]) -> None:
        if self._capture is not None:
            # An experiment's captures are checked against counters that begin with the clock.
            is_early = self._t0_s is None and not self._live
            self._capture.frame(tap, frame, read_s, outcomes, is_early)
        if self._probes is not None:
            is_probe = frame[12:14] == PROBE_ETHERTYPE
            if is_probe:
                key = frame[ETHERNET_BYTES : ETHERNET_BYTES + PROBE_KEY_BYTES]
            else:
                key = b""
            size_bytes = len(frame) - ETHERNET_BYTES
            self._probes += [
                FrameOutcome(hop.medium, hop.source, hop.target, key, size_bytes, read_s, due_s)
                for hop, due_s in outcomes
            ]

    def _end_capture(self) -> None:
        if self._capture is not None:
            self._capture.close()
            self._capture = None
            self._set_observer()
