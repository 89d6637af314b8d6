"""Recognizes exports of one logger among files that are read as different devices, for lack of a column.

If two exports overlap, the earliest rows of one are in the other, as far as its times reach. Two loggers also
agree at times, and two rain gauges nearly always. So only rows that differ from the row above are evidence.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

import numpy as np

from gateway.mapreduce.duplicates.identity import Compared, fields_hash, names_hash, time_bits
from gateway.mapreduce.duplicates.passes import Task, Workspace, run_pass
from gateway.mapreduce.duplicates.prefixes import prefixes
from underlay.data.tables.profile import hashed

_PROBES = 64
"""So many changes of each file are looked up in the others."""
_MATCHES_MIN, _MATCHES_PER_MISS = 3, 16
_FILTER_SIZE = 1 << 22

_Probe = tuple[float, int]
"""A row's time and hash."""


class _Rows(NamedTuple):
    """Some rows of one table. Their hashes are in a temporary file."""

    table: int
    first_s: float
    last_s: float
    probes: list[_Probe]
    path: Path
    offset: int
    size: int


def same_logger(tables: Sequence[Compared], workspace: Workspace) -> tuple[Compared, Compared] | None:
    """Two files with different names as their devices, of which one repeats the other. Raises BadFile."""
    named = {table.number: table for table in tables if table.layout.device < 0}
    if len({table.layout.device_name for table in named.values()}) < 2:
        return None
    parts: dict[int, list[_Rows]] = defaultdict(list)
    for written in run_pass(_write_hashes, prefixes(list(named.values())), workspace):
        for rows in written:
            parts[rows.table].append(rows)
    for one, other in map(sorted, _repeating(parts)):
        if named[one].layout.device_name != named[other].layout.device_name:
            return named[one], named[other]
    return None


def _write_hashes(task: Task) -> list[_Rows]:
    found = []
    with task.output.open("wb") as file:
        for batch in task.batches():
            contents = fields_hash(batch.fields, len(batch))
            hashes = hashed([time_bits(batch), names_hash(batch.kind) + contents])
            for start, end in pairwise([*np.flatnonzero(np.diff(batch.file, prepend=-1)), len(batch)]):
                times_s, own = batch.t_event[start:end], hashes[start:end]
                changes = np.flatnonzero(np.diff(contents[start:end])) + 1
                earliest = changes[np.argsort(times_s[changes], kind="stable")[:_PROBES]]
                rows = _Rows(
                    table=int(batch.file[start]),
                    first_s=float(times_s.min()),
                    last_s=float(times_s.max()),
                    probes=list(zip(times_s[earliest].tolist(), own[earliest].tolist(), strict=True)),
                    path=task.output,
                    offset=file.tell(),
                    size=len(own),
                )
                found.append(rows)
                file.write(own.data)
    return found


def _repeating(parts: dict[int, list[_Rows]]) -> Iterator[tuple[int, int]]:
    """The pairs of tables of which the first has the earliest rows of the second. They may be the same."""
    probes = {}
    owners: dict[int, list[int]] = defaultdict(list)
    may_be_probe = np.zeros(_FILTER_SIZE, bool)
    for table, own in parts.items():
        probes[table] = sorted({probe for rows in own for probe in rows.probes})[:_PROBES]
        for _, row in probes[table]:
            owners[row].append(table)
            may_be_probe[row % _FILTER_SIZE] = True
    for table, own in parts.items():
        candidates = set()
        for rows in own:
            hashes = np.fromfile(rows.path, np.uint64, rows.size, offset=rows.offset)
            candidates.update(hashes[may_be_probe[hashes % _FILTER_SIZE]].tolist())
        first_s, last_s = min(rows.first_s for rows in own), max(rows.last_s for rows in own)
        matches = Counter(owner for row in sorted(candidates) for owner in owners.get(row, ()))
        for owner, matched in matches.items():
            misses = sum(first_s < time_s < last_s and row not in candidates for time_s, row in probes[owner])
            if matched >= _MATCHES_MIN + _MATCHES_PER_MISS * misses:
                yield table, owner
