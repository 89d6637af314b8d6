"""The names that jobs give to kinds and devices. The imports of release 0.3.0 are not stored again."""

import json
from pathlib import Path

import pytest

from birdhouse import TableOptions, import_files
from birdhouse.queries import QueryResult
from gateway.cluster.client import client_of
from gateway.mapreduce.api.job_runs import run, source_of
from gateway.observations.validation import UNNUMBERED
from gateway.sql.job_sql import run_sql
from gateway.tables.ambiguity import Ambiguous
from tests.gateway.service.served import served
from underlay.security.credentials import Role

pytestmark = pytest.mark.integration

A, B, C, D = (f"2025-05-01T1{n}:00:00Z" for n in range(4))
TOGETHER = f"{A},x,1\n{A},y,3\n{B},x,1\n{B},y,3\n"
ALONE = f"{A},x,1\n{B},x,3\n"
IBUTTON = f"Date/Time,Unit,Value\n{A},C,1\n{B},C,3\n"
MOVEBANK = f"timestamp,individual-local-identifier,speed\n{ALONE}"
JSON = {"Content-Type": "application/json"}
BY_DEVICE = "select device, avg(value) as mean from readings group by device"


@pytest.fixture(autouse=True)
def in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture(scope="module")
def service(tmp_path_factory):
    with served(tmp_path_factory.mktemp("released") / "data") as running:
        yield running


def written(text, name="log"):
    path = Path(f"{name}.csv")
    path.write_text(text)
    return path


def query(job, files, parameters=None):
    """Like `birdhouse.query`, without the cost of a new process."""
    files = files if isinstance(files, list) else [files]
    if job.startswith("select"):
        return QueryResult(run_sql(job, files, TableOptions()))
    return QueryResult(run(source_of(job, parameters), "local", files))


def means(result):
    return {row["device"]: row["mean"] for row in result.rows}


def daily(files, **parameters):
    return means(query("hourly", files, parameters={"window": "1d", **parameters}))


@pytest.mark.parametrize(
    "text",
    [
        f"time,symbol,temperature\n{TOGETHER}",
        f"time,id,temperature\n{A},x,1\n{B},x,1\n{C},y,3\n{D},y,3\n",
        "time,id,temperature,site\n" + TOGETHER.replace("\n", ",oak\n"),
        "time,id,temperature,channel\n" + TOGETHER.replace("1\n", "1,1\n").replace("3\n", "3,2\n"),
        f"time,device,temperature,channel_index,rssi\n{A},x,1,0,-9\n{B},x,1,4,-9\n{C},y,3,0,-9\n",
    ],
    ids=["symbol", "id", "beside a place", "beside a channel", "radio channel"],
)
def test_the_only_plausible_column_names_the_devices(text):
    sql = BY_DEVICE.replace("group", "where kind = 'temperature' group")
    assert daily(written(text)) == means(query(sql, "log.csv")) == {"x": 1, "y": 3}


@pytest.mark.parametrize(("date", "day"), [("22/08/24", "2024-08-22"), ("30.06.18", "2018-06-30")])
def test_a_recent_year_comes_last(date, day):
    (row,) = query("hourly", written(f"time,temperature\n{date} 10:00,1\n")).rows
    assert str(row["window"]).startswith(day)


def test_overlapping_files_stop_only_what_adds_them_up():
    text = "time,temperature\n" + "".join(f"{1_746_093_600 + n},{n}\n" for n in range(31))
    files = [written(text, name) for name in "ab"]
    assert daily(files) == means(query(BY_DEVICE, files)) == {"a": 15, "b": 15}
    with pytest.raises(Ambiguous, match="overlap"):
        daily(files, by="kind")
    with pytest.raises(Ambiguous, match="overlap"):
        query("select count(*) from readings", files)


def test_accepting_conflicts_does_not_rename_an_import():
    path = written(f"time,logger,depth\n{ALONE}")
    assert import_files(path, keep_conflicts=True, dry_run=True).devices == ("x",)


@pytest.mark.parametrize(
    ("entity", "kind"),
    [
        ("sensor.phone", "state"),
        ("sensor.temp_sensor_battery", "state"),
        ("sensor.oven_temperature", "temperature"),
    ],
)
def test_a_state_keeps_its_numbers_under_its_true_kind(entity, kind):
    path = written(f"entity_id,state,last_changed\n{entity},80,{A}\n")
    assert [(row["kind"], row["mean"]) for row in query("hourly", path).rows] == [(kind, 80)]
    temperatures = query("select value from readings where kind = 'temperature'", path).rows
    assert bool(temperatures) == (kind == "temperature")
    assert daily(path, kind="temperature") == {entity: 80}


def test_a_measurement_is_no_temperature_by_default():
    (row,) = query("hourly", written(f"name,tags,time,value\ncpu_load,host=a,{A},1\n")).rows
    assert (row["kind"], row["mean"]) == ("value", 1)


def store(service, device, kind, payloads):
    """Store readings that are in no catalogue, like those of an import by 0.3.0."""
    for n, payload in enumerate(payloads):
        reading = {
            "device": device,
            "sequence": UNNUMBERED,
            "kind": kind,
            "t_event": 1_746_093_600 + 3600 * n,
        }
        body = json.dumps(reading | {"payload": payload}).encode()
        client_of(service.folder, Role.ADMIN).request("POST", "/api/v1/observations", body, JSON)


def stored_rows(service, job, **parameters):
    outcome = run(source_of(job, parameters), "birdhouse", at=client_of(service.folder, Role.ADMIN))
    return [row for _, row in outcome.result.rows()]


@pytest.mark.slow
def test_importing_again_adds_only_the_equal_rows_that_were_left_out(service):
    """Release 0.11.0 stored one of two equal neighbours, as if the file had only that row."""
    import_files(written(f"time,litres\n{A},10\n{B},10\n{C},10\n", "watering"), service.folder)
    whole = written(f"time,litres\n{A},10\n{B},10\n{B},10\n{C},10\n", "watering")
    assert [import_files(whole, service.folder).new for _ in range(2)] == [1, 0]
    (row,) = stored_rows(service, "resample", device="watering", how="sum", window="1d")
    assert row["value"] == 40


@pytest.mark.parametrize(
    ("readings", "by_default", "without_zeros"),
    [("100 101 0 0 0 104 105", 106, 5), ("0.00 0.00 100 101 102", 102, 2), ("100 101 0 0 1 2", 3, 3)],
    ids=["a boot", "a boot at the start", "a real restart"],
)
def test_missing_zero_leaves_out_what_a_counter_reports_while_it_boots(readings, by_default, without_zeros):
    rows = [f"2025-05-01T1{hour}:00Z,{value}\n" for hour, value in enumerate(readings.split())]
    path = written("time,energy\n" + "".join(rows))
    for missing, expected in [((), by_default), (("0",), without_zeros), (("energy=0",), without_zeros)]:
        source = source_of("resample", {"how": "increase", "window": "1d"}, TableOptions(missing=missing))
        assert [row["value"] for row in QueryResult(run(source, "local", [path])).rows] == [expected]


@pytest.mark.slow
def test_a_default_kind_that_the_store_lacks_gives_no_rows(service):
    store(service, "gauge", "rain", [2])
    Path("mean.py").write_text(
        "from birdhouse import *\ndef job(kind='co2'): return Observations(kind).aggregate(mean=Mean())"
    )
    assert stored_rows(service, "mean.py") == []
    assert stored_rows(service, "mean.py", kind="rain") == [{"mean": 2}]


@pytest.mark.slow
def test_code_that_reads_the_unit_gets_stored_values_unconverted_with_keep(service):
    store(service, "meter", "power", [{"value": 500, "unit": "W"}, {"value": 2, "unit": "kW"}])
    assert [row["mean"] for row in stored_rows(service, "hourly", kind="power", by="unit")] == [500, 2]
    mapper = "lambda r: [(r.fields['unit'], r.value * {'W': 1, 'kW': 1000}[r.fields['unit']])]"
    Path("own.py").write_text(
        f"from birdhouse import *\njob = Observations('power').map({mapper}, lambda _, values: sum(values))"
    )
    keep = {"input.unit.*": "keep"}
    assert stored_rows(service, "own.py", **keep) == [500, 2000]
    sql = "select value from readings where (fields->>'$.unit') = 'kW'"
    outcome = run_sql(sql, [], TableOptions(), at=client_of(service.folder, Role.ADMIN), parameters=keep)
    assert [row for _, row in outcome.result.rows()] == [{"value": 2}]


@pytest.mark.slow
@pytest.mark.parametrize("value", ["value * if(device = 'pipe', 1000, 1)", "value * 1"])
def test_a_query_of_the_store_converts_once(service, value):
    store(service, "cable", "length", [{"value": 500, "unit": "m"}])
    store(service, "pipe", "length", [{"value": 2, "unit": "km"}])
    sql = f"select sum({value}) as total from readings where kind = 'length'"
    outcome = run_sql(sql, [], TableOptions(), at=client_of(service.folder, Role.ADMIN))
    assert [row for _, row in outcome.result.rows()] == [{"total": 2500}]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "text", "kind", "payloads"),
    [
        ("box", f"time,logger,depth\n{ALONE}", "depth", [1]),
        ("goose", MOVEBANK, "speed", [1]),
        ("button", IBUTTON, "value", [{"value": 1, "Unit": "C"}]),
    ],
    ids=["logger", "Movebank", "iButton"],
)
def test_a_grown_file_continues_its_former_names(service, name, text, kind, payloads):
    store(service, name, kind, payloads)
    for new in (1, 0):
        result = import_files(written(text, name), service.folder)
        assert (result.devices, result.kinds, result.new) == ((name,), (kind,), new)
    later = text.replace("2025-05", "2025-06")
    other = import_files(written(later, f"new-{name}"), service.folder, dry_run=True)
    assert (other.devices, other.kinds) != ((f"new-{name}",), (kind,))


@pytest.mark.slow
def test_times_that_were_stored_as_utc_are_not_stored_again_unasked(service):
    store(service, "hobo", "ch-_1_-_light", [{"value": 1, "unit": "lux"}])
    path = written("#,Date-Time (PDT),Ch: 1 - Light (lux)\n1,2025-05-01 10:00:00,1\n", "hobo")
    with pytest.raises(Ambiguous, match="in UTC") as asked:
        import_files(path, service.folder)
    assert import_files(path, service.folder, table=asked.value.choices[0].options).new == 0


@pytest.mark.slow
def test_former_names_take_neither_other_values_nor_a_second_device(service):
    store(service, "other", "snow", [7, 8])
    assert import_files(written(f"time,logger,snow\n{ALONE}", "other"), service.folder).devices == ("x",)
    store(service, "grown", "wind", [1, 3])
    path = written(f"time,logger,wind\n{ALONE}{C},x,5\n{C},y,6\n", "grown")
    with pytest.raises(Ambiguous, match="count twice") as asked:
        import_files(path, service.folder)
    assert import_files(path, service.folder, table=asked.value.choices[0].options).devices == ("x", "y")


@pytest.mark.slow
@pytest.mark.parametrize("value", ["price", "reading"])
def test_an_import_remembers_the_plausible_column_but_renames_nothing(service, value):
    def devices(heading, rows):
        return import_files(written(f"time,{heading},{value}\n{rows}", heading), service.folder).devices

    assert devices("symbol", TOGETHER) == ("x", "y")
    assert devices("symbol", f"{C},x,1\n") == ("x",)
    assert devices("ticker", f"{A},x,1\n") == ("ticker",)
    with pytest.raises(Ambiguous):
        devices("ticker", TOGETHER)
