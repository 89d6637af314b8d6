"""Readiness probes for one start of a program. None blocks, because the supervisor polls them."""

from __future__ import annotations

import os
import shlex
from abc import ABC, abstractmethod
from collections.abc import Sequence
from subprocess import DEVNULL, Popen

from underlay.emulation.run.log_search import LogSearch
from underlay.emulation.run.programs import Program, kill_group
from underlay.errors import InputError
from underlay.kernel.dilation import monotonic
from underlay.kernel.processes import open_memory_file
from underlay.program_service import Readiness

COMMAND_INTERVAL_S = 0.25
_SHOWN_BYTES = 300


class Probe(ABC):
    problem: str
    """Why it has not passed yet."""

    @abstractmethod
    def passes(self) -> bool: ...

    def close(self) -> None:  # noqa: B027 (most probes hold nothing)
        """Abandon an attempt that is in progress."""


def probe_of(ready: Readiness, program: Program) -> Probe:
    if ready.port is not None:
        return _PortProbe(program, ready.port)
    if ready.log is not None:
        return _LogProbe(program, ready.log)
    assert ready.command is not None
    return _CommandProbe(program, ready.command)


class _PortProbe(Probe):
    def __init__(self, program: Program, port: int) -> None:
        self.problem = f"it does not accept connections on port {port}"
        self._program = program
        self._port = port

    def passes(self) -> bool:
        return self._program.accepts(self._port)


class _LogProbe(Probe):
    def __init__(self, program: Program, text: str) -> None:
        self.problem = f"it has not printed {text!r}"
        self._search = LogSearch(program.log, text, program.log_offset, timed=program.has_timed_log)

    def passes(self) -> bool:
        return self._search.finds_more()


class _CommandProbe(Probe):
    def __init__(self, program: Program, argv: Sequence[str]) -> None:
        self.problem = f"`{shlex.join(argv)}` has not finished"
        self._program = program
        self._argv = argv
        self._attempt: tuple[Popen[bytes], int] | None = None
        """The process, and the descriptor of its output."""
        self._next_s = 0.0

    def passes(self) -> bool:
        if self._attempt is None:
            if monotonic() >= self._next_s:
                self._start()
            return False
        process, output = self._attempt
        status = process.poll()
        if status is not None:
            text = os.pread(output, _SHOWN_BYTES, 0).decode(errors="replace")
            printed = " ".join(text.split())
            self.problem = f"`{shlex.join(self._argv)}` exited with status {status}"
            if printed:
                self.problem += f" ({printed})"
            self.close()
        return status == 0

    def close(self) -> None:
        if self._attempt is not None:
            process, output = self._attempt
            kill_group(process)
            os.close(output)
            self._attempt = None

    def _start(self) -> None:
        self._next_s = monotonic() + COMMAND_INTERVAL_S
        output = open_memory_file()
        try:
            process = self._program.spawn(self._argv, stdin=DEVNULL, stdout=output, stderr=output)
            self._attempt = process, output
        except InputError as error:  # The program may be about to create the command.
            os.close(output)
            self.problem = error.problem
