"""A name means the same readings in a file, in the store after its import, and in the store's exports."""

import json
from types import SimpleNamespace

import pytest

from gateway.imports.client.checking import InputFiles
from gateway.mapreduce.api import job_runs
from gateway.mapreduce.executors import deployed
from gateway.mapreduce.jobs import ready_made
from gateway.mapreduce.output.diagnosis import diagnose
from gateway.sql import job_sql
from gateway.tables.options import TableOptions
from tests.gateway.imports.client.list_store import answer, exported, written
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
    "Temp (B)": wide("Temp (B)", "Temp (A)"),
    "temp_a": wide("Temp (A)", "Temp (B)"),
    "flow_2": wide("Flow (L/s)", "Flow (MGD)"),
    "power": long("Power", "kW"),
    "WindSpeed": long("wind speed"),
}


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


@pytest.mark.parametrize("parameters", [{"kind": "wind"}, {"kind": "level", "device": "b"}, {}])
def test_a_series_without_readings_gets_a_warning_with_the_known_names(imports, rows_of, parameters):
    imports.add(written(long("level")))
    for paths in ([], ["a.csv"], [exported(imports.records, "ndjson")]):
        outcome = job_runs.run(ready_made("hourly", parameters), "local" if paths else "birdhouse", paths)
        assert not outcome.result.row_count
        (warning,) = (warning for warning in outcome.diagnostics if warning.code == "no-matching-records")
        assert all(name in warning.message for name in ("'level'", "'other'", "'a'"))
        assert rows_of("hourly", *paths, kind="leak", value="litres") == []


def test_an_unknown_column_is_an_error_that_lists_the_known_ones(imports, rows_of):
    imports.add(written(wide("level", "temperature")))
    for paths in ([], ["a.csv"], [exported(imports.records, "ndjson")]):
        with pytest.raises(InputError, match=r"'wind'; the input has .*level"):
            rows_of("hourly", *paths, value="wind")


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
    assert figures(hourly(path, kind="temperature_outside").result.rows()) == [(2, 71)]


def test_two_spellings_of_a_kind_do_not_mix_their_units(imports):
    later = long("power", "W").replace("17000", "17001")
    with pytest.raises(InputError, match="'Power' in kW and 'power' in W"):
        hourly(written(long("Power", "kW")), written(later, "b.csv"), value="power")
    assert figures(hourly("a.csv", "b.csv", kind="power").result.rows()) == [(2, 71)]


@pytest.fixture
def rows_of(imports, monkeypatch):
    """Runs a ready-made job over files, or over the store."""
    client = SimpleNamespace(series=lambda: [(record.kind, record.id.device) for record in imports.records])
    monkeypatch.setattr(job_runs, "gateway", lambda _: client)
    monkeypatch.setattr(deployed, "run_deployed", lambda _, source, *__: (None, imports.result(source)))

    def run(name, *paths, **parameters):
        outcome = job_runs.run(ready_made(name, parameters), "local" if paths else "birdhouse", paths)
        return list(outcome.result.rows())

    return run


@pytest.mark.parametrize("text", [wide("Haze (FTU)"), "time,Haze (FTU)\n1700000000,70\n1700000060,72\n"])
def test_an_unlisted_unit_may_be_left_out(imports, rows_of, text):
    imports.add(written(text))
    for paths in ([], ["a.csv"]):
        assert figures(rows_of("hourly", *paths, kind="haze")) == [(2, 71)]
        assert figures(rows_of("hourly", *paths, value="haze")) == [(2, 71)]
        assert answer("select avg(value) from readings where kind = 'haze'", *paths)[1] == [(71,)]


def test_live_series_have_the_same_lookup(imports, rows_of):
    imports.add(written(long("wind_speed")))
    imports.tables = ()
    assert figures(rows_of("hourly", kind="WindSpeed")) == [(2, 71)]
    assert answer("select avg(value) from readings where kind = 'WindSpeed'")[1] == [(71,)]
    for parameter in ("sum", "by"):
        with pytest.raises(InputError, match=r"'gust'; the input has .*wind_speed"):
            rows_of("count", **{parameter: "gust"})


def test_an_offset_without_a_sign_is_a_question(imports):
    with pytest.raises(InputError, match="UTC-05:00"):
        hourly(written("Date Time Gmt 05:00,temperature\n2025-07-14 09:05,2\n"))


@pytest.mark.parametrize("paths", [[], ["a.csv"]])
def test_camtrap_counts_in_sql_get_a_warning_and_sums_stop(imports, paths):
    header = "deploymentID,eventStart,observationLevel,observationType,scientificName,count\n"
    levels = enumerate(["event", "media", "media"])
    imports.add(
        written(header + "".join(f"a,2025-05-01T05:0{n}Z,{level},animal,fox,1\n" for n, level in levels))
    )
    for query, total, warns in [
        ("select count(*) from source where observationLevel = 'media'", 2, False),
        ("select count(distinct scientificName) from source", 1, False),
        ("select sum(count) from source where observationLevel = 'event'", 1, False),
        ("select count(*) from readings", 3, True),
    ]:
        outcome = job_sql.run_sql(query, paths, TableOptions(), at="store")
        assert list(outcome.result.table().rows) == [(total,)]
        assert ("mixed-levels" in [warning.code for warning in outcome.diagnostics]) == warns
    with pytest.raises(InputError, match="a sum of both is too high"):
        job_sql.run_sql("select sum(count) from source", paths, TableOptions(), at="store")
