"""Which observation the viewers of each architecture get, against scripted brokers, caches and sinks."""

from unittest.mock import Mock

import pytest

from edge.caching.log import Entry
from edge.caching.parts import part_of
from edge.caching.proxy import Reply
from edge.coap.messages import CONTENT, NOT_FOUND, Representation
from edge.events import ViewerAnswered
from edge.mqtt.messages import (
    Connect,
    Connected,
    Disconnected,
    Ping,
    Pinged,
    Received,
    Subscribe,
    Unsubscribe,
)
from edge.mqtt.session import SessionConfig
from edge.observation import Observation, ObservationId, Observed
from edge.viewers.caching import CachingViewers
from edge.viewers.gossip import GetNewer, GossipViewers, Newer
from edge.viewers.node import Request, Series
from edge.viewers.star import StarViewers, SubscribedViewers
from tests.scripted import ScriptedContext

SERIES = Series("cam", "photograph")
BROKERS = ("hub", "standby")
FIRST_MIRROR = ("first", "latest", "photograph")
SECOND_MIRROR = ("second", "latest", "photograph")


class Device(ScriptedContext):
    """Its viewers have a deadline of 8 s. Its clock stands still, so the test fires the timers."""

    def __init__(self, viewers_type, *arguments):
        super().__init__(viewers_type([Request(10.0, SERIES)] * 3, 8.0, *arguments))
        self.now = 10.0

    def fire(self, name):
        """Return the delay that the timer had."""
        (timer,) = [timer for timer in self.timers if timer[0] == name]
        delay_s = self.timers.pop(timer) - self.now
        self.node.on_timer(self, timer)
        return delay_s

    def brokers_sent(self, kind):
        return [message.broker for _, message in self.sent if isinstance(message, kind)]

    def answers(self):
        return [event.id for event in self.events(ViewerAnswered)]


def picture(sequence):
    return Observation(ObservationId("cam", sequence), "photograph", 0.0, 0.0, b"abcd")


def connected(broker):
    return Connected(broker, session_present=False, receive_maximum=20)


def retained(broker, sequence):
    return Received(broker, None, "topic", picture(sequence).encode(), qos=0, retain=True, duplicate=False)


def asking_brokers(viewers_type):
    device = Device(viewers_type, BROKERS, SessionConfig())
    device.tell(*map(connected, BROKERS))
    device.fire("request")
    return device


def test_if_one_broker_retains_nothing_the_other_is_read():
    device = asking_brokers(StarViewers)
    device.fire("slow")
    assert device.brokers_sent(Ping) == ["hub"]
    device.tell(Pinged("hub"))
    assert device.fire("retry") == 0
    assert device.brokers_sent(Subscribe) == device.brokers_sent(Unsubscribe) == ["hub", "standby"]
    device.tell(retained("standby", 4))
    assert device.answers() == ["cam:4"]
    assert list(device.timers) == [("request", 1)]


def test_viewers_connect_to_all_brokers_and_again_after_a_failure():
    for viewers_type in (StarViewers, SubscribedViewers):
        device = asking_brokers(viewers_type)
        device.tell(Disconnected("hub", "closed"))
        device.fire("connect")
        assert device.brokers_sent(Connect) == ["hub", "standby", "hub"]


def test_neither_an_earlier_ping_nor_another_brokers_failure_repeats_a_read():
    device = asking_brokers(StarViewers)
    device.fire("slow")
    device.tell(retained("hub", 4))
    device.fire("request")
    device.tell(Pinged("hub"), Disconnected("standby", "closed"))
    assert ("retry", SERIES) not in device.timers


def test_a_read_moves_on_when_its_broker_fails():
    device = asking_brokers(StarViewers)
    device.tell(Disconnected("hub", "closed"))
    assert device.fire("retry") == 0
    assert device.brokers_sent(Subscribe) == ["hub", "standby"]


def test_subscribed_viewers_get_the_newest_message_of_all_brokers():
    for at_hub, at_standby in ((1, 2), (2, 1)):
        device = asking_brokers(SubscribedViewers)
        device.tell(
            retained("hub", at_hub), Pinged("hub"), retained("standby", at_standby), Pinged("standby")
        )
        assert device.answers() == ["cam:2"]
        device.fire("request")
        assert device.answers() == ["cam:2"] * 2
        assert device.brokers_sent(Subscribe) == device.brokers_sent(Ping) == ["hub", "standby"]


def test_subscribed_viewers_wait_one_second_for_a_silent_broker():
    device = asking_brokers(SubscribedViewers)
    device.tell(retained("hub", 1), Pinged("hub"))
    assert device.fire("retry") == 1
    assert device.answers() == ["cam:1"]


def test_subscribed_viewers_do_not_wait_for_a_failed_broker_and_subscribe_again_later():
    device = asking_brokers(SubscribedViewers)
    device.tell(retained("hub", 1), Pinged("hub"), Disconnected("standby", "closed"))
    assert device.answers() == ["cam:1"]
    device.tell(connected("standby"))
    assert device.brokers_sent(Subscribe) == ["hub", "standby", "standby"]


@pytest.fixture
def gossip():
    """A device that got pictures 2 and 1, and has asked the sink for a newer one."""
    device = Device(GossipViewers, [SERIES], "sink")
    device.tell(Observed(picture(2)), Observed(picture(1)))
    device.fire("request")
    return device


def test_each_request_asks_the_sink_for_a_newer_picture(gossip):
    gossip.tell(Newer(SERIES, picture(3)))
    gossip.fire("request")
    gossip.tell(Newer(SERIES, None))
    assert gossip.take(GetNewer) == [GetNewer(SERIES, 2), GetNewer(SERIES, 3)]
    assert gossip.answers() == ["cam:3"] * 2


def test_a_picture_is_sent_only_if_it_is_newer(gossip):
    gossip.tell(GetNewer(SERIES, 1), GetNewer(SERIES, 2))
    assert gossip.take(Newer) == [Newer(SERIES, picture(2)), Newer(SERIES, None)]


def test_the_own_copy_answers_when_the_sink_fails_or_after_half_of_the_deadline(gossip):
    gossip.node.on_peer_down(gossip, "sink/viewers")
    gossip.fire("request")
    assert gossip.answers() == ["cam:2"]
    assert gossip.fire("retry") == 4
    assert gossip.answers() == ["cam:2"] * 2


@pytest.fixture
def caching(monkeypatch):
    """A device that has asked the first of two mirrors."""
    monkeypatch.setattr("edge.viewers.caching.Proxy", Mock())
    config = Mock()
    config.timings.of_source.return_value = Mock(in_parts=True, fetches_max=2)
    device = Device(CachingViewers, {"cam": ("first", "second")}, config)
    device.fire("request")
    return device


def content(path, payload, max_age_s=2):
    return Reply(path, Representation(CONTENT, payload, max_age_s=max_age_s), observed=False)


def latest(path, sequence, max_age_s=2):
    return content(path, Entry(sequence, 0, picture(sequence)).encode(), max_age_s)


def test_after_an_expiring_answer_the_newer_of_both_mirrors_wins(caching):
    caching.tell(latest(FIRST_MIRROR, 1, max_age_s=1), latest(SECOND_MIRROR, 2))
    caching.fire("request")
    caching.tell(latest(FIRST_MIRROR, 3, max_age_s=1), latest(SECOND_MIRROR, 2))
    assert caching.answers() == ["cam:2", "cam:3"]


def test_a_dead_second_mirror_costs_a_quarter_of_the_remaining_time(caching):
    caching.tell(latest(FIRST_MIRROR, 1, max_age_s=1))
    assert caching.fire("settle") == 2
    assert caching.answers() == ["cam:1"]


def test_if_all_mirrors_fail_the_first_is_read_again_after_a_second(caching):
    caching.tell(Reply(FIRST_MIRROR, Representation(NOT_FOUND), observed=False), content(SECOND_MIRROR, b"?"))
    assert caching.fire("retry") == 1
    caching.tell(latest(FIRST_MIRROR, 1))
    assert caching.answers() == ["cam:1"]


def test_a_large_picture_is_an_answer_only_with_all_its_parts(caching):
    caching.tell(content(FIRST_MIRROR, Entry(7, 0, None).encode()))
    for number in (0, 2, 1, 3):
        assert caching.answers() == []
        part = part_of(Entry(7, 0, picture(7)), number, part_bytes=1)
        caching.tell(content(("first", "log", "7", str(number)), part))
    assert caching.answers() == ["cam:7"]


def test_a_missing_entry_costs_one_read_of_the_next_mirror(caching):
    caching.tell(Reply(FIRST_MIRROR, Representation(NOT_FOUND), observed=False))
    assert [call.args[2] for call in caching.node._proxy.ask.call_args_list] == [
        FIRST_MIRROR,
        SECOND_MIRROR,
    ]


def test_a_late_reply_to_an_earlier_read_answers_no_later_request(caching):
    caching.tell(latest(FIRST_MIRROR, 2, max_age_s=1))
    caching.fire("settle")
    caching.fire("request")
    caching.tell(latest(SECOND_MIRROR, 1), latest(FIRST_MIRROR, 3))
    assert caching.answers() == ["cam:2", "cam:3"]


def test_the_proxy_gets_the_timers_with_which_it_leaves_a_dead_cache(caching):
    caching.node.on_timer(caching, ("patience", 7))
    caching.node._proxy.on_timer.assert_called_once_with(caching, "patience", 7)
