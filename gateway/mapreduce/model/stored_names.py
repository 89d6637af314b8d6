"""Resolves a job's names against the whole store: its catalogue, and the series that were never imported."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec
from msgspec.structs import replace

from gateway.import_records.tables import ImportedTable
from gateway.mapreduce.model.errors import OBJECT_FILE
from gateway.mapreduce.model.imported_kinds import ImportedKind, ImportedNames
from gateway.mapreduce.model.job import IMPORTED_PARAMETER, JobSource, _strings_in, with_imported
from gateway.mapreduce.model.levels import LEVEL_COLUMN, level_column
from gateway.mapreduce.model.row_kinds import stored_kinds_called
from underlay.data.meaning import key_of
from underlay.data.tables.headings import kind_and_unit


def with_stored_names(
    source: JobSource, tables: tuple[ImportedTable, ...], kinds: Sequence[str]
) -> JobSource:
    """Like `with_imported`, with the live ones among the store's `kinds`, and any column of levels."""
    strings = _strings_in(source.text)
    if source.file != OBJECT_FILE:  # its parameters hold its pickle
        strings += [value for value in source.parameters.values() if isinstance(value, str)]
    live = live_kinds(tables, list(dict.fromkeys(strings)), kinds)
    if not tables and not live:
        return source
    names = ImportedNames()
    if tables:
        source = with_imported(source, tables)
        names = msgspec.json.decode(str(source.parameters[IMPORTED_PARAMETER]), type=ImportedNames)
    names = replace(names, kinds=(*names.kinds, *live))
    if any(level_column(table.layout.names) for table in tables):
        names = replace(names, headings=(*names.headings, LEVEL_COLUMN))
    return replace(
        source, parameters={**source.parameters, IMPORTED_PARAMETER: msgspec.json.encode(names).decode()}
    )


def live_kinds(
    tables: Sequence[ImportedTable], names: Sequence[str], stored: Sequence[str]
) -> list[ImportedKind]:
    """The kinds outside the catalogue that these names mean, among all `stored` kinds."""
    imported = {kind for table in tables for kind in table.kinds}
    aliases = []
    for name in names:
        _, unit = kind_and_unit(name)
        if unit or name in ("value", *stored) or not key_of(name):  # a live series' unit is not known here
            continue
        kinds = stored_kinds_called(name, stored)
        if len(kinds) == 1 and kinds[0] not in imported:
            aliases.append(ImportedKind(name, kinds[0], devices=()))
    return aliases
