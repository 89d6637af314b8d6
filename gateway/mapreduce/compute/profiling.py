"""Profiles the readings of one map task over tables, whether they come as batches or as records.

A task cannot know which series overlap with another split. So it also writes each reading to a file as a
`POINT`, unsorted. `findings` later compares the points of the series that may have duplicates. A `Summary`
has no single readings, so each of its groups is written as a `SPAN`.

A *profile* has statistics for each series, which is one device and kind
(`gateway.tables.checking.profile`). An *era* is a range of years (`findings.ERAS_S`).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from itertools import pairwise
from math import isfinite
from typing import Any, BinaryIO

import msgspec
import numpy as np

from gateway.mapreduce.aggregates import takes_numbers
from gateway.mapreduce.columnar.batch import Batch, Doubles, Integers, Mask, Texts, Values, is_held
from gateway.mapreduce.columnar.cells import combinations
from gateway.mapreduce.columnar.summary import Summary
from gateway.mapreduce.compute.findings import ERAS_S, POINT, SPAN, SplitProfile, Tally
from gateway.mapreduce.compute.requests import MapRequest
from gateway.mapreduce.compute.scratch import Scratch
from gateway.mapreduce.data.records import Record
from gateway.mapreduce.inputs.splits import FileSplit
from gateway.mapreduce.model.grouping import Field, Grouping
from gateway.mapreduce.model.job import Job
from gateway.mapreduce.model.query import SEQUENCE, VALUE
from gateway.tables.checking.profile import Coded, Hashes, Profile, hashed, text_hashes
from gateway.tables.layout import Layout

RECORDS_MAX = 4096
"""Records are profiled in batches of this size."""
_BUFFERED_PAYLOAD_BYTES_MAX = 1024
"""A record with a larger payload is profiled at once, so that it does not stay in memory."""
_UNUSUAL = "\0"
"""Starts the text that stands for a value which a batch cannot hold, such as a list."""


@contextmanager
def profiling(order: MapRequest, job: Job, scratch: Scratch) -> Iterator[Profiler | None]:
    """Write `<output>.points`, `.groups` and `.profile`, if the order asks for them and reads a table."""
    if not (order.fingerprints and isinstance(order.given, FileSplit) and order.given.layout):
        yield None
        return
    with (
        scratch.writing(f"{order.output}.points") as points,
        scratch.writing(f"{order.output}.groups") as spans,
    ):
        profiler = Profiler(job, order.given, points, spans)
        yield profiler
        profile = profiler.finish()
    with scratch.writing(f"{order.output}.profile") as file:
        file.write(msgspec.msgpack.encode(profile))


class Profiler:
    """Profiles one split. Its batches must have the `fields`."""

    def __init__(self, job: Job, split: FileSplit, points: BinaryIO, spans: BinaryIO) -> None:
        grouping = job.operator if isinstance(job.operator, Grouping) else Grouping((), ())
        operands = [column.value for column in grouping.columns]
        self._key_fields = [part.name for part in grouping.key_parts if isinstance(part, Field)]
        self._value_fields = [operand.name for operand in operands if isinstance(operand, Field)]
        self.fields = tuple(dict.fromkeys(self._key_fields + self._value_fields))
        self._takes_value = VALUE in operands
        self._counts_sequence = SEQUENCE in operands
        numeric = [column.value for column in grouping.columns if takes_numbers(column.aggregate)]
        self._skips_texts = VALUE in numeric
        self._takes = job.source.takes()
        self._points = points
        self._spans = spans
        self._names = [file.name for file in split.files]
        self._layouts = layouts = [file.layout for file in split.files if file.layout]
        # These have one flag for each file.
        self._has_events = np.array([layout.shape == "events" for layout in layouts])
        self._has_values = ~self._has_events & [layout.kind_name != "row" for layout in layouts]
        self._has_numbers = np.array([not (layout.value and layout.value.text) for layout in layouts])
        self._numbered = np.array([self._compares_sequences(layout) for layout in layouts])
        self._has_no_times = np.array([layout.has_no_times for layout in layouts], bool)
        self._profile = Profile()
        self._tally = Tally()
        self._records: list[Record] = []
        self._files: list[int] = []
        self._era_files: dict[int, int] = {}

    def selected(self, records: Iterable[Any], file: int = 0) -> Iterator[Record]:
        """Yield the records that the job selects, and add them. `file` is an index in `split.files`."""
        takes = self._takes
        pending_records = self._records
        pending_files = self._files
        for record in records:
            if not takes(record):
                if not self._layouts[file].wide:
                    self._tally.unselected += 1
                continue
            pending_records.append(record)
            pending_files.append(file)
            if len(pending_records) >= RECORDS_MAX or len(record.payload) > _BUFFERED_PAYLOAD_BYTES_MAX:
                self._flush()
            yield record

    def add(self, batch: Batch, unselected: int = 0) -> None:
        """Add selected readings."""
        self._tally.unselected += unselected
        if not len(batch):
            return
        self._count(batch)
        points = np.empty(len(batch), POINT)
        points["series"] = self._profile.add(series_of(batch), batch.t_event, batch.value.numbers)
        points["instant"], points["content"], compared = self.identify(batch)
        points["file"] = batch.file
        compared_points = points if compared.all() else points.compress(compared)
        self._points.write(compared_points.data)

    def add_summary(self, summary: Summary) -> None:
        """Add selected readings that have stayed in DuckDB."""
        figures = summary.figures
        self._count_origins(summary.file, figures["first_s"], figures["readings"])
        self._tally.zeros += int(figures["zeros"].sum())
        empty_counts = figures["readings"] - figures["numbers"]
        should_have_values = self._has_values[summary.file]
        self._tally.empty += int(empty_counts[should_have_values].sum())
        spans = np.empty(len(summary.file), SPAN)
        spans["series"] = self._profile.add_groups(series_of(summary), figures)
        spans["first_s"], spans["last_s"] = figures["first_s"], figures["last_s"]
        self._spans.write(spans.data)

    def identify(self, batch: Batch) -> tuple[Hashes, Hashes, Mask]:
        """Return each reading's instant and content as hashes, and a mask of the readings to compare.

        The instant consists of the time and the fields of the job's key. It includes the sequence number if
        the readings were exported from the store, or if the job counts sequence numbers.
        """
        time_bits = (batch.t_event + 0.0).view(np.uint64)  # adding 0.0 turns -0.0 into 0.0
        key_bits = [bits_of(batch.fields[name]) for name in self._key_fields]
        instants = hashed([time_bits, *key_bits])
        if self._numbered.any():
            numbered = hashed([instants, batch.sequence.astype(np.uint64)])
            instants = np.where(self._numbered[batch.file], numbered, instants)
        values = [batch.value, *(batch.fields[name] for name in self._value_fields)]
        has_value = np.any([column.present() for column in values], axis=0)
        compared = ~self._has_events.take(batch.file) & has_value
        compared &= ~self._has_no_times.take(batch.file)  # such rows do not share an instant
        if self._skips_texts:
            compared &= batch.value.texts.codes < 0  # a skipped bad record cannot cause a conflict
        return instants, hashed(map(bits_of, values)), compared

    def finish(self) -> SplitProfile:
        self._flush()
        self._tally.era_files = {era: self._names[file] for era, file in self._era_files.items()}
        return SplitProfile(list(self._profile.rows), self._profile.table.tobytes(), self._tally)

    def _compares_sequences(self, layout: Layout) -> bool:
        if layout.has_payloads:
            return True
        return self._counts_sequence and layout.sequence >= 0

    def _count(self, batch: Batch) -> None:
        tally, value = self._tally, batch.value
        lacks_time = self._has_no_times.take(batch.file)
        tally.missing_times += int(np.count_nonzero(lacks_time))
        self._count_origins(batch.file, np.where(lacks_time, np.nan, batch.t_event))  # NaN is in no era
        tally.zeros += int(np.count_nonzero(value.numbers == 0))
        needed = [value]
        if not self._takes_value:
            needed += [batch.fields[name] for name in self._value_fields]
        # Count the rows that have none of the needed values, in files that should have values.
        has_value = np.any([column.present() for column in needed], axis=0)
        files_of_empty_rows = batch.file[~has_value]
        tally.empty += int(self._has_values[files_of_empty_rows].sum())
        if value.texts.values and not self._skips_texts:
            is_text = value.texts.test(lambda text: not text.startswith(_UNUSUAL))
            tally.texts += int(self._has_numbers[batch.file[is_text]].sum())

    def _count_origins(self, files: Integers, times_s: Doubles, readings: Integers | None = None) -> None:
        """Count readings by era, and record their files. For groups, `readings` has the size of each."""
        tally = self._tally
        tally.files.update(self._names[n] for n in np.flatnonzero(np.bincount(files)))
        for era, (start_s, end_s) in enumerate(pairwise(ERAS_S)):
            is_in_era = (start_s <= times_s) & (times_s < end_s)
            if not is_in_era.any():
                continue
            if readings is None:
                tally.eras[era] += int(np.count_nonzero(is_in_era))
            else:
                tally.eras[era] += int(readings[is_in_era].sum())
            first_file = int(files[is_in_era].min())
            self._era_files[era] = min(first_file, self._era_files.get(era, first_file))

    def _flush(self) -> None:
        if self._records:
            self.add(batch_of(self._records, self.fields, self._files))
            self._records.clear()
            self._files.clear()


def batch_of(records: Sequence[Record], fields: Sequence[str] = (), files: Sequence[int] | int = 0) -> Batch:
    """The columns of records that a profile needs."""
    times_s = np.array([record.t_event for record in records], np.float64)
    sequences = np.array([record.sequence % (1 << 64) for record in records], np.uint64).view(np.int64)
    return Batch(
        device=Texts.of([record.device for record in records]),
        kind=Texts.of([record.kind for record in records]),
        t_event=times_s,
        t_gen=times_s,
        sequence=sequences,
        value=_column([record.value for record in records]),
        fields={name: _column([record.fields.get(name) for record in records]) for name in fields},
        file=np.broadcast_to(files, len(records)),
        line=sequences,
    )


def series_of(batch: Batch | Summary) -> Coded:
    """The device and kind of each reading."""
    return Coded(*combinations([batch.device, batch.kind]))


def bits_of(column: Values) -> Hashes:
    """The bits of each number, or the hash of each text. So 1 equals 1.0, and -0.0 equals 0."""
    bits = (column.numbers + 0.0).view(np.uint64)
    has_no_number = np.isnan(column.numbers)
    hashes_by_code = text_hashes([*column.texts.values, _UNUSUAL])  # the last is for rows without text
    bits[has_no_number] = hashes_by_code[column.texts.codes[has_no_number]]
    return bits


def _column(cells: list[Any]) -> Values:
    # The sum is a fast test: if it is finite, so is every float.
    if set(map(type, cells)) != {float} or not isfinite(sum(cells)):
        cells = [cell if is_held(cell) else f"{_UNUSUAL}{cell!r}" for cell in cells]
    return Values.of(cells)
