"""Finds two rows that give one series different values at the same time, as an example for the user.

`findings` knows only the hashes of such readings. This module reads the files again to find the rows.
"""

from __future__ import annotations

import csv
from collections.abc import Iterator
from io import BytesIO, StringIO
from itertools import islice
from typing import NamedTuple

import numpy as np
from msgspec.structs import replace

from gateway.mapreduce.compute.files import blocks_of, records_of_block, records_of_table
from gateway.mapreduce.compute.findings import Findings, series_hashes
from gateway.mapreduce.compute.profiling import RECORDS_MAX, Profiler, batch_of, series_of
from gateway.mapreduce.data.records import Record
from gateway.mapreduce.inputs.splits import FileSplit
from gateway.mapreduce.model.job import Job
from gateway.tables.checking.profile import hashed
from gateway.tables.parsing.cells import name_of
from gateway.tables.parsing.rows import aligned_cells

_BLOCK_BYTES = 1 << 16


class Place(NamedTuple):
    """A reading and the row that it comes from. A gateway's JSON lines have no line and no cells here."""

    split: FileSplit
    record: Record
    instant: int
    content: int
    line: int = 0
    cells: dict[str, str] = {}  # noqa: RUF012  # a field's default


def conflicting_pairs(job: Job, findings: Findings) -> Iterator[tuple[Place, Place]]:
    """Read the examples again, and yield the pairs that disagree."""
    seen: dict[object, Place] = {}
    for file in findings.example_files:
        for place in _places(job, file, findings.examples):
            record = place.record
            key = (record.device, record.kind, record.t_event, place.instant)
            first = seen.setdefault(key, place)
            if first.content != place.content:
                yield first, place


def _places(job: Job, split: FileSplit, examples: list[int]) -> Iterator[Place]:
    """Yield the readings of a split whose hash of series and instant is among `examples`."""
    layout = split.layout
    takes = job.source.takes()
    profiler = Profiler(job, split, BytesIO(), BytesIO())
    assert layout is not None
    wanted = np.array(examples, np.uint64)

    def examples_among(records: list[Record]) -> dict[int, Place]:
        """By the index of their records."""
        batch = batch_of(records, profiler.fields)
        series, codes = series_of(batch)
        instants, contents, compared = profiler.identify(batch)
        hashes = hashed([instants, series_hashes(series)[codes]])
        is_wanted = compared & np.isin(hashes, wanted)
        indexes = np.flatnonzero(is_wanted).tolist()
        return {at: Place(split, records[at], instants[at], contents[at]) for at in indexes}

    def read(line: int, data: bytes, file: FileSplit = split) -> list[Record]:
        return list(filter(takes, records_of_block(file, line, data, lambda where, why: None)))

    if layout.native:
        all_records = records_of_table(split, job.source)
        while records := list(islice(all_records, RECORDS_MAX)):
            yield from examples_among(records).values()
        return
    aligned = replace(split, layout=replace(layout, sections=()))
    for first, data in blocks_of(split, _BLOCK_BYTES):
        # Test the whole block first, and read it row by row only if it has an example.
        times_s = {place.record.t_event for place in examples_among(read(first, data)).values()}
        if not times_s:
            continue
        candidates: list[Record] = []
        rows: list[tuple[int, list[str]]] = []
        for line, cells in aligned_cells((first, data), layout):  # a record does not know its row
            text = StringIO()
            csv.writer(text, delimiter=layout.separator, quoting=csv.QUOTE_ALL).writerow(cells)
            records = read(line, text.getvalue().encode(errors="surrogateescape"), aligned)
            if records and records[0].t_event in times_s:
                candidates += records
                rows += [(line, cells)] * len(records)
        for at, place in examples_among(candidates).items():
            line, cells = rows[at]
            cells_by_heading = dict(zip(layout.names, map(name_of, cells), strict=False))
            yield place._replace(line=line, cells=cells_by_heading)
