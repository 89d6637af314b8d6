"""Wake-up lag is that of the nodes, without what the experiment itself causes."""

import json
import time
from unittest.mock import Mock

import pytest

from tests.underlay.emulation.lab import Echo, line, plan, run
from underlay.emulation.run.machine import Machine
from underlay.emulation.verify import lateness
from underlay.hosting.host_time import ProcessTimes
from underlay.hosting.process import Ready, Woke
from underlay.kernel.reactor import Reactor

pytestmark = pytest.mark.linux


@pytest.mark.parametrize(
    ("computed_s", "waited_s", "lag_s"),
    [
        pytest.param(0, 8, 8, id="waiting for a core"),
        pytest.param(0, 0, 8, id="a stalled virtual machine"),
        pytest.param(9, 0, 0, id="a long handler"),
        pytest.param(9, 6, 6, id="computing excuses no wait"),
        pytest.param(0, 15, 8, id="waiting before the due time"),
    ],
)
def test_lag_of_a_timer_that_is_eight_seconds_late(computed_s, waited_s, lag_s):
    request = lateness.WakeRequest(100, ProcessTimes(1, 2), Mock())
    assert request.lag_s(108, ProcessTimes(1 + computed_s, 2 + waited_s)) == lag_s


@pytest.mark.parametrize(("measurable", "own_samples"), [((True, False, True), 0), ((False, False), 4)])
def test_devices_take_turns_and_the_supervisor_counts_only_without_them(measurable, own_samples):
    devices = [Mock(**{"time_wake_up.return_value": answer}) for answer in measurable]
    reactor = Mock()
    monitor = lateness.WakeLagMonitor()
    monitor.start(reactor, devices)
    for _ in range(4):
        timers = reactor.at.call_args_list
        reactor.reset_mock()
        for timer in timers:
            timer.args[1]()
    assert monitor.summary().frames == own_samples
    assert all(device.time_wake_up.call_count >= 2 for device in devices)


def test_the_time_spent_starting_programs_is_no_pause(monkeypatch):
    monkeypatch.setattr(lateness, "monotonic", clock := Mock(return_value=100.0))
    reactor, monitor = Mock(), lateness.WakeLagMonitor()
    monitor.start(reactor)
    _, on_timer = reactor.at.call_args_list[0].args
    clock.return_value = 101.0
    monitor.excuse_own_work()
    clock.return_value = 101.5
    on_timer()
    assert [end_s - start_s for start_s, end_s in monitor.pauses(100.0)] == [pytest.approx(0.5)]


@pytest.mark.parametrize(("fault", "expected"), [("none", [3]), ("pause", []), ("slow-device", [])])
def test_a_wake_up_that_a_fault_delayed_does_not_count(monkeypatch, fault, expected):
    monkeypatch.setattr("underlay.emulation.run.machine.NodesProcess", Mock())
    monkeypatch.setattr("underlay.emulation.run.machine.signal_processes", Mock())
    monkeypatch.setattr(ProcessTimes, "of", lambda _: ProcessTimes(0, 0))
    processor = Mock(**{"was_limited.return_value": False})
    machine = Machine("a", Mock(), None, [], processor, Mock(), Mock(), Mock())
    lags_s = []
    assert not machine.time_wake_up(1, lags_s.append), "it still boots"
    machine._on_message(Ready(()))
    assert machine.time_wake_up(2, lags_s.append)
    processor.was_limited.return_value = fault == "slow-device"
    if fault == "pause":
        machine.pause()
    machine._on_message(Woke(2, 5, ProcessTimes(0, 0)))
    assert lags_s == expected
    assert machine.time_wake_up(6, lags_s.append) == (fault == "none")


class Stalling(Echo):
    def on_start(self, ctx):
        ctx.set_timer(1, 0.0)

    def on_timer(self, ctx, timer):
        time.sleep(0.1)
        ctx.set_timer(1, 0.0)


@pytest.mark.emulation
@pytest.mark.patient
def test_stalled_nodes_make_a_run_invalid(tmp_path):
    run(plan(line("ab"), {"a": Stalling, "b": Stalling}, 2.0), tmp_path)
    assert "the nodes woke up late" in json.loads((tmp_path / "verdict.json").read_text())["reason"]


def test_the_pauses_of_a_device_and_of_the_supervisor_are_recorded(monkeypatch):
    clock = Mock(return_value=100.0)

    def oversleep(_timeout_s):
        clock.return_value = 102.0
        return []

    monkeypatch.setattr(lateness, "monotonic", clock)
    monkeypatch.setattr("underlay.kernel.reactor.monotonic", clock)
    monkeypatch.setattr("selectors.DefaultSelector", lambda: Mock(select=oversleep))
    reactor, device, monitor = Reactor(), Mock(), lateness.WakeLagMonitor()
    monitor.start(reactor, [device])
    _, on_lag = device.time_wake_up.call_args.args
    on_lag(0.001)
    on_lag(0.5)
    reactor.run(lambda: False, deadline_s=101.0)
    assert monitor.pauses(t0_s=90.0) == [(10.02, 10.52), (10.02, 12.0)]
