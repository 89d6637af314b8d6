"""What the store keeps about an imported table, so that its records can become its rows again.

Readings are stored as live ones are: by series and time, without headings. The catalogue has an
`ImportedTable`, which says where each column went. For most tables that is enough. If a row has cells that
its readings do not hold, such as a note or a row number, these are stored as its *remainder*. That is an
observation of the row's device and time, so duplicates, retention and undo treat it like the readings.
`mapreduce.model.imported_rows` joins them again.
"""

from __future__ import annotations

from collections.abc import Iterable
from math import inf
from typing import Any, Literal
from zlib import crc32

import msgspec
from msgspec.structs import replace

from gateway.meaning import base_unit, convert, unit_name
from gateway.observations.formats.reading import CELSIUS_DIGITS, kind_name
from gateway.observations.formats.values import unit_of
from gateway.tables.layout import Field, Layout
from gateway.tables.options import TableOptions

REMAINDER_KIND = "_row"
"""No device can send this kind."""
READINGS = "$readings"
"""The field of a remainder with the `checksum` of each reading in its row. The other fields are cells."""


class Spelling(msgspec.Struct, frozen=True, array_like=True):
    """How a table writes a stored device or kind."""

    name: str
    cells: dict[int, str]
    """By column: the parts of the name, and the unit."""


class ImportedTable(msgspec.Struct, omit_defaults=True):
    """Files that have the same columns and notations."""

    layout: Layout
    options: TableOptions
    parquet_types: tuple[str, ...] = ()
    time_type: Literal["", "instant", "date", "seconds"] = ""
    """What the column of times holds. Empty if it does not follow from `t_event`, as with two columns."""
    is_whole: dict[int, bool] = {}
    """For each column whose unit was converted: whether the file has only integers there."""
    devices: dict[str, Spelling] = {}
    kinds: dict[str, Spelling] = {}
    event_kinds: dict[str, str] = {}
    """The kinds that a job may select from a log's columns of numbers, and the fields that hold them."""
    first_s: float = inf
    last_s: float = 0.0
    implied_interval_s: float | None = None
    """Set if the times end intervals although their heading does not say so. See `implied_intervals`."""

    def headings(self) -> list[str]:
        """A distinct name for each column."""
        return [column.name or f"column{column.at + 1}" for column in self.layout.columns]

    def value_columns(self) -> dict[str, Field]:
        """The column that holds the values of each stored kind. An event log has no such column."""
        if self.layout.wide:
            return {kind_name(field.name): field for field in self.layout.fields}
        if self.layout.value and self.layout.shape == "readings":
            return dict.fromkeys(self.kinds, self.layout.value)
        return {}

    def written_value(self, value: Any, fields: dict[str, Any], column: Field, cells: list[str]) -> Any:
        """A stored value in the unit of its column, or in the unit that the row's cells name."""
        if not fields or type(value) not in (int, float):
            return value
        unit = unit_name(column.unit)
        stored_unit = unit_of(fields)
        if self.layout.unit >= 0 and cells[self.layout.unit]:
            unit = unit_name(cells[self.layout.unit])
        if unit == stored_unit or base_unit(unit) != base_unit(stored_unit):
            return value
        value = convert(value, stored_unit, unit)
        # Celsius was rounded when it was stored. One digit less hides that error after converting back.
        if stored_unit == "°C":
            value = round(value, CELSIUS_DIGITS - 1)
        if self.is_whole.get(column.at) and value % 1 == 0:
            return int(value)
        return value


def merged(tables: Iterable[ImportedTable]) -> tuple[ImportedTable, ...]:
    """Join the tables that are alike, such as the weekly exports of one logger."""
    alike: dict[bytes, ImportedTable] = {}
    for table in tables:
        # A later import states what the first one detected. The layout has the result in both cases.
        layout = table.layout
        options = TableOptions(
            schema=table.options.schema,
            decimal=table.options.decimal,
            time_format=table.options.time_format or layout.time_format,
            timezone=table.options.timezone or layout.timezone,
        )
        key = msgspec.msgpack.encode(
            (layout, options, table.parquet_types, table.time_type, table.implied_interval_s)
        )
        earlier = alike.get(key, table)
        alike[key] = replace(
            table,
            is_whole=table.is_whole | earlier.is_whole,
            # The first device stays first, because it names the table in SQL.
            devices=earlier.devices | table.devices | earlier.devices,
            kinds=table.kinds | earlier.kinds,
            event_kinds=table.event_kinds | earlier.event_kinds,
            first_s=min(table.first_s, earlier.first_s),
            last_s=max(table.last_s, earlier.last_s),
        )
    return tuple(alike.values())


def checksum(kind: str, value: Any) -> int:
    """Hash a reading's kind and number, so that a remainder can identify its readings within an instant."""
    number = None
    if isinstance(value, int | float) and abs(value) < inf:
        number = float(value)
    return crc32(f"{kind} {number}".encode())
