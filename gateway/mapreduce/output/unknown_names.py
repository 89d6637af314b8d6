"""Refuses a job that names a kind, a device or a value which its input does not have.

These checks run only after an empty result, so they may read the whole input. An input without records, and a
period without readings, are not errors.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Iterator, Sequence

from gateway.mapreduce.compute.files import records_of_file
from gateway.mapreduce.model.inputs import FileSplit, Selection, matcher
from gateway.mapreduce.model.records import Record
from gateway.mapreduce.model.row_kinds import stored_kinds_called
from gateway.storage.import_records.tables import REMAINDER_KIND
from underlay.errors import InputError, nearest
from underlay.wording import abridged_list

Series = Sequence[tuple[str, str]]
"""Pairs of a kind and a device."""
_NAMES_MAX = 40


def all_series(tables: Sequence[FileSplit]) -> Series:
    """The series of all rows. A wide table has a kind even if its column is empty."""
    series: dict[tuple[str, str], None] = {}
    for table in tables:
        own = dict.fromkeys((record.kind, record.device) for record in _records(table))
        series |= own
        if own and table.layout and table.layout.wide:
            _, device = next(iter(own))
            series |= dict.fromkeys((field.name, device) for field in table.layout.fields)
    return list(series)


def check_kind(selection: Selection, series: Series, parameter: str, *, is_store: bool) -> None:
    """Raise InputError if no series has the selected kind. `parameter` is the one that sets it, if any."""
    kinds = _distinct(kind for kind, _ in series)
    if not kinds or _matches(selection.kind, kinds) or _matches(selection.stored.kind, kinds):
        return
    # The store may have resolved the name, and found no reading of that period or device.
    is_narrowed = selection != Selection(selection.kind)
    if is_store and is_narrowed and len(stored_kinds_called(selection.kind, kinds)) == 1:
        return
    closest = nearest(selection.kind, kinds) or kinds[0]
    choice = f"--set {shlex.quote(f'{parameter}={closest}')}" if parameter else f"Observations({closest!r})"
    raise unknown_kind(selection.kind, kinds, hint=f"choose one, as with {choice}")


def unknown_kind(name: str, kinds: list[str], hint: str = "") -> InputError:
    return InputError(f"no record matches kind {name!r}; the input has {_listed(kinds)}", hint=hint)


def check_device(selection: Selection, series: Series) -> None:
    """Raise InputError if no series has the selected device."""
    devices = _distinct(device for _, device in series)
    if devices and not _matches(selection.device, devices) and not _matches(selection.stored.device, devices):
        raise InputError(f"no record matches device {selection.device!r}; the input has {_listed(devices)}")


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
        for record in _records(table):
            if name in record.fields:
                return
            if layout.kind >= 0 or layout.has_payloads:
                names |= dict.fromkeys((record.kind, *map(str, record.fields)))
    if names:
        closest = nearest(name, [other for other in names if other != name])
        raise InputError(
            f"no record has the value {name!r}; the input has {_listed(_distinct(names))}",
            hint=f"did you mean {closest!r}?" if closest else "",
        )


def _records(table: FileSplit) -> Iterator[Record]:
    return (record for record in records_of_file(table, Selection()) if isinstance(record, Record))


def _matches(pattern: str, names: list[str]) -> bool:
    matches = matcher(pattern)
    return matches is None or any(map(matches, names))


def _distinct(names: Iterable[str]) -> list[str]:
    return [name for name in dict.fromkeys(names) if name not in ("", REMAINDER_KIND)]


def _listed(names: list[str]) -> str:
    return abridged_list(list(map(repr, names)), _NAMES_MAX)
