"""What the viewers of all architectures have in common: shared fetches, retries and restarts."""

from unittest.mock import Mock

from edge.observation import Observation, ObservationId
from edge.viewers.node import Request, Series, Viewers

SERIES = Series("cam", "photograph")
REQUESTS = [Request(due_s, SERIES) for due_s in (1.0, 3.0, 20.0)]


def two_waiting_viewers():
    viewers = Viewers(REQUESTS, deadline_s=5.0)
    viewers.fetch = Mock()
    for number in (0, 1):
        viewers.on_timer(Mock(now=REQUESTS[number].due_s), ("request", number))
    return viewers


def test_one_fetch_answers_all_who_wait():
    viewers, ctx = two_waiting_viewers(), Mock()
    viewers.answer(ctx, Observation(ObservationId("cam", 0), "photograph", 0.0, 0.0, b""))
    assert viewers.fetch.call_count == 1
    assert [call.args[0].number for call in ctx.emit.call_args_list] == [0, 1]


def test_retries_end_at_the_newest_deadline_and_a_later_request_fetches_again():
    viewers = two_waiting_viewers()
    for now_s in (7.0, 8.0):
        viewers.on_timer(Mock(now=now_s), ("retry", SERIES))
    viewers.on_timer(Mock(now=20.0), ("request", 2))
    assert [call.args[0].now for call in viewers.fetch.call_args_list] == [1.0, 7.0, 20.0]


def test_a_restarted_device_skips_the_requests_that_it_missed():
    ctx = Mock(now=4.0)
    Viewers(REQUESTS, deadline_s=5.0).on_start(ctx)
    ctx.set_timer.assert_called_once_with(("request", 2), 16.0)
