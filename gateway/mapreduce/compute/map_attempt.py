"""One attempt at a map task: open the split, map its records, and write the output.

`map_input` opens and checks the split. Bad records go to `left_out`, and the output to `map_output`.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, MutableSequence
from contextlib import suppress
from math import inf

from msgspec.structs import replace

from gateway.mapreduce.aggregates import Unsuitable
from gateway.mapreduce.columnar.grouping import aggregated, job_obstacle, states_of
from gateway.mapreduce.columnar.scan import BatchSpec
from gateway.mapreduce.columnar.stored import TakesPieces
from gateway.mapreduce.compute.check import Sample
from gateway.mapreduce.compute.input_size import budget_of, is_worth_columns
from gateway.mapreduce.compute.job_globals import JobGlobals
from gateway.mapreduce.compute.left_out import BadValue, LeftOut, TooManyBadRecords
from gateway.mapreduce.compute.map_input import FileInput, StoredInput, input_obstacle
from gateway.mapreduce.compute.map_output import MapOutput
from gateway.mapreduce.compute.profiling import profiling
from gateway.mapreduce.compute.requests import Mapped, MapRequest
from gateway.mapreduce.compute.scratch import NO_RECORD, Scratch
from gateway.mapreduce.data.counters import Counters
from gateway.mapreduce.data.errors import JobFailed, describe_error
from gateway.mapreduce.data.keys import BadKey
from gateway.mapreduce.data.records import AnyRecord
from gateway.mapreduce.model.grouping import Grouping
from gateway.mapreduce.model.job import Job
from gateway.mapreduce.model.operators import Collector

NOTICE_BYTES_MIN = 1 << 19
"""The slow path is not reported for a smaller input, on which it takes a fraction of a second."""
_TIME_S_MAX = 253_402_300_800
"""The end of the year 9999: a later window has no date."""


class MapAttempt:
    """One attempt at a map task. The index of the current record is kept in `progress`."""

    def __init__(
        self, request: MapRequest, job: Job, scratch: Scratch, progress: MutableSequence[int]
    ) -> None:
        self._request = request
        self._job = job
        self._operator = job.does
        self._globals = JobGlobals(request.job)
        self._scratch = scratch
        self._progress = progress
        self._budget_bytes = budget_of(request, job)
        self._tries_all = False

    def run(self) -> Mapped:
        """Raises JobFailed."""
        try:
            self._open()
            return self._write(self._map())
        except BadValue:  # it may have corrupted a state, so start again and try each record first
            self._tries_all = True
            self._open()
            return self._write(self._map())

    def _open(self) -> None:
        """Begin at the first record, without any output."""
        request, job, scratch = self._request, self._job, self._scratch
        self._left_out = LeftOut(request, job, self._progress, tries_all=self._tries_all)
        self._input: FileInput | StoredInput
        if isinstance(request.given, str):
            self._input = StoredInput(request, request.given, job, scratch)
        else:
            self._input = FileInput(request, request.given, job, scratch, self._left_out.on_skipped)
        self._output = MapOutput(job, scratch, request.output)
        self._counters = Counters()
        self._slow = Counter[str]()
        """Records that were read one by one, by reason."""
        self._records = 0
        self._exported = 0
        """Further records, which went to an export in whole batches."""
        self._watermark_s = -inf

    def _map(self) -> Collector:
        """Map the split, by columns where possible. The collector holds what has not been spilled.

        If the columnar path fails, the row path starts again. It needs less memory, and names records.
        """
        request, operator = self._request, self._operator
        if isinstance(operator, TakesPieces) and isinstance(self._input, StoredInput):
            return self._export(operator, self._input)
        if self._input.needs_single_records or not isinstance(operator, Grouping):
            return self._by_records()
        reason = job_obstacle(operator) or input_obstacle(request.given)
        retries_bad_records = bool(request.suspects or request.skip)
        if not reason and not retries_bad_records and is_worth_columns(request.given, self._scratch):
            try:
                return self._by_columns(operator)
            except MemoryError:
                reason = f"memory_mb = {self._job.memory_mb} is too little for whole columns"
            except (Unsuitable, BadKey, OverflowError, TooManyBadRecords):
                reason = "a key or value is invalid"
            self._open()
        collector = self._by_records()
        self._slow[reason] = self._records + self._left_out.unread
        return collector

    def _write(self, collector: Collector) -> Mapped:
        """Finish the output, unless bad records make the attempt fail."""
        self._input.check_end()
        for record in self._input.gap_records():
            with suppress(TypeError, ValueError, KeyError):  # the job's key may need a value
                collector.take(record)
        left_out = self._left_out
        records = (left_out.records_at_limit or self._records) + self._exported
        failure = left_out.failure(records)
        if failure:
            return failure
        self._progress[0] = NO_RECORD
        sizes = self._output.finish(collector.drain())
        is_large = isinstance(self._input, FileInput) and self._input.size_bytes >= NOTICE_BYTES_MIN
        facts = replace(
            self._input.facts(),
            misuses=self._counters.misuses | self._globals.misuses(),
            rows_without_time=left_out.rows_without_time.count,
            bad_rows=left_out.bad_rows.count,
            slow_reads={reason: count for reason, count in self._slow.items() if reason and is_large},
        )
        return Mapped(
            self._request.output,
            sizes=sizes,
            records=records + left_out.unread,
            watermark_s=self._watermark_s,
            counters=self._counters.totals,
            bad=left_out.examples,
            bad_count=left_out.count,
            facts=facts.or_none(),
        )

    def _by_records(self) -> Collector:
        sample = Sample(self._operator)
        operator = sample.operator if self._request.checks else self._operator
        collector = self._input.units.collector(operator.collector())
        with (
            suppress(TooManyBadRecords),
            self._counters,
            profiling(self._request, self._job, self._scratch) as profiler,
            self._input.records(profiler) as records,
        ):
            self._take_all(records, collector)
        self._progress[0] = NO_RECORD  # a later crash is not caused by a record
        problem = sample.violation(self._request.job.file)
        if problem:
            raise JobFailed(f"job {self._request.job.name}: {problem}")
        return collector

    def _export(self, export: TakesPieces, stored: StoredInput) -> Collector:
        def other_records() -> Iterator[AnyRecord]:
            """Map each batch directly, and yield the records that no batch holds."""
            wanted = BatchSpec(self._job.source, export.fields)
            for piece, records in stored.stored_pieces(wanted, uses_value=True, holds_events=False):
                if len(piece.batch):
                    self._exported += len(piece.batch)
                    self._output.spill(export.pairs_of(piece))
                yield from records

        collector = stored.units.collector(self._operator.collector())
        with suppress(TooManyBadRecords), self._counters:
            self._take_all(other_records(), collector)
        return collector

    def _by_columns(self, grouping: Grouping) -> Collector:
        collector = grouping.collector()
        with (
            self._input.column_memory() as database,
            self._counters,
            profiling(self._request, self._job, self._scratch) as profiler,
        ):
            for piece in self._input.pieces(database, grouping, profiler):
                for summary in piece.summaries:
                    self._records += int(summary.figures["readings"].sum())
                    self._watermark_s = float(summary.figures["last_s"].max(initial=self._watermark_s))
                    for states in states_of(summary, grouping, self._budget_bytes):
                        self._output.spill(states)
                self._records += len(piece.batch)
                self._watermark_s = float(piece.batch.t_event.max(initial=self._watermark_s))
                self._check_time(self._watermark_s)
                for run in aggregated(piece.batch, grouping, self._budget_bytes):
                    self._output.spill(run)
                for record in piece.others:
                    self._slow[piece.reason] += 1
                    self._take_single(record, collector)
        self._check_time(self._watermark_s)
        return collector

    def _take_single(self, record: AnyRecord, collector: Collector) -> None:
        """Collect a record that does not fit in a batch, or leave it out if it is bad.

        The columnar path runs no user code, so a bad record needs no second attempt.
        """
        try:
            self._operator.collector().take(record)  # a trial that cannot corrupt the shared states
        except (ValueError, TypeError, OverflowError) as error:
            self._counters.discard()
            place = self._input.place_of(record)
            leave_out = (
                self._left_out.skip_row if isinstance(error, Unsuitable) else self._left_out.skip_record
            )
            leave_out(place, describe_error(error, self._request.job.file, "mapper", place))
            return
        collector.take(record)
        self._counters.keep()
        self._records += 1
        self._watermark_s = max(self._watermark_s, record.t_event)
        if collector.size_bytes > self._budget_bytes:
            self._output.spill(collector.drain())

    def _take_all(self, records: Iterable[AnyRecord], collector: Collector) -> None:
        # The loop runs for every record, so attributes are looked up before it.
        request = self._request
        counters = self._counters
        progress = self._progress
        budget_bytes = self._budget_bytes
        take = collector.take
        keep_counts = counters.keep
        pending_counts = counters.now
        left_out = self._left_out
        suspects = left_out.suspects
        is_retry = bool(request.skip or suspects)
        watermark_s = -inf
        index = -1
        for index, record in enumerate(records):
            progress[0] = index
            if is_retry and index in request.skip:
                left_out.on_crashed(index, self._input.place_of(record))
                continue
            try:
                if is_retry and index in suspects:
                    self._operator.collector().take(record)  # a trial that cannot corrupt the shared states
                    # A function repeats its counts below. `record.value` is cached, and would not.
                    if not left_out.skips_bad_values:
                        counters.discard()
                take(record)
            except Exception as error:
                counters.discard()
                left_out.on_error(index, self._input.place_of(record), error)
                continue
            if pending_counts:
                keep_counts()
            t_event = record.t_event
            if t_event > watermark_s:
                watermark_s = t_event
                if t_event >= _TIME_S_MAX:
                    self._check_time(t_event)
            if collector.size_bytes > budget_bytes and not left_out.failing:
                progress[0] = NO_RECORD
                self._output.spill(collector.drain())
                progress[0] = index
        self._records = index + 1
        self._watermark_s = watermark_s

    def _check_time(self, t_event: float) -> None:
        if self._job.window_s and t_event >= _TIME_S_MAX:
            raise JobFailed(
                f"job {self._request.job.name}: t_event {t_event:.0f} is after the year 9999; "
                "times must be Unix seconds, not milliseconds"
            )
