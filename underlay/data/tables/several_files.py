"""Keeps the series of different files apart, where their devices have the same names."""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import islice
from pathlib import Path

from msgspec.structs import replace

from underlay.data import rules
from underlay.data.tables.blocks import blocks
from underlay.data.tables.layout import Layout
from underlay.data.tables.options import MissedKeys, TableOptions
from underlay.data.tables.rows import Reading, readings
from underlay.data.tables.sniffing import SAMPLE_ROWS, SUFFIXES
from underlay.diagnostics import Diagnostic
from underlay.errors import InputError

_Point = tuple[str, str, float, object]
"""Device, kind, time and value."""


def apart(
    paths: Sequence[Path], layouts: list[Layout], options: TableOptions, missed: MissedKeys
) -> list[Layout]:
    """Add folders or file names to the devices of files that would otherwise share a series."""
    whole = [Path(os.path.abspath(path)) for path in paths]
    if not options.device:
        folders: dict[str, set[Path]] = {}
        for path, layout in zip(whole, layouts, strict=True):
            folders.setdefault(layout.device_name, set()).add(path.parent)
        for n, (path, layout) in enumerate(zip(whole, layouts, strict=True)):
            name = layout.device_name
            if name and len(folders[name]) > 1 and name == SUFFIXES.sub("", path.name).removesuffix(".txt"):
                folder = path.parent.relative_to(os.path.commonpath(sorted(folders[name])))
                layouts[n] = replace(layout, device_name=(folder / name).as_posix())
    if missed == "leave":
        return layouts
    samples = _first_readings(whole, layouts)
    if not (pairs := _rivals(whole, samples)):
        for n, warning in _taking_turns(paths, samples):
            layouts[n] = layouts[n].noting(warning)
        return layouts
    if options.device:
        one, other = (paths[n] for n in pairs[0])
        hint = "leave out --device, so that each file is a device"
        raise InputError(
            f"has values that differ from those of {one} at the same times", file=other, hint=hint
        )
    root = os.path.commonpath([path.parent for path in whole])
    labels = [path.parent.relative_to(root).as_posix() for path in whole]
    for label_of in (lambda path: SUFFIXES.sub("", path), str):
        if any(labels[one] == labels[other] for one, other in pairs):
            labels = [label_of(path.relative_to(root).as_posix()) for path in whole]
    return [
        layout
        if layout.has_payloads or label == "."
        else replace(layout, device_prefix=f"{label}/")
        if layout.device >= 0
        else replace(layout, device_name=f"{label}/{layout.device_name}")
        for layout, label in zip(layouts, labels, strict=True)
    ]


def _first_readings(paths: Sequence[Path], layouts: Sequence[Layout]) -> list[list[_Point]]:
    """Of each file that may share a device with another."""
    devices = Counter(layout.device_name for layout in layouts)

    def of(path: Path, layout: Layout) -> list[_Point]:
        if layout.has_payloads or devices[layout.device_name] < 2:
            return []
        found = islice(
            readings(layout, islice(blocks(path, layout), 1), Reading, lambda *_: None), SAMPLE_ROWS
        )
        return [(row.device, row.kind, row.t_event, row.value) for row in found if row.value is not None]

    return list(map(of, paths, layouts))


def _taking_turns(paths: Sequence[Path], samples: Sequence[list[_Point]]) -> Iterator[tuple[int, Diagnostic]]:
    """The first file that has a series in the same period as another file, but at instants of its own."""
    first: dict[tuple[str, str], tuple[int, set[float]]] = {}
    for n, points in enumerate(samples):
        times_s: dict[tuple[str, str], set[float]] = {}
        for device, kind, time_s, _ in points:
            times_s.setdefault((device, kind), set()).add(time_s)
        for series, own_s in times_s.items():
            other, others_s = first.setdefault(series, (n, own_s))
            start_s, end_s = min(others_s), max(others_s)
            if sum(start_s < each < end_s for each in own_s - others_s) > len(own_s & others_s):
                problem = f"its readings of {series[0]!r} are interleaved with those of {paths[other]}"
                hint = "They form one series. If the files hold different devices, run the job on each."
                yield n, rules.MIXED_SERIES(problem, hint)
                return


def _rivals(paths: Sequence[Path], samples: Sequence[list[_Point]]) -> list[tuple[int, int]]:
    """The pairs of files that mostly disagree where they share a series and an instant.

    Overlapping exports of one source mostly agree.
    """
    first: dict[tuple[str, str, float], tuple[int, object]] = {}
    votes: Counter[tuple[int, int]] = Counter()
    for n, points in enumerate(samples):
        for device, kind, time_s, own in points:
            other, value = first.setdefault((device, kind, time_s), (n, own))
            if other != n and paths[other] != paths[n]:
                votes[other, n] += 1 if value != own else -1
    return [pair for pair, vote in votes.items() if vote > 0]
