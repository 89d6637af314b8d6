"""Imports into a running `birdhouse serve`."""

import json
import os
import signal
from pathlib import Path
from tempfile import NamedTemporaryFile
from urllib.parse import quote

import msgspec
import pytest

from birdhouse import ImportFailed, InputError, Observations, Sum, TableOptions, import_files, query
from gateway.api_client import ApiClient
from gateway.cluster.client import client_of
from gateway.imports.client import bodies, upload
from gateway.mapreduce.api import job_runs
from gateway.mapreduce.api.job_runs import run
from gateway.mapreduce.data.errors import JobFailed
from gateway.mapreduce.engine.attempts import CHUNK_BYTES
from gateway.mapreduce.executors import deployed
from gateway.mapreduce.executors.deployed import JobApiClient, run_deployed
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.inputs.splits import BadFile
from gateway.mapreduce.jobs import names, ready_made
from gateway.mapreduce.model.job import JobSource
from gateway.sql.job_sql import run_sql
from tests.gateway.service.served import served
from tests.launcher import invoke
from underlay.security.credentials import Role

pytestmark = pytest.mark.integration

HEADER = "device,kind,t_event,value\n"
EVERYTHING = """
from gateway.mapreduce import Observations
def mapper(r):
    yield repr((r.device, r.kind, r.t_event, r.t_gen, r.value, r.fields)), 1
job = Observations(device="same*").map(mapper, lambda key, ones: sum(ones))
"""


@pytest.fixture(scope="module")
def service(tmp_path_factory):
    with served(tmp_path_factory.mktemp("import") / "data") as running:
        yield running


def write(path, text):
    path.write_text(text, encoding="utf-8")
    return path


def rows(device, numbers):
    return "".join(f"{device},temperature,{1_700_000_000 + n},{n}\n" for n in numbers)


def export(service, device, kind="temperature", form="ndjson"):
    series = f"{quote(device, safe='')}/{quote(kind, safe='')}"
    return service.patiently(f"/api/v1/devices/{series}/observations?format={form}").decode()


def values(service, *series):
    return [json.loads(line)["payload"] for line in export(service, *series).splitlines()]


def test_a_job_sees_the_same_records_in_the_store_as_in_the_files(service, tmp_path):
    tables = {
        "long.csv": HEADER + "same.1,wind,1700000000.0001,0.30000000000000004\n"
        "same.1,wind,1700000000.0002,0.30000000000000004\n"
        + "same,motion,1700000000,1\n" * 2
        + "same,count,1700000001,inf\n"
        + "same,count,1700000000,9007199254740993\nsame,door,1700000000,open\nsame,door,1700000001,\n",
        "same-wide.csv": "time;temperature;humidity\n2024-03-31T03:00:00+02:00;3,125;80\n"
        "2024-03-31T04:00:00+02:00;3,5;81\n",
        "fields.jsonl": '{"device":"same2","kind":"humidity","time":1700000000,"value":5,"battery":3.1}\n',
        "native.jsonl": '{"device":"same3","sequence":4,"kind":"temperature","t_event":9.5,"t_gen":2.0,'
        '"payload":{"h":391,"u":"Cel"}}\n',
    }
    paths = [write(tmp_path / name, text) for name, text in tables.items()]
    assert import_files(paths, service.folder).readings == 14
    assert import_files(paths[::-1], service.folder).new == 0
    source = JobSource("everything", "everything.py", EVERYTHING)
    _, result = run_deployed(JobApiClient(client_of(service.folder, Role.ADMIN)), source)
    assert list(result.rows()) == list(run_local(source, paths).rows())
    assert values(service, "same.1", "wind") == [0.1 + 0.2] * 2
    assert "same.1" in [device["name"] for device in json.loads(service.request("/api/v1/devices"))]


@pytest.mark.parametrize("job", sorted(set(names()) - {"wordcount", "index", "count", "hourly"}))
def test_a_ready_made_job_gives_the_same_result_over_the_store(service, tmp_path, job):
    cells = ("1,20,50,2", "2,,51,", "4,21.5,52,3", "4,22,53,1", "5,23,,")
    text = "".join(f"wide,2010-01-01T0{hour}:00Z,{cell}\n" for hour, cell in enumerate(cells))
    path = write(tmp_path / "a.csv", "device,time,seq,temperature,humidity,motion\n" + text)
    import_files(path, service.folder)
    source = ready_made(job, {"since": "2010-01-01", "until": "2010-01-02"})
    _, result = run_deployed(JobApiClient(client_of(service.folder, Role.ADMIN)), source)
    assert list(result.rows()) == list(run_local(source, [path]).rows()) != []


@pytest.mark.parametrize(("job", "row"), [("age", "zoned,temperature,1,")])
def test_the_time_zone_applies_to_a_job_over_the_store(service, tmp_path, job, row):
    text = "zoned,temperature,2005-01-01T22:30Z,1\nzoned,temperature,2005-01-01T23:30Z,2\n"
    import_files(write(tmp_path / "a.csv", HEADER + text), service.folder)
    command = ["job", "run", job, "--dir", str(service.folder), "--format", "csv"]
    command += ["--timezone", "Europe/Paris", "--since", "2005-01-02", "--until", "2005-01-03"]
    _, line = invoke(command).stdout.splitlines()
    assert row in line
    assert "need a file" in invoke([*command, "--decimal", ","]).stderr


LOGS = {
    "several numbers": (
        "Date,Time,Com_Name,Confidence,Week",
        [
            "2001-05-01,06:00:00,Great Tit,0.9,18",
            "2001-05-01,06:00:00,Robin,,18",
            "2001-05-02,07:00:00,,0.5,18",
        ],
    ),
    "no number": (
        "time,box,Tag ID",
        [
            "2002-05-01T06:00Z,b,0041000012",
            "2002-05-01T06:00Z,b,41000012E3",
            "2002-05-02T06:00Z,c,01101775FA",
        ],
    ),
}


@pytest.mark.parametrize("log", LOGS)
def test_events_keep_their_rows_headings_and_types(service, tmp_path, log):
    header, lines = LOGS[log]
    path = write(tmp_path / "log.csv", "\n".join([header, lines[0], *lines, ""]))
    write(tmp_path / "empty.csv", "")
    assert import_files(tmp_path, service.folder).new == 4
    write(path, "\n".join([header, *lines[::-1], lines[0], lines[0], ""]))
    again = import_files(f"{tmp_path}/l*.csv", service.folder)
    assert (again.new, again.known) == (1, 4)
    year = {"since": f"{lines[0][:4]}-01-01", "until": f"{lines[0][:4]}-12-31"}
    source = ready_made("count", {"by": f"device,value,{header}", "window": "1d", **year})
    _, result = run_deployed(JobApiClient(client_of(service.folder, Role.ADMIN)), source)
    assert result.data == run_local(source, [path]).data
    assert (result.records, result.counters) == (5, {})
    assert not result.facts.suspect_series


LOGGER = '"Water Temp, °C",PM1.0,PM10', "19.5,1,10", ",2,20", "18,3,"
SONGS = "Common name,Confidence,Bearing (°)", "Wren,0.5,045", "Robin,0.75,180", "Wren,1,090"


@pytest.mark.parametrize(
    ("table", "job", "parameters", "last"),
    [
        (LOGGER, "hourly", {"value": "water temp"}, ("water_temp", 18.75)),
        (LOGGER, "resample", {"value": "PM10", "how": "last", "by": ""}, ("pm10", 20)),
        (SONGS, "count", {"by": "common_name", "sum": "bearing"}, ("Wren", 135)),
    ],
)
def test_a_job_names_imported_columns_as_in_the_file(service, tmp_path, table, job, parameters, last):
    device = "logger" if table is LOGGER else "songs"
    lines = [f"time,{table[0]}", *(f"2003-05-01T06:0{n}Z,{row}" for n, row in enumerate(table[1:]))]
    path = write(tmp_path / f"{device}.csv", "\n".join([*lines, ""]))
    import_files(path, service.folder)
    source = ready_made(job, {"device": device, **parameters})
    _, result = run_deployed(JobApiClient(client_of(service.folder, Role.ADMIN)), source)
    assert result.data == run_local(source, [path]).data
    assert set(last) <= set(result.table().rows[-1])


@pytest.mark.slow
def test_a_job_groups_by_the_heading_of_the_device_and_by_notes(service, tmp_path):
    text = "time,Logger,ozone,dust,Remark\n2001-05-01T06:00Z,Mast 1,1,2,wet\n2001-05-01T06:10Z,Mast 1,3,4,\n"
    import_files(write(tmp_path / "masts.csv", text), service.folder)
    job = Observations("ozone").key("Logger").aggregate(sum=Sum())
    assert query(job, service.folder).rows == [{"Logger": "Mast 1", "sum": 4}]
    assert dict(stored_rows(service, "count", by="Remark")) == {"wet": 1, None: 1}
    dry = query("count", service.folder, parameters={"by": "Remark"}, since="2001-05-01T06:05Z")
    assert dry.rows == [{"Remark": None, "n": 1}]


def test_a_guess_does_not_lose_a_column(tmp_path):
    path = write(tmp_path / "a.csv", "time,Temp (°C),Temp (°F)\n1700000000,0,32\n1700000001,5,41\n")
    with pytest.raises(InputError, match="both mean"):
        import_files(path, dry_run=True)
    for stated in (TableOptions(shape="events"), TableOptions(columns="level=2")):
        assert import_files(path, table=stated, dry_run=True).readings == 2


@pytest.mark.parametrize(
    ("device", "header", "row", "message", "stored"),
    [
        ("plain", "value", "1.17", {"value": 1.17}, 1.17),
        ("named", "temperature", "20", {"temperature": 20.0}, 20),
        ("heading", "tempF", "21.01", {"tempF": 21.01}, {"celsius": -6.105556}),
        ("column", "value,unit", "274.15,K", {"value": 274.15, "unit": "K"}, {"celsius": 1}),
    ],
)
def test_a_reading_that_is_imported_and_sent_is_stored_once(
    service, tmp_path, device, header, row, message, stored
):
    def send(time, **more):
        body = json.dumps({"time": time} | message | more).encode()
        service.request(f"/api/v1/topics/birdhouse/{device}/temperature", body)

    first, second = "2018-02-08T00:00:00-06:00", "2018-02-08T01:00:00-06:00"
    path = write(tmp_path / f"{device}.csv", f"time,{header}\n{first},{row}\n{second},{row}\n")
    send(first)
    assert import_files(path, service.folder, table=TableOptions(kind="temperature")).known == 1
    send(second)
    assert values(service, device)[1:] == [stored]
    send(second, probe="b")
    assert len(values(service, device)) == 3


def test_a_converted_temperature_is_reported_and_not_taken_for_fahrenheit(service, tmp_path):
    path = write(tmp_path / "porch.csv", "time,Temp (°F),wind\n2017-01-01T00:00Z,14,3\n")
    assert "°F converted to °C" in import_files(path, service.folder).columns
    for name, found in (("Temp", True), ("Temp (°F)", False)):
        source = ready_made("hourly", {"device": "porch", "value": name})
        _, result = run_deployed(JobApiClient(client_of(service.folder, Role.ADMIN)), source)
        assert any(-10 in row for row in result.table().rows) == found


@pytest.mark.slow
def test_a_device_that_needs_several_tasks_keeps_its_rows_together(service, tmp_path):
    numbers = range(8000)
    lines = (f"{1_700_000_000 + n},long,{n % 2},{n},{n % 3 or ''}\n" for n in numbers)
    import_files(write(tmp_path / "a.csv", "time,device,lux,wind,rain\n" + "".join(lines)), service.folder)
    rows = stored_rows(service, "count", device="long", by="lux", sum="wind")
    assert list(map(tuple, rows)) == [(0, 4000, sum(numbers[::2])), (1, 4000, sum(numbers[1::2]))]
    rows = stored_rows(service, "count", device="long", kind="rain", by="lux", until="1700000006")
    assert list(map(tuple, rows)) == [(0, 2), (1, 2)]


def stored_rows(service, job, **parameters):
    client = JobApiClient(client_of(service.folder, Role.ADMIN))
    return run_deployed(client, ready_made(job, parameters))[1].table().rows


def test_live_readings_continue_an_imported_series_of_any_name(service, tmp_path):
    path = write(tmp_path / "Küche 1.csv", "time,Höhe Süd (cm),RH (%)\n2016-01-01T00:00Z,1,50\n")
    result = import_files(path, service.folder)
    for minute, value in ((0, 1), (1, 2)):  # the first repeats the file, without its unit
        body = json.dumps({"time": f"2016-01-01T00:0{minute}Z", "value": value}).encode()
        service.request(quote("/api/v1/topics/birdhouse/Küche 1/Höhe Süd"), body)
    assert len(values(service, result.devices[0], result.kinds[0])) == 2
    for by, name, mean in (("kind", "Höhe Süd", 1.5), ("value", "Höhe Süd", 1.5), ("value", "RH", 50)):
        assert [row[4] for row in stored_rows(service, "hourly", device="Küche 1", **{by: name})] == [mean]


def test_names_that_would_become_one_are_refused(tmp_path):
    path = write(tmp_path / "a.csv", HEADER + rows("a b", [1]) + rows("a_b", [2]))
    with pytest.raises(InputError, match="as one device and kind"):
        import_files(path, dry_run=True)


@pytest.mark.parametrize("device", ["roof", "mast"])
def test_separate_imports_do_not_mix_units(service, tmp_path, device):
    def load(minute, cells):
        time = f"2015-01-01T00:0{minute}Z"
        text = "time,kind,value,unit\n" + "".join(f"{time},{cell}\n" for cell in cells)
        if device == "roof":
            kinds, numbers, units = zip(*(cell.split(",") for cell in cells), strict=True)
            text = f"time,{','.join(map('{} ({})'.format, kinds, units))}\n{time},{','.join(numbers)}\n"
        import_files(write(tmp_path / f"{device}.csv", text), service.folder)

    load(0, ["dew,50,°F", "rain,2,mm"])
    load(1, ["dew,12,°C", "rain,4,mm"])
    if device == "roof":  # other headings, so another source
        with pytest.raises(InputError, match="rain is stored in mm, but the files have it in in"):
            load(2, ["dew,0,°C", "rain,1,in"])
    assert [row[4] for row in stored_rows(service, "hourly", device=device, kind="*")] == [11, 3]
    if device == "mast":
        load(2, ["rain,1,in"])
        assert values(service, device, "rain")[-1] == {"value": 25.4, "unit": "mm"}


def test_a_column_of_units_applies_to_the_only_kind(service, tmp_path):
    path = write(tmp_path / "lawn.csv", "time,x,unit\n1400000000,50,°F\n")
    import_files(path, service.folder, table=TableOptions(columns="dew=x"))
    assert values(service, "lawn", "dew") == [{"celsius": 10}]


@pytest.mark.parametrize(("order", "day"), [("dmy", "1999-02-01"), ("mdy", "1999-01-02")])
def test_sql_gets_the_times_that_the_import_read(service, tmp_path, order, day):
    row = f"01/02/1999 06:00,01/02/1999 07:00,01/02/1999,{order},NA\n"
    path = write(tmp_path / "visits.csv", "time,departure,ringed,species,note\n" + row)
    table = TableOptions(timezone="America/Bogota", time_format=order, shape="events")
    import_files(path, service.folder, table=table)
    query = f"""select (time at time zone 'UTC')::text, (departure at time zone 'UTC')::text, ringed::text
                from source where species = '{order}' and note is null"""
    stored = run_sql(query, [], TableOptions(), until="2000-01-01", at=client_of(service.folder, Role.ADMIN))
    for outcome in (stored, run_sql(query, [path], table)):
        assert list(outcome.result.table().rows) == [(f"{day} 11:00:00", f"{day} 12:00:00", day)]


@pytest.fixture
def public_file():
    """A service that root starts runs its jobs as the user nobody."""
    with NamedTemporaryFile(suffix=".csv") as file:
        Path(file.name).chmod(0o644)
        yield Path(file.name)


def test_only_unreadable_input_is_a_bad_file(service, public_file):
    client = JobApiClient(client_of(service.folder, Role.ADMIN))
    path = write(public_file, HEADER + rows("a", range(2000)))
    text = EVERYTHING.replace("same*", "*").replace(
        "    yield", f"    raise OSError('{path}: no')\n    yield"
    )
    with pytest.raises(JobFailed, match="OSError") as failure:
        run_deployed(client, JobSource("j", "j.py", text), [path])
    assert not isinstance(failure.value, BadFile)
    write(path, path.read_text() + "a,temperature,never,1\n" * 101)
    with pytest.raises(BadFile, match="never"):
        run_deployed(client, ready_made("hourly", {}), [path])


@pytest.mark.parametrize("shape", ["", "events"])
def test_a_log_with_a_stated_kind_keeps_its_devices(tmp_path, shape):
    path = write(tmp_path / "a.csv", "animal_id,time,logger_id,lat\n06200004E4,1700000000,oak,53.8\n")
    assert import_files(path, table=TableOptions(kind="visit", shape=shape), dry_run=True).devices == ("oak",)


def test_a_file_must_match_the_schema(tmp_path):
    path, schema = write(tmp_path / "a.csv", HEADER + rows("a", range(3))), str(tmp_path / "schema.toml")
    invoke(["data", "look", str(path), "--save-schema", schema])
    assert import_files(path, table=TableOptions(schema=schema), dry_run=True).readings == 3
    write(path, HEADER.replace("value", "celsius") + rows("a", range(3)))
    with pytest.raises(InputError, match="schema"):
        import_files(path, table=TableOptions(schema=schema), dry_run=True)


def test_overlapping_reordered_and_exported_files_add_no_duplicates(service, tmp_path, caplog):
    first = write(tmp_path / "a.csv", HEADER + rows("overlap", range(6)))
    second = write(tmp_path / "b.csv", HEADER + rows("overlap", range(9, 2, -1)).replace("\n", ".0\n"))
    result = import_files([first, second], service.folder)
    assert (result.new, result.known) == (10, 3)
    assert "duplicate-readings" not in caplog.text
    for form in ("ndjson", "csv"):
        exported = write(tmp_path / f"export.{form}", export(service, "overlap", form=form))
        assert import_files(exported, service.folder).known == 10
    assert values(service, "overlap") == list(range(10))


def test_a_csv_export_keeps_every_form_of_payload(service, tmp_path):
    payloads = [21.5, -3, 1013, 1e-9, True, None, {"value": 1}, [1, 2], "1013", "true", "/9j/"]
    series = {"device": "forms", "kind": "temperature"}
    lines = (series | {"sequence": n, "t_event": n, "payload": payload} for n, payload in enumerate(payloads))
    import_files(write(tmp_path / "a.jsonl", "\n".join(map(json.dumps, lines))), service.folder)
    exported = export(service, "forms", form="csv").replace("forms", "copied")
    import_files(write(tmp_path / "b.csv", exported), service.folder)
    assert values(service, "copied") == payloads


def test_the_command_counts_and_locates_bad_rows(service, tmp_path):
    good = "".join(f"dirty,temperature,2024-01-01T00:{n:02}Z,{n}\n" for n in range(30))
    bad = "dirty,temperature,never,1\ndirty,temperature,1969-01-01T00:00Z,1\n"
    bad += ",temperature,2024-01-01T00:00Z,1\n"
    command = ["import", str(write(tmp_path / "d.csv", HEADER + good + bad)), "--dir", str(service.folder)]
    refused = invoke([*command, "--bad-rows-max", "2"])
    assert refused.exit_code == 2
    assert "d.csv line 32" in refused.stderr
    assert "30 readings: none stored" in invoke([*command, "--dry-run"]).stdout
    assert not values(service, "dirty")
    result = json.loads(invoke([*command, "--json"]).stdout)
    assert (result["new"], result["bad_row_count"]) == (30, 3)
    assert [row["where"] for row in result["bad_rows"]] == [f"d.csv line {n}" for n in (32, 33, 34)]


@pytest.mark.parametrize(
    ("name", "text", "words"),
    [
        (
            "b.csv",
            HEADER + rows("refused", range(4)) + "refused,temperature,1700000004,9\n",
            "keep_conflicts=True",
        ),
        ("b.json", '[{"time":1700000000,"value":1},\n{"time":]', "line 2"),
        ("b.csv", "name,colour\nx,red\n", "column"),
        ("b.csv", "time,light\n22-08-04 09:01,1\n", "ymd"),
    ],
    ids=["two values at one instant", "broken JSON", "no readings", "unclear year"],
)
def test_one_refused_file_keeps_all_out_of_the_store(service, tmp_path, name, text, words):
    paths = [write(tmp_path / "a.csv", HEADER + rows("refused", range(5))), write(tmp_path / name, text)]
    with pytest.raises(InputError, match=words):
        import_files(paths, service.folder)
    assert not values(service, "refused")


def test_equal_neighbours_within_one_of_several_files_get_a_warning(tmp_path, caplog):
    logs = [0, 1], [0, 1, 2, 2, 3, 3, 4, 4]
    paths = [write(tmp_path / f"{n}.csv", HEADER + rows("box", log)) for n, log in enumerate(logs)]
    import_files(paths, dry_run=True)
    assert "3 repeated readings" in caplog.text


def test_a_table_without_a_kind_gets_a_warning(tmp_path, caplog):
    path = write(tmp_path / "a.csv", "time,value\n1700000000,1\n")
    assert import_files(path, table=TableOptions(kind="level"), dry_run=True).kinds == ("level",)
    assert "unnamed-kind" not in caplog.text
    import_files([path, write(tmp_path / "b.csv", "time,value\n1700000060,2\n")], dry_run=True)
    assert caplog.text.count("unnamed-kind") == 1


def test_the_endpoint_refuses_bad_batches_and_the_ingest_token(service, tmp_path):
    batch = [[[["invalid", 0], "temperature", at, 0.0, b"\x01"], 0] for at in (1.0, -1.0)]
    for body, status in ((b"{}", "400"), (msgspec.msgpack.encode(batch), "422")):
        with pytest.raises(OSError, match=status):
            service.request("/api/v1/imports", body)
    token = (service.folder / "tokens/ingest.token").read_text().strip()
    with pytest.raises(ImportFailed, match="admin"):
        import_files(write(tmp_path / "a.csv", HEADER + rows("invalid", [1])), service.folder, token=token)
    assert not values(service, "invalid")


@pytest.mark.parametrize("gateways", [1, 2])
def test_a_lost_answer_does_not_make_readings_already_stored(service, tmp_path, monkeypatch, gateways):
    send, lost = ApiClient._send, []

    def lose_once(client, request):
        client.urls = client.urls[:1] * gateways
        answer = send(client, request)
        if request.full_url.endswith("/readings") and not lost:
            lost.append(answer)
            raise ConnectionResetError
        return answer

    monkeypatch.setattr(ApiClient, "_send", lose_once)
    path = write(tmp_path / "a.csv", HEADER + rows(f"lost{gateways}", range(3)))
    result = invoke(["import", str(path), "--dir", str(service.folder)])
    assert "0 new, 0 already stored, 3 confirmed after a retry" in result.stdout


def test_an_import_resumes_after_an_interrupt_and_outlasts_its_gateway(service, tmp_path, monkeypatch):
    monkeypatch.setattr(bodies, "ROWS_MAX", 10)
    monkeypatch.setattr(bodies, "BLOCKS_MAX", 1)
    path = write(tmp_path / "a.csv", HEADER + rows("resumed", range(200)))

    def interrupt(progress):
        if progress.phase == "storing":
            raise KeyboardInterrupt

    def kill(progress):
        if progress.done == 50:
            os.kill(service.pid("store1-gateway"), signal.SIGKILL)

    with pytest.raises(KeyboardInterrupt):
        import_files(path, service.folder, on_progress=interrupt)
    assert 10 <= len(values(service, "resumed")) < 50
    import_files(path, service.folder, on_progress=kill)
    assert values(service, "resumed") == list(range(200))


def test_a_job_over_the_store_gives_each_kind_one_unit(service):
    client = client_of(service.folder, Role.ADMIN)
    for device, value, unit in [("m1", 500, "W"), ("m1", 1.5, "kW"), ("m2", 2, "kW"), ("m3", 4, "W")]:
        body = json.dumps({"value": value, "unit": unit, "time": 1_699_999_200 + value}).encode()
        client.request("POST", f"/api/v1/topics/birdhouse/{device}/load", body)

    def means(device):
        outcome = run(ready_made("hourly", {"kind": "load", "device": device}), "birdhouse", at=client)
        return [row["mean"] for _, row in outcome.result.rows()], [note.code for note in outcome.diagnostics]

    assert means("m1") == ([1000], ["units-converted"])
    assert means("m[23]") == ([2000, 4], ["units-converted"])


@pytest.mark.parametrize(("form", "heading"), [("ndjson", "Load (kW)"), ("csv", "Load")])
def test_an_export_and_its_import_know_that_times_end_intervals(service, tmp_path, form, heading):
    meter, copy = f"meter-{form}", f"copy-{form}"
    lines = "".join(f"2025-03-{time}Z,2\n" for time in ("01T23:00", "01T23:30", "02T00:00"))
    table = write(tmp_path / f"{meter}.csv", f"Interval End,{heading}\n{lines}")
    import_files(table, service.folder)
    exported = write(tmp_path / f"a.{form}", export(service, meter, "load", form).replace(meter, copy))
    import_files(exported, service.folder)
    assert export(service, copy, "load", form).split() == exported.read_text().split()
    gateway = JobApiClient(client_of(service.folder, Role.ADMIN))

    def values(device, paths, **settings):
        source = ready_made("resample", settings | {"window": "1d", "kind": heading, "device": device})
        result = job_runs.run(source, "local", paths).result if paths else run_deployed(gateway, source)[1]
        return [row["value"] for _, row in result.rows()]

    for device, paths in [(meter, [table]), (meter, []), (copy, [exported]), (copy, [])]:
        assert values(device, paths, how="sum") == [6]
        assert values(device, paths, how="integral", interval_end="30min") == [3]
        if paths:
            assert values(device, paths, how="integral") == [3]
        else:
            with pytest.raises(JobFailed, match="interval_end=LENGTH"):
                values(device, paths, how="integral")


@pytest.mark.parametrize(
    ("readings", "options", "notes"), [(3, ["--strict"], 1), (2, [], 0), (3, ["--ignore=unpacked-import"], 0)]
)
def test_a_large_import_mentions_packing_once(service, tmp_path, monkeypatch, readings, options, notes):
    monkeypatch.setattr(upload, "LARGE_READINGS", 3)
    path = write(tmp_path / "a.csv", HEADER + rows("unpacked", range(readings)))
    result = invoke(["import", str(path), "--dir", str(service.folder), *options])
    assert (result.exit_code, result.stderr.count("unpacked-import")) == (0, notes)


def test_packing_is_mentioned_before_storing_and_only_if_it_is_off(service, tmp_path, monkeypatch, caplog):
    def interrupt(*_):
        raise ImportFailed("interrupted")

    monkeypatch.setattr(upload, "LARGE_READINGS", 3)
    path = write(tmp_path / "a.csv", HEADER + rows("unstored", range(3)))
    with served(tmp_path / "packed", "--pack") as packed:
        import_files(path, packed.folder)
    assert "unpacked-import" not in caplog.text
    monkeypatch.setattr(upload, "_send", interrupt)
    with pytest.raises(ImportFailed):
        import_files(path, service.folder)
    assert "unpacked-import" in caplog.text


def test_a_result_is_downloaded_in_pieces(service, tmp_path, monkeypatch):
    send, sizes = ApiClient._send, []

    def measure(client, request):
        if "/parts/" not in request.full_url:
            return send(client, request)
        answer = send(client, request)
        sizes.append(len(answer))
        return answer

    path = write(tmp_path / "a.csv", HEADER + rows("pieces", range(2000)))
    import_files(path, service.folder)
    source = JobSource("pieces", "pieces.py", EVERYTHING.replace("same*", "pieces"))
    monkeypatch.setattr(deployed, "REQUEST_CHUNKS", 1)
    monkeypatch.setattr(ApiClient, "_send", measure)
    _, result = run_deployed(JobApiClient(client_of(service.folder, Role.ADMIN)), source)
    assert result.data == run_local(source, [path]).data
    assert max(sizes) == CHUNK_BYTES
