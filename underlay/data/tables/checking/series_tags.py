"""Finds files that would share a series although their tags differ, as two InfluxDB measurements do."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from underlay.data.tables.ambiguity import Ambiguous
from underlay.data.tables.checking.series_rules import as_device
from underlay.data.tables.columns.time_parts import column_with_digits
from underlay.data.tables.detecting.distinct import distinct_rows
from underlay.data.tables.layout import Layout
from underlay.data.tables.parsing.cells import name_of
from underlay.data.tables.parsing.rows import device_of, is_filler


class Tag(NamedTuple):
    """A tag of a series that is not part of its device's name or its kind."""

    device: str
    kind: str
    heading: str
    value: str


def check_tags(paths: Sequence[Path], layouts: Sequence[Layout]) -> None:
    """Raise Ambiguous if a series has other tags than in an earlier file. `series_rules` checks each file."""
    known: dict[tuple[str, str, str], tuple[Path, set[str]]] = {}
    for path, layout in zip(paths, layouts, strict=True):
        for tag in tags_in(path, layout):
            first_path, values = known.setdefault((tag.device, tag.kind, tag.heading), (path, set()))
            if first_path == path:
                values.add(tag.value)
            elif tag.value not in values:
                raise other_tag(path, layout, tag, earlier=f"{min(values)!r} in {first_path}")


def tags_in(path: Path, layout: Layout) -> Iterator[Tag]:
    """The tags of a file's series. If it has any, this takes a pass over it."""
    series = [at for at in (layout.device, *layout.tags, layout.kind) if at >= 0]
    unused = [at for at in layout.series_tags if at not in series]
    if not unused or layout.shape != "readings" or not layout.time:
        return
    if layout.wide:
        kinds = [field.name for field in layout.fields]
    else:
        kinds = [layout.kind_name]
    for row in distinct_rows(path, layout, series + unused, column_with_digits(layout.names, layout.time)):
        if is_filler(row, layout):
            continue
        if layout.kind >= 0:
            kinds = [name_of(row[layout.kind])]
        for kind in kinds:
            for at in unused:
                yield Tag(device_of(row, layout), kind, layout.names[at], name_of(row[at]))


def other_tag(path: Path, layout: Layout, tag: Tag, *, earlier: str) -> Ambiguous:
    """The error for a tag that had another value before. `earlier` says which, and where."""
    problem = f"{tag.device} {tag.kind} has {tag.heading} {tag.value!r} here, but {earlier}"
    choices = [as_device(layout, [layout.names.index(tag.heading)]), as_device(layout, [])]
    return Ambiguous(problem, choices, file=path)
