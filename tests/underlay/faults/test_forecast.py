"""The forecast of a degraded link's rate, from the faults that are scheduled."""

import pytest

from underlay.faults import Degrade, TimedFault
from underlay.faults.forecast import Forecast
from underlay.faults.state import NetworkState
from underlay.links.link import LinkSpec

PLANNED = LinkSpec(rate_kbps=1000)


def rate(rate_kbps):
    return {"rate_kbps": rate_kbps}


@pytest.mark.parametrize(
    ("faults", "expected"),
    [
        pytest.param([(0, 5, rate(10))], [(5, 1000)], id="a fault ends"),
        pytest.param([(0, None, rate(10))], [], id="a permanent fault"),
        pytest.param([(0, 5, {"loss_ratio": 0.5})], [], id="loss does not change the pace"),
        pytest.param([(0, 5, rate(10)), (5, 9, rate(20))], [(5, 20), (9, 1000)], id="one follows another"),
        pytest.param([(0, 5, rate(10)), (6, 9, rate(20))], [(5, 1000)], id="it stops at a healthy link"),
        pytest.param(
            [(0, 9, rate(10)), (2, 5, rate(20))], [(2, 20), (5, 10), (9, 1000)], id="one within another"
        ),
        pytest.param([(0, 9, rate(10)), (0, 5, {"delay_ms": 7})], [(9, 1000)], id="another key ends first"),
    ],
)
def test_forecasts_the_rate_until_the_link_is_healthy(faults, expected):
    state = NetworkState()
    forecast = Forecast(state)
    forecast.add(TimedFault(1, Degrade("a", "c", rate(1)), 99))
    for number, (start_s, end_s, changes) in enumerate(faults, 1):
        forecast.add(TimedFault(start_s, Degrade("a", "b", changes), number))
        if end_s is not None:
            forecast.add(TimedFault(end_s, Degrade("a", "b"), ends=number))
        if start_s == 0:
            state.apply(Degrade("a", "b", changes), number)
    upcoming = forecast.upcoming("b", "a", PLANNED, now_s=0)
    assert [(at_s, spec.rate_kbps) for at_s, spec in upcoming] == expected


def test_knows_the_end_of_an_injected_fault():
    state = NetworkState()
    forecast = Forecast(state)
    forecast.add_end(state.apply(Degrade("a", "b", rate(10))), 7)
    assert forecast.upcoming("a", "b", PLANNED, now_s=0) == [(7, PLANNED)]
