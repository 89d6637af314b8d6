"""Tasks refuse totals over Camtrap DP's two levels, so no route depends on a client's check."""

import pytest

from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.jobs import ready_made
from gateway.mapreduce.model.job import JobSource
from gateway.mapreduce.model.levels import LevelReport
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


def test_levels_meet_across_tasks_and_among_many_keys():
    many = set(range(5000))
    events = LevelReport.of(many, set(), "")
    assert LevelReport.merged([events, LevelReport.of(set(), many, "")]).is_mixed
    assert not LevelReport.merged([events, LevelReport.of(set(), {5000}, "")]).is_mixed
    assert LevelReport.merged([LevelReport.of(many, {4999}, "")]).is_mixed
