"""Networks of any size get enough probes on a sample that has every kind of link."""

from itertools import combinations
from random import Random

import pytest

from underlay.access.channel import ChannelModel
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


@pytest.mark.parametrize("devices", [80, 100, 400])
@pytest.mark.parametrize(
    "losses",
    [
        pytest.param({"loss_ratio": 0.002, "attempt_loss_ratio": 0.05}, id="a good signal"),
        pytest.param({"loss_ratio": 0.1, "attempt_loss_ratio": 0.2}, id="the edge of the range"),
        pytest.param({"loss_ratio": 0.6}, id="most frames are lost"),
        pytest.param({"loss_ratio": 0.1, "burst_frames": 6}, id="bursts"),
        pytest.param({"loss_ratio": 0.1, "mtu_bytes": 12}, id="fragmented probes"),
    ],
)
def test_enough_probes_pass_the_channel_model_in_every_direction(devices, losses):
    names = [f"d{n}" for n in range(devices)]
    pairs = tuple((names[n - step], names[n]) for step in (1, 10) for n in range(step, devices))
    channel = Channel("air", LinkSpec(rate_kbps=2000, **losses), pairs)
    streams = plan_streams(Network(tuple(map(Device, names)), (), (channel,)))
    assert sum(len(stream.targets) / stream.interval_s for stream in streams) < 11_500
    for stream in streams:
        assert stream.longest_s < 13.5
        assert min(arrivals(stream).values()) >= FRAMES_FOR_DELAY


def arrivals(stream):
    model = ChannelModel(stream.probe_spec)
    for target in stream.targets:
        model.add_hearer(stream.source, target, Random(stream.source + target))
    counts = dict.fromkeys(stream.targets, 0)
    for number in range(stream.frames):
        end_s = model.transmit(stream.source, number * stream.interval_s, stream.size_bytes)
        for target in stream.targets:
            if model.hear(stream.source, target, end_s, stream.size_bytes) >= 0:
                counts[target] += 1
    return counts
