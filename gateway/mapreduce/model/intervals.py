"""Refuses to hold or add up values if a table says that each describes the interval before its time.

The job must then state the interval's length, because missing rows look like longer intervals.
"""

from __future__ import annotations

import re
from collections import Counter
from itertools import islice, pairwise
from pathlib import Path

from underlay.data.tables.blocks import BLOCK_BYTES, blocks
from underlay.data.tables.layout import Layout
from underlay.data.tables.rows import readings

_INTERVAL = {"interval", "period", "hour"}
_END = {"end", "ending"}


def ends_intervals(layout: Layout) -> bool:
    """Whether the times have a heading such as `Interval End`."""
    heading = " ".join(layout.names[at] for at in layout.time if 0 <= at < len(layout.names))
    words = {word.lower() for word in re.findall(r"[A-Z]?[a-z]+|[A-Z]+", heading)}
    return bool(words & _INTERVAL and words & _END)


def usual_step(path: Path, layout: Layout) -> str:
    """The most frequent step between a file's first times, as a duration. Empty if there is none."""
    head = islice(blocks(path, layout, 0, path.stat().st_size, 1, BLOCK_BYTES), 1)
    times_s = readings(layout, head, lambda device, sequence, kind, t_event, *_: t_event, lambda *_: None)
    steps_s = Counter(after - before for before, after in pairwise(sorted(set(times_s))))
    if not steps_s:
        return ""
    [(step_s, _)] = steps_s.most_common(1)
    return f"{step_s:g}s" if step_s % 60 else f"{step_s / 60:g}min"


def refusal(length: str = "") -> str:
    """The error's text, with the setting that solves it."""
    example = "" if length else ", such as 30min"
    setting = f"interval_end={length or 'LENGTH'}"
    return (
        f"each time is the end of an interval, so the job needs its length{example}; "
        f"add --set {setting}, or give interval_end to .window() in a job file"
    )
