"""Looks for the texts of `when.log` in the logs of the user's programs, for the plan's watcher.

The watcher gets a `PRINTED` record for each text that a poll finds on a device. These records are not part of
the trace, which would otherwise grow with a program's output.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from time import process_time

from underlay.emulation.run.log_search import LogSearch
from underlay.emulation.run.programs import Program
from underlay.emulation.run.trace_follower import pause_after
from underlay.faults.watching import PRINTED, Readers
from underlay.kernel.dilation import monotonic
from underlay.kernel.reactor import Reactor


class LogFollower:
    """Create it before the programs start. `programs` are by device."""

    def __init__(
        self, programs: Mapping[str, Sequence[Program]], texts: Iterable[str], reactor: Reactor
    ) -> None:
        self._reactor = reactor
        self._searches = [
            (device, text, _search_from_end(program, text))
            for text in texts
            for device in programs
            for program in programs[device]
            if not program.built_in
        ]
        self._readers: Readers | None = None
        self._found: dict[tuple[str, str], None] = {}
        """The devices and texts that have yet to be reported, the latest last."""
        if self._searches:
            self._poll()

    def report_to(self, readers: Readers) -> None:
        """Report what has been printed so far, and all that follows."""
        self._readers = readers
        self._search()

    def _poll(self) -> None:
        began_s = process_time()
        self._search()
        self._reactor.at(monotonic() + pause_after(process_time() - began_s), self._poll)

    def _search(self) -> None:
        for device, text, search in self._searches:
            if search.finds_more():
                self._found.pop((device, text), None)
                self._found[device, text] = None
        if self._readers is not None:
            for device, text in self._found:
                for read in self._readers.get(PRINTED, ()):
                    read({"device": device, "text": text})
            self._found.clear()


def _search_from_end(program: Program, text: str) -> LogSearch:
    """A kept folder has the output of earlier runs, which does not count."""
    offset = program.log.stat().st_size if program.log.exists() else 0
    return LogSearch(program.log, text, offset, timed=program.has_timed_log)
