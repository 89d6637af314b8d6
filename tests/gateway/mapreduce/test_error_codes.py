"""The values of its column decide whether a number is an error code, alike on every route."""

from pathlib import Path

import duckdb
import msgspec
import pytest

from gateway.imports.client.checking import InputFiles
from gateway.mapreduce.api.job_runs import run
from gateway.mapreduce.compute import input_size
from gateway.mapreduce.compute.stored_series import StoredSeries
from gateway.mapreduce.jobs import ready_made
from gateway.mapreduce.model.job import JobSource, with_table
from gateway.sql import job_sql
from gateway.tables.ambiguity import Ambiguous
from gateway.tables.checking.code_search import matching_lines
from gateway.tables.checking.profile import SENTINELS
from gateway.tables.options import TableOptions
from gateway.tables.schema_saving import common_schema
from gateway.tables.selection import layouts_for
from tests.gateway.imports.client.list_store import Store, answer, written
from tests.gateway.mapreduce.scene import IMPORT
from tests.gateway.tables.layouts import layout_of
from underlay.errors import InputError

pytestmark = pytest.mark.integration

START_S = 1_740_787_200


@pytest.fixture(autouse=True)
def _in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def wide(heading, cells):
    return f"time,{heading}\n" + "".join(f"{START_S + n},{cell}\n" for n, cell in enumerate(cells))


def long(kind, cells):
    rows = (
        f"{START_S + n},{kind},{cell}\n{START_S + n},rssi,{-127 + n % 9}\n" for n, cell in enumerate(cells)
    )
    return "time,kind,value\n" + "".join(rows)


def outcome_of(source, **options):
    return run(with_table(source, TableOptions(**options)), "local", [Path("a.csv")])


def sql(query, **options):
    return job_sql.run_sql(query, ["a.csv"], TableOptions(**options))


def job_by_row(kind, column, **options):
    return outcome_of(ready_made("hourly", {"kind": kind, "window": "1d"}), **options), -3


def job_by_column(kind, column, **options):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(input_size, "COLUMNAR_BYTES_MIN", 0)
        return job_by_row(kind, column, **options)


def job_with_function(kind, column, **options):
    text = f"job = Observations({kind!r}).value(lambda record: record.value).aggregate(mean=Mean())"
    return outcome_of(JobSource("own", "own.py", IMPORT + text), **options), -1


def sql_readings(kind, column, **options):
    return sql(f"select avg(value) from readings where kind = '{kind}'", **options), -1


def sql_source(kind, column, **options):
    condition = f"where kind = '{kind}'" if column == "value" else ""
    return sql(f'select avg("{column}") from source {condition}', **options), -1


ROUTES = [job_by_row, job_by_column, job_with_function, sql_readings, sql_source]


def mean_and_codes(route, kind, column, **options):
    outcome, at = route(kind, column, **options)
    (row,) = outcome.result.table().rows
    codes = {diagnostic.code for diagnostic in outcome.diagnostics}
    return row[at], sorted(codes & {"error-code", "sentinel-value"})


@pytest.mark.parametrize("route", ROUTES)
@pytest.mark.parametrize(
    ("table", "kind", "column", "code"),
    [
        (wide, "temperature", "temperature", "-9999"),
        (wide, "temperature", "Temperature (°C)", "-127.00"),
        (wide, "rain", "rain", "-999.9"),
        (wide, "power", "power", "-9999"),
        (wide, "rain", "rain", "-9.999e3"),
        (long, "temperature", "value", "-127"),
        (long, "power", "value", "-999"),
    ],
)
def test_a_sure_code_is_no_value_unless_it_is_kept(route, table, kind, column, code):
    written(table(kind if table is long else column, [10, code, 12, 14]))
    assert mean_and_codes(route, kind, column) == (12, ["error-code"])
    kept = pytest.approx((36 + float(code)) / 4)
    assert mean_and_codes(route, kind, column, not_missing=(code,)) == (kept, [])


@pytest.mark.parametrize("route", ROUTES)
def test_a_code_far_into_a_large_file_is_found(route):
    written(wide("temperature", [12] * 30_011 + [-9999] + [12] * 9_000))
    assert mean_and_codes(route, "temperature", "temperature") == (12, ["error-code"])


@pytest.mark.parametrize("route", ROUTES)
@pytest.mark.parametrize(
    ("table", "kind", "cells"),
    [
        (wide, "power", [-20_000, -9999, 20_000, -1]),
        (long, "power", [-1200, -999, 3000, -1]),
        (wide, "elevation", [-1200, -999, 3000, -1]),
        (wide, "az", [-1003, -999, -997, -1001]),
        (long, "flow", [-9999, -20_000, 20_000, 3]),
        (wide, "signal", [-120, -127, -90, -100]),
        (wide, "co2", [420, 999, 1400, 801]),
    ],
)
def test_a_number_among_its_like_is_a_reading(route, table, kind, cells):
    written(table(kind, cells))
    assert mean_and_codes(route, kind, "value" if table is long else kind) == (sum(cells) / 4, [])


@pytest.mark.parametrize("route", ROUTES)
@pytest.mark.parametrize(
    ("kind", "cells"),
    [
        ("co2", [999, 420, 430, 440]),
        ("power", [-200, 420, 30, 450]),
        ("current", [-999, -448, 20, 3]),
        ("flow", [-9999, -999.95, 20, 3]),
        ("temperature", [85, 10, 12, 14]),
    ],
)
def test_a_doubtful_number_stops_and_each_answer_works(route, kind, cells):
    written(wide(kind, cells))
    with pytest.raises(Ambiguous, match=f"{cells[0]} in '{kind}'") as raised:
        route(kind, kind)
    as_code, as_reading = (msgspec.to_builtins(choice.options) for choice in raised.value.choices)
    assert mean_and_codes(route, kind, kind, **as_code)[0] == pytest.approx(sum(cells[1:]) / 3)
    assert mean_and_codes(route, kind, kind, **as_reading) == (sum(cells) / 4, [])


@pytest.mark.parametrize("route", ROUTES)
def test_other_columns_bring_no_question_and_no_note(route):
    written(wide("humidity,co2,rain", ["50,420,1", "85,999,-9999", "45,430,2"]))
    assert mean_and_codes(route, "humidity", "humidity")[0] == 60
    if route is not sql_readings:  # it loads all kinds
        assert mean_and_codes(route, "humidity", "humidity")[1] == []


@pytest.mark.parametrize("threshold", [0, 1 << 40], ids=["by column", "by row"])
@pytest.mark.parametrize("columns", [("wind", "co2"), ("co2", "wind")])
@pytest.mark.parametrize("others", [440, 1100], ids=["far from the others", "among its like"])
def test_each_column_of_a_job_can_bring_the_question(others, columns, threshold, monkeypatch):
    monkeypatch.setattr(input_size, "COLUMNAR_BYTES_MIN", threshold)
    co2 = [999, *[420] * 5000, others]
    written(wide("wind,co2", [f"{n % 7},{cell}" for n, cell in enumerate(co2)]))
    sums = ", ".join(f"{name}=({name!r}, Sum())" for name in columns)
    source = JobSource("own", "own.py", f"{IMPORT}job = Observations().key('device').aggregate({sums})")
    options = {}
    if others == 440:
        with pytest.raises(Ambiguous, match="999 in 'co2'") as question:
            outcome_of(source)
        options = msgspec.to_builtins(question.value.choices[0].options)
        co2.remove(999)
    ((_, row),) = outcome_of(source, **options).result.rows()
    assert row["co2"] == sum(co2)


def test_a_job_that_names_a_kind_as_a_column_is_not_asked_about_other_kinds():
    written("time,kind,value\n1,co2,420\n2,co2,999\n1,wind,3\n2,wind,4\n")
    text = "job = Observations().key('device').aggregate(total=('wind', Sum()))"
    ((_, row),) = outcome_of(JobSource("own", "own.py", IMPORT + text)).result.rows()
    assert row["total"] == 7


def test_an_answer_applies_only_to_its_column():
    written(wide("Temperature (°C),humidity", ["10,80", "85,85", "12,90"]))
    query = 'select avg("Temperature (°C)"), avg(humidity) from source'
    assert sql(query, missing=("temperature=85",)).result.table().rows == ((11, 85),)


@pytest.mark.parametrize(
    "query", ["select avg(nullif(co2, 999)) from source", "from source", "from readings"]
)
def test_a_query_that_handles_or_only_lists_a_doubtful_number_runs(query):
    written(wide("co2", [420, 999, 440]))
    assert "sentinel-value" in [diagnostic.code for diagnostic in sql(query).diagnostics]


@pytest.mark.parametrize("route", ROUTES)
@pytest.mark.parametrize(("cells", "mean"), [([1013, -9999, 1015], 1014), ([-999, -9999, -99.8, -0.2], -50)])
def test_only_other_values_below_a_tenth_count(route, cells, mean):
    written(wide("level", cells))
    assert mean_and_codes(route, "level", "level") == (mean, ["error-code"])


@pytest.mark.parametrize("route", ROUTES)
def test_a_value_far_from_the_code_in_a_large_file_makes_it_a_number(route):
    written(wide("level", [-999, *[0] * 39_998, -3001]))
    assert mean_and_codes(route, "level", "level") == (pytest.approx(-0.1), [])


@pytest.mark.parametrize("table", ["source", "readings"])
def test_each_file_has_its_own_verdict_whatever_is_selected(table):
    paths = [written(wide("value", [-2000, -999, 1]), "a.csv"), written(wide("value", [5, -999, 2]), "b.csv")]
    outcome = job_sql.run_sql(
        f"select sum(value) from {table}", paths, TableOptions(), since=str(START_S + 1)
    )
    assert outcome.result.table().rows == ((-996,),)


@pytest.mark.parametrize("suffix", ["parquet", "jsonl", "json", "csv.gz"])
@pytest.mark.parametrize("table", ["source", "readings"])
def test_codes_are_found_in_other_formats(suffix, table):
    rows = f"select {START_S} + n as time, if(n = 20_000, -999.9, 2)::float as value from range(30_000) t(n)"
    if "json" in suffix:
        rows = rows.replace("float", "double")
    options = {"jsonl": "(format json)", "json": "(format json, array true)"}.get(suffix, "")
    duckdb.sql(f"copy ({rows}) to 'a.{suffix}' {options}")
    outcome = job_sql.run_sql(
        f"select count(value), min(value) from {table}", [f"a.{suffix}"], TableOptions()
    )
    assert outcome.result.table().rows == ((29_999, 2),)


@pytest.mark.parametrize("number", SENTINELS)
def test_the_search_finds_each_sentinel(number):
    spellings = [f"{number}", f"{number:.3f}", f"{number}".replace(".", ",").replace("-", "−")]
    if number < 0:
        spellings += [f"{number:,}", f"{number:E}"]
    lines = [f"2025-01-27;{cell};1\n".encode() for cell in spellings]
    assert len(matching_lines(b"".join([*lines, b"2025-01-27;21.85;-12\n"]))) == len(lines)


def saved_schema(*paths, **options):
    options = TableOptions(**options)
    paths = list(map(Path, paths))
    return common_schema(dict(zip(paths, layouts_for(paths, options), strict=True)), options)


@pytest.mark.parametrize("route", ROUTES)
def test_a_saved_schema_names_the_codes_that_it_leaves_out(route):
    written(wide("Rain (mm),flow", ["1,-999", "-999,-2000", "2,5"]))
    schema = saved_schema("a.csv")
    assert (schema.missing, schema.not_missing) == (("rain=-999",), ())
    assert mean_and_codes(route, "rain", "Rain (mm)", schema=schema.toml()) == (1.5, [])
    assert mean_and_codes(route, "flow", "flow", schema=schema.toml()) == (-998, [])
    keeping = saved_schema("a.csv", not_missing=(-999,)).toml()
    assert mean_and_codes(route, "rain", "Rain (mm)", schema=keeping) == (-332, [])


@pytest.mark.parametrize("route", ROUTES)
def test_a_code_that_the_schema_does_not_name_stops(route):
    schema = saved_schema(written(wide("rain", [1, 2]))).toml()
    written(wide("rain", [1, -9999, 2]))
    with pytest.raises(Ambiguous, match="-9999 in 'rain'") as raised:
        route("rain", "rain", schema=schema)
    missing = raised.value.choices[0].options.missing
    assert mean_and_codes(route, "rain", "rain", schema=schema, missing=missing) == (1.5, [])


def test_a_schema_does_not_name_a_code_that_is_a_number_in_one_of_its_files():
    paths = written(wide("flow", [1, -999])), written(wide("flow", [-2000, -999]), "b.csv")
    assert saved_schema(*paths).missing == ()


@pytest.mark.parametrize("route", ROUTES)
def test_nan_among_the_missing_values_hides_no_other(route):
    written(wide("rain", [1, -999, 2, -1]))
    assert mean_and_codes(route, "rain", "rain", missing=("NaN", "rain=NaN", "-1")) == (1.5, ["error-code"])


def test_only_numbers_can_be_kept():
    with pytest.raises(InputError, match="'ERR' is not a number"):
        layout_of(Path(written(wide("rain", [1]))), TableOptions(not_missing=("ERR",)))


@pytest.mark.parametrize(("table", "column"), [(wide, "temperature"), (long, "value")])
def test_an_import_stores_no_code(table, column, monkeypatch):
    monkeypatch.setattr(StoredSeries, "warnings", lambda _: {})  # it reports the rows without a value
    store = Store()
    store.add(written(table("temperature", [10, -127, 12, -9999, 14])))
    (row,) = store.job(ready_made("hourly", {}))
    assert row[-4:] == (3, 12, 10, 14)
    monkeypatch.setattr(job_sql, "run", store.run)
    monkeypatch.setattr(job_sql, "_imported_tables", lambda _: store.tables)
    monkeypatch.setattr(job_sql, "_full_kinds", lambda _: {})
    condition = "where kind = 'temperature'" if table is long else ""
    assert answer(f"select avg({column}) from source {condition}")[1] == [(12,)]


def test_an_import_asks_about_a_doubtful_number():
    inputs = InputFiles([written(wide("co2", [420, 999, 440]))], TableOptions(), keep_conflicts=False)
    with pytest.raises(Ambiguous, match="999 in 'co2'"):
        list(inputs.diagnostics(3))


@pytest.mark.parametrize("parameter", ["value", "kind"])
def test_a_name_means_the_column_without_a_label(parameter):
    written(wide("Sun (Accumulated) [kWh/m^2],Sun [W/m^2]", ["1.2,600", "1.9,700"]))
    (row,) = outcome_of(ready_made("hourly", {parameter: "Sun"})).result.table().rows
    assert row[-3] == 650
