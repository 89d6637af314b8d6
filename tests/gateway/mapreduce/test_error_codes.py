"""Sure error codes are no values on every route, and a doubtful number stops what depends on it."""

from pathlib import Path

import msgspec
import pytest

from gateway.imports.client.checking import InputFiles
from gateway.mapreduce.api import job_sql
from gateway.mapreduce.api.job_runs import run
from gateway.mapreduce.compute import input_size
from gateway.mapreduce.compute.stored_series import StoredSeries
from gateway.mapreduce.jobs import ready_made
from gateway.mapreduce.model.job import JobSource, with_table
from tests.gateway.imports.client.list_store import Store, answer, written
from tests.gateway.mapreduce.scene import IMPORT
from underlay.data.tables.ambiguity import Ambiguous
from underlay.data.tables.options import TableOptions
from underlay.data.tables.schema_saving import common_schema
from underlay.data.tables.series import layout_of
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
        (long, "temperature", "value", "-127"),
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
    [("co2", [999, 420, 430, 440]), ("power", [-200, 420, 30, 450]), ("flow", [-9999, -20_000, 20_000, 3])],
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


def test_a_schema_follows_the_rule_and_saves_what_is_kept():
    path = Path(written(wide("rain", [1, -999, 2])))
    for options, mean in ((TableOptions(), 1.5), (TableOptions(not_missing=(-999,)), -332)):
        schema = common_schema({path: layout_of(path, options)}, options).toml()
        assert mean_and_codes(job_by_row, "rain", "rain", schema=schema)[0] == mean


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
