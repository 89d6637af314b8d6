"""Detects, in a sample of rows, that several series share the same device and kind.

These rules never rename a device, because another sample of the same source would then get other names. They
leave a question, and `job_names` answers a clear one.

1. If a column with the name of an identifier varies within a series, it may name devices.
2. So may the columns that separate two values of a series at one instant.

`keys` are columns that would be added to the device's name. A *conflict* is an instant at which a series has
two different values.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import chain, combinations, islice, pairwise
from pathlib import Path

import numpy as np
from msgspec.structs import replace
from numpy.typing import NDArray

from gateway.meaning import QUANTITIES, TIME_NAMES, is_one_of
from gateway.tables import rules
from gateway.tables.ambiguity import Choice, Question, column_argument
from gateway.tables.checking.profile import Coded, Hashes, hashed, shared_instants, surplus
from gateway.tables.columns.devices import may_be_a_code, may_name_devices
from gateway.tables.columns.headings import ROW_COUNTER, heading_key, heading_of, listed, platform_of
from gateway.tables.columns.roles import is_standard
from gateway.tables.columns.time_columns import has_timestamps
from gateway.tables.columns.time_parts import column_with_digits
from gateway.tables.detecting.distinct import distinct_rows
from gateway.tables.layout import Layout
from gateway.tables.options import TableOptions
from gateway.tables.parsing.cells import QUANTITY, is_marker
from gateway.tables.parsing.rows import time_cell
from gateway.tables.parsing.times import time_parser

Rows = Sequence[list[str]]
_AFFIXES = re.compile(r"(?i)^(mean|avg|min|max)_|_(dbm?|pct|m?v|k?wh?|hpa|ppm|lux)$")
"""What may surround the name of a quantity, as in `mean_rssi` and `snr_db`."""
AS_EVENTS = Choice("the rows are events, which may share an instant", TableOptions(shape="events"))
_SENDERS = "src source from sender"
_RECEIVERS = "dst dest destination target to receiver"
_CANDIDATES_MAX = 12
"""How many columns are tried as keys."""
_KEYS_MAX = 3
"""How many of them may be combined."""
_ROWS_MAX = 1000
"""How many rows are examined to recognise a row counter."""
_COUNTER_MIN = 20
"""A row counter has more distinct values than this.

Fewer consecutive numbers may be sensors that report in turn.
"""
_COMBINATIONS_MAX = 200_000


def check_series(files: Sequence[tuple[Path, Layout]], rows: Rows, *, whole: bool, stated: bool) -> Layout:
    """Check files that share a header. Return the first file's layout with any question or warning added.

    Args:
        rows: a sample of the first file. `whole` says that the files have no other rows.
        stated: whether the user has said what the device is. Then rule 1 is only a warning.
    """
    _, layout = files[0]
    sample = _Sample(layout, rows)
    keys: list[int] = []
    question = None
    platform = platform_of(layout.names)
    if platform:  # the other columns describe the radio
        applications = [at for at, name in enumerate(layout.names) if name == platform.application]
        keys = [at for at in applications if not stated and sample.varies(at)]
    else:
        if not stated and not is_standard(layout.names):
            full_sample = sample if whole else _with_rare_identifiers(sample, files)
            keys = _varying_identifiers(full_sample)
        question = _about_conflicts(sample, keys, stated=stated)
    if keys and not question:
        question = _about_identifiers(sample, keys)
    if question:
        return replace(layout, questions=(*layout.questions, question))
    unused = _varying_identifiers(sample)[:1] if stated else []
    if unused:
        problem = f"a device has several values of {layout.names[unused[0]]!r}"
        hint = f"To separate them, use --columns '{device_option(layout, unused)}'."
        return layout.noting(rules.MIXED_SERIES(problem, hint))
    return layout


def device_option(layout: Layout, keys: Sequence[int]) -> str:
    """The argument of `--columns` that adds columns to the device. A link is named by both its ends."""
    if any(is_one_of(layout.names[at], _RECEIVERS) for at in keys):
        senders = [at for at, name in enumerate(layout.names) if is_one_of(name, _SENDERS)]
        keys = sorted([*keys, *senders])
    places = dict.fromkeys(at for at in (layout.device, *layout.tags, *keys) if at >= 0)
    return f"device={column_argument(layout.names, places)}"


def names_nothing(heading: str) -> bool:
    """Whether a column counts rows or holds a measurement, and so differs between any two rows."""
    kind, _ = heading_of(heading)
    quantity = _AFFIXES.sub("", kind)
    return bool(ROW_COUNTER.fullmatch(heading)) or is_one_of(quantity, QUANTITIES)


def measured_columns(layout: Layout, rows: Rows) -> list[int]:
    """The columns of numbers that cannot name devices, although they differ between the rows of an instant.

    Quantities name devices only as the depths of a probe do: one instant has enough rows for all of them.
    """
    sample = _Sample(layout, rows)
    numeric = [at for at in sample.free if not sample.has_text(at) and not sample.is_identifier(at)]
    # A further column of times, such as the fraction of a second, explains why rows share an instant.
    times = [at for at in numeric if is_one_of(heading_key(layout.names[at]), TIME_NAMES)]
    if any(sample.varies(at, layout.time) for at in times):
        return numeric
    rows_per_instant = max(Counter(sample.hashes(*layout.time).tolist()).values(), default=0)
    return [at for at in numeric if sample.has_quantities(at) and sample.distinct(at) > rows_per_instant]


class _Sample:
    """Sample rows, with access by column.

    The `known` columns identify a series so far. The `free` columns could be added to them.
    """

    def __init__(self, layout: Layout, rows: Rows) -> None:
        self.layout = layout
        self.rows = rows
        self.known = [at for at in (layout.device, *layout.tags, layout.kind) if at >= 0]
        taken = {*self.known, *layout.time, layout.unit, layout.sequence, layout.t_gen, *layout.bookkeeping}
        if layout.value and not layout.wide:
            self.values = [layout.value.at]
            taken.add(layout.value.at)
        else:
            self.values = [field.at for field in layout.fields if field.numeric]
        self.free = [at for at in range(len(layout.names)) if at not in taken]
        self._columns: dict[int, Coded] = {}

    def column(self, at: int) -> Coded:
        if at not in self._columns:
            self._columns[at] = Coded.of([row[at] for row in self.rows])
        return self._columns[at]

    def hashes(self, *places: int) -> Hashes:
        """For each row, a hash of its cells in these columns."""
        codes = (self.column(at).codes.astype(np.uint64) for at in places)
        return hashed([np.zeros(len(self.rows), np.uint64), *codes])

    def distinct(self, *places: int) -> int:
        """Count the different combinations of cells in these columns."""
        return len(set(self.hashes(*places).tolist()))

    def rows_with_values(self) -> int:
        """Count the rows that could be in conflict."""
        return sum(any(row[at].strip() for at in self.values) for row in self.rows)

    def varies(self, at: int, keys: Sequence[int] = ()) -> bool:
        """Whether a column varies within a series."""
        return self.distinct(*self.known, *keys, at) > self.distinct(*self.known, *keys)

    def conflicts(self, keys: Sequence[int]) -> Rows:
        """The rows at instants where a series has two values."""
        instants = self.hashes(*self.known, *keys, *self.layout.time)
        if len(set(instants.tolist())) == len(instants):
            return []  # no instant occurs twice
        conflicting: set[int] = set()
        for at in self.values:
            filled = self._is_filled(at)
            _, conflicts = shared_instants(instants[filled], self.hashes(at)[filled])
            conflicting.update(conflicts.tolist())
        return [
            row for row, instant in zip(self.rows, instants.tolist(), strict=True) if instant in conflicting
        ]

    def filled_twice(self) -> tuple[int, ...]:
        """The columns of values in which a series has two cells at one instant."""
        instants = self.hashes(*self.known, *self.layout.time)
        return tuple(at for at in self.values if len(surplus(instants[self._is_filled(at)])))

    def _is_filled(self, at: int) -> NDArray[np.bool_]:
        cells, codes = self.column(at)
        is_filled: NDArray[np.bool_] = np.array([bool(cell.strip()) for cell in cells])[codes]
        return is_filled

    def is_identifier(self, at: int) -> bool:
        if not may_name_devices(self.layout, at):
            return False
        return self.has_text(at) or not self.has_fractions(at)

    def has_text(self, at: int) -> bool:
        """Whether a column has names. Among numbers, `NA` or `***` only stands for a missing one."""
        cells = [cell.strip() for cell in self.column(at).values if cell.strip()]
        words = [cell for cell in cells if not QUANTITY.fullmatch(cell)]
        if len(words) == len(cells):
            return bool(words)
        return any(re.search(r"\w", word) and not is_marker(word) for word in words)

    def has_fractions(self, at: int) -> bool:
        pattern = re.compile(re.escape(self.layout.decimal) + r"0*[1-9]")
        return any(map(pattern.search, self.column(at).values))

    def has_quantities(self, at: int) -> bool:
        """Whether a column has a unit, a fraction or a negative number, unlike one of numeric names."""
        has_negatives = any(re.match(r" *-\d", cell) for cell in self.column(at).values)
        return bool(self.layout.columns[at].unit) or has_negatives or self.has_fractions(at)

    def is_label(self, at: int) -> bool:
        """Whether a column can name series: its cells vary and recur, unlike those of a row counter."""
        layout = self.layout
        is_only_value = layout.wide and [field.at for field in layout.fields] == [at]
        if is_only_value or names_nothing(layout.names[at]) or has_timestamps(self.column(at).values):
            return False
        count = self.distinct(at)
        if count < 2:
            return False
        if count > _COUNTER_MIN and self._counts_rows(at):
            return False
        # Some label must recur at another time, unless all rows have the same time.
        return self.distinct(at, *layout.time) > count or self.distinct(*layout.time) == 1

    def _counts_rows(self, at: int) -> bool:
        """Whether a column mostly goes up by one while the time changes too."""
        rows = self.rows[:_ROWS_MAX]
        increments = 0
        for before, after in pairwise(rows):
            if not before[at].isdecimal():
                continue
            successor = str(int(before[at][:18]) + 1)
            if after[at] == successor and time_cell(before, self.layout) != time_cell(after, self.layout):
                increments += 1
        return increments > len(rows) / 2


def _varying_identifiers(sample: _Sample) -> list[int]:
    """Find identifiers that vary within a series (rule 1), even if they never report at the same instant."""
    keys: list[int] = []
    for at in filter(sample.is_identifier, sample.free):
        if sample.is_label(at) and sample.varies(at, keys):
            keys.append(at)
    return keys


def _with_rare_identifiers(sample: _Sample, files: Sequence[tuple[Path, Layout]]) -> _Sample:
    """Extend the sample with rows in which an identifier has other values.

    A column such as `channel` may be constant in the sample but vary elsewhere in the files.
    """
    candidates = [at for at in sample.free if sample.is_identifier(at)]
    constant_columns = [at for at in candidates if not sample.varies(at)]
    if not constant_columns:
        return sample
    identifiers = [at for at in candidates if at in constant_columns or sample.is_label(at)]
    for path, layout in files:
        time = column_with_digits(layout.names, layout.time)
        distinct = distinct_rows(path, layout, sample.known + identifiers, time, _COMBINATIONS_MAX)
        distinct = [row for row in distinct if len(row) == len(layout.names)]
        if any(map(_Sample(layout, distinct).varies, constant_columns)):
            sample = _Sample(sample.layout, [*sample.rows, *distinct])
            sample.free = identifiers  # the other cells of the added rows may be blank
            constant_columns = [at for at in constant_columns if not sample.varies(at)]
    return sample


def _about_identifiers(sample: _Sample, keys: list[int]) -> Question:
    layout = sample.layout
    # Choose the alternative to offer. If the keys resolve conflicts, the rows cannot be one series.
    if len(sample.conflicts([])) > len(sample.conflicts(keys)):
        alternative = AS_EVENTS
    elif layout.device < 0:
        alternative = Choice("all rows are from one device", TableOptions(device=layout.device_name))
    else:
        alternative = as_device(layout, [])
    problem = f"{listed([layout.names[at] for at in keys])} may tell devices apart"
    is_clear = alternative == AS_EVENTS or not any(_may_be_a_state(sample, at) for at in keys)
    choices = (as_device(layout, keys), alternative)
    return Question("device", problem, choices, likely=tuple(keys), is_clear=is_clear)


def _may_be_a_state(sample: _Sample, at: int) -> bool:
    """Whether a column has tags or numeric codes that each last for a while. Devices would report in turn."""
    has_names = sample.has_text(at) and at not in sample.layout.series_tags
    if has_names or not may_be_a_code(sample.layout.names[at]):
        return False
    cells = [row[at] for _, row in sorted(_timed(sample.layout, sample.rows))]
    change_count = sum(before != after for before, after in pairwise(cells))
    return change_count < len(cells) / 3


def as_device(layout: Layout, keys: Sequence[int]) -> Choice:
    """The choice that adds columns to the device."""
    headings = (repr(layout.names[at]) for at in (layout.device, *layout.tags, *keys) if at >= 0)
    return Choice(
        f"one device for each {' and '.join(headings)}", TableOptions(columns=device_option(layout, keys))
    )


def _about_conflicts(sample: _Sample, keys: list[int], *, stated: bool) -> Question | None:
    """Ask which columns name the device, if a series has several values at one instant (rule 2).

    The answer is clear if at least half of the rows conflict, and all columns of names that resolve the
    conflicts divide the rows in the same way.
    """
    layout = sample.layout
    free = [at for at in sample.free if at not in keys]
    if not free:
        return None
    rows = [row for _, row in _timed(layout, sample.conflicts(keys))]
    if not rows:
        return None
    clashing = _Sample(layout, rows)
    are_conflicts_common = 2 * clashing.rows_with_values() >= sample.rows_with_values()
    measured = measured_columns(layout, sample.rows)
    free = [at for at in free if at not in measured]
    labels = list(islice(filter(sample.is_label, free), _CANDIDATES_MAX))
    names = [at for at in labels if sample.is_identifier(at) or sample.has_text(at)]
    # Keep a numeric column only if its values recur often, as a probe's depth does. A measurement recurs only
    # by chance.
    labels = [at for at in labels if at in names or 2 * sample.distinct(at) <= len(sample.rows)]
    choices = _resolving(clashing, keys, names)
    likely = tuple(keys)
    is_clear = are_conflicts_common and not stated and _are_equivalent(sample, keys, choices)
    if is_clear:
        likely += choices[0]
    if are_conflicts_common and not choices:
        # Names that resolve nearly all conflicts are better than numbers that happen to resolve the rest.
        choices = _resolving(clashing, keys, names, left_max=len(rows) // 5)
        if not choices:
            choices = _resolving(clashing, keys, labels)
            # Measurements differ between devices too, but divide the rows into more series than needed.
            counts = {choice: sample.distinct(*choice) for choice in choices}
            choices = [choice for choice in choices if counts[choice] == min(counts.values())]
    if not choices:
        return None
    problem = f"a series has several values at {time_cell(clashing.rows[0], layout)}"
    devices = [as_device(layout, [*keys, *choice]) for choice in choices[:4]]
    columns = () if are_conflicts_common or keys else clashing.filled_twice()
    return Question("device", problem, (*devices, AS_EVENTS), likely, is_clear, columns)


def _are_equivalent(sample: _Sample, keys: list[int], choices: list[tuple[int, ...]]) -> bool:
    """Whether there are choices, and none of their columns divides the first choice's series further."""
    if not choices:
        return False
    first_keys = [*keys, *choices[0]]
    return not any(sample.varies(at, first_keys) for at in chain.from_iterable(choices))


def _resolving(
    sample: _Sample, keys: list[int], among: list[int], left_max: int = 0
) -> list[tuple[int, ...]]:
    """The smallest sets of columns that leave at most `left_max` rows in conflict."""
    for size in range(1, _KEYS_MAX + 1):
        choices = combinations(among, size)
        resolving = [choice for choice in choices if len(sample.conflicts([*keys, *choice])) <= left_max]
        if resolving:
            return resolving
    return []


def _timed(layout: Layout, rows: Rows) -> Iterator[tuple[float, list[str]]]:
    """Yield each row with its time. Skip rows whose time is invalid or in the hour that occurs twice."""
    parse = time_parser(layout.time_format, layout.timezone)
    for row in rows:
        with suppress(ValueError):
            yield parse(time_cell(row, layout)), row
