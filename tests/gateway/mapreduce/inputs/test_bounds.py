"""Every job takes the parameters `since` and `until`."""

import pytest

from gateway.mapreduce import JobSource
from gateway.mapreduce.data.errors import JobFailed
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.jobs import names, ready_made
from gateway.mapreduce.loading.job_input import expected_input
from gateway.mapreduce.loading.job_loading import load
from gateway.mapreduce.model.job import with_table
from gateway.sql.job_sql import run_sql
from gateway.tables.options import TableOptions
from tests.gateway.mapreduce.scene import IMPORT
from underlay.errors import InputError


@pytest.mark.parametrize("name", sorted(set(names()) - {"wordcount", "index"}))
def test_a_ready_made_job_takes_bounds(name):
    selection = load(ready_made(name, {"since": "1970-01-02", "until": "1970-01-02T03:00+02:00"})).source
    assert (selection.since_s, selection.until_s) == (86_400, 90_000)


def test_a_time_without_an_offset_is_in_the_zone_of_the_windows_or_the_table():
    since, zone = {"since": "1970-01-02"}, {"timezone": "Europe/Berlin"}
    assert load(ready_made("hourly", since | zone)).source.since_s == 82_800
    assert load(with_table(ready_made("age", since), TableOptions(**zone))).source.since_s == 82_800


@pytest.mark.parametrize(("until", "problem"), [("1688169600000", "milliseconds"), ("2024", "2024-01-01")])
def test_sql_refuses_an_ambiguous_bound(until, problem):
    with pytest.raises(InputError, match=problem):
        run_sql("select 1", [], TableOptions(), until=until)


def test_bounds_never_widen_a_jobs_selection():
    text = IMPORT + "job = Observations(since=10, until=30).aggregate(n=Count())"
    selection = load(JobSource("j", "j.py", text, {"since": 5, "until": "20"})).source
    assert (selection.since_s, selection.until_s) == (10, 20)


@pytest.mark.integration
def test_windows_are_filled_between_the_bounds(tmp_path):
    path = tmp_path / "t.csv"
    path.write_text("device,kind,t_event,value\na,temperature,0,3\na,temperature,7200,5\n")
    result = run_local(ready_made("hourly", {"since": 3600, "until": 14_400, "fill": "empty"}), [path])
    assert [row["n"] for _, row in result.rows()] == [0, 1, 0]


@pytest.mark.parametrize(
    ("name", "bounds", "problem"),
    [
        ("hourly", {"since": "yesterday"}, "since: .*yesterday"),
        ("hourly", {"until": "2024"}, "write 2024-01-01"),
        ("hourly", {"since": "2024-02-01", "until": "2024-01-01"}, "must be before"),
        ("hourly", {"until": "1688169600000"}, "until: .*milliseconds"),
        ("hourly", {"since": "1701011200000"}, "since: .*milliseconds"),
        ("hourly", {"since": 1688169600000}, "since: .*milliseconds"),
        ("wordcount", {"since": "2024-01-01"}, "lines of text"),
    ],
)
def test_bad_bounds_are_refused(name, bounds, problem):
    with pytest.raises(JobFailed, match=problem):
        expected_input(ready_made(name, bounds))
