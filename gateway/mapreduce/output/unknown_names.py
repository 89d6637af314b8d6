"""Refuses a job that names a column which its input does not have.

This check runs only after an empty result, so it may read the whole input.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from gateway.mapreduce.compute.files import records_of_table
from gateway.mapreduce.inputs.row_kinds import stored_kinds_called
from gateway.mapreduce.inputs.splits import FileSplit, Selection
from gateway.storage.import_records.tables import REMAINDER_KIND
from underlay.errors import InputError, nearest
from underlay.wording import abridged_list

Series = Sequence[tuple[str, str]]
"""Pairs of a kind and a device."""
_NAMES_MAX = 40


def check_value(name: str, tables: Sequence[FileSplit], stored: Series) -> None:
    """Raise InputError if a name means neither a field of any record nor a stored kind."""
    names = dict.fromkeys(kind for kind, _ in stored)
    if len(stored_kinds_called(name, list(names))) == 1:
        return
    for table in tables:
        layout = table.layout
        assert layout is not None
        if not layout.has_payloads:
            names |= dict.fromkeys(layout.names)
        for record in records_of_table(table, Selection()):
            if name in record.fields:
                return
            if layout.kind >= 0 or layout.has_payloads:
                names |= dict.fromkeys((record.kind, *map(str, record.fields)))
    if names:
        closest = nearest(name, [other for other in names if other != name])
        raise InputError(
            f"no record has the value {name!r}; the input has {listed_names(names)}",
            hint=f"did you mean {closest!r}?" if closest else "",
        )


def listed_names(names: Iterable[str]) -> str:
    distinct = [repr(name) for name in dict.fromkeys(names) if name not in ("", REMAINDER_KIND)]
    return abridged_list(distinct, _NAMES_MAX)
