"""Finds files that would share a series although their tags differ, as two InfluxDB measurements do.

A series is named by its device and its kind. A file's format may have further columns that tell series
apart. The rule: if such a column is not part of the name, a later file must not give a series a new value in
it. Otherwise two series would be mixed unnoticed, so the user is asked. For example:

    a.csv:  _time,_value,_field,_measurement,device        b.csv:  (the same header)
            2025-05-01T10:00:00Z,2,level,water,tank                2025-05-01T11:00:00Z,7,level,oil,tank

Both hold the series `tank level`. The error says that it "has _measurement 'oil' here, but 'water' in a.csv".

Two fields of `Layout` have similar names. `series_tags` are all columns that tell series apart according to
the format. `tags` are the columns that are appended to the device's name. This module checks the *unused*
tags: those of `series_tags` that are in neither the device's name nor the kind.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from gateway.tables.ambiguity import Ambiguous, Choice
from gateway.tables.checking.series_rules import as_device
from gateway.tables.columns.time_parts import column_with_digits
from gateway.tables.detecting.distinct import distinct_rows
from gateway.tables.layout import Layout
from gateway.tables.options import TableOptions
from gateway.tables.parsing.cells import name_of
from gateway.tables.parsing.rows import device_of, is_filler

_NO_COLUMN = -1
"""The index in a `Layout` of a role that no column has."""


class Tag(NamedTuple):
    """A tag of a series that is not part of its device's name or its kind."""

    device: str
    kind: str
    heading: str
    value: str


def check_tags(paths: Sequence[Path], layouts: Sequence[Layout]) -> None:
    """Raise Ambiguous if a series has other tags than in an earlier file. `series_rules` checks each file."""
    # By device, kind and heading: the first file that has the tag, and all its values in that file.
    known: dict[tuple[str, str, str], tuple[Path, set[str]]] = {}
    for path, layout in zip(paths, layouts, strict=True):
        for tag in read_unused_tags(path, layout):
            first_path, values = known.setdefault((tag.device, tag.kind, tag.heading), (path, set()))
            if first_path == path:
                values.add(tag.value)
            elif tag.value not in values:
                raise tag_conflict_error(path, layout, tag, earlier=f"{min(values)!r} in {first_path}")


def read_unused_tags(path: Path, layout: Layout) -> Iterator[Tag]:
    """The unused tags of a file's series. If it has any, this takes a pass over it."""
    name_columns = [at for at in (layout.device, *layout.tags, layout.kind) if at != _NO_COLUMN]
    unused_columns = [at for at in layout.series_tags if at not in name_columns]
    if not unused_columns or layout.shape != "readings" or not layout.time:
        return
    if layout.wide:
        kinds = [field.name for field in layout.fields]
    else:
        kinds = [layout.kind_name]
    time_column = column_with_digits(layout.names, layout.time)
    for row in distinct_rows(path, layout, name_columns + unused_columns, time_column):
        if is_filler(row, layout):
            continue
        if layout.kind != _NO_COLUMN:
            kinds = [name_of(row[layout.kind])]
        for kind in kinds:
            for at in unused_columns:
                yield Tag(device_of(row, layout), kind, layout.names[at], name_of(row[at]))


def tag_conflict_error(path: Path, layout: Layout, tag: Tag, *, earlier: str) -> Ambiguous:
    """The error for a tag that had another value before. `earlier` says which, and where."""
    problem = f"{tag.device} {tag.kind} has {tag.heading} {tag.value!r} here, but {earlier}"
    merged = Choice("they are one series", TableOptions(device=tag.device))
    if layout.device != _NO_COLUMN:
        merged = as_device(layout, [])
    return Ambiguous(problem, [as_device(layout, [layout.names.index(tag.heading)]), merged], file=path)
