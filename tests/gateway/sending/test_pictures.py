"""Each picture is stored once, at whichever step the service or the sender fails."""

from datetime import UTC, timedelta, timezone
from math import inf
from random import Random

import pytest

from gateway.sending import pictures
from gateway.sending.uplink import Uplink
from gateway.storage.script import read_range
from tests.gateway.observations.formats.decoding import NOON
from tests.gateway.observations.formats.exif_pictures import taken_at
from tests.gateway.sending.board import Board, counts, failing_services
from tests.gateway.sending.fake_service import (
    PAYLOAD_BYTES_MAX,
    POWER_CUTS,
    FakeService,
    Fault,
    PowerCut,
    Step,
)
from tests.gateway.sending.simulated_service import SimulatedService

DATED = taken_at("2024:07:01 12:00:00")
UNDATED = taken_at("0000:00:00 00:00:00")
CARD = {"a.jpg": (NOON, DATED), "b.jpg": (NOON + 1, UNDATED), "c.jpg": (NOON + 2, UNDATED + b"c")}
"""The time and content of each file."""
EXPECTED = sorted(CARD.values())


def fill_card(board):
    for name, (time_s, data) in CARD.items():
        board.write_picture(name, data, time_s)


def stored(service):
    return sorted((picture.t_event, picture.payload) for picture in service.stored)


def assert_receipts_have_pictures(service):
    records = service.store.run(read_range(b"receipt:{nest}:photograph:time:", b"receipt:{nest}:~"))
    confirmed = {key.rpartition(b":")[2].decode() for key in records}
    assert confirmed <= {pictures._digest(picture.payload) for picture in service.stored}


def assert_survives_each_fault(tmp_path, monkeypatch, healthy_steps):
    healthy = Board(tmp_path, FakeService(), monkeypatch)
    fill_card(healthy)
    healthy.send_pictures(zone=UTC)
    assert healthy.service.steps == healthy_steps

    for service, fault in failing_services(healthy_steps):
        board = Board(tmp_path, service, monkeypatch)
        service.before_step = lambda step, service=service: assert_receipts_have_pictures(service)
        if fault in POWER_CUTS:
            with pytest.raises(PowerCut):
                board.send_pictures(zone=UTC)
        tally = board.send_pictures(zone=UTC)
        assert stored(service) == EXPECTED
        assert (tally.stored + tally.known, tally.refused) == (len(CARD), 0)
        assert len(board.pauses_s) == (0 if fault in POWER_CUTS else 1)
        assert counts(board.send_pictures(zone=UTC)) == (0, len(CARD), 0)


def test_batches_survive_each_fault_at_each_step(tmp_path, monkeypatch):
    monkeypatch.setattr(pictures, "OFFERS_MAX", 2)
    monkeypatch.setattr(pictures, "CONFIRM_S", inf)
    first_batch = [Step.OFFER, Step.CONNECT, Step.PUBLISH, Step.PUBLISH, Step.CONFIRM]
    second_batch = [Step.OFFER, Step.PUBLISH, Step.CONFIRM]
    last_checks = [Step.OFFER] * 2
    assert_survives_each_fault(tmp_path, monkeypatch, first_batch + second_batch + last_checks)


def test_a_slow_batch_with_a_receipt_after_each_picture_survives_each_fault(tmp_path, monkeypatch):
    monkeypatch.setattr(pictures, "CONFIRM_S", 0)
    steps = [Step.OFFER, Step.CONNECT] + [Step.PUBLISH, Step.CONFIRM] * len(CARD) + [Step.OFFER]
    assert_survives_each_fault(tmp_path, monkeypatch, steps)


def test_the_newest_picture_goes_first_and_a_confirmed_one_is_not_uploaded_again(board, monkeypatch):
    monkeypatch.setattr(pictures, "CONFIRM_S", 0)
    fill_card(board)
    board.service.faults = {4: Fault.REPLY_LOST}  # the second publication
    assert counts(board.send_pictures(zone=UTC)) == (3, 0, 0)
    assert [upload.t_event - NOON for upload in board.service.uploads] == [2, 1, 1, 0]


def test_an_undated_picture_keeps_its_first_time_if_its_file_gets_another(board):
    board.write_picture("a.jpg", UNDATED, NOON)
    board.service.faults = {2: Fault.POWER_CUT_AFTER}  # the publication
    with pytest.raises(PowerCut):
        board.send_pictures()
    board.write_picture("a.jpg", UNDATED, NOON + 9999)
    assert counts(board.send_pictures()) == (1, 0, 0)
    assert stored(board.service) == [(NOON, UNDATED)]


def test_a_corrected_zone_counts_for_the_pictures_that_have_not_arrived(tmp_path, monkeypatch):
    board = Board(tmp_path, SimulatedService(), monkeypatch)
    board.write_picture("a.jpg", DATED, NOON)
    board.write_picture("first.jpg", DATED + b"first", NOON + 1)
    board.service.faults = {2: Fault.POWER_CUT_AFTER}  # the first publication
    with pytest.raises(PowerCut):
        board.send_pictures(zone=timezone(timedelta(hours=5)))
    tally = board.send_pictures(zone=UTC)
    assert counts(tally) == (1, 1, 0)
    assert "first.jpg were sent before with another time zone" in tally.notes[0]
    assert "(1, stored from 2024-07-01T07:00:00Z to 2024-07-01T07:00:00Z)" in tally.notes[0]
    assert counts(board.send_pictures(zone=UTC, again=True)) == (2, 0, 0)
    assert board.service.pictures() == [(NOON - 5 * 3600, DATED + b"first"), (NOON, DATED)]
    assert len(board.service.uploads) == 4


def test_a_picture_is_refused_if_retention_would_delete_it_and_counted_if_it_has(tmp_path, monkeypatch):
    board = Board(tmp_path, SimulatedService(keep_bytes=150_000), monkeypatch)  # room for two

    def send(*days):
        for day in days:
            board.write_picture(f"{day}.jpg", UNDATED + bytes([day]) * 70_000, NOON + day * 86_400)
        return board.send_pictures()

    assert counts(send(1, 2, 3)) == (2, 0, 1)
    assert (
        "1.jpg: retention would delete it at once, because newer data fills keep_bytes = 150 kB"
        in board.log[0]
    )
    assert len(board.service.uploads) == 2
    (board.card / "1.jpg").unlink()
    tally = send(4)
    assert counts(tally) == (1, 2, 0)
    assert tally.notes[0].startswith("the service no longer has 1 picture of those sent before")


@pytest.mark.sweep(3)
def test_the_newest_pictures_that_fit_a_limit_are_stored(seed, tmp_path, monkeypatch):
    board = Board(tmp_path, SimulatedService(keep_bytes=105_000), monkeypatch)
    sizes_kb = Random(seed).choices([10, 20, 50, 70], k=8)  # The keys of all eight take less than 5 kB.
    free_kb, expected = 100, []
    for age, size_kb in enumerate(sizes_kb):
        board.write_picture(f"{age}.jpg", (UNDATED + bytes([age])).ljust(1000 * size_kb), NOON - age)
        if size_kb <= free_kb:
            free_kb -= size_kb
            expected.append(NOON - age)
    assert counts(board.send_pictures()) == (len(expected), 0, 8 - len(expected))
    assert [time_s for time_s, _ in board.service.pictures()] == sorted(expected)


def test_the_closing_lines_count_file_times_and_other_files(board):
    fill_card(board)
    for name in ("a.AVI", "b.avi", "c.png", "README", ".hidden.avi"):
        board.write_picture(name, b"", NOON)
    times, others = board.send_pictures().notes
    assert times == "2 pictures had no time from the camera, and got the file's time"
    assert others == "4 other files left out: 2 .avi, 1 without an extension, 1 .png"


def test_refused_files_and_copies_hold_up_no_other_picture(board):
    fill_card(board)
    board.write_picture("copy.JPEG", DATED, NOON)
    board.write_picture("half.jpg", DATED[:-9], NOON)
    board.write_picture("large.jpg", DATED + bytes(PAYLOAD_BYTES_MAX), NOON)
    board.write_picture(".hidden.jpg", DATED + b"hidden", NOON)
    assert counts(board.send_pictures(zone=UTC)) == (3, 1, 2)
    assert stored(board.service) == EXPECTED
    assert [line.partition(": ")[0] for line in board.log] == [
        str(board.card / "large.jpg"),
        str(board.card / "half.jpg"),
    ]


def test_a_file_that_is_overwritten_after_its_offer_gets_no_receipt(board):
    board.write_picture("a.jpg", DATED, NOON)
    board.service.before_step = lambda step: (
        board.service.steps or board.write_picture("a.jpg", UNDATED, NOON)
    )
    assert counts(board.send_pictures(zone=UTC)) == (1, 0, 1)
    board.write_picture("a.jpg", DATED, NOON)
    assert counts(board.send_pictures(zone=UTC)) == (1, 0, 0)
    assert [upload.payload for upload in board.service.uploads] == [UNDATED, DATED]


def test_a_file_that_still_grows_waits(board, monkeypatch):
    growth = [DATED + b"trailer", DATED]

    def grow(uplink, duration_s):
        if growth:
            board.write_picture("a.jpg", growth.pop(), NOON)

    board.write_picture("a.jpg", DATED[:99], NOON)
    monkeypatch.setattr(Uplink, "idle", grow)
    assert counts(board.send_pictures(zone=UTC)) == (1, 0, 0)
    assert stored(board.service) == [(NOON, DATED + b"trailer")]


def test_a_watch_sends_a_picture_that_was_taken_during_an_outage(board, monkeypatch):
    idle_calls = iter(range(20))

    def stop_in_the_end(uplink, duration_s):
        if next(idle_calls, None) is None:
            raise PowerCut

    def take_picture(step):
        if step is Step.CONNECT and not (board.card / "b.jpg").exists():
            board.write_picture("b.jpg", UNDATED, NOON + 1)

    board.write_picture("a.jpg", DATED, NOON)
    board.service.before_step = take_picture
    board.service.faults = {2: Fault.REFUSAL}  # connecting
    monkeypatch.setattr(Uplink, "idle", stop_in_the_end)
    with pytest.raises(PowerCut):
        board.send_pictures(zone=UTC, watch=True)
    assert [upload.payload for upload in board.service.uploads] == [DATED, UNDATED]
    assert board.log[-1] == "2 stored, 0 sent before, 0 refused"


@pytest.mark.parametrize(("patience_s", "refused"), [(inf, 0), (0, 1)])
def test_a_watch_refuses_an_incomplete_file_only_when_it_has_long_been_unchanged(
    board, monkeypatch, patience_s, refused
):
    pauses = iter(range(20))

    def finish_writing(uplink, duration_s):
        number = next(pauses, None)
        if number == 10:
            board.write_picture("a.jpg", DATED, NOON)
        elif number is None:
            raise PowerCut

    board.write_picture("a.jpg", DATED[:-9], NOON)
    monkeypatch.setattr(pictures, "WRITING_S_MAX", patience_s)
    monkeypatch.setattr(Uplink, "idle", finish_writing)
    with pytest.raises(PowerCut):
        board.send_pictures(watch=True)
    assert board.log[-1] == f"1 stored, 0 sent before, {refused} refused"
