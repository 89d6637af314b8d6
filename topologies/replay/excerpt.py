"""Chooses the entries of a replay: those that the selection asks for, and at most `ENTRIES_MAX`.

If there are too many, the excerpt keeps equally long periods after a few *anchors*, such as the first faults.
Each period is complete. In a sample, a reader could not tell a lost reply from one that was left out.
"""

from __future__ import annotations

import re
from bisect import bisect_right
from collections.abc import Iterable, Sequence
from math import inf

from topologies.manifest import LinkInfo
from topologies.replay.model import Election, Selection, Step, Transmission

ENTRIES_MAX = 30_000
ANCHORS_MAX = 8

Entry = Transmission | Step


class Excerpt:
    """Collects a replay's entries, offered in any order. `election` is the one that `selection` names."""

    def __init__(
        self,
        selection: Selection,
        election: Election | None,
        duration_s: float,
        anchors: Iterable[float],
        links: Iterable[LinkInfo] = (),
    ) -> None:
        self.from_s = selection.from_s or 0.0
        # Logs round their times to microseconds, which can put a message of the last instant after the end.
        self.to_s = max(duration_s, round(duration_s, 6))
        if selection.to_s is not None:
            self.to_s = min(selection.to_s, self.to_s)
        self._waiting: set[str | None] = set()
        """The observations whose writes waited for the election."""
        if election:
            self.from_s = max(self.from_s, election.start_s)
            self.to_s = min(self.to_s, election.end_s)
            self._waiting = {write.observation for write in election.waiting}
        self.offered = 0
        """The number of entries that the selection asks for."""
        self._selection = selection
        self._election = election
        self._in_range: set[str] = set()
        """The devices whose broadcasts the selected device can hear."""
        for link in links:
            if selection.device in (link.a, link.b):
                self._in_range.update((link.a, link.b))
        # In a key pattern, `*` matches any text and everything else is literal.
        literal_parts = (selection.key or "").split("*")
        self._key = re.compile(".*".join(map(re.escape, literal_parts)), re.DOTALL)
        later = sorted({anchor_s for anchor_s in anchors if self.from_s < anchor_s < self.to_s})
        self._anchors = [self.from_s, *later[: ANCHORS_MAX - 1]]
        self._period_s = inf
        """How long after an anchor entries are kept. It shrinks whenever there are too many."""
        self._kept: list[Entry] = []

    def offer(self, entry: Entry) -> bool:
        """Return whether the entry is kept for now."""
        if not (self.from_s <= entry.t_s <= self.to_s and self._selects(entry)):
            return False
        self.offered += 1
        if self._since_anchor_s(entry) >= self._period_s:
            return False
        self._kept.append(entry)
        if len(self._kept) > 2 * ENTRIES_MAX:
            self._shorten()
        return True

    def entries(self) -> list[Entry]:
        self._shorten()
        return self._kept

    def periods(self) -> tuple[tuple[float, float], ...]:
        """The times for which `entries` is complete."""
        self._shorten()
        periods: list[tuple[float, float]] = []
        for anchor_s in self._anchors:
            start_s = anchor_s
            if periods:
                _, previous_end_s = periods[-1]
                if previous_end_s >= anchor_s:  # overlapping periods are joined
                    start_s, _ = periods.pop()
            periods.append((start_s, min(round(anchor_s + self._period_s, 6), self.to_s)))
        return tuple(periods)

    def landmarks(self, steps: Sequence[Step], unfinished: bool) -> list[Step]:
        """The faults and changes of leader in the time of the entries, and the faults in force at its start.

        `unfinished` extends that time to the end, for an observation that still waited then.
        """
        start_s, end_s = self.from_s, self.to_s
        has_subject = self._selection.observation or self._selection.key
        if self._kept and has_subject:
            times_s = [entry.t_s for entry in self._kept]
            start_s = min(times_s)
            if not unfinished:
                end_s = max(times_s)
        return [step for step in steps if step.t_s <= end_s and start_s <= (step.until_s or step.t_s)]

    def _selects(self, entry: Entry) -> bool:
        observation = self._selection.observation
        if observation and observation not in entry.observations:
            return False
        if isinstance(entry, Step):
            return self._selects_step(entry)
        return self._selects_message(entry)

    def _selects_step(self, step: Step) -> bool:
        selection = self._selection
        if selection.key:
            return False
        if selection.device and selection.device not in step.devices:
            return False
        if self._election:
            return step.kind == "stored" and step.observations[0] in self._waiting
        return True

    def _selects_message(self, message: Transmission) -> bool:
        selection = self._selection
        if selection.key and not any(map(self._key.fullmatch, message.keys)):
            return False
        is_heard = message.to.startswith("*/") and message.source in self._in_range
        if selection.device and selection.device not in (message.source, message.target) and not is_heard:
            return False
        if self._election:
            _, _, sending_node = message.sender.partition("/")
            _, _, receiving_node = message.to.partition("/")
            return self._election.term.group in (sending_node, receiving_node)
        return True

    def _since_anchor_s(self, entry: Entry) -> float:
        latest_anchor_s = self._anchors[bisect_right(self._anchors, entry.t_s) - 1]
        return entry.t_s - latest_anchor_s

    def _shorten(self) -> None:
        if len(self._kept) > ENTRIES_MAX:
            # Cut all periods to the length at which the first surplus entry would be included.
            self._period_s = sorted(map(self._since_anchor_s, self._kept))[ENTRIES_MAX]
            self._kept = [entry for entry in self._kept if self._since_anchor_s(entry) < self._period_s]
