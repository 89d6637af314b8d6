"""An attempt starts only with its whole input, and reports success only when its whole output is stored."""

from itertools import permutations
from random import Random
from unittest.mock import Mock

import pytest

from gateway.mapreduce.compute.requests import Reduced
from gateway.mapreduce.compute.scratch import MemoryScratch
from gateway.mapreduce.engine.attempts import CHUNK_BYTES, LANES, MapAttempt, ReduceAttempt, Resources
from gateway.mapreduce.engine.messages import (
    Attempt,
    DoMap,
    DoReduce,
    Failed,
    JobIs,
    OutputLocation,
    Watermark,
)
from gateway.mapreduce.engine.shuffle import Fetcher
from gateway.mapreduce.inputs.splits import TABLES, StoreSplit
from gateway.mapreduce.model.job import JobSource

JOB = JobIs("j", JobSource("count", "count.py", "", {}), b"*")
MAP = Attempt("j", "map", 0, 1)
REDUCE = Attempt("j", "reduce", 0, 2)


@pytest.fixture
def resources():
    return Resources(
        client=Mock(),
        scratch=MemoryScratch(),
        near={"a": 1},
        budget_bytes=1000,
        record_cost_s=0,
        ended=Mock(),
        metadata=Mock(),
    )


def reports(resources):
    return [call.args[1] for call in resources.ended.call_args_list]


def begin_map(resources, files, problem=""):
    resources.metadata.fetch = lambda ctx, client, job, split, then: then(ctx, files, problem)
    split = StoreSplit("g1", ("a/g1", "b/g1"), slots=((0, 0),), revision=1, keys=1)
    MapAttempt(DoMap(MAP, split), resources, 0).begin(Mock(device="b", now=0), JOB)


def reducer(resources):
    fetcher = Fetcher(REDUCE, "b/worker", resources.scratch, Mock(), Mock())
    return ReduceAttempt(DoReduce(REDUCE, ()), fetcher, resources, 0)


def store_rows(resources, rows, failure=""):
    """Answer all writes of a reducer, the last with `failure`. Return the chunks in key order."""
    ctx, stored = Mock(now=0), {}
    resources.scratch.append(f"{REDUCE}.out", rows)
    reducer(resources).on_reduced(ctx, Reduced("", rows=1, size_bytes=len(rows)))
    for call in resources.client.call.call_args_list:  # An answer may append another write.
        assert reports(resources) == []
        _, (_, key, chunk), on_written = call.args
        stored[key] = chunk
        on_written(ctx, Mock(outcome=Mock(failure=failure if rows.endswith(chunk) else "")))
    return [stored[key] for key in sorted(stored)]


def test_a_map_gets_the_imported_tables_and_reads_its_own_replica(resources):
    begin_map(resources, {TABLES: b"tables"})
    assert resources.scratch.files[f"{MAP}.split{TABLES}"] == b"tables"
    assert resources.client.call.call_args.kwargs["to"] == "b/g1"


def test_a_map_fails_without_the_imported_tables(resources):
    begin_map(resources, {}, "no answer")
    assert reports(resources) == [Failed(MAP, "no answer")]
    assert not resources.client.method_calls


def test_a_reducer_runs_once_when_it_has_the_job_the_watermark_and_all_outputs(resources):
    inputs = [
        (ReduceAttempt.begin, JOB),
        (ReduceAttempt.on_watermark, Watermark(REDUCE, maps=1, watermark_s=0)),
        (ReduceAttempt.on_places, (OutputLocation(0, "a/worker", MAP, size_bytes=0),)),
    ]
    for order in permutations(inputs):
        attempt, ctx, runs = reducer(resources), Mock(), []
        for handle, message in order * 2:
            handle(attempt, ctx, message)
            runs.append(ctx.run.call_count)
        assert runs == [0, 0, 1, 1, 1, 1]


@pytest.mark.parametrize("size_bytes", [0, 1, LANES * CHUNK_BYTES, 2 * LANES * CHUNK_BYTES + 1])
def test_a_reducer_is_done_when_all_chunks_are_stored(resources, size_bytes):
    rows = Random(0).randbytes(size_bytes)
    chunks = store_rows(resources, rows)
    assert b"".join(chunks) == rows
    assert [done.chunks for done in reports(resources)] == [len(chunks)]


@pytest.mark.parametrize(("failure", "fatal"), [("TRYAGAIN", False), ("NOSPACE the disk is full", True)])
def test_a_refused_chunk_fails_the_attempt_and_a_full_disk_fails_the_job(resources, failure, fatal):
    store_rows(resources, Random(0).randbytes(2 * CHUNK_BYTES), failure)
    assert [failed.fatal for failed in reports(resources)] == [fatal]
