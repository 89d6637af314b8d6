"""Code over mixed units gives the right result on every route, or stops and offers a rule that gives it."""

import json
from contextlib import closing

import pytest

import birdhouse
from birdhouse.queries import QueryResult
from gateway.cluster.client import client_of
from gateway.mapreduce import JobFailed, JobSource
from gateway.mapreduce.api.job_runs import run
from gateway.mapreduce.api.job_sql import run_sql
from gateway.mapreduce.executors.deployed import JobApiClient, run_deployed
from gateway.mapreduce.model.inputs import AmbiguousFile
from gateway.mapreduce.model.job import with_table
from tests.matrix.servers import Servers
from underlay.security.credentials import Role

pytestmark = pytest.mark.integration

MAY_S = 1_714_557_600
READINGS = [
    ("a", "power", 1000, "W"),
    ("b", "power", 1, "kW"),
    ("a", "temperature", 20, "°C"),
    ("b", "temperature", 68, "°F"),
]
CASES = {
    "factor": ("power", "V", "V * 1000", 1000, 500500),
    "fahrenheit": ("temperature", "V", "(V - 32) / 1.8", 20, 20 / 3),
    "none": ("power", "V", "V", 500.5, 1000),
    "threshold": ("power", "V > 2000", "V > 2", 0, 0.5),
}
"""The kind, the terms for the devices a and b, and their mean with written and with converted values."""


def table(path, readings):
    rows = [f"{MAY_S + n},{','.join(map(str, reading))}\n" for n, reading in enumerate(readings)]
    path.write_text("time,device,kind,value,unit\n" + "".join(rows), "utf-8")
    return path


@pytest.fixture(scope="module")
def servers():
    with closing(Servers("off")) as servers:
        yield servers


@pytest.fixture
def data(route, servers, tmp_path):
    file, export = table(tmp_path / "in.csv", READINGS), tmp_path / "export.jsonl"
    with export.open("w") as lines:
        for n, (device, kind, value, unit) in enumerate(READINGS):
            head = {"device": device, "sequence": n, "kind": kind, "t_event": MAY_S}
            print(json.dumps(head | {"payload": {"value": value, "unit": unit}}), file=lines)
    if route == "import":
        birdhouse.import_files(file, servers.service.folder)
        return servers.service.folder
    return [file if route == "file" else export]


def answer(code, data, rule=""):
    parameters = {"input.unit.*": rule} if rule else {}
    paths, at = (data, "") if isinstance(data, list) else ([], client_of(data, Role.ADMIN))
    if code.startswith("select"):
        outcome = run_sql(code, paths, birdhouse.TableOptions(), at=at, parameters=parameters)
    else:
        source = JobSource(
            "j", "j.py", f"from birdhouse import Count, Mean, Observations\njob = {code}", parameters
        )
        outcome = run(source, "local" if paths else "birdhouse", paths, at=at)
    return pytest.approx(QueryResult(outcome).rows[0]["x"])


def offered_rules(code, data, rule=""):
    with pytest.raises(AmbiguousFile, match="may expect it unconverted") as refusal:
        answer(code, data, rule)
    return [choice.parameters["input.unit.*"] for choice in refusal.value.choices]


def mean(form, kind, of_a, of_b):
    if form == "sql":
        term = f"if(device = 'b', {of_b}, {of_a})::double".replace("V", "value")
        return f"select avg({term}) x from readings where kind = '{kind}'"
    term = f"float({of_b} if r.device == 'b' else {of_a})".replace("V", "r.value")
    return f"Observations('{kind}').value(lambda r: {term}).aggregate(x=Mean())"


@pytest.mark.parametrize("route", ["file", "import", "payloads"])
@pytest.mark.parametrize("form", ["job", "sql"])
@pytest.mark.parametrize(
    "case",
    ["factor", "none", *(pytest.param(case, marks=pytest.mark.slow) for case in ("fahrenheit", "threshold"))],
)
def test_no_route_converts_twice(data, route, form, case):
    *terms, written, converted = CASES[case]
    code = mean(form, *terms)
    keep = "as-written" if form == "job" and route != "payloads" else "keep"
    assert answer(code, data, "convert") == converted
    assert answer(code, data, keep) == written
    for rule in [""] if keep == "keep" else ["", "keep"]:
        if case == "none":
            assert answer(code, data, rule) == converted
        elif route == "payloads":
            assert answer(code, data, rule) == written
        else:
            assert offered_rules(code, data, rule) == ["convert", keep]


@pytest.mark.parametrize("form", ["job", "sql"])
@pytest.mark.parametrize(
    ("terms", "expected"),
    [
        (("power", "V", "V * 1.01"), 1005),
        (("power", "V", "V * -3"), -1000),
        (("power", "V * 1000", "V * 1000"), 1e6),
        (("power", "V > 500", "V > 1500"), 0.5),
        (("power", "0", "V"), 500),
        (("temperature", "V", "V + 2"), 21),
        (("power", "0", "V * 1000"), None),
        (("power", "V / 1000", "V"), None),
        (("temperature", "V > 25", "V > 77"), None),
    ],
)
def test_a_table_stops_only_code_that_may_expect_its_units(tmp_path, form, terms, expected):
    paths = [table(tmp_path / "in.csv", READINGS)]
    if expected:
        assert answer(mean(form, *terms), paths) == expected
    else:
        assert offered_rules(mean(form, *terms), paths)


@pytest.mark.parametrize(
    ("formula", "expected"),
    [
        ("a / b", 0.25),
        ("b - a - c", 1200),
        ("100 * (a + c) / b", 40),
        ("a / b / 1000", None),
        ("a * b * 1000", None),
        ("round(a / b / 1000, 2)", None),
        ("b * 1000 - a - c", None),
    ],
)
def test_a_formula_over_several_tables_does_not_convert_twice(tmp_path, formula, expected):
    paths = [
        table(tmp_path / "1.csv", [("a", "power", 500, "W"), ("c", "power", 300, "W")]),
        table(tmp_path / "2.csv", [("b", "power", 2, "kW")]),
    ]
    operands = ", ".join(f"max(value) filter (device = '{name}') {name}" for name in "abc")
    reducer = f"lambda _, values: {{'x': (lambda a, b, c: {formula})(**dict(values))}}"
    for code in (
        f"Observations('power').map(lambda r: [(0, (r.device, r.value))], {reducer})",
        f"select {formula} x from (select {operands} from readings)",
    ):
        if expected:
            assert answer(code, paths) == expected
        else:
            assert offered_rules(code, paths)


def test_a_conversion_by_time_is_not_repeated(tmp_path):
    paths = [table(tmp_path / "in.csv", [("a", "power", 800, "W"), ("a", "power", 2, "kW")])]
    for code in (
        f"Observations().value(lambda r: r.value * (1000 if r.t_event > {MAY_S} else 1)).aggregate(x=Mean())",
        f"select avg(value * if(t_event > {MAY_S}, 1000, 1)) x from readings",
    ):
        assert answer(code, paths, offered_rules(code, paths)[1]) == 1400


@pytest.mark.parametrize(
    "code",
    [
        "Observations().value(lambda r: r.value * (1000 if r.device[1:] == '35' else 1)).aggregate(x=Mean())",
        "select avg(value * if(device like '%35', 1000, 1)) x from readings",
    ],
)
def test_a_factor_for_one_of_many_devices_is_found(tmp_path, code):
    readings = [(f"b{n:02}", "power", 2 * (n == 35), "kW") for n in range(1, 40)]
    paths = [table(tmp_path / "in.csv", [("a", "power", 2000, "W"), *readings])]
    assert answer(code, paths, offered_rules(code, paths)[1]) == 100


@pytest.mark.parametrize(
    ("of_a", "of_b", "written"),
    [("least(V, 5000)", "least(V, 5)", 500.5), ("V", "multiply(V, 1000)", 1000), ("V = 1000", "V = 1", 1)],
)
def test_sql_without_an_arithmetic_operator_is_tried(tmp_path, of_a, of_b, written):
    code, paths = mean("sql", "power", of_a, of_b), [table(tmp_path / "in.csv", READINGS)]
    assert answer(code, paths, offered_rules(code, paths)[1]) == written


@pytest.mark.parametrize(
    "code",
    [
        "Observations().where(lambda r: r.device == 'b' and r.value > T).aggregate(x=Count())",
        "Observations(device='b').map(lambda r: [(0, r.value)], lambda _, vs: {'x': sum(v > T for v in vs)})",
        "select count(*) x from readings where device = 'b' and value > T",
    ],
)
def test_a_threshold_for_only_the_converted_device_stops_if_the_rules_differ(tmp_path, code):
    readings = [("b", "power", value, "kW") for value in (0, 9, 2, 8)]
    paths = [table(tmp_path / "in.csv", [("a", "power", 800, "W"), *readings])]
    assert answer(code.replace("T", "1"), paths) == 3
    code = code.replace("T", "5")
    assert [answer(code, paths, rule) for rule in offered_rules(code, paths)] == [3, 2]


def test_an_import_asks_for_a_missing_year(tmp_path, servers):
    path = tmp_path / "log.csv"
    path.write_text("time,light\nMay 01 10:00,7\n")
    with pytest.raises(birdhouse.InputError, match="the times have no year"):
        birdhouse.import_files(
            path, servers.service.folder, table=birdhouse.TableOptions(time_format="%b %d %H:%M")
        )


def test_a_job_sent_over_http_asks_for_a_year_only_if_it_needs_one(servers):
    path = servers.folder("yearless") / "log.csv"
    path.write_text("time,light\nMay 01 10:00,7\n")
    client = JobApiClient(client_of(servers.service.folder, Role.ADMIN))

    def rows(key):
        text = f"from birdhouse import Job\njob = Job(lambda r: [({key}, r.value)], lambda _, vs: sum(vs))"
        source = with_table(JobSource("j", "j.py", text), birdhouse.TableOptions(time_format="%b %d %H:%M"))
        _, result = run_deployed(client, source, [path])
        return list(result.rows())

    assert rows("r.t_event // 3600 % 24") == [(10, 7)]
    with pytest.raises(JobFailed, match="the times have no year"):
        rows("r.t_event // 86400 % 7")


@pytest.mark.parametrize("route", ["import"])
@pytest.mark.parametrize("form", ["csv", "ndjson"])
def test_a_reader_exports_an_import_in_its_stored_unit(data, form):
    export = client_of(data, Role.READ).request("GET", f"/api/v1/devices/b/power/observations?format={form}")
    assert b"1000" in export
    assert b"ends_interval" not in export


@pytest.mark.parametrize("route", ["payloads"])
def test_sql_without_an_operator_is_tried_on_stored_readings(data):
    assert answer(mean("sql", "power", "V", "multiply(V, 1000)"), data) == 1000
    with pytest.raises(AmbiguousFile):
        answer(mean("sql", "power", "least(V, 5000)", "least(V, 5)"), data)


def test_a_threshold_applies_to_the_stored_unit_of_an_import_with_one_unit(tmp_path):
    readings = [("a", "temperature", value, "°F") for value in (50, 68, 86)]
    with closing(Servers("off")) as servers:
        birdhouse.import_files(table(tmp_path / "in.csv", readings), servers.service.folder)
        for code in (
            "select count(*) x from readings where value > 25",
            "Observations().where(lambda r: r.value > 25).aggregate(x=Count())",
        ):
            assert answer(code, servers.service.folder) == 1
