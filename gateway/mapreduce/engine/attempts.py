"""The steps of map and reduce attempts on a worker.

A *task* is a part of a job, and an *attempt* is one execution of it. The coordinator cannot tell a dead
worker from a slow one, so several attempts of a task may run at once, and all may finish. They must not
overwrite each other or be counted twice. Every scratch file and every key in the store therefore has the
attempt's number in its name, and the output means nothing until the coordinator accepts that attempt. If a
straggler and its backup both store partition 2, the first report wins, and readers never see the other copy.

A map attempt copies its split to scratch space and runs the map task. A reduce attempt fetches its partition
of every map output, runs the reduce task, and writes the rows to the storage tier. User code runs only in the
task's process. Each attempt reports its outcome once, through `Resources.ended`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial

from msgspec.structs import replace

from edge.sensors.datasets import SENSOR_UNITS
from gateway.mapreduce.compute.requests import (
    SAMPLES_MAX,
    BadRecord,
    Mapped,
    MapRequest,
    Reduced,
    ReduceRequest,
)
from gateway.mapreduce.compute.scratch import NO_RECORD, Scratch, read_progress
from gateway.mapreduce.compute.tasks import map_task, reduce_task
from gateway.mapreduce.engine.messages import (
    DoConvertingMap,
    DoMap,
    DoReduce,
    Failed,
    JobIs,
    MapDone,
    OutputLocation,
    Piece,
    ReduceDone,
    Watermark,
    result_key,
)
from gateway.mapreduce.engine.query_copies import EXPIRY_S, is_query
from gateway.mapreduce.engine.room import RoomGate, crowds_disk, too_full
from gateway.mapreduce.engine.shuffle import Fetcher
from gateway.mapreduce.engine.split_metadata import SplitMetadata
from gateway.mapreduce.engine.split_reader import SplitReader
from gateway.mapreduce.facts import Facts
from gateway.mapreduce.inputs.splits import FileSplit, StoreSplit
from gateway.mapreduce.model.job import JobSource
from gateway.storage.reader import problem_of
from kv.client import Client, Reply
from kv.operations import Command
from underlay.node import Address, Context, Work, device_of

CHUNK_BYTES = 24 * 1024
"""Size of a result chunk, which is one value in the store."""
LANES = 4
"""Concurrent requests of a worker's storage client."""
WRITE_DEADLINE_S = 30.0
TEXT_MAX = 500
"""Errors from user code are truncated to this many characters, so that they fit in a message."""
_WATCH_S = 0.02
"""How often the free space is measured while a reducer's process writes its rows."""
_NO_STORE = "this worker has no storage tier configured"
_UNKNOWN_HOPS = 1000
"""A device at an unknown distance counts as very far."""
_RECORD_BYTES = 50
"""The assumed size of a record in a map output."""

Report = MapDone | ReduceDone | Failed


@dataclass(frozen=True)
class Resources:
    """The worker's resources that attempts use. See also `WorkerConfig`."""

    client: Client[Context] | None
    """None without a storage tier."""
    scratch: Scratch
    near: Mapping[str, int]
    budget_bytes: int
    record_cost_s: float
    ended: Callable[[Context, Report], None]
    """Called once per attempt, unless the attempt is stopped first."""
    metadata: SplitMetadata = field(default_factory=SplitMetadata)


class MapAttempt:
    """One execution of a map task."""

    def __init__(self, order: DoMap, resources: Resources, now: float) -> None:
        self.id = order.attempt
        self.sent_s = now
        """When this attempt's pending requests were last sent to the coordinator."""
        self._order = order
        self._resources = resources
        self._began_s = now
        self._reader: SplitReader | None = None
        self._is_experiment = False

    def begin(self, ctx: Context, job: JobIs) -> None:
        """Read the split, then start the task."""
        split, resources = self._order.split, self._resources
        if isinstance(split, FileSplit):
            self._map(ctx, job.source, split)
            return
        if resources.client is None:
            resources.ended(ctx, Failed(self.id, _NO_STORE))
            return
        name = f"{self.id}.split"
        self._is_experiment = bool(job.pattern)

        def on_read(ctx: Context, problem: str) -> None:
            if problem:
                resources.ended(ctx, Failed(self.id, problem, moved=problem.startswith("GONE")))
            else:
                self._map(ctx, job.source, name)

        nearest = {part.group: self._nearest(ctx, part) for part in split.parts}
        self._reader = SplitReader(
            resources.client, split, nearest, job.pattern, resources.scratch, name, on_read
        )
        resources.metadata.fetch(ctx, resources.client, self.id.job, split, self._on_metadata)

    def _on_metadata(self, ctx: Context, files: Mapping[str, bytes], problem: str) -> None:
        assert self._reader is not None
        if self._reader.stopped:
            return
        if problem:
            self._resources.ended(ctx, Failed(self.id, problem))
            return
        for suffix, content in files.items():
            self._resources.scratch.append(f"{self.id}.split{suffix}", content)
        self._reader.start(ctx)

    def on_mapped(self, ctx: Context, mapped: Mapped) -> None:
        bad = _samples(mapped.bad)
        if mapped.failure:
            reason = _short(mapped.failure)
            if mapped.bad_file:
                bad = (BadRecord(index=-1, record="", error=reason),)
            self._resources.ended(ctx, Failed(self.id, reason, fatal=mapped.fatal, bad=bad))
            return
        reader, split = self._reader, self._order.split
        facts = _experiment_facts(mapped.facts) if self._is_experiment else mapped.facts
        done = MapDone(
            attempt=self.id,
            sizes=mapped.sizes,
            records=mapped.records,
            read_bytes=reader.read_bytes if reader else split.size,
            read_from=reader.read_from if reader else "",
            watermark_s=mapped.watermark_s,
            reported=(mapped.counters, facts) if facts else mapped.counters,
            bad=bad,
            bad_count=mapped.bad_count,
            seconds=ctx.now - self._began_s,
        )
        self._resources.scratch.remove(f"{self.id}.split")
        self._resources.ended(ctx, done)

    def stop(self, ctx: Context) -> None:
        if self._reader is not None:
            self._reader.stopped = True

    @property
    def progress(self) -> int:
        """The index of the current record."""
        return read_progress(self._resources.scratch.path(f"{self.id}.progress"))

    @property
    def died_at(self) -> int:
        """The record to blame if the process dies."""
        return self.progress

    def _map(self, ctx: Context, source: JobSource, split: str | FileSplit) -> None:
        order, resources = self._order, self._resources
        request = MapRequest(
            job=source,
            given=split,
            output=str(self.id),
            suspects=frozenset(order.suspects),
            skip=frozenset(order.skip),
            budget_bytes=resources.budget_bytes,
            checks=order.checks,
            units=order.units if isinstance(order, DoConvertingMap) else (),
        )
        cost_s = order.split.size * resources.record_cost_s
        ctx.run(str(self.id), Work(partial(map_task, request, resources.scratch), (), cost_s, Mapped))

    def _nearest(self, ctx: Context, split: StoreSplit) -> list[Address]:
        def hops(replica: Address) -> int:
            device = device_of(replica)
            if device == ctx.device:
                return 0
            return self._resources.near.get(device, _UNKNOWN_HOPS)

        return sorted(split.replicas, key=hops)


class ReduceAttempt:
    """One execution of a reduce task. It fetches at once, and reduces when it has the job and all inputs."""

    died_at = NO_RECORD
    """No single record is to blame."""

    def __init__(self, order: DoReduce, fetcher: Fetcher, resources: Resources, now: float) -> None:
        self.id = order.attempt
        self.sent_s = now
        self.fetcher = fetcher
        self._resources = resources
        self._began_s = now
        self._source: JobSource | None = None
        self._watermark: Watermark | None = None
        self._reducing = False
        self._to_write = 0
        """Chunks of rows that the tier has not acknowledged."""
        self._gate: RoomGate | None = None
        """None until the rows are being stored."""

    def begin(self, ctx: Context, job: JobIs) -> None:
        self._source = job.source
        self._reduce_if_complete(ctx)

    def on_places(self, ctx: Context, places: tuple[OutputLocation, ...]) -> None:
        self.fetcher.on_places(ctx, places)
        self._reduce_if_complete(ctx)

    def on_watermark(self, ctx: Context, watermark: Watermark) -> None:
        self._watermark = watermark
        self._reduce_if_complete(ctx)

    def on_piece(self, ctx: Context, piece: Piece) -> None:
        self.fetcher.on_piece(ctx, piece)
        self._reduce_if_complete(ctx)

    def on_reduced(self, ctx: Context, reduced: Reduced) -> None:
        """Store the rows that the task's process produced, or report its failure."""
        resources = self._resources
        if reduced.failure:
            resources.ended(ctx, Failed(self.id, _short(reduced.failure), fatal=reduced.fatal))
            return
        chunks = self._to_write = _chunk_count(reduced.size_bytes)
        if chunks == 0:
            resources.ended(ctx, self._done(ctx, reduced))
        elif resources.client is None:
            resources.ended(ctx, Failed(self.id, _NO_STORE))
        else:
            ctx.cancel_timer(("room", self.id))
            self._gate = RoomGate(resources.client, ("room", self.id), self._fail_job)
            for chunk in range(min(chunks, LANES)):
                self._write(ctx, resources.client, reduced, chunk)

    def check_room(self, ctx: Context) -> None:
        """Check the disk that the rows are going to: first the worker's, then the store's."""
        if self._gate is not None:
            self._gate.ask(ctx)
            return
        file = self._resources.scratch.path(f"{self.id}.out.part")
        if file is None:
            return
        if crowds_disk(file):
            self._fail_job(ctx, too_full(ctx.device))
        else:
            ctx.set_timer(("room", self.id), _WATCH_S)

    def stop(self, ctx: Context) -> None:
        self.fetcher.stop(ctx)
        if self._gate is not None:
            self._gate.stop()
        self._to_write = 0

    @property
    def progress(self) -> int:
        """The index of the current row."""
        return read_progress(self._resources.scratch.path(f"{self.id}.out.progress"))

    def _reduce_if_complete(self, ctx: Context) -> None:
        fetcher, watermark = self.fetcher, self._watermark
        if self._source is None or self._reducing:
            return
        if watermark is None or not fetcher.has(watermark.maps):
            return
        self._reducing = True
        order = ReduceRequest(self._source, fetcher.runs, f"{self.id}.out", watermark.watermark_s)
        cost_s = fetcher.fetched_bytes / _RECORD_BYTES * self._resources.record_cost_s
        ctx.run(str(self.id), Work(partial(reduce_task, order, self._resources.scratch), (), cost_s, Reduced))
        self.check_room(ctx)

    def _write(self, ctx: Context, client: Client[Context], reduced: Reduced, chunk: int) -> None:
        attempt, resources = self.id, self._resources
        data, _ = resources.scratch.piece(f"{attempt}.out", chunk * CHUNK_BYTES, CHUNK_BYTES)
        key = result_key(attempt.job, attempt.task, attempt.number, chunk)

        def on_written(ctx: Context, reply: Reply) -> None:
            if self._to_write == 0:  # it failed, or was stopped
                return
            if reply.outcome is not None and reply.outcome.failure.startswith("NOSPACE"):
                # Another attempt would meet the same disk.
                full, _, _ = reply.outcome.failure.removeprefix("NOSPACE ").partition(";")
                reason = f"the result cannot be stored: {full}; delete data or free space"
                self._fail_job(ctx, reason)
                return
            if reply.outcome is None or reply.outcome.failure:
                reason = f"the result cannot be stored: {problem_of(reply)}"
                resources.ended(ctx, Failed(attempt, reason))
                return
            assert self._gate is not None
            self._gate.on_written(ctx, reply.replica, len(data))
            self._to_write -= 1
            if self._to_write == 0:
                resources.ended(ctx, self._done(ctx, reduced))
            # Each lane writes every `LANES`-th chunk, so continue with this lane's next one.
            elif (chunk + LANES) * CHUNK_BYTES < reduced.size_bytes:
                self._gate.when_open(ctx, lambda ctx: self._write(ctx, client, reduced, chunk + LANES))

        command: Command = b"SET", key, data
        if self._source is not None and is_query(self._source):
            command += b"EX", b"%d" % EXPIRY_S
        client.call(ctx, command, on_written, deadline_s=WRITE_DEADLINE_S, waits_for_space=False)

    def _fail_job(self, ctx: Context, reason: str) -> None:
        self._resources.ended(ctx, Failed(self.id, reason, fatal=True))

    def _done(self, ctx: Context, reduced: Reduced) -> ReduceDone:
        return ReduceDone(
            attempt=self.id,
            rows=reduced.rows,
            size_bytes=reduced.size_bytes,
            chunks=_chunk_count(reduced.size_bytes),
            fetched_bytes=self.fetcher.fetched_bytes,
            reported=(reduced.counters, reduced.facts) if reduced.facts else reduced.counters,
            seconds=ctx.now - self._began_s,
        )


def _experiment_facts(facts: Facts | None) -> Facts | None:
    """Remove the unit report if it has only the known units of an experiment's built-in sensors.

    Stored runs would not replay with the report.
    """
    if facts is None or facts.units is None or facts.units.converted:
        return facts
    for kind in facts.units.kinds:
        if facts.units.stated_units_of(kind) not in ([], [SENSOR_UNITS.get(kind)]):
            return facts
    return replace(facts, units=None).or_none()


def _chunk_count(size_bytes: int) -> int:
    return (size_bytes + CHUNK_BYTES - 1) // CHUNK_BYTES


def _samples(bad: tuple[BadRecord, ...]) -> tuple[BadRecord, ...]:
    """Keep the indexes of all bad records, but details only for the first `SAMPLES_MAX`."""
    detailed = [
        BadRecord(sample.index, _short(sample.record), _short(sample.error)) for sample in bad[:SAMPLES_MAX]
    ]
    index_only = [BadRecord(other.index, record="", error="") for other in bad[SAMPLES_MAX:]]
    return (*detailed, *index_only)


def _short(text: str) -> str:
    return text if len(text) <= TEXT_MAX else f"{text[:TEXT_MAX]}..."
