"""Moving a function to a module, computing a field's name, or adding a log line changes no result."""

import json
import os
import re
import runpy
import shutil
import tempfile
from contextlib import closing
from pathlib import Path

import pytest

import birdhouse
from birdhouse.queries import QueryResult
from gateway.mapreduce.api import job_runs
from gateway.mapreduce.executors import deployed
from gateway.mapreduce.jobs import names, ready_made
from gateway.mapreduce.loading.job_loading import load
from gateway.mapreduce.loading.objects import object_source
from gateway.mapreduce.model.job import IMPORTED_PARAMETER
from tests.matrix.servers import Servers
from underlay.errors import BirdhouseError

pytestmark = pytest.mark.integration

TABLE = """time,device,temperature,humidity,sky
2024-05-01T00:00:00Z,a,10,90,rain
2024-05-01T01:00:00Z,a,20,40,sun
"""
FILTERED = "Observations('temperature').where(f).aggregate(x=Mean())"
CASES = {
    "another_reading": ("r.fields.get({}, 0) < 80", "humidity", FILTERED, 20),
    "text": ("{0} in r.fields and r.fields[{0}] == 'rain'", "sky", FILTERED, 10),
    "once_per_row": (
        "r.fields[{}]",
        "humidity",
        "Observations(records='rows').value(f).aggregate(x=Sum())",
        130,
    ),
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
    installed = folder / "site-packages"
    installed.mkdir()
    (installed / "pond.py").write_text("def depth(r): return r.fields.get('depth', 0)")
    with pytest.MonkeyPatch.context() as patch:
        for path in (folder, installed):
            patch.syspath_prepend(path)
            patch.setenv("PYTHONPATH", str(path), prepend=os.pathsep)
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
        "other_object": "class Site: kind = value = 1\n"
        f"def f(r, site=Site): return site.kind and site.value and ({plain})",
        "logged": f"def f(r):\n    print(r.kind, r.value, r.device, r.fields['sky'])\n    return {plain}",
    }
    path = tmp_path / "job.py"
    for form, function in functions.items():
        path.write_text(f"from birdhouse import Mean, Observations, Sum\n{function}\njob = {job}\n")
        for file_or_object in (str(path), runpy.run_path(str(path))["job"]):
            assert [row["x"] for row in rows_of(file_or_object, data)] == [expected], form


@pytest.mark.parametrize("data", ["file", "store"], indirect=True)
@pytest.mark.parametrize(("records", "expected"), [("rows", 130), ("readings", 260)])
def test_a_job_states_rows_or_readings(data, tmp_path, records, expected):
    path = tmp_path / "job.py"
    for condition in ("1", "r.kind", "getattr(r, 'kind')"):
        path.write_text(
            "from birdhouse import Observations, Sum\n"
            f"def f(r): return {condition} and r.fields.get('humidity')\n"
            f"job = Observations(records={records!r}).value(f).aggregate(x=Sum())\n"
        )
        assert [row["x"] for row in rows_of(str(path), data)] == [expected], condition


@pytest.mark.parametrize("data", ["file", "store"], indirect=True)
@pytest.mark.parametrize(
    "job",
    [
        "value(lambda r: r.kind and r.fields['humidity']).aggregate(x=Sum())",
        "value(lambda r: r.kind and r.fields['HUMIDITY'.lower()]).aggregate(x=Sum())",
        "value(logged).aggregate(x=Sum())",
        "where(lambda r: r.kind).aggregate(x=('humidity', Sum()))",
        "aggregate(x=('humidity', Sum()), y=Sum())",
    ],
)
def test_a_job_that_reads_columns_and_readings_stops(data, tmp_path, job):
    path = tmp_path / "job.py"
    path.write_text(
        "from birdhouse import Observations, Sum\n"
        "def logged(r):\n    print(r.kind)\n    return r.fields['humidity']\n"
        f"job = Observations().{job}\n"
    )
    with pytest.raises(BirdhouseError, match=r'(?s)records="rows".*records="readings"'):
        rows_of(str(path), data)


POND = "time,device,Water Temp (°F),depth\n2024-05-01T00:00:00Z,p,50,3\n2024-05-01T01:00:00Z,p,68,4\n"
METERS = (
    "time,device,kind,value,unit\n2024-05-01T00:00:00Z,m,power,500,W\n2024-05-01T00:00:00Z,n,power,2,kW\n"
)
PROBES = "station,sensor,time,moisture,salt\n" + "".join(
    f"s,{sensor},2024-06-01T10:{n}0Z,{value},1.5\n"
    for n in range(2)
    for sensor, value in (("top", 30), ("low", 10))
)
VISITS = "time,Bird Species\n2024-05-01T00:01:00Z,tit\n2024-05-01T00:01:00Z,wren\n2024-05-01T00:08:00Z,tit\n"
WARM = "Observations('water_temp').where(lambda r: r.fields[{}] > 60).aggregate(x=Sum())"
HIDDEN = {
    "installed": (POND, "Observations().value(depth).aggregate(x=Sum())", 7),
    "wrapped": (POND, "Observations().value(lambda r: depth(r)).aggregate(x=Sum())", 7),
    "only_logged": (POND, "Observations(device='p', records='readings').value(logged).aggregate(x=Sum())", 4),
    "other_table": (
        METERS,
        "Observations(device='m', records='readings')"
        ".where(lambda r: not r.fields.get('depth') and r.kind).aggregate(x=Sum())",
        500,
    ),
    "computed_kind": (POND, "Observations('Water ' + 'Temp (°F)').aggregate(x=Sum())", 118),
    "fahrenheit": (POND, WARM.format("'Water ' + 'Temp'"), 68),
    "unrelated": (
        POND,
        "Observations().value(lambda r, c='depth': r.fields.get(c, 1)).aggregate(x=Sum())",
        7,
    ),
    "computed_unrelated": (
        POND,
        "Observations().value(lambda r: r.fields.get('DEPTH'.lower(), 1)).aggregate(x=Sum())",
        7,
    ),
    "skips_unrelated": (
        POND,
        "Observations().value(lambda r, c='depth': r.fields.get(c)).aggregate(x=Sum())",
        7,
    ),
    "adds_zero_for_unrelated": (
        POND,
        "Observations().value(lambda r, c='depth': r.fields.get(c, 0)).aggregate(x=Sum())",
        7,
    ),
    "kept_column": (POND, "Observations('water_temp', units='keep').aggregate(x=Sum())", 118),
    "kept_rows": (
        METERS,
        "Observations('power', units='keep').value(lambda r: r.value).aggregate(x=Sum())",
        502,
    ),
}
NEED_NO_ADVICE = ("only_logged", "other_table", "computed_kind", "kept_column", "kept_rows")
ADVICE = r'(records="\w+", )?(kinds|columns)=\[.*?\]|records="\w+"|units="keep"'
HEAD = """from functools import partial
from birdhouse import Mean, Observations, Sum
from pond import depth
def logged(r):
    print(r.fields["htped"[::-1]])
    return 1
"""


@pytest.fixture(scope="module")
def shared_servers():
    with closing(Servers("off")) as servers:
        yield servers


@pytest.fixture
def store(modules, shared_servers):
    """A store with unrelated tables."""
    servers = shared_servers
    for name, table in (("pond.csv", POND), ("meters.csv", METERS), ("visits.csv", VISITS)):
        if not (modules / name).exists():
            (modules / name).write_text(table)
            birdhouse.import_files(modules / name, servers.service.folder)
    return servers.service.folder


def rows_after_advice(path, data):
    """The rows of a job file, after adding the first line that each of its errors suggests."""
    for _ in range(2):
        try:
            return rows_of(str(path), data)
        except BirdhouseError as error:
            advice = re.search(ADVICE, str(error))
            if not advice:
                raise
            declared = f"Observations = partial(Observations, {advice[0]})\njob ="
            path.write_text(path.read_text().replace("job =", declared))
    return rows_of(str(path), data)


@pytest.mark.parametrize("route", ["file", "store"])
@pytest.mark.parametrize("case", HIDDEN)
def test_hidden_names_and_kept_units_give_one_result(store, tmp_path, case, route):
    table, job, expected = HIDDEN[case]
    path, file = tmp_path / "job.py", tmp_path / "in.csv"
    path.write_text(f"{HEAD}job = {job}\n")
    file.write_text(table)
    data = store if route == "store" else file
    rows = rows_of(str(path), data) if case in NEED_NO_ADVICE else rows_after_advice(path, data)
    assert [row["x"] for row in rows] == [expected]


SPELLINGS = {
    "series": (PROBES, "('moisture', columns=['sensor']).where(lambda r: r{}).key('device')", "sensor"),
    "device": (
        PROBES,
        "('moisture', columns=['sensor']).where(lambda r: r.fields['sensor']).key(lambda r: r{})",
        ".device",
    ),
    "value": (
        POND,
        "(device='p', records='readings').value(lambda r: r.fields['depth'] * (r{} or 0))",
        ".value",
    ),
    "kind": (
        POND,
        "(device='p', records='readings').value(lambda r: r.fields['depth']).key(lambda r: r{})",
        ".kind",
    ),
    "length": (POND, "('water_temp').where(lambda r: r{}).value(lambda r: len(r.fields))", "depth"),
    "listed": (
        POND,
        "('water_temp').where(lambda r: r{}).value(lambda r: int(3 in r.fields.values()))",
        "depth",
    ),
    "event": (VISITS, "('event').value(lambda r: len(r{} or ''))", "bird species"),
    "only_events": (
        VISITS,
        "(records='rows', columns=['Bird Species']).value(lambda r: len(r{} or '?'))",
        "Bird Species",
    ),
}
"""A table, a job, and the column or attribute that it reads."""


@pytest.mark.parametrize("case", SPELLINGS)
def test_a_computed_name_gives_the_result_of_a_literal(store, tmp_path, case):
    table, job, name = SPELLINGS[case]
    path, file = tmp_path / "job.py", tmp_path / "in.csv"
    file.write_text(table)
    literal, computed = f".fields.get({name!r})", f".fields.get({name[::-1]!r}[::-1])"
    if name.startswith("."):
        literal, computed = name, f".__getattribute__({name[:0:-1]!r}[::-1])"
    for data in [file] if table == PROBES else [file, store]:
        path.write_text(f"{HEAD}job = Observations{job.format(literal)}.aggregate(x=Sum())\n")
        expected = rows_of(str(path), data)
        assert expected
        path.write_text(f"{HEAD}job = Observations{job.format(computed)}.aggregate(x=Sum())\n")
        assert rows_of(str(path), data) == expected, data


DEPTH = "value(lambda r, c='depth': r.fields.get(c, 0))"
RELEASED = {
    "window": (f"(records='rows', columns=['depth']).{DEPTH}.window('1h').aggregate(x=Sum())", [3, 4]),
    "key": (f"(device='[mp]', records='readings').key('device').{DEPTH}.aggregate(x=Mean())", [0, 3.5]),
}
"""A job over the store, and its result in release 0.4.0."""


@pytest.mark.parametrize("case", RELEASED)
def test_released_jobs_keep_their_results_with_a_declaration(store, tmp_path, case):
    job, expected = RELEASED[case]
    path = tmp_path / "job.py"
    path.write_text(f"{HEAD}job = Observations{job}\n")
    assert sorted(row["x"] for row in rows_of(str(path), store)) == expected


def test_a_computed_kind_needs_no_help_from_the_client(store, tmp_path, monkeypatch):
    monkeypatch.setattr(deployed, "with_names", lambda source: source)  # as with plain HTTP
    _, job, expected = HIDDEN["computed_kind"]
    path = tmp_path / "job.py"
    path.write_text(f"{HEAD}job = {job}\n")
    assert [row["x"] for row in rows_after_advice(path, store)] == [expected]


def test_sql_keeps_the_units_of_imported_tables(store):
    keep = {"input.unit.*": "keep"}
    query = "SELECT value FROM readings WHERE kind IN ('power', 'water_temp') ORDER BY 1"
    assert [row["value"] for row in birdhouse.query(query, store, parameters=keep).rows] == [2, 50, 68, 500]
    with pytest.raises(BirdhouseError, match="only one of"):
        birdhouse.query("SELECT depth, r.value FROM source, readings r", store, parameters=keep)


def test_imports_do_not_make_ready_made_or_declarative_jobs_read_other_kinds():
    readings = birdhouse.Observations("light").key("device")
    jobs = [readings.aggregate(x=birdhouse.Mean()), readings.join(birdhouse.Observations("rain"))]
    for source in [*map(ready_made, names()), *(object_source(job, {}) for job in jobs)]:
        without_imports = load(source).key_ranges
        source.parameters[IMPORTED_PARAMETER] = "{}"
        assert load(source).key_ranges == without_imports, source.name
