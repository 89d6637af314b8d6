"""Downlinks to the class A devices "0" and "1". A frame of 100 bytes takes 0.1 s."""

from random import Random

import pytest

from bench.published.cell import HUB, Cell
from underlay.links.link import CUT, LOST, QUEUE_FULL, LinkSpec
from underlay.radio.access_rules import Access


def cell(**keys):
    spec = LinkSpec(rate_kbps=8, mtu_bytes=100, **keys)
    cell = Cell(2, spec, Access(spreading_factor=7, class_a=("0", "1")), hidden=True)
    for device in cell.senders:
        cell.channel.add_hearer(HUB, device, Random(0))
    return cell


def downlinks(air, targets, uplinks, size_bytes=100):
    """The fates of packets that the hub has from the start, in the order in which they are decided."""
    fates = []
    for target in targets:
        air.channel.send(HUB, target, size_bytes, False, lambda by_target: fates.extend(by_target.values()))
    air.play(uplinks, 100)
    return fates


@pytest.mark.parametrize(
    ("keys", "targets", "uplinks", "fates"),
    [
        pytest.param({}, "0", [(50, "0")], [51.2], id="one second after an uplink"),
        pytest.param({}, "0", [(50, "1")], [], id="not after another's uplink"),
        pytest.param({}, "0", [(50, "0"), (50, "1")], [], id="not after a collision"),
        pytest.param({}, "000", [(0, "0"), (50, "0")], [1.2, 51.2], id="one frame for each uplink"),
        pytest.param({}, "0", [(0, "0"), (0, "0")], [1.2], id="the device keeps its windows free"),
        pytest.param({}, [None], [(0.5, "0")], [LOST, LOST], id="no broadcast"),
        pytest.param(
            {"duty_cycle_ratio": 0.1, "duty_cycle_period_s": 0},
            "01",
            [(0, "0"), (0.5, "1")],
            [1.2, 2.7],
            id="second window",
        ),
        pytest.param(
            {"duty_cycle_ratio": 0.01, "duty_cycle_period_s": 0},
            "01",
            [(0, "0"), (0.5, "1")],
            [1.2],
            id="neither window",
        ),
        pytest.param({"queue_bytes": 100}, "001", [(0, "1")], [QUEUE_FULL, 1.2], id="a queue for each"),
    ],
)
def test_a_downlink_waits_for_a_window(keys, targets, uplinks, fates):
    assert downlinks(cell(**keys), targets, uplinks) == pytest.approx(fates)


def test_each_fragment_needs_an_uplink():
    assert downlinks(cell(), "0", [(0, "0"), (10, "0"), (20, "0")], 250) == pytest.approx([21.15])


@pytest.mark.parametrize("crash_s", [0.5, 1.15, 5])
def test_a_crash_of_the_holder_loses_its_packets(crash_s):
    air = cell()
    air.events.at(crash_s, air.channel.cut, [(HUB, "0"), (HUB, "1")], True)
    assert downlinks(air, "001", [(0, "0")], 150) == [CUT] * 3
