"""Notices series that are mixed although they never report at the same instant.

In the order of time, the values of two mixed series jump back and forth. If they become smooth when the rows
are divided by some column, that column probably names the series. A valve's state can do the same to a
flow, so this is only a warning. So is a column whose names take turns, whatever the values do.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress

from underlay.data import rules
from underlay.data.tables.cells import QUANTITY, number_of
from underlay.data.tables.keys import Rows, is_label
from underlay.data.tables.layout import Layout
from underlay.data.tables.rows import time_cell
from underlay.data.tables.times import time_parser
from underlay.diagnostics import Diagnostic

_ROWS_MAX, _COLUMNS_MAX, _VALUES_MAX = 400, 12, 4
_SMOOTHER = 3
"""How many times smaller the steps between values must become."""
_STEPS_MIN = 4


def alternation(layout: Layout, rows: Rows) -> Iterator[Diagnostic]:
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
        others = [each for each in values if each != at][:_VALUES_MAX]
        if jumping := [each for each in others if _smooths(layout, rows, known, at, each)]:
            sign = f"the values of {layout.names[jumping[0]]!r} jump back and forth with"
        elif at not in values and _takes_turns(rows, known, at):
            sign = "the rows of a series cycle through the names in"
        else:
            continue
        device = "+".join(layout.names[each] or str(each + 1) for each in (*known, at) if each != layout.kind)
        hint = f"If it identifies devices, use --columns 'device={device}'."
        yield rules.MIXED_SERIES(f"{sign} the column {layout.names[at]!r}", hint)
        return


def _smooths(layout: Layout, rows: Rows, known: Sequence[int], at: int, value: int) -> bool:
    mixed, apart = _steps(layout, rows, known, value), _steps(layout, rows, [*known, at], value)
    enough = len(apart) >= max(_STEPS_MIN, len(mixed) / 2) and any(apart)
    return enough and _SMOOTHER * sum(apart) / len(apart) < sum(mixed) / len(mixed)


def _takes_turns(rows: Rows, known: Sequence[int], at: int) -> bool:
    """Whether a few names follow each other in a fixed order, as when a logger polls its channels."""
    last: dict[tuple[str, ...], str] = {}
    pairs: Counter[tuple[object, ...]] = Counter()
    for row in rows:
        key = tuple([row[each] for each in known])
        if key in last:
            pairs[key, last[key], row[at]] += 1
        last[key] = row[at]
    names = dict.fromkeys(row[at] for row in rows)
    regular = sum(count for (_, before, after), count in pairs.items() if before != after and count > 2)
    fixed = len(pairs) <= 1.5 * len({pair[:2] for pair in pairs})
    return fixed and regular > 0.8 * pairs.total() and not all(map(QUANTITY.fullmatch, names))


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
