"""Networks of any size get enough probes on a sample that has every kind of link."""

from itertools import combinations

import pytest

from underlay.emulation.verify.probes import FRAMES_FOR_DELAY, plan_streams
from underlay.links.link import LinkSpec
from underlay.network import Channel, Device, Link, Network

pytestmark = pytest.mark.linux

USUAL, RARE = LinkSpec(rate_kbps=10_000, delay_ms=3, loss_ratio=0.1), LinkSpec(rate_kbps=250, delay_ms=50)


def network_of(links, members):
    names = [f"d{n}" for n in range(links + 1)]
    wires = [Link("d0", name, USUAL, RARE if name == "d7" else USUAL) for name in names[1:]]
    channels = (Channel("air", RARE, tuple(combinations(names[:members], 2))),) if members else ()
    return Network(tuple(map(Device, names)), tuple(wires), channels)


def test_a_small_network_is_probed_whole():
    assert sum(len(stream.targets) for stream in plan_streams(network_of(100, 10))) == 2 * 100 + 10 * 9


@pytest.mark.parametrize(("links", "members"), [(2000, 0), (2000, 100), (100, 100)])
def test_a_sample_has_every_kind_and_enough_probes_for_each(links, members):
    streams = plan_streams(network_of(links, members))
    assert 500 < sum(len(stream.targets) for stream in streams) <= 600
    kinds = {(USUAL, False), (RARE, False), *([(RARE, True)] if members else [])}
    assert {(stream.spec, stream.shared) for stream in streams} == kinds
    assert all(stream.frames * (1 - stream.spec.loss_ratio) > FRAMES_FOR_DELAY for stream in streams)
