"""Subscriptions against a model of a broker's session, which sends a copy for each matching filter."""

import random
from collections import defaultdict, deque
from itertools import permutations, product

import pytest

from edge.mqtt.messages import REFUSED, Connected, Received, Subscribe, Subscribed, topic_matches
from gateway.ingest.mqtt.subscriptions import Subscriptions
from gateway.observations.formats.source import Source

TOPICS = ["/".join(levels) for length in (1, 2, 3) for levels in product("ab", repeat=length)]


class Session:
    def __init__(self, refused=""):
        self.identifiers = {}
        self._refused = refused
        self._replies = deque()
        self.after_packet = lambda: None

    def connect(self, filters, recorded=(), *, has_identifiers=True):
        client = Subscriptions("hub", [Source(filter_) for filter_ in filters], recorded)
        client.on_connected(self, Connected("hub", bool(self.identifiers), 20, has_identifiers))
        while not client.answered:
            client.on_subscribed(self, self._replies.popleft())
        self._replies.clear()
        return client

    def send(self, _, request):
        if not isinstance(request, Subscribe):
            for filter_ in request.filters:
                self.identifiers.pop(filter_, None)
        else:
            for filter_ in (request.filter, *request.more_filters):
                self._subscribe(filter_, request.identifier)
        self.after_packet()

    def _subscribe(self, filter_, identifier):
        if filter_ == self._refused:
            self._replies.append(Subscribed("hub", filter_, REFUSED))
        else:
            self.identifiers[filter_] = (identifier,) if identifier else ()
            self._replies.append(Subscribed("hub", filter_, 1))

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


def check_change(old, new, rng):
    """Equal messages arrive between any two packets. The broker has an arbitrary order of subscriptions."""
    session, published, queued = Session(refused="+/+/b"), [], []
    recorded = session.connect(old).to_record()
    common = [topic for topic in matching(old) if topic in matching(new)]
    rank = defaultdict(rng.random)

    def publish():
        session.identifiers = dict(sorted(session.identifiers.items(), key=lambda item: rank[item[0]]))
        topics = common * rng.randrange(3)
        published.extend(topics)
        queued.extend(session.copies(topics))

    session.after_packet = publish
    for _ in range(2):
        client = session.connect([*new, "+/+/b"], recorded)
        recorded = client.to_record()
    assert read(client, queued) == published
    assert {message.topic for message in session.copies(TOPICS)} == set(matching(new))


def test_messages_that_arrive_during_any_change_are_read_once():
    rng = random.Random(1)
    for old, new in product(permutations(["a/#", "a/+", "+/b", "+/a/#"], 2), repeat=2):
        check_change(old, new, rng)


@pytest.mark.parametrize("has_identifiers", [True, False])
def test_only_a_message_from_before_a_change_is_outdated(has_identifiers):
    session = Session()
    recorded = session.connect(["a/+"], has_identifiers=has_identifiers).to_record()
    (queued,) = session.copies(["a/b"])
    assert not session.connect(["a/+"], recorded, has_identifiers=has_identifiers).is_outdated(queued)
    assert session.connect(["b/+"], recorded, has_identifiers=has_identifiers).is_outdated(queued)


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
