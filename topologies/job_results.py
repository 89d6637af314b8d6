"""Collects job results from a run's trace into `jobs.json` and `job-<name>.csv`."""

from __future__ import annotations

from base64 import b64decode
from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from hashlib import sha256
from heapq import merge
from math import inf
from pathlib import Path
from typing import Any

import msgspec

from gateway.mapreduce.compute.requests import BadRecord
from gateway.mapreduce.data.records import Record
from gateway.mapreduce.data.sorted_runs import frame, pairs_of
from gateway.mapreduce.facts import Facts
from gateway.mapreduce.in_network import NAME as COMBINE
from gateway.mapreduce.in_network import CombineConfig, Piece
from gateway.mapreduce.loading.job_loading import load
from gateway.mapreduce.model.job import JobSource
from gateway.mapreduce.output.diagnosis import diagnose
from gateway.mapreduce.output.results import Result, Table
from gateway.rules import FIELD_MISSING, NO_MATCH
from topologies.deadlines import Deadlines
from topologies.formats import cell_text
from topologies.manifest import JOBS_FILE
from topologies.notebook_view import ROWS_MAX, Displayed, View
from underlay.diagnostics import Diagnostic
from underlay.errors import InputError
from underlay.support.file_names import file_names
from underlay.tracing.trace import read_trace
from underlay.wording import counted

Planned = Sequence[tuple[float, JobSource]]


class InNetworkResult(msgspec.Struct, frozen=True):
    """The result of computing the same job by in-network aggregation."""

    records: int
    rows: int
    digest: str
    """Digest of the rows in key order, comparable with `JobResult.rows_digest`."""
    hop_bytes: int
    """Bytes of all batches, summed over hops."""
    raw_hop_bytes: int
    """Bytes of the raw observations, summed over their hops: a lower bound for sending them all."""
    predicted_ratio: float
    """K (key + s) / (N r): bytes of packed keys and states at the gateway over bytes of observations."""
    observations: int | None = None
    """The observations for this job that were generated. `records` of them are in the result."""

    @property
    def ratio(self) -> float:
        """Aggregated traffic as a share of raw traffic."""
        return self.hop_bytes / self.raw_hop_bytes if self.raw_hop_bytes else 0.0


class JobResult(Displayed, msgspec.Struct, frozen=True):
    """One job of a run."""

    name: str
    state: str
    """`done` if all its rows are saved; else `failed`, `unfinished` or `not submitted`."""
    problem: str
    seconds: float
    maps: int
    local_maps: int
    records: int
    rows: int
    read_bytes: int
    """Bytes of encoded observations that the map tasks read."""
    read_far_bytes: int
    """The part of `read_bytes` that came from other hosts."""
    shuffled_bytes: int
    """Bytes of intermediate pairs sent between hosts."""
    result_bytes: int
    backups: int
    lost_attempts: int
    bad_records: int
    window_s: float
    digest: str
    """SHA-256 of the result in hex. Empty if there is no result."""
    rows_digest: str
    """Digest of the rows in key order."""
    table: Table
    on_the_way: InNetworkResult | None = None
    timezone: str = ""
    replayed_units: dict[str, str] = {}
    """The units of the kinds that sensors send. Empty text if a unit is not known."""
    missed: int = 0
    """Observations for it that were generated before it was submitted, but stored too late to be read."""
    missed_late: int = 0
    """The part of `missed` that also missed its deadline."""
    repeated_tasks: int = 0
    """The map and reduce tasks that were started more than once."""
    diagnostics: tuple[Diagnostic, ...] = ()
    """What `birdhouse job run` would report about this result."""
    time_lapse: float | None = None
    """The run's `replay_speed`, if data time differs from run time."""

    @property
    def repetitions(self) -> str:
        """A clause about `repeated_tasks`, to append to a sentence. Empty if there are none."""
        if not self.repeated_tasks:
            return ""
        return f"; {counted(self.repeated_tasks, 'task')} ran again"

    @property
    def shortfall(self) -> str:
        """A clause about `missed`. Empty if there are none."""
        if not self.missed:
            return ""
        return f"it ran before its input was stored ({self.missed:,} missing)"

    @property
    def outcome(self) -> str:
        """The size of the result, or why there is none."""
        if self.state != "done":
            return f"{self.state} ({self.problem or 'no reason given'}){self.repetitions}."
        return f"{self.rows:,} rows from {self.records:,} records{self.repetitions}."

    @property
    def saved(self) -> float | None:
        """Bytes read divided by bytes transferred between hosts."""
        moved = self.read_far_bytes + self.shuffled_bytes + self.result_bytes
        return self.read_bytes / moved if moved else None

    def _view(self) -> View:
        skipped = [f"Bad records skipped: {self.bad_records:,}."] if self.bad_records else []
        rows = [[cell_text(cell) for cell in row] for row in self.table.rows[:ROWS_MAX]]
        return View(self.name, [self.outcome], skipped, self.table.columns, rows, len(self.table.rows))


_NO_DEADLINE = Deadlines(inf)


def collect(
    folder: Path,
    combined: Mapping[str, CombineConfig] | None = None,
    planned: Planned = (),
    replayed_units: Mapping[str, str] | None = None,
    *,
    deadlines: Deadlines = _NO_DEADLINE,
    sinks: Sequence[str] = (),
    time_lapse: float | None = None,
) -> tuple[JobResult, ...]:
    """Read a run's trace and write its job files, if it has jobs.

    `combined` holds each device's configuration for in-network aggregation, if that was used. `planned`
    has the spec's jobs with their times. Those that never ended get a result that says so. An observation is
    late if it takes longer than its deadline to reach one of the `sinks`.
    """
    in_network = _InNetworkRecords(combined) if combined else None
    records = _JobRecords(planned, in_network, deadlines, sinks)
    for record in read_trace(folder / "trace.jsonl"):
        records.add(record)
    units = dict(replayed_units or {})
    results = tuple(
        msgspec.structs.replace(result, replayed_units=units, time_lapse=time_lapse)
        for result in records.results()
    )
    for n, job_result in enumerate(results):
        if job_result.state == "done":
            (folder / file_name(results, n, ".csv")).write_text(job_result.table.csv(), encoding="utf-8")
    if results:  # last, because it says that the rows are saved
        (folder / JOBS_FILE).write_bytes(msgspec.json.format(msgspec.json.encode(results), indent=1))
    return results


def read_jobs(folder: Path) -> tuple[JobResult, ...]:
    """Read the results that `collect` wrote."""
    path = folder / JOBS_FILE
    if path.exists():
        # Releases up to 0.5.0 stored the coordinator's state, even if rows were missing.
        results = msgspec.json.decode(path.read_bytes(), type=tuple[JobResult, ...])
        return tuple(map(_done_only_if_saved, results))
    return ()


def file_name(found: Sequence[JobResult], n: int, suffix: str) -> str:
    """Return the file name for job `n`. Repeated job names get a number."""
    return file_names([f"job-{job.name}" for job in found])[n] + suffix


def _done_only_if_saved(job: JobResult) -> JobResult:
    """For the coordinator, a job is done when its rows are in the store. The run must also read them back."""
    if job.state != "done" or job.digest:
        return job
    problem = f"the run ended with {len(job.table.rows):,} of {counted(job.rows, 'row')} read from the store"
    table = Result((), 0.0, ()).table()
    return msgspec.structs.replace(
        job, state="unfinished", problem=problem, rows=0, rows_digest="", table=table
    )


def _unended(name: str, at_s: float, *, was_submitted: bool) -> JobResult:
    state = "not submitted"
    problem = f"the sink was down at {at_s:.1f} s, when it was due"
    if was_submitted:
        state = "unfinished"
        problem = f"the run ended first; from {at_s:.1f} s on, it needs the sink, the store and enough time"
    # Calling each field's type gives its empty value: 0, 0.0 or "".
    values: dict[str, Any] = {
        field.name: field.type()
        for field in msgspec.structs.fields(JobResult)
        if field.type in (int, float, str)
    }
    table = Result((), 0.0, ()).table()
    values.update(name=name, state=state, problem=problem)
    return JobResult(**values, table=table)


class _JobRecords:
    """Collects the trace records of jobs, and of the observations that they should have read."""

    def __init__(
        self,
        planned: Planned,
        in_network: _InNetworkRecords | None,
        deadlines: Deadlines,
        sinks: Sequence[str],
    ) -> None:
        self._deadlines = deadlines
        self._sinks = sinks
        self._arrived_s: dict[str, float] = {}
        self._stored_s: dict[str, float] = {}
        self._planned = planned
        self._in_network = in_network
        self._submitted: dict[str, dict[str, Any]] = {}
        self._ended: dict[str, dict[str, Any]] = {}
        self._attempts: defaultdict[str, Counter[tuple[str, int]]] = defaultdict(Counter)
        self._facts: dict[str, dict[str, Any]] = {}
        self._chunks: dict[str, dict[tuple[int, int], bytes]] = {}
        self._generated: dict[str, Record] = {}
        self._stored: dict[str, Record] = {}
        self._finished: list[str] = []

    def add(self, record: dict[str, Any]) -> None:
        if self._in_network is not None:
            self._in_network.add(record)
        match record["event"]:
            case "generated" if self._planned:
                self._generated[record["id"]] = Record(
                    record["device"], 0, record["kind"], record["t_event"], record["t"], b""
                )
            case "stored" if record["id"] in self._generated:
                self._stored[record["id"]] = self._generated.pop(record["id"])
                self._stored_s[record["id"]] = record["t"]
                self._arrived_s.setdefault(record["id"], record["t"])
            case "delivered" if self._planned and record["device"] in self._sinks:
                self._arrived_s.setdefault(record["id"], record["t"])
            case "finished" if self._planned:
                self._finished.append(record["id"])
            case "job-submitted":
                self._submitted[record["job"]] = record
            case "attempt-began":
                self._attempts[record["job"]][record["kind"], record["task"]] += 1
            case "job-facts":
                self._facts[record["job"]] = record
            case "job-ended":
                self._ended[record["job"]] = record
            case "job-rows":
                place = record["part"], record["chunk"]
                self._chunks.setdefault(record["job"], {})[place] = b64decode(record["data"])

    def results(self) -> list[JobResult]:
        numbers = self._numbers()
        results = [self._result(fields, numbers.get(job)) for job, fields in self._ended.items()]
        job_by_number = {number: job for job, number in numbers.items()}
        for n, (at_s, source) in enumerate(self._planned):
            job = job_by_number.get(n, "")
            if job not in self._ended:
                unended = _unended(source.name, at_s, was_submitted=bool(job))
                results.insert(n, msgspec.structs.replace(unended, repeated_tasks=self._repeated_tasks(job)))
        return results

    def _numbers(self) -> dict[str, int]:
        """The place in the spec of each submitted job. Among equal jobs, the nearest time decides."""
        numbers: dict[str, int] = {}
        # Only the record of a job's end has its parameters, so the ended jobs choose first.
        running = {job: fields for job, fields in self._submitted.items() if job not in self._ended}
        for job, fields in (self._ended | running).items():
            distances_s = {
                n: abs(at_s - self._submitted[job]["t"])
                for n, (at_s, source) in enumerate(self._planned)
                if n not in numbers.values() and _is_record_of(fields, source)
            }
            if distances_s:
                numbers[job] = min(distances_s, key=distances_s.__getitem__)
        return numbers

    def _repeated_tasks(self, job: str) -> int:
        return sum(attempts > 1 for attempts in self._attempts[job].values())

    def _result(self, fields: dict[str, Any], number: int | None) -> JobResult:
        parts: dict[int, bytes] = {}
        for (part, _), data in sorted(self._chunks.get(fields["job"], {}).items()):
            parts[part] = parts.get(part, b"") + data
        names = tuple(fields["key_names"])
        zone = fields.get("timezone", "")
        result = Result(names, fields["window_s"], tuple(parts.values()), timezone=zone)
        complete = fields["state"] == "done" and len(result.data) == fields["result_bytes"]
        on_the_way = None
        if self._in_network and self._in_network.matches(fields):
            on_the_way = self._in_network.summarize()
        missed = missed_late = 0
        diagnostics: tuple[Diagnostic, ...] = ()
        if complete and number is not None:
            _, source = self._planned[number]
            missed, missed_late = self._missed(fields, source)
            diagnostics = self._diagnostics(fields, number, result)
        job = JobResult(
            **{name: value for name, value in fields.items() if name in JobResult.__struct_fields__},
            digest=result.digest if complete else "",
            rows_digest=_rows_digest(result),
            table=result.table(),
            on_the_way=on_the_way,
            missed=missed,
            missed_late=missed_late,
            repeated_tasks=self._repeated_tasks(fields["job"]),
            diagnostics=diagnostics,
        )
        return _done_only_if_saved(job)

    def _diagnostics(self, fields: dict[str, Any], number: int, result: Result) -> tuple[Diagnostic, ...]:
        _, source = self._planned[number]
        reported = self._facts.get(fields["job"], {})
        result = msgspec.structs.replace(
            result,
            records=fields["records"],
            bad_records=fields["bad_records"],
            bad=msgspec.convert(reported.get("bad", ()), tuple[BadRecord, ...]),
            facts=msgspec.convert(reported.get("facts", {}), Facts),
        )
        submitted_s = self._submitted[fields["job"]]["t"]
        stored = [record for id_, record in self._stored.items() if self._stored_s[id_] <= submitted_s]
        series = sorted({(record.kind, record.device) for record in stored})
        try:
            diagnostics = diagnose(source, (), result, stored=series, set_prefix=f"job.{number}.parameters.")
        except InputError as error:  # `job run` stops at an unknown field, but a run has other results too
            diagnostics = (FIELD_MISSING(error.problem, error.hint or ""),)
        is_input = load(source).source.takes()
        unstored = (self._generated[id_] for id_ in self._finished if id_ in self._generated)
        if not result.records and not result.bad_records and any(map(is_input, unstored)):
            message = "the job has no input, because finished observations are not stored"
            diagnostics = (NO_MATCH(message, "A protocol stores only what it passes to `ctx.deliver`."),)
        return tuple(msgspec.structs.replace(diagnostic, key=f"job[{number}]") for diagnostic in diagnostics)

    def _missed(self, fields: dict[str, Any], source: JobSource) -> tuple[int, int]:
        """How many observations a job missed, and how many of those were late."""
        # The job should have read every stored observation of its source that was generated by its
        # submission.
        submitted_s = self._submitted[fields["job"]]["t"]
        read: int = fields["records"] + fields["bad_records"]
        is_input = load(source).source.takes()
        due = [
            id_ for id_, stored in self._stored.items() if stored.t_gen <= submitted_s and is_input(stored)
        ]
        # It has read those that were stored first.
        missed = sorted(due, key=self._stored_s.__getitem__)[read:]
        return len(missed), sum(map(self._was_late, missed))

    def _was_late(self, id_: str) -> bool:
        stored = self._stored[id_]
        return self._arrived_s[id_] - stored.t_gen > self._deadlines.of(stored.kind)


class _InNetworkRecords:
    """Collects the trace records of in-network aggregation."""

    def __init__(self, combined: Mapping[str, CombineConfig]) -> None:
        self._job = next(iter(combined.values())).job
        self._takes = load(self._job).source.takes()
        self._levels = {device: place.level for device, place in combined.items()}
        self._raw_bytes = self._raw_hop_bytes = self._hop_bytes = self._records = self._states_bytes = 0
        self._observations = 0
        self._rows: dict[int, bytes] = {}
        self._names: tuple[str, ...] = ()

    def matches(self, fields: dict[str, Any]) -> bool:
        """Whether this `job-ended` record belongs to the aggregated job."""
        return _is_record_of(fields, self._job)

    def add(self, record: dict[str, Any]) -> None:
        match record["event"]:
            case "generated":
                generated = Record(record["device"], 0, record["kind"], record["t_event"], 0.0, b"")
                if self._takes(generated):
                    self._observations += 1
                    self._raw_bytes += record["size_bytes"]
                    self._raw_hop_bytes += record["size_bytes"] * self._levels.get(record["device"], 0)
            case "messages-sent":
                if record.get("node") == COMBINE and record["message"] == Piece.counted_as:
                    self._hop_bytes += record["bytes"]  # a parent is one hop away
            case "combined-rows":
                self._rows[record["chunk"]] = b64decode(record["data"])
                self._records = record["records"]
                self._states_bytes = record["states_bytes"]
                self._names = tuple(record["key_names"])

    def summarize(self) -> InNetworkResult | None:
        if not self._rows:
            return None
        result = Result(self._names, 0.0, tuple(self._rows[n] for n in sorted(self._rows)))
        return InNetworkResult(
            records=self._records,
            rows=sum(1 for _ in result.rows()),
            digest=_rows_digest(result),
            hop_bytes=self._hop_bytes,
            raw_hop_bytes=self._raw_hop_bytes,
            predicted_ratio=self._states_bytes / self._raw_bytes if self._raw_bytes else 0.0,
            observations=self._observations,
        )


def _is_record_of(fields: dict[str, Any], source: JobSource) -> bool:
    """Whether a trace record has the job's name, and its parameters if it has any."""
    parameters = fields.get("parameters", source.parameters)
    return (fields["name"], parameters) == (source.name, source.parameters)


def _rows_digest(result: Result) -> str:
    """Compute a digest that does not depend on the partitioning."""
    pairs = merge(*[pairs_of(bytes(part)) for part in result.parts])
    return sha256(b"".join(frame(key, row) for key, row in pairs)).hexdigest()
