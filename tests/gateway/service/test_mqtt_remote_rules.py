"""The rules for reading the user's broker. The test plays the MQTT client, the gateway and the store."""

import msgspec
import pytest

from edge.mqtt.messages import (
    REFUSED,
    Acknowledge,
    Connect,
    Connected,
    Disconnect,
    Disconnected,
    Ping,
    Pinged,
    Received,
    Subscribe,
    Subscribed,
)
from edge.mqtt.paho_binding import UNACKNOWLEDGED_BYTES_MAX
from edge.sink import BrokerState, Kept, Unreadable
from gateway.ingest.mqtt import deliveries as mqtt_deliveries
from gateway.ingest.mqtt.claim import POLL_S, SILENT_POLLS, SessionRecord
from gateway.ingest.mqtt.remote import RemoteIngest
from gateway.ingest.mqtt.subscriptions import Subscriptions
from gateway.messages import Decision, Judged, Offered, Unidentified
from gateway.observations.formats.source import Source
from gateway.observations.validation import UNNUMBERED_MIN, Limits
from tests.gateway.scripted_tier import ScriptedTier
from tests.scripted import ScriptedContext

LIMITS = Limits.for_payloads(1000)


class Reader(ScriptedContext):
    def __init__(self, tier=None, name="a", sources=()):
        self.tier = tier or ScriptedTier()
        node = RemoteIngest("hub", "id", self.tier.connect, sources, print, LIMITS)
        super().__init__(node, f"{name}/mqtt", seed=name)

    def connect(self):
        self.tier.run()
        (login,) = self.take(Connect)
        assert not login.clean_start
        self.tell(Connected("hub", session_present=True, receive_maximum=20))
        assert self.tier.calls, "new subscriptions are recorded at once"
        self.tier.run()
        return self

    def receive(self, *messages):
        self.tell(*messages)
        self.tier.run()
        return self.take(Offered | Unreadable)

    def keep(self, *offers):
        """Returns the tokens that are then acknowledged."""
        self.tell(*(Judged(offer.token, (Decision("", "kept"),)) for offer in offers))
        return [message.token for message in self.take(Acknowledge)]

    def poll(self):
        self.wait(POLL_S)
        self.tier.run()

    def stamped(self):
        self.poll()
        return list(
            msgspec.msgpack.decode(self.tier.do(b"GET", b"mqtt:session:id"), type=SessionRecord).stamps
        )


def message(
    token, payload=b"7", *, topic="birdhouse/cam/level", qos=1, duplicate=False, retain=False, **fields
):
    return Received("hub", token, topic, payload, qos, retain, duplicate, **fields)


def keys(offers):
    return [offer.observations[0].key() for offer in offers]


@pytest.mark.parametrize("qos", [0, 1])
def test_a_message_is_acknowledged_only_after_storing(qos):
    reader = Reader().connect()
    offers = reader.receive(message(1, qos=qos))
    assert (reader.keep(), reader.keep(*offers)) == ([], [1])


def test_messages_are_acknowledged_in_the_order_of_arrival():
    reader = Reader().connect()
    first, second, _ = reader.receive(*map(message, (1, 2, 3)))
    assert (reader.keep(second), reader.keep(first)) == ([], [1, 2])


def test_a_message_is_stored_only_after_its_stamp():
    reader = Reader().connect()
    reader.tell(message(1), message(2))
    reader.wait(POLL_S)
    for _ in range(2):
        assert (reader.take(Offered), len(reader.tier.calls)) == ([], 1)
        reader.tier.step()
        assert len(reader.take(Offered)) == 1


def test_a_stamp_stays_until_a_ping_behind_its_acknowledgement_is_answered():
    reader = Reader().connect()
    reader.keep(*reader.receive(*map(message, (1, 2, 3, 4)))[:3])
    for stamped in ([1, 2, 3, 4], [2, 3, 4]):
        assert (reader.stamped(), len(reader.take(Ping))) == (stamped, 1)
        reader.tell(Pinged("hub"))
    assert (reader.stamped(), reader.take(Ping)) == ([4], [])


def test_a_bounded_record_delays_messages_until_the_broker_has_seen_acknowledgements(monkeypatch):
    monkeypatch.setattr(mqtt_deliveries, "_READINGS_MAX", 2)
    reader = Reader().connect()
    assert reader.keep(*reader.receive(*map(message, range(1, 6)))) == [1, 2]
    assert reader.keep(*reader.receive()) == [3, 4]
    assert (reader.receive(), reader.stamped()) == ([], [1, 2, 3, 4])
    assert len(reader.receive(Pinged("hub"))) == 1
    assert reader.stamped() == [2, 3, 4, 5]


def test_a_backlog_that_pauses_the_client_does_not_wait_for_a_ping(monkeypatch):
    monkeypatch.setattr(mqtt_deliveries, "_READINGS_MAX", 1)
    reader = Reader().connect()
    for token in (1, 2):
        reader.keep(*reader.receive(message(token)))
    assert reader.receive(message(3)) == []
    assert len(reader.receive(message(4, bytes(UNACKNOWLEDGED_BYTES_MAX)))) == 1
    assert reader.stamped() == [2, 3]


@pytest.mark.parametrize(
    ("duplicate", "payload", "same"), [(True, b"7", True), (False, b"7", False), (True, b"8", False)]
)
@pytest.mark.parametrize("delay_s", [0, 5])
def test_only_a_redelivery_gets_the_keys_of_an_earlier_connection(duplicate, payload, same, delay_s):
    crashed = Reader().connect()
    first = keys(crashed.receive(message(1), message(2)))
    assert Reader(crashed.tier).connect().stamped() == [1, 2]
    reader = Reader(crashed.tier).connect()
    reader.now += delay_s
    for packet_id, key in enumerate(first, 1):
        offers = reader.receive(message(0x10000 + packet_id, payload, duplicate=duplicate))
        assert (keys(offers) == [key]) == same


def test_stamps_survive_a_gateway_that_crashes_right_after_its_claim():
    crashed = Reader().connect()
    crashed.receive(message(1))
    Reader(crashed.tier).tier.run()
    assert Reader(crashed.tier).connect().stamped() == [1]


def test_new_messages_of_three_connections_get_different_keys_at_the_same_time():
    tier = ScriptedTier()
    offers = [Reader(tier).connect().receive(message(1))[0] for _ in range(3)]
    assert len(set(keys(offers))) == 3


def test_the_first_new_message_ends_the_inherited_stamps():
    crashed = Reader().connect()
    crashed.receive(message(1))
    reader = Reader(crashed.tier).connect()
    reader.receive(message(2))
    assert reader.stamped() == [2]


def test_a_closed_connection_acknowledges_nothing_and_gives_the_session_up():
    reader = Reader().connect()
    offers = reader.receive(message(1))
    assert reader.receive(Disconnected("hub", "closed"), message(2)) == []
    assert (reader.keep(*offers), Reader(reader.tier, "b").connect().stamped()) == ([], [1])


def test_a_gateway_that_gave_the_session_up_pauses_and_first_stores_what_is_left(monkeypatch):
    monkeypatch.setattr("gateway.ingest.mqtt.remote._LEFT_OVER_BYTES_MAX", 1)
    reader = Reader().connect()
    for polls, messages in ((1, []), (10, [message(1)])):
        offers = reader.receive(*messages, Disconnected("hub", "closed"))
        for _ in range(polls):
            reader.poll()
        assert reader.take(Connect) == []
        reader.keep(*offers)
        reader.poll()
        reader.connect()


@pytest.mark.parametrize("failure", [None, "ERR"])
def test_a_failed_renewal_disconnects_stores_nothing_and_is_tried_again(failure):
    reader = Reader().connect()
    reader.tell(message(1))
    reader.tier.fail(failure)
    assert (reader.receive(), reader.take(Disconnect)) == ([], [Disconnect("hub", abort=True)])
    reader.poll()
    reader.poll()
    reader.connect()


@pytest.mark.parametrize(("last_code", "granted"), [(1, True), (REFUSED, False)])
def test_a_connection_is_given_up_only_when_all_subscriptions_are_refused(last_code, granted):
    reader = Reader(sources=[Source("barn/{device}/{kind}")]).connect()
    *others, last = reader.take(Subscribe)
    assert others
    reader.receive(*(Subscribed("hub", request.filter, REFUSED) for request in others))
    assert reader.take(Disconnect) == []
    reader.receive(Subscribed("hub", last.filter, last_code))
    assert bool(reader.take(Disconnect)) != granted
    assert (reader.take(BrokerState)[-1] == BrokerState(True, "")) == granted


def test_the_pause_between_failed_connections_is_bounded(monkeypatch):
    monkeypatch.setattr("gateway.ingest.mqtt.remote._PAUSE_POLLS_MAX", 3)
    reader = Reader()
    for _ in range(5):
        reader.connect().receive(Disconnected("hub", "closed"))
        for _ in range(3):
            reader.poll()
    assert reader.take(Connect)


def test_only_one_of_two_simultaneous_claims_succeeds():
    tier = ScriptedTier()
    readers = Reader(tier, "a"), Reader(tier, "b")
    tier.run()
    assert [len(reader.take(Connect)) for reader in readers] == [1, 0]


@pytest.mark.parametrize("failure", [None, "ERR"])
def test_an_unread_record_is_not_claimed(failure):
    reader = Reader()
    reader.tier.fail(failure)
    assert not reader.tier.calls


def test_only_a_silent_holder_is_replaced_and_it_then_stores_nothing():
    holder = Reader().connect()
    other = Reader(holder.tier, "b")
    for _ in range(2 * SILENT_POLLS):
        holder.poll()
        other.poll()
    for _ in range(SILENT_POLLS):
        assert other.take(Connect) == []
        other.poll()
    other.connect()
    assert (holder.receive(message(1)), len(holder.take(Disconnect))) == ([], 1)


@pytest.mark.parametrize("payload", [b"{broken", b"\xff\xd8".ljust(1001), bytes(100_000)], ids=len)
@pytest.mark.parametrize("omitted_bytes", [0, 1])
def test_a_bad_message_is_kept_whole_or_else_refused(payload, omitted_bytes):
    reader = Reader().connect()
    (letter,) = reader.receive(message(1, payload, omitted_bytes=omitted_bytes))
    assert reader.keep() == []
    reader.tell(Kept(letter.id))
    (reply,) = reader.take(Acknowledge)
    assert (letter.sample, reply.reason_code) == ((b"", REFUSED) if omitted_bytes else (payload, 0))


@pytest.mark.parametrize(("excess_bytes", "kept_as"), [(0, Offered), (1, Unreadable)])
def test_a_message_is_read_up_to_exactly_the_size_limit(excess_bytes, kept_as):
    document = b'{"device": "cam", "kind": "level", "sequence": 1, "payload": 7}'
    padded = document.ljust(LIMITS.message_bytes_max + excess_bytes)
    assert list(map(type, Reader().connect().receive(message(1, padded)))) == [kept_as]


def test_a_retained_message_is_stored_only_if_it_has_a_time():
    reader = Reader().connect()
    document = b'{"device": "cam", "kind": "level", "sequence": 1, "payload": 7%b}'
    assert reader.receive(message(1, retain=True), message(2, document % b"", retain=True)) == []
    assert len(reader.receive(message(3, document % b', "t_event": 1', retain=True))) == 1


def test_a_refused_reading_is_offered_again():
    reader = Reader().connect()
    (offer,) = reader.receive(message(1))
    reader.tell(Judged(offer.token, (Decision("", "busy"),)))
    reader.poll()
    assert (reader.keep(), reader.keep(*reader.take(Offered))) == ([], [1])


def test_only_a_reading_without_a_number_gets_that_of_the_term():
    document = b'{"device": "cam", "kind": "level", "sequence": 5, "payload": 7, "t_event": 1}'
    offers = Reader().connect().receive(message(1), message(2, document), message(3, b"\xff\xd8".ljust(1000)))
    bare, numbered, picture = (offer.observations[0] for offer in offers)
    assert (bare.id.sequence, numbered.id.sequence, type(picture)) == (UNNUMBERED_MIN + 1, 5, Unidentified)


@pytest.mark.parametrize(
    ("fields", "outdated", "kept_as"),
    [
        ({"topic": "other"}, True, [Unreadable]),
        ({"topic": "other"}, False, []),
        ({"topic": "other", "retain": True}, True, []),
        ({"topic": "other", "payload": b""}, True, []),
        ({}, True, [Offered]),
    ],
)
def test_a_message_that_was_queued_for_a_removed_source_is_kept(monkeypatch, fields, outdated, kept_as):
    monkeypatch.setattr(Subscriptions, "is_outdated", lambda self, message: outdated)
    assert list(map(type, Reader().connect().receive(message(1, **fields)))) == kept_as
