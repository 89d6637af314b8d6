"""Stores the gaps between dated files as gap records, also if the files come in several imports.

A later import may fill a gap. It then revokes the gap record instead of deleting it, so that an undo brings
the gap back. For the other effects of an undo, see `gateway.imports.server.undo_gaps`.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import chain

from edge.observation import Observation
from gateway.imports.server.undo_gaps import gap_record
from gateway.mapreduce.compute.dated_runs import runs_of
from gateway.mapreduce.inputs.splits import FileSplit, Selection
from gateway.storage.import_records.catalogue import ImportEntry
from gateway.tables.checking.dated_gaps import GAP_DELAY_S, Run, gaps_between, joined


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
            yield gap_record(before, GAP_DELAY_S)
    for before in filled.values():
        # Claim the first record too. If an undo removed it, the second would end the hold.
        yield gap_record(before, GAP_DELAY_S)
        yield gap_record(before, 2 * GAP_DELAY_S)
