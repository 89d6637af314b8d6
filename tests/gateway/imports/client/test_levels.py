"""Tasks warn of totals over Camtrap DP's two levels, so no route depends on a client's check."""

import pytest

from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.jobs import ready_made
from gateway.mapreduce.model.job import JobSource
from gateway.mapreduce.output.task_diagnostics import task_diagnostics
from tests.gateway.imports.client.list_store import LEVELS_TABLE, exported, rows_of, written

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
        (ready_made("count", {"sum": "count"}), [5], True),
        (ready_made("count"), [3], True),
        (ready_made("count", {"sum": "count", "by": "device,observationLevel"}), [2, 3], False),
        (ready_made("count", {"since": "2025-05-01T05:01Z"}), [2], False),
        (own("Job(lambda r: [('n', r.fields['count'])], lambda _, counts: sum(counts))"), [5], False),
    ],
)
def test_a_total_of_both_levels_gets_a_warning(run, source, last_cells, warns):
    result = run(source)
    assert [row[-1] for row in rows_of(result)] == last_cells
    assert ("mixed-levels" in [warning.code for warning in task_diagnostics(result)]) == warns
