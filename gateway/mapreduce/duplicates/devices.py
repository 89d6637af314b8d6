"""Detects files that are read as different devices, but are overlapping exports of one logger.

Files without a device column count as one device each. Suppose that `may.csv` ends on 3 June, and that
`june.csv` of the same logger begins on 1 June. A sum over all devices would then count three days twice.

If two exports overlap, the earliest rows of one also appear in the other. But different loggers can have
equal rows too, and two rain gauges nearly always do. So only a *change*, a row whose values differ from the
row above, counts as evidence. A file's first row and its earliest changes are its *probes*, and they are
looked up in the other files. A probe that is found is a *match*. A probe that is not found, although the
other file covers its time, is a *miss*.

Two files are from one logger if many changes match and few probes miss (`_is_certain`).

A short or constant overlap has too few changes for that. If it has a match and no miss, the files count as
one logger if they agree at all shared times. The exception is a file that never changes: a weekly job over
rain gauges must also run in a dry week.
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
"""The number of early rows of each file that are looked up in the other files."""
_MATCHES_MIN = 3
"""Different loggers may share one or two changes by chance, so certainty needs this many."""
_MATCHES_PER_MISS = 16
"""Each miss must be outweighed by this many further matches.

Two exports of one logger may differ in a few rows, for example after a correction, so one miss must not rule
them out. But neighbouring loggers with coarse values share many changes, so a mere majority of matches proves
nothing. The value is a heuristic between these cases: about 95 % of the probes must match, and at most 3 of
the 64 may miss. With a lower value, more neighbours would be mistaken for one logger.
"""
_FILTER_SIZE = 1 << 22
"""The number of slots in the filter for probes. With 100 files, about 1 in 650 other rows passes it."""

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


class _Overlap(NamedTuple):
    """Two tables of which one has some of the other's probes."""

    numbers: tuple[int, int]
    is_certain: bool
    """Whether enough changes match. If not, no probe has missed, but the evidence is weak."""


class _Verdict(NamedTuple):
    """The result of one round of comparisons."""

    same_logger: tuple[Compared, Compared] | None = None
    undecided: Sequence[Compared] = ()
    """The tables that have to be read in full for a decision."""


def same_logger(tables: Sequence[Compared], workspace: Workspace) -> tuple[Compared, Compared] | None:
    """Find two files that have different device names but repeat each other's rows. Raises BadFile.

    There are at most two rounds. The first reads only the beginnings of long files (`prefixes`), which is
    enough to look up the probes. Weak evidence needs all shared rows, so a second round reads those files in
    full.
    """
    single_device_tables = [table for table in tables if table.layout.device < 0]
    if len({table.layout.device_name for table in single_device_tables}) < 2:
        return None
    whole_tables = {table.number: table for table in single_device_tables}
    verdict = _compare(prefixes(single_device_tables), whole_tables, workspace)
    if verdict.undecided:
        verdict = _compare(verdict.undecided, whole_tables, workspace)
    return verdict.same_logger


def _compare(tables: Sequence[Compared], whole_tables: dict[int, Compared], workspace: Workspace) -> _Verdict:
    """Run one round. `tables` may be cut short, and `whole_tables` has their full versions by number."""
    by_number = {table.number: table for table in tables}
    parts: dict[int, list[_Rows]] = defaultdict(list)
    for written in run_pass(_write_hashes, list(by_number.values()), workspace):
        for rows in written:
            parts[rows.table].append(rows)

    undecided: set[int] = set()
    for overlap in _find_overlaps(parts, workspace):
        one, other = (whole_tables[number] for number in sorted(overlap.numbers))
        if one.layout.device_name == other.layout.device_name:
            continue
        if overlap.is_certain:
            return _Verdict(same_logger=(one, other))
        was_cut_short = any(by_number[table.number].file.end != table.file.end for table in (one, other))
        if was_cut_short:
            undecided.update(overlap.numbers)
        elif _agree(parts[one.number], parts[other.number], workspace):
            return _Verdict(same_logger=(one, other))
    return _Verdict(undecided=[whole_tables[number] for number in sorted(undecided)])


def _is_certain(matching_changes: int, misses: int) -> bool:
    """Whether the probes alone show that two files are from one logger.

    >>> _is_certain(matching_changes=3, misses=0), _is_certain(matching_changes=2, misses=0)
    (True, False)
    >>> _is_certain(matching_changes=62, misses=1), _is_certain(matching_changes=50, misses=13)
    (True, False)
    """
    return matching_changes >= _MATCHES_MIN + _MATCHES_PER_MISS * misses


def _write_hashes(task: Task) -> list[_Rows]:
    """Write the hashes of the task's rows to its output file, and collect the candidates for probes."""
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


def _find_overlaps(parts: dict[int, list[_Rows]], workspace: Workspace) -> Iterator[_Overlap]:
    """Look up the probes of each table in all tables. Yield the pairs that may be from one logger."""
    probes = {table: _probes_of(table_parts) for table, table_parts in parts.items()}
    # For the hash of each probe, the tables that it comes from.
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
            is_certain = _is_certain(changes, misses)
            if is_certain or not misses:
                yield _Overlap((table, owner), is_certain)


def _filtered(may_be_probe: NDArray[np.bool_], data: bytes) -> set[int]:
    """Return the hashes of the rows in `data` that pass the filter."""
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
    """Compare the hashes of two tables for `_agree`. The first `left_bytes` of `data` belong to one table."""
    left, right = np.split(np.frombuffer(data, _HASHES), [left_bytes // _HASHES.itemsize])
    left = left[np.isin(left["instant"], right["instant"])]
    right = right[np.isin(right["instant"], left["instant"])]
    return bool(np.isin(left["row"], right["row"]).all() or np.isin(right["row"], left["row"]).all())
