"""Sleep, listen windows and cellular connections in the ether."""

import pytest

from tests.underlay.emulation import lab
from tests.underlay.emulation.ether.running import running
from tests.underlay.sleepy import MEDIA, pair
from underlay.power.energy import Radio

pytestmark = [pytest.mark.linux, pytest.mark.emulation]


@pytest.mark.parametrize("medium", MEDIA)
def test_frames_pass_before_the_run_and_while_awake(medium, tmp_path):
    with running(pair(medium), tmp_path) as run:

        def exchange():
            run.send("a", "b", b"up")
            run.send("b", "a", b"down")
            return run.received("b") + run.received("a")

        assert exchange() == [b"up", b"down"]
        run.start()
        assert exchange() == []
        run.ether.set_awake("a", True)
        assert exchange() == [b"up", b"down"]
        run.send("a", "b", b"last")
        run.ether.set_awake("a", False)
        assert exchange() == [b"last"]
        run.ether.stop()
        assert not any(record["lost"] or record["cut"] for record in run.records("link-usage"))


def test_a_frame_waits_for_an_idle_modem_until_that_connects(tmp_path):
    modem = Radio(listen_ratio=1e-9, listen_window_s=1.0, tail_s=1e6)
    with running(pair("link", sleeps=False, radio=modem), tmp_path) as run:
        run.start()
        run.ether.lose_power("a")
        run.send("b", "a", b"down")
        assert run.under_way() == 1
        run.send("a", "b", b"up")
        assert run.received("a") == [b"down"]
        run.ether.lose_power("a")
        run.ether.stop()
        assert [record["device"] for record in run.records("radio-connected")] == ["a"]
        assert len(run.records("radio-released")) == 1


@pytest.mark.parametrize("medium", ["link", "queue", "class A"])
def test_the_board_waits_for_its_receive_windows(medium, tmp_path):
    with running(pair(medium, profile="lorawan-sf7"), tmp_path) as run:
        run.start()
        run.ether.set_awake("a", True)
        run.send("a", "b", b"up")
        run.ether.set_awake("a", False)
        run.ether.lose_power("a")
        run.ether.stop()
        assert [record["waiting"] for record in run.records("radio-wait")] == [True, False]


class Blinker(lab.Caller):
    """Is awake only for the instant in which it sends."""

    def on_timer(self, ctx, timer):
        ctx.set_awake(True)
        super().on_timer(ctx, timer)
        ctx.set_awake(False)


@pytest.mark.slow
@pytest.mark.patient
def test_no_message_is_lost_to_waking_or_falling_asleep(tmp_path):
    records = lab.run(lab.plan(pair("link"), {"a": lambda: Blinker("b/echo")}, 3.0), tmp_path)
    sent = records.sent("a", end_s=3.0 - lab.STALL_S)
    assert sent
    assert records.numbers("Datagram", "b")[: len(sent)] == sent


@pytest.mark.parametrize("medium", MEDIA)
def test_a_sleeper_transmits_on_a_cut_hop(medium, tmp_path):
    with running(pair(medium), tmp_path) as run:
        run.start()
        run.ether.cut([("a", "b"), ("b", "a")])
        run.ether.set_awake("a", True)
        run.send("a", "b", b"up")
        run.send("b", "a", b"down")
        assert run.received("b") == []
        run.ether.stop()
        usage = run.records("link-usage")
        assert {record["source"] for record in usage if record["airtime_s"]} == {"a"}
        assert not any(record["lost"] for record in usage)
