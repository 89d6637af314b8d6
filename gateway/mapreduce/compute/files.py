"""Reads the records of a file split: readings if it is a table, and otherwise lines."""

from __future__ import annotations

from base64 import b64decode
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import chain
from typing import Any, BinaryIO, cast

import msgspec

from gateway.mapreduce.compute.text import lines_of
from gateway.mapreduce.data.records import AnyRecord, Record, Row, UnnumberedRow
from gateway.mapreduce.inputs.markers import is_gap_record
from gateway.mapreduce.inputs.row_fields import Columns
from gateway.mapreduce.inputs.row_kinds import aliased
from gateway.mapreduce.inputs.splits import ExpectedInput, FileSplit, Selection, as_bad_file
from gateway.observations.readings import from_cell
from gateway.tables.layout import Field, Layout
from gateway.tables.opening.blocks import (
    BLOCK_BYTES,
    Block,
    blocks,
    count_lines,
    counting_lines,
    text_blocks,
)
from gateway.tables.opening.lines import LONG_LINE, TOO_LONG
from gateway.tables.parsing.rows import readings, sequence_of, units_of

OnSkipped = Callable[[str, str], None]
"""Called with the location and the reason for each skipped row."""
OnLines = Callable[[int], None]
"""Called with the number of lines in each part of a table that is read."""
SEQUENCE_FIELD = "\0sequence"
"""If the sequence numbers are read as this field, `Record.sequence` tells the line of a row."""


def records_of_file(
    split: FileSplit,
    selection: Selection,
    left_out: OnSkipped = lambda where, why: None,
    *,
    has_all_columns: bool = False,
    encoding: str = "",
    on_lines: OnLines = lambda _: None,
) -> Iterator[AnyRecord]:
    """Return the selected records of a split. Reading them raises BadFile if the file is malformed.

    With `has_all_columns`, a record supplies any column on request. `encoding` is for lines of text.
    """
    return chain.from_iterable(
        _selected(file, selection, left_out, has_all_columns, encoding, on_lines) for file in split.files
    )


def records_of_table(split: FileSplit, selection: Selection) -> Iterator[Record]:
    """`records_of_file` for a split that has a layout. Bad rows are ignored."""
    return cast("Iterator[Record]", records_of_file(split, selection))


def _selected(
    split: FileSplit,
    selection: Selection,
    left_out: OnSkipped,
    has_all_columns: bool,
    encoding: str,
    on_lines: OnLines,
) -> Iterator[AnyRecord]:
    layout = layout_of(split)
    if layout is None:
        return lines_of(split.file, split.name, *_extent(split), encoding, left_out)
    records: Iterator[Record]
    if layout.native:
        records = (record for _, record in _documents(split, layout, left_out, on_lines))
    else:
        records = _rows(split, layout, counting_lines(blocks_of(split), on_lines), left_out, has_all_columns)
    if layout.has_payloads and not layout.gaps:
        records = (record for record in records if not is_gap_record(record))
    if layout.kind_aliases or layout.value_aliases:
        records = map(partial(aliased, layout), records)
    if selection != Selection():
        records = filter(selection.takes(), records)
    return records


def place_of(record: AnyRecord, file: FileSplit | None) -> str:
    """Name a record in a message, with its file unless it comes from the store."""
    if file is None or not isinstance(record, Record):  # a line names its file itself
        return str(record)
    return f"{record} of {file.name}"


def layout_of(split: FileSplit) -> Layout | None:
    """How to read a split, or None for text. A split from an older job log has no layout yet."""
    return split.layout or ExpectedInput(records=False).layouts_of([split.file])[0]


def blocks_of(split: FileSplit, size_bytes: int = BLOCK_BYTES) -> Iterator[Block]:
    """Yield the rows of a table's split as delimited UTF-8 text."""
    layout = layout_of(split)
    assert layout is not None
    with as_bad_file():
        yield from blocks(split.file, layout, *_extent(split), size_bytes)


def line_count(splits: Iterable[FileSplit]) -> int:
    """Count the lines of tables below their headers. Raises BadFile."""
    return sum(count_lines(data) for split in splits for _, data in blocks_of(split))


def records_of_block(split: FileSplit, line: int, data: bytes, left_out: OnSkipped) -> Iterator[Record]:
    """Return all records in some rows from `blocks_of`."""
    layout = layout_of(split)
    assert layout is not None
    return _rows(split, layout, [(line, data)], left_out)


def records_by_line(split: FileSplit) -> Iterator[tuple[int, Record]]:
    """Return all records of one table with their lines, and ignore bad rows."""
    layout = split.layout
    assert layout is not None
    if layout.native:
        return _documents(split, layout, lambda where, why: None, lambda _: None)
    make_record = _maker(layout)
    is_numbered = layout.sequence >= 0

    def with_line(
        device: str, lines_above: int, kind: str, t_event: float, t_gen: float, fields: dict[str, Any]
    ) -> tuple[int, Record]:
        # The reader gets a layout without a sequence column, so it passes a count of lines in its place.
        if is_numbered:
            sequence = sequence_of(str(fields.pop(SEQUENCE_FIELD)), layout)
        else:
            sequence = lines_above
        return lines_above + 1, make_record(device, sequence, kind, t_event, t_gen, fields)

    if is_numbered:
        named = (*layout.named, Field(SEQUENCE_FIELD, layout.sequence, text=True))
    else:
        named = layout.named
    unnumbered = msgspec.structs.replace(layout, sequence=-1, named=named)
    return readings(unnumbered, blocks_of(split), with_line, lambda line, why: None)


def _extent(split: FileSplit) -> tuple[int, int, int]:
    """Start, end and first line. Only splits with a layout are already cut between lines."""
    if split.layout is not None:
        return split.start, split.end, split.line
    with split.file.open("rb") as file:
        start = _next_line_start(file, split.start)
        end = _next_line_start(file, split.end)
    if start > split.start:
        return start, end, split.line + 1
    return start, end, split.line


def _next_line_start(file: BinaryIO, offset: int) -> int:
    """The first start of a line at or after `offset`."""
    if offset == 0:
        return 0
    file.seek(offset - 1)
    while chunk := file.read(BLOCK_BYTES):
        line_end = chunk.find(b"\n")
        if line_end >= 0:
            return file.tell() - len(chunk) + line_end + 1
    return file.tell()


def _rows(
    split: FileSplit,
    layout: Layout,
    text_blocks: Iterable[Block],
    left_out: OnSkipped,
    has_all_columns: bool = False,
) -> Iterator[Record]:
    complete = Columns(layout).attached if has_all_columns and not layout.has_payloads else None
    if layout.units:
        complete = partial(_with_conversion, layout, {field.name: field for field in layout.fields}, complete)
    return readings(
        layout,
        text_blocks,
        _maker(layout),
        lambda line, why: left_out(f"{split.name} line {line}", why),
        complete=complete,
    )


def _with_conversion(
    layout: Layout,
    fields: dict[str, Field],
    complete: Callable[..., Record] | None,
    record: Record,
    cells: Any,
) -> Record:
    field = fields[record.kind] if layout.wide else layout.value
    if field and (record.kind in layout.units or "" in layout.units):
        record.conversion = units_of(record.kind, field, cells, layout)
    return complete(record, cells) if complete else record


def _maker(layout: Layout) -> Callable[..., Record]:
    numbered = layout.sequence >= 0
    if layout.payload >= 0 and layout.container not in ("json", "jsonl"):
        return partial(_with_payload, numbered)
    return Row if numbered else UnnumberedRow


def _with_payload(
    numbered: bool,
    device: str,
    sequence: int,
    kind: str,
    t_event: float,
    t_gen: float,
    fields: dict[str, Any],
) -> Record:
    cell = fields["payload"]
    try:
        payload = _packed(from_cell(cell))
    except (ValueError, msgspec.DecodeError):
        raise ValueError(
            "the payload is neither JSON nor base64; for plain values, use --columns value=payload"
        ) from None
    record = Record(device, sequence, kind, t_event, t_gen, payload)
    record.numbered = numbered
    return record


def _documents(
    split: FileSplit, layout: Layout, left_out: OnSkipped, on_lines: OnLines
) -> Iterator[tuple[int, Record]]:
    decode = msgspec.json.Decoder(_Document).decode
    with as_bad_file():
        for first, data in counting_lines(text_blocks(split.file, layout, *_extent(split)), on_lines):
            for number, line in enumerate(data.split(b"\n"), first):
                if not line.strip() or (layout.copies and layout.copies.has(number)):
                    continue
                if line == LONG_LINE:
                    left_out(f"{split.name} line {number}", f"it is {TOO_LONG}")
                    continue
                try:
                    record = decode(line).record()
                except (ValueError, RecursionError) as error:
                    left_out(f"{split.name} line {number}", f"it is not a valid observation: {error}")
                else:
                    yield number, record


class _Document(msgspec.Struct, frozen=True):
    """One line of a gateway export, with either the raw payload or the decoded value."""

    device: str
    sequence: int
    kind: str
    t_event: float
    t_gen: float | None = None
    payload: Any = None
    value: Any = None

    def record(self) -> Record:
        t_gen = self.t_event if self.t_gen is None else self.t_gen
        if isinstance(self.value, dict):
            return Row(self.device, self.sequence, self.kind, self.t_event, t_gen, self.value)
        if isinstance(self.value, int | float) and self.payload is None:
            return Row(self.device, self.sequence, self.kind, self.t_event, t_gen, {"value": self.value})
        return Record(self.device, self.sequence, self.kind, self.t_event, t_gen, _packed(self.payload))


def _packed(payload: Any) -> bytes:
    """Restore a payload's bytes from base64 or from its decoded value."""
    if isinstance(payload, str):
        return b64decode(payload, validate=True)
    return msgspec.msgpack.encode(payload)
