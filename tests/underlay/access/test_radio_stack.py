"""Radios that are deaf while they back off, and senders that go on after a failed fragment."""

from pathlib import Path
from random import Random

import pytest
from msgspec.structs import replace

from bench import validation_iotlab
from bench.published.cell import HUB, Cell
from underlay.links.link import COLLIDED, LinkSpec
from underlay.radio.access_rules import STANDARDS, Access

SPEC = LinkSpec(rate_kbps=161, mtu_bytes=96, overhead_bytes=36)
WPAN = STANDARDS["802.15.4"]


@pytest.mark.parametrize(("deaf_backoff", "arrivals"), [(False, [True, True]), (True, [False, True])])
def test_a_deaf_radio_misses_the_first_of_two_crossing_frames(deaf_backoff, arrivals):
    cell = Cell(1, SPEC, Access(csma=replace(WPAN, retries=0), deaf_backoff=deaf_backoff))
    cell.channel.add_hearer(HUB, "0", Random(1))
    fates = []
    for sender, target in ((HUB, "0"), ("0", HUB)):
        cell.channel.send(sender, target, 20, data=True, decided=lambda fate: fates.extend(fate.values()))
    cell.events.run_until(1)
    assert [fate >= 0 for fate in fates] == arrivals


@pytest.mark.parametrize(("sends_all_fragments", "fragments"), [(False, 1), (True, 3)])
def test_the_fragments_after_a_failed_one(sends_all_fragments, fragments):
    """Two hidden senders without a back-off collide in all four attempts."""
    access = Access(csma=replace(WPAN, window_min=1), sends_all_fragments=sends_all_fragments)
    cell = Cell(2, SPEC, access, hidden=True)
    cell.play([(0, "0"), (0, "1")], 3 * SPEC.mtu_bytes)
    assert cell.fates == [("0", COLLIDED), ("1", COLLIDED)]
    counts = {(usage.transmissions, usage.abandoned) for usage in cell.channel.take_usage()}
    assert counts == {(4 * fragments, 1)}


def test_the_validation_page_has_todays_figures():
    page = Path(__file__).parents[3] / "docs/design/validation.md"
    assert validation_iotlab.row(validation_iotlab.HELD_OUT[0]) in page.read_text()
