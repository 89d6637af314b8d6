"""`birdhouse send` with a real service."""

import json
import os
import subprocess
import time
from contextlib import closing, contextmanager
from io import BytesIO

import pytest

from gateway.cluster.client import client_of
from gateway.cluster.folder import ensure_local
from gateway.sending import pictures, readings
from gateway.sending.readings import ReadingQueue, send_readings
from gateway.sending.uplink import Outage, Tally, Uplink
from tests.gateway.observations.formats.decoding import NOON
from tests.gateway.observations.formats.exif_pictures import taken_at
from tests.gateway.sending.cameras import gallery, small_service, stored, token_of
from tests.launcher import BIRDHOUSE, invoke
from tests.ports import free_port
from tests.waiting import until
from underlay.errors import InputError
from underlay.retry import RetryPolicy
from underlay.security.credentials import Role

pytestmark = [pytest.mark.integration, pytest.mark.needs("mosquitto")]

DATED = taken_at("2024:07:01 14:00:00")
UNDATED = taken_at("0000:00:00 00:00:00")
LIMITS = '[storage.kinds.photograph]\nkeep_bytes = "200kB"\n[storage.kinds.note]\nkeep_bytes = "5kB"\n'


@pytest.fixture(scope="module")
def service(tmp_path_factory):
    with small_service(tmp_path_factory.mktemp("send") / "data", settings=LIMITS) as service:
        yield service


@pytest.fixture(autouse=True)
def no_pauses(monkeypatch):
    monkeypatch.setattr("gateway.sending.folder.SETTLE_S", 0)
    monkeypatch.setattr("gateway.sending.uplink.RETRY", RetryPolicy(floor_s=0.01, ceiling_s=30.0))


def write(file, data, time_s=NOON + 60):
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_bytes(data)
    os.utime(file, (time_s, time_s))


def run(service, *words, code=0):
    result = invoke([*map(str, words), "--dir", str(service.folder)])
    assert result.exit_code == code, (result.output, result.exception)
    return result.output


def send(service, folder, device, *options, code=0):
    return run(service, "send", folder, "--device", device, "--timezone", "+02:00", *options, code=code)


@contextmanager
def sending(log, *words, **variables):
    """Run the command as a process, and end it with SIGKILL."""
    command, environment = [*BIRDHOUSE, "send", *words], os.environ | variables
    with (
        log.open("wb") as errors,
        subprocess.Popen(
            command, stdin=subprocess.PIPE, stderr=errors, env=environment, bufsize=0
        ) as process,
    ):
        try:
            yield process
        finally:
            process.kill()


def send_lines(service, file, device, lines):
    """Return the log, and the stored levels."""
    log = []
    with (
        closing(ReadingQueue(file)) as queue,
        closing(Uplink(client_of(service.folder, Role.ADMIN), device, log.append)) as uplink,
    ):
        send_readings(BytesIO("\n".join(lines).encode()), queue, uplink, Tally(log.append, print))
        assert len(queue) == 0
    rows = service.request(f"/api/v1/devices/{device}/level/observations?format=ndjson")
    return "\n".join(log), [json.loads(row) for row in rows.splitlines()]


def level(value, **fields):
    return json.dumps({"kind": "level", "payload": value} | fields)


def test_a_card_and_its_copy_are_stored_once(service, tmp_path, monkeypatch):
    monkeypatch.setattr(pictures, "OFFERS_MAX", 3)
    ahead = taken_at("2100:01:01 02:00:00")
    files = {"100/A.JPG": DATED, "101/A.JPG": DATED + bytes(9), "b.jpeg": UNDATED, "ahead.jpg": ahead}
    card, copy = tmp_path / "card", tmp_path / "copy"
    for name, data in files.items():
        write(card / name, data)
        write(copy / name, data, NOON + 9999)
    for ignored in ("._b.jpeg", ".Trashes/c.jpg", "d.avi"):
        write(card / ignored, DATED + b"ignored")
    (card / "lastsnap.jpg").symlink_to("b.jpeg")
    assert send(service, card, "card").splitlines() == [
        "4 stored, 0 sent before, 0 refused",
        "birdhouse: 1 picture had no time from the camera, and got the file's time",
        "birdhouse: 1 other file left out: 1 .avi",
    ]
    assert "0 stored, 4 sent before" in send(service, copy, "card")
    assert "4 stored" in send(service, copy, "card", "--again")
    expected = [(NOON, DATED), (NOON, DATED + bytes(9)), (NOON + 60, UNDATED), (4_102_444_800, ahead)]
    assert stored(service, "card") == expected


def test_a_picture_without_its_receipt_keeps_its_time(service, tmp_path, monkeypatch):
    def interrupt(*_):
        raise KeyboardInterrupt

    write(tmp_path / "a.jpg", UNDATED)
    with monkeypatch.context() as patch:
        patch.setattr(pictures.FolderSender, "_confirm", interrupt)
        send(service, tmp_path, "cut", code=130)
    write(tmp_path / "a.jpg", UNDATED, NOON + 9999)
    assert "0 stored, 1 sent before" in send(service, tmp_path, "cut")
    assert stored(service, "cut") == [(NOON + 60, UNDATED)]


def test_what_the_owner_deleted_is_sent_again(service, tmp_path):
    write(tmp_path / "a.jpg", DATED)
    run(service, "send", tmp_path, "--device", "zone", "--timezone", "UTC")
    assert "another time zone" in send(service, tmp_path, "zone")
    run(service, "delete", "zone", "--yes")
    assert "1 stored" in send(service, tmp_path, "zone")
    assert stored(service, "zone") == [(NOON, DATED)]


def test_what_retention_deleted_is_not_sent_again(service, tmp_path):
    for number in range(2):
        write(tmp_path / f"{number}.jpg", UNDATED + bytes(120_000 + number), time_s=number)
        assert "1 stored" in send(service, tmp_path, "old")
    assert len(gallery(service, "old")) == 1
    assert "0 stored, 2 sent before, 0 refused\nbirdhouse: the service no longer has 1" in send(
        service, tmp_path, "old"
    )
    run(service, "delete", "old", "--yes")
    assert "1 stored, 0 sent before, 1 refused" in send(service, tmp_path, "old", code=1)
    run(service, "delete", "old", "--yes")


def test_refused_files_are_named_and_block_nothing(service, tmp_path):
    write(tmp_path / "good.jpg", DATED, time_s=-9)
    write(tmp_path / "half.jpg", DATED[:-9])
    write(tmp_path / "1969.jpg", UNDATED, time_s=-5)
    write(tmp_path / "large.jpg", DATED + bytes(200_000))
    write(tmp_path / "huge.jpg", DATED + bytes(2**24))
    *problems, summary = send(service, tmp_path, "bad", code=1).splitlines()
    assert summary == "1 stored, 0 sent before, 4 refused"
    reasons = ("out of range", "not a complete JPEG", "ingest.payload_bytes", "keep_bytes")
    for problem, reason in zip(sorted(problems), reasons, strict=True):
        assert reason in problem
    assert stored(service, "bad") == [(NOON, DATED)]


def test_a_file_that_still_grows_waits(service, tmp_path, monkeypatch):
    versions = [DATED + b"trailer", DATED]

    def grow(*_):
        if versions:
            write(tmp_path / "a.jpg", versions.pop())

    write(tmp_path / "a.jpg", DATED[:99])
    monkeypatch.setattr(Uplink, "idle", grow)
    send(service, tmp_path, "slow")
    assert stored(service, "slow") == [(NOON, DATED + b"trailer")]


def test_wrong_credentials_end_even_a_watch_with_one_error(service, tmp_path):
    ensure_local(tmp_path / "other", http=free_port())
    for option, value, reason in (
        ("--token", "wrong", "the token is wrong"),
        ("--token", token_of(service, "pond"), "cannot write as 'nest'"),
        ("--ca", tmp_path / "other/ca.pem", "certificate is not trusted"),
    ):
        (error,) = send(service, tmp_path, "nest", "--watch", option, value, code=2).splitlines()
        assert reason in error


def test_the_token_goes_only_to_the_mqtt_port_of_a_member(service):
    client = client_of(service.folder, Role.ADMIN)
    with closing(Uplink(client, "member", print)) as uplink:
        uplink.offer([])
        client.members = {"another"}
        with pytest.raises(Outage):
            uplink.publish([readings._parse(level(1).encode(), "member")])


def test_watch_follows_a_reused_name_in_the_machines_zone_without_heavy_imports(service, tmp_path):
    file, log = tmp_path / "now.jpg", tmp_path / "log"
    write(file, DATED + b"1")
    words = (tmp_path, "--watch", "--device", "watch", "--dir", service.folder)
    with sending(log, *words, TZ="EET-2", PYTHONPROFILEIMPORTTIME="1"):
        until(lambda: gallery(service, "watch"), 0.2)
        write(file, DATED + b"2")
        until(lambda: "2 stored" in log.read_text(), 0.2)
    assert stored(service, "watch") == [(NOON, DATED + b"1"), (NOON, DATED + b"2")]
    imported = set(log.read_text().split())
    assert "paho" in imported
    assert not imported & {"duckdb", "rocksdict", "matplotlib", "numpy"}


def test_readings_keep_their_times_through_an_outage_and_sigkill(service, tmp_path):
    queue, log = tmp_path / "birdhouse/well.queue", tmp_path / "log"
    words = ("-", "--device", "well", "--at", f"http://127.0.0.1:{free_port()}")
    started_s = time.time()
    with sending(log, *words, XDG_STATE_HOME=str(tmp_path)) as process:
        process.stdin.write(f"{level(1, t_event=NOON)}\n{level(2)}\n{level(2)}\nend\n".encode())
        until(lambda: "line 4" in log.read_text() and "trying again" in log.read_text())
        with pytest.raises(InputError, match="locked"):
            ReadingQueue(queue)
    killed_s = time.time()
    with pytest.raises(InputError, match="holds readings of well"):
        send_lines(service, queue, "other", [])
    _, rows = send_lines(service, queue, "well", [])
    assert [row["payload"] for row in rows] == [1, 2, 2]
    assert rows[0]["t_event"] == NOON
    assert all(started_s < row["t_event"] < killed_s for row in rows[1:])


def test_bad_lines_and_a_full_queue_lose_no_other_reading(service, tmp_path, monkeypatch):
    monkeypatch.setattr(readings, "READINGS_MAX", 1)
    monkeypatch.setattr(readings, "_POLL_S", 0.01)
    bad = ["{", level("open"), level(0, kind="Level"), level(0, device="other"), level([0] * 20_000)]
    # The service disconnects for this one.
    above_retention = level(["x" * 6000], kind="note")
    lines = [*bad, "", level(1), above_retention, level(2)]
    log, rows = send_lines(service, tmp_path / "queue", "tank", lines)
    assert [row["payload"] for row in rows] == [1, 2]
    assert log.count("a line looks like") == len(bad)
    for words in ("the queue is full", "trying again", "keep_bytes"):
        assert words in log
    # Only that one has reached the service, which lists its refusal.
    letters = json.loads(service.request("/api/v1/dead-letters"))
    assert {(letter["topic"], "keep_bytes" in letter["reason"]) for letter in letters} == {
        ("birdhouse/tank/note", True)
    }


def test_equal_lines_get_different_keys_however_fast_the_disk_is():
    queue = []
    readings._enqueue(BytesIO(f"{level(1)}\n".encode() * 50), queue, "gate", Tally(print, print))
    assert len({reading.key() for reading in queue}) == 50


def test_a_card_waits_for_a_service_that_is_down(tmp_path):
    write(tmp_path / "a.jpg", DATED)
    with sending(tmp_path / "log", tmp_path, "--device", "early", "--at", f"http://127.0.0.1:{free_port()}"):
        until(lambda: "trying again" in (tmp_path / "log").read_text(), 0.2)


def test_it_moves_to_a_gateway_that_answers(service, tmp_path):
    write(tmp_path / "a.jpg", DATED)
    (url,) = client_of(service.folder, Role.ADMIN).urls
    assert "1 stored" in send(
        service, tmp_path, "several", "--at", url, "--at", f"https://127.0.0.1:{free_port()}"
    )


def test_import_points_to_send(service, tmp_path):
    write(tmp_path / "DCIM/A.JPG", DATED)
    assert "birdhouse send" in run(service, "import", tmp_path, code=2)
