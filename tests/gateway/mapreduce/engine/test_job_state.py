"""Which reports of tasks count, which failures cost a record, and which end the job."""

import pytest
from msgspec.structs import replace

from gateway.mapreduce.compute.requests import BadRecord
from gateway.mapreduce.engine.job_state import FAILURES_MAX, JobLog, JobRun
from gateway.mapreduce.engine.messages import Attempt, Failed, MapDone, ReduceDone
from gateway.mapreduce.facts import Facts
from gateway.mapreduce.inputs.key_ranges import KeyRanges
from gateway.mapreduce.inputs.splits import RangeSplit, StoreSplit
from gateway.mapreduce.inputs.units import UnitReport
from gateway.mapreduce.model.job import JobSource


@pytest.fixture
def job():
    log = JobLog(
        id="j",
        source=JobSource("count", "count.py", "", {}),
        paths=(),
        state="running",
        problem="",
        submitted_s=0,
        ended_s=0,
        reduces=1,
        key_names=(),
        window_s=0,
        bad_records_max=10,
        deadline_s=60,
        splits=(None,),
    )
    return JobRun(log)


def fail(job, **details):
    (task,) = job.work.maps
    attempt = Attempt("j", "map", 0, task.attempts)
    job.begin(task, attempt, "a/worker", 0, backup=False)
    return job.on_failed(Failed(attempt, "it broke", **details), 0)


def finish_map(job, number, worker="a/worker", **details):
    task = job.work.maps[number]
    attempt = Attempt("j", "map", number, task.attempts)
    job.begin(task, attempt, worker, 0, backup=False)
    done = MapDone(
        attempt,
        sizes=(1,),
        records=1,
        read_bytes=0,
        read_from="",
        watermark_s=0,
        reported={},
        bad=(),
        bad_count=0,
        seconds=0,
    )
    job.on_map_done(worker, replace(done, **details), 0)


def reduced(number):
    """The report of a reduce attempt, with as many chunks as its number."""
    attempt = Attempt("j", "reduce", 0, number)
    return ReduceDone(attempt, rows=5, size_bytes=9, chunks=number, fetched_bytes=0, reported={}, seconds=0)


def test_a_record_is_skipped_only_after_the_second_death_at_it(job):
    for record, skipped in ((0, set()), (7, set()), (0, {0})):
        assert fail(job, died_at=record) == ""
        assert job.work.maps[0].skip == skipped


def test_bad_records_and_moved_slots_do_not_count_as_failures(job):
    assert fail(job, bad=(BadRecord(3, "x", "ValueError"),)) == fail(job, moved=True) == ""
    *tolerated, last = (fail(job) for _ in range(FAILURES_MAX))
    assert not any(tolerated)
    assert last == "map task 0 failed 4 times: it broke"


@pytest.mark.parametrize(("index", "cause"), [(-1, "bad-file"), (0, None)])
def test_only_unreadable_input_is_blamed_on_the_file(job, index, cause):
    job.end("failed", fail(job, fatal=True, bad=(BadRecord(index, "x", "ValueError"),)), 1)
    assert job.log.summary.get("cause") == cause


@pytest.mark.parametrize(
    ("count", "index", "sizes", "fails", "cause"),
    [
        pytest.param(10, 0, (1,), False, "", id="the limit itself is allowed"),
        pytest.param(11, 0, (1,), True, "", id="one more is not"),
        pytest.param(11, -1, (1,), True, "bad-file", id="unreadable lines"),
        pytest.param(10, 0, (0,), True, "no-output", id="no record gives output"),
    ],
)
def test_when_bad_records_fail_a_job(job, count, index, sizes, fails, cause):
    finish_map(job, 0, bad=(BadRecord(index, "x", "ValueError"),), bad_count=count, sizes=sizes)
    assert bool(job.too_many_bad()) == fails
    job.end("failed", "", 1)
    assert job.state(1).cause == cause


def test_only_bytes_from_another_host_count_as_far(job):
    job.plan([None] * 3, 0)
    finish_map(job, 0, read_bytes=1, read_from="")
    finish_map(job, 1, read_bytes=20, read_from="a/g1")
    finish_map(job, 2, read_bytes=300, read_from="b/g1")
    state = job.state(0)
    assert (state.read_bytes, state.read_far_bytes, state.local_maps) == (321, 300, 2)


def test_a_map_that_runs_again_counts_once(job):
    job.plan([None] * 2, 0)
    finish_map(job, 0, "a/worker", records=1, watermark_s=9)
    finish_map(job, 1, "b/worker", records=20, watermark_s=5)
    job.on_worker_lost("a/worker", 0)
    assert [place.worker for place in job.places(0)] == ["b/worker"]
    assert (job.maps_completed, job.state(0).maps_done, job.watermark_s) == (False, 1, 9)
    finish_map(job, 0, "c/worker", records=1, watermark_s=9)
    assert [place.worker for place in job.places(0)] == ["c/worker", "b/worker"]
    assert job.state(0).records == 21


def test_the_first_reducer_to_finish_wins_even_across_a_restart(job):
    first, second = reduced(1), reduced(2)
    assert job.needs_output_of(first.attempt)
    job.on_reduce_done(first)
    restarted = JobRun(job.log)
    assert restarted.on_reduce_done(second) is None
    restarted.end("done", "", 1)
    assert (restarted.state(1).rows, restarted.state(1).chunks) == (5, (1,))
    assert restarted.needs_output_of(first.attempt)
    assert not restarted.needs_output_of(second.attempt)


def test_a_restart_remembers_where_a_split_has_moved(job):
    job.plan(["first", "second"], 0)
    job.replace_split(job.work.maps[1], "moved", 1)
    assert [task.split for task in JobRun(job.log).work.maps] == ["first", "moved"]


def test_a_map_that_the_review_rejects_runs_again_and_so_do_the_reducers(job):
    job.plan([None] * 2, 0)
    reducer = job.begin(job.work.reduces[0], Attempt("j", "reduce", 0, 0), "a/worker", 0, backup=False)
    rejected = Facts(units=UnitReport(payloads={"power": {"kW": 2}}))
    finish_map(job, 0, reported=({}, rejected))
    finish_map(job, 1, reported=({}, Facts(units=UnitReport(payloads={"power": {"W": 40}}))))
    assert job.review_maps(1) == [reducer]
    assert (job.work.reduces[0].state, job.run_of(reducer.attempt)) == ("idle", None)
    finish_map(job, 0, reported=({}, rejected))
    assert [place.task for place in job.places(0)] == [1]


def test_the_warnings_of_all_maps_reach_the_result(job):
    job.plan([None] * 2, 0)
    for number in (0, 1):
        finish_map(job, number, reported=({}, Facts(suspect_series={"stuck": 3})))
    assert job.state(0).facts.suspect_series == {"stuck": 6}


def test_outputs_that_are_lost_after_they_were_fetched_still_count(job):
    job.plan([None] * 2, 0)
    finish_map(job, 0, "a/worker")
    finish_map(job, 1, "b/worker")
    job.on_worker_lost("a/worker", 0)
    job.on_reduce_done(reduced(1))
    job.on_worker_lost("b/worker", 0)
    state = job.state(0)
    assert (state.maps_done, state.records, state.lost_attempts) == (2, 2, 1)


def test_a_failure_of_an_unknown_task_is_ignored(job):
    assert job.on_failed(Failed(Attempt("j", "map", 1, 0), "it broke", fatal=True), 0) == ""


def test_a_split_of_an_earlier_release_is_read_by_range_to_find_packed_readings(job):
    place = ("g1", ("a/g1",), ((0, 9),), 7, 100)
    log = replace(job.log, keys=b"obs:*")
    assert log.to_read(StoreSplit(*place)) == RangeSplit(*place, KeyRanges((b"obs:*",)))
