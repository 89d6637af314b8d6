"""What `birdhouse send` of release 0.7.0 left: its receipts still count, and its queue is sent."""

import json
import tarfile

import msgspec
import pytest

from gateway.storage.receipts import forget_receipts
from kv.service.recovery import backup_file
from tests.compat.credentials import restore_secrets
from tests.compat.interface import RELEASED
from tests.compat.sender import DEVICE, QUEUE, READINGS, TIMES_S
from tests.compat.service import API, Owner
from tests.gateway.sending.board import Board, counts
from tests.gateway.sending.fake_service import FakeService


@pytest.fixture(params=["dbc936d1", "3a1bec65", "31dee8a8", "e00c6254", "2460824e"])
def release(request):
    return request.param


@pytest.fixture
def board(release, tmp_path, monkeypatch):
    """The recorded board, with a service that has the keys of the recorded backup."""
    # Unlike `stored`, this starts no process, so `make test` runs these tests.
    with tarfile.open(RELEASED / release / "sender.tar.xz") as archive:
        archive.extraction_filter = getattr(tarfile, "data_filter", None)  # Python 3.11.2 has none.
        archive.extractall(tmp_path)
    folder = tmp_path / "sender"
    service = FakeService()
    for frame in backup_file.read(folder / "store.backup"):
        if isinstance(frame, backup_file.Keys):
            for key, value, _ in frame.items:
                service.store.execute(b"SET", key, value)
    return Board(folder, service, monkeypatch)


def test_receipts_say_which_pictures_were_sent_and_under_which_times(board):
    for name in TIMES_S:
        (board.card / name).touch()  # as copying the card does
    assert counts(board.send_pictures()) == (1, 2, 0)
    assert counts(board.send_pictures(again=True)) == (3, 0, 0)
    assert {picture.payload: picture.t_event for picture in board.service.stored} == {
        (board.card / name).read_bytes(): time_s for name, time_s in TIMES_S.items()
    }


def test_a_deletion_finds_a_receipt_by_its_time(board):
    time_ms = round(TIMES_S["undated.jpg"] * 1000)
    board.service.store.run(forget_receipts(DEVICE, "photograph", time_ms, time_ms))
    assert counts(board.send_pictures()) == (2, 1, 0)


def test_the_queue_of_a_killed_sender_is_sent_in_order(board):
    assert board.queue_file.name == QUEUE
    board.send_readings()
    assert [
        {"kind": reading.kind, "payload": msgspec.msgpack.decode(reading.payload), "t_event": reading.t_event}
        for reading in board.service.uploads
    ] == READINGS


@pytest.mark.needs("curl")
@pytest.mark.needs("mosquitto")
def test_the_services_folder_has_the_pictures_and_their_receipts(stored, release):
    folder = stored(f"{release}/sender")
    restore_secrets(folder)
    with Owner(folder) as owner:
        owner.serve()
        tally = owner.output(f"birdhouse send card --device {DEVICE} --dir birdhouse-data")
        gallery = json.loads(owner.output(f"curl -sf {API}/devices/{DEVICE}/pictures"))["pictures"]
    assert tally == "1 stored, 2 sent before, 0 refused\n"
    assert sorted(picture["t_event"] for picture in gallery) == sorted(TIMES_S.values())
