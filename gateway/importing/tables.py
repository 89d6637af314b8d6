"""Converts the rows of tables to observations, from which a job gets the same records as from the rows."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from math import isfinite
from typing import Any

import msgspec

from edge.observation import Observation, ObservationId
from gateway.imported import name_problem, storage_problem
from gateway.importing.results import BadRow
from gateway.importing.temperatures import with_celsius
from gateway.mapreduce.compute.files import blocks_of, records_of_file
from gateway.mapreduce.model.inputs import FileSplit, Selection
from gateway.mapreduce.model.records import Record, Row
from gateway.readings import decode_reading, event_payload
from gateway.validation import UNNUMBERED
from underlay.data.tables.layout import Layout
from underlay.data.tables.rows import readings
from underlay.errors import InputError
from underlay.wording import counted

LISTED_MAX = 1000
_encode = msgspec.msgpack.Encoder().encode


class TableReader:
    """Reads the tables of one import, and collects their bad rows."""

    def __init__(self, bad_rows_max: int) -> None:
        self._bad_rows_max = bad_rows_max
        self.bad_row_count = 0
        self.bad_rows: list[BadRow] = []

    def observations(self, table: FileSplit) -> Iterator[Observation]:
        """Raises InputError for a malformed file."""
        layout = table.layout
        if layout is None:  # an empty export
            return iter(())
        if layout.has_payloads:
            return self._exported(table)
        _check_kinds(table, layout)
        make = partial(_of_row, layout.sequence >= 0, layout=layout)
        return readings(
            layout, blocks_of(table), make, lambda line, why: self._on_bad(f"{table.name} line {line}", why)
        )

    def check(self, good_readings: int) -> None:
        """Raise InputError if too many rows were bad, or all."""
        if self.bad_row_count > (self._bad_rows_max if good_readings else 0):
            found = counted(self.bad_row_count, "bad row")
            hint = f"to import the rest, use --bad-rows-max {self.bad_row_count}" if good_readings else ""
            raise InputError(f"{found}, so nothing was stored; the first is {self.bad_rows[0]}", hint=hint)

    def _exported(self, table: FileSplit) -> Iterator[Observation]:
        for each in records_of_file(table, Selection(), self._on_bad):
            assert isinstance(each, Record)
            value = each.fields if isinstance(each, Row) else each.payload
            try:
                yield _of_row(
                    each.numbered, each.device, each.sequence, each.kind, each.t_event, each.t_gen, value
                )
            except ValueError as error:
                self._on_bad(f"{table.name} record {each}", str(error))

    def _on_bad(self, where: str, reason: str) -> None:
        self.bad_row_count += 1
        if len(self.bad_rows) < LISTED_MAX:
            self.bad_rows.append(BadRow(where, reason))


def _check_kinds(table: FileSplit, layout: Layout) -> None:
    for field in layout.fields if layout.wide else ():
        if problem := name_problem("kind", field.name):
            raise InputError(problem, file=table.name, hint="name the kinds with --columns KIND=COLUMN,...")


def _of_row(
    numbered: bool,
    device: str,
    sequence: int,
    kind: str,
    t_event: float,
    t_gen: float,
    value: dict[str, Any] | bytes,
    *,
    layout: Layout | None = None,
) -> Observation:
    """Raises ValueError. A line number is not stored, because it changes with the order of the rows."""
    try:
        if not isinstance(value, bytes):
            if layout and layout.shape == "events":
                value = event_payload(value)
            else:
                value = _payload(kind, with_celsius(layout, kind, value) if layout else value)
    except OverflowError:
        raise ValueError("it has a whole number of more than 64 bits") from None
    except UnicodeEncodeError:
        raise ValueError("it is not in the encoding of the lines above; use --encoding") from None
    id_ = ObservationId(device, sequence if numbered else UNNUMBERED)
    observation = Observation(id_, kind, t_event + 0.0, t_gen, value)  # -0.0 would have another key
    if problem := storage_problem(observation):
        raise ValueError(problem)
    return observation


def _payload(kind: str, fields: dict[str, Any]) -> bytes:
    """A finite number is stored as a live sensor's is. Other payloads must decode to the row's fields."""
    if len(fields) == 1 and isinstance(value := fields.get("value"), (int, float)) and isfinite(value):
        return _encode(value)
    payload = _encode(fields)
    decoded = decode_reading(kind, payload)
    if decoded != fields:
        raise ValueError(
            f"its fields {', '.join(fields):.60} would be read as a built-in sensor's; rename one"
        )
    if "value" not in fields and list(decoded)[:1] != list(fields)[:1]:
        return _encode({"value": next(iter(fields.values()))} | fields)
    return payload
