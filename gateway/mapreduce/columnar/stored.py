"""Reads a split of the store as batches.

`Record` defines what a payload means. It decodes each distinct loose payload of a series once, and each
example payload of a block (`series.values`). A series becomes columns if it consists of events, or of numbers
with one name and unit. Any other series is read record by record, because the rules for mixed series must see
all its fields.

A stored reading is either *loose*, at its own key, or *packed*, as a row of a block
(`gateway.storage.series`).
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from itertools import chain, groupby
from typing import Any, BinaryIO, NamedTuple, Protocol, runtime_checkable

import numpy as np

from edge.observation import Observation, ObservationId
from gateway.mapreduce.columnar.batch import (
    WHOLE_LIMIT,
    Batch,
    Doubles,
    Integers,
    Texts,
    Values,
    is_held_number,
)
from gateway.mapreduce.columnar.readings import VALUE, BatchSpec
from gateway.mapreduce.data.records import Record
from gateway.mapreduce.data.sorted_runs import Pair
from gateway.mapreduce.inputs.split_file import parts_in
from gateway.mapreduce.inputs.stored.stored_view import Naming, StoredView
from gateway.meaning import is_guess, unit_name
from gateway.observations.readings import is_event
from gateway.storage.series.block import Block, Coded
from gateway.storage.series.shapes import Shape
from gateway.storage.series.values import value_column

_EXPANSION = 16
"""About how much more memory a payload takes when it is decoded."""
_LOOSE_BYTES, _PACKED_BYTES = 800, 250
"""The memory of a reading, apart from its payload."""
_BLOCK_ROWS_MIN = 32
"""A block with fewer rows is faster to read row by row."""
_EVENTS: tuple[str, ...] = ()
"""The `value_field` of events, which have no number."""


class StoredPiece(NamedTuple):
    """Selected records, in the order of the store."""

    batch: Batch
    value_field: tuple[str, ...]
    """The name and the stated unit of the number in the batch's payloads. Empty for events."""
    others: Iterable[Record]


@runtime_checkable
class TakesPieces(Protocol):
    """An operator that maps batches of stored readings itself. Its collector gets the other records."""

    fields: tuple[str, ...]

    def pairs_of(self, piece: StoredPiece) -> list[Pair]:
        """The sorted output for the piece's batch."""


def scan_stored(
    file: BinaryIO, wanted: BatchSpec, view: StoredView, budget_bytes: int, *, holds_events: bool = True
) -> Iterator[StoredPiece]:
    """Read a file of `SplitReader`."""
    takes = wanted.selection.takes()
    parts = parts_in(file)
    since_s, until_s = wanted.selection.since_s, wanted.selection.until_s
    while chunk := _read(parts, since_s, until_s, budget_bytes):
        builders = defaultdict[tuple[str, ...], _Builder](_Builder)
        others: list[Iterable[Observation]] = []
        decoded = defaultdict[tuple[str, Naming], dict[bytes, _Payload | None]](dict)
        for (device, kind), series in groupby(chunk, _series_of):
            runs = list(_runs(series, view))
            first_payload = runs[0].payloads.values[0]
            first_record = view.record(runs[0].example(first_payload))
            if not takes(first_record):
                continue
            payload_cache = decoded[kind, view.naming(device, kind)]
            value_field = _value_field(runs, payload_cache, wanted, view, holds_events=holds_events)
            for run in runs:
                if value_field is None:
                    others.append(run.observations)
                elif any(map(payload_cache.get, run.payloads.values)):
                    builders[value_field].add(first_record.kind, run, payload_cache)
        for value_field, builder in builders.items():
            yield StoredPiece(builder.batch(wanted.fields), value_field, others=[])
        records = view.selected(chain.from_iterable(others), takes)
        yield StoredPiece(Batch.empty(wanted.fields), value_field=(), others=records)


def _read(
    parts: Iterator[Observation | Block], since_s: float, until_s: float, room_bytes: int
) -> list[Observation | Block]:
    """Read the next readings between `since_s` and `until_s`, up to about `room_bytes` of memory."""
    chunk: list[Observation | Block] = []
    for part in parts:
        if isinstance(part, Block):
            is_selected = (since_s <= part.t_event) & (part.t_event < until_s)
            block = part if is_selected.all() else part.take(is_selected)
            if len(block) >= _BLOCK_ROWS_MIN:
                chunk.append(block)
            else:
                chunk += block.observations()
            room_bytes -= len(block) * _PACKED_BYTES
            room_bytes -= sum(len(shape.head + shape.tail) for shape in block.shape.values) * _EXPANSION
        elif since_s <= part.t_event < until_s:
            chunk.append(part)
            room_bytes -= _LOOSE_BYTES + len(part.payload) * _EXPANSION
        if room_bytes < 0:
            break
    return chunk


def _series_of(part: Observation | Block) -> tuple[str, str]:
    if isinstance(part, Block):
        return part.device, part.kind
    return part.id.device, part.kind


class _Run(NamedTuple):
    """Adjacent readings of one series."""

    device: str
    kind: str
    t_event: Doubles
    t_gen: Doubles
    sequence: Integers
    payloads: Coded[bytes]
    values: Doubles
    """Each row's number, which replaces the value in its payload. NaN keeps the payload's value."""
    observations: Iterable[Observation]

    def example(self, payload: bytes) -> Observation:
        return Observation(ObservationId(self.device, 0), self.kind, self.t_event[0], 0.0, payload)


def _runs(series: Iterable[Any], view: StoredView) -> Iterator[_Run]:
    for type_, parts in groupby(series, type):
        if type_ is Block:
            yield from (_packed_run(block, view) for block in parts)
        else:
            yield _loose_run(list(parts))


def _loose_run(rows: list[Observation]) -> _Run:
    return _Run(
        *_series_of(rows[0]),
        t_event=np.array([row.t_event for row in rows], np.float64),
        t_gen=np.array([row.t_gen for row in rows], np.float64),
        sequence=np.array([row.id.sequence for row in rows], np.int64),
        payloads=Coded.of(row.payload for row in rows),
        values=np.full(len(rows), np.nan),
        observations=rows,
    )


def _packed_run(block: Block, view: StoredView) -> _Run:
    payloads, values = value_column(block, view.naming(block.device, block.kind).kind)
    run = _Run(
        *_series_of(block), block.t_event, block.t_gen, block.sequence, payloads, values, block.observations()
    )
    # Many rows share an example payload, and differ only in their number. If the view changes such an
    # example, or a number is too large for a batch, give each row its own payload instead.
    shared_codes = np.flatnonzero(np.bincount(payloads.codes[~np.isnan(values)]))
    examples = (run.example(payloads.values[code]) for code in shared_codes)
    if any(map(view.changes, examples)) or (abs(values) >= WHOLE_LIMIT).any():
        row_payloads = Coded.of(map(Shape.payload, block.shape.cells(), block.number.tolist()))
        return run._replace(payloads=row_payloads, values=np.full(len(block), np.nan))
    return run


class _Payload(NamedTuple):
    value_field: tuple[str, ...] | None
    """None if a batch cannot hold the record."""
    cells: tuple[Any, ...] = ()
    """The value, then the wanted fields."""


def _value_field(
    runs: list[_Run],
    payload_cache: dict[bytes, _Payload | None],
    wanted: BatchSpec,
    view: StoredView,
    *,
    holds_events: bool,
) -> tuple[str, ...] | None:
    """Return the `value_field` that all payloads of a series share, or None if it cannot become columns.

    Decoded payloads are added to `payload_cache`. One that the view considers foreign is cached as None.
    """
    shared_field: tuple[str, ...] | None = None
    for payload in chain.from_iterable(run.payloads.values for run in runs):
        if payload not in payload_cache:
            example = runs[0].example(payload)
            is_foreign = view.is_foreign(view.record(example))
            if is_foreign:
                payload_cache[payload] = None
            else:
                payload_cache[payload] = _payload(view.record(example), wanted, view)
        decoded = payload_cache[payload]
        if not decoded:
            continue
        if decoded.value_field is None:  # no batch can hold this record
            return None
        if decoded.value_field == _EVENTS and not holds_events:
            return None
        if shared_field is not None and decoded.value_field != shared_field:
            return None
        shared_field = decoded.value_field
    return shared_field or _EVENTS


def _payload(record: Record, wanted: BatchSpec, view: StoredView) -> _Payload:
    fields = record.fields
    unit = fields["unit"] if type(fields.get("unit")) is str else ""
    value_field = _EVENTS
    if fields and is_event(record.payload):
        value = record.value
    elif len(fields) == 1 or (unit and list(fields) == ["value", "unit"]):
        name, value = next(iter(fields.items()))
        value_field = name, unit_name(unit)
        is_text_name = type(name) is str and name != ""
        is_named = name == "value" or (is_text_name and not is_guess(record.kind, name))
        if not (is_named and is_held_number(value)):
            return _Payload(value_field=None)
    else:
        return _Payload(value_field=None)
    cells = (value, *map(view.with_columns(record).fields.get, wanted.fields))
    for column, cell in zip((VALUE, *wanted.fields), cells, strict=True):
        if cell is None and wanted.gaps and value_field == _EVENTS:  # it may end a hold
            return _Payload(value_field=None)
        if cell is None or is_held_number(cell):
            continue
        if type(cell) is not str or column in wanted.numeric:
            return _Payload(value_field=None)
    return _Payload(value_field, cells)


class _Builder:
    """Joins whole series into one batch."""

    def __init__(self) -> None:
        self._kinds: list[str] = []
        self._runs: list[_Run] = []
        self._payloads: list[_Payload | None] = []
        self._codes: list[Integers] = []

    def add(self, kind: str, run: _Run, payload_cache: dict[bytes, _Payload | None]) -> None:
        """Add a run of readings. Rows whose payload is cached as None are left out of the batch."""
        self._kinds.append(kind)
        self._runs.append(run)
        self._codes.append(run.payloads.codes + len(self._payloads))
        self._payloads += map(payload_cache.get, run.payloads.values)

    def batch(self, fields: tuple[str, ...]) -> Batch:
        runs = self._runs
        codes = np.concatenate(self._codes)
        run_sizes = [len(run_codes) for run_codes in self._codes]
        run_of_row = np.arange(len(runs)).repeat(run_sizes)
        values = np.concatenate([run.values for run in runs])
        columns = []
        for at in range(1 + len(fields)):
            cells = [payload.cells[at] if payload else None for payload in self._payloads]
            column = Values.of(cells).take(codes)
            # A reading has only one number, whatever the job calls it.
            np.copyto(column.numbers, values, where=~np.isnan(values) & ~np.isnan(column.numbers))
            columns.append(column)
        batch = Batch(
            device=Texts.of(run.device for run in runs).take(run_of_row),
            kind=Texts.of(self._kinds).take(run_of_row),
            t_event=np.concatenate([run.t_event for run in runs]),
            t_gen=np.concatenate([run.t_gen for run in runs]),
            sequence=np.concatenate([run.sequence for run in runs]),
            value=columns[0],
            fields=dict(zip(fields, columns[1:], strict=True)),
            file=np.zeros(len(codes), np.int32),
            line=np.arange(len(codes)),
        )
        if all(self._payloads):
            return batch
        is_kept_payload = np.array([payload is not None for payload in self._payloads])
        return batch.take(is_kept_payload[codes])
