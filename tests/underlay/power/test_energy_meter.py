"""The energy meter, against known answers."""

import pytest

from underlay.power.energy import Board, FittedRadio, Power, Radio
from underlay.power.energy_meter import DeviceMeter, add_airtime


@pytest.mark.parametrize(("times_s", "boots"), [((10, 10, 10), 1), ((10, 10.4), 1), ((10, 10.6), 2)])
def test_observations_during_a_boot_share_it(times_s, boots):
    meter = DeviceMeter(Power(Board(volts=4, awake_ma=100, boot_s=0.5), sleeps=True))
    for t_s in times_s:
        meter.on_event({"event": "generated", "t": t_s, "kind": "temperature"})
    assert meter.joules(lambda tally: tally.at(100))["boot"] == pytest.approx(boots * 4 * 0.1 * 0.5)


@pytest.mark.parametrize(
    ("intervals", "connections"),
    [
        ([(2, ["wifi"]), (3, ["wifi"]), (1, ["wifi"])], 2 + 3 + 1),
        ([(5, ["lora"]), (2, ["wifi"]), (4, ["lora"])], 2),
        ([(2, ["lora", "wifi"]), (3, ["wifi", "lora"])], 2 + 3),
        ([(2, ["wifi", "other-wifi"])], 2),
        ([(2, ["wifi"]), (0, ["wifi"])], 2),
        ([(2, ["lora"]), (3, ["lora"])], 0),
    ],
    ids=str,
)
def test_a_spare_radio_connects_only_in_the_wakeups_in_which_it_sends(intervals, connections):
    """Each interval has a number of wake-ups, and the links on which the device has sent."""
    main = FittedRadio("main", Radio(), ("lora",))
    spare = FittedRadio("spare", Radio(connect_s=2, connect_ma=100), ("wifi", "other-wifi"), spare=True)
    meter = DeviceMeter(Power(Board(volts=4), (main, spare), sleeps=True))
    for number, (wakeups, links) in enumerate(intervals):
        start_s = 100 * number
        for t_s in range(start_s + 10, start_s + 10 + 10 * wakeups, 10):
            meter.on_event({"event": "woke", "t": t_s, "cause": "observation"})
            meter.on_event({"event": "slept", "t": t_s + 5})
        usage = {"t": start_s + 100, "source": "cam1", "target": "hub", "airtime_s": 0.1, "received_s": 0.1}
        for link in links:
            add_airtime({"cam1": meter}, usage | {"link": link})
    assert meter.joules(lambda tally: tally.at(1000))["connect"] == pytest.approx(connections * 4 * 0.1 * 2)
