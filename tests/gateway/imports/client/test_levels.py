"""Executors judge totals over Camtrap DP's two levels, so no route depends on a client's check."""

import pytest

from gateway.mapreduce.executors.deployed import JobApiClient
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.jobs import ready_made
from gateway.mapreduce.model.job import JobSource
from gateway.mapreduce.output.task_diagnostics import task_diagnostics
from gateway.tables.ambiguity import Ambiguous
from tests.gateway.imports.client.list_store import LEVELS_TABLE, exported, rows_of, written
from tests.gateway.mapreduce.scene import Scene
from underlay.errors import InputError

pytestmark = pytest.mark.integration


@pytest.fixture(params=["file", "store", "ndjson", "csv"])
def run(request, store):
    path = written(LEVELS_TABLE)
    store.add(path)
    if request.param == "store":
        return store.result
    if request.param != "file":
        path = exported(store.records, request.param)
    return lambda source: run_local(source, [path])


def own(job):
    return JobSource("own", "own.py", f"from gateway.mapreduce import *\njob = {job}")


@pytest.mark.parametrize(
    ("source", "last_cells", "warns"),
    [
        (ready_made("count"), [3], True),
        (ready_made("count", {"sum": "count", "by": "device,observationLevel"}), [2, 3], False),
        (ready_made("count", {"since": "2025-05-01T05:01Z"}), [2], False),
        (own("Job(lambda r: [('n', r.fields['count'])], lambda _, v: sum(v), records='rows')"), [5], False),
    ],
)
def test_a_count_of_both_levels_gets_a_warning(run, source, last_cells, warns):
    result = run(source)
    assert [row[-1] for row in rows_of(result)] == last_cells
    assert ("mixed-levels" in [warning.code for warning in task_diagnostics(result)]) == warns


@pytest.mark.parametrize(("by", "choice"), [("device", "device,observationLevel"), ("", "observationLevel")])
def test_a_sum_of_both_levels_stops_and_offers_one_for_each(run, by, choice):
    source = ready_made("count", {"sum": "count", "by": by})
    with pytest.raises(Ambiguous) as caught:
        run(source)
    assert [found.parameters for found in caught.value.choices] == [{"by": choice}]
    source = ready_made("count", {"sum": "count", "by": choice})
    assert [row[-1] for row in rows_of(run(source))] == [2, 3]


def test_a_sum_of_both_levels_stops_a_job_file(run):
    source = own("Observations().key('device').aggregate(animals=('count', Sum()))")
    with pytest.raises(InputError, match="a sum of both is too high"):
        run(source)


def test_a_gateway_fails_a_sum_of_levels_that_are_in_different_files(tmp_path, monkeypatch):
    header, event, *media = LEVELS_TABLE.splitlines()
    paths = [tmp_path / "event.csv", tmp_path / "media.csv"]
    for path, rows in zip(paths, [[event], media], strict=True):
        path.write_text("\n".join([header, *rows]))
    scene = Scene("sharded", hosts=3, groups=1)
    state = scene.finished(scene.submit(ready_made("count", {"sum": "count"}), *paths))
    assert (state.state, state.cause, state.rows) == ("failed", "bad-file", 0)
    assert "device,observationLevel" in state.problem

    monkeypatch.setattr(JobApiClient, "job", lambda *_: state)
    with pytest.raises(Ambiguous) as caught:
        JobApiClient("http://127.0.0.1:1").follow(state.id)
    assert [found.parameters for found in caught.value.choices] == [{"by": "device,observationLevel"}]
