"""Finds the readings of an import that share a key: the same series, millisecond and sequence number.

There are three cases:

- Exports overlap, so several files have the identical reading, once each. Only the first row is kept. The
  others are its *twins*, and are only counted.
- One file has the reading with further columns. That row is kept, and the shorter one is its twin.
- In any other case the key is *shared*, for example if one file has the same row twice. Equal readings within
  a file are numbered as *copies* 0, 1, 2 and so on, so that the store can keep them all.

`gateway.storage.identity` says when two readings are equal. The downloads that a file has twice never get
here, and files that agree only in part only with the user's consent (`downloads`).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from itertools import groupby
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from edge.observation import Observation
from gateway.imports.client.columns import Columns
from gateway.storage.identity import content_of, is_imported_as
from gateway.storage.import_records.tables import REMAINDER_KIND
from gateway.storage.series.block import Integers, times_ms


class _Reading(NamedTuple):
    file: int
    observation: Observation
    row: int
    """Its index in the input columns."""


def with_copies(columns: Columns, *, distinct: bool) -> Columns:
    """Set `copy`, `twins` and `shares_key` in `columns.facts`, and return the rows without the twins.

    The rows must be sorted by key and file. With `distinct`, a copy that an earlier file has is dropped too.
    """
    facts = columns.facts
    is_first_of_key = _changes(columns.series.codes, times_ms(facts["t_event"]), facts["sequence"])
    if is_first_of_key.all():
        return columns
    key_of_row = np.cumsum(is_first_of_key) - 1  # the keys are numbered from 0

    # A key is shared if any row after its first is not a twin.
    shared_keys = key_of_row[~is_first_of_key & ~_is_twin_of_previous(columns)]
    is_shared = np.isin(key_of_row, shared_keys)
    rows_per_key = np.bincount(key_of_row)
    facts["shares_key"] = is_shared
    facts["twins"] = np.where(is_shared, 0, rows_per_key[key_of_row] - 1)

    is_kept = is_first_of_key | is_shared
    output_order = np.arange(len(columns))
    # Each table keeps its own remainder, so these need only be compared if one file has several at a key.
    series = columns.series
    is_remainder = np.array([kind == REMAINDER_KIND for _, kind in series.values])[series.codes]
    is_repeated_in_file = np.isin(key_of_row, key_of_row[~is_first_of_key & ~_changes(facts["file"])])
    compared_rows = np.flatnonzero(is_shared & (is_repeated_in_file | ~is_remainder))
    for readings in _readings_by_key(columns, compared_rows, key_of_row):
        first_row = readings[0].row
        # Sort by file and then by content, so that the order of a file's rows does not matter.
        readings.sort(key=lambda reading: (reading.file, reading.observation.encode()))
        copies_in_file = Counter[tuple[int, bytes]]()
        copies_kept = Counter[bytes]()
        fuller_rows = _fuller_rows(readings)
        for position, (file, observation, row) in enumerate(readings, start=first_row):
            output_order[position] = row
            if row in fuller_rows:
                is_kept[position] = False
                facts["twins"][fuller_rows[row]] += 1
                continue
            if len(fuller_rows) == len(readings) - 1:  # alone at its key, so it can be sent in a block
                facts["shares_key"][row] = False
                continue
            content = content_of(observation)
            copy = copies_in_file[file, content]
            copies_in_file[file, content] += 1
            facts["copy"][row] = copy
            if distinct and copy < copies_kept[content]:  # an earlier file has this copy
                is_kept[position] = False
            else:
                copies_kept[content] += 1
    return columns.take(output_order[is_kept])


def _readings_by_key(columns: Columns, rows: Integers, key_of_row: Integers) -> Iterator[list[_Reading]]:
    """Yield the readings in `rows`, as one list for each key."""
    files = columns.facts["file"][rows].tolist()
    observations = columns.take(rows).observations()
    readings = map(_Reading, files, observations, rows.tolist())
    for _, group in groupby(readings, key=lambda reading: key_of_row[reading.row]):
        yield list(group)


def _fuller_rows(readings: list[_Reading]) -> dict[int, int]:
    """Map the rows that another file has with further columns to those rows.

    A fuller row stands for at most one row of each file, so that equal readings of a file stay distinct.
    """
    fuller_rows: dict[int, int] = {}
    sizes = {len(reading.observation.payload) for reading in readings}
    files_of_key = {reading.file for reading in readings}
    # A remainder has the checksums of its row's readings, and SQL needs each table's own.
    if len(sizes) == 1 or len(files_of_key) == 1 or readings[0].observation.kind == REMAINDER_KIND:
        return fuller_rows
    kept: list[tuple[_Reading, bytes, set[int]]] = []  # each with its content, and the files that have it
    for reading in sorted(readings, key=lambda reading: -len(reading.observation.payload)):
        content = content_of(reading.observation)
        for fuller, fuller_content, files in kept:
            if reading.file in files:
                continue
            if content == fuller_content or is_imported_as(reading.observation, fuller.observation):
                files.add(reading.file)
                if content != fuller_content:
                    fuller_rows[reading.row] = fuller.row
                break
        else:
            kept.append((reading, content, {reading.file}))
    return fuller_rows


def _is_twin_of_previous(columns: Columns) -> NDArray[np.bool_]:
    """Whether each row has the times and the payload of the row before it, but is from another file."""
    facts = columns.facts
    # Floats are compared by their bits, so that 0.0 and -0.0 differ.
    float_bits = [facts[name].view(np.int64) for name in ("t_event", "t_gen", "number")]
    is_from_other_file = _changes(facts["file"])
    is_identical = ~_changes(columns.shape.codes, *float_bits)
    return is_from_other_file & is_identical


def _changes(*columns: Integers) -> NDArray[np.bool_]:
    """Whether each row differs from the one before it in any of the columns. True for the first row."""
    differences = [column[1:] != column[:-1] for column in columns]
    return np.append(True, np.any(differences, axis=0))
