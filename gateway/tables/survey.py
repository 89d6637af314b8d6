"""Describes what a table holds: its series, their spans and gaps, and what is missing or left out."""

from __future__ import annotations

from array import array
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from math import inf
from pathlib import Path
from typing import Any
from unicodedata import normalize

import msgspec
import numpy as np

from gateway.tables import rules
from gateway.tables.checking.profile import Floats, shared_instants
from gateway.tables.layout import Layout
from gateway.tables.opening.blocks import BLOCK_BYTES, Block, blocks
from gateway.tables.opening.per_file import reads_file
from gateway.tables.parsing.cells import QUANTITY
from gateway.tables.parsing.rows import Reading, readings
from underlay.diagnostics import Diagnostic
from underlay.wording import counted

GAP_STEPS = 1.75
"""A pause is a gap if it is this many times as long as the usual one."""
EXAMPLES_MAX = 5
DISTINCT_MAX = 10_000
Read = Callable[[Callable[[str, str], None]], Iterable[Any]]
"""Yields records, and calls its argument with the place and the reason of each row that is left out."""
PROBES = 64
"""At how many places a large file is sampled."""
PROBE_BYTES_PER_COLUMN = 512
_FIRST_BLOCKS = 5
"""A file with fewer blocks is sampled as a whole."""
_SMALL_BYTES = 32 << 10
"""So is a smaller one among many files."""


class Series(msgspec.Struct, frozen=True):
    """The numbers of one device and kind."""

    device: str
    kind: str
    readings: int
    least: float
    most: float
    first_s: float
    last_s: float
    step_s: float
    gaps: int
    longest_gap_s: float
    repeated: int
    """Readings with the time and the value of another one."""
    conflicting: int
    """Further values at an instant that already has one."""


class EventField(msgspec.Struct, frozen=True):
    """A column of an event log. Beyond `DISTINCT_MAX` values, they are not counted."""

    name: str
    filled: int
    distinct: int | None
    frequent: list[tuple[Any, int]]


class Events(msgspec.Struct, frozen=True):
    """The rows of event logs. They have no steps or gaps."""

    rows: int
    devices: int
    first_s: float
    last_s: float
    fields: list[EventField]


class Survey(msgspec.Struct, frozen=True):
    """The content of a table."""

    readings: int
    series: list[Series]
    missing: int
    """Readings without a value."""
    texts: int
    """Readings whose value is not a finite number."""
    left_out: int
    examples: list[str]
    """The first rows that are left out, with the reasons."""
    diagnostics: list[Diagnostic]
    events: Events | None = None

    def duplicates(self) -> Iterator[Diagnostic]:
        """Warn about readings that have the same time as another one of their series."""
        repeated = sum(series.repeated for series in self.series)
        if repeated:
            yield about_duplicates(repeated)
        conflicting = [series for series in self.series if series.conflicting]
        if conflicting:
            count = counted(sum(series.conflicting for series in conflicting), "reading")
            problem = (
                f"{count} at a time that already has another value, for example in {conflicting[0].device!r}"
            )
            yield rules.CONFLICTS(problem, "If a column separates them, use --columns device=A+B.")


def survey(layout: Layout, found: Iterable[Block]) -> Survey:
    """Read blocks and describe them."""

    def read(on_bad: Callable[[str, str], None]) -> Iterator[Reading]:
        return readings(layout, found, Reading, on_bad=lambda line, why: on_bad(f"line {line}", why))

    return describe(read)


def describe(
    read: Read,
    read_events: Read = lambda _: (),
    on_series: Callable[[str, str, Floats, Floats], None] = lambda *_: None,
) -> Survey:
    """Describe readings and events. It needs 16 bytes of memory for each reading.

    `on_series` gets the device, kind, times and values of each series, in the order of reading.
    """
    # Each series' array has times and values in turn.
    points: dict[tuple[str, str], array[float]] = defaultdict(lambda: array("d"))
    counts: Counter[str] = Counter()
    examples: list[str] = []
    first_text = ""

    def on_bad(where: str, why: str) -> None:
        counts["left out"] += 1
        if len(examples) < EXAMPLES_MAX:
            examples.append(f"{where}: {why}")

    for reading in read(on_bad):
        value = reading.value
        counts["readings"] += 1
        if not (reading.device and reading.kind):
            counts["unnamed"] += 1
        if value is None:
            counts["missing"] += 1
        elif not isinstance(value, int | float) or not abs(value) < 1e308:
            counts["texts"] += 1
            first_text = first_text or str(value)
        else:
            points[reading.device, reading.kind].extend((reading.t_event, value))
    series = []
    for key in sorted(points):
        times_s, values = np.frombuffer(points[key]).reshape(-1, 2).T
        on_series(*key, times_s, values)
        series.append(_series(key, times_s, values))
    warnings = list(_warnings(series, first_text))
    if counts["unnamed"]:
        warnings.append(rules.MALFORMED_ROW("some rows have no device or kind", "Fill in any merged cells."))
    events = _events(read_events(on_bad))
    return Survey(
        readings=counts["readings"],
        series=series,
        missing=counts["missing"],
        texts=counts["texts"],
        left_out=counts["left out"],
        examples=examples,
        diagnostics=warnings,
        events=events,
    )


@reads_file
def sample_blocks(path: Path, layout: Layout, shared_by: int = 1) -> tuple[list[Block], bool]:
    """Return sample blocks, spread over the file if possible, and whether they are the whole file.

    If the sample is one of `shared_by` that stand for many files, it is that much smaller.
    """
    first_blocks = list(islice(blocks(path, layout), _FIRST_BLOCKS))
    is_whole = len(first_blocks) < _FIRST_BLOCKS
    is_small = is_whole and (shared_by == 1 or sum(len(data) for _, data in first_blocks) < _SMALL_BYTES)
    if is_small or not layout.in_place or layout.container != "text":
        return first_blocks, is_whole
    size_bytes = path.stat().st_size
    sampled = []
    probe_bytes = min(BLOCK_BYTES, size_bytes, PROBE_BYTES_PER_COLUMN * len(layout.names))
    probes = max(2, min(PROBES // shared_by, size_bytes // probe_bytes))  # More would overlap.
    for n in range(probes):
        start = (size_bytes - probe_bytes) * n // (probes - 1)
        for line, data in islice(blocks(path, layout, start, start + probe_bytes, layout.first_line), 1):
            _incomplete_line, _, whole_lines = data.partition(b"\n")
            sampled.append((line, whole_lines))
    return sampled, False


def _events(records: Iterable[Any]) -> Events | None:
    values: dict[str, Counter[Any]] = defaultdict(Counter)
    filled: Counter[str] = Counter()
    devices: Counter[str] = Counter()
    first_s, last_s = inf, -inf
    for record in records:
        devices[record.device] += 1
        first_s = min(first_s, record.t_event)
        last_s = max(last_s, record.t_event)
        for name, value in record.fields.items():
            counts = values[name]  # this also lists a field that is always empty
            if value is None:
                continue
            filled[name] += 1
            if len(counts) <= DISTINCT_MAX:
                counts[value] += 1
    fields = []
    for name, counts in values.items():
        if len(counts) <= DISTINCT_MAX:
            fields.append(
                EventField(name, filled[name], distinct=len(counts), frequent=counts.most_common(3))
            )
        else:
            fields.append(EventField(name, filled[name], distinct=None, frequent=[]))
    if not devices:
        return None
    return Events(devices.total(), len(devices), first_s, last_s, fields)


def _warnings(series: list[Series], text: str) -> Iterator[Diagnostic]:
    """Warn about non-numeric values and similar names. `text` is a non-numeric value, or ""."""
    if QUANTITY.fullmatch(text):
        yield rules.NON_NUMERIC(f"values such as {text!r:.40} are not read, because their column mixes units")
    elif text and series:
        hint = "If they mark missing readings, use --missing."
        yield rules.NON_NUMERIC(f"values such as {text!r:.40} are not numbers", hint)
    devices = [one_series.device for one_series in series]
    kinds = [one_series.kind for one_series in series]
    for names in (devices, kinds):
        spellings: dict[str, str] = {}
        for name in dict.fromkeys(names):
            other = spellings.setdefault(normalize("NFKC", name).casefold().rstrip("."), name)
            if other != name:
                yield rules.SIMILAR_NAMES(f"{other!r} and {name!r} count as different names")
                break


def about_duplicates(count: int) -> Diagnostic:
    readings = counted(count, "repeated reading")
    return rules.DUPLICATES(f"{readings} (same series, time and value); every copy counts")


def _series(key: tuple[str, str], times_s: Floats, values: Floats) -> Series:
    """Describe a series that has at least one number."""
    steps_s = np.diff(np.sort(times_s))
    steps_s = steps_s[steps_s > 0]  # `np.unique` would import `numpy.ma`
    step_s = 0.0
    if len(steps_s):
        lower_median_at = (len(steps_s) - 1) // 2
        step_s = float(np.sort(steps_s)[lower_median_at])
    gaps_s = steps_s[steps_s > GAP_STEPS * step_s]
    # The floats are compared by their bits. Adding 0.0 turns -0.0 into 0.0.
    repeated, conflicts = shared_instants((times_s + 0.0).view(np.uint64), (values + 0.0).view(np.uint64))
    device, kind = key
    return Series(
        device=device,
        kind=kind,
        readings=len(values),
        least=float(values.min()),
        most=float(values.max()),
        first_s=float(times_s.min()),
        last_s=float(times_s.max()),
        step_s=step_s,
        gaps=len(gaps_s),
        longest_gap_s=float(gaps_s.max(initial=0)),
        repeated=repeated,
        conflicting=len(conflicts),
    )
