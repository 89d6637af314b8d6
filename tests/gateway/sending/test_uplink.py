"""Which failures the sender waits out, and which end the command."""

import pytest
from typer.testing import CliRunner

from birdhouse.cli.app import app
from birdhouse.cli.service.importing import GatewayOptions
from gateway.api_client import ApiError, UntrustedGateway
from gateway.sending.uplink import Outage, Uplink
from tests.gateway.observations.formats.decoding import NOON
from tests.gateway.observations.formats.exif_pictures import taken_at
from tests.gateway.sending.board import DEVICE
from tests.gateway.sending.fake_service import FakeService, Fault
from underlay.errors import InputError

PICTURE = taken_at("2024:07:01 14:00:00")


def test_pauses_double_up_to_a_limit_and_start_again_with_the_next_outage(board):
    board.write_picture("a.jpg", PICTURE, NOON)
    # Steps 7 to 9 are the offer, the connection and the publication. Step 10 is the confirmation.
    board.service.faults = dict.fromkeys([*range(7), 10], Fault.REQUEST_LOST)
    board.send_pictures()
    assert board.pauses_s == [1, 2, 4, 8, 16, 30, 30, 1]
    assert board.log == ["no gateway answers; trying again", "the service is reachable again"] * 2


def test_only_a_failure_that_can_pass_is_an_outage():
    temporary = [ApiError("problem", status) for status in (0, 408, 429, 500, 503)]
    permanent = [ApiError("problem", status) for status in (400, 401, 403, 404)]
    service = FakeService()
    for error in (*temporary, *permanent, UntrustedGateway("problem")):

        def fail(step, error=error):
            raise error

        service.before_step = fail
        with pytest.raises(Outage if error in temporary else InputError):
            Uplink(service, DEVICE, print).offer([])


def test_a_service_without_mqtt_ends_the_command():
    with pytest.raises(InputError, match="no MQTT port"):
        Uplink(FakeService(mqtt_port=None), DEVICE, print).offer([])


def test_the_command_prints_its_tally_and_its_exit_code_tells_what_went_wrong(board, monkeypatch):
    def send(*options):
        words = ["send", str(board.card), "--device", DEVICE, "--timezone", "+02:00", *options]
        result = CliRunner().invoke(app, words)
        return result.exit_code, result.stdout.strip()

    monkeypatch.setattr(GatewayOptions, "client", lambda options: board.service)
    board.write_picture("a.jpg", PICTURE, NOON + 60)
    assert send() == (0, "1 stored, 0 sent before, 0 refused")
    assert send("--again") == (0, "1 stored, 0 sent before, 0 refused")
    assert [upload.t_event for upload in board.service.uploads] == [NOON, NOON]
    board.write_picture("half.jpg", PICTURE[:-9], NOON)
    assert send() == (1, "0 stored, 1 sent before, 1 refused")
    board.service.token = "wrong"
    assert send() == (2, "")
