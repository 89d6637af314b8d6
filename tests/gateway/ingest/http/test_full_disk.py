"""A gateway refuses input on a nearly full disk, exits on a full one, and loses no acknowledged data."""

from __future__ import annotations

import re
from contextlib import suppress
from pathlib import Path

import httpx
import msgspec
import pytest

from gateway.delivery.routing.config import Routing
from gateway.delivery.routing.targets import Lines
from gateway.delivery.spool import Bounds
from gateway.ingest.http.server import HttpConfig
from gateway.node import GatewayConfig
from tests.gateway.ingest.http.hosting import GATEWAY, HOSTS, Cluster, document, running
from tests.gateway.small_disk import resize, small_disk, take_room

pytestmark = [pytest.mark.emulation, pytest.mark.timeout(120)]

SMALL, LARGE = "8m", "64m"
CONFIG = GatewayConfig(bounds=Bounds(room_bytes_min=2_000_000))
BATCH = 50
SAID = re.compile(r"the disk has room for only [01] MB")


def post(client: httpx.Client, start: int) -> httpx.Response:
    batch = [document(start + n, payload="A" * 200) for n in range(BATCH)]
    return client.post("/api/v1/observations", json=batch)


def filled(client: httpx.Client, first: int = 0) -> tuple[int, httpx.Response]:
    """Post until it takes no more: the first that was turned away, and what was said."""
    for start in range(first, 100_000, BATCH):
        answer = post(client, start)
        outcomes = [decision["outcome"] for decision in answer.json()["verdicts"]]
        if "busy" in outcomes:
            return start + outcomes.index("busy"), answer
        assert set(outcomes) == {"kept"}
    raise AssertionError("the disk has room for everything")


def ready(client: httpx.Client) -> bool:
    """The tier answers, and nothing waits for it."""
    destinations = client.get("/api/v1/destinations").json()
    return client.get("/readyz").is_success and all(state["waiting"] == 0 for state in destinations)


def stored(client: httpx.Client) -> list[int]:
    lines = client.get("/api/v1/devices/cam1/temperature/observations?format=ndjson").text.splitlines()
    return [msgspec.json.decode(line)["sequence"] for line in lines]


@pytest.mark.slow
@pytest.mark.patient
def test_while_there_is_little_room_clients_hear_so_and_everything_else_goes_on(tmp_path: Path) -> None:
    with (
        small_disk(tmp_path / GATEWAY, SMALL) as folder,
        running(Cluster(tmp_path, config=CONFIG)) as place,
        place.client() as client,
    ):
        for host in HOSTS:
            place.hosts.kill(host)  # so that everything waits on the gateway's own disk
        first, answer = filled(client)
        assert first > 1000
        assert (answer.status_code, answer.headers["Retry-After"]) == (503, "1")
        assert SAID.fullmatch(answer.json()["verdicts"][-1]["reason"])
        (cam1,) = client.get("/api/v1/devices").json()
        assert cam1["kept"] == first
        (store,) = client.get("/api/v1/destinations").json()
        assert store["waiting"] == first
        assert SAID.match(store["trouble"])
        unready = client.get("/readyz")
        assert (unready.status_code, unready.json()["where"]) == (503, "disk")
        of_disk, of_store = unready.json()["problem"].split("; ")
        assert SAID.fullmatch(of_disk)
        assert "no majority" in of_store

        place.hosts.start()
        while not ready(client):
            pass
        assert stored(client) == list(range(first))

        # The gateway may free room by compacting its log, so the spool must not drain while it is filled.
        for host in HOSTS:
            place.hosts.kill(host)
        take_room(folder, 1_500_000)
        first, _ = filled(client, first)
        resize(folder, LARGE)
        while post(client, first).status_code == 503:
            pass
        place.hosts.start()
        while not ready(client):
            pass
        assert stored(client) == list(range(first + BATCH))
        assert place.hosts.ended() == []


@pytest.mark.slow
@pytest.mark.patient
def test_what_was_acknowledged_before_the_disk_was_full_is_stored_when_there_is_room(tmp_path: Path) -> None:
    with (
        small_disk(tmp_path / GATEWAY, SMALL) as folder,
        running(Cluster(tmp_path, config=CONFIG)) as place,
        place.client() as client,
    ):
        for host in HOSTS:
            place.hosts.kill(host)
        first, _ = filled(client)
        take_room(folder, 0)
        with suppress(httpx.TransportError):
            while True:  # what cannot be true is kept, with the reason, as long as that can be written
                client.post("/api/v1/observations", json=document(0, t_gen=1e12, payload="A" * 1000))
        (ended,) = place.hosts.ended(wait_s=20.0)
        assert (ended.device, ended.status) == (GATEWAY, 1)
        assert re.search("disk is full|No space left on device", ended.last_lines[-1])
        resize(folder, LARGE)
        place.hosts.start()
        while not ready(client):
            pass
        assert stored(client) == list(range(first))


def test_files_do_not_take_the_room_that_the_gateway_needs(tmp_path: Path) -> None:
    """They are on its own disk, and wait in its spool until there is more."""
    routing = Routing(destination={"all": Lines("all.jsonl")}, unmatched="all")
    config = msgspec.structs.replace(CONFIG, routing=routing)
    with (
        small_disk(tmp_path / GATEWAY, SMALL) as folder,
        running(Cluster(tmp_path, config=config, http=HttpConfig(free_bytes_min=0))) as place,
        place.client() as client,
    ):
        take_room(folder, 3_300_000)  # enough for the batch in the spool (1 MB), but not for the file too
        batch = [document(n, payload="A" * 1200) for n in range(1000)]
        decisions = client.post("/api/v1/observations", json=batch).json()["verdicts"]
        assert {decision["outcome"] for decision in decisions} == {"kept"}
        no_room = re.compile("all: the disk has room for only [01] MB")
        while not no_room.search(client.get("/api/v1/destinations").json()[-1]["trouble"]):
            pass
        resize(folder, LARGE)
        while not ready(client):
            pass
        lines = (folder / "files" / "all.jsonl").read_text().splitlines()
        assert [msgspec.json.decode(line)["sequence"] for line in lines] == list(range(1000))
        assert place.hosts.ended() == []
