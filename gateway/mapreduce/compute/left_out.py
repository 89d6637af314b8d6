"""The bad records of one attempt at a map task.

An attempt leaves out three things, each with its own limit:

- A *failed record* has made the job's code raise or crash. A task allows `Job.failed_records_max` of them.
- A *bad row* is the input's fault, such as text among numbers. A task only counts these, because their limit
  is a share of the whole input (`bad_rows_limit`). If a job states only `bad_records_max`, they fail instead.
- A *row without a time* has no limit here.

A record that raises may already have changed some of its key's aggregates, and its failure may be a passing
one. So an attempt with new failures is discarded, and reports them. The next attempt gets them as `suspects`.
It tries each on an empty collector first, and leaves it out if it fails again. A record that kills the
process cannot be reported; the progress file names it. After the second death it is not tried again (`skip`).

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


class _Rows:
    """A number of rows, with the first as examples."""

    def __init__(self) -> None:
        self.count = 0
        self.examples: list[BadRecord] = []

    def add(self, place: str, error: str) -> None:
        self.count += 1
        if len(self.examples) < SAMPLES_MAX:
            self.examples.append(BadRecord(_NO_INDEX, place, error))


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
        """The records that have failed for the first time."""
        self._failed: list[BadRecord] = []
        """The records that have failed for good."""
        self.bad_rows = _Rows()
        self.rows_without_time = _Rows()
        self.unread = 0
        """How many of all these never became records, so that the attempt has not counted them."""
        self.records_at_limit = 0
        """How many records had been read when too many were bad, or 0."""

    @property
    def count(self) -> int:
        return len(self._failed) + self.bad_rows.count

    @property
    def examples(self) -> tuple[BadRecord, ...]:
        return (*self._failed, *self.bad_rows.examples, *self.rows_without_time.examples)[:SAMPLES_MAX]

    def on_skipped(self, where: str, why: str) -> None:
        """A reader has skipped a row."""
        if why == NO_TIME:
            self.unread += 1
            self.rows_without_time.add(where, f"{where}: {why}")
        else:
            self.skip_row(where, f"{where}: {why}")

    def on_crashed(self, index: int, place: str) -> None:
        """A record is skipped, because it has ended two earlier attempts."""
        why = f"it crashed or exceeded deadline_s = {self._job.deadline_s:g}"
        self._failed.append(BadRecord(index, place, f"the process died twice at the record {place}: {why}"))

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
            self.bad_rows.add(place, bad.error)
        elif index in self._request.suspects:
            self._failed.append(bad)
        else:
            self.failing.append(bad)
        if len(self.failing) + len(self._failed) > self._job.failed_records_max:
            self.records_at_limit = index + 1
            raise TooManyBadRecords

    def skip_row(self, place: str, error: str) -> None:
        """Leave out a bad row that is not counted as a record."""
        if self._has_row_limit:
            self.unread += 1
            self.bad_rows.add(place, error)
        else:
            self.skip_record(place, error)

    def skip_record(self, place: str, error: str) -> None:
        """Leave out a record at once, without a second attempt."""
        self.unread += 1
        self._failed.append(BadRecord(_NO_INDEX, place, error))
        if len(self._failed) > self._job.failed_records_max:
            self.records_at_limit = self._progress[0] + 1
            raise TooManyBadRecords

    def failure(self, records: int) -> Mapped | None:
        """The outcome of an attempt that has counted `records`, if it must be repeated or fails the job."""
        records += sum(bad.index == _NO_INDEX for bad in self._failed)
        failed = len(self.failing) + len(self._failed)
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
        example = self.failing[0] if self.failing else self._failed[0]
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
