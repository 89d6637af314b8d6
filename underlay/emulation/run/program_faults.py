"""Carries a device's clock and disk faults to the user's processes: programs, and commands of `exec`.

`reach` says beforehand whether that will work.
"""

from __future__ import annotations

import os
import signal
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from underlay.emulation.run import sync_delay
from underlay.emulation.run.program_clock import ProgramClock
from underlay.emulation.run.programs import Program
from underlay.kernel.namespace import Namespace, processes_in


class ProgramFaults:
    """Applies faults to the user's processes on one device.

    `own_pids` returns the processes to skip: the nodes, which apply faults themselves, and the outward relay.
    """

    def __init__(
        self,
        programs: Sequence[Program],
        namespace: Namespace,
        clock: ProgramClock,
        own_pids: Callable[[], list[int | None]],
    ) -> None:
        self.programs = [program for program in programs if not program.built_in]
        self.clock = clock
        self.delay = sync_delay.SyncDelay()
        self._built_in = [program for program in programs if program.built_in]
        self._namespace = namespace
        self._own_pids = own_pids
        self._delay_s: float | None = None

    def processes(self) -> dict[int, str]:
        """The names of the user's running processes, by process id."""
        birdhouse_pids = self._own_pids()
        birdhouse_pids.extend(program.process.pid for program in self._built_in if program.process)
        names = {}
        for pid in processes_in(self._namespace):
            with suppress(OSError):
                # The line begins with `PID (NAME) STATE PARENT`, and the name may contain parentheses.
                head, _, tail = Path(f"/proc/{pid}/stat").read_text(errors="replace").rpartition(")")
                _, _, name = head.partition("(")
                _state, parent, *_ = tail.split()
                if pid not in birdhouse_pids and int(parent) not in birdhouse_pids:
                    names[pid] = name
        return names

    def slow_disk(self, delay_s: float | None) -> None:
        """Delay each sync call by `delay_s`. None removes the delay."""
        self.delay.release()
        self._delay_s = delay_s
        self.delay_new_processes()

    def delay_new_processes(self) -> None:
        if not self._delay_s:
            return
        pids = list(self.processes())
        if pids and not sync_delay.obstacle():
            self.delay.attach(pids, self._delay_s)

    def on_start(self, pid: int) -> None:
        """On a slow disk, hold a new program until its sync calls are delayed."""
        if self._delay_s:
            with suppress(ProcessLookupError):
                os.killpg(pid, signal.SIGSTOP)
                self.delay_new_processes()
                os.killpg(pid, signal.SIGCONT)

    @contextmanager
    def undelayed(self) -> Iterator[None]:
        """Remove the sync delay while processes are killed, because strace would also delay their exit."""
        self.delay.release()
        yield
        self.delay_new_processes()
