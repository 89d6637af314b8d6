"""ChannelModel: the shared medium, per-sender duty cycles, and independent loss at each receiver."""

import pytest

from underlay.access.channel import ChannelModel
from underlay.links.link import LOST, QUEUE_FULL, LinkSpec
from underlay.network import seeded

SPEC = LinkSpec(rate_kbps=80.0, delay_ms=2.0, queue_bytes=250, duty_cycle_period_s=0)
"""100 bytes take 10 ms."""


def channel(spec: LinkSpec = SPEC, duty_cycle_ratio: float = 1.0) -> ChannelModel:
    model = ChannelModel(spec, duty_cycle_ratio)
    for source, target in (("a", "b"), ("a", "c"), ("b", "a"), ("c", "a")):
        model.add_hearer(source, target, seeded(0, source, target))
    return model


@pytest.mark.parametrize(
    ("duty_cycle_ratio", "sent", "ends_ms"),
    [
        pytest.param(1.0, [("a", 0), ("b", 0)], [10, 20], id="two senders take turns"),
        pytest.param(1.0, [("a", 0), ("b", 50)], [10, 60], id="a free medium is used at once"),
        pytest.param(
            1.0, [("a", 0)] * 4 + [("b", 0)], [10, 20, 30, QUEUE_FULL, 40], id="each sender has its own queue"
        ),
        pytest.param(
            0.1,
            [("a", 0), ("a", 20), ("b", 30), ("c", 95)],
            [10, 110, 40, 120],
            id="others send during the silence",
        ),
    ],
)
def test_a_transmission_ends_when_the_medium_allows(
    duty_cycle_ratio: float, sent: list[tuple[str, int]], ends_ms: list[float]
) -> None:
    model = channel(duty_cycle_ratio=duty_cycle_ratio)
    ends_s = [model.transmit(sender, at_ms * 1e-3, 100) for sender, at_ms in sent]
    assert ends_s == [pytest.approx(ms if ms < 0 else ms * 1e-3) for ms in ends_ms]


def test_a_transmission_is_counted_once_however_many_hear_it() -> None:
    model = channel()
    end_s = model.transmit("a", 0.0, 100, data=True)
    assert [model.hear("a", hearer, end_s, 100) for hearer in "bc"] == [pytest.approx(0.012)] * 2
    assert (model.frames, model.bytes_on_air, model.data_bytes) == ({"a": 1}, {"a": 100}, {"a": 100})
    assert model.airtime_s == {"a": pytest.approx(0.010)}


def test_each_hearer_loses_on_its_own() -> None:
    model = channel(LinkSpec(rate_kbps=80.0, loss_ratio=0.5))
    fates = [[model.hear("a", hearer, 0.0, 100) == LOST for hearer in "bc"] for _ in range(400)]
    assert {tuple(fate) for fate in fates} == {(False, False), (False, True), (True, False), (True, True)}
    assert model.lost["a", "b"] == sum(b for b, _ in fates)
    assert 140 < model.lost["a", "b"] < 260


@pytest.mark.parametrize("duty_cycle_ratio", [1.0, 0.5], ids=["no duty cycle", "a budget with room"])
def test_a_packet_that_starts_after_the_run_is_not_counted(duty_cycle_ratio: float) -> None:
    """Five packets of a second each are queued, and the run ends during the third."""
    model = channel(LinkSpec(rate_kbps=8.0, loss_ratio=1.0), duty_cycle_ratio)
    model.run_end_s = 2.5
    for _ in range(5):
        model.hear("a", "b", model.transmit("a", 0.0, 1000, target="b"), 1000)
    model.settle(2.5)
    assert (model.frames["a"], model.lost["a", "b"], model.bytes_on_air["a"]) == (3, 3, 3000)
    assert model.airtime_s["a"] == model.addressed_s("a", "b") == pytest.approx(3.0)
    model.settle(3.5)  # A real run stops a little late.
    assert (model.frames["a"], model.lost["a", "b"]) == (4, 4)
