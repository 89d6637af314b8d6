"""Finds a column that could name the devices of files that are named after themselves.

A platform exports `sensor-4711-part0.csv`, `sensor-4711-part1.csv` and so on, each with a column `id`. One
file does not show what `id` identifies, and a device's name must not depend on the other files. So each file
stays a device, and the user gets the option that changes this.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping
from math import ceil
from pathlib import Path

from gateway.tables import rules
from gateway.tables.checking.series_rules import device_option, names_nothing
from gateway.tables.columns.devices import may_name_devices
from gateway.tables.detecting.headers import first_rows, has_data
from gateway.tables.layout import Layout
from gateway.tables.options import TableOptions
from underlay.diagnostics import Diagnostic

_SAMPLED_FILES = 6


def about_file_devices(files: Mapping[Path, Layout], options: TableOptions) -> Iterator[Diagnostic]:
    """Offer a column that could name the devices, unless the user has said what they are."""
    if options.device or options.schema:
        return
    column = device_column(files)
    if column:
        layout, at = column
        count = sum(layout.device < 0 for layout in files.values())
        problem = f"each of {count:,} files is read as a device, such as {layout.device_name!r}"
        if count == 1:
            problem = f"one file is read as the device {layout.device_name!r}"
        yield rules.FILES_AS_DEVICES(
            problem,
            f"If the column {layout.names[at]!r} names the devices, "
            f"use --columns {shlex.quote(device_option(layout, [at]))}.",
        )


def device_column(files: Mapping[Path, Layout]) -> tuple[Layout, int] | None:
    """Find a column that has one value in each file. Return a file's layout and the column's index there.

    It must have the heading of an identifier, or else hold words that differ between the files.
    """
    paths = [path for path, layout in files.items() if layout.device < 0]
    names = {files[path].device_name for path in paths}
    others_have_a_column = len(paths) < len(files)
    if len(names) < (1 if others_have_a_column else 2):
        return None
    layout = files[paths[0]]
    used = {*layout.time, layout.kind, layout.unit, layout.sequence, layout.t_gen, *layout.bookkeeping}
    free = [at for at, name in enumerate(layout.names) if at not in used and not names_nothing(name)]
    # The option applies to all files, so all must have the column.
    free = [at for at in free if all(layout.names[at] in other.names for other in files.values())]
    identifiers = [at for at in free if may_name_devices(layout, at)]
    texts = [column.at for column in layout.columns if column.at in free and not column.numeric]
    if not identifiers and not texts:
        return None
    sampled = dict.fromkeys([*paths[:: ceil(len(paths) / _SAMPLED_FILES)], paths[-1]])
    samples = [(files[path].names, first_rows(path, files[path])) for path in sampled]
    for at in (*identifiers, *texts):
        heading = layout.names[at]
        by_file = [{row[names.index(heading)].strip() for row in rows} for names, rows in samples if rows]
        cells = {cell for file_cells in by_file for cell in file_cells}
        is_constant = bool(cells) and all(cells) and all(len(file_cells) == 1 for file_cells in by_file)
        if is_constant and (at in identifiers or (len(cells) > 1 and not has_data(cells))):
            return layout, at
    return None
