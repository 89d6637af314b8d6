"""No executor returns a result that depends on a year which the times lack."""

import pytest

from gateway.mapreduce import JobFailed, JobSource, TableOptions
from gateway.mapreduce.api.job_runs import run
from gateway.mapreduce.engine.messages import Submit
from gateway.mapreduce.model.inputs import AmbiguousFile
from gateway.mapreduce.model.job import with_table
from tests.gateway.mapreduce.scene import Scene

pytestmark = pytest.mark.integration

_JOB_FILE = """
from datetime import datetime
from zoneinfo import ZoneInfo
from gateway.mapreduce import Job

def reducer(_, times_s):
    print("reducing")
    return sum({term} for t in (datetime.fromtimestamp(t_s, ZoneInfo("Europe/Berlin")) for t_s in times_s))

job = Job(lambda record: [(0, record.t_event)], reducer, reduces=1)
"""


@pytest.fixture
def log(tmp_path):
    path = tmp_path / "log.csv"
    # The clocks skip or repeat these times in some years.
    path.write_text("time,power\nMar 31 02:30,5\nMay 01 10:00,5\nOct 25 02:30,5\n")
    return path


def total(term):
    table = TableOptions(time_format="%b %d %H:%M", timezone="Europe/Berlin")
    return with_table(JobSource("total", "total.py", _JOB_FILE.format(term=term)), table)


def submitted(source, log):
    """The final state of a job that no client has checked."""
    engine = Scene()
    return engine.finished(engine.ask(Submit(0, source, (str(log),))).state.id)


@pytest.mark.parametrize("term", ["t.weekday() == 2", "t.year == 2023", "t.year == 19 * 105"])
def test_a_gateway_asks_for_the_year(log, term):
    state = submitted(total(term), log)
    assert state.state == "failed"
    assert "time_format='%b %d %H:%M from " in state.problem


def test_the_year_is_asked_for_before_a_scheduler_is_contacted(log):
    with pytest.raises(AmbiguousFile, match="the times have no year"):
        run(total("t.weekday()"), "dask", [log], scheduler="inproc://none")


def test_a_failing_job_shows_what_it_printed(log, capfd):
    with pytest.raises(JobFailed, match="ZeroDivisionError"):
        run(total("t.hour / 0"), "local", [log])
    assert "reducing" in capfd.readouterr().err


@pytest.mark.slow
def test_local_hours_need_no_year(log, capfd):
    assert list(run(total("t.hour"), "local", [log]).result.rows()) == [(0, 14)]
    assert capfd.readouterr().err.count("reducing") == 1
    assert submitted(total("t.hour"), log).state == "done"
