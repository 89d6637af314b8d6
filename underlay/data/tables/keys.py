"""Finds the columns that tell series apart, beyond the device and the kind.

A series has one value at an instant. If it has two, then a column that we did not know separates them. That
column is added to the device's name if the evidence is clear. Otherwise the user must choose.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from itertools import combinations, pairwise

from msgspec.structs import replace

from underlay.data import rules
from underlay.data.meaning import DEVICE_NAMES, QUANTITIES, is_one_of
from underlay.data.tables.cells import QUANTITY
from underlay.data.tables.layout import Layout
from underlay.data.tables.roles import ROW_COUNTER, platform_of
from underlay.data.tables.rows import time_cell
from underlay.data.tables.times import time_parser
from underlay.diagnostics import Diagnostic
from underlay.errors import InputError

Rows = Sequence[list[str]]
_IDENTIFIERS = (
    f"{DEVICE_NAMES} id board logger probe channel meter mac mac_address serial dev_eui entity_name topic"
)
_ID_SUFFIX = re.compile(r"(?i:(location|feed|site|room|meter|logger|probe|sensor|device)[ _-]?(id|index))$")
_ANY_ID = re.compile(
    r"(?<!val)(?<!hum)(?<!gr)(?<!liqu)(?<!flu)(?<!ac)(?<!sol)id$|eui$|address$", re.IGNORECASE
)
"""In a table without a column of devices, this is enough."""
_CANDIDATES_MAX, _KEYS_MAX, _ROWS_MAX = 12, 3, 1000
_COUNTER_MIN = 20
"""Fewer numbers that follow each other may be sensors that report in turn."""


def missed_keys(layout: Layout, rows: Rows, *, stated: bool, strict: bool = True) -> tuple[int, ...]:
    """The columns that must be added to the device. Raises InputError if the choice is not clear.

    Args:
        stated: whether the user has said what the device is. Then nothing is added.
        strict: whether an unclear choice is an error.
    """
    known = [at for at in (layout.device, layout.kind, *layout.tags) if at >= 0]
    if platform := platform_of(layout.names):  # the other columns describe the radio
        found = [at for at, name in enumerate(layout.names) if name == platform.application]
        return tuple(at for at in found if not stated and _splits(rows, known, at))
    taken = {*known, *layout.time, layout.unit, layout.sequence, layout.t_gen}
    taken |= {layout.value.at} if layout.value and not layout.wide else set()
    free = [at for at in range(len(layout.names)) if at not in taken]
    places = (*known, *layout.time)
    if free and len({tuple([row[at] for at in places]) for row in rows}) == len(rows):
        free = [at for at in free if _is_identifier(layout, at)]  # no two rows share an instant
    free = [at for at in free if is_label(layout, rows, at)]
    keys: list[int] = []
    if not stated and not {"device", "kind", "t_event"} <= set(layout.names):
        for at in free:  # such series are different even if they never report at the same instant
            if _is_identifier(layout, at) and _splits(rows, known + keys, at):
                keys.append(at)
    free = [at for at in free if at not in keys][:_CANDIDATES_MAX]
    if not free:
        return tuple(keys)
    values = [field.at for field in layout.fields if field.numeric and field.at not in keys]
    values = values if layout.wide or not layout.value else [layout.value.at]
    clashes = _clashes(layout, rows, known + keys, values)
    common = 2 * sum(map(len, clashes)) >= len(rows)
    names = [at for at in free if _is_identifier(layout, at) or not _has_numbers(rows, at)]
    choices = _separating(clashes, names, values) or _separating(clashes if common else [], free, values)
    if not choices:
        return tuple(keys)
    best = choices[0]
    alike = not any(_splits(rows, [*known, *keys, *best], at) for choice in choices for at in choice)
    if common and alike and not stated and set(best) <= set(names):
        return (*keys, *best)
    if not strict:
        return tuple(keys)
    device = [at for at in (layout.device, *layout.tags, *keys) if at >= 0]
    options = ("+".join(layout.names[at] or str(at + 1) for at in (*device, *each)) for each in choices[:4])
    raise InputError(
        f"a series has several values at {time_cell(clashes[0][0], layout)}",
        hint="to separate them, use " + " or ".join(f"--columns 'device={each}'" for each in options),
    )


def unused_identifiers(layout: Layout, rows: Rows) -> Iterator[Diagnostic]:
    """Yield a warning if a column such as `sensor` varies within the devices that the user has stated."""
    known = [at for at in (layout.device, *layout.tags, layout.kind) if at >= 0]
    taken = {*known, *layout.time, layout.unit, layout.sequence, layout.t_gen}
    for at, name in enumerate(layout.names):
        is_candidate = at not in taken and _is_identifier(layout, at)
        if is_candidate and is_label(layout, rows, at) and _splits(rows, known, at):
            device = "+".join(layout.names[each] for each in (*known, at) if each != layout.kind)
            hint = f"To separate them, use --columns 'device={device}'."
            yield rules.MIXED_SERIES(f"a device has several values of {name!r}", hint)
            return


def unsettled_identifiers(layout: Layout, rows: Rows) -> list[int]:
    """The columns such as `channel` that separate nothing in a sample, but may do so elsewhere."""
    known = [at for at in (layout.device, layout.kind, *layout.tags) if at >= 0]
    if platform_of(layout.names) or {"device", "kind", "t_event"} <= set(layout.names):
        return []
    named = (at for at in range(len(layout.names)) if at not in known and _is_identifier(layout, at))
    return [at for at in named if not _splits(rows, known, at)]


def with_keys(layout: Layout, keys: Sequence[int]) -> Layout:
    """Make columns part of the device's name. In a wide table, they stop being kinds."""
    if not keys:
        return layout
    device, *tags = (at for at in (layout.device, *layout.tags, *keys) if at >= 0)
    fields = tuple(field for field in layout.fields if not layout.wide or field.at not in keys)
    keyed = replace(layout, device=device, tags=tuple(tags), device_name="", fields=fields)
    return keyed.noting(replacing=rules.SINGLE_DEVICE)


def _is_identifier(layout: Layout, at: int) -> bool:
    name = layout.names[at].rpartition(".")[2]
    any_id = layout.device < 0 and _ANY_ID.search(name)
    return is_one_of(name, _IDENTIFIERS) or bool(any_id or _ID_SUFFIX.search(name))


def _has_numbers(rows: Rows, at: int) -> bool:
    return all(QUANTITY.fullmatch(cell) for cell in {row[at].strip() for row in rows} if cell)


def is_label(layout: Layout, rows: Rows, at: int) -> bool:
    """Whether a column can name series: its cells vary and recur, unlike those of a row counter."""
    if is_one_of(re.sub(r"[(\[].*", "", layout.names[at]), QUANTITIES) or ROW_COUNTER.fullmatch(
        layout.names[at]
    ):
        return False
    if layout.wide and [field.at for field in layout.fields] == [at]:
        return False
    if (count := len({row[at] for row in rows})) < 2:
        return False
    cells = [(row[at], [row[time] for time in layout.time]) for row in rows[:_ROWS_MAX]]
    steps = sum(
        before_time != time and before.isdecimal() and cell == str(int(before[:18]) + 1)
        for (before, before_time), (cell, time) in pairwise(cells)
    )
    if count > _COUNTER_MIN and 2 * steps > len(cells):
        return False
    first: dict[str, list[str]] = {}
    recurs = any(first.setdefault(row[at], row)[time] != row[time] for row in rows for time in layout.time)
    return recurs or all(row[time] == rows[0][time] for row in rows for time in layout.time)


def _splits(rows: Rows, known: Sequence[int], at: int) -> bool:
    """Whether a column varies within a series."""
    first: dict[tuple[str, ...], str] = {}
    return any(first.setdefault(tuple([row[each] for each in known]), row[at]) != row[at] for row in rows)


def _clashes(layout: Layout, rows: Rows, known: Sequence[int], values: Sequence[int]) -> list[Rows]:
    """The groups of rows that have one series and one instant, but different values."""
    groups: dict[tuple[str, ...], list[list[str]]] = {}
    places = (*known, *layout.time)
    for row in rows:
        groups.setdefault(tuple([row[at] for at in places]), []).append(row)
    parse = time_parser(layout.time_format, layout.timezone)
    found: list[Rows] = []
    for group in groups.values():
        if len(group) > 1 and _differ(group, (), values):
            try:
                parse(time_cell(group[0], layout))
            except ValueError:  # a bad row, or the hour that occurs twice
                continue
            found.append(group)
    return found


def _differ(group: Rows, keys: Sequence[int], values: Sequence[int]) -> bool:
    first: dict[tuple[object, ...], str] = {}
    return any(
        first.setdefault((at, *[row[key] for key in keys]), row[at]) != row[at]
        for row in group
        for at in values
        if row[at].strip()
    )


def _separating(clashes: list[Rows], free: Sequence[int], values: Sequence[int]) -> list[tuple[int, ...]]:
    """The smallest sets of columns that resolve all clashes."""
    for size in range(1, _KEYS_MAX + 1 if clashes else 0):
        sets = combinations(free, size)
        if found := [keys for keys in sets if not any(_differ(group, keys, values) for group in clashes)]:
            return found
    return []
