"""A job over times without a year runs once, with a warning."""

import pytest

from gateway.mapreduce import JobSource, TableOptions
from gateway.mapreduce.api.job_runs import run
from gateway.mapreduce.engine.messages import Submit
from gateway.mapreduce.model.job import with_table
from gateway.mapreduce.output.task_diagnostics import task_diagnostics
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
    path.write_text("time,power\nMar 31 02:30,5\nMay 01 10:00,5\nOct 25 02:30,5\n")
    return path


def total(term):
    table = TableOptions(time_format="%b %d %H:%M", timezone="Europe/Berlin")
    return with_table(JobSource("total", "total.py", _JOB_FILE.format(term=term)), table)


def submitted(source, log):
    """The final state of a job that no client has checked."""
    engine = Scene()
    return engine.finished(engine.ask(Submit(0, source, (str(log),))).state.id)


def test_a_gateway_warns(log):
    state = submitted(total("t.year"), log)
    assert state.state == "done"
    assert [warning.code for warning in task_diagnostics(state.result(()))] == ["year-guessed"]


def test_the_job_runs_once(log, capfd):
    outcome = run(total("t.year"), "local", [log])
    assert list(outcome.result.rows()) == [(0, 3 * 1900)]
    assert capfd.readouterr().err.count("reducing") == 1
    assert [warning.code for warning in outcome.diagnostics].count("year-guessed") == 1
