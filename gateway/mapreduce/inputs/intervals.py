"""Warns a job that holds or adds up values, if each describes the interval before its time.

Only the job can state the interval's length, because missing rows look like longer intervals.
An export lacks the table's headings, so it marks each such reading with `MARK`.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from itertools import islice, pairwise
from pathlib import Path

import msgspec

from gateway import rules
from gateway.observations.formats.reading import device_name
from underlay.data.tables.columns.views import Wanted
from underlay.data.tables.layout import Layout
from underlay.data.tables.opening.blocks import BLOCK_BYTES, blocks, text_blocks
from underlay.data.tables.opening.per_file import reads_file
from underlay.data.tables.parsing.rows import readings
from underlay.diagnostics import Diagnostic

MARK = "ends_interval"
_INTERVAL = {"interval", "period", "hour"}
_END = {"end", "ending"}


def ends_intervals(layout: Layout) -> bool:
    """Whether the times have a heading such as `Interval End`."""
    heading = " ".join(layout.names[at] for at in layout.time if 0 <= at < len(layout.names))
    words = {word.lower() for word in re.findall(r"[A-Z]?[a-z]+|[A-Z]+", heading)}
    return bool(words & _INTERVAL and words & _END)


def reads_interval_ends(path: Path, layout: Layout, wanted: Wanted) -> bool:
    """Whether a job gets such times from a table or an export."""
    if ends_intervals(layout):
        return True
    aliases = [(name, kind) for kind, name in layout.kind_aliases.items()]
    aliases += [(name, kind) for kind, names in layout.value_aliases.items() for name in names]
    return any(selects(wanted, aliases, [kind], [device]) for device, kind in marked_series(path, layout))


@reads_file
def marked_series(path: Path, layout: Layout) -> list[tuple[str, str]]:
    """The devices and kinds that an export marks. A file may join the exports of several series."""
    from underlay.data.tables.detecting.distinct import distinct_rows  # noqa: PLC0415 (slow imports)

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


@reads_file
def usual_step(path: Path, layout: Layout) -> str:
    """The most frequent step between a file's first times, as a duration. Empty if there is none."""
    head = islice(blocks(path, layout, 0, path.stat().st_size, 1, BLOCK_BYTES), 1)
    times_s = readings(layout, head, lambda device, sequence, kind, t_event, *_: t_event, lambda *_: None)
    steps_s = Counter(after - before for before, after in pairwise(sorted(set(times_s))))
    if not steps_s:
        return ""
    [(step_s, _)] = steps_s.most_common(1)
    return f"{step_s:g}s" if step_s % 60 else f"{step_s / 60:g}min"


def about_interval_ends(length: str = "") -> Diagnostic:
    return rules.INTERVAL_ENDS(
        "each time is the end of an interval, but its value is counted from that time on",
        f"Add --set interval_end={length or 'LENGTH'}, or give interval_end to .window() in a job file.",
    )


class _Line(msgspec.Struct):
    device: str
    kind: str
    ends_interval: bool = False


def _matches(patterns: Sequence[str], names: Sequence[str]) -> bool:
    """Whether a pattern matches a name. An empty list stands for all."""
    if not patterns or not names:
        return True
    return any(fnmatchcase(name, pattern) for name in names for pattern in patterns)
