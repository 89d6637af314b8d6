"""Opens the split of a map task, and checks its units, series and kinds while the records pass.

A split is either a part of the input files, or a scratch file with stored readings. Each can be read as
single records, or in pieces whose columns need no Python loop.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from itertools import chain
from typing import Any, NamedTuple, cast

import msgspec

from gateway.mapreduce.columnar.batch import Batch
from gateway.mapreduce.columnar.grouping import takes_summaries, wanted_by
from gateway.mapreduce.columnar.operands import without_fields
from gateway.mapreduce.columnar.scan import BatchSpec, obstacle, scan
from gateway.mapreduce.columnar.stored import StoredPiece, scan_stored
from gateway.mapreduce.columnar.summary import Summarizer, Summary
from gateway.mapreduce.compute.dated_runs import gap_records
from gateway.mapreduce.compute.files import OnSkipped, place_of, records_of_file
from gateway.mapreduce.compute.format_watch import with_format_facts
from gateway.mapreduce.compute.input_size import budget_of, database_mb
from gateway.mapreduce.compute.profiling import Profiler
from gateway.mapreduce.compute.requests import MapRequest
from gateway.mapreduce.compute.scratch import Scratch
from gateway.mapreduce.compute.stored_series import StoredSeries
from gateway.mapreduce.compute.unit_watch import UnitWatch
from gateway.mapreduce.data.counters import Counters
from gateway.mapreduce.data.errors import JobFailed
from gateway.mapreduce.data.records import AnyRecord, Record
from gateway.mapreduce.facts import Facts
from gateway.mapreduce.inputs.declarations import check_bad_row, with_checked_fields, with_checked_kinds
from gateway.mapreduce.inputs.payload_units import Converter, unit_in_name
from gateway.mapreduce.inputs.same_instant import distinct
from gateway.mapreduce.inputs.splits import FOLLOWING, TABLES, FileSplit, Selection
from gateway.mapreduce.inputs.stored.imported_columns import RowView, check_computed_kinds
from gateway.mapreduce.inputs.stored.stored_view import StoredView
from gateway.mapreduce.loading.job_text import has_attribute, may_read_other_cells
from gateway.mapreduce.loading.usage import named_by, wanted_of
from gateway.mapreduce.model.getters import Export
from gateway.mapreduce.model.grouping import Grouping
from gateway.mapreduce.model.job import SAME_INSTANT_PARAMETER, Job, target_units
from gateway.mapreduce.model.query import TIMED, VALUE, event, reading
from gateway.storage.import_records.tables import ImportedTable
from gateway.tables.database import connect, has_duckdb
from underlay.kernel.system import extra_memory


class Piece(NamedTuple):
    """A part of a split, for an aggregation by columns."""

    batch: Batch
    others: Iterable[AnyRecord]
    """The selected records that do not fit in the batch."""
    reason: str = ""
    """Why they do not, if the user should know."""
    summaries: Iterable[Summary] = ()
    """The readings that DuckDB has already aggregated."""


class _Input:
    """What both kinds of split share."""

    def __init__(self, request: MapRequest, job: Job, scratch: Scratch) -> None:
        self._request = request
        self._job = job
        self._scratch = scratch
        self._wanted = wanted_of(request.job, job)
        self._may_read_other_cells = may_read_other_cells(request.job, job)
        self._budget_bytes = budget_of(request, job)
        self._convert = Converter((*target_units(request.job), *request.units))
        self._view = StoredView(
            self._wanted,
            self._convert,
            counts_rows=job.counts_rows and not job.needs_sequence,
            groups_by_heading=job.groups_by_heading,
            remainders=isinstance(job.does, Export) and job.does.remainders,
            imported=job.imported,
        )
        self._series = StoredSeries(job)
        self._file: FileSplit | None = None
        """The file of the current record."""
        self._lines = 0
        self.units = UnitWatch(request.job, job, request.units)
        self.needs_single_records = self.units.needs_single_records

    def place_of(self, record: AnyRecord) -> str:
        """Name the current record in a message."""
        return place_of(record, self._file)

    def check_end(self) -> None:
        """Check the last stored series against the first record of the next split."""

    def gap_records(self) -> Iterable[Record]:
        """The gap records that follow dated files."""
        return ()

    def facts(self) -> Facts:
        """What the checks have found. Raises JobFailed."""
        split = self._request.given
        files = split.files if isinstance(split, FileSplit) else ()
        facts = Facts(
            units=self.units.report(files, tuple(sorted(self._convert.applied))),
            suspect_series=self._series.warnings(),
            headings=self._job.imported.headings,
            lines=self._lines,
        )
        source = self._request.job
        return with_format_facts(facts, split, source, self._job, self._wanted, self._view, self._scratch)

    def _with_checked_kinds(self, records: Iterable[AnyRecord]) -> Iterable[AnyRecord]:
        if not self._wanted.mentions:
            return records
        compares = has_attribute(self._request.job, "kind")
        return with_checked_kinds(cast("Iterable[Record]", records), self._wanted, compares=compares)


class FileInput(_Input):
    """A part of the input files."""

    def __init__(
        self, request: MapRequest, split: FileSplit, job: Job, scratch: Scratch, on_skipped: OnSkipped
    ) -> None:
        super().__init__(request, job, scratch)
        self._split = split
        self._leave_out = on_skipped
        self._undeclared = named_by(job).unread if self._wanted.has_code else ()
        self.size_bytes = sum(map(_file_bytes, split.files))

    @contextmanager
    def records(self, profiler: Profiler | None) -> Iterator[Iterable[AnyRecord]]:
        files = self._split.files
        records = chain.from_iterable(self._records_of(file, at, profiler) for at, file in enumerate(files))
        has_export = any(file.layout.native for file in files if file.layout)
        yield self._series.watched(records) if has_export else records

    def column_memory(self) -> AbstractContextManager[Any]:
        """Open DuckDB, which has memory of its own."""
        return connect(database_mb(self._job))

    def pieces(self, database: Any, grouping: Grouping, profiler: Profiler | None) -> Iterator[Piece]:
        wanted = wanted_by(grouping, self._job.source)
        takes = wanted.selection.takes()
        summarizer = Summarizer(database, wanted, grouping.windows) if takes_summaries(grouping) else None

        def selected(records: Iterable[tuple[int, Record]]) -> Iterator[AnyRecord]:
            for at, record in records:
                self._file = self._split.files[at]
                yield from profiler.selected([record], at) if profiler else filter(takes, [record])

        split, on_skipped = self._split, self._on_skipped
        for piece in scan(
            database, [split], wanted, on_skipped, self._budget_bytes, summarizer, on_lines=self._on_lines
        ):
            if profiler:
                for summary in piece.summaries:
                    profiler.add_summary(summary)
                profiler.add(piece.batch, piece.unselected)
            has_fields = piece.layout.fields or piece.layout.named
            batch = piece.batch if has_fields else without_fields(piece.batch)
            yield Piece(batch, selected(piece.others), piece.reason, piece.summaries)

    def gap_records(self) -> Iterable[Record]:
        return filter(self._job.source.takes(), gap_records(self._split, self._wanted))

    def _records_of(self, file: FileSplit, at: int, profiler: Profiler | None) -> Iterable[AnyRecord]:
        self._file = file
        self.units.begin_file(file)
        # A profiler counts the records that are not selected, so it applies the selection itself.
        records = records_of_file(
            file,
            Selection() if profiler else self._job.source,
            self._on_skipped,
            has_all_columns=self._may_read_other_cells,
            encoding=self._job.table.encoding,
            on_lines=self._on_lines,
        )
        if profiler:
            records = profiler.selected(records, at)
        if not file.layout:
            return records
        records = self.units.marked(records, file.layout)
        if file.layout.has_payloads:
            records = self.units.watched(map(self._convert, cast("Iterator[Record]", records)))
        return self._with_checked_kinds(records)

    def _on_skipped(self, place: str, reason: str) -> None:
        check_bad_row(place, reason, self._undeclared)
        self._leave_out(place, reason)

    def _on_lines(self, count: int) -> None:
        self._lines += count


class StoredInput(_Input):
    """The stored readings that a worker has copied to the scratch file `name`."""

    def __init__(self, request: MapRequest, name: str, job: Job, scratch: Scratch) -> None:
        super().__init__(request, job, scratch)
        self._name = name
        self._rows: RowView | None = None
        if job.rebuilds_rows:
            with scratch.reading(name + TABLES) as file:
                tables = msgspec.msgpack.decode(file.read(), type=list[ImportedTable])
            check_computed_kinds(tables, self._wanted, job.imported)
            if self._may_read_other_cells or any(table.devices for table in tables):
                self._rows = RowView(tables, self._wanted, self._view)
        self._drops_copies = request.job.parameters.get(SAME_INSTANT_PARAMETER) == "once"
        self.needs_single_records |= self._drops_copies or bool(self._rows)

    @contextmanager
    def records(self, _: Profiler | None) -> Iterator[Iterable[AnyRecord]]:
        with self._scratch.reading(self._name) as file:
            if self._rows:
                records = self._rows.records(file, self._job.source, self.units.watched)
            else:
                records = self._view.records(file, self._job.source)
            if self._wanted.mentions and has_attribute(self._request.job, "fields"):
                records = with_checked_fields(records, self._wanted)
            records = cast("Iterator[Record]", self.units.marked(records))
            yield self._watched(
                self._with_checked_kinds(distinct(records) if self._drops_copies else records)
            )

    def column_memory(self) -> AbstractContextManager[Any]:
        """Stored readings need no DuckDB, so their columns may use its memory."""
        return extra_memory(database_mb(self._job))

    def pieces(self, _database: Any, grouping: Grouping, _profiler: Profiler | None) -> Iterator[Piece]:
        getters = {*grouping.key_parts, *(column.value for column in grouping.columns)}
        uses_value = bool(grouping.where or getters & {VALUE, TIMED, reading, event})
        for piece, others in self.stored_pieces(wanted_by(grouping, self._job.source), uses_value=uses_value):
            yield Piece(piece.batch, others)

    def stored_pieces(
        self, wanted: BatchSpec, *, uses_value: bool, holds_events: bool = True
    ) -> Iterator[tuple[StoredPiece, Iterable[AnyRecord]]]:
        """Yield each piece with the records that its batch does not hold."""
        view = self._view
        with self._scratch.reading(self._name) as file:
            for piece in scan_stored(file, wanted, view, self._budget_bytes, holds_events=holds_events):
                used = piece.batch if uses_value else piece.batch.take(piece.batch.kind.test(view.operands))
                if len(used) and piece.value_field:
                    self._series.add(used, piece.value_field)
                    field, unit = piece.value_field
                    self.units.add(used, unit or unit_in_name(field))
                yield piece, self._watched(piece.others)

    def check_end(self) -> None:
        with suppress(FileNotFoundError), Counters(), self._scratch.reading(self._name + FOLLOWING) as file:
            self._series.end_piece(list(self._view.records(file, self._job.source)))

    def _watched(self, records: Iterable[AnyRecord]) -> Iterator[AnyRecord]:
        return self._series.watched(self.units.watched(records))


def input_obstacle(given: str | FileSplit) -> str:
    """Why this worker must read an input row by row, or an empty string."""
    if isinstance(given, str):
        return ""
    if not has_duckdb():
        return "DuckDB is not installed, or cannot run on this processor"
    return obstacle(given)


def _file_bytes(split: FileSplit) -> int:
    """The size of the whole file. Raises JobFailed if this worker cannot read it."""
    try:
        with split.file.open("rb"):
            return split.file.stat().st_size
    except (FileNotFoundError, PermissionError):
        raise JobFailed(
            f"{split.path}: a worker cannot read this file; it must exist on every worker"
        ) from None
