"""Drops the warnings about mixed units in series that a query does not read.

They arise because the export job reads all series, whatever the query selects.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from gateway.mapreduce.compute.stored_series import MIXES_UNITS, about_series
from gateway.mapreduce.inputs.stored.imported_kinds import imported_kinds
from gateway.sql.usage import QueryUsage
from gateway.storage.import_records.tables import ImportedTable
from underlay.diagnostics import Diagnostic

_SERIES = "SELECT device, kind, flatten(list(DISTINCT json_keys(fields))) FROM exported GROUP BY 1, 2"


def relevant_warnings(
    database: Any, found: list[Diagnostic], tables: Sequence[ImportedTable], usage: QueryUsage
) -> list[Diagnostic]:
    """Keep the warnings that may concern the query. Call this before renaming anything in `exported`."""
    if not any(MIXES_UNITS in warning.message for warning in found):
        return found
    irrelevant_prefixes = tuple(
        about_series(device, kind, MIXES_UNITS)
        for device, kind, fields in database.execute(_SERIES).fetchall()
        if not _may_read(usage, device, kind, fields, tables)
    )
    return [warning for warning in found if not warning.message.startswith(irrelevant_prefixes)]


def _may_read(
    usage: QueryUsage, device: str, kind: str, fields: list[str], tables: Sequence[ImportedTable]
) -> bool:
    tables = [table for table in tables if device in table.devices and kind in table.kinds]
    devices = [device, *(table.devices[device].name for table in tables)]
    aliases = imported_kinds(tables, sorted(usage.strings))
    kinds = [kind, *(alias.name for alias in aliases if alias.kind == kind)]
    if usage.excludes("device", devices) or usage.excludes("kind", kinds):
        return False
    columns = ["value", "fields", *fields]
    for table in tables:
        column = table.value_columns().get(kind)
        if column:
            columns.append(table.headings()[column.at])
    return usage.may_select_all() or not usage.names.isdisjoint(map(str.lower, columns))
