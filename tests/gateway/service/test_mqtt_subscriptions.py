"""Subscriptions against a model of a broker's session, which sends a copy for each matching filter."""

from collections import deque
from itertools import permutations, product

import pytest

from edge.mqtt.messages import REFUSED, Received, Subscribe, Subscribed, topic_matches
from gateway.formats.source import Source
from gateway.service.mqtt_subscriptions import Subscriptions

TOPICS = ["/".join(levels) for length in (1, 2, 3) for levels in product("ab", repeat=length)]


class Session:
    def __init__(self, refused=""):
        self.identifiers = {}
        self._refused = refused
        self._replies = deque()

    def connect(self, filters, recorded=(), *, has_identifiers=True):
        client = Subscriptions("hub", [Source(filter_) for filter_ in filters], recorded)
        client.on_connected(self, has_identifiers=has_identifiers)
        while self._replies:
            client.on_subscribed(self, self._replies.popleft())
        assert client.answered
        return client

    def send(self, _, request):
        if not isinstance(request, Subscribe):
            for filter_ in request.filters:
                self.identifiers.pop(filter_, None)
        elif request.filter == self._refused:
            self._replies.append(Subscribed("hub", request.filter, REFUSED))
        else:
            self.identifiers[request.filter] = (request.identifier,) if request.identifier else ()
            self._replies.append(Subscribed("hub", request.filter, 1))

    def copies(self, topics):
        return [
            Received("hub", 1, topic, b"1", qos=1, retain=False, duplicate=False, subscriptions=identifiers)
            for topic, (filter_, identifiers) in product(topics, self.identifiers.items())
            if topic_matches(filter_, topic)
        ]


def matching(filters):
    return [topic for topic in TOPICS if any(topic_matches(filter_, topic) for filter_ in filters)]


def read(client, messages):
    return [message.topic for message in messages if not client.is_copy(message)]


@pytest.mark.parametrize("has_identifiers", [True, False])
def test_queued_and_new_messages_are_read_once_after_any_change(has_identifiers):
    for old, new in product(permutations(["a/#", "a/+", "+/b", "+/a/#"], 2), repeat=2):
        session = Session()
        recorded = session.connect(old, has_identifiers=has_identifiers).to_record()
        queued = session.copies(matching(old))
        client = session.connect(new, recorded, has_identifiers=has_identifiers)
        assert read(client, queued + session.copies(matching(new))) == matching(old) + matching(new)


def test_no_filter_is_widened_or_yields_to_a_refused_one():
    session = Session(refused="a/#")
    client = session.connect(["a/#", "+/b"])
    assert read(client, session.copies(TOPICS)) == ["a/b", "b/b"]


def test_a_subscription_that_the_record_lacks_ends_with_its_first_message():
    session = Session()
    session.identifiers["+/#"] = ()
    client = session.connect(["a/+"])
    client.remove_unknown(session, session.copies(["a/b"])[0])
    assert read(client, session.copies(TOPICS)) == ["a/a", "a/b"]
