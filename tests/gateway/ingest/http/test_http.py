"""The HTTP API of a real gateway with a real store."""

from __future__ import annotations

import gzip
import json
import re
import subprocess
import zlib
from base64 import b64encode
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from threading import Event, Thread
from time import monotonic, time
from typing import Any

import httpx
import msgspec
import pytest
from jsonschema import ValidationError

from edge.observation import Observation, ObservationId
from gateway.ingest.http.endpoints.network import WATCHERS_MAX
from gateway.observations.validation import BATCH_BYTES_MAX
from tests.gateway.ingest.http.contract import Contract
from tests.gateway.ingest.http.hosting import Cluster, document, running
from tests.waiting import until

pytestmark = pytest.mark.integration

PHOTOGRAPH = next((Path(__file__).parents[4] / "edge/data/photographs").glob("*.jpg")).read_bytes()[:50_000]


@pytest.fixture(scope="module")
def place(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with running(Cluster(tmp_path_factory.mktemp("gateway"))) as cluster:
        yield cluster


@pytest.fixture
def client(place: Cluster) -> Iterator[httpx.Client]:
    """Checks every answer against the OpenAPI document."""
    with place.client() as http_client:
        Contract(http_client)
        yield http_client


def outcomes(response: httpx.Response) -> list[str]:
    assert response.status_code == 200, response.text
    return [decision["outcome"] for decision in response.json()["verdicts"]]


def until_stored(client: httpx.Client, device: str, count: int) -> list[dict[str, Any]]:
    """Wait until the tier has so many of a device's temperatures; all of them."""
    end_s = monotonic() + 20.0
    while True:
        lines = client.get(
            f"/api/v1/devices/{device}/temperature/observations?format=ndjson"
        ).text.splitlines()
        if len(lines) >= count:
            return [json.loads(line) for line in lines]
        assert monotonic() < end_s, f"{len(lines)} of {count}"


def test_one_and_a_batch_are_kept_and_a_retry_changes_nothing(client: httpx.Client) -> None:
    assert outcomes(client.post("/api/v1/observations", json=document(1, "a"))) == ["kept"]
    batch = [document(n, "a") for n in (1, 2, 3)]
    assert outcomes(client.post("/api/v1/observations", json=batch)) == ["duplicate", "kept", "kept"]
    assert until_stored(client, "a", 3) == batch
    device = client.get("/api/v1/devices/a").json()
    assert (device["kept"], device["duplicates"]) == (3, 1)
    assert device["latest"][0]["value"] == {"celsius": 3.93}


def test_times_that_are_left_out_are_now(client: httpx.Client) -> None:
    before_s = time()
    short = {"device": "now", "sequence": 1, "kind": "temperature", "payload": 7}
    assert outcomes(client.post("/api/v1/observations", json=short)) == ["kept"]
    (latest,) = client.get("/api/v1/devices/now").json()["latest"]
    assert before_s <= latest["t_event"] <= time()
    assert outcomes(client.post("/api/v1/observations", json=short)) == ["duplicate"]
    assert outcomes(client.post("/api/v1/observations", json=short | {"payload": 21.5})) == ["kept"]
    assert [reading["payload"] for reading in until_stored(client, "now", 2)] == [7, 21.5]
    assert client.get("/api/v1/devices/now").json()["reused_numbers"] == 1


def test_msgpack_is_what_devices_send(client: httpx.Client) -> None:
    some = [Observation(ObservationId("m", n), "temperature", 60.0 * n, 0.5, b"\x01") for n in range(3)]
    headers = {"Content-Type": "application/msgpack"}
    one = client.post("/api/v1/observations", content=some[0].encode(), headers=headers)
    assert outcomes(one) == ["kept"]
    many = client.post("/api/v1/observations", content=msgspec.msgpack.encode(some), headers=headers)
    assert outcomes(many) == ["duplicate", "kept", "kept"]


def test_a_photograph_comes_back_as_one(client: httpx.Client) -> None:
    picture = document(1, "p", kind="photograph", payload=b64encode(PHOTOGRAPH).decode())
    assert outcomes(client.post("/api/v1/observations", json=picture)) == ["kept"]
    (latest,) = client.get("/api/v1/devices/p").json()["latest"]
    assert latest["value"] is None
    for address in (f"/api/v1/objects/{latest['object_key']}", "/api/v1/devices/p/photograph/latest.jpg"):
        end_s = monotonic() + 20.0
        while (got := client.get(address)).status_code == 404:
            assert monotonic() < end_s
        assert got.content == PHOTOGRAPH
        assert got.headers["content-type"] == "image/jpeg"
        etag = got.headers["etag"]
        for condition in (etag, f"W/{etag}", f'"a,b", {etag}', "*"):
            again = client.get(address, headers={"If-None-Match": condition})
            assert (again.status_code, again.content) == (304, b"")
        assert client.get(address, headers={"If-None-Match": '"*", W/"b"'}).status_code == 200


def test_a_photograph_above_the_limit_is_refused_with_its_batch(client):
    large = document(2, "large", kind="photograph", payload=b64encode(bytes(1_100_000)).decode())
    response = client.post("/api/v1/observations", json=[document(1, "large"), large])
    assert (response.status_code, response.json()["where"]) == (413, "[1].payload")
    device = client.get("/api/v1/devices/large").json()
    assert (device["state"], device["kept"], device["latest"]) == ("refused", 0, [])


def test_compressed_bodies(client):
    def post(content, coding="gzip"):
        return client.post("/api/v1/observations", content=content, headers={"Content-Encoding": coding})

    body = json.dumps(document(1, "zip")).encode() + b" " * 200_000
    assert outcomes(post(gzip.compress(body))) == ["kept"]
    assert outcomes(post(gzip.compress(body[:9]) + gzip.compress(body[9:]))) == ["duplicate"]
    assert outcomes(post(zlib.compress(body), "deflate")) == ["duplicate"]
    assert post(gzip.compress(body)[:-4]).status_code == post(b"{}").status_code == 400
    assert post(gzip.compress(b" " * (BATCH_BYTES_MAX + 1))).status_code == 413
    assert post(b"{}", "br").status_code == 415


@pytest.mark.parametrize("path", ["/healthz", "/dashboard/", "/nothing", "/api/v1/observations"])
def test_head_has_the_status_and_headers_of_get(client, path):
    head, get = client.head(path), client.get(path)
    assert (head.status_code, head.content) == (get.status_code, b"")
    assert dict(head.headers, date="") == dict(get.headers, date="")


def test_head_of_the_event_stream_leaves_no_watcher(client):
    assert {client.head("/api/v1/events").status_code for _ in range(WATCHERS_MAX + 5)} == {200}


def test_page_tokens_and_time_bounds(client):
    client.post("/api/v1/observations", json=[document(n, "t") for n in range(4)])
    until_stored(client, "t", 4)

    def get(query):
        return client.get(f"/api/v1/devices/t/temperature/observations?{query}")

    token = get("limit=2").json()["next"]
    assert re.fullmatch(r"[\w-]+", token)
    key = "obs:{t}:temperature:0000000000060.000:0000000001"
    for query in (
        f"after={token}",
        f"after={key}%00",
        f"after={key}",
        "since=1970-01-01T00:02:00Z&until=1970-01-02",
        "since=120&until=19700102",
        "since=1970-01-01T01:02:00+01:00&until=1e20",
    ):
        assert [reading["sequence"] for reading in get(query).json()["observations"]] == [2, 3], query
    for query in (
        "after=é",
        "after=abcd",
        "since=yesterday",
        "until=nan",
        "since=2024",
        "until=1688169600000",
    ):
        assert get(query).status_code == 422, query


def test_invalid_observations_become_dead_letters(client: httpx.Client) -> None:
    strange = [document(1, "../etc"), document(2, "d", t_gen=time() + 1e6), document(-1, "d", t_event=1.0)]
    assert outcomes(client.post("/api/v1/observations", json=strange)) == ["dead-letter"] * 3
    reasons = [letter["reason"] for letter in client.get("/api/v1/dead-letters").json()]
    assert [
        "sequence -1 is out of range" in reasons[0],
        "s in the future" in reasons[1],
        "invalid device name" in reasons[2],
    ] == [True] * 3


@pytest.mark.parametrize(
    ("content", "media_type", "status", "word"),
    [
        (b"{", "application/json", 400, "truncated"),
        (b'{"device": "a"}', "application/json", 400, "sequence"),
        (json.dumps([document(1), document(2, t_gen="now")]).encode(), "application/json", 400, "[1].t_gen"),
        (json.dumps(document(1, colour="red")).encode(), "application/json", 400, "colour"),
        (json.dumps(document(1, payload="no base64!")).encode(), "application/json", 400, "base64"),
        (b"[" * 100_000, "application/json", 400, "problem"),
        (b"\xff\xfe", "application/json", 400, "problem"),
        (b"\xc1", "application/msgpack", 400, "problem"),
        (b"\x92\x92\xa1a", "application/msgpack", 400, "problem"),
        (json.dumps([document(n) for n in range(1001)]).encode(), "application/json", 400, "1000"),
        (b"x", "text/plain", 415, "application/json"),
        (b" " * (BATCH_BYTES_MAX + 1), "application/json", 413, "bytes"),
    ],
)
def test_a_body_that_is_no_observation_is_told_why(
    client: httpx.Client, content: bytes, media_type: str, status: int, word: str
) -> None:
    response = client.post("/api/v1/observations", content=content, headers={"Content-Type": media_type})
    assert response.status_code == status
    assert word in response.text
    assert "Traceback" not in response.text
    assert client.get("/healthz").status_code == 200


def test_a_body_without_a_length_is_bounded_too(client: httpx.Client) -> None:
    pieces = (b" " * 65536 for _ in range(BATCH_BYTES_MAX // 65536 + 2))
    assert client.post("/api/v1/observations", content=pieces).status_code == 413


def test_pages_and_exports_hold_the_same(client: httpx.Client) -> None:
    batch = [document(n, "e") for n in range(25)]
    client.post("/api/v1/observations", json=batch)
    assert until_stored(client, "e", 25) == batch
    address = "/api/v1/devices/e/temperature/observations"
    paged: list[dict[str, Any]] = []
    after: str | None = ""
    while after is not None:
        page = client.get(address, params={"limit": 10, "after": after, "since": 60, "until": 1440}).json()
        paged += page["observations"]
        after = page["next"]
    assert paged == batch[1:24]
    rows = client.get(f"{address}?format=csv").text.splitlines()
    assert rows[0] == "device,sequence,kind,t_event,t_gen,payload"
    assert len(rows) == 26
    assert client.get(f"{address}?limit=0").status_code == 422
    assert client.get(f"{address}?format=xml").status_code == 422


def test_bad_requests_get_error_messages(client: httpx.Client) -> None:
    for address in ("/api/v1/devices/nobody", "/api/v1/objects/obs:x", "/nothing", "/dashboard/../app.py"):
        response = client.get(address)
        assert response.status_code == 404, address
        assert response.json()["problem"]
    assert client.post("/api/v1/jobs").status_code == 400
    unknown = client.post("/api/v1/jobs", json={"name": "hourli"})
    assert unknown.status_code == 422
    assert unknown.json()["problem"] == "there is no ready-made job 'hourli' (did you mean 'hourly'?)"
    assert client.get("/api/v1/network").status_code == 503
    assert client.post("/api/v1/faults", json={"fault": "crash", "device": "a"}).status_code == 503
    assert client.post("/api/v1/faults", json={"fault": "explode"}).status_code == 400


def test_metrics_storage_routes_and_the_description(client: httpx.Client) -> None:
    client.post("/api/v1/observations", json=document(1, "x"))
    lines = client.get("/metrics").text.splitlines()
    assert 'birdhouse_device_kept_total{device="x"} 1' in lines
    assert 'birdhouse_route_refused_total{route="unmatched"} 0' in lines
    assert 'birdhouse_destination_failures_total{destination="store"} 0' in lines
    assert 'birdhouse_destination_failing{destination="store"} 0' in lines
    assert 'birdhouse_group_has_majority{group="g1"} 1' in lines
    assert sorted(line[-1] for line in lines if line.startswith("birdhouse_replica_is_leader")) == [
        "0",
        "0",
        "1",
    ]
    values = dict(line.rsplit(" ", 1) for line in lines)
    assert int(values["birdhouse_disk_free_bytes"]) > 0
    assert 'birdhouse_replica_lag_entries{group="g1",host="s2"}' in values
    assert "birdhouse_broker_connected" not in values
    types = [line.split() for line in lines if line.startswith("# TYPE")]
    assert len(types) == len({name for _, _, name, _ in types})
    (group,) = client.get("/api/v1/storage").json()
    assert (group["slots"], len(group["replicas"])) == (16_384, 3)
    route, dead = client.get("/api/v1/routes").json()
    assert (dead["name"], dead["to"]) == ("dead-letter", "table")
    assert (route["name"], route["to"], route["dropped"], route["refused"]) == ("unmatched", "store", 0, 0)
    assert route["matched"] >= 1
    assert [destination["name"] for destination in client.get("/api/v1/destinations").json()] == ["store"]
    assert "/api/v1/observations" in client.get("/openapi.json").json()["paths"]


def test_the_dashboard_and_its_feed(client: httpx.Client) -> None:
    page = client.get("/", follow_redirects=True)
    assert page.status_code == 200
    assert "default-src 'self'" in page.headers["content-security-policy"]
    client.post("/api/v1/observations", json=document(1, "s"))
    with client.stream("GET", "/api/v1/events") as events:
        documents = (json.loads(line[6:]) for line in _data(events))
        first = next(documents)
        while "s" not in [device["name"] for device in next(documents)["devices"]]:
            pass
    assert {"now", "run", "devices", "links", "storage", "routes", "destinations", "events"} <= first.keys()


def _data(events: httpx.Response) -> Iterator[str]:
    return (line for line in events.iter_lines() if line.startswith("data: "))


def test_an_answer_that_differs_from_the_openapi_document_is_noticed(client):
    del Contract(client).components["schemas"]["RouteState"]["properties"]["matched"]
    with pytest.raises(ValidationError, match="matched"):
        client.get("/api/v1/routes")


def test_bare_numbers_and_senml_are_stored_without_counting_as_reused_numbers(client):
    for _ in range(2):
        assert outcomes(client.post("/api/v1/topics/birdhouse/bare/temperature", json=21.5)) == ["kept"]
    pack = [{"n": "bare/temperature", "u": "Cel", "v": 3, "t": 1.7e9}]
    for outcome in ("kept", "duplicate"):
        sent = client.post(
            "/api/v1/observations", json=pack, headers={"Content-Type": "application/senml+json"}
        )
        assert outcomes(sent) == [outcome]
    assert [row["payload"] for row in until_stored(client, "bare", 3)] == [{"celsius": 3}, 21.5, 21.5]
    assert client.get("/api/v1/devices/bare").json()["reused_numbers"] == 0
    assert client.post("/api/v1/topics/bare/temperature", json=21.5).status_code == 404


@pytest.mark.needs("curl")
def test_the_first_curl_just_works(place: Cluster) -> None:
    body = json.dumps(document(1, "curl"))
    command = ["curl", "-sS", "-f", "-d", body, "-H", "Content-Type: application/json"]
    process = subprocess.run([*command, f"{place.url}/api/v1/observations"], capture_output=True, check=True)
    assert json.loads(process.stdout)["verdicts"][0]["outcome"] == "kept"


@pytest.mark.timeout(120)
def test_a_gateway_killed_under_load_loses_nothing_acknowledged_and_stores_nothing_twice(
    tmp_path: Path,
) -> None:
    """Clients send batch after batch and repeat what was not answered; the gateway is killed in the middle,
    three times; in the end the store has exactly what was sent, each once."""
    with running(Cluster(tmp_path)) as place:
        acknowledged: Counter[str] = Counter()
        sent: dict[str, int] = {}
        stopped = Event()

        def load(device: str) -> None:
            number = 0
            with place.client() as client:
                while not stopped.is_set():
                    batch = [document(number + n, device) for n in range(20)]
                    sent[device] = number + 20
                    while not _accepted(client, batch, acknowledged):
                        pass  # as a device would: again
                    number += 20

        threads = [Thread(target=load, args=(f"cam{n}",)) for n in range(4)]
        for thread in threads:
            thread.start()
        for round_ in range(3):
            until(lambda round_=round_: sum(acknowledged.values()) > 400 * (round_ + 1))
            place.kill()
            place.start()
        stopped.set()
        for thread in threads:
            thread.join()
        with place.client() as client:
            for device, count in sent.items():
                stored = until_stored(client, device, count)
                assert [reading["sequence"] for reading in stored] == list(range(count))
        assert acknowledged == Counter(
            {f"{device}:{n}": 1 for device, count in sent.items() for n in range(count)}
        )


def _accepted(client: httpx.Client, batch: list[dict[str, Any]], acknowledged: Counter[str]) -> bool:
    try:
        response = client.post("/api/v1/observations", json=batch)
    except httpx.HTTPError:
        return False
    if response.status_code != 200:
        return False
    decisions = response.json()["verdicts"]
    assert {decision["outcome"] for decision in decisions} <= {"kept", "duplicate"}
    acknowledged.update(decision["id"] for decision in decisions)
    return True
