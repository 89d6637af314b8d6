"""`birdhouse delete` and `birdhouse export` against a real service."""

import json
from functools import partial
from random import Random

import pytest

from gateway.api_client import ApiClient, ApiError
from gateway.cluster.client import client_of
from gateway.imports.client.upload import request_patiently
from gateway.service.admin import deletion, photograph_export
from tests.gateway.service.served import served
from tests.launcher import invoke
from topologies.running.stage_display import StageDisplay
from underlay.security.credentials import Role

pytestmark = [pytest.mark.linux, pytest.mark.smoke]

MAY_1_S = 1_714_521_600


@pytest.fixture(scope="module")
def service(tmp_path_factory):
    with served(tmp_path_factory.mktemp("deletion") / "data", "--replicas", "1") as service:
        yield service


def run(service, *words, exit_code=0):
    arguments = [*map(str, words), "--dir", str(service.folder)]
    result = invoke(arguments, catch_exceptions=False)
    assert result.exit_code == exit_code, result.output
    return result.output


def store_levels(service, device, *times_s):
    client = client_of(service.folder, Role.INGEST)
    for time_s in times_s:
        reading = {"device": device, "sequence": time_s, "kind": "level", "t_event": time_s, "payload": 1}
        body = json.dumps(reading).encode()
        request_patiently(client, "POST", "/api/v1/observations", body, "application/json")


def test_a_reading_a_range_and_a_device_are_deleted_after_a_preview(service):
    post = partial(request_patiently, client_of(service.folder, Role.INGEST), "POST")
    for kind in ("level", "flow"):
        for n in range(5):
            reading = {"device": "pond", "sequence": n, "kind": kind, "t_event": MAY_1_S + n, "payload": n}
            post("/api/v1/observations", json.dumps(reading).encode(), "application/json")
    delete = partial(run, service, "delete", "pond")

    assert "level: 5 readings, 2024-05-01T00:00:00Z to 2024-05-01T00:00:04Z\nnothing was deleted" in delete()
    assert "deleted 1 reading\n" in delete("--kind", "level", "--time", "2024-05-01T00:00:04Z", "--yes")
    assert json.loads(service.request("/api/v1/devices/pond/level/latest"))["payload"] == 3
    assert "nothing to delete" in delete("--until", "0", "--yes")
    assert "deleted 4 readings" in delete("--since", MAY_1_S + 1, "--until", MAY_1_S + 3, "--yes")
    assert delete("--yes").endswith("deleted 5 readings\n")
    assert b"pond" not in service.request("/api/v1/devices")
    assert "nothing to delete" in delete("--yes")


def test_no_repeated_option_is_dropped_silently(service):
    store_levels(service, "well", MAY_1_S, MAY_1_S + 1, MAY_1_S + 2)
    for kind in ("flow", "depth"):
        service.patiently(f"/api/v1/topics/birdhouse/well/{kind}", b"1")
    delete = partial(run, service, "delete", "well")
    assert "--until is given 2 times; only the last counts" in delete("--until=2025-01-01", "--until=0")
    assert "deleted 2 readings" in delete("--time", MAY_1_S, "--time", MAY_1_S + 2, "--yes")
    output = delete("--kind=level", "--kind=flow", "--kind=flow", "--yes", "--yes")
    assert "deleted 2 readings" in output
    assert "only the last" not in output
    assert "depth: 1 reading" in delete()


def test_a_deleted_picture_that_is_sent_again_gets_a_new_time(service):
    times_s = []
    for _ in range(2):
        service.patiently("/api/v1/topics/birdhouse/again/photograph", b"\xff\xd8 picture")
        (picture,) = json.loads(service.request("/api/v1/devices/again/pictures"))["pictures"]
        times_s.append(picture["t_event"])
        run(service, "delete", "again", "--yes")
    assert times_s[0] < times_s[1]


def test_a_device_with_a_token_is_deleted_with_its_sensors(service):
    client = client_of(service.folder, Role.INGEST)
    for name in ("plug.AM2301", "plug2"):
        request_patiently(client, "POST", f"/api/v1/topics/birdhouse/{name}/level", b"1", "text/plain")
    assert "nothing to delete" in run(service, "delete", "plug", "--yes")
    run(service, "device", "add", "plug")
    assert run(service, "delete", "plug", "--yes").endswith("deleted 1 reading\n")
    assert b"plug.AM2301" not in service.request("/api/v1/devices")


@pytest.mark.parametrize(
    "options",
    [
        *("--kind=", "--kind=*", "--since=", "--until=", "--time="),
        *("--until=2020010112", "--since=202001", "--since=14", "--until=inf"),
        "--since=2024-05-02 --until=2024-05-01",
        "--time=2024-05-01 --until=2024-05-02",
    ],
)
def test_a_bad_option_does_not_select_everything(service, options):
    store_levels(service, "shed", 100, MAY_1_S)
    run(service, "delete", "shed", *options.split(), "--yes", exit_code=2)
    assert "level: 2 readings" in run(service, "delete", "shed")


def test_small_numbers_select_readings_of_a_clock_that_starts_at_zero(service):
    store_levels(service, "emulated", 10, 20, 30, 86_400, 90_000)
    delete = partial(run, service, "delete", "emulated", "--yes")
    for slip in ("2020", "06.2010", "202001", "-7"):
        delete(f"--since={slip}", exit_code=2)
    assert "deleted 1 reading\n" in delete("--time=20")
    assert "deleted 1 reading\n" in delete("--since=87000")
    store_levels(service, "emulated", MAY_1_S)
    assert "deleted 2 readings" in delete("--until=86400")
    assert "deleted 1 reading\n" in delete("--until=20200101120000")


def test_an_export_saves_each_photograph_once(service, tmp_path, monkeypatch):
    monkeypatch.setattr(photograph_export, "PAGE_PICTURES", 1)
    pictures = [b"\xff\xd8" + Random(size).randbytes(size) for size in (500, 200_000, 9000)]
    for picture, at_s in zip(pictures, (MAY_1_S, MAY_1_S, MAY_1_S + 86_400), strict=True):
        service.patiently(f"/api/v1/topics/birdhouse/nest/photograph?captured_at={at_s}", picture)
    export = partial(run, service, "export", tmp_path)

    assert "saved 2 photographs" in export("--device", "nest", "--until", "2024-05-02")
    assert len(list(tmp_path.glob("nest/2024-05-01/20240501T000000.000Z-*.jpg"))) == 2
    stages = []
    monkeypatch.setattr(StageDisplay, "update", lambda _, stage: stages.append(stage))
    assert export() == f"saved 1 photograph in {tmp_path}; 2 already there\n"
    assert stages[-1] == ("saving photographs", 1, 1)
    assert sorted(path.read_bytes() for path in tmp_path.glob("*/*/*")) == sorted(pictures)
    assert "there is no device" in export("--device", "../nest", exit_code=2)


def test_pictures_of_any_kind_are_found_after_a_text(service, tmp_path):
    for payload in (b"\xff\xd8 picture", b"capture failed"):
        service.patiently("/api/v1/topics/birdhouse/roof/snapshot", payload)
    assert len(json.loads(service.request("/api/v1/devices/roof/pictures"))["pictures"]) == 1
    assert "saved 1 photograph " in run(service, "export", tmp_path, "--device", "roof")
    run(service, "delete", "roof", "--yes")


def test_a_query_releases_its_copy_of_the_readings(service):
    service.patiently("/api/v1/topics/birdhouse/gate/visitor", b"heron")
    assert "heron" in run(service, "job", "sql", "select text from readings", "--format", "csv")
    (job,) = json.loads(service.request("/api/v1/jobs"))["jobs"]
    with pytest.raises(ApiError, match="run the query again"):
        client_of(service.folder, Role.ADMIN).request("GET", f"/api/v1/jobs/{job['id']}/result")


@pytest.mark.parametrize(
    ("patience_s", "message"), [(60, "there is room again"), (0, "still refused: the disk is full on store1")]
)
def test_a_deletion_on_a_full_disk_says_whether_room_has_returned(service, monkeypatch, patience_s, message):
    refusals = [
        ApiError("the disk is full on store1: delete data or free space", 503, b'{"where": "disk"}')
    ] * 3
    request = ApiClient.request

    def full_for_a_while(client, method, path, *arguments, **options):
        if path == "/readyz" and refusals:
            raise refusals.pop()
        return request(client, method, path, *arguments, **options)

    service.patiently(f"/api/v1/topics/birdhouse/full{patience_s}/photograph", b"\xff\xd8 picture")
    monkeypatch.setattr(ApiClient, "request", full_for_a_while)
    monkeypatch.setattr(deletion, "ROOM_S_MAX", patience_s)
    monkeypatch.setattr(deletion, "POLL_S", 0.01)
    output = run(service, "delete", f"full{patience_s}", "--yes")
    assert "deleted 1 reading\n" in output
    assert message in " ".join(output.split())


@pytest.mark.parametrize("body", [b'{"problem": "no broker at diskstation"}', b"<html>disk</html>"])
def test_the_word_disk_does_not_mean_a_full_disk(service, monkeypatch, body):
    def refuse(*arguments):
        raise ApiError(body.decode(), 503, body)

    monkeypatch.setattr(ApiClient, "request", refuse)
    assert not deletion.is_disk_full(client_of(service.folder, Role.READ))
