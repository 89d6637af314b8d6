"""Makes one device of files whose paths differ only in a date, and which continue each other.

The device has the files' name without the date. If nothing else is left, it has their folder's name.

    pond_2025-03-01.csv, pond_2025-03-02.csv        pond
    meter/2025-03-01.csv, meter/2025-03-02.csv      meter
    meter/2025/03/31.csv, meter/2025/04/01.csv      meter

Only files of one name may overlap, and they must share a reading. They are downloads of one logger.

    2025-03/pond.csv, 2025-04/pond.csv              pond

Loggers whose serial numbers look like dates run at the same time, so they stay apart.
"""

from __future__ import annotations

import os
import re
from array import array
from collections import Counter
from collections.abc import Iterable
from datetime import UTC, datetime
from itertools import repeat
from pathlib import Path
from zlib import crc32

import numpy as np
from msgspec.structs import replace
from numpy.typing import NDArray

from gateway.meaning import UNIX_S_MAX
from gateway.tables import rules
from gateway.tables.checking.profile import hashed
from gateway.tables.checking.time_spans import Span, follows, span_of
from gateway.tables.device_patterns import stem_of
from gateway.tables.layout import Layout
from gateway.tables.opening.blocks import blocks
from gateway.tables.opening.per_file import each_file
from gateway.tables.options import TableOptions
from gateway.tables.parsing.cells import name_of
from gateway.tables.parsing.rows import Reading, readings
from gateway.tables.schema import stated
from underlay.wording import abridged_list

_YEAR = r"(?:19|20)\d\d"
_MONTH = r"(?:0[1-9]|1[0-2])"
_DAY = r"(?:0[1-9]|[12]\d|3[01])"
_MONTH_NAME = (
    r"(?<![a-z])(?:jan(?:uary)?|feb(?:ruary)?|mar(?:ch)?|apr(?:il)?|may|june?|july?|aug(?:ust)?"
    r"|sep(?:t|tember)?|oct(?:ober)?|nov(?:ember)?|dec(?:ember)?)(?![a-z])"
)
_GAP = "[-_./ ]"
_CLOCK = r"(?:[-_t ]?(?:[01]\d|2[0-3])(?:[-_.:h]?[0-5]\d){1,2}z?)?"
_FORMS = (
    rf"{_YEAR}{_GAP}?(?:{_MONTH}|{_MONTH_NAME}){_GAP}?{_DAY}{_CLOCK}",
    rf"{_YEAR}-\d\d?-\d\d?{_CLOCK}",
    rf"\d\d?[-_.]\d\d?[-_.]{_YEAR}{_CLOCK}",
    rf"{_YEAR}(?:{_GAP}{_MONTH}|{_GAP}?{_MONTH_NAME})",
    rf"(?:{_DAY}{_GAP}?)?{_MONTH_NAME}{_GAP}?{_YEAR}",
    rf"{_MONTH}[-_.]{_YEAR}",
    rf"(?P<number>{_DAY}{_DAY}{_YEAR}|{_YEAR}{_MONTH}?|\d\d[-_.]?{_DAY}[-_.]?\d\d)",
)
_DATE = rf"{_GAP}?(?<!\d)(?:{'|'.join(_FORMS)})(?!\d)"
"""A date, with the separator before it. A `number`, such as 2025 or 250301, is often something else.
Compiling it takes several milliseconds, so that is left to its first use."""
_SEPARATORS = "-_. "


def undated(path: Path | str) -> str:
    """What the paths of one logger's files have in common. Their suffixes may differ.

    >>> undated("pond/log_2025-03-01.csv"), undated("pond/2025/03/01.csv.gz"), undated("pond/01.03.2025 log")
    ('pond/log', 'pond', 'pond/log')
    >>> undated("pond/2025/box_2001_2025-03-01.csv")
    'pond/box_2001'
    """
    name = _without_suffix(path)
    for date in reversed(_dates(name)):
        slash = "/" if date[0].startswith("/") else ""
        name = name[: date.start()] + slash + name[date.end() :]
    return "/".join(filter(None, (part.strip(_SEPARATORS) for part in name.split("/"))))


def has_date(path: Path | str) -> bool:
    return bool(_dates(_without_suffix(path)))


def shared_name(path: Path) -> str:
    """The name of the device that a dated file shares with the others of its logger."""
    return name_of(undated(os.path.abspath(path)).rpartition("/")[2])


def loggers_of(paths: Iterable[Path]) -> dict[Path, str]:
    """The `shared_name` of each file that is dated, or that differs from a dated one only in the date."""
    absolute = {path: os.path.abspath(path) for path in paths}
    dated = {undated(name) for name in absolute.values() if has_date(name)}
    return {path: shared_name(path) for path, name in absolute.items() if undated(name) in dated}


def is_named_after_file(path: Path, layout: Layout) -> bool:
    """Whether a table with times has no other name for its device than its file's."""
    if layout.device >= 0 or not layout.time or layout.is_set_apart:
        return False
    return layout.device_name.rpartition("/")[2] == name_of(stem_of(path.name))


def with_dated_devices(
    files: dict[Path, Layout], options: TableOptions, *, is_noted: bool = False
) -> dict[Path, Layout]:
    """Give the dated files of each logger one device, unless `options` name devices. Raises InputError.

    With `is_noted`, the first such file gets a diagnostic that says so.
    """
    if len(files) < 2 or stated(options)[1].device:
        return files
    by_logger: dict[str, dict[Path, Layout]] = {}
    for path, layout in files.items():
        if is_named_after_file(path, layout):
            by_logger.setdefault(undated(os.path.abspath(path)), {})[path] = layout
    loggers = {logger: own for logger, own in by_logger.items() if _are_one_logger(own)}
    joined_paths = {path for own in loggers.values() for path in own}
    taken = [layout.device_name for path, layout in files.items() if path not in joined_paths]
    names = _distinct_names(list(loggers), taken)
    renamed = dict(files)
    for own, name in zip(loggers.values(), names, strict=True):
        renamed |= {path: replace(layout, device_name=name) for path, layout in own.items()}
    if names and is_noted:
        listed = abridged_list(list(map(repr, names)), 3)
        note = rules.DATED_DEVICES(
            f"files whose names differ only in a date are read as one device: {listed}",
            "To keep them apart, use --device '{file}'.",
        )
        first = next(path for path in files if path in joined_paths)
        renamed[first] = renamed[first].noting(note)
    return renamed


def _dates(name: str) -> list[re.Match[str]]:
    """The dates in a path. If the file's name has a sure one, a `number` counts only as a whole folder."""
    dates = list(re.finditer(_DATE, name, re.IGNORECASE))
    if not any(date.end() > name.rfind("/") and not date["number"] for date in dates):
        return dates
    folders = name.split("/")[:-1]
    return [date for date in dates if not date["number"] or date["number"] in folders]


def _without_suffix(path: Path | str) -> str:
    folder, name = os.path.split(path)
    stem = stem_of(name)
    if name.removeprefix(stem)[1:2].isdecimal():  # the end of a date, as in `log.2025-03-01`
        stem = name
    return os.path.join(folder, stem)


def _are_one_logger(files: dict[Path, Layout]) -> bool:
    """Whether these are several files, and each follows those before it or repeats their readings."""
    if len({layout.device_name for layout in files.values()}) < 2 or not any(
        map(has_date, map(os.path.abspath, files))
    ):
        return False
    # The sheets of a workbook have one name, and may overlap each other.
    spans: dict[str, Span] = {}
    tables: dict[str, dict[Path, Layout]] = {}
    for path, span in zip(files, each_file(span_of, files, files.values()), strict=True):
        if span:
            name = _without_suffix(os.path.abspath(path))
            times_s = (*span, *spans.get(name, ()))
            spans[name] = min(times_s), max(times_s)
            tables.setdefault(name, {})[path] = files[path]
    common = os.path.commonpath(list(spans) or [""])
    if not all(fits_times(name.removeprefix(common), span) for name, span in spans.items()):
        return False
    latest = ""  # of the files so far, the one that ends last
    for name in sorted(spans, key=spans.__getitem__):
        first_s, last_s = spans[name]
        if latest and not follows(spans[latest], spans[name]):
            is_namesake = os.path.basename(name) == os.path.basename(latest)
            shared = first_s, min(last_s, spans[latest][1])
            if not is_namesake or not _share_a_reading(tables[latest], tables[name], shared):
                return False
        if not latest or last_s >= spans[latest][1]:
            latest = name
    return True


def fits_times(name: str, span: Span) -> bool:
    """Whether each doubtful date in a name has a year of the file's readings. `box_2001` is a box."""
    first_year, last_year = (datetime.fromtimestamp(min(max(s, 0), UNIX_S_MAX), UTC).year for s in span)
    years = [f"{year % 100:02}" for year in range(first_year, last_year + 1)]
    numbers = [date["number"] for date in _dates(name) if date["number"]]
    return all(_has_year(number, years) for number in numbers)


def _has_year(number: str, years: list[str]) -> bool:
    """Whether a number begins or ends with one of these years, which have two digits."""
    begins_with_century = re.match(_YEAR, number) is not None
    return number[:2] in years or number[-2:] in years or (begins_with_century and number[2:4] in years)


def _distinct_names(loggers: list[str], taken: Iterable[str]) -> list[str]:
    """The last part of each logger's undated path, with as many folders as make it unique."""
    taken = set(taken)
    names: dict[str, str] = {}
    depth = 0
    while len(names) < len(loggers):
        depth += 1
        ends = {logger: name_of("/".join(logger.split("/")[-depth:])) for logger in loggers}
        counts = Counter(ends.values())
        for logger, end in ends.items():
            is_whole_path = depth > logger.count("/")
            if is_whole_path or (counts[end] == 1 and end not in taken):
                names.setdefault(logger, end or "unnamed")
    return [names[logger] for logger in loggers]


def _share_a_reading(one: dict[Path, Layout], other: dict[Path, Layout], period: Span) -> bool:
    """Whether two files have an equal reading in `period`. The search for copies asks if others differ.

    Each is given as its tables, because a workbook may have several.
    """
    left, right = (
        np.concatenate(list(each_file(_hashes, tables, tables.values(), repeat(period))))
        for tables in (one, other)
    )
    return bool(np.isin(left, right).any())


def _hashes(path: Path, layout: Layout, period: Span) -> NDArray[np.uint64]:
    """For each reading in `period`, a hash of its time, kind and value."""
    first_s, last_s = period
    times_s, kinds, values = array("d"), array("Q"), array("Q")
    for row in readings(layout, blocks(path, layout), Reading, on_bad=lambda *_: None):
        if first_s <= row.t_event <= last_s and (row.value is not None or layout.shape == "events"):
            times_s.append(row.t_event)
            kinds.append(crc32(ascii(row.kind).encode()))
            value = float(row.value) if isinstance(row.value, int) else row.value
            values.append(crc32(ascii(value).encode()))
    columns = [np.frombuffer(column, np.uint64) for column in (times_s, kinds, values)]
    return hashed(columns)
