"""The rules that keep the series of different files apart, where their devices have the same names.

1. Files of one name in several folders are different devices.
2. So are files that mostly disagree at the instants they share. Overlapping exports of one source agree.
3. So are files that only share the name of a place, and whose readings interleave.

Rules 2 and 3 depend on the readings. That is harmless for one job, but stored names last, so an import asks.

The sheets of a workbook share their devices if they follow each other in time, or agree where they overlap.
Otherwise each sheet's name becomes part of its devices' names. Unlike files, sheets are compared in full: a
workbook fits in memory, and its sheets have no names of their own to fall back on.

`missed` says what to do with columns that separate series but are not in the device's name (see
`options.MissedKeys`).
"""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, combinations, compress, groupby, islice, repeat
from pathlib import Path

import numpy as np
from msgspec.structs import replace

from gateway.tables.checking.profile import Coded, Profile
from gateway.tables.checking.series_tags import check_tags
from gateway.tables.checking.time_spans import Span, follows, span_of
from gateway.tables.columns.devices import may_be_shared
from gateway.tables.detecting.headers import SAMPLE_ROWS
from gateway.tables.device_patterns import SUFFIXES
from gateway.tables.layout import Layout
from gateway.tables.opening.blocks import Block, blocks, count_lines
from gateway.tables.opening.per_file import each_file, reads_file
from gateway.tables.opening.sheet_paths import sheet_of, with_sheet_name, workbook_of
from gateway.tables.options import MissedKeys, TableOptions
from gateway.tables.parsing.cells import name_of
from gateway.tables.parsing.rows import Reading, readings
from gateway.tables.schema import stated
from underlay.errors import InputError

_Point = tuple[str, str, float, object]
"""Device, kind, time and value."""
_READINGS_MAX = 32 * SAMPLE_ROWS
_READINGS_PER_FILE_MIN = 20
_PROBE_BYTES = 1 << 15
_Values = dict[float, object]
"""The values of a series, by time."""
_RUNS_MAX = 3
"""One sheet may fill a gap of another. That gives three runs of times, each from one sheet."""


def apart(
    paths: Sequence[Path], layouts: list[Layout], options: TableOptions, missed: MissedKeys = "add-or-stop"
) -> list[Layout]:
    """Add folders or file names to the devices of files that would otherwise share a series."""
    if len(paths) < 2:
        return layouts
    _, options = stated(options)
    if not options.device:
        _add_folders(paths, layouts)
        layouts = _with_sheet_devices(paths, layouts)
    if missed == "keep" or options.schema:
        return layouts
    if missed == "leave" and options.device:
        return layouts
    layouts = _apart_by_readings(paths, layouts, options)
    if missed != "leave" and not options.device and "device" not in options.column_map():
        check_tags(paths, layouts)
    return layouts


def _add_folders(paths: Sequence[Path], layouts: list[Layout]) -> None:
    """Prefix the folder to devices that are named after files of one name (rule 1). Changes `layouts`."""
    absolute_paths = [Path(os.path.abspath(path)) for path in paths]
    folders: dict[str, set[Path]] = {}
    for path, layout in zip(absolute_paths, layouts, strict=True):
        folders.setdefault(layout.device_name, set()).add(path.parent)
    for n, (path, layout) in enumerate(zip(absolute_paths, layouts, strict=True)):
        name = layout.device_name
        if not name or len(folders[name]) == 1:
            continue
        file_stem = SUFFIXES.sub("", path.name).removesuffix(".txt")
        if name == file_stem:
            folder = path.parent.relative_to(os.path.commonpath(sorted(folders[name])))
            layouts[n] = replace(layout, device_name=(folder / name).as_posix())


def _apart_by_readings(paths: Sequence[Path], layouts: list[Layout], options: TableOptions) -> list[Layout]:
    """Give files separate devices if their readings show different loggers (rules 2 and 3)."""
    absolute_paths = [Path(os.path.abspath(path)) for path in paths]
    samples = _first_readings(paths, layouts)
    if options.device:  # otherwise `_with_sheet_devices` has compared the sheets of a workbook
        sheets = [path / sheet_of(own) for path, own in zip(absolute_paths, paths, strict=True)]
        pairs, interleaved = _compared(sheets, samples)
    else:
        pairs, interleaved = _compared(absolute_paths, samples)
        interleaved = [pair for pair in interleaved if absolute_paths[pair[0]] != absolute_paths[pair[1]]]
    pairs += [(earlier, n) for earlier, n in interleaved if may_be_shared(layouts[n])]
    if not pairs:
        return layouts
    if options.device:
        one, other = (paths[n] for n in pairs[0])
        hint = "leave out --device, so that each file is a device"
        problem = f"has values that differ from those of {with_sheet_name(str(one), one)} at the same times"
        raise InputError(problem, file=with_sheet_name(str(other), other), hint=hint)
    labels = _shortest_labels(absolute_paths, pairs)
    return [_set_apart(layout, label) for layout, label in zip(layouts, labels, strict=True)]


def _shortest_labels(paths: Sequence[Path], pairs: list[tuple[int, int]]) -> list[str]:
    """Label the files so that the two of each pair differ: by folder if that is enough, or else by path."""
    root = os.path.commonpath([path.parent for path in paths])
    folders = [path.parent.relative_to(root).as_posix() for path in paths]
    full_paths = [path.relative_to(root).as_posix() for path in paths]
    without_suffixes = [SUFFIXES.sub("", path) for path in full_paths]
    for labels in (folders, without_suffixes):
        if all(labels[one] != labels[other] for one, other in pairs):
            return labels
    return full_paths


def _set_apart(layout: Layout, label: str) -> Layout:
    if not _has_series(layout) or label == ".":
        return layout
    if layout.device >= 0:
        return replace(layout, device_prefix=f"{label}/", is_set_apart=True)
    return replace(layout, device_name=f"{label}/{layout.device_name}", is_set_apart=True)


def _has_series(layout: Layout) -> bool:
    return not layout.has_payloads and layout.shape == "readings"


def _first_readings(paths: Sequence[Path], layouts: Sequence[Layout]) -> dict[int, list[_Point]]:
    """The first readings of each file that may share a series with another, by the file's index.

    With many files, only two rows of each are profiled at first. That rules out the files that simply follow
    each other in time.
    """
    devices = Counter(layout.device_name for layout in layouts)
    files = [n for n, layout in enumerate(layouts) if _has_series(layout) and devices[layout.device_name] > 1]
    if len(files) * SAMPLE_ROWS > _READINGS_MAX:
        files = _possibly_overlapping(files, paths, layouts)
    if not files:
        return {}
    count = min(SAMPLE_ROWS, max(_READINGS_PER_FILE_MIN, _READINGS_MAX // len(files)))
    samples = each_file(_first_points, [paths[n] for n in files], [layouts[n] for n in files], repeat(count))
    return dict(zip(files, samples, strict=True))


def _first_points(path: Path, layout: Layout, count: int) -> list[_Point]:
    first_block = islice(blocks(path, layout), 1)
    return list(islice(_points(layout, first_block), count))


def _possibly_overlapping(files: list[int], paths: Sequence[Path], layouts: Sequence[Layout]) -> list[int]:
    """Keep the indexes of the files that may overlap in time, judged by two rows of each."""
    ends: dict[int, list[tuple[float, tuple[str, str]]]] = {}
    end_points = each_file(_end_points, [paths[n] for n in files], [layouts[n] for n in files])
    for n, points in zip(files, end_points, strict=True):
        ends[n] = sorted((time_s, (device, kind)) for device, kind, time_s, _ in points)
    # Put the files in order of time, and profile their ends as one sequence. A series whose time does not
    # increase there has overlapping files.
    sequence = list(chain.from_iterable(sorted(ends.values())))
    times_s = np.array([time_s for time_s, _ in sequence], np.float64)
    profile = Profile()
    profile.add(Coded.of([series for _, series in sequence]), times_s, numbers=np.zeros(len(sequence)))
    suspects = set(compress(profile.rows, profile.table["suspect"]))
    return [n for n in files if not ends[n] or any(series in suspects for _, series in ends[n])]


def _end_points(path: Path, layout: Layout) -> list[_Point]:
    return list(dict.fromkeys(_points(layout, _ends(path, layout))))


def _ends(path: Path, layout: Layout) -> Iterator[Block]:
    """The first and the last line of a file's first block."""
    for line, data in islice(blocks(path, layout, size_bytes=_PROBE_BYTES), 1):
        first_line_end = data.find(b"\n") + 1
        last_line_start = data.rfind(b"\n", 0, -1) + 1
        yield line, data[:first_line_end]
        yield line + count_lines(data) - 1, data[last_line_start:]


def _points(layout: Layout, text_blocks: Iterable[Block]) -> Iterator[_Point]:
    rows = readings(layout, text_blocks, make=Reading, on_bad=lambda *_: None)
    return ((row.device, row.kind, row.t_event, row.value) for row in rows if row.value is not None)


def _compared(
    paths: Sequence[Path], samples: dict[int, list[_Point]]
) -> tuple[list[tuple[int, int]], list[tuple[int, int]]]:
    """The pairs of files that meet rule 2, and those whose readings interleave."""
    # These hold the index of the first file with each instant or series, and that file's values or times.
    first_values: dict[tuple[str, str, float], tuple[int, list[object]]] = {}
    first_times: dict[tuple[str, str], tuple[int, set[float]]] = {}
    votes = Counter[tuple[int, int]]()
    interleaved = []
    for n, points in samples.items():
        times_s: dict[tuple[str, str], set[float]] = {}
        for device, kind, time_s, value in points:
            times_s.setdefault((device, kind), set()).add(time_s)
            other, values = first_values.setdefault((device, kind, time_s), (n, []))
            if other == n:
                values.append(value)
            elif paths[other] != paths[n]:
                # Rule 2: a different value at a shared instant votes for separate devices, an equal one
                # against.
                votes[other, n] += -1 if value in values else 1
        for (device, kind), file_times_s in times_s.items():
            other, other_times_s = first_times.setdefault((device, kind), (n, file_times_s))
            start_s = min(other_times_s)
            end_s = max(other_times_s)
            # Rule 3: more of this file's times fall between the other file's than coincide with them.
            between_count = sum(start_s < time_s < end_s for time_s in file_times_s - other_times_s)
            if between_count > len(file_times_s & other_times_s):
                interleaved.append((other, n))
    return [pair for pair, vote in votes.items() if vote > 0], interleaved


def _with_sheet_devices(paths: Sequence[Path], layouts: Sequence[Layout]) -> list[Layout]:
    """Name the devices after the sheets, in each workbook that has sheets of different loggers."""
    by_workbook: dict[Path, dict[Path, Layout]] = {}
    for path, layout in zip(paths, layouts, strict=True):
        # The events of one device may share an instant, so a column that names it has the last word.
        is_named = layout.has_payloads or (layout.shape == "events" and layout.device >= 0)
        if sheet_of(path) and layout.time and not is_named:
            by_workbook.setdefault(workbook_of(path), {})[path] = layout
    renamed: dict[Path, Layout] = {}
    for workbook, sheets in by_workbook.items():
        if len(sheets) > 1 and _has_several_loggers(workbook, _overlapping(sheets)):
            renamed |= {path: _named_after_sheet(layout) for path, layout in sheets.items()}
    return [renamed.get(path, layout) for path, layout in zip(paths, layouts, strict=True)]


def _overlapping(sheets: dict[Path, Layout]) -> list[Layout]:
    """The sheets that overlap another one in time."""
    spans = zip(each_file(span_of, sheets, sheets.values()), sheets.values(), strict=True)
    timed: list[tuple[Span, Layout]] = [(span, layout) for span, layout in spans if span]
    overlapping: dict[str, Layout] = {}
    for (one_span, one), (other_span, other) in combinations(timed, 2):
        if not follows(*sorted([one_span, other_span])):
            overlapping |= {one.sheet: one, other.sheet: other}
    return list(overlapping.values())


@reads_file
def _has_several_loggers(workbook: Path, sheets: list[Layout]) -> bool:
    by_series: dict[tuple[str, str], list[_Values]] = {}
    for layout in sheets:
        of_sheet: dict[tuple[str, str], _Values] = {}
        for row in readings(layout, blocks(workbook, layout), Reading, on_bad=lambda *_: None):
            if row.value is not None or layout.shape == "events":
                of_sheet.setdefault((row.device, row.kind), {})[row.t_event] = row.value
        for series, values in of_sheet.items():
            if any(_disagree(earlier, values) for earlier in by_series.get(series, ())):
                return True
            by_series.setdefault(series, []).append(values)
    return False


def _disagree(one: _Values, other: _Values) -> bool:
    """Whether two sheets have a series from different loggers.

    A later export may correct a few values. But two rain gauges agree on every dry day, so each distinct
    value counts as only one agreement.
    """
    shared = one.keys() & other.keys()
    agreements = len({repr(one[time_s]) for time_s in shared if one[time_s] == other[time_s]})
    differences = sum(one[time_s] != other[time_s] for time_s in shared)
    runs = sum(1 for _ in groupby(sorted(one.keys() ^ other.keys()), key=one.__contains__))
    return differences + max(0, runs - _RUNS_MAX) > agreements


def _named_after_sheet(layout: Layout) -> Layout:
    sheet = name_of(layout.sheet)
    if layout.device >= 0:
        return replace(layout, device_prefix=f"{layout.device_prefix}{sheet}/")
    return replace(layout, device_name=f"{layout.device_name}/{sheet}")
