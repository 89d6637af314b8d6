"""The bad records of one attempt at a map task.

One bad record should not fail a job over millions. But a record that raises may already have changed some of
its key's aggregates, and its failure may be a passing one. So an attempt with new failures is discarded, and
reports the records that failed. The next attempt gets them as `suspects`. It tries each on an empty collector
first, and leaves it out if it fails again. A record that kills the process cannot be reported; the progress
file names it. After the second death it is not tried again (`skip`).

The input's own bad rows (see `bad_rows_limit`) need no second attempt. A task only counts them, because their
limit is a share of the whole input.

Source: OSDI 2004, §4.6 (skipping bad records).
"""

from __future__ import annotations

from collections.abc import Container, Sequence
from sys import maxsize

from gateway.mapreduce.aggregates import Unsuitable
from gateway.mapreduce.columnar.grouping import job_obstacle
from gateway.mapreduce.compute.requests import SAMPLES_MAX, BadRecord, Mapped, MapRequest
from gateway.mapreduce.data.bad_rows_limit import BAD_ROWS_PARAMETER
from gateway.mapreduce.data.errors import describe_error
from gateway.mapreduce.inputs.splits import BadFile
from gateway.mapreduce.model.grouping import Grouping
from gateway.mapreduce.model.job import Job
from gateway.mapreduce.model.operators import UserCodeError
from gateway.tables.parsing.missing_times import NO_TIME

_NO_INDEX = -1
"""The `BadRecord.index` of a row that is left out at once, without a second attempt."""


class TooManyBadRecords(Exception):
    """The task exceeded the job's `bad_records_max`."""


class BadValue(Exception):
    """A built-in aggregate has refused a value, and other aggregates may already have taken its record."""


class LeftOut:
    """Counts what an attempt leaves out, and ends the attempt if that is too much.

    `progress` holds the index of the current record. With `tries_all`, every record is a suspect.
    """

    def __init__(self, request: MapRequest, job: Job, progress: Sequence[int], *, tries_all: bool) -> None:
        self._request = request
        self._job = job
        self._progress = progress
        self._has_row_limit = job.bad_records_max is None or BAD_ROWS_PARAMETER in request.job.parameters
        """Whether bad rows have their own limit. Otherwise they count towards `bad_records_max`."""
        is_built_in = isinstance(job.does, Grouping) and not job_obstacle(job.does)
        self.skips_bad_values = self._has_row_limit and is_built_in
        self.suspects: Container[int] = range(maxsize) if tries_all else request.suspects
        self.failing: list[BadRecord] = []
        """Records that failed for the first time."""
        self._bad: list[BadRecord] = []
        """Records that are left out."""
        self.rows_without_time = 0
        """Rows that are left out, but do not count towards `bad_records_max`."""
        self._examples_without_time: list[BadRecord] = []
        self.bad_rows = 0
        self._bad_row_examples: list[BadRecord] = []
        self._unread_rows = 0
        """The bad rows that never became records."""
        self.records_at_limit = 0
        """How many records had been read when too many were bad, or 0."""

    @property
    def count(self) -> int:
        return len(self._bad) + self.bad_rows

    @property
    def examples(self) -> tuple[BadRecord, ...]:
        return (*self._bad, *self._bad_row_examples, *self._examples_without_time)[:SAMPLES_MAX]

    @property
    def unread(self) -> int:
        """The rows that the attempt has not counted as records."""
        return self._skipped_records() + self._unread_rows + self.rows_without_time

    def on_skipped(self, where: str, why: str) -> None:
        """A reader has skipped a row."""
        error = f"{where}: {why}"
        if why != NO_TIME:
            self.skip_row(where, error)
            return
        self.rows_without_time += 1
        if len(self._examples_without_time) < SAMPLES_MAX:
            self._examples_without_time.append(BadRecord(_NO_INDEX, where, error))

    def on_crashed(self, index: int, place: str) -> None:
        """A record is skipped, because it has ended two earlier attempts."""
        why = f"it crashed or exceeded deadline_s = {self._job.deadline_s:g}"
        self._bad.append(BadRecord(index, place, f"the process died twice at the record {place}: {why}"))

    def on_error(self, index: int, place: str, error: Exception) -> None:
        """The job has raised `error` for a record."""
        if isinstance(error, UserCodeError) and error.__cause__:
            cause = error.__cause__
        else:
            cause = error
        if isinstance(cause, BadFile):  # the job has asked for a column that cannot be read
            raise cause
        bad = BadRecord(index, place, describe_error(cause, self._request.job.file, "mapper", place))
        if self.skips_bad_values and isinstance(cause, Unsuitable):
            if index not in self.suspects:
                raise BadValue
            self._count_bad_row(place, bad.error)
        elif index in self._request.suspects:
            self._bad.append(bad)
        else:
            self.failing.append(bad)
        if len(self.failing) + len(self._bad) > self._job.failed_records_max:
            self.records_at_limit = index + 1
            raise TooManyBadRecords

    def skip_row(self, place: str, error: str) -> None:
        """Leave out a bad row that is not counted as a record."""
        if self._has_row_limit:
            self._unread_rows += 1
            self._count_bad_row(place, error)
        else:
            self.skip_record(place, error)

    def skip_record(self, place: str, error: str) -> None:
        """Leave out a record at once, without a second attempt."""
        self._bad.append(BadRecord(_NO_INDEX, place, error))
        if len(self._bad) > self._job.failed_records_max:
            self.records_at_limit = self._progress[0] + 1
            raise TooManyBadRecords

    def failure(self, records: int) -> Mapped | None:
        """The outcome of an attempt that has counted `records`, if it must be repeated or fails the job."""
        records += self._skipped_records()
        failed = len(self.failing) + len(self._bad)
        if failed > self._job.failed_records_max:
            return self._fatal_outcome(failed, records)
        if not self.failing:
            return None
        return Mapped(
            self._request.output,
            failure=self.failing[0].error,
            bad=tuple(self.failing),
            bad_count=failed,
            records=records,
        )

    def _fatal_outcome(self, failed: int, records: int) -> Mapped:
        example = self.failing[0] if self.failing else self._bad[0]
        if failed == records:
            share = "all"
        else:
            share = f"{failed} of the first {records}"
        return Mapped(
            self._request.output,
            failure=f"job {self._request.job.name}: {example.error} ({share} records fail)",
            fatal=True,
            bad_file=example.index == _NO_INDEX,
            records=records,
            bad=tuple(self.failing[:SAMPLES_MAX]),
            bad_count=failed,
        )

    def _skipped_records(self) -> int:
        return sum(1 for bad in self._bad if bad.index == _NO_INDEX)

    def _count_bad_row(self, place: str, error: str) -> None:
        self.bad_rows += 1
        if len(self._bad_row_examples) < SAMPLES_MAX:
            self._bad_row_examples.append(BadRecord(_NO_INDEX, place, error))
