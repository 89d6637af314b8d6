"""The rules of an origin, a proxy and a subscriber, each checked on one node with scripted messages."""

import pytest

from edge.caching.announcer import ANNOUNCE
from edge.caching.collector import CollectorConfig
from edge.caching.log import Entry
from edge.caching.node import Caching, CachingConfig
from edge.caching.origin import OriginConfig
from edge.caching.proxy import ProxyConfig, Reply
from edge.caching.timing import Timing, Uniform
from edge.coap.messages import (
    BAD_REQUEST,
    CHANGED,
    CONTENT,
    GATEWAY_TIMEOUT,
    JPEG,
    NOT_FOUND,
    OCTET_STREAM,
    SERVICE_UNAVAILABLE,
    VALID,
    Acknowledged,
    Answered,
    Asked,
    Cancel,
    Failed,
    Get,
    Representation,
    Respond,
    Tuning,
    Withdrawn,
)
from edge.events import Delivered, Discarded, Evicted, Logged, Tuned
from edge.sink import Kept
from tests.edge.caching.asking import cache, observed, subscriber
from tests.edge.sleepers import held_ids
from tests.scripted import ScriptedContext
from underlay.tracing.trace import Malformed


class Server(ScriptedContext):
    def ask(self, path, exchange=1, **options):
        self.tell(Asked(exchange, tuple(path.split("/")), **options))

    def get(self, path, **options):
        self.ask(path, **options)
        (response,) = self.take(Respond)
        return response.representation

    def responses(self):
        """The exchange and code of each new response, and whether notifications follow."""
        return [(sent.exchange, sent.representation.code, sent.observed) for sent in self.take(Respond)]


# -- the origin


def camera(*observations, store=None, **settings):
    origin = OriginConfig({"temperature": 10, "photograph": 30}, **settings)
    device = Server(Caching(CachingConfig(ProxyConfig({}, serves=False), origin)), "cam/caching", store=store)
    device.tell(*observations)
    return device


def photograph(sequence, size_bytes=3000):
    return observed(sequence, bytes(size_bytes), "photograph")


def test_an_observer_is_notified_only_of_its_resource_and_until_it_withdraws():
    cam = camera(observed(0), photograph(1))
    for exchange, path in enumerate(["log", "temperature", "photograph", "log/0"], start=1):
        cam.ask(path, exchange, observe=True)
    cam.ask("log", exchange=5)
    assert [exchange for exchange, _, observes in cam.responses() if observes] == [1, 2, 3]
    cam.tell(observed(2))
    assert cam.responses() == [(1, CONTENT, True), (2, CONTENT, True)]
    cam.tell(Withdrawn(1), photograph(3))
    assert cam.responses() == [(3, CONTENT, True)]


@pytest.mark.parametrize("path", ["log", "temperature", "latest/temperature"])
def test_an_etag_is_valid_only_until_the_resource_changes(path):
    cam = camera()
    etags = (cam.get(path).etag,)
    for sequence in range(3):
        cam.tell(observed(sequence))
        response = cam.get(path, etags=etags)
        assert response.code == CONTENT
        etags += (response.etag,)
        assert cam.get(path, etags=etags) == Representation(VALID, etag=response.etag, max_age_s=10)


@pytest.mark.parametrize(
    "path", ["log/1", "log/x", "log/0/1", "log/0/x", "log/x/0", "log/1/0", "photograph", "latest/photograph"]
)
def test_a_missing_resource_is_not_found_and_cannot_be_observed(path):
    cam = camera(observed(0))
    cam.ask(path, observe=True)
    assert cam.responses() == [(1, NOT_FOUND, False)]


@pytest.mark.parametrize(("size_bytes", "inline"), [(512, True), (513, False)])
def test_the_latest_entry_of_a_kind_includes_only_a_small_observation(size_bytes, inline):
    newest = photograph(1, size_bytes)
    entry = Entry.decode(camera(photograph(0), newest, observed(2)).get("latest/photograph").payload)
    assert (entry.position, entry.observation) == (1, newest.observation if inline else None)


@pytest.mark.parametrize(("age_s", "max_age_s"), [(0, 60), (20.5, 39), (100, 1), (-5, 60)])
def test_the_latest_entry_is_fresh_until_the_next_can_come(age_s, max_age_s):
    cam = camera(observed(0), gaps_s={"temperature": 60})
    cam.now = age_s
    assert cam.get("latest/temperature").max_age_s == max_age_s


def test_a_restarted_durable_origin_serves_the_latest_of_each_kind():
    before = camera(observed(0, b"old"), observed(1, b"new"), photograph(2), durable_log=True)
    cam = camera(store=before.store, durable_log=True)
    reading, picture = cam.get("temperature"), cam.get("photograph")
    assert (reading.payload, reading.content_format, reading.max_age_s) == (b"new", OCTET_STREAM, 10)
    assert (picture.payload, picture.content_format, picture.max_age_s) == (bytes(3000), JPEG, 30)


@pytest.mark.parametrize("durable", [False, True])
def test_an_entry_counts_as_logged_only_when_it_is_durable(durable):
    cam = camera(observed(0), durable_log=durable)
    assert cam.events(Logged) == []
    cam.sync()
    assert len(cam.events(Logged)) == durable


@pytest.mark.parametrize(("pause_s", "code"), [(1, CONTENT), (60, NOT_FOUND)])
def test_a_full_log_keeps_a_photograph_only_while_it_is_being_fetched(pause_s, code):
    cam = camera(photograph(0), log_bytes=4000)
    cam.get("log/0/1")
    cam.wait(pause_s)
    cam.tell(photograph(1))
    assert cam.events(Evicted) == [Evicted("cam:0")]
    assert ("cam:0" in held_ids(cam)) == (code == CONTENT)
    assert cam.get("log/0/2").code == code


# -- the proxy

READING = Representation(CONTENT, b"21.5", b"a", max_age_s=100)


def hub(parents=("relay", "cam"), **settings):
    return Server(cache({"cam": parents}, **settings), "hub/caching")


def answer(device, response):
    """Answer the only new request, and return it."""
    (request,) = device.take(Get)
    device.tell(Answered(request.token, response, request.observe))
    return request


def test_the_observation_at_the_parent_ends_with_its_last_client():
    proxy = hub()
    proxy.ask("cam/log", exchange=1, observe=True)
    proxy.ask("cam/log", exchange=2, observe=True)
    token = answer(proxy, READING).token
    assert proxy.responses() == [(1, CONTENT, True), (2, CONTENT, True)]
    proxy.tell(Withdrawn(1), Answered(token, READING, observed=True))
    assert (proxy.responses(), proxy.take()) == ([(2, CONTENT, True)], [])
    proxy.tell(Withdrawn(2))
    assert (proxy.take(), proxy.timers) == ([Cancel(token)], {})


def test_a_withdrawn_request_does_not_end_one_that_joined_it():
    proxy = hub()
    proxy.ask("cam/log", exchange=1)
    proxy.ask("cam/log", exchange=2)
    proxy.tell(Withdrawn(1))
    answer(proxy, READING)
    assert proxy.responses() == [(2, CONTENT, False)]


def test_an_observer_that_starts_with_a_hit_is_notified_until_an_error():
    """RFC 7641 §4.2: an error ends the observation."""
    proxy = hub()
    proxy.ask("cam/log", exchange=1)
    answer(proxy, READING)
    proxy.ask("cam/log", exchange=2, observe=True)
    request = answer(proxy, Representation(VALID, etag=READING.etag))
    assert request.observe
    assert proxy.responses() == [(1, CONTENT, False), (2, CONTENT, True)]
    proxy.tell(Answered(request.token, Representation(CONTENT, b"22.0"), observed=True))
    proxy.tell(Answered(request.token, Representation(NOT_FOUND), observed=False))
    assert (proxy.responses(), proxy.timers) == ([(2, CONTENT, True), (2, NOT_FOUND, False)], {})


def test_a_server_error_makes_only_that_request_try_the_next_parent():
    proxy = hub()
    proxy.ask("cam/log")
    assert answer(proxy, Representation(SERVICE_UNAVAILABLE)).device == "relay"
    assert answer(proxy, READING).device == "cam"
    assert proxy.responses() == [(1, CONTENT, False)]
    proxy.ask("cam/temperature", observe=True)
    assert answer(proxy, READING).device == "relay"


def test_a_timeout_moves_the_other_requests_but_not_to_a_parent_that_is_silent_too():
    proxy = hub()
    proxy.ask("cam/log/0", exchange=1)
    proxy.ask("cam/log/1", exchange=2)
    proxy.tell(Failed(proxy.take(Get)[0].token, "timeout"))
    proxy.ask("cam/log/2", exchange=3)
    failing, *others = proxy.take(Get)
    assert [request.device for request in (failing, *others)] == ["cam"] * 3
    proxy.tell(Failed(failing.token, "timeout"))
    assert proxy.take(Get) == []
    proxy.tell(*(Answered(request.token, READING, observed=False) for request in others))
    assert [code for _, code, _ in proxy.responses()] == [GATEWAY_TIMEOUT, CONTENT, CONTENT]


def test_a_parent_is_given_up_only_when_its_acknowledgements_stop():
    proxy = hub(patience_s=10)
    proxy.ask("cam/photograph")
    (request,) = proxy.take(Get)
    for _ in range(3):
        proxy.tell(Acknowledged(request.token))
        proxy.wait(9)
    assert proxy.sent == []
    proxy.wait(1)
    assert proxy.take(Cancel) == [Cancel(request.token)]
    assert answer(proxy, READING).device == "cam"


def test_a_copy_that_is_evicted_during_its_validation_is_fetched_in_full():
    proxy = hub(budget_bytes=20)
    proxy.ask("cam/log/0")
    answer(proxy, READING)
    proxy.wait(100)
    proxy.ask("cam/log/0", exchange=2)
    (validation,) = proxy.take(Get)
    proxy.ask("cam/log/1", exchange=3)
    answer(proxy, READING)
    proxy.take()
    proxy.tell(Answered(validation.token, Representation(VALID, etag=validation.etag), observed=False))
    assert answer(proxy, READING).etag is None
    assert proxy.responses() == [(2, CONTENT, False)]


def test_a_stale_copy_never_goes_to_an_observer():
    proxy = hub(["cam"])
    proxy.ask("cam/log")
    answer(proxy, READING)
    proxy.wait(100)
    proxy.take()
    proxy.ask("cam/log", exchange=2)
    proxy.ask("cam/log", exchange=3, observe=True)
    answer(proxy, Representation(SERVICE_UNAVAILABLE))
    assert proxy.responses() == [(2, CONTENT, False), (3, GATEWAY_TIMEOUT, False)]


def test_an_error_with_a_matching_etag_is_not_turned_into_valid():
    proxy = hub()
    proxy.ask("cam/log", etags=(b"a",))
    answer(proxy, Representation(NOT_FOUND, etag=b"a"))
    assert proxy.responses() == [(1, NOT_FOUND, False)]


def test_a_new_observer_tries_the_parents_that_failed_an_earlier_one():
    proxy = hub(["cam"])
    proxy.ask("cam/log", observe=True)
    token = answer(proxy, READING).token
    proxy.tell(Answered(token, Representation(SERVICE_UNAVAILABLE), observed=False))
    answer(proxy, Representation(SERVICE_UNAVAILABLE))
    proxy.wait(5)
    proxy.take()
    proxy.ask("cam/log", exchange=2, observe=True)
    assert proxy.responses() == [(2, CONTENT, True)]
    assert answer(proxy, READING).observe


# -- the subscriber


def entry(position):
    return Entry(position, 0, observed(position).observation).encode()


class Subscriber(Server):
    """It learns of entries only from announcements."""

    def __init__(self, store=None):
        node = subscriber({"cam": ("cam",)}, deliver_to="sink", announced={"cam": 60}, standby=["cam"])
        super().__init__(node, "sink/caching", store=store)

    def announce(self, payload, source="cam"):
        return self.get(f"{ANNOUNCE}/{source}", method="POST", payload=payload, client=source).code

    def answer(self, code, payload=b""):
        answer(self, Representation(code, payload))
        self.tell(*self.take(Reply))

    def delivered(self):
        return [event.id for event in self.events(Delivered)]


def test_a_repeated_entry_is_delivered_once():
    sink = Subscriber()
    sink.announce(entry(0))
    sink.announce(entry(0))
    assert sink.delivered() == ["cam:0"]


def test_an_announcement_is_confirmed_only_when_all_its_entries_are_stored():
    sink = Subscriber()
    assert sink.announce(entry(1)) == SERVICE_UNAVAILABLE
    sink.tell(Kept("cam:1"))
    assert sink.announce(entry(1)) == SERVICE_UNAVAILABLE
    sink.answer(CONTENT, entry(0))
    assert sink.announce(entry(1)) == SERVICE_UNAVAILABLE
    sink.tell(Kept("cam:0"))
    assert sink.announce(entry(1)) == CHANGED


def test_a_malformed_or_unexpected_announcement_is_refused():
    sink = Subscriber()
    assert sink.announce(b"junk") == BAD_REQUEST
    assert [event.sender for event in sink.events(Malformed)] == ["cam/log"]
    assert sink.announce(entry(0), source="stranger") == NOT_FOUND


def test_a_restarted_subscriber_fetches_only_what_the_sink_has_not_kept():
    before = Subscriber()
    for position in range(3):
        before.announce(entry(position))
    before.tell(Kept("cam:0"), Kept("cam:2"))
    sink = Subscriber(before.store)
    sink.announce(entry(2))
    sink.answer(CONTENT, entry(1))
    assert sink.delivered() == ["cam:1"]


def test_a_fetch_is_repeated_until_the_log_reports_that_the_entry_is_gone():
    sink = Subscriber()
    sink.announce(entry(1))
    sink.tell(Kept("cam:1"))
    sink.answer(SERVICE_UNAVAILABLE)
    sink.wait(3)
    sink.answer(NOT_FOUND)
    assert sink.events(Discarded) == [Discarded("cam/log/0", "gone")]
    assert sink.announce(entry(1)) == CHANGED


@pytest.mark.parametrize(("max_age_s", "pause_s"), [(10, 10), (0, 0.5)])
def test_a_subscriber_polls_when_its_copy_expires_but_not_without_a_pause(max_age_s, pause_s):
    sink = ScriptedContext(subscriber({"cam": ("cam",)}, observe=False, poll_s_min=0.5))
    answer(sink, Representation(CONTENT, max_age_s=max_age_s))
    sink.tell(*sink.take(Reply))
    sink.wait(pause_s - 0.1)
    assert sink.sent == []
    sink.wait(0.2)
    assert [request.path for request in sink.take(Get)] == [("cam", "log")]


def test_the_trace_has_the_window_and_the_ack_timeout():
    collector = CollectorConfig(("cam",), timings=Uniform(Timing(Tuning(ack_timeout_s=3.0, nstart=8))))
    sink = ScriptedContext(Caching(CachingConfig(ProxyConfig({"cam": ("cam",)}), collector=collector)))
    assert sink.events(Tuned) == [Tuned(window=8, ack_timeout_s=3.0)]
