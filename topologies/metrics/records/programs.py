"""The records of what a user's programs read and printed."""

from __future__ import annotations

from collections import Counter
from math import inf
from typing import NamedTuple

from topologies.metrics.records import reads
from topologies.rules import runs as rules
from underlay.diagnostics import Diagnostic
from underlay.support.intervals import Period
from underlay.tracing.trace import Record
from underlay.wording import counted


class ProgramExit(NamedTuple):
    """A program ended by itself."""

    t_s: float
    status: int
    is_finished: bool
    """Whether the spec allows this exit."""
    line: str
    """The last line of its output."""


class ProgramRecords:
    """Records unread input, ignored output and exits.

    `unread` maps an observation's id to the period in which it waited for the source program to read it.
    """

    def __init__(self) -> None:
        self.unread: dict[str, Period] = {}
        self.last_exits: dict[tuple[str, str], ProgramExit] = {}
        """By device and program, unless the program was started again."""
        self._ignored: Counter[str] = Counter()
        self._first: dict[str, Record] = {}

    def diagnostics(self) -> list[Diagnostic]:
        if not self._ignored:
            return []
        problems: list[str] = []
        for problem, count in self._ignored.items():
            first = self._first[problem]
            lines = counted(count, "line")
            problems.append(f"{lines} ({problem}), first on {first['device']}: {first['example']!r}")
        message = "ignored output of the sink program: " + "; ".join(problems)
        return [rules.OUTPUT_IGNORED(message, magnitude=self._ignored.total())]

    @reads("process-ended")
    def _on_process_ended(self, record: Record) -> None:
        is_finished = record.get("cause") == "finished"
        line = (record.get("last_lines") or [""])[-1]
        ended = ProgramExit(record["t"], record["status"], is_finished, line)
        self.last_exits[record["device"], record["program"]] = ended

    @reads("process-restarted")
    def _on_process_restarted(self, record: Record) -> None:
        self.last_exits.pop((record["device"], record["program"]), None)

    @reads("input-waiting")
    def _on_input_waiting(self, record: Record) -> None:
        self.unread[record["id"]] = record["t"], inf

    @reads("input-read")
    def _on_input_read(self, record: Record) -> None:
        since_s, _ = self.unread[record["id"]]
        self.unread[record["id"]] = since_s, record["t"]

    @reads("output-ignored")
    def _on_output_ignored(self, record: Record) -> None:
        self._ignored[record["problem"]] += record["count"]
        self._first.setdefault(record["problem"], record)
