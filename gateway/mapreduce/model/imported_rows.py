"""Lets a `count` that names no column count the rows of imported tables that have a column for each kind.

The readings of a column without gaps stand for the rows. A record does not tell where it came from, so it
belongs to a table if it is in one of the table's series and within its time span.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence

import msgspec

from edge.observation import Observation
from gateway.imported_tables import READINGS, REMAINDER_KIND, ImportedTable
from gateway.mapreduce.model.records import Record

_BYTES_MAX = 12 * 1024
"""A job has to fit in one message."""


class WideTable(msgspec.Struct, frozen=True, array_like=True):
    """The part of an `ImportedTable` that a count needs."""

    devices: tuple[str, ...]
    kinds: tuple[str, ...]
    gapless_kinds: tuple[str, ...]
    first_s: float
    last_s: float


def wide_tables(tables: Iterable[ImportedTable]) -> tuple[WideTable, ...]:
    """Describe as many of the wide tables as fit in a job."""
    described: list[WideTable] = []
    for table in tables:
        if table.layout.wide:
            devices, kinds = tuple(table.devices), tuple(table.kinds)
            described.append(WideTable(devices, kinds, table.gapless_kinds, table.first_s, table.last_s))
            if len(msgspec.json.encode(described)) > _BYTES_MAX:
                described.pop()
    return tuple(described)


class RowFilter:
    """Keeps one record for each row of the tables, and all other readings."""

    def __init__(self, tables: Sequence[WideTable]) -> None:
        self._of_device = defaultdict[str, list[WideTable]](list)
        for table in tables:
            for device in table.devices:
                self._of_device[device].append(table)

    def keeps(self, observation: Observation) -> bool:
        kind, tables = observation.kind, self._of_device.get(observation.id.device, [])
        tables = [table for table in tables if table.first_s <= observation.t_event <= table.last_s]
        if kind == REMAINDER_KIND:  # it stands for a row without readings
            counts_rows = any(table.gapless_kinds for table in tables)
            return counts_rows and not Record.of(observation).fields.get(READINGS)
        # Overlapping exports with different columns share rows, so they must use the same column.
        neighbours = {each for table in tables if kind in table.kinds for each in table.kinds}
        gapless = [set(table.gapless_kinds) for table in tables if not neighbours.isdisjoint(table.kinds)]
        return kind == min(neighbours.intersection(*gapless), default=kind)
