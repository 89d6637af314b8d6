"""Finds the first and the last time of a file from the rows at its ends, and compares such spans."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from gateway.tables.layout import Layout
from gateway.tables.opening.blocks import BLOCK_BYTES, Block, blocks, count_lines
from gateway.tables.parsing.rows import Reading, readings

Span = tuple[float, float]
"""A first and a last time."""

_END_LINES = 2
"""The lines that are read at each end of a block. The last line of a log may be cut off."""


def follows(earlier: Span, later: Span) -> bool:
    """Whether a file begins when another has ended. Both may have the reading at midnight."""
    (earlier_start_s, earlier_end_s), (later_start_s, _) = earlier, later
    return earlier_start_s < later_start_s and earlier_end_s <= later_start_s


def span_of(path: Path, layout: Layout) -> Span | None:
    """The span of a file whose rows are in the order of time, up or down. None if it has no readings."""
    times_s = []
    for block in _outer_blocks(path, layout):
        at_ends = [_times_s(layout, end) for end in _ends(block)]
        if all(at_ends):
            times_s += [time_s for at_end in at_ends for time_s in at_end]
        else:  # a footer, or rows without values
            times_s += _times_s(layout, block)
    return (min(times_s), max(times_s)) if times_s else None


def _outer_blocks(path: Path, layout: Layout) -> Iterator[Block]:
    """The first and the last block. If the reader cannot skip to the end, also those between."""
    size_bytes = path.stat().st_size
    if not layout.in_place or layout.sections or size_bytes <= 2 * BLOCK_BYTES:
        yield from blocks(path, layout)
        return
    yield from blocks(path, layout, 0, BLOCK_BYTES)
    for line, data in blocks(path, layout, size_bytes - BLOCK_BYTES, size_bytes, layout.first_line):
        _incomplete_line, _, whole_lines = data.partition(b"\n")
        yield line, whole_lines


def _ends(block: Block) -> list[Block]:
    line, data = block
    line_count = count_lines(data)
    if line_count <= 2 * _END_LINES:
        return [block]
    head = data.split(b"\n", _END_LINES)[:-1]
    tail = data.rsplit(b"\n", _END_LINES + 1)[1:]
    return [(line, b"\n".join([*head, b""])), (line + line_count - _END_LINES, b"\n".join(tail))]


def _times_s(layout: Layout, block: Block) -> list[float]:
    return [row.t_event for row in readings(layout, [block], Reading, on_bad=lambda *_: None)]
