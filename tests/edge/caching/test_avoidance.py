"""A request that cannot leave a silent parent is looked at again only when it may have become able to."""

import pytest

from edge.caching.avoidance import Avoidance


@pytest.fixture
def parked():
    """Request 1 waits at the hub, because the relay is avoided until 5 s."""
    avoidance = Avoidance()
    avoidance.watch("hub", 1)
    avoidance.avoid("relay", 0.0, 5.0)
    assert avoidance.avoid("hub", 1.0, 5.0) == [1]
    avoidance.park("hub", 1, ["relay"])
    return avoidance


def test_a_parked_request_returns_when_the_other_parent_may_be_asked_again(parked):
    assert parked.avoid("hub", 4.9, 5.0) == []
    assert parked.avoid("hub", 5.0, 5.0) == [1]


def test_a_parked_request_returns_when_the_other_parent_answers(parked):
    parked.on_answer("relay")
    assert not parked.is_avoided("relay", 2.0)
    assert parked.avoid("hub", 2.0, 5.0) == [1]
