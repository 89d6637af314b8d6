"""Reads a split of the store as batches.

`Record` defines what a payload means, and is asked once for each distinct payload of a series. A series
becomes columns if it consists of events, or of numbers with one name and unit. Any other stays a list of
records, because the rules for mixed series must see all its fields.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from itertools import groupby
from operator import attrgetter
from typing import Any, BinaryIO, NamedTuple

import numpy as np

from edge.observation import Observation
from gateway.mapreduce.columnar.batch import Batch, Texts, Values, is_held_number
from gateway.mapreduce.columnar.readings import VALUE, Wanted
from gateway.mapreduce.model.records import Record
from gateway.mapreduce.model.stored_view import Naming, StoredView
from gateway.readings import is_event
from underlay.data.meaning import is_guess, unit_name

_EXPANSION = 16
"""About how much more memory an observation takes when it is decoded."""


class StoredPiece(NamedTuple):
    """Selected records, in the order of the store."""

    batch: Batch
    value_field: tuple[str, ...]
    """The name and the stated unit of the number in the batch's payloads. Empty for events."""
    others: list[Record]


def scan_stored(file: BinaryIO, wanted: Wanted, view: StoredView, budget_bytes: int) -> Iterator[StoredPiece]:
    """Read a file of `SplitReader`."""
    selection = wanted.selection
    takes, since_s, until_s = selection.takes(), selection.since_s, selection.until_s
    while chunk := _read(file, budget_bytes // _EXPANSION):
        builders = defaultdict[tuple[str, ...], _Builder](_Builder)
        others: list[Record] = []
        decoded = defaultdict[tuple[str, Naming], dict[bytes, _Payload | None]](dict)
        for (device, kind), found in groupby(chunk, attrgetter("id.device", "kind")):
            series = [each for each in found if since_s <= each.t_event < until_s]
            if not (series and takes(first := view.record(series[0]))):
                continue
            known = decoded[kind, view.naming(device, kind)]
            for each in series:
                if each.payload not in known:
                    is_foreign = view.is_foreign(view.record(each))
                    known[each.payload] = None if is_foreign else _payload(view.record(each), wanted, view)
            if not (series := [each for each in series if known[each.payload]]):
                continue
            payloads = list(filter(None, [known[each.payload] for each in series]))
            name, *other_names = dict.fromkeys([each.value_field for each in payloads])
            if name is None or other_names:
                others += (view.with_columns(view.record(each)) for each in series)
            else:
                builders[name].add(first.kind, series, payloads)
        for name, builder in builders.items():
            yield StoredPiece(builder.batch(wanted.fields), name, [])
        yield StoredPiece(Batch.empty(wanted.fields), (), others)


def _read(file: BinaryIO, limit_bytes: int) -> list[Observation]:
    found = []
    while limit_bytes >= 0 and (size_bytes := int.from_bytes(file.read(4))):
        found.append(Observation.decode(file.read(size_bytes)))
        limit_bytes -= size_bytes
    return found


class _Payload(NamedTuple):
    value_field: tuple[str, ...] | None
    """None if a batch cannot hold the record."""
    cells: tuple[Any, ...] = ()
    """The value, then the wanted fields."""


def _payload(record: Record, wanted: Wanted, view: StoredView) -> _Payload:
    fields = record.fields
    unit = fields["unit"] if type(fields.get("unit")) is str else ""
    value_field: tuple[str, ...] = ()
    if fields and is_event(record.payload):
        value = record.value
    elif len(fields) == 1 or (unit and list(fields) == ["value", "unit"]):
        name, value = next(iter(fields.items()))
        value_field = name, unit_name(unit)
        is_named = name == "value" or (name and type(name) is str and not is_guess(record.kind, name))
        if not (is_named and is_held_number(value)):
            return _Payload(None)
    else:
        return _Payload(None)
    cells = (value, *map(view.with_columns(record).fields.get, wanted.fields))
    for column, cell in zip((VALUE, *wanted.fields), cells, strict=True):
        if not (cell is None or is_held_number(cell) or (type(cell) is str and column not in wanted.numeric)):
            return _Payload(None)
    return _Payload(value_field, cells)


class _Builder:
    """Joins whole series into one batch."""

    def __init__(self) -> None:
        self._kinds: list[str] = []
        self._series: list[list[Observation]] = []
        self._payloads: list[_Payload] = []

    def add(self, kind: str, series: list[Observation], payloads: list[_Payload]) -> None:
        self._kinds.append(kind)
        self._series.append(series)
        self._payloads += payloads

    def batch(self, fields: tuple[str, ...]) -> Batch:
        rows = [each for series in self._series for each in series]
        of_row = np.arange(len(self._series)).repeat(list(map(len, self._series)))
        columns = [Values.of([each.cells[at] for each in self._payloads]) for at in range(1 + len(fields))]
        return Batch(
            device=Texts.of(series[0].id.device for series in self._series).take(of_row),
            kind=Texts.of(self._kinds).take(of_row),
            t_event=np.array([each.t_event for each in rows], np.float64),
            t_gen=np.array([each.t_gen for each in rows], np.float64),
            sequence=np.array([each.id.sequence for each in rows], np.int64),
            value=columns[0],
            fields=dict(zip(fields, columns[1:], strict=True)),
            file=np.zeros(len(rows), np.int32),
            line=np.arange(len(rows)),
        )
