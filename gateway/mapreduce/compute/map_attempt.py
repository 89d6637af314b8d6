"""One attempt at a map task: reading a split, spilling, and leaving out bad records.

One bad record should not fail a job over millions. But a record that raises may already have changed some of
its key's aggregates, and its failure may be a passing one. So an attempt with new failures is discarded, and
reports the records that failed. The next attempt gets them as `suspects`. It tries each on an empty collector
first, and leaves it out if it fails again. A record that kills the process cannot be reported; the progress
file names it. After the second death it is not tried again (`skip`).

Source: OSDI 2004, §4.6 (skipping bad records).
"""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Iterable, Iterator, MutableSequence
from contextlib import ExitStack, contextmanager, suppress
from itertools import islice
from math import inf

from gateway.mapreduce.compute.batches import columnar_layout, records_by_column
from gateway.mapreduce.compute.check import SAMPLE_RECORDS, find_violation
from gateway.mapreduce.compute.columns import BatchOperator, ColumnCollector, ColumnReader, block_bytes
from gateway.mapreduce.compute.files import OnSkipped
from gateway.mapreduce.compute.fingerprints import Fingerprints
from gateway.mapreduce.compute.job_globals import JobGlobals
from gateway.mapreduce.compute.mixed_series import MixedSeries
from gateway.mapreduce.compute.requests import SAMPLES_MAX, BadRecord, Mapped, MapRequest
from gateway.mapreduce.compute.scratch import NO_RECORD, Scratch
from gateway.mapreduce.compute.tokenizer import NotVectorizable
from gateway.mapreduce.model import keys
from gateway.mapreduce.model.counters import SLOW, Counters
from gateway.mapreduce.model.errors import JobFailed, describe_error
from gateway.mapreduce.model.inputs import FOLLOWING, FileSplit, Selection, records_of
from gateway.mapreduce.model.job import Job
from gateway.mapreduce.model.operators import Collector, Grouping, Operator, UserCodeError, combined
from gateway.mapreduce.model.query import VALUE
from gateway.mapreduce.model.records import AnyRecord
from gateway.mapreduce.model.sorted_runs import FAN_IN_MAX, Pair, merged, read_run, write_run

NOTICE_BYTES_MIN = 1 << 19
"""The slow path is not reported for a smaller file, on which it takes a fraction of a second."""
_TIME_S_MAX = 253_402_300_800
"""The end of the year 9999: a later window has no date."""


class _TooManyBadRecords(Exception):
    """The task exceeded the job's `bad_records_max`."""


def merged_runs(scratch: Scratch, names: Iterable[str], temporary: str, operator: Operator) -> Iterator[Pair]:
    """Merge runs with at most `FAN_IN_MAX` open at once. `temporary` prefixes the intermediate files."""
    left = list(names)
    number = 0
    while len(left) > FAN_IN_MAX:
        now, left = left[:FAN_IN_MAX], left[FAN_IN_MAX:]
        name = f"{temporary}{number}"
        number += 1
        with ExitStack() as opened, scratch.writing(name) as file:
            pairs = merged([read_run(opened.enter_context(scratch.reading(each))) for each in now])
            write_run(file, combined(operator, pairs) if operator.combines else pairs)
        left.append(name)
    with ExitStack() as opened:
        yield from merged([read_run(opened.enter_context(scratch.reading(each))) for each in left])
    scratch.remove(temporary)


class MapAttempt:
    """One attempt at a map task."""

    def __init__(self, order: MapRequest, job: Job, scratch: Scratch, progress: MutableSequence[int]) -> None:
        self._order = order
        self._job = job
        self._operator = job.does
        self._globals = JobGlobals(order.job)
        self._scratch = scratch
        self._progress = progress
        self._budget_bytes = budget_of(order, job)
        self._spills: list[tuple[str, ...]] = []
        self._records = 0
        self._watermark_s = -inf
        self._bad: list[BadRecord] = []
        """Records that are left out."""
        self._failing: list[BadRecord] = []
        """Records that failed for the first time."""

    def run(self) -> Mapped:
        given = self._order.given
        if isinstance(given, FileSplit) and not os.access(given.path, os.R_OK):
            raise JobFailed(f"{given.path}: a worker cannot read this file; it must exist on every worker")
        if self._order.checks and (problem := self._checked()):
            raise JobFailed(f"job {self._order.job.name}: {problem}")
        operator: object = self._operator
        if not isinstance(given, FileSplit) or not isinstance(operator, Grouping | BatchOperator):
            return self._by_records()
        try:
            if isinstance(operator, Grouping):
                mapped, slow = self._by_columns(given, operator)
            else:
                mapped, slow = self._by_batches(given, operator)
        except (NotVectorizable, _TooManyBadRecords) as error:
            self._bad, self._spills = [], []
            mapped = self._by_records()
            slow = {str(error): mapped.records}
        if os.path.getsize(given.path) >= NOTICE_BYTES_MIN:
            mapped.counters.update({SLOW + reason: records for reason, records in slow.items()})
        return mapped

    def _by_records(self) -> Mapped:
        counters = Counters()
        collector, mixed = self._operator.collector(), MixedSeries(self._job)
        with (
            suppress(_TooManyBadRecords),
            counters,
            fingerprinting(self._order, self._job, self._scratch) as prints,
            self._opened(self._on_skipped, prints) as records,
        ):
            given = self._order.given
            is_stored = not isinstance(given, FileSplit) or (given.layout and given.layout.native)
            self._take_all(mixed.watched(records) if is_stored else records, collector, counters)
        if isinstance(given := self._order.given, str):
            with suppress(FileNotFoundError), Counters(), self._scratch.reading(given + FOLLOWING) as file:
                mixed.end_piece(records_of(file, self._job.source))
        self._records += sum(bad.index < 0 for bad in self._bad)
        failed = len(self._failing) + len(self._bad)
        if failed > self._job.bad_records_max:
            worst = (self._failing or self._bad)[0]
            share = "all" if failed == self._records else f"{failed} of the first {self._records}"
            return Mapped(
                self._order.output,
                failure=f"job {self._order.job.name}: {worst.error} ({share} records fail)",
                fatal=True,
                records=self._records,
                bad=tuple(self._failing[:SAMPLES_MAX]),
                bad_count=failed,
            )
        if self._failing:
            return Mapped(
                self._order.output,
                failure=self._failing[0].error,
                bad=tuple(self._failing),
                bad_count=failed,
                records=self._records,
            )
        self._progress[0] = NO_RECORD
        return Mapped(
            self._order.output,
            self._finish(collector.drain()),
            self._records,
            self._watermark_s,
            counters.totals | mixed.warnings() | self._globals.warnings(),
            tuple(self._bad[:SAMPLES_MAX]),
            len(self._bad),
        )

    def _by_columns(self, split: FileSplit, grouping: Grouping) -> tuple[Mapped, dict[str, int]]:
        """Also returns `ColumnCollector.slow`. No user code runs, so a bad record needs no second try."""

        def on_bad(record: AnyRecord, error: Exception) -> None:
            self._leave_out(str(record), describe_error(error, self._order.job.file, "mapper", str(record)))

        collector = ColumnCollector(grouping, self._job.source, self._budget_bytes)
        with fingerprinting(self._order, self._job, self._scratch) as prints:
            for pairs in collector.read(split, self._on_skipped, on_bad, prints):
                self._spill(pairs)
        self._check_time(collector.watermark_s)
        sizes, bad = self._finish(collector.drain()), self._bad
        records, samples = collector.records + len(bad), tuple(bad[:SAMPLES_MAX])
        mapped = Mapped(self._order.output, sizes, records, collector.watermark_s, {}, samples, len(bad))
        return mapped, collector.slow

    def _by_batches(self, split: FileSplit, operator: BatchOperator) -> tuple[Mapped, dict[str, int]]:
        """Like `_by_columns`, for an operator that does not aggregate."""
        getters, singles = operator.getters(columnar_layout(split)), self._operator.collector()
        pairs: list[Pair] = []
        pairs_bytes, records, slow = 0, 0, Counter[str]()
        with fingerprinting(self._order, self._job, self._scratch) as prints:
            reader = ColumnReader(self._job.source, getters, (VALUE,), self._budget_bytes, prints)
            for batches, others, reason in reader.read(split, self._on_skipped):
                for record in others:
                    try:
                        singles.take(record)
                    except (ValueError, TypeError, OverflowError) as error:
                        raise NotVectorizable("a value is invalid") from error
                    slow[reason] += 1
                for batch in batches:
                    records += batch.rows
                    pairs += (made := operator.pairs_of(batch))
                    pairs_bytes += sum(len(value) for _, value in made)
                if pairs_bytes + singles.size_bytes > self._budget_bytes:
                    self._spill(iter(sorted([*pairs, *singles.drain()])))
                    pairs, pairs_bytes = [], 0
        sizes, bad = self._finish(iter(sorted([*pairs, *singles.drain()]))), self._bad
        records += slow.total() + len(bad)
        del slow[""]
        return Mapped(
            self._order.output, sizes, records, bad=tuple(bad[:SAMPLES_MAX]), bad_count=len(bad)
        ), slow

    def _take_all(self, records: Iterator[AnyRecord], collector: Collector, counters: Counters) -> None:
        order, progress, budget_bytes = self._order, self._progress, self._budget_bytes
        take, keep, counted = collector.take, counters.keep, counters.now
        special = order.skip | order.suspects
        watermark_s = -inf
        index = -1
        for index, record in enumerate(records):
            progress[0] = index
            if special and index in order.skip:
                why = f"it crashed or exceeded deadline_s = {self._job.deadline_s:g}"
                self._bad.append(
                    BadRecord(index, str(record), f"the process died twice at the record {record}: {why}")
                )
                continue
            try:
                if special and index in order.suspects:
                    self._operator.collector().take(record)  # a trial that cannot corrupt the shared states
                    counters.discard()
                take(record)
            except Exception as error:
                counters.discard()
                self._on_bad(index, record, error)
                continue
            if counted:
                keep()
            t_event = record.t_event
            if t_event > watermark_s:
                watermark_s = t_event
                if t_event >= _TIME_S_MAX:
                    self._check_time(t_event)
            if collector.size_bytes > budget_bytes and not self._failing:
                progress[0] = NO_RECORD
                self._spill(collector.drain())
        self._records = index + 1
        self._watermark_s = watermark_s

    def _check_time(self, t_event: float) -> None:
        if self._job.window_s and t_event >= _TIME_S_MAX:
            raise JobFailed(
                f"job {self._order.job.name}: t_event {t_event:.0f} is after the year 9999; "
                "times must be Unix seconds, not milliseconds"
            )

    def _on_skipped(self, where: str, why: str) -> None:
        self._leave_out(where, f"{where}: {why}")

    def _leave_out(self, record: str, error: str) -> None:
        self._bad.append(BadRecord(-1, record, error))
        if len(self._bad) > self._job.bad_records_max:
            self._records = self._progress[0] + 1
            raise _TooManyBadRecords

    def _on_bad(self, index: int, record: AnyRecord, error: Exception) -> None:
        source = self._order.job
        cause = error.__cause__ if isinstance(error, UserCodeError) and error.__cause__ else error
        bad = BadRecord(index, str(record), describe_error(cause, source.file, "mapper", str(record)))
        if index in self._order.suspects:
            self._bad.append(bad)
        else:
            self._failing.append(bad)
        if len(self._failing) + len(self._bad) > self._job.bad_records_max:
            self._records = index + 1
            raise _TooManyBadRecords

    @contextmanager
    def _opened(
        self, left_out: OnSkipped = lambda where, why: None, prints: Fingerprints | None = None
    ) -> Iterator[Iterator[AnyRecord]]:
        given, selection = self._order.given, self._job.source
        if isinstance(given, FileSplit):
            size_bytes = block_bytes(self._budget_bytes) // 4
            records = records_by_column(given, Selection() if prints else selection, left_out, size_bytes)
            yield prints.selected(records) if prints else records
        else:
            with self._scratch.reading(given) as file:
                yield records_of(file, selection)

    def _checked(self) -> str:
        """Check the job on a sample. Progress is recorded, since a record may kill the process here too."""
        order, progress = self._order, self._progress

        def harmless(records: Iterator[AnyRecord]) -> Iterator[AnyRecord]:
            for index, record in enumerate(islice(records, SAMPLE_RECORDS)):
                progress[0] = index
                if index not in order.suspects and index not in order.skip:
                    yield record
            progress[0] = NO_RECORD  # a later crash is not caused by a record

        with self._opened() as records:
            return find_violation(self._job, harmless(records), order.job.file)

    def _spill(self, pairs: Iterator[Pair]) -> None:
        prefix = f"{self._order.output}.s{len(self._spills)}"
        self._spills.append(self._write(pairs, prefix)[0])

    def _finish(self, pairs: Iterator[Pair]) -> tuple[int, ...]:
        """Write the final run of each partition and return the sizes."""
        output = self._order.output
        if not self._spills:
            return self._write(pairs, output)[1]
        self._spill(pairs)
        sizes = []
        for part in range(self._job.reduces):
            runs = [names[part] for names in self._spills]
            pairs = merged_runs(self._scratch, runs, f"{output}.m", self._operator)
            if self._operator.combines:
                pairs = combined(self._operator, pairs)
            with self._scratch.writing(f"{output}.{part}") as file:
                sizes.append(write_run(file, pairs))
        self._scratch.remove(f"{output}.s")
        return tuple(sizes)

    def _write(self, pairs: Iterator[Pair], prefix: str) -> tuple[tuple[str, ...], tuple[int, ...]]:
        """Write sorted pairs to one run per partition. Returns the names and sizes of the runs."""
        job = self._job
        names = tuple(f"{prefix}.{part}" for part in range(job.reduces))
        waiting: list[list[Pair]] = [[] for _ in names]
        sizes = [0] * job.reduces
        with ExitStack() as opened:
            files = [opened.enter_context(self._scratch.writing(name)) for name in names]
            for pair in pairs:
                part = job.part_of(None, pair[0]) if job.partition is None else _part_of(job, pair[0])
                batch = waiting[part]
                batch.append(pair)
                if len(batch) >= 1024:
                    sizes[part] += write_run(files[part], batch)
                    batch.clear()
            for part, batch in enumerate(waiting):
                sizes[part] += write_run(files[part], batch)
        return names, tuple(sizes)


@contextmanager
def fingerprinting(order: MapRequest, job: Job, scratch: Scratch) -> Iterator[Fingerprints | None]:
    if not (order.fingerprints and isinstance(order.given, FileSplit) and order.given.layout):
        yield None
        return
    with scratch.writing(f"{order.output}.prints") as file:
        prints = Fingerprints(job, order.given.layout, file)
        yield prints
        tally = prints.finish()
    with scratch.writing(f"{order.output}.tally") as file:
        file.write(tally)


def budget_of(order: MapRequest, job: Job) -> int:
    return min(order.budget_bytes, (job.memory_mb << 20) // 6)


def _part_of(job: Job, packed: bytes) -> int:
    key = keys.unpack(packed)
    try:
        return job.part_of(key, packed)
    except Exception as error:
        raise UserCodeError("partition", f"key {key!r}") from error
