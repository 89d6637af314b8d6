"""One attempt at a map task: reading a split by columns or by rows. `left_out` has its bad records."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, MutableSequence, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from itertools import chain
from math import inf
from typing import Any, cast

import msgspec
from msgspec.structs import replace

from gateway.mapreduce.aggregates import Sum, Unsuitable
from gateway.mapreduce.columnar.batch import Batch
from gateway.mapreduce.columnar.grouping import (
    aggregated,
    job_obstacle,
    states_of,
    takes_summaries,
    wanted_by,
)
from gateway.mapreduce.columnar.operands import without_fields
from gateway.mapreduce.columnar.scan import Wanted, obstacle, scan
from gateway.mapreduce.columnar.stored import StoredPiece, TakesPieces, scan_stored
from gateway.mapreduce.columnar.summary import Summarizer, Summary
from gateway.mapreduce.compute.check import Sample
from gateway.mapreduce.compute.dated_runs import gap_records
from gateway.mapreduce.compute.files import OnSkipped, place_of, records_of_file
from gateway.mapreduce.compute.format_watch import with_format_facts
from gateway.mapreduce.compute.input_size import budget_of, database_mb, is_worth_columns
from gateway.mapreduce.compute.job_globals import JobGlobals
from gateway.mapreduce.compute.left_out import BadValue, LeftOut, TooManyBadRecords
from gateway.mapreduce.compute.map_output import MapOutput
from gateway.mapreduce.compute.profiling import Profiler, profiling
from gateway.mapreduce.compute.requests import Mapped, MapRequest
from gateway.mapreduce.compute.scratch import NO_RECORD, Scratch
from gateway.mapreduce.compute.stored_series import StoredSeries
from gateway.mapreduce.compute.unit_watch import UnitWatch
from gateway.mapreduce.compute.user_calls import watched_collector
from gateway.mapreduce.data.counters import Counters
from gateway.mapreduce.data.errors import JobFailed, describe_error
from gateway.mapreduce.data.keys import BadKey
from gateway.mapreduce.data.records import AnyRecord, Record
from gateway.mapreduce.facts import Facts
from gateway.mapreduce.inputs.payload_units import Converter, unit_in_name
from gateway.mapreduce.inputs.same_instant import distinct
from gateway.mapreduce.inputs.splits import FOLLOWING, TABLES, FileSplit, Selection
from gateway.mapreduce.inputs.stored.imported_columns import RowView
from gateway.mapreduce.inputs.stored.lookups import Lookups
from gateway.mapreduce.inputs.stored.stored_view import StoredView
from gateway.mapreduce.loading.usage import find_usage, wanted_of
from gateway.mapreduce.model.getters import DeclaresUsage
from gateway.mapreduce.model.grouping import Grouping
from gateway.mapreduce.model.job import SAME_INSTANT_PARAMETER, Job, target_units
from gateway.mapreduce.model.operators import Collector
from gateway.mapreduce.model.outputs import outputs_of
from gateway.mapreduce.model.query import TIMED, VALUE, event, reading
from gateway.storage.import_records.tables import REMAINDER_KIND, ImportedTable
from gateway.tables.database import connect, has_duckdb
from underlay.kernel.system import extra_memory

NOTICE_BYTES_MIN = 1 << 19
"""The slow path is not reported for a smaller input, on which it takes a fraction of a second."""
_TIME_S_MAX = 253_402_300_800
"""The end of the year 9999: a later window has no date."""


class MapAttempt:
    """One attempt at a map task."""

    def __init__(
        self,
        order: MapRequest,
        job: Job,
        scratch: Scratch,
        progress: MutableSequence[int],
        *,
        tries_all: bool = False,
    ) -> None:
        self._order = order
        self._job = job
        self._operator = job.does
        usage = find_usage(job.does, order.job.text)
        self._may_read_fields = usage.may_read_fields
        self._globals = JobGlobals(order.job)
        self._convert = Converter((*target_units(order.job), *order.units))
        self._wanted = wanted = wanted_of(order.job, job)
        self._lookups = Lookups(wanted, logged=usage.logged)
        self._view = StoredView(
            wanted,
            self._convert,
            counts_rows=job.counts_rows and not job.needs_sequence,
            groups_by_heading=job.groups_by_heading,
            remainders=isinstance(job.does, DeclaresUsage) and REMAINDER_KIND in job.does.usage.attributes,
            imported=job.imported,
        )
        self._rows: RowView | None = None
        if job.rebuilds_rows and isinstance(order.given, str):
            with scratch.reading(order.given + TABLES) as file:
                tables = msgspec.msgpack.decode(file.read(), type=list[ImportedTable])
            self._lookups = Lookups(wanted, [table.layout for table in tables], usage.logged)
            self._lookups.check_kinds(tables, job.imported)
            tables = [table for table in tables if table.devices]
            if tables or self._may_read_fields:
                self._rows = RowView(tables, wanted, self._view, self._lookups)
        counts_once = order.job.parameters.get(SAME_INSTANT_PARAMETER) == "once"
        self._drops_stored_copies = counts_once and isinstance(order.given, str)
        self._tries_all = tries_all
        self._scratch = scratch
        self._progress = progress
        self._budget_bytes = budget_of(order, job)
        self._start()

    def _start(self) -> None:
        self._output = MapOutput(self._job, self._scratch, self._order.output)
        self._series = StoredSeries(self._job)
        self._units = UnitWatch(self._order.job, self._job, self._order.units)
        self._slow = Counter[str]()
        """Records that were read one by one, by reason."""
        self._file: FileSplit | None = None
        """The file of the current record."""
        self._records = 0
        self._watermark_s = -inf
        self._left_out = LeftOut(self._order, self._job, self._progress, tries_all=self._tries_all)
        self._lines = 0

    def run(self) -> Mapped:
        try:
            return self._run()
        except BadValue:
            return MapAttempt(self._order, self._job, self._scratch, self._progress, tries_all=True)._run()

    def _run(self) -> Mapped:
        # `given` is either a split of files, or the name of a scratch file with stored readings.
        split = self._order.given
        files = split.files if isinstance(split, FileSplit) else ()
        files_bytes = sum(map(_file_bytes, files))
        if isinstance(self._operator, TakesPieces) and isinstance(split, str):
            return self._by_pieces(self._operator, split)
        needs_single_records = self._units.needs_single_records or self._drops_stored_copies or self._rows
        if needs_single_records or not isinstance(self._operator, Grouping):
            return self._by_records()
        mapped = self._aggregate(self._operator)
        if files_bytes >= NOTICE_BYTES_MIN:
            slow = Facts(slow_reads={reason: records for reason, records in self._slow.items() if reason})
            mapped = replace(mapped, facts=Facts.merged([mapped.facts, slow]).or_none())
        return mapped

    def _aggregate(self, grouping: Grouping) -> Mapped:
        """Aggregate the split, by columns where possible.

        If the columnar path fails, the row path starts again. It needs less memory, and names records.
        """
        order = self._order
        reason = job_obstacle(grouping) or input_obstacle(order.given)
        retries_bad_records = bool(order.suspects or order.skip)
        if not reason and not retries_bad_records and is_worth_columns(order.given, self._scratch):
            try:
                return self._by_columns(grouping)
            except MemoryError:
                reason = f"memory_mb = {self._job.memory_mb} is too little for whole columns"
            except (Unsuitable, BadKey, OverflowError, TooManyBadRecords):
                reason = "a key or value is invalid"
            self._start()
        mapped = self._by_records()
        self._slow[reason] = mapped.records
        return mapped

    def _by_records(self) -> Mapped:
        counters = Counters()
        sample = Sample(self._operator)
        operator = sample.operator if self._order.checks else self._operator
        if self._may_read_fields:
            collector = self._units.collector(watched_collector(operator, self._lookups))
        else:
            collector = self._units.collector(operator.collector())
        with (
            suppress(TooManyBadRecords),
            counters,
            profiling(self._order, self._job, self._scratch) as profiler,
            self._opened(self._left_out.on_skipped, profiler) as records,
        ):
            if _has_stored_readings(self._order.given):
                records = self._series.watched(records)
            self._take_all(records, collector, counters)
        self._progress[0] = NO_RECORD  # a later crash is not caused by a record
        problem = sample.violation(self._order.job.file)
        if problem:
            raise JobFailed(f"job {self._order.job.name}: {problem}")
        return self._outcome(collector, counters)

    def _by_pieces(self, operator: TakesPieces, name: str) -> Mapped:
        counters = Counters()
        collector = self._units.collector(self._operator.collector())
        batch_sizes = []

        def other_records() -> Iterator[AnyRecord]:
            """Map each batch directly, and yield the records that no batch holds."""
            wanted = Wanted(self._job.source, operator.fields)
            for piece, records in self._stored_pieces(name, wanted, uses_value=True, holds_events=False):
                if len(piece.batch):
                    batch_sizes.append(len(piece.batch))
                    self._output.spill(operator.pairs_of(piece))
                yield from records

        with suppress(TooManyBadRecords), counters:
            self._take_all(other_records(), collector, counters)
        return self._outcome(collector, counters, in_batches=sum(batch_sizes))

    def _stored_pieces(
        self, name: str, wanted: Wanted, *, uses_value: bool, holds_events: bool = True
    ) -> Iterator[tuple[StoredPiece, Iterable[AnyRecord]]]:
        """Yield each piece with its other records, and watch their series and units."""
        view = self._view
        with self._scratch.reading(name) as stored:
            for piece in scan_stored(stored, wanted, view, self._budget_bytes, holds_events=holds_events):
                if uses_value:
                    used_readings = piece.batch
                else:
                    used_readings = piece.batch.take(piece.batch.kind.test(view.operands))
                if len(used_readings) and piece.value_field:
                    self._series.add(used_readings, piece.value_field)
                    field, unit = piece.value_field
                    self._units.add(used_readings, unit or unit_in_name(field))
                yield piece, self._units.watched(self._series.watched(piece.others))

    def _by_columns(self, grouping: Grouping) -> Mapped:
        counters = Counters()
        collector = self._operator.collector()
        with (
            self._database() as database,
            counters,
            profiling(self._order, self._job, self._scratch) as profiler,
        ):
            for batch, others, reason in self._pieces(database, grouping, profiler):
                self._records += len(batch)
                self._watermark_s = float(batch.t_event.max(initial=self._watermark_s))
                self._check_time(self._watermark_s)
                for run in aggregated(batch, grouping, self._budget_bytes):
                    self._output.spill(run)
                for record in others:
                    self._slow[reason] += 1
                    self._take_single(record, collector, counters)
        self._check_time(self._watermark_s)
        return self._outcome(collector, counters)

    def _database(self) -> AbstractContextManager[Any]:
        """Open DuckDB to read files. Stored readings do not need it, so their columns may use its memory."""
        if isinstance(self._order.given, FileSplit):
            return connect(database_mb(self._job))
        return extra_memory(database_mb(self._job))

    def _pieces(
        self, database: Any, grouping: Grouping, profiler: Profiler | None
    ) -> Iterator[tuple[Batch, Iterable[AnyRecord], str]]:
        """Yield a batch of selected records, the records that do not fit in a batch, and the reason."""
        split = self._order.given
        wanted = wanted_by(grouping, self._job.source)
        if isinstance(split, str):
            getters = {*grouping.key_parts, *(column.value for column in grouping.columns)}
            uses_value = grouping.where or getters & {VALUE, TIMED, reading, event}
            for stored, records in self._stored_pieces(split, wanted, uses_value=bool(uses_value)):
                yield stored.batch, records, ""
            return
        takes = wanted.selection.takes()
        summarizer = None
        if takes_summaries(grouping):
            summarizer = Summarizer(database, wanted, grouping.windows)
        for piece in scan(
            database,
            [split],
            wanted,
            self._left_out.on_skipped,
            self._budget_bytes,
            summarizer,
            on_lines=self._on_lines,
        ):
            for summary in piece.summaries:
                self._take_summary(summary, grouping, profiler)
            unusual = self._noting_files(piece.others, split.files)
            if profiler:
                profiler.add(piece.batch, piece.unselected)
                others = (
                    selected for file, record in unusual for selected in profiler.selected([record], file)
                )
            else:
                others = (record for _, record in unusual if takes(record))
            has_fields = piece.layout.fields or piece.layout.named
            batch = piece.batch if has_fields else without_fields(piece.batch)
            yield batch, others, piece.reason

    def _noting_files(
        self, records: Iterable[tuple[int, Record]], files: Sequence[FileSplit]
    ) -> Iterator[tuple[int, Record]]:
        """Pass on records with their indexes in `files`, and keep the current file for messages."""
        for number, record in records:
            self._file = files[number]
            yield number, record

    def _take_summary(self, summary: Summary, grouping: Grouping, profiler: Profiler | None) -> None:
        self._records += int(summary.figures["readings"].sum())
        self._watermark_s = float(summary.figures["last_s"].max(initial=self._watermark_s))
        if profiler:
            profiler.add_summary(summary)
        for run in states_of(summary, grouping, self._budget_bytes):
            self._output.spill(run)

    def _take_single(self, record: AnyRecord, collector: Collector, counters: Counters) -> None:
        """Collect a record that does not fit in a batch, or leave it out if it is bad.

        The columnar path runs no user code, so a bad record needs no second attempt.
        """
        try:
            self._operator.collector().take(record)  # a trial that cannot corrupt the shared states
        except (ValueError, TypeError, OverflowError) as error:
            counters.discard()
            place = place_of(record, self._file)
            leave_out = (
                self._left_out.skip_row if isinstance(error, Unsuitable) else self._left_out.skip_record
            )
            leave_out(place, describe_error(error, self._order.job.file, "mapper", place))
            return
        collector.take(record)
        counters.keep()
        self._records += 1
        self._watermark_s = max(self._watermark_s, record.t_event)
        if collector.size_bytes > self._budget_bytes:
            self._output.spill(collector.drain())

    def _outcome(self, collector: Collector, counters: Counters, in_batches: int = 0) -> Mapped:
        self._lookups.check()
        split = self._order.given
        if isinstance(split, str):
            with suppress(FileNotFoundError), Counters(), self._scratch.reading(split + FOLLOWING) as file:
                following = list(self._view.records(file, self._job.source))
                self._series.end_piece(following)
        else:
            for record in filter(self._job.source.takes(), gap_records(split, self._wanted)):
                with suppress(TypeError, ValueError, KeyError):  # the job's key may need a value
                    collector.take(record)
        left_out = self._left_out
        records = (left_out.records_at_limit or self._records) + in_batches
        failure = left_out.failure(records)
        if failure:
            return failure
        self._progress[0] = NO_RECORD
        return Mapped(
            self._order.output,
            sizes=self._output.finish(collector.drain()),
            records=records + left_out.unread,
            watermark_s=self._watermark_s,
            counters=counters.totals,
            bad=left_out.examples,
            bad_count=left_out.count,
            facts=self._facts(counters).or_none(),
        )

    def _facts(self, counters: Counters) -> Facts:
        split = self._order.given
        files = split.files if isinstance(split, FileSplit) else ()
        facts = Facts(
            units=self._units.report(files, tuple(sorted(self._convert.applied))),
            suspect_series=self._series.warnings(),
            misuses=counters.misuses | self._globals.misuses(),
            headings=self._job.imported.headings,
            rows_without_time=self._left_out.rows_without_time.count,
            bad_rows=self._left_out.bad_rows.count,
            lines=self._lines,
        )
        return with_format_facts(
            facts, split, self._order.job, self._job, self._wanted, self._view, self._scratch
        )

    def _take_all(self, records: Iterator[AnyRecord], collector: Collector, counters: Counters) -> None:
        # The loop runs for every record, so attributes are looked up before it.
        order = self._order
        progress = self._progress
        budget_bytes = self._budget_bytes
        take = collector.take
        keep_counts = counters.keep
        pending_counts = counters.now
        left_out = self._left_out
        suspects = left_out.suspects
        is_retry = bool(order.skip or suspects)
        watermark_s = -inf
        index = -1
        for index, record in enumerate(records):
            progress[0] = index
            if is_retry and index in order.skip:
                left_out.on_crashed(index, place_of(record, self._file))
                continue
            try:
                if is_retry and index in suspects:
                    self._operator.collector().take(record)  # a trial that cannot corrupt the shared states
                    # A function counts again below. A record counts its guessed value only once.
                    if not left_out.skips_bad_values:
                        counters.discard()
                take(record)
            except Exception as error:
                counters.discard()
                left_out.on_error(index, place_of(record, self._file), error)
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
        self._records = index + 1
        self._watermark_s = watermark_s

    def _check_time(self, t_event: float) -> None:
        if self._job.window_s and t_event >= _TIME_S_MAX:
            raise JobFailed(
                f"job {self._order.job.name}: t_event {t_event:.0f} is after the year 9999; "
                "times must be Unix seconds, not milliseconds"
            )

    def _on_lines(self, count: int) -> None:
        self._lines += count

    @contextmanager
    def _opened(self, left_out: OnSkipped, profiler: Profiler | None) -> Iterator[Iterator[AnyRecord]]:
        split, selection = self._order.given, self._job.source
        if isinstance(split, FileSplit):
            yield chain.from_iterable(
                self._records_of(file, number, left_out, profiler) for number, file in enumerate(split.files)
            )
        else:
            with self._scratch.reading(split) as stored:
                if self._rows:
                    records = self._rows.records(stored, selection, self._units.watched)
                    records = self._lookups.watch_absent_columns(records, self._affects_other_series)
                else:
                    records = self._view.records(stored, selection)
                records = cast("Iterator[Record]", self._units.marked(records))
                if self._drops_stored_copies:
                    yield self._units.watched(distinct(records))
                else:
                    yield self._units.watched(records)

    def _affects_other_series(self, record: Record) -> bool:
        """Whether a record changes a result that other series share. Any output of a mapper may."""
        grouping = self._operator
        with Counters():  # the job's own counters must not count this call
            outputs = outputs_of(grouping, record)
        if not isinstance(grouping, Grouping):
            return bool(outputs)
        for place, (key, value) in outputs.items():
            adds_nothing = isinstance(grouping.columns[place].aggregate, Sum) and value == 0
            if not adds_nothing and record.device not in cast("tuple[object, ...]", key):
                return True
        return False

    def _records_of(
        self, file: FileSplit, number: int, left_out: OnSkipped, profiler: Profiler | None
    ) -> Iterable[AnyRecord]:
        self._file = file
        self._units.begin_file(file)
        # A profiler counts the records that are not selected, so it applies the selection itself.
        selection = Selection() if profiler else self._job.source
        records = records_of_file(
            file,
            selection,
            left_out,
            lookups=self._lookups if self._may_read_fields else None,
            encoding=self._job.table.encoding,
            on_lines=self._on_lines,
        )
        if profiler:
            records = profiler.selected(records, number)
        if file.layout:
            records = self._units.marked(records, file.layout)
        if file.layout and file.layout.has_payloads:
            return self._units.watched(map(self._convert, cast("Iterator[Record]", records)))
        return records


def profiled(split: FileSplit, profiler: Profiler, left_out: OnSkipped) -> Iterator[AnyRecord]:
    """Read the selected records row by row, and show them to the profiler."""
    for number, file in enumerate(split.files):
        yield from profiler.selected(records_of_file(file, Selection(), left_out), number)


def input_obstacle(given: str | FileSplit) -> str:
    """Why this worker must read an input row by row, or an empty string."""
    if isinstance(given, str):
        return ""
    if not has_duckdb():
        return "DuckDB is not installed, or cannot run on this processor"
    return obstacle(given)


def _has_stored_readings(split: str | FileSplit) -> bool:
    """Whether the input comes from the store, directly or through a gateway's export."""
    if isinstance(split, str):
        return True
    return any(file.layout.native for file in split.files if file.layout)


def _file_bytes(split: FileSplit) -> int:
    try:
        with split.file.open("rb"):
            return split.file.stat().st_size
    except (FileNotFoundError, PermissionError):
        raise JobFailed(
            f"{split.path}: a worker cannot read this file; it must exist on every worker"
        ) from None
