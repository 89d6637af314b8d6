"""Code over mixed units follows the same rules on every route."""

import json
from contextlib import closing

import pytest

import birdhouse
from birdhouse.queries import QueryResult
from gateway.cluster.client import client_of
from gateway.mapreduce import JobSource
from gateway.mapreduce.api.job_runs import run
from gateway.sql.job_sql import run_sql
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


def outcome_of(code, data, rule=""):
    parameters = {"input.unit.*": rule} if rule else {}
    paths, at = (data, "") if isinstance(data, list) else ([], client_of(data, Role.ADMIN))
    if code.startswith("select"):
        outcome = run_sql(code, paths, birdhouse.TableOptions(), at=at, parameters=parameters)
    else:
        source = JobSource(
            "j", "j.py", f"from birdhouse import Count, Mean, Observations\njob = {code}", parameters
        )
        outcome = run(source, "local" if paths else "birdhouse", paths, at=at)
    return outcome


def answer(code, data, rule=""):
    return pytest.approx(QueryResult(outcome_of(code, data, rule)).rows[0]["x"])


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
def test_tables_and_imports_are_converted_unless_a_rule_says_otherwise(data, route, form, case):
    *terms, written, converted = CASES[case]
    code = mean(form, *terms)
    keep = "as-written" if form == "job" and route != "payloads" else "keep"
    assert answer(code, data, "convert") == converted
    assert answer(code, data, keep) == written
    for rule in [""] if keep == "keep" else ["", "keep"]:
        if route == "payloads":
            with pytest.raises(birdhouse.InputError, match="does not state who converts"):
                answer(code, data, rule)
        else:
            assert answer(code, data, rule) == converted


@pytest.mark.parametrize("route", ["file", "import"])
@pytest.mark.parametrize("form", ["job", "sql"])
def test_a_conversion_is_reported(data, route, form):
    line = (
        "kW converted to W" if route == "file" else "an import has converted readings of 'power' (read in W)"
    )
    for rule in ("", "keep", "as-written"):
        outcome = outcome_of(mean(form, "power", "V", "V"), data, rule)
        text = " ".join([outcome.columns, *(f"{note.message} {note.hint}" for note in outcome.diagnostics)])
        ignores_keep = (form, rule) == ("job", "keep")
        assert (line in text) == (not rule or ignores_keep), rule
        assert ("as-written" in text) == ignores_keep, rule


@pytest.mark.parametrize(
    "code",
    [
        "Observations().where(lambda r: r.device == 'b' and r.value > T).aggregate(x=Count())",
        "Observations(device='b').map(lambda r: [(0, r.value)], lambda _, vs: {'x': sum(v > T for v in vs)})",
        "select count(*) x from readings where device = 'b' and value > T",
    ],
)
def test_a_threshold_for_only_the_converted_device_follows_the_rule(tmp_path, code):
    readings = [("b", "power", value, "kW") for value in (0, 9, 2, 8)]
    paths = [table(tmp_path / "in.csv", [("a", "power", 800, "W"), *readings])]
    assert answer(code.replace("T", "1"), paths) == 3
    code = code.replace("T", "5")
    assert [answer(code, paths, rule) for rule in ("", "as-written")] == [3, 2]


def test_an_import_asks_for_a_missing_year(tmp_path, servers):
    path = tmp_path / "log.csv"
    path.write_text("time,light\nMay 01 10:00,7\n")
    with pytest.raises(birdhouse.InputError, match="the times have no year"):
        birdhouse.import_files(
            path, servers.service.folder, table=birdhouse.TableOptions(time_format="%b %d %H:%M")
        )


@pytest.mark.parametrize("route", ["import"])
@pytest.mark.parametrize("form", ["csv", "ndjson"])
def test_a_reader_exports_an_import_in_its_stored_unit(data, form):
    export = client_of(data, Role.READ).request("GET", f"/api/v1/devices/b/power/observations?format={form}")
    assert b"1000" in export
    assert b"ends_interval" not in export


@pytest.mark.parametrize("route", ["payloads"])
def test_sql_that_calculates_without_an_operator_stops_too(data):
    for terms in (("V", "multiply(V, 1000)"), ("least(V, 5000)", "least(V, 5)")):
        with pytest.raises(birdhouse.InputError, match="does not state who converts"):
            answer(mean("sql", "power", *terms), data)


def test_sql_over_the_store_stops_under_any_spelling_of_the_kind(tmp_path):
    with closing(Servers("off")) as servers:
        folder = servers.service.folder
        for device, value, unit in (("a", 1000, "W"), ("b", 3, "kW")):
            path = tmp_path / f"{device}.csv"
            path.write_text(f"time,Power ({unit}),Rain\n{MAY_S},{value},2\n")
            birdhouse.import_files(path, folder)
        total = "select sum(2 * value) x from readings where kind = '{}'"
        assert answer(total.format("Rain"), folder) == 8
        for kind in ("power", "Power"):
            with pytest.raises(birdhouse.InputError, match="does not state who converts"):
                answer(total.format(kind), folder)
            assert answer(total.format(kind), folder, "convert") == 8000


def test_a_threshold_applies_to_the_stored_unit_of_an_import_with_one_unit(tmp_path):
    readings = [("a", "temperature", value, "°F") for value in (50, 68, 86)]
    with closing(Servers("off")) as servers:
        birdhouse.import_files(table(tmp_path / "in.csv", readings), servers.service.folder)
        for code in (
            "select count(*) x from readings where value > 25",
            "Observations().where(lambda r: r.value > 25).aggregate(x=Count())",
        ):
            assert answer(code, servers.service.folder) == 1
