"""The user's programs that failed or ended too early, and what may help."""

from __future__ import annotations

from collections.abc import Iterator

from topologies.metrics.records.programs import ProgramExit
from topologies.metrics.records.trace_data import TraceData
from topologies.rules import runs as rules
from underlay.diagnostics import Diagnostic
from underlay.wording import abridged_list

_START_S = 1.0
"""A program that fails this early may have been faster than its server."""


def failed(trace: TraceData) -> tuple[str, ...]:
    """The programs whose last status is not 0, each as `ping on h1`."""
    return tuple(f"{program} on {device}" for device, program, last in _exits(trace) if last.status)


def ended_early(trace: TraceData) -> tuple[str, ...]:
    """The programs that ended with status 0, but lack `expected_to_end`."""
    return tuple(
        f"{program} on {device}"
        for device, program, last in _exits(trace)
        if not last.status and not last.is_finished
    )


def failures(trace: TraceData) -> Iterator[Diagnostic]:
    """Warn about programs that were allowed to end, but failed. Any other failure is a process that died."""
    if trace.manifest.has_sensors and not trace.manifest.own_figures:
        return
    for device, program, last in _exits(trace):
        if last.status and last.is_finished:
            message = f"{program} ended with status {last.status}"
            if last.line:
                message += f": {last.line.removesuffix('.')}"
            yield rules.PROGRAM_FAILED(message, _hint(trace, program, last), subjects=[device])


def hint_on_deaths(trace: TraceData) -> str:
    hints = [_hint(trace, program, last) for _, program, last in _exits(trace) if not last.is_finished]
    return " ".join(dict.fromkeys(filter(None, hints)))


def _exits(trace: TraceData) -> Iterator[tuple[str, str, ProgramExit]]:
    for (device, program), last in trace.programs.last_exits.items():
        if program in trace.manifest.programs:
            yield device, program, last


def _hint(trace: TraceData, program: str, last: ProgramExit) -> str:
    if not last.status:
        return f"If {program} is meant to end, give it expected_to_end = true."
    others = [
        name for name, is_server in trace.manifest.programs.items() if not is_server and name != program
    ]
    if others and last.t_s < _START_S:
        servers = abridged_list(others, 3)
        return f"If {program} needs {servers}, give that program `ready`, so that it starts first."
    return ""
