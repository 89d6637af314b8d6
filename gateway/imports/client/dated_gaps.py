"""Stores the gaps between dated files as gap records, also if the files come in several imports.

A later import may fill a gap. It then revokes the gap record instead of deleting it, so that an undo brings
the gap back. An undo may also open a gap, or remove the run next to one (`update_gaps`).
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from itertools import chain
from operator import attrgetter

from edge.observation import Observation, ObservationId
from gateway.api_client import ApiClient
from gateway.imports.client.columns import gathered
from gateway.imports.client.conflicts import delete_outdated
from gateway.imports.client.upload import read_history, upload
from gateway.mapreduce.compute.dated_runs import runs_of
from gateway.mapreduce.inputs.splits import FileSplit, Selection
from gateway.observations.readings import GAP_PAYLOAD
from gateway.observations.validation import UNNUMBERED
from gateway.storage.deletion.digests import loose_digests
from gateway.storage.deletion.messages import PreviewPart
from gateway.storage.import_records.catalogue import ImportEntry
from gateway.tables.checking.dated_gaps import GAP_DELAY_S, Run, gaps_between, joined

_LAST_S = attrgetter("last_s")


def stored_runs(tables: Sequence[FileSplit], series: Mapping[tuple[str, str], tuple[str, str]]) -> list[Run]:
    """The runs of an import's dated files under their stored names. `series` is `TableReader.series`."""
    stored = {spelling: names for names, spelling in series.items()}
    runs = chain(*runs_of(tables, Selection()).values())
    return joined(
        run._replace(series=(run.series[0], *stored[run.series[1:]]))
        for run in runs
        if run.series[1:] in stored
    )


def gap_observations(runs: Sequence[Run], entries: Sequence[ImportEntry]) -> Iterator[Observation]:
    """The records that mark the gaps next to an import's runs, and that revoke the gaps which these fill."""
    earlier = [run for entry in entries if entry.state == "complete" for run in entry.dated_runs]
    own_times = {(run.series, time_s) for run in runs for time_s in (run.first_s, run.last_s)}
    filled = {(before.series, before.last_s): before for before, _ in gaps_between(earlier)}
    for before, after in gaps_between([*earlier, *runs]):
        filled.pop((before.series, before.last_s), None)
        if (before.series, before.last_s) in own_times or (after.series, after.first_s) in own_times:
            yield _gap_record(before, GAP_DELAY_S)
    for before in filled.values():
        # Claim the first record too. If an undo removed it, the second would end the hold.
        yield _gap_record(before, GAP_DELAY_S)
        yield _gap_record(before, 2 * GAP_DELAY_S)


def update_gaps(client: ApiClient, undone_id: str) -> None:
    """Give the store the gaps that remain around an undone import's runs. Raises ImportFailed."""
    entries = read_history(client)
    undone = [run for entry in entries if entry.id == undone_id for run in entry.dated_runs]
    owners = {run: entry.id for entry in entries if entry.state == "complete" for run in entry.dated_runs}
    gap_ends = {(before.series, before.last_s) for before, _ in gaps_between(owners)}
    outdated = []
    for run in _affected_runs(undone, list(owners)):
        if (run.series, run.last_s) not in gap_ends:
            outdated.append(_gap_records_after(run))
        elif run in owners:
            upload(client, owners[run], gathered([_gap_record(run, GAP_DELAY_S)]), 0, lambda _: None)
    delete_outdated(client, outdated)


def _affected_runs(undone: Sequence[Run], remaining: Sequence[Run]) -> list[Run]:
    """The runs after which an undo may add or remove a gap: its own, and those that end in or before them."""
    by_series = defaultdict(list)
    for run in sorted(remaining, key=_LAST_S):
        by_series[run.series].append(run)
    affected: set[Run] = set()
    for run in undone:
        others = by_series[run.series]
        if others:  # otherwise the undo has removed all gap records
            start = max(0, bisect_left(others, run.first_s, key=_LAST_S) - 1)
            affected.update([run], others[start : bisect_right(others, run.last_s, key=_LAST_S)])
    return sorted(affected)


def _gap_records_after(before: Run) -> PreviewPart:
    """Select both possible records by their digests, so that deleting them spares any reading."""
    _, device, kind = before.series
    records = [_gap_record(before, delay_s) for delay_s in (GAP_DELAY_S, 2 * GAP_DELAY_S)]
    stored = {record.key(): record.encode() for record in records}
    return PreviewPart(device, kind, min(stored), max(stored), loose_digests(stored).tobytes())


def _gap_record(before: Run, delay_s: float) -> Observation:
    _, device, kind = before.series
    time_s = before.last_s + delay_s
    return Observation(ObservationId(device, UNNUMBERED), kind, time_s, time_s, GAP_PAYLOAD)
