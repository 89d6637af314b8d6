"""Decides which records of overlapping tables are copies.

Equal records within one file are distinct, such as two visits in one minute. The n-th of them is the same
as the n-th in another file. So the input holds a record as often as the file that has it most often.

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
from collections.abc import Iterator, Sequence
from functools import partial
from itertools import pairwise
from math import ceil
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from gateway.mapreduce.columnar.batch import Batch, Integers
from gateway.mapreduce.compute.files import SEQUENCE_FIELD
from gateway.mapreduce.duplicates.identity import (
    Compared,
    WideColumn,
    fields_hash,
    mixed,
    names_hash,
    time_bits,
)
from gateway.mapreduce.duplicates.passes import Extent, Task, Workspace, run_pass
from gateway.mapreduce.duplicates.runs import first_of_run
from gateway.mapreduce.duplicates.spans import Overlap
from gateway.observations.formats.reading import device_name, kind_name
from underlay.data.tables.checking.profile import hashed, text_hashes
from underlay.data.tables.copies import WHOLE_ROW, Copies, pack_lines

_ENTRY = np.dtype([("time", "u8"), ("identity", "u8"), ("row", "i8"), ("column", "i4"), ("width", "i4")])
"""A record on disk. `row` is its file's number and its line, and `width` counts the readings of that row."""
_STAND_IN = -2
"""The `column` of a stand-in. Its `width` exceeds that of any row."""
_PROBE = -3
_STAND_IN_WIDTH = np.iinfo(np.int32).max
_LINE_BITS = 40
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


def find_copies(overlap: Overlap, workspace: Workspace, *, within_files: bool = False) -> dict[int, Copies]:
    """The copies by table. With `within_files`, equal records of one file are copies too. Raises BadFile."""
    field_sets = _field_sets(overlap.tables)
    if not within_files and ("value",) not in field_sets:
        field_sets.append(("value",))  # a download may have the further columns, but no cells in them
    write = partial(_write_runs, overlap._replace(tables=()), field_sets)
    runs = [run for written in run_pass(write, overlap.tables, workspace) for run in written if run.size]
    rounds = ceil(sum(run.size for run in runs) / _ENTRIES_MAX / workspace.round_factor)
    # By file and column, with one bit for each line. A column has the lines in which it differs from its row.
    marked: dict[int, dict[int, int]] = defaultdict(lambda: defaultdict(int))
    ranges = pairwise(np.linspace(0, _BUCKETS, rounds + 1, dtype=int))
    groups = ([run.extent(first, end) for run in runs] for first, end in ranges)
    for bitmaps in workspace.read(partial(_compare, within_files=within_files), groups):
        for file, column, lines in bitmaps:
            marked[file][column] |= lines
    return {file: _as_copies(columns) for file, columns in marked.items()}


def _field_sets(tables: Sequence[Compared]) -> list[tuple[str, ...]]:
    """The distinct sets of fields that the tables' records have, largest first."""
    field_sets = []
    for table in tables:
        names = [field.name for field in (*table.layout.fields, *table.layout.named)]
        if table.columns:
            names = ["value", *(name for name in names if name == SEQUENCE_FIELD)]
        if not table.layout.has_payloads:
            field_sets.append(tuple(sorted(names)))
    return sorted(dict.fromkeys(field_sets), key=len, reverse=True)


def _compare(entries: bytes, *, within_files: bool) -> list[tuple[int, int, int]]:
    return list(_bitmaps(_marked(np.frombuffer(entries, _ENTRY), within_files=within_files)))


def _write_runs(overlap: Overlap, field_sets: Sequence[tuple[str, ...]], task: Task) -> list[_Run]:
    runs: list[_Run] = []
    written = 0
    with task.output.open("wb") as file:
        for batch in task.batches():
            entries = _entries(batch.take(overlap.covers(batch.t_event)), task.columns, field_sets)
            buckets = (mixed([entries["time"]]) % _BUCKETS).astype(np.uint16)
            order = np.argsort(buckets, kind="stable")
            file.write(entries.take(order).data)
            bucket_starts = np.searchsorted(buckets[order], np.arange(_BUCKETS + 1))
            runs.append(_Run(task.name, bounds=written + bucket_starts))
            written += len(entries)
    return runs


def _entries(
    batch: Batch, columns: Sequence[WideColumn], field_sets: Sequence[tuple[str, ...]]
) -> NDArray[Any]:
    """Build an entry for each row, and for its stand-ins or, in a wide table, its readings."""
    size = len(batch)
    readings = {column.kind: column.values(batch) for column in columns}
    sequence = {name: values for name, values in batch.fields.items() if name == SEQUENCE_FIELD}
    instants = hashed([time_bits(batch), names_hash(batch.device, device_name)])
    rows = np.empty(size, _ENTRY)
    rows["time"] = time_bits(batch)
    rows["column"] = WHOLE_ROW
    rows["row"] = (batch.file.astype(np.int64) << _LINE_BITS) | batch.line
    kinds = names_hash(batch.kind, kind_name)
    rows["identity"] = hashed([instants, kinds, fields_hash(batch.fields | readings, size)])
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
        stand_ins["identity"] = hashed([instants, kinds, content])
        stand_ins["column"] = _STAND_IN
        stand_ins["width"] = _STAND_IN_WIDTH
        # Where the further cells are empty, the row or another stand-in has this identity already.
        arrays.append(stand_ins.compress(np.all(stand_ins["identity"] != np.array(identities), axis=0)))
        identities.append(stand_ins["identity"])
    if not columns:
        arrays += _shared_entries(batch, rows, hashed([instants, kinds]), field_sets)
    for column in columns:
        values = readings[column.kind]
        content = fields_hash({"value": values, **sequence}, size)
        cells = rows.copy()
        cells["identity"] = hashed([instants, text_hashes([kind_name(column.kind)]), content])
        cells["column"] = column.at
        arrays.append(cells.compress(values.present()))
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


def _marked(entries: NDArray[Any], *, within_files: bool) -> NDArray[Any]:
    """Return the rows that are copies, and the readings that are exceptions within their row.

    An exception is a copied reading in an original row, or an original reading in a copied row.
    """
    # Sort equal records together, by file and line. Each gets the position of the first as its number.
    # A file's stand-ins come first, so that all files number theirs alike.
    keys = entries["row"], entries["column"] != _STAND_IN, entries["row"] >> _LINE_BITS, entries["identity"]
    entries = entries.take(np.lexsort(keys))
    positions = np.arange(len(entries))
    record_numbers = first_of_run(entries["identity"], entries["time"])
    if not within_files:
        # The n-th occurrence in one file is equal only to the n-th in another.
        files = entries["row"] >> _LINE_BITS
        occurrence = positions - first_of_run(record_numbers, files)
        record_numbers += occurrence
    # Among entries with one number, the one from the fullest row comes first, and is the original.
    order = np.lexsort((-entries["width"], record_numbers))
    entries = entries.take(order)
    original = first_of_run(record_numbers[order])
    is_copy = original != positions
    in_fuller_row = entries["width"][original] > entries["width"]
    is_probe = entries["column"] == _PROBE
    probed_rows = entries["row"][is_probe & in_fuller_row]
    is_copy |= np.isin(entries["row"], probed_rows)
    is_record = (entries["column"] != _STAND_IN) & ~is_probe
    entries, is_copy, in_fuller_row = entries[is_record], is_copy[is_record], in_fuller_row[is_record]
    is_row = entries["column"] == WHOLE_ROW
    if is_row.all():
        return entries.compress(is_copy)

    rows, row_of = np.unique(entries["row"], return_inverse=True)
    # For each entry, count the readings of its row whose original is in a fuller row.
    readings_elsewhere = np.bincount(row_of[in_fuller_row], minlength=len(rows))[row_of]
    is_copied_row = np.zeros(len(rows), bool)
    is_copied_row[row_of[is_row & is_copy]] = True
    is_copied_row[row_of[in_fuller_row & (readings_elsewhere == entries["width"])]] = True
    in_copied_row = is_copied_row[row_of]
    is_exception = is_copy != in_copied_row
    return entries.compress(np.where(is_row, in_copied_row, is_exception))


def _bitmaps(entries: NDArray[Any]) -> Iterator[tuple[int, int, int]]:
    """Yield each file and column, with a bitmap of its lines."""
    entries = entries.take(np.lexsort((entries["column"], entries["row"] >> _LINE_BITS)))
    files, lines = np.divmod(entries["row"], 1 << _LINE_BITS)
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
