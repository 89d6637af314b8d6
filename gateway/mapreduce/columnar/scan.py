"""Reads file splits as batches, in bounded memory.

The row reader defines what a table means. DuckDB takes the usual rows, and the row reader gets all others
under their own line numbers. Together they give exactly the records and bad rows of `records_of_file`.

The *row reader* (`gateway.tables.parsing.rows`) is the slower path, which defines what a row means. A
row is *usual* if it is valid and a batch can hold its values (`relation`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import groupby, islice
from typing import Any, NamedTuple

import numpy as np
from msgspec.structs import replace

from gateway.mapreduce.columnar.batch import Batch, Mask
from gateway.mapreduce.columnar.chunks import Chunk, Table, parquet_chunks, text_chunks
from gateway.mapreduce.columnar.readings import BatchSpec, Readings, sources_of
from gateway.mapreduce.columnar.summary import Summarizer, Summary
from gateway.mapreduce.data.records import Record, Row, UnnumberedRow
from gateway.mapreduce.inputs.row_kinds import aliased
from gateway.mapreduce.inputs.splits import FileSplit
from gateway.tables.layout import Layout
from gateway.tables.parsing import rows

__all__ = ["BatchSpec", "Piece", "obstacle", "scan"]

OnSkipped = Callable[[str, str], None]
"""Called with the location and the reason for each bad row."""
_CELL_BYTES = 16
"""The size of a cell in DuckDB."""
_ROWS_MIN = 64
_USUAL_ROWS = 1 << 19
_ROWS_PER_DEVICE = 100
_JOINED_RECORDS = 1 << 19
"""The kinds of a wide table share batches up to this size, because each batch has a fixed cost."""
_UNUSUAL_SHARE = 0.02
_UNUSUAL_ROWS = 100
"""Unusual rows are worth a notice if they exceed both."""


class Piece(NamedTuple):
    """Some records of a task. A piece is valid until the next one is read."""

    layout: Layout
    """The layout of the first file. The other files have the same columns."""
    batch: Batch
    """The selected records of the usual rows. Those of one series are in the order of the files."""
    others: Iterator[tuple[int, Record]]
    """All records of the unusual rows, with the index of their file. Iterating reports the bad rows."""
    unselected: int = 0
    """The number of records that the selection left out of the batch. It is 0 for a wide table."""
    reason: str = ""
    """The reason why many rows are unusual. Empty if only few are."""
    summaries: Sequence[Summary] = ()
    """Summaries of the records that DuckDB aggregated directly, without a batch."""


def obstacle(split: FileSplit) -> str:
    """Why a split cannot be scanned, or an empty string."""
    for layout in (file.layout for file in split.files):
        if layout is None:
            return "the file is not a table"
        if layout.has_payloads:
            return "the file is in the gateway's export format"
        if not layout.time:
            return "the table has no times"
    return ""


def scan(
    database: Any,
    splits: Sequence[FileSplit],
    wanted: BatchSpec,
    left_out: OnSkipped,
    budget_bytes: int,
    summarizer: Summarizer | None = None,
    *,
    on_lines: Callable[[int], None] = lambda _: None,
) -> Iterator[Piece]:
    """Read splits that have no `obstacle`. Raises BadFile.

    Args:
        database: a connection to DuckDB.
        budget_bytes: the size of the cells that are read at a time. A few copies of them exist at once.
        summarizer: gets each chunk first. Only the rows that it leaves become batches.
    """
    devices = 0

    def chunk_rows(rows_max: int) -> int:
        """Choose the number of rows in the next chunk.

        Small chunks reuse memory, which saves page faults. But each chunk repeats some work for every device.
        """
        if summarizer and summarizer.wants_large_chunks:
            return rows_max
        return min(rows_max, max(_USUAL_ROWS, _ROWS_PER_DEVICE * devices))

    for chunk in _chunks(database, splits, wanted, budget_bytes, chunk_rows):
        on_lines(sum(stretch.line_count for stretch in chunk.stretches))
        for piece in _pieces(database, chunk, wanted, left_out, summarizer):
            columns = [piece.batch.device, *(summary.device for summary in piece.summaries)]
            devices = max(devices, *(len(column.values) for column in columns))
            yield piece
        chunk.stretches.clear()  # frees its text before the next is read


def _chunks(
    database: Any,
    splits: Sequence[FileSplit],
    wanted: BatchSpec,
    budget_bytes: int,
    chunk_rows: Callable[[int], int],
) -> Iterator[Chunk]:
    files = [file for split in splits for file in split.files]
    tables = [Table(n, file, file.layout) for n, file in enumerate(files) if file.layout]
    for layout, similar_tables in groupby(tables, _shared_layout):
        fields = {field for _, sources in sources_of(layout, wanted) for field in sources.values()}
        columns = len((layout.device, layout.kind, *layout.time, *layout.tags)) + len(fields)
        rows_in_budget = max(_ROWS_MIN, budget_bytes // (_CELL_BYTES * columns))
        rows_max = partial(chunk_rows, rows_in_budget)
        if layout.container == "parquet":
            for table in similar_tables:
                yield from parquet_chunks(database, table, rows_max)
        else:
            yield from text_chunks(database, list(similar_tables), rows_max, budget_bytes)


def _shared_layout(table: Table) -> Layout:
    """A layout without what may differ between the files of a chunk."""
    prefix = "any" if table.layout.device_prefix else ""
    stored = replace(table.layout, packing="", encoding="", first_line=0, sections=(), diagnostics=())
    stored = replace(stored, sentinel_cells=None, has_one_offset=False)
    return replace(stored, device_name="", device_prefix=prefix, gaps_after=(), second_pass=(), copies=None)


def _pieces(
    database: Any, chunk: Chunk, wanted: BatchSpec, left_out: OnSkipped, summarizer: Summarizer | None
) -> Iterator[Piece]:
    layout = chunk.layout
    usual = np.ones(chunk.size, bool)
    is_unread = np.ones(chunk.size, bool)
    unread_chunk = chunk
    summarized = summarizer.summarize(chunk) if summarizer else None
    if summarized:
        is_unread = summarized.left
        unread_chunk = summarized.rest
        unselected = 0 if layout.wide else summarized.unselected
        empty = Batch.empty(wanted.fields)
        yield Piece(layout, empty, iter(()), unselected, summaries=summarized.summaries)
    if is_unread.any():
        readings = Readings(database, unread_chunk, wanted)
        usual[is_unread] = readings.usual
        batches = readings.batches()
        batches_per_piece = max(1, _JOINED_RECORDS // len(usual))
        while next_batches := list(islice(batches, batches_per_piece)):
            unselected = 0 if layout.wide else readings.unselected
            batch = Batch.joined(next_batches)
            yield Piece(layout, batch, iter(()), unselected)
    unusual = np.count_nonzero(~usual)
    if unusual or not all(stretch.is_complete for stretch in chunk.stretches):
        are_many = unusual > max(_UNUSUAL_SHARE * len(usual), _UNUSUAL_ROWS)
        reason = "their rows have unusual times or values" if are_many else ""
        yield Piece(
            layout,
            Batch.empty(wanted.fields),
            _others(chunk, usual, left_out),
            reason=reason,
        )


def _others(chunk: Chunk, usual: Mask, left_out: OnSkipped) -> Iterator[tuple[int, Record]]:

    def on_bad(table: Table, line: int, why: str) -> None:
        left_out(f"{table.split.name} line {line}", why)

    for table, blocks, skipped in chunk.unread(usual):
        row_type = Row if table.layout.sequence >= 0 else UnnumberedRow
        for record in rows.readings(table.layout, blocks, row_type, partial(on_bad, table), skipped):
            yield table.number, aliased(table.layout, record)
