"""Jobs read `s3://` inputs from a real server, and give the results of the same files on a disk."""

import gzip
import socket
import sys
import traceback

import duckdb
import msgspec
import pytest

from gateway.mapreduce.api import job_runs
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.inputs.splits import plan_inputs
from gateway.mapreduce.jobs import ready_made
from gateway.sql import job_sql
from gateway.tables.opening import s3
from gateway.tables.opening.locations import input_files
from gateway.tables.options import TableOptions
from tests.gateway.mapreduce.dask_runs import run_on_dask
from tests.s3_server import KEY_ID, SECRET, Meter, s3_server
from underlay.errors import InputError
from underlay.support.pool import dask_client

pytestmark = pytest.mark.integration

HOURLY = ready_made("hourly")


def table(device, rows):
    lines = (f"{device},temperature,{1_700_000_000 + n},{20 + n // 50 % 7 / 4}\n" for n in range(rows))
    return ("device,kind,time,value\n" + "".join(lines)).encode()


@pytest.fixture(scope="module")
def store(tmp_path_factory):
    with s3_server(tmp_path_factory.mktemp("server")) as put:
        yield put


@pytest.fixture(scope="module", autouse=True)
def disk(store, tmp_path_factory):
    """A folder with the same files as the bucket."""
    folder = tmp_path_factory.mktemp("birds")
    files = {
        "logs/ash.csv": table("ash", 100),
        "logs/deep/elm [1].csv.gz": gzip.compress(table("elm", 200)),
        "logs/empty.csv": b"",
        "logs/header.csv": table("", 0),
        "logs/README.md": b"# Logs\nby tree\n",
        "logs/.hidden/ash.csv": table("hidden", 5),
        "logs-old/oak.csv": table("oak", 400),
    }
    for name, data in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(data)
    with duckdb.connect() as database:
        database.sql(f"copy (from '{folder}/logs-old/oak.csv') to '{folder}/logs/oak [1].parquet'")
    for name in [*files, "logs/oak [1].parquet"]:
        store(f"birds/{name}", (folder / name).read_bytes())
    return folder


@pytest.mark.parametrize(
    "name", ["logs", "logs/", "logs/ash.csv", "logs/oak [1].parquet", "logs*/*.csv", "**/*.gz", "l*s"]
)
def test_objects_prefixes_and_globs_expand_as_on_a_disk(disk, name):
    expected = [f"s3://birds/{path.relative_to(disk)}" for path in input_files([disk / name])]
    assert list(map(str, input_files([f"s3://birds/{name}"]))) == expected


@pytest.mark.parametrize(
    ("job", "name", "records"), [("hourly", "logs", 700), ("wordcount", "logs/README.md", 2)]
)
def test_a_job_gives_the_same_bytes_as_from_a_disk(disk, job, name, records):
    result = job_runs.run(ready_made(job), "local", [f"s3://birds/{name}"]).result
    assert (result.records, result.digest) == (records, run_local(ready_made(job), [disk / name]).digest)


@pytest.mark.parametrize("view", ["readings", "source"])
def test_sql_reads_objects(disk, view):
    outcome = job_sql.run_sql(f"select count(*) as n from {view}", ["s3://birds/logs"], TableOptions())
    assert outcome.result.table().csv().split() == ["n", "700"]


def test_dask_workers_read_the_objects_for_the_client(store, tmp_path, monkeypatch):
    data = table("ash", 20_000) + b"ash,temperature,never,1\n"
    store("birds/big/a.csv", data)
    (tmp_path / "a.csv").write_bytes(data)
    expected = run_local(HOURLY, [tmp_path / "a.csv"])
    monkeypatch.delattr(s3, "_range")  # the workers are fresh interpreters, so only they can read
    with dask_client("", 2) as client:
        scheduler = client.scheduler.address
        result = run_on_dask(HOURLY, ["s3://birds/big"], scheduler=scheduler, split_bytes=len(data) // 2)
    assert (result.digest, result.findings.kinds) == (expected.digest, expected.findings.kinds)
    assert [bad.record for bad in result.bad] == ["a.csv line 20002"]


def test_dask_fetches_text_twice_although_it_divides_and_compares_files(store, monkeypatch):
    objects = [table(device, 100_000) for device in ("ash", "elm")]
    for number, data in enumerate(objects):
        store(f"birds/twice/{number}.csv", data)
    with Meter() as meter:
        monkeypatch.setenv("AWS_ENDPOINT_URL", meter.url)
        with dask_client("", 1) as client:
            client.run(exec, f"import {s3.__name__} as s3; s3._CACHE_BYTES = 2 << 20")  # only first rows fit
            address = client.scheduler.address
            result = run_on_dask(HOURLY, ["s3://birds/twice"], scheduler=address, split_bytes=1 << 20)
    assert result.records == 200_000
    assert round(meter.fetched_bytes / sum(map(len, objects))) == 2


def test_only_the_range_that_is_read_is_fetched(store, monkeypatch):
    data, fetch, fetched = table("ash", 30_000), s3._range, []
    store("birds/range", data)
    monkeypatch.setattr(s3, "_range", lambda *arguments: fetched.append(fetch(*arguments)) or fetched[-1])
    with input_files(["s3://birds/range"])[0].open("rb") as file:
        file.seek(500_000)
        assert file.read(100) == data[500_000:500_100]
        assert sum(map(len, fetched)) < len(data) / 10
        assert b"".join(file) == data[500_100:]


def test_settings_come_from_the_aws_files_and_stay_out_of_splits(disk, tmp_path, monkeypatch):
    (tmp_path / "keys").write_text(f"[field]\naws_access_key_id={KEY_ID}\naws_secret_access_key={SECRET}\n")
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(tmp_path / "keys"))
    monkeypatch.setenv("AWS_PROFILE", "field")
    monkeypatch.delenv("AWS_ACCESS_KEY_ID")
    monkeypatch.delenv("AWS_SECRET_ACCESS_KEY")
    logged = msgspec.json.encode(plan_inputs(["s3://birds/logs/ash.csv"]).splits()).decode()
    assert "s3://birds/logs/ash.csv" in logged
    assert_no_settings(logged)


def assert_no_settings(text):
    assert not [private for private in (KEY_ID, SECRET, "127.0.0.1") if private in text]


@pytest.mark.parametrize(
    ("url", "settings", "problem"),
    [
        ("s3://bats/a.csv", {}, "no such bucket"),
        ("s3://bats/*.csv", {}, "no such bucket"),
        ("s3://birds/a.csv", {}, "no such file"),
        ("s3://birds/*.tsv", {}, "no file matches"),
        ("s3://", {}, "name of a bucket"),
        ("s3://birds/logs", {"AWS_ACCESS_KEY_ID": "", "AWS_SECRET_ACCESS_KEY": ""}, "no AWS credentials"),
        ("s3://birds/logs", {"AWS_SECRET_ACCESS_KEY": f"{SECRET}2"}, "access is denied"),
        ("s3://birds/logs", {"AWS_PROFILE": "other"}, "profile does not exist"),
        (f"s3://{KEY_ID}:{SECRET}@birds/logs", {}, "name of a bucket"),
    ],
)
def test_each_mistake_has_its_error(url, settings, problem, monkeypatch):
    for name, value in settings.items():
        monkeypatch.setenv(name, value)
    with pytest.raises(InputError, match=problem) as raised:
        input_files([url])
    assert_no_settings("".join(traceback.format_exception(raised.value)))


def test_an_unreachable_server_is_not_named(monkeypatch):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        monkeypatch.setenv("AWS_ENDPOINT_URL", f"http://127.0.0.1:{closed.getsockname()[1]}")
        monkeypatch.setenv("AWS_MAX_ATTEMPTS", "1")
        with pytest.raises(InputError, match="cannot be reached") as raised:
            input_files(["s3://birds/logs"])
    assert_no_settings("".join(traceback.format_exception(raised.value)))


def test_the_missing_extra_is_named(monkeypatch):
    monkeypatch.setitem(sys.modules, "s3fs", None)
    monkeypatch.setattr(s3, "_store", s3._store.__wrapped__)
    with pytest.raises(InputError, match=r"pip install .*s3fs"):
        input_files(["s3://birds/logs"])
