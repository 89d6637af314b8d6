"""Corrects the gap records around the dated files of an import that is being undone.

Removing a file may open a gap between its neighbours, or remove the run next to a gap. The records concerned
belong to other imports, so the undo's claims do not cover them.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Callable, Sequence
from operator import attrgetter
from typing import NamedTuple

from msgspec.structs import replace

from edge.observation import Observation, ObservationId
from gateway.observations.readings import GAP_PAYLOAD
from gateway.observations.validation import UNNUMBERED
from gateway.storage.deletion.messages import PreviewPart
from gateway.storage.import_records.catalogue import read_catalogue
from gateway.storage.script import CommandFailed, Script
from gateway.tables.checking.dated_gaps import GAP_DELAY_S, Run, gaps_between

StoreRecord = Callable[[str, Observation], Script[None]]
"""Stores a record as a part of the import with that id."""
_LAST_S = attrgetter("last_s")


class GapChange(NamedTuple):
    """What becomes of the gap records after a run."""

    key: bytes
    """That of the first record. It orders a device's changes."""
    before: Run
    owner_id: str
    """The import that gets a gap record there. If it is empty, no gap follows the run."""

    def apply(self, store: StoreRecord) -> Script[None]:
        if self.owner_id:
            return store(self.owner_id, gap_record(self.before, GAP_DELAY_S))
        return _delete_records_after(self.before)


def gap_record(before: Run, delay_s: float) -> Observation:
    _, device, kind = before.series
    time_s = before.last_s + delay_s
    return Observation(ObservationId(device, UNNUMBERED), kind, time_s, time_s, GAP_PAYLOAD)


def gap_changes(undone: Sequence[Run]) -> Script[dict[str, list[GapChange]]]:
    """By device, the changes that give the store the gaps between the runs of the complete imports."""
    entries = (yield from read_catalogue()) if undone else []
    owners = {run: entry.id for entry in entries if entry.state == "complete" for run in entry.dated_runs}
    gap_ends = {(before.series, before.last_s) for before, _ in gaps_between(owners)}
    changes = defaultdict(list)
    for run in _affected_runs(undone, list(owners)):
        has_gap = (run.series, run.last_s) in gap_ends
        if run in owners or not has_gap:
            key = gap_record(run, GAP_DELAY_S).key()
            changes[run.series[1]].append(GapChange(key, run, owners[run] if has_gap else ""))
    return changes


def _affected_runs(undone: Sequence[Run], remaining: Sequence[Run]) -> list[Run]:
    """The runs after which an undo may add or remove a gap: its own, and those that end in or before them."""
    by_series = defaultdict(list)
    for run in sorted(remaining, key=_LAST_S):
        by_series[run.series].append(run)
    affected: set[Run] = set()
    for run in undone:
        others = by_series[run.series]
        if others:  # otherwise the undo removes all gap records
            start = max(0, bisect_left(others, run.first_s, key=_LAST_S) - 1)
            affected.update([run], others[start : bisect_right(others, run.last_s, key=_LAST_S)])
    return sorted(affected)


def _delete_records_after(before: Run) -> Script[None]:
    """Select both possible records by their digests, so that deleting them spares any reading."""
    from gateway.storage.deletion import digests, scripts  # noqa: PLC0415 (they load NumPy)

    _, device, kind = before.series
    records = [gap_record(before, delay_s) for delay_s in (GAP_DELAY_S, 2 * GAP_DELAY_S)]
    stored = {record.key(): record.encode() for record in records}
    part = PreviewPart(device, kind, min(stored), max(stored), digests.loose_digests(stored).tobytes())
    while part.first:
        progress = yield from scripts.delete_some(part)
        if progress.blocked:
            raise CommandFailed("the store's disk is full")
        part = replace(part, first=progress.next)
