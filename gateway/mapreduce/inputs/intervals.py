"""Recognises input whose values each describe the interval before their time.

An export lacks the table's headings, so it marks each such reading with `MARK`.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from pathlib import Path

import msgspec

from gateway.observations.formats.reading import device_name
from gateway.tables.columns.views import Wanted
from gateway.tables.layout import Layout
from gateway.tables.opening.blocks import text_blocks
from gateway.tables.opening.per_file import reads_file

MARK = "ends_interval"
_INTERVAL = {"interval", "period", "hour"}
_END = {"end", "ending"}


def ends_intervals(layout: Layout) -> bool:
    """Whether the times have a heading such as `Interval End`."""
    heading = " ".join(layout.names[at] for at in layout.time if 0 <= at < len(layout.names))
    words = {word.lower() for word in re.findall(r"[A-Z]?[a-z]+|[A-Z]+", heading)}
    return bool(words & _INTERVAL and words & _END)


@reads_file
def marked_series(path: Path, layout: Layout) -> list[tuple[str, str]]:
    """The devices and kinds that an export marks. A file may join the exports of several series."""
    from gateway.tables.detecting.distinct import distinct_rows  # noqa: PLC0415 (slow imports)

    series = set()
    if layout.native:
        decode = msgspec.json.Decoder(_Line).decode
        for _, data in text_blocks(path, layout):
            if MARK.encode() not in data:
                continue
            for text in data.splitlines():
                with suppress(msgspec.DecodeError, ValueError):  # the reader reports bad lines
                    line = decode(text)
                    if line.ends_interval:
                        series.add((line.device, line.kind))
    elif layout.has_payloads and MARK in layout.names and min(layout.device, layout.kind) >= 0:
        rows = distinct_rows(path, layout, [layout.device, layout.kind], layout.names.index(MARK))
        series = {(row[layout.device], row[layout.kind]) for row in rows}
    return sorted(series)


def selects(
    wanted: Wanted, aliases: Iterable[tuple[str, str]], kinds: Sequence[str], devices: Sequence[str]
) -> bool:
    """Whether a job selects any of these series. `aliases` pairs the job's names with stored kinds."""
    names = [name for name in wanted.kinds if name != "*"]
    if not names and "value" not in wanted.aggregated:
        names = list(wanted.aggregated)
    names += [kind for name, kind in aliases if name in names]
    device_names = [*wanted.devices, *map(device_name, wanted.devices)]
    return _matches(names, kinds) and _matches(device_names, devices)


class _Line(msgspec.Struct):
    device: str
    kind: str
    ends_interval: bool = False


def _matches(patterns: Sequence[str], names: Sequence[str]) -> bool:
    """Whether a pattern matches a name. An empty list stands for all."""
    if not patterns or not names:
        return True
    return any(fnmatchcase(name, pattern) for name in names for pattern in patterns)
