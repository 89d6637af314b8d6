"""Notices series that are mixed although they never report at the same instant.

In the order of time, the values of two mixed series jump back and forth. If they become smooth when the rows
are divided by some column, that column probably names the series. A valve's state can do the same to a
flow, so this is only a warning.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress

from underlay.tables.cells import number_of
from underlay.tables.keys import Rows, is_label
from underlay.tables.layout import Layout
from underlay.tables.rows import time_cell
from underlay.tables.times import time_parser

_ROWS_MAX, _COLUMNS_MAX, _VALUES_MAX = 400, 12, 4
_SMOOTHER = 3
"""How many times smaller the steps between values must become."""
_STEPS_MIN = 4


def alternation(layout: Layout, rows: Rows) -> Iterator[str]:
    """Yield a warning if a column that is not part of the series explains the jumps of the values."""
    known = [at for at in (layout.device, *layout.tags, layout.kind) if at >= 0]
    taken = {*known, *layout.time, layout.unit, layout.sequence, layout.t_gen}
    values = [field.at for field in layout.fields if field.numeric and (layout.wide or field is layout.value)]
    free = [at for at in range(len(layout.names)) if at not in taken and (layout.wide or at not in values)]
    if not free or not values:
        return
    rows = _in_order(layout, rows)[:_ROWS_MAX]
    names = (
        at for at in free if not any(layout.decimal in row[at] and row[at][-1].isdigit() for row in rows)
    )
    for at in [at for at in names if is_label(layout, rows, at)][:_COLUMNS_MAX]:
        for value in [each for each in values if each != at][:_VALUES_MAX]:
            mixed, apart = _steps(layout, rows, known, value), _steps(layout, rows, [*known, at], value)
            enough = len(apart) >= max(_STEPS_MIN, len(mixed) / 2) and any(apart)
            if enough and _SMOOTHER * sum(apart) / len(apart) < sum(mixed) / len(mixed):
                device = "+".join(
                    layout.names[each] or str(each + 1) for each in (*known, at) if each != layout.kind
                )
                yield (
                    f"the values of {layout.names[value]!r} jump back and forth with the column "
                    f"{layout.names[at]!r}; if it tells devices apart, give --columns 'device={device}'"
                )
                return


def _in_order(layout: Layout, rows: Rows) -> Rows:
    parse, timed = time_parser(layout.time_format, layout.timezone), []
    for row in rows[: 10 * _ROWS_MAX]:
        with suppress(ValueError):
            timed.append((parse(time_cell(row, layout)), row))
    return [row for _, row in sorted(timed)]


def _steps(layout: Layout, rows: Rows, series: Sequence[int], value: int) -> list[float]:
    """The distances between the successive values of each series."""
    last: dict[tuple[str, ...], float] = {}
    steps = []
    for row in rows:
        with suppress(ValueError):
            if abs(number := number_of(row[value], layout.decimal)) < 1e100:
                key = tuple([row[at] for at in series])
                steps += [abs(number - last[key])] if key in last else []
                last[key] = number
    return steps
