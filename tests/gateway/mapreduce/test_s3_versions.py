"""A job reads one version of each object in S3, with few requests. The server is a mock on loopback."""

from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from urllib.parse import parse_qsl, urlsplit
from zlib import crc32

import duckdb
import pytest

from gateway.mapreduce import JobFailed
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.inputs.splits import plan_inputs
from gateway.mapreduce.jobs import ready_made
from gateway.tables.opening import s3
from gateway.tables.opening.locations import input_files
from tests.s3_server import use_only
from underlay.errors import InputError

pytestmark = pytest.mark.integration

HOURLY = ready_made("hourly")


class Bucket(BaseHTTPRequestHandler):
    def do_GET(self):
        url, objects = urlsplit(self.path), self.server.objects
        self.server.requests.append(self.headers)
        key, query = url.path.removeprefix("/birds/"), dict(parse_qsl(url.query))
        if "list-type" in query:
            entries = [
                f"<Contents><Key>{key}</Key><Size>{len(data)}</Size><ETag>{etag(data)}</ETag></Contents>"
                for key, data in objects.items()
                if key.startswith(query["prefix"])
            ]
            return self.reply(200, f"<ListBucketResult>{''.join(entries)}</ListBucketResult>".encode())
        if key not in objects:
            return self.reply(404, b"")
        data = objects[key]
        if self.server.is_strict and self.headers.get("If-Match", etag(data)) != etag(data):
            return self.reply(412, b"<Error><Code>PreconditionFailed</Code></Error>")
        first, last = self.headers.get("Range", f"0-{len(data)}").removeprefix("bytes=").split("-")
        return self.reply(200, data[int(first) : int(last) + 1], etag(data))

    def do_HEAD(self):
        self.do_GET()

    def reply(self, status, body, version=""):
        self.send_response_only(status)
        self.send_header("Content-Length", len(body))
        self.send_header("ETag", version)
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(body)


def etag(data):
    return f'"{crc32(data)}"'


def table(device, value):
    return f"device,kind,t_event,value\n{device},temperature,1700000000,{value}\n".encode()


@pytest.fixture(scope="module")
def server():
    with ThreadingHTTPServer(("127.0.0.1", 0), Bucket) as server, pytest.MonkeyPatch.context() as patch:
        use_only(patch, server.server_port)
        thread = Thread(target=server.serve_forever, args=(0.05,))
        thread.start()
        yield server
        server.shutdown()
        thread.join()


@pytest.fixture
def bucket(server, monkeypatch):
    server.objects, server.requests, server.is_strict = {}, [], True
    monkeypatch.setattr(s3, "_cache", s3._RangeCache())
    return server


def test_a_small_object_takes_one_request(bucket):
    bucket.objects = {f"logs/{n}.csv": table(f"cam{n}", n) for n in range(8)}
    paths = input_files(["s3://birds/logs"])
    bucket.requests.clear()
    assert run_local(HOURLY, paths).records == 8
    assert [headers["If-Match"] for headers in bucket.requests] == list(map(etag, bucket.objects.values()))


@pytest.mark.parametrize("suffix", ["csv", "parquet"])
def test_tasks_refuse_another_version_than_the_planned_one(bucket, suffix, tmp_path, monkeypatch):
    def upload(value):
        path = tmp_path / f"a.{suffix}"
        with duckdb.connect() as database:
            database.sql(f"copy (select 1700000000 as time, {value} as temperature) to '{path}'")
        bucket.objects[f"logs/{path.name}"] = path.read_bytes()

    monkeypatch.setattr(s3, "_CACHE_BYTES", 0)
    upload(10)
    plan = plan_inputs(["s3://birds/logs"])
    upload(20)
    with pytest.raises(JobFailed, match=f"s3://birds/logs/a.{suffix}: the object was replaced"):
        run_local(HOURLY, plan)


def test_a_server_that_ignores_the_condition_is_noticed(bucket):
    bucket.objects["a.csv"], bucket.is_strict = b"old", False
    (path,) = input_files(["s3://birds/a.csv"])
    bucket.objects["a.csv"] = b"new"
    with pytest.raises(InputError, match="was replaced"):
        path.read_bytes()
    assert input_files(["s3://birds/a.csv"])[0].read_bytes() == b"new"
