"""Moving a function to a module, computing a field's name, or adding a log line changes no result."""

import json
import os
import runpy
import shutil
import tempfile
from contextlib import closing
from pathlib import Path

import pytest

import birdhouse
from birdhouse.queries import QueryResult
from gateway.mapreduce.api import job_runs
from tests.matrix.servers import Servers

pytestmark = pytest.mark.integration

TABLE = """time,device,temperature,humidity,sky
2024-05-01T00:00:00Z,a,10,90,rain
2024-05-01T01:00:00Z,a,20,40,sun
"""
FILTERED = "Observations('temperature').where(f).aggregate(x=Mean())"
CASES = {
    "another_reading": ("r.fields.get({}, 0) < 80", "humidity", FILTERED, 20),
    "text": ("{0} in r.fields and r.fields[{0}] == 'rain'", "sky", FILTERED, 10),
    "once_per_row": ("r.fields[{}]", "humidity", "Observations().value(f).aggregate(x=Sum())", 130),
}
"""The body of a function, the column that it reads, the job and its result."""


@pytest.fixture(scope="module")
def modules():
    folder = Path(tempfile.mkdtemp())
    folder.chmod(0o755)  # a service that root starts runs jobs as nobody
    for case, (body, column, _, _) in CASES.items():
        (folder / f"moved_{case}.py").write_text(
            f"def g(r): return {body.format(repr(column))}\ndef f(r): return g(r)"
        )
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(folder)
        patch.setenv("PYTHONPATH", str(folder), prepend=os.pathsep)
        yield folder
    shutil.rmtree(folder)


@pytest.fixture(scope="module")
def servers():
    with closing(Servers("off")) as servers:
        yield servers


@pytest.fixture(params=["file", "export", "store"])
def data(request, modules, servers):
    path = modules / "air.csv"
    path.write_text(TABLE)
    if request.param == "export":
        path = modules / "air.jsonl"
        with path.open("w") as file:
            for n, (value, humidity, sky) in enumerate([(10, 90, "rain"), (20, 40, "sun")]):
                head = {"device": "a", "sequence": n, "kind": "temperature", "t_event": 1_714_521_600 + n}
                print(
                    json.dumps(head | {"payload": {"value": value, "humidity": humidity, "sky": sky}}),
                    file=file,
                )
    if request.param != "store":
        return path
    birdhouse.import_files(path, servers.service.folder)
    return servers.service.folder


def rows_of(job, data):
    if data.is_dir():
        return birdhouse.query(job, data).rows
    # `birdhouse.query` would spend most of the time on starting a process.
    source = job_runs.source_of(job, {}, birdhouse.TableOptions(), reads_files=True)
    return QueryResult(job_runs.run(source, "local", [data])).rows


@pytest.mark.parametrize(
    "case", ["another_reading", pytest.param("text", marks=pytest.mark.slow), "once_per_row"]
)
def test_rewriting_a_job_changes_no_result(data, tmp_path, case):
    body, column, job, expected = CASES[case]
    plain = body.format(repr(column))
    functions = {
        "plain": f"def f(r): return {plain}",
        "moved": f"from moved_{case} import f",
        "computed": f"def f(r): return {body.format(f'{column.upper()!r}.lower()')}",
        "logged": f"def f(r):\n    print(r.kind, r.value, r.device, r.fields['sky'])\n    return {plain}",
    }
    path = tmp_path / "job.py"
    for form, function in functions.items():
        path.write_text(f"from birdhouse import Mean, Observations, Sum\n{function}\njob = {job}\n")
        for file_or_object in (str(path), runpy.run_path(str(path))["job"]):
            assert [row["x"] for row in rows_of(file_or_object, data)] == [expected], form
