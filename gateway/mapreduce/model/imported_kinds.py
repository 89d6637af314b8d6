"""Looks up the names that a job or a query uses in the store's catalogue, by the rule for files."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

import msgspec

from gateway.imported_tables import ImportedTable
from gateway.mapreduce.model.imported_columns import NamedTable
from gateway.mapreduce.model.imported_rows import WideTable
from underlay.data.tables.event_logs import EVENT_KIND
from underlay.data.tables.views import spelling_in

_DEVICES_MAX = 200
"""A job has to fit in one message. With more devices, a name applies to all that have the kind."""


class ImportedKind(msgspec.Struct, frozen=True, array_like=True):
    """Imported series that a job calls `name`, such as `Water Temp` or `temperature` for the kind `temp`."""

    name: str
    kind: str
    devices: tuple[str, ...]
    """Empty for all."""
    field: str = ""
    """For events, the field that becomes the value."""

    def covers(self, device: str, kind: str) -> bool:
        return kind == self.kind and (not self.devices or device in self.devices)


class ImportedNames(msgspec.Struct, frozen=True, omit_defaults=True):
    """What the catalogue says about the names in one job."""

    kinds: tuple[ImportedKind, ...] = ()
    tables: tuple[NamedTable, ...] = ()
    headings: tuple[str, ...] = ()
    """The names that mean a column of any imported table, including event logs."""
    wide_tables: tuple[WideTable, ...] = ()
    """Only for a job that may count rows."""


def imported_kinds(tables: Iterable[ImportedTable], names: Sequence[str]) -> list[ImportedKind]:
    """The series that each name would select from the files, if they are stored under another kind."""
    devices: dict[tuple[str, str, str], set[str]] = {}
    for table in tables:
        for name in names:
            kinds = _kinds_called(name, table)
            if len(kinds) != 1 or name in table.kinds:
                continue
            field = table.event_kinds.get(kinds[0], "")
            devices.setdefault((name, EVENT_KIND if field else kinds[0], field), set()).update(table.devices)
    return [
        ImportedKind(name, kind, tuple(sorted(own)) if len(own) <= _DEVICES_MAX else (), field)
        for (name, kind, field), own in devices.items()
    ]


def _kinds_called(name: str, table: ImportedTable) -> list[str]:
    kinds = [kind for kind, spelling in table.kinds.items() if spelling.name == name]
    if kinds or table.layout.kind >= 0 or name == "value":
        return kinds
    headings = {kind: table.layout.names[column.at] for kind, column in table.value_columns().items()}
    headings |= table.event_kinds
    exact = [kind for kind, heading in headings.items() if name in (kind, heading)]
    return exact or [kind for kind, heading in headings.items() if spelling_in([name], kind, heading) == name]
