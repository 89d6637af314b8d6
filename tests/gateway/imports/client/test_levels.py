"""Tasks refuse totals over Camtrap DP's two levels, so no route depends on a client's check."""

import pytest

from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.jobs import ready_made
from gateway.mapreduce.model.job import JobSource
from gateway.mapreduce.model.levels import MIXED_LEVELS, LevelReport, level_problem
from tests.gateway.imports.client.list_store import LEVELS_TABLE, exported, rows_of, written
from underlay.errors import InputError

pytestmark = pytest.mark.integration


@pytest.fixture(params=["file", "store", "ndjson", "csv"])
def run(request, store):
    path = written(LEVELS_TABLE)
    store.add(path)
    if request.param == "store":
        return store.job
    if request.param != "file":
        path = exported(store.records, request.param)
    return lambda source: rows_of(run_local(source, [path]))


def own(job):
    return JobSource("own", "own.py", f"from gateway.mapreduce import *\njob = {job}")


def test_a_ready_made_job_keeps_the_levels_apart(run):
    with pytest.raises(InputError, match="by=device,observationLevel"):
        run(ready_made("count", {"sum": "count"}))
    with pytest.raises(InputError, match="by=device,observationLevel"):
        run(ready_made("hourly", {"value": "count"}))
    rows = run(ready_made("count", {"sum": "count", "by": "device,observationLevel"}))
    assert rows == [("a", "event", 1, 2), ("a", "media", 2, 3)]


def test_own_code_computes_what_it_says(run):
    assert run(own("Job(lambda r: [('n', r.fields['count'])], lambda _, counts: sum(counts))")) == [("n", 5)]
    assert run(own("Observations().where(lambda r: r.fields.get('mediaID')).aggregate(n=Count())")) == [(2,)]


def problem_of(*tasks):
    return level_problem([LevelReport.of(set(events), set(media), "") for events, media in tasks])


def test_levels_meet_across_tasks_and_among_many_keys():
    many = range(5000)
    assert problem_of((many, []), ([], many)) == MIXED_LEVELS
    assert problem_of((many, [4999])) == MIXED_LEVELS
    assert not problem_of((many, [5000]))
    assert not problem_of((many, []), (many, []))
    assert not problem_of((range(1000), []), ([], range(1000, 2000)))


@pytest.mark.parametrize("count", [1000, 1001, 1002, 5000])
def test_no_number_of_keys_hides_one_that_two_tasks_share(count):
    assert problem_of((range(count), []), ([], [count - 1]))
    assert problem_of(([], range(count)), ([count - 1], []))
