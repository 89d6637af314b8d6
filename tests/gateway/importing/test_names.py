"""A name means the same readings in a file, in the store after its import, and in the store's exports."""

import asyncio
import json
from pathlib import Path
from types import SimpleNamespace

import pytest

from gateway.http.reads import _EXPORTS
from gateway.import_records.tables import REMAINDER_KIND
from gateway.importing.checking import InputFiles
from gateway.mapreduce.api import job_runs, job_sql
from gateway.mapreduce.jobs import ready_made
from gateway.mapreduce.output.diagnosis import diagnose
from tests.gateway.importing.test_same_answers import answer, store, written  # noqa: F401
from underlay.data.tables.options import TableOptions
from underlay.errors import InputError

pytestmark = pytest.mark.integration


def wide(heading, other="Other"):
    return f'time,device,"{other}","{heading}"\n1700000000,Site 1,1,70\n1700000060,Site 1,2,72\n'


def long(kind, unit=""):
    rows = [
        f"1700000000,a,other,1,{unit}",
        f"1700000000,a,{kind},70,{unit}",
        f"1700000060,a,{kind},72,{unit}",
    ]
    return "\n".join(["time,device,kind,value,unit", *rows, ""])


CASES = {
    "CO2": wide("CO₂(ppm)"),
    "Humidity(%)": wide("Humidity(%)"),
    "Temp (°F)": wide("Temp (°F)"),
    "temperature": wide("Temp"),
    "Water Temp": wide("Water Temp, °C"),
    "Temperature (outside)": wide("Temperature (outside)", "Temperature (inside)"),
    "Soil (10 cm)": wide("Soil (10 cm) [%]", "Soil (20 cm) [%]"),
    "PM10": wide("PM10 (µg/m³)", "PM1.0 (µg/m³)"),
    "Höhe [m]": wide("Höhe [m]"),
    "power": long("Power", "kW"),
    "WindSpeed": long("wind speed"),
}


def exported(records, format_):
    async def pages():
        yield SimpleNamespace(observations=[record for record in records if record.kind != REMAINDER_KIND])

    async def body():
        return b"".join([piece async for piece in _EXPORTS[format_][0](pages())])

    return written(asyncio.run(body()).decode(), f"export.{format_}")


def hourly(*paths, **parameters):
    return job_runs.run(ready_made("hourly", parameters), "local", paths)


def figures(rows):
    return [(row["n"], row["mean"]) for _, row in rows]


@pytest.fixture
def imports(request):
    return request.getfixturevalue("store")


@pytest.mark.parametrize("parameter", ["kind", "value"])
@pytest.mark.parametrize("name", CASES)
def test_every_route_gives_the_same_answer_and_copies_count_once(imports, name, parameter):
    path = written(CASES[name])
    imports.add(path)
    lines, table = exported(imports.records, "ndjson"), exported(imports.records, "csv")
    for paths in ([path], [lines], [table], [path, lines], [table, path]):
        assert figures(hourly(*paths, **{parameter: name}).result.rows()) == [(2, 71)], paths
    assert [row[-4:-2] for row in imports.job(ready_made("hourly", {parameter: name}))] == [(2, 71)]


@pytest.mark.parametrize("name", ["CO2", "Temperature (outside)", "power"])
def test_sql_finds_a_kind_on_every_route(imports, monkeypatch, name):
    path = written(CASES[name])
    imports.add(path)
    query = f"select avg(value) from readings where kind = '{name}'"
    assert answer(query)[1] == [(71,)]
    monkeypatch.setattr(job_sql, "run", job_runs.run)
    for file in (path, exported(imports.records, "ndjson")):
        assert answer(query, file)[1] == [(71,)]
    outcome = job_sql.run_sql("from readings where kind = 'wind'", [path], TableOptions())
    assert any("kind 'wind'; the input has" in warning.message for warning in outcome.diagnostics)


def test_a_value_of_an_export_is_converted_like_its_kind(imports):
    series = {"device": "a", "kind": "power", "sequence": 1}
    lines = [
        json.dumps({**series, "t_event": value, "payload": {"value": value, "unit": unit}}) + "\n"
        for value, unit in [(1, "kW"), (500, "W")]
    ]
    assert figures(hourly(written("".join(lines), "a.ndjson"), value="power").result.rows()) == [(2, 750)]


@pytest.mark.parametrize(("parameter", "listed"), [("kind", "level"), ("value", "level"), ("device", "Site")])
def test_an_unknown_name_is_an_error_that_lists_the_known_ones(imports, parameter, listed):
    imports.add(written(wide("level", "temperature")))
    for path in ("a.csv", exported(imports.records, "ndjson")):
        with pytest.raises(InputError, match=f"'wind'; the input has .*{listed}"):
            hourly(path, **{parameter: "wind"})
    source = ready_made("hourly", {parameter: "wind"})
    result = job_runs.run_local(source, [Path("a.csv")])
    with pytest.raises(InputError, match=f"'wind'; the input has .*{listed}"):
        diagnose(source, (), result, stored=[("level", "Site"), ("temperature", "Site")])
    assert diagnose(source, (), result, stored=[])


def test_an_empty_period_is_no_error(imports):
    outcome = hourly(written(CASES["CO2"]), kind="CO2", since="2030-01-01")
    assert not outcome.result.records
    assert diagnose(outcome.source, (), outcome.result, stored=[("co2-0123abcd", "a")])


def test_a_series_with_a_label_as_its_unit_is_continued(imports):
    def request(method, url):
        first = {"t_event": 5.0, "payload": {"value": 1, "unit": "inside"}}
        return json.dumps({"observations": [first] if "/temperature/" in url else []})

    path = written(CASES["Temperature (outside)"])
    inputs = InputFiles([path], TableOptions(), keep_conflicts=False, client=SimpleNamespace(request=request))
    fields = [(field.name, field.unit) for field in inputs.tables[0].layout.fields]
    assert fields == [("temperature", "inside"), ("temperature_outside", "")]
    assert figures(hourly(path, kind="temperature_2").result.rows()) == [(2, 71)]


@pytest.mark.parametrize("parameter", ["kind", "value"])
def test_two_spellings_of_a_kind_do_not_mix_their_units(imports, parameter):
    later = long("power", "W").replace("17000", "17001")
    with pytest.raises(InputError, match="'Power' in kW and 'power' in W"):
        hourly(written(long("Power", "kW")), written(later, "b.csv"), **{parameter: "power"})
