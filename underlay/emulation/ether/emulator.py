"""The supervisor's handle on the ether: forks its process, sends it commands and stops it.

The process is in `process`, its event loop in `loop`, and the link models and counters in `hops`.
`run.link_emulators.LinkEmulator` documents the methods that it shares with netem.
"""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Callable, Collection, Mapping, Sequence
from multiprocessing.connection import Connection, Pipe
from pathlib import Path
from typing import Self, TypeVar, TypeVarTuple, cast

import msgspec

from underlay.emulation.ether.hops import Port
from underlay.emulation.ether.messages import Answer, Failed, FrameOutcome, Lags, Totals
from underlay.emulation.ether.process import EtherProcess, become_ether
from underlay.errors import RunFailed
from underlay.faults import AnyFrameFault
from underlay.hosting.trace_file import trace_file
from underlay.kernel.processes import fork
from underlay.links.spec import LinkSpec
from underlay.plan import Plan
from underlay.tracing.trace import TraceWriter

_Expected = TypeVar("_Expected", bound=Answer)
_Arguments = TypeVarTuple("_Arguments")


class Ether:
    """A running ether. Commands raise RunFailed if it has died or cannot go on."""

    def __init__(self, pid: int, control: Connection) -> None:
        self.pid = pid
        self._control = control
        self._changes = 0
        self._totals: Totals | None = None
        self._ended = False

    @classmethod
    def fork(cls, plan: Plan, ports: Sequence[Port], trace: Path, trace_bytes_max: int | None = None) -> Self:
        """Start moving frames between `ports`. The child closes every other inherited descriptor.

        Args:
            ports: one per link end and channel member. The caller's descriptors stay open.
            trace: the ether's trace file, rotated at `trace_bytes_max` if that is given.
        """
        parent_end, child_end = Pipe()
        parent = os.getpid()
        sys.stdout.flush()
        sys.stderr.flush()

        def main() -> None:
            try:
                become_ether(parent, [child_end.fileno(), *(port.fd for port in ports)])
                live = trace_bytes_max is not None  # only a network that stays up bounds its trace
                with trace_file(trace, trace_bytes_max) as file:
                    EtherProcess(plan, ports, child_end, TraceWriter(file), live).run()
            except OSError as problem:  # the disk is full, or the devices are gone
                print(f"ether: {problem}", file=sys.stderr, flush=True)
                sys.exit(1)

        with child_end:
            return cls(fork(main), parent_end)

    def start(self, t0_s: float) -> None:
        self._ask(EtherProcess.start, t0_s)

    def cut(self, pairs: Collection[tuple[str, str]]) -> None:
        self._ask(EtherProcess.cut, list(pairs), True)

    def restore(self, pairs: Collection[tuple[str, str]]) -> None:
        self._ask(EtherProcess.cut, list(pairs), False)

    def set_awake(self, device: str, awake: bool) -> None:
        self._ask(EtherProcess.set_awake, device, awake)

    def lose_power(self, device: str) -> None:
        self._ask(EtherProcess.lose_power, device)

    def check(self, medium: str, spec: LinkSpec) -> None:
        """Accept every spec."""

    def reconfigure(self, medium: str, source: str, target: str, spec: LinkSpec) -> None:
        self._changes += 1
        self._ask(EtherProcess.reconfigure, medium, source, target, spec, self._changes)

    def disturb(self, a: str, b: str, faults: tuple[AnyFrameFault, ...]) -> None:
        self._ask(EtherProcess.disturb, a, b, faults)

    def use_probe_specs(self, specs: Mapping[tuple[str, str], LinkSpec]) -> None:
        """Use these specs for probing. Keys are `(medium, source)`, or `(medium, "*")` for a channel."""
        self._ask(EtherProcess.use_probe_specs, dict(specs))

    def end_probing(self) -> None:
        """Undo `use_probe_specs`."""
        self._ask(EtherProcess.end_probing)

    def totals(self) -> Totals:
        """Return the current counters, or the final ones after `stop`."""
        return self._totals or self._ask(EtherProcess.totals)

    def lags(self) -> Lags:
        return self._ask(EtherProcess.lags)

    def log_probes(self) -> None:
        """Start logging the outcome of every frame, probe or not."""
        self._ask(EtherProcess.log_probes, True)

    def probe_log(self) -> list[FrameOutcome]:
        """Stop logging and return the outcomes since `log_probes`."""
        return self._ask(EtherProcess.log_probes, False).outcomes

    def capture(self, folder: Path) -> None:
        """Write every frame from now on to `folder`, a file for each link and channel."""
        self._ask(EtherProcess.capture, folder)

    def stop(self) -> Totals:
        """Finish the trace and the captures, end the process and return the final counters."""
        if self._totals is None:
            self._totals = self._ask(EtherProcess.stop)
            self._reap()
        return self._totals

    def kill(self) -> None:
        """Kill the process if it is still running."""
        if not self._ended:
            os.kill(self.pid, signal.SIGKILL)
            self._reap()

    def _ask(
        self, command: Callable[[EtherProcess, *_Arguments], _Expected], *arguments: *_Arguments
    ) -> _Expected:
        """Call a method in the ether's process."""
        try:
            self._control.send((command, arguments))
            answer = msgspec.msgpack.decode(self._control.recv_bytes(), type=Answer)
        except (EOFError, OSError) as problem:
            raise RunFailed("the ether's process exited unexpectedly") from problem
        if isinstance(answer, Failed):
            raise RunFailed(f"the ether failed: {answer.reason}")
        return cast("_Expected", answer)

    def _reap(self) -> None:
        self._ended = True
        self._control.close()
        os.waitpid(self.pid, 0)
