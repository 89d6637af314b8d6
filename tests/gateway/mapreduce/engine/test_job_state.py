"""Which failures of a task cost a record, and which end the job."""

import pytest

from gateway.mapreduce.compute.tasks import BadRecord
from gateway.mapreduce.engine.job_state import FAILURES_MAX, JobLog, JobRun
from gateway.mapreduce.engine.messages import Attempt, Failed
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
