"""Decides which records of overlapping downloads are copies, and whether the downloads agree.

Equal records within one download are distinct, such as two visits in one minute. The n-th of them is the same
as the n-th in another download. Downloads *agree* if each has every record that lies within its period.

A row of a wide table is compared twice: as a whole, for jobs that read rows, and reading by reading. Of equal
readings, the one in the fullest row stays. A row whose readings all stay in fuller rows is a copy too, as
when a later export has another column.

In any other table, a row with further columns also gets a *stand-in* for each narrower table: the row without
those columns. A record that equals a stand-in is a copy, so the fuller row stays. If two tables of
values each have columns that the other lacks, only the shared ones are compared. A row of the fuller table
then has a stand-in, and a row of the other a *probe*, which makes it a copy if it equals that stand-in.

Records go to temporary files, divided into buckets by their time, and few buckets are in memory at once.
Times are compared exactly, so a hash of 64 bits only has to tell apart the records of one instant.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import pairwise
from math import ceil
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from gateway.mapreduce.columnar.batch import Batch, Integers, Mask
from gateway.mapreduce.compute.files import SEQUENCE_FIELD
from gateway.mapreduce.duplicates.identity import (
    LINE_BITS,
    Compared,
    WideColumn,
    column_hashes,
    fields_hash,
    mixed,
    row_codes,
    series_hashes,
    time_bits,
)
from gateway.mapreduce.duplicates.passes import Extent, Task, Workspace, run_pass
from gateway.mapreduce.duplicates.runs import first_of_run, starts_run
from gateway.mapreduce.duplicates.spans import Downloads, Overlap
from gateway.tables.checking.profile import Hashes, hashed, text_hashes
from gateway.tables.copies import WHOLE_ROW, Copies, pack_lines

_ENTRY = np.dtype(
    [("time", "u8"), ("series", "u8"), ("identity", "u8"), ("row", "i8"), ("column", "i4"), ("width", "i4")]
)
"""A record on disk. `row` is one of `row_codes`, and `width` counts the readings of that row."""
_STAND_IN = -2
"""The `column` of a stand-in. Its `width` exceeds that of any row."""
_PROBE = -3
_EMPTY = -4
"""The `column` of an empty cell in a wide table. It agrees with any value, as a missing column does."""
_STAND_IN_WIDTH = np.iinfo(np.int32).max
_BUCKETS = 4096
_ENTRIES_MAX = 1 << 19
"""About this many are compared at a time."""


class _Run(NamedTuple):
    """Entries in the order of their buckets. Bucket `n` lies between `bounds[n]` and `bounds[n + 1]`."""

    task: str
    bounds: Integers

    @property
    def size(self) -> int:
        return int(self.bounds[-1] - self.bounds[0])

    def extent(self, first: int, end: int) -> Extent:
        """Where a range of buckets lies."""
        return Extent(
            self.task, int(self.bounds[first]) * _ENTRY.itemsize, int(self.bounds[end]) * _ENTRY.itemsize
        )


@dataclass
class Comparison:
    """The result, by `Compared.number`. Its examples of rows are `row_codes`."""

    copies: dict[int, Copies] = field(default_factory=dict)
    equal: dict[tuple[int, int], tuple[float, int, int]] = field(default_factory=dict)
    """For two tables, or one table twice, the earliest time with an equal row, and both rows."""
    differing: dict[int, tuple[float, int]] = field(default_factory=dict)
    """The earliest time at which a table has a row that another download lacks, and that row."""


def compare(
    tables: Sequence[Compared],
    spans: NDArray[Any] | None,
    workspace: Workspace,
    groups: Mapping[int, int] | None = None,
) -> Comparison:
    """Compare downloads. Without `spans`, all equal records are copies, even neighbours. Raises BadFile.

    Args:
        groups: a number for each table. Only the tables with the same number are compared.
    """
    salts = np.zeros(max((table.number for table in tables), default=0) + 1, np.uint64)
    shapes = salts.copy()
    for table in tables:
        salts[table.number] = groups[table.number] if groups else 0
        shapes[table.number] = column_hashes(table.columns)[-1]
    salts = mixed([salts])
    overlap = downloads = None
    field_sets = _field_sets(tables)
    if spans is not None:
        spans = spans[np.isin(spans["download"] >> LINE_BITS, [table.number for table in tables])]
        spans["series"] += salts[spans["download"] >> LINE_BITS]
        overlap, downloads = Overlap(spans), Downloads(spans)
        tables = [table for table in tables if table.number in overlap.files]
        # A download may have the further columns, but no cells in them.
        field_sets = list(dict.fromkeys([*_field_sets(tables), ("value",)]))
    write = partial(_write_runs, overlap, salts, field_sets)
    runs = [run for written in run_pass(write, tables, workspace) for run in written if run.size]
    rounds = ceil(sum(run.size for run in runs) / _ENTRIES_MAX / workspace.round_factor)
    # By file and column, with one bit for each line. A column has the lines in which it differs from its row.
    marked: dict[int, dict[int, int]] = defaultdict(lambda: defaultdict(int))
    ranges = pairwise(np.linspace(0, _BUCKETS, rounds + 1, dtype=int))
    extents = ([run.extent(first, end) for run in runs] for first, end in ranges)
    result = Comparison()
    for bitmaps, part in workspace.read(partial(_compare, downloads, shapes), extents):
        for file, column, lines in bitmaps:
            marked[file][column] |= lines
        for pair, rows in part.equal.items():
            result.equal[pair] = min(rows, result.equal.get(pair, rows))
        for file, row in part.differing.items():
            result.differing[file] = min(row, result.differing.get(file, row))
    result.copies = {file: _as_copies(columns) for file, columns in marked.items()}
    return result


def _field_sets(tables: Sequence[Compared]) -> list[tuple[str, ...]]:
    """The distinct sets of fields that the tables' records have, largest first."""
    field_sets = []
    for table in tables:
        names = [field.name for field in (*table.layout.fields, *table.layout.named)]
        if table.columns:
            names = ["value", *(name for name in names if name == SEQUENCE_FIELD)]
        if not table.layout.has_payloads:
            field_sets.append(tuple(sorted(names)))
        if table.first_fields:
            field_sets.append(table.first_fields)
    return sorted(dict.fromkeys(field_sets), key=len, reverse=True)


def _write_runs(
    overlap: Overlap | None, salts: Hashes, field_sets: Sequence[tuple[str, ...]], task: Task
) -> list[_Run]:
    runs: list[_Run] = []
    written = 0
    with task.output.open("wb") as file:
        for batch in task.batches():
            shared = batch.take(overlap.covers(batch.t_event)) if overlap else batch
            entries = _entries(shared, salts, task.columns, field_sets)
            buckets = (mixed([entries["time"]]) % _BUCKETS).astype(np.uint16)
            order = np.argsort(buckets, kind="stable")
            file.write(entries.take(order).data)
            bucket_starts = np.searchsorted(buckets[order], np.arange(_BUCKETS + 1))
            runs.append(_Run(task.name, bounds=written + bucket_starts))
            written += len(entries)
    return runs


def _entries(
    batch: Batch, salts: Hashes, columns: Sequence[WideColumn], field_sets: Sequence[tuple[str, ...]]
) -> NDArray[Any]:
    """Build an entry for each row, and for its stand-ins or, in a wide table, its readings."""
    size = len(batch)
    readings = {column.kind: column.values(batch) for column in columns}
    sequence = {name: values for name, values in batch.fields.items() if name == SEQUENCE_FIELD}
    series = series_hashes(batch, columns) + salts[batch.file]
    kinds = column_hashes(columns)
    times = mixed([time_bits(batch)])
    rows = np.empty(size, _ENTRY)
    rows["time"] = time_bits(batch)
    rows["series"] = series + kinds[-1] if columns else series
    rows["column"] = WHOLE_ROW
    rows["row"] = row_codes(batch)
    rows["identity"] = hashed([times, series, fields_hash(batch.fields | readings, size)])
    if columns:
        rows["width"] = sum(values.present() for values in readings.values())
    else:
        rows["width"] = 1
    arrays = [rows]
    identities = [rows["identity"]]
    for names in field_sets:
        if columns or not set(names) < set(batch.fields):
            continue
        stand_ins = rows.copy()
        content = fields_hash({name: batch.fields[name] for name in names}, size)
        stand_ins["identity"] = hashed([times, series, content])
        stand_ins["column"] = _STAND_IN
        stand_ins["width"] = _STAND_IN_WIDTH
        # Where the further cells are empty, the row or another stand-in has this identity already.
        arrays.append(stand_ins.compress(np.all(stand_ins["identity"] != np.array(identities), axis=0)))
        identities.append(stand_ins["identity"])
    if not columns:
        arrays += _shared_entries(batch, rows, hashed([times, series]), field_sets)
    for column, kind in zip(columns, kinds, strict=False):
        values = readings[column.kind]
        content = fields_hash({"value": values, **sequence}, size)
        cells = rows.copy()
        cells["series"] = series + kind
        cells["identity"] = hashed([times, cells["series"], content])
        cells["column"] = np.where(values.present(), column.at, _EMPTY)
        arrays.append(cells)
    return np.concatenate(arrays)


def _shared_entries(
    batch: Batch, rows: NDArray[Any], places: NDArray[Any], field_sets: Sequence[tuple[str, ...]]
) -> Iterator[NDArray[Any]]:
    """The stand-ins or probes of `rows` for each table that has further columns, but also lacks some."""
    own = tuple(sorted(batch.fields))
    for names in field_sets:
        shared = [name for name in own if name in names]
        if "value" not in shared or len(shared) in (len(own), len(names)):
            continue
        fuller, other = sorted((own, names), key=lambda fields: (-len(fields), fields))
        entries = rows.copy()
        pair = text_hashes([repr((fuller, other))]).repeat(len(rows))
        content = fields_hash({name: batch.fields[name] for name in shared}, len(rows))
        entries["identity"] = hashed([places, pair, content])
        entries["column"], entries["width"] = (_STAND_IN, _STAND_IN_WIDTH) if own == fuller else (_PROBE, 0)
        yield entries


def _compare(
    downloads: Downloads | None, shapes: Hashes, data: bytes
) -> tuple[list[tuple[int, int, int]], Comparison]:
    """Return the bitmaps and the examples of some buckets. `shapes` identifies each table's kinds."""
    entries = np.frombuffer(data, _ENTRY)
    origins = downloads.of_rows(entries["series"], entries["row"]) if downloads else entries["row"]
    is_empty = entries["column"] == _EMPTY
    order, original = _originals(entries, origins, np.flatnonzero(~is_empty))
    order = np.append(order, np.flatnonzero(is_empty))
    original = np.append(original, np.arange(len(original), len(order)))
    entries, origins = entries.take(order), origins[order]
    is_row, is_cell = entries["column"] == WHOLE_ROW, entries["column"] >= 0
    is_copy = original != np.arange(len(entries))
    in_fuller_row = entries["width"][original] > entries["width"]
    is_probed = (entries["column"] == _PROBE) & in_fuller_row

    rows, row_of = np.unique(entries["row"], return_inverse=True)
    # For each entry, count the readings of its row whose original is in a fuller row.
    readings_elsewhere = np.bincount(row_of[is_cell & in_fuller_row], minlength=len(rows))[row_of]
    is_elsewhere = is_cell & in_fuller_row & (readings_elsewhere == entries["width"])
    shows_copied_row = (is_row & is_copy) | is_probed | is_elsewhere
    in_copied_row = np.bincount(row_of[shows_copied_row], minlength=len(rows))[row_of] > 0
    # An exception is a copied reading in an original row, or an original reading in a copied row.
    is_exception = is_cell & (is_copy != in_copied_row)
    bitmaps = list(_bitmaps(entries.compress((is_row & in_copied_row) | is_exception)))
    result = Comparison()
    if not downloads:
        return bitmaps, result

    files, times_s = entries["row"] >> LINE_BITS, entries["time"].view(np.float64)
    # Tables with different kinds have no equal rows as a whole, so their readings stand for the rows.
    is_equal = shows_copied_row | (is_cell & is_copy & (shapes[files] != shapes[files[original]]))
    for at in _earliest(entries, is_equal, files[original] * len(shapes) + files):
        pair = int(files[original[at]]), int(files[at])
        result.equal[pair] = float(times_s[at]), int(entries["row"][original[at]]), int(entries["row"][at])
    stays = (is_row & ~in_copied_row) | (is_cell & ~is_copy)
    for at in _earliest(entries, stays & _lacking(entries, origins, stays, downloads), files):
        result.differing[int(files[at])] = float(times_s[at]), int(entries["row"][at])
    return bitmaps, result


def _originals(entries: NDArray[Any], origins: Integers, chosen: Integers) -> tuple[Integers, Integers]:
    """Order the `chosen` entries. Also return, for each in that order, the position of its original."""
    # Sort equal records together, by download and line. Each gets the position of the first as its number.
    # A download's stand-ins come first, so that all downloads number theirs alike.
    keys = entries["row"], entries["column"] != _STAND_IN, origins, entries["identity"]
    order = chosen[np.lexsort([key[chosen] for key in keys])]
    numbers = first_of_run(entries["identity"][order], entries["time"][order])
    # The n-th occurrence in one download is equal only to the n-th in another.
    numbers += np.arange(len(order)) - first_of_run(numbers, origins[order])
    # Among entries with one number, the one from the fullest row comes first, and is the original.
    by_width = np.lexsort((-entries["width"][order], numbers))
    return order[by_width], first_of_run(numbers[by_width])


def _lacking(entries: NDArray[Any], origins: Integers, stays: Mask, downloads: Downloads) -> Mask:
    """Whether a download covers an entry's series and instant, but has fewer records than stay there."""
    _, firsts, instant_of = np.unique(
        hashed([mixed([entries["time"]]), entries["series"]]), return_index=True, return_inverse=True
    )
    order = np.lexsort((origins, instant_of))
    starts = np.flatnonzero(starts_run(instant_of[order], origins[order]))
    # The number of records that each download has at each instant. With only empty cells, it is 0.
    held = np.add.reduceat(entries["column"][order] >= WHOLE_ROW, starts)
    instants = instant_of[order[starts]]
    agrees = (held == 0) | (held >= np.bincount(instant_of, stays)[instants])
    covering = downloads.count_at(entries["series"][firsts], entries["time"][firsts].view(np.float64))
    is_lacking: Mask = (np.bincount(instants, agrees) < covering)[instant_of]
    return is_lacking


def _earliest(entries: NDArray[Any], chosen: Mask, keys: Integers) -> list[int]:
    """For each key, the position of the earliest chosen entry."""
    positions = np.flatnonzero(chosen)
    times_s = entries["time"][positions].view(np.float64)
    positions = positions[np.lexsort((entries["row"][positions], times_s, keys[positions]))]
    return list(positions[starts_run(keys[positions])])


def _bitmaps(entries: NDArray[Any]) -> Iterator[tuple[int, int, int]]:
    """Yield each file and column, with a bitmap of its lines."""
    entries = entries.take(np.lexsort((entries["column"], entries["row"] >> LINE_BITS)))
    files, lines = np.divmod(entries["row"], 1 << LINE_BITS)
    group_starts = np.unique(first_of_run(files, entries["column"]))
    for start, end in pairwise([*group_starts, len(entries)]):
        byte_indexes, bit_indexes = np.divmod(lines[start:end], 8)
        bitmap = np.zeros(byte_indexes.max() + 1, np.uint8)
        np.add.at(bitmap, byte_indexes, (1 << bit_indexes).astype(np.uint8))
        yield int(files[start]), int(entries["column"][start]), int.from_bytes(bitmap.data, "little")


def _as_copies(marked: dict[int, int]) -> Copies:
    rows = affected = marked.pop(WHOLE_ROW, 0)
    columns = {}
    for column, differences in sorted(marked.items()):
        # A column's copies are the copied rows, with its exceptions flipped.
        columns[column] = pack_lines(rows ^ differences)
        affected |= differences
    return Copies(pack_lines(rows), columns, count=affected.bit_count())
