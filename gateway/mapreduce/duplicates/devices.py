"""Detects files that are read as different devices, but are overlapping exports of one logger.

This happens when the files have no device column. If two exports overlap, the earliest rows of one also
appear in the other. But different loggers can have equal rows too, and two rain gauges nearly always do. So
only a *change*, a row whose values differ from the row above, counts as evidence.

A short or constant overlap has too few changes. The files then count as one logger if they agree at all
shared times. The exception is a file that never changes: a weekly job over rain gauges must also run in a dry
week.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from functools import partial
from itertools import islice, pairwise
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from gateway.mapreduce.duplicates.identity import Compared, fields_hash, names_hash, time_bits
from gateway.mapreduce.duplicates.passes import Extent, Task, Workspace, run_pass
from gateway.mapreduce.duplicates.prefixes import prefixes
from underlay.data.tables.checking.profile import hashed

_PROBES = 64
"""The number of early changes in each file that are looked up in the other files."""
_MATCHES_MIN = 3
_MATCHES_PER_MISS = 16
_FILTER_SIZE = 1 << 22

_Probe = tuple[float, int]
"""A row's time and hash."""
_HASHES = np.dtype([("instant", np.uint64), ("row", np.uint64)])


class _Rows(NamedTuple):
    """Some rows of one table. Their hashes are in a temporary file."""

    table: int
    first_s: float
    last_s: float
    first_row: int
    probes: list[_Probe]
    hashes: Extent


def same_logger(tables: Sequence[Compared], workspace: Workspace) -> tuple[Compared, Compared] | None:
    """Find two files that have different device names but repeat each other's rows. Raises BadFile."""
    single_device_tables = [table for table in tables if table.layout.device < 0]
    if len({table.layout.device_name for table in single_device_tables}) < 2:
        return None
    by_number = {table.number: table for table in single_device_tables}
    compared = {table.number: table for table in prefixes(single_device_tables)}
    while compared:
        parts: dict[int, list[_Rows]] = defaultdict(list)
        for written in run_pass(_write_hashes, list(compared.values()), workspace):
            for rows in written:
                parts[rows.table].append(rows)
        to_read_whole: dict[int, Compared] = {}
        for numbers, is_certain in _repeating(parts, workspace):
            one, other = (by_number[number] for number in sorted(numbers))
            if one.layout.device_name == other.layout.device_name:
                continue
            if is_certain:
                return one, other
            was_cut_short = any(compared[table.number].file.end != table.file.end for table in (one, other))
            if was_cut_short:
                # The evidence is weak and a file was cut short, so compare both in full in the next round.
                to_read_whole |= {one.number: one, other.number: other}
            elif _agree(parts[one.number], parts[other.number], workspace):
                return one, other
        compared = dict(sorted(to_read_whole.items()))
    return None


def _write_hashes(task: Task) -> list[_Rows]:
    parts = []
    with task.output.open("wb") as file:
        for batch in task.batches():
            converted = {column.kind: column.values(batch) for column in task.columns}
            contents = fields_hash({**batch.fields, **converted}, len(batch))
            times = time_bits(batch)
            kinds = names_hash(batch.kind)
            hashes = np.empty(len(batch), _HASHES)
            hashes["instant"] = times + kinds
            hashes["row"] = hashed([times, kinds + contents])
            file_starts = np.flatnonzero(np.diff(batch.file, prepend=-1))
            for start, end in pairwise([*file_starts, len(batch)]):
                times_s = batch.t_event[start:end]
                row_hashes = hashes["row"][start:end]
                changes = np.flatnonzero(np.diff(contents[start:end])) + 1
                earliest = changes[np.argsort(times_s[changes], kind="stable")[:_PROBES]]
                rows = _Rows(
                    table=int(batch.file[start]),
                    first_s=float(times_s.min()),
                    last_s=float(times_s.max()),
                    first_row=int(row_hashes[times_s.argmin()]),
                    probes=list(zip(times_s[earliest].tolist(), row_hashes[earliest].tolist(), strict=True)),
                    hashes=Extent(task.name, file.tell(), file.tell() + hashes[start:end].nbytes),
                )
                parts.append(rows)
                file.write(hashes[start:end].tobytes())
    return parts


def _repeating(parts: dict[int, list[_Rows]], workspace: Workspace) -> Iterator[tuple[tuple[int, int], bool]]:
    """Yield pairs of tables where the first contains the earliest rows of the second.

    The flag says whether enough changes match to be certain.
    """
    probes = {table: _probes_of(table_parts) for table, table_parts in parts.items()}
    owners: dict[int, list[int]] = defaultdict(list)
    # A quick filter by the hash's low bits. It passes every probe, and few other rows.
    may_be_probe = np.zeros(_FILTER_SIZE, bool)
    for table, table_probes in probes.items():
        for _, row in table_probes:
            owners[row].append(table)
            may_be_probe[row % _FILTER_SIZE] = True
    groups = ([rows.hashes] for table_parts in parts.values() for rows in table_parts)
    filtered = workspace.read(partial(_filtered, may_be_probe), groups)
    for table, table_parts in parts.items():
        candidates = {row for passed in islice(filtered, len(table_parts)) for row in passed}
        first_s = min(rows.first_s for rows in table_parts)
        last_s = max(rows.last_s for rows in table_parts)
        matches = Counter(owner for row in sorted(candidates) for owner in owners.get(row, ()))
        for owner, matched in matches.items():
            # A miss is a probe that lies within this table's period, but is not among its rows.
            expected_rows = [row for time_s, row in probes[owner] if first_s < time_s < last_s]
            misses = sum(1 for row in expected_rows if row not in candidates)
            changes = matched
            # The earliest probe is the table's first row, which does not count as a change.
            _, first_row = probes[owner][0]
            if first_row in candidates:
                changes -= 1
            is_certain = changes >= _MATCHES_MIN + _MATCHES_PER_MISS * misses
            if is_certain or not misses:
                yield (table, owner), is_certain


def _filtered(may_be_probe: NDArray[np.bool_], data: bytes) -> set[int]:
    hashes = np.frombuffer(data, _HASHES)["row"]
    return set(hashes[may_be_probe[hashes % _FILTER_SIZE]].tolist())


def _probes_of(parts: list[_Rows]) -> list[_Probe]:
    """A table's first row and its earliest changes, in the order of time."""
    first_row = min((rows.first_s, rows.first_row) for rows in parts)
    changes = [probe for rows in parts for probe in rows.probes]
    return sorted({first_row, *changes})[:_PROBES]


def _agree(one: list[_Rows], other: list[_Rows], workspace: Workspace) -> bool:
    """Whether both tables change, and one has all rows of the other at the instants that both have."""
    both_change = any(rows.probes for rows in one) and any(rows.probes for rows in other)
    if not both_change:
        return False
    left_bytes = sum(rows.hashes.end - rows.hashes.start for rows in one)
    return next(workspace.read(partial(_hashes_agree, left_bytes), [[rows.hashes for rows in one + other]]))


def _hashes_agree(left_bytes: int, data: bytes) -> bool:
    left, right = np.split(np.frombuffer(data, _HASHES), [left_bytes // _HASHES.itemsize])
    left = left[np.isin(left["instant"], right["instant"])]
    right = right[np.isin(right["instant"], left["instant"])]
    return bool(np.isin(left["row"], right["row"]).all() or np.isin(right["row"], left["row"]).all())
