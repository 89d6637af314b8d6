"""Checks the fingerprints of a job's whole input, and stops a job that would mix two series."""

from __future__ import annotations

import os
import shlex
from collections import Counter
from collections.abc import Iterator
from datetime import UTC, datetime
from itertools import islice, pairwise
from pathlib import Path
from typing import NamedTuple

import numpy as np

from gateway import rules
from gateway.mapreduce.compute.files import blocks_of, records_of_block, records_of_file
from gateway.mapreduce.compute.fingerprints import Findings, Fingerprints, starts_again
from gateway.mapreduce.compute.mixed_series import about_kinds, aggregates_across_kinds
from gateway.mapreduce.jobs import OF_EVENTS, ready_made
from gateway.mapreduce.model.inputs import BadFile, FileSplit
from gateway.mapreduce.model.job import SAME_INSTANT_PARAMETER, Job, JobSource, load, usage_of
from gateway.mapreduce.model.joining import NearestJoin
from gateway.mapreduce.model.operators import Grouping
from gateway.mapreduce.model.records import Record
from gateway.mapreduce.model.usage import Usage, is_same_code
from gateway.mapreduce.output.results import iso_time
from underlay.data.meaning import QUANTITIES, is_one_of
from underlay.data.rules import CONFLICTS, NON_NUMERIC
from underlay.data.tables.cells import name_of
from underlay.data.tables.roles import ROW_COUNTER, heading_of
from underlay.data.tables.rows import aligned_cells
from underlay.data.tables.survey import about_duplicates, about_outliers
from underlay.diagnostics import Diagnostic
from underlay.wording import abridged_list, counted

_BLOCK_BYTES = 1 << 16
_ROW_CHARACTERS_MAX = 200


class _Place(NamedTuple):
    """A reading and the row that it comes from. A gateway's JSON lines have no line and no cells here."""

    split: FileSplit
    record: Record
    line: int = 0
    cells: dict[str, str] = {}  # noqa: RUF012  # a field's default

    def __str__(self) -> str:
        if not self.line:
            return f"{self.split.name}, record {self.record}: {self.record.value!r:.{_ROW_CHARACTERS_MAX}}"
        row = (self.split.layout.separator if self.split.layout else ",").join(self.cells.values())
        return f"{self.split.name} line {self.line}: {row[:_ROW_CHARACTERS_MAX]!r}"


def check_input(source: JobSource, findings: Findings) -> Iterator[Diagnostic]:
    """Raises BadFile if a series has two values at one instant, and a column or a file separates them."""
    job, tallies = load(source), [tally for _, tally in findings.tallies]
    if findings.conflicting:
        yield _about_conflicts(source, findings)
    if findings.repeated:
        yield about_duplicates(findings.repeated)
    selected = sum(sum(tally.eras.values()) for tally in tallies)
    if 0 < (empty := sum(tally.empty for tally in tallies)) < selected and not job.counts_rows:
        yield rules.ROWS_UNUSED(f"no value in {empty:,} of {selected:,} rows")
    if (unselected := sum(tally.unselected for tally in tallies)) and selected:
        yield rules.ROWS_UNUSED(f"skipped {counted(unselected, 'row')} of other kinds, devices or times")
    kinds = sorted({kind for tally in tallies for kind in tally.kinds})
    if len(kinds) > 1 and _ignores_kinds(job, usage_of(source)):
        yield rules.MIXED_KINDS(about_kinds(kinds))
    if (texts := sum(tally.texts for tally in tallies)) and source.name == "sql":
        hint = "They are in the column `text`, and `value` is NULL."
        yield NON_NUMERIC(f"{texts:,} of {selected:,} values are text", hint)
    if odd := {each for tally in tallies for each in tally.sentinels}:
        yield about_outliers(sorted(odd))
    yield from _unused_files(findings)
    yield from _odd_times(findings)
    yield from _restarted_counters(findings)
    zeros = sum(tally.zeros for tally in tallies)
    if zeros and source.name in OF_EVENTS and is_same_code(source.text, ready_made(source.name).text):
        problem = f"{source.name} counts every row as an event, including {zeros:,} with the value 0"
        yield rules.ZERO_EVENTS(problem, "Use --missing=0 if 0 means that nothing happened.")


def _about_conflicts(source: JobSource, findings: Findings) -> Diagnostic:
    job = load(source)
    count = f"{counted(findings.conflicting, 'reading')} at an instant that already has another value"
    if source.parameters.get(SAME_INSTANT_PARAMETER) or not (pair := _conflict(job, findings)):
        return CONFLICTS(f"{count}; all of them count")
    record = pair[0].record
    time = iso_time(datetime.fromtimestamp(record.t_event, UTC), job.timezone)
    problem = (
        f"the series {record.device!r}, {record.kind!r} has two values at {time} (in all, {count}):\n"
        f"  {pair[0]}\n  {pair[1]}"
    )
    if not (hint := _candidates(*pair)):
        return CONFLICTS(problem, "No column separates the rows, so all count. The times may be too coarse.")
    if "fields" in usage_of(source).attributes:  # the job's own code may separate the rows
        return CONFLICTS(problem, hint)
    raise BadFile(f"{problem}\n{hint} To count all values, use --set {SAME_INSTANT_PARAMETER}=keep.")


def _ignores_kinds(job: Job, usage: Usage) -> bool:
    """Whether a job computes with values and never looks at their kind."""
    if "kind" in usage.attributes:
        return False
    if isinstance(job.operator, Grouping):
        return aggregates_across_kinds(job.operator)
    return "value" in usage.attributes and not isinstance(job.mapper, NearestJoin)


def _unused_files(findings: Findings) -> Iterator[Diagnostic]:
    """A table with a column for each kind has no unselected rows, even if it lacks the job's kind."""
    used = {split.path for split, tally in findings.tallies if tally.eras or tally.unselected}
    unused = {split.name: split.layout for split, _ in findings.tallies if split.path not in used}
    if used and (wide := {name: layout for name, layout in unused.items() if layout and layout.wide}):
        kinds = dict.fromkeys(repr(field.name) for layout in wide.values() for field in layout.fields)
        yield rules.NO_MATCH(
            f"the job selects no reading from {abridged_list(list(wide), 3)}; "
            f"the kinds there are {abridged_list(list(kinds), 8)}"
        )


def _restarted_counters(findings: Findings) -> Iterator[Diagnostic]:
    ends = sorted(end for _, tally in findings.tallies for end in tally.numbering)
    if restarts := [pair for pair in pairwise(ends) if starts_again(*pair)]:
        (device, _, before), (_, time_s, after) = restarts[0]
        yield rules.UNRELIABLE_GAPS(
            f"the sequence numbers restart {counted(len(restarts), 'time')}, for example those of "
            f"{device!r} from {before} to {after} at {iso_time(datetime.fromtimestamp(time_s, UTC), '')}; "
            "the counts of missing and repeated numbers are wrong for such a device"
        )


def _odd_times(findings: Findings) -> Iterator[Diagnostic]:
    """Times from 0 on are usual in a simulation, so 1970 is odd only if the other times are much later."""
    eras = sum((Counter(tally.eras) for _, tally in findings.tallies), Counter[int]())
    odd = {0: "before 1800", 5: "after 2099"} | ({2: "in 1970"} if eras[4] and not eras[3] else {})
    for era, when in odd.items():
        if eras[era]:
            name = next(split.name for split, tally in findings.tallies if tally.eras.get(era))
            problem = f"{eras[era]:,} of {eras.total():,} times are {when}"
            yield rules.IMPLAUSIBLE_TIMES(problem, "Check the device's clock and --time-format.", file=name)


def _conflict(job: Job, findings: Findings) -> tuple[_Place, _Place] | None:
    """Read the suspects again, and return the first two that really disagree."""
    seen: dict[str, tuple[list[object], _Place]] = {}
    suspects = np.array(findings.suspects, np.uint64)
    for split in findings.suspect_splits:
        prints = Fingerprints(job, split.layout)
        for place in _suspects(split, job, prints, suspects):
            instant = repr([getter(place.record) for getter in prints.instant])
            values = [getter(place.record) for getter in prints.values]
            first_values, first = seen.setdefault(instant, (values, place))
            if repr(first_values) != repr(values) and first_values != values:
                return first, place
    return None


def _suspects(split: FileSplit, job: Job, prints: Fingerprints, suspects: np.ndarray) -> Iterator[_Place]:
    layout, takes = split.layout, job.source.takes()
    assert layout is not None

    def among(records: list[Record]) -> list[Record]:
        if not records:
            return []
        instants, _, compared = prints.hashes(prints.batch_of(records))
        return [records[n] for n in np.flatnonzero(np.isin(instants, suspects) & compared).tolist()]

    def read(line: int, data: bytes) -> list[Record]:
        return among(list(filter(takes, records_of_block(split, line, data, lambda where, why: None))))

    if layout.native:
        found = (each for each in records_of_file(split, job.source) if isinstance(each, Record))
        while records := list(islice(found, 1000)):
            yield from (_Place(split, record) for record in among(records))
        return
    for first, data in blocks_of(split, _BLOCK_BYTES):
        if not read(first, data):
            continue
        lines, rows = data.split(b"\n"), list(aligned_cells((first, data), layout))
        for line, cells in rows:
            end = line - first + 1 + sum(cell.count("\n") for cell in cells)
            for record in read(line, b"\n".join(lines[line - first : end]) + b"\n"):
                yield _Place(split, record, line, dict(zip(layout.names, map(name_of, cells), strict=False)))


def _candidates(one: _Place, other: _Place) -> str:
    """Name what differs between two rows, apart from their values and the spelling of their times."""
    layout = other.split.layout
    assert layout is not None
    values = (
        [field for field in layout.fields if field.name == other.record.kind]
        if layout.wide
        else [layout.value]
    )
    measured = [field for field in layout.fields if field in values or is_one_of(field.name, QUANTITIES)]
    places = (*layout.time, layout.sequence, layout.t_gen, layout.payload, *(field.at for field in measured))
    taken = {layout.names[at] for at in places if at >= 0} | set(filter(_names_nothing, layout.names))
    columns = [
        name for name, cell in other.cells.items() if name not in taken and one.cells.get(name) != cell
    ]
    found = []
    if columns:
        device = [layout.names[at] for at in (layout.device, *layout.tags) if at >= 0]
        option = shlex.quote(f"device={'+'.join([*device, columns[0]])}")
        found.append(
            f"The rows differ in {', '.join(map(repr, columns))}. "
            f"If that identifies devices, use --columns {option}."
        )
    if one.split.path != other.split.path:
        common = os.path.commonpath([one.split.path, other.split.path])
        parts = [Path(place.split.path).relative_to(common).parts for place in (one, other)]
        what = "folders" if min(map(len, parts)) > 1 else "files"
        found.append(
            f"They come from the {what} {parts[0][0]!r} and {parts[1][0]!r}. "
            "If these hold different devices, run the job on each."
        )
    return " ".join(found)


def _names_nothing(heading: str) -> bool:
    """Whether a column counts rows or holds another measurement, and so differs between any two rows."""
    return bool(ROW_COUNTER.fullmatch(heading)) or is_one_of(heading_of(heading)[0], QUANTITIES)
