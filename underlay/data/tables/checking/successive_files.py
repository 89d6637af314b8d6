"""Offers `--device` for files that became devices, although they look like the days of one logger.

Each candidate for the option joins the files into groups. It fits if the files of each group follow each
other in time. Of those that fit, the one with the fewest overlaps is offered, and then the one with the
fewest devices. This is only a hint: two sensors may have been used one after the other.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable, Iterator, Mapping
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

from underlay.data import rules
from underlay.data.tables.checking.time_spans import Span, follows
from underlay.data.tables.device_patterns import matched_device
from underlay.data.tables.layout import Layout
from underlay.diagnostics import Diagnostic
from underlay.wording import abridged_list

_ONE_DEVICE = "NAME"
_PARTS_OF_NAMES = ("{file}_*", "{file}_20*", "*_{file}", "*_{file}_*")
_CANDIDATES = (
    _ONE_DEVICE,
    "{folder}",
    "{folder}/*/*",
    "{folder}/*/*/*",
    *(pattern.replace("_", separator) for separator in "_- ." for pattern in _PARTS_OF_NAMES),
    "{file}20*",
)
_PAIRS_PER_OVERLAP = 10
"""One in this many files may overlap its predecessor, as after a wrong clock or a second download."""
_DATE = re.compile(r"(?<!\d)(19|20)\d\d[-_.]?[01]\d([-_.]?[0-3]\d)?")


class _Grouping(NamedTuple):
    overlaps: int
    devices: list[str]
    option: str


def device_spans(series: Iterable[tuple[str, float, float]]) -> dict[str, Span]:
    """Join the first and last times of series, which are given with their devices."""
    spans: dict[str, Span] = {}
    for device, first_s, last_s in series:
        if first_s <= last_s:  # otherwise it has no times
            earliest_s, latest_s = spans.get(device, (first_s, last_s))
            spans[device] = min(earliest_s, first_s), max(latest_s, last_s)
    return spans


def about_successive_files(files: Mapping[Path, Layout], spans: Mapping[str, Span]) -> Iterator[Diagnostic]:
    """Give the option that joins such files, if there is one."""
    names = {path: layout.device_name for path, layout in files.items() if layout.device < 0 and layout.time}
    paths = {name: path for path, name in names.items() if name in spans}
    if len(paths) < 2:
        return
    by_start = sorted((spans[name], path) for name, path in paths.items())
    groupings = [_grouping(option, by_start) for option in _CANDIDATES]
    fitting = [grouping for grouping in groupings if grouping]
    if not fitting:
        return
    best = min(fitting, key=lambda grouping: (grouping.overlaps, len(grouping.devices)))
    hint = f"If they come from {_devices_and_option(best)}."
    by_folder = next((grouping for grouping in fitting if grouping.option == "{folder}"), None)
    if best.option == _ONE_DEVICE and by_folder and len(by_folder.devices) > 1:
        hint += f" If they come from {_devices_and_option(by_folder)}."
    problem = f"each of {len(paths):,} files is read as a device, such as {min(paths)!r}"
    yield rules.FILES_AS_DEVICES(f"{problem}, but their times follow each other", hint)


def _grouping(option: str, by_start: list[tuple[Span, Path]]) -> _Grouping | None:
    """What an option does to the files, or None if it does not fit."""
    groups: dict[str, list[Span]] = {}
    for span, path in by_start:
        device = option if option == _ONE_DEVICE else matched_device(option, path)
        if not device or ("{file}" in option and _is_part_of_date(device, path.name)):
            return None
        groups.setdefault(device, []).append(span)
    pairs = [pair for spans in groups.values() for pair in pairwise(spans)]
    overlaps = sum(not follows(earlier, later) for earlier, later in pairs)
    if not pairs or overlaps * _PAIRS_PER_OVERLAP > len(pairs):
        return None
    return _Grouping(overlaps, sorted(groups), option)


def _is_part_of_date(part: str, name: str) -> bool:
    return part not in _DATE.sub("/", name)


def _devices_and_option(grouping: _Grouping) -> str:
    if grouping.option == _ONE_DEVICE:
        return "one device, use --device NAME"
    names = abridged_list([repr(device) for device in grouping.devices], 3)
    return f"{names}, use --device {shlex.quote(grouping.option)}"
