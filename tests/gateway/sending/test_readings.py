"""A reading leaves the queue only when it is stored or refused, at whichever step something fails."""

import json
from contextlib import closing
from types import SimpleNamespace

import msgspec
import pytest

from gateway.sending import readings
from gateway.sending.uplink import Uplink
from tests.gateway.observations.formats.decoding import NOON
from tests.gateway.sending.board import DEVICE, Board, counts, failing_services
from tests.gateway.sending.fake_service import (
    PAYLOAD_BYTES_MAX,
    POWER_CUTS,
    FakeService,
    Fault,
    PowerCut,
    Step,
)
from underlay.errors import InputError


def level(number, **fields):
    return {"kind": "level", "payload": number, "t_event": NOON + number} | fields


def as_reading(document, device=DEVICE):
    return readings._parse(json.dumps(document).encode(), device)


def values(observations):
    return [msgspec.msgpack.decode(observation.payload) for observation in observations]


class Sensor:
    """Queues five readings, of which two arrive while a batch is in flight. None may get lost."""

    def __init__(self, board):
        self.first_lines = [level(0), level(1), level(2)]
        self._taken = [0, 1, 2]
        self._later = [3, 4]
        self._board = board
        board.service.before_step = self._before_step

    def _before_step(self, step):
        kept = [*self._board.service.stored, *self._board.queue.oldest(len(self._taken))]
        assert set(values(kept)) == set(self._taken)
        if step is Step.PUBLISH and self._later:
            self._taken.append(self._later.pop(0))
            self._board.queue.append(as_reading(level(self._taken[-1])))


def test_the_queue_survives_each_fault_at_each_step(tmp_path, monkeypatch):
    monkeypatch.setattr(readings, "OFFERS_MAX", 4)  # The first batch is not full.
    healthy = Board(tmp_path, FakeService(), monkeypatch)
    healthy.send_readings(Sensor(healthy).first_lines)
    assert healthy.service.steps == [Step.OFFER, Step.CONNECT] + [Step.PUBLISH] * 5

    # All cases use one file, so a reading that one of them leaves in the queue fails the next.
    for service, fault in failing_services(healthy.service.steps):
        board = Board(tmp_path, service, monkeypatch)
        sensor = Sensor(board)
        if fault in POWER_CUTS:
            with pytest.raises(PowerCut):
                board.send_readings(sensor.first_lines)
            board.send_readings()
        else:
            assert counts(board.send_readings(sensor.first_lines)) == (5, 0, 0)
            assert len(board.pauses_s) == 1
        assert values(service.stored) == [0, 1, 2, 3, 4]


def test_a_reading_above_the_services_limit_costs_no_other_whatever_else_fails(tmp_path, monkeypatch):
    monkeypatch.setattr(readings, "OFFERS_MAX", 2)
    lines = [level(0), level(1), level(9, payload=["x" * PAYLOAD_BYTES_MAX]), level(2)]
    healthy = Board(tmp_path, FakeService(), monkeypatch)
    assert counts(healthy.send_readings(lines)) == (3, 0, 1)
    # The second batch has no offer at first, so the service disconnects.
    assert healthy.service.steps.count(Step.CONNECT) == 2
    assert any("ingest.payload_bytes" in line for line in healthy.log)

    for service, fault in failing_services(healthy.service.steps):
        if fault not in POWER_CUTS:
            assert counts(Board(tmp_path, service, monkeypatch).send_readings(lines)) == (3, 0, 1)
            assert values(service.stored) == [0, 1, 2]


def test_an_undated_reading_keeps_the_time_at_which_it_was_read(board, monkeypatch):
    clock = SimpleNamespace(time=lambda: NOON, sleep=lambda duration_s: None)
    monkeypatch.setattr(readings, "time", clock)
    board.service.faults = {2: Fault.POWER_CUT_AFTER}  # the publication
    with pytest.raises(PowerCut):
        board.send_readings([{"kind": "level", "payload": 1}])
    clock.time = lambda: NOON + 3600
    board.send_readings()
    assert [upload.t_event for upload in board.service.uploads] == [NOON, NOON]


def test_an_empty_queue_does_not_end_the_command_while_the_input_is_open(board, monkeypatch):
    readers = []
    thread = SimpleNamespace(start=lambda: None)
    monkeypatch.setattr(readings, "Thread", lambda target, daemon: readers.append(target) or thread)
    monkeypatch.setattr(Uplink, "idle", lambda uplink, duration_s: readers.pop()())
    assert counts(board.send_readings([level(1)])) == (1, 0, 0)


def test_bad_lines_are_skipped(board):
    too_long = level(0, payload=[0] * readings.LINE_BYTES_MAX)
    bad = [[], level(0, payload="open"), level(0, kind="Level"), level(0, device="pond"), too_long]
    assert counts(board.send_readings([level(1), *bad, level(2)])) == (2, 0, len(bad))
    assert values(board.service.stored) == [1, 2]


def test_a_full_disk_ends_the_command_even_during_an_outage(board, monkeypatch):
    def append(queue, reading):
        raise InputError("the disk is full")

    monkeypatch.setattr(readings.ReadingQueue, "append", append)
    monkeypatch.setattr(Uplink, "offer", lambda uplink, offers: pytest.fail("it waits for the service"))
    with pytest.raises(InputError, match="the disk is full"):
        board.send_readings([level(1)])


def test_a_queue_serves_one_command_and_one_device(board):
    with closing(readings.ReadingQueue(board.queue_file)) as queue:
        queue.append(as_reading(level(1), device="pond"))
        with pytest.raises(InputError, match="locked"):
            board.send_readings()
    with pytest.raises(InputError, match="holds readings of pond"):
        board.send_readings()
    assert board.service.steps == []
