"""The rules of the MQTT port. The test plays the client, mosquitto and the gateway.

mosquitto acknowledges whatever reaches it, so a message counts as acknowledged once it is forwarded.
"""

import asyncio
import json
from unittest.mock import AsyncMock, Mock

import pytest

from edge.mqtt.bridge_replay import PAUSE_S
from edge.mqtt.client_packets import packet, string
from edge.sink import Unreadable
from gateway.ingest.mqtt import relay as mqtt_relay
from gateway.ingest.mqtt.budgets import NodeClient, SlowReaders
from gateway.ingest.mqtt.listener import Listener, ListenerBinding
from gateway.ingest.mqtt.local import Decided, LocalIngest
from gateway.ingest.mqtt.relay import Shared
from gateway.ingest.mqtt.subscribers import Subscribers
from gateway.ingest.mqtt.topics import DeviceTopics
from gateway.messages import Decision, Judged, Offered
from gateway.observations.validation import Limits
from tests.edge.mqtt.streams import PING, PUBACK, PUBREL, Peer, connect, in_loop, publish, settle, wait
from tests.gateway.scripted_tier import ScriptedTier
from tests.scripted import ScriptedContext
from underlay.hosting.uploads import Uploads
from underlay.security.access import Access
from underlay.security.credentials import Credentials, Role, hash_token

DUP, RETAIN = 0x08, 0x01
NEW_SESSION, RESUMED, REFUSED = b"\x20\2\0\0", b"\x20\2\1\0", b"\x20\2\0\2"
BRIDGE, GREETING = 0x84, packet(0xA2, b"\0\5" + string(b"#"))
"""A bridge's protocol version, and its UNSUBSCRIBE with the packet identifier 5."""
LIMITS = Limits.for_payloads(2000)


class Port:
    """A listener without sockets, and its node. Each role's token is its name, and so is that of `cam`."""

    def __init__(self, folder):
        self.tier = ScriptedTier()
        self.node = ScriptedContext(LocalIngest(self.tier.connect, (), LIMITS))
        self.stored = {}
        self.connections = []
        access = Access(Credentials({role: role.value for role in Role}), identity=None)
        self.devices = access.credentials.devices
        self.devices.update({hash_token(b"cam"): "cam"})
        self._binding = ListenerBinding(Listener("127.0.0.1", 0, access), print)
        self._binding._shared = Shared(
            NodeClient(self), Uploads(folder), SlowReaders(), LIMITS, print, DeviceTopics(()), Subscribers()
        )

    def deliver(self, name, message):
        self.node.now += 1
        self.node.tell(message)

    async def dial(self, first_bytes, *, exposed=False):
        client, broker = Peer(), Peer()
        self._binding._broker = Mock(connect=AsyncMock(return_value=(broker.reader, broker)))
        self.connections.append(
            asyncio.create_task(
                self._binding._admit(Mock(ip="127.0.0.1", is_exposed=exposed), client.reader, client)
            )
        )
        await client.send(first_bytes)
        return client, broker

    async def session(self, connack=NEW_SESSION, *, password=b"ingest", **login):
        client, broker = await self.dial(connect(password=password, **login))
        await broker.send(connack)
        assert client.take() == connack
        broker.take()
        return client, broker

    async def judge(self, outcome="kept", offers=None):
        """Answer these offers, or all, as the gateway."""
        self.tier.run()
        for offer in offers or self.node.take(Offered):
            if outcome == "kept":
                self.stored |= {observation.key(): observation for observation in offer.observations}
            self.node.tell(Judged(offer.token, (Decision("", outcome),) * len(offer.observations)))
        self.tier.run()
        for decided in self.node.take(Decided):
            self._binding.send("mqtt", decided)
        await settle()


@pytest.fixture
def port(tmp_path):
    return Port(tmp_path)


# -- acknowledgements


@pytest.mark.parametrize("qos", [0, 1, 2], ids="QoS {}".format)
@pytest.mark.parametrize("version", [4, 5])
@pytest.mark.parametrize("flags", [0, DUP, RETAIN])
@in_loop
async def test_a_message_is_acknowledged_only_after_storing(port, qos, version, flags):
    client, broker = await port.session(version=version)
    message = publish(qos, flags=flags, version=version)
    await client.send(message)
    await port.judge("busy")
    assert (broker.take(), client.take()) == (b"", b"")
    port.node.wait(1.0)
    await port.judge()
    assert (broker.take(), len(port.stored)) == (message, 1)


@pytest.mark.parametrize(
    "size_bytes", [489, 490, 2000], ids=["the largest tiny packet", "an upload", "the limit"]
)
@in_loop
async def test_a_picture_is_acknowledged_only_when_it_is_whole_and_stored(port, size_bytes):
    client, broker = await port.session()
    message = publish(1, b"\xff\xd8".ljust(size_bytes))
    await client.send(message[:-1])
    assert port.node.sent == []
    await client.send(message[-1:] + PING)
    assert broker.take() == PING
    await port.judge()
    await broker.send(PUBACK)
    assert (broker.take(), client.take()) == (message, PUBACK)


@in_loop
async def test_only_a_ping_overtakes_a_message_that_is_not_stored(port):
    client, broker = await port.session()
    packets = publish(2) + PUBREL + publish(1, packet_id=2)
    await client.send(packets + PING)
    first, second = port.node.take(Offered)
    await port.judge(offers=[second])
    assert broker.take() == PING
    await port.judge(offers=[first])
    assert broker.take() == packets


@in_loop
async def test_a_message_waits_for_the_last_of_its_readings(port):
    client, broker = await port.session()
    documents = [{"device": "cam", "kind": "level", "sequence": n, "payload": 7} for n in (1, 2)]
    await client.send(publish(1, json.dumps(documents).encode()))
    (offer,) = port.node.take(Offered)
    port.node.tell(Judged(offer.token, (Decision("", "kept"), Decision("", "busy", retry_after_s=1.0))))
    await port.judge()
    assert broker.take() == b""
    port.node.wait(1.0)
    await port.judge()
    assert broker.take()
    assert tuple(port.stored.values()) == offer.observations[1:]


@pytest.mark.parametrize(
    ("topic", "size_bytes", "reason"),
    [(b"birdhouse/cam/level", 2001, b"\x95"), (b"birdhouse/cam/level", 200_000, b"\x95"), (b"#", 2, b"\x81")],
    ids=["large payload", "large packet", "malformed"],
)
@in_loop
async def test_a_refused_message_and_those_behind_it_are_not_acknowledged(port, topic, size_bytes, reason):
    client, broker = await port.session(version=5)
    good = publish(1, version=5)
    await client.send(good + publish(1, b"\xff\xd8".ljust(size_bytes), topic=topic, version=5) + good)
    await port.judge()
    assert (broker.take(), broker.saw_end) == (good, True)
    await broker.leave()
    assert client.take() == b"\xe0\2" + reason + b"\0"


@in_loop
async def test_a_message_behind_a_refused_connect_is_not_stored(port):
    client, broker = await port.session(REFUSED)
    await client.send(publish(0))
    assert (port.node.sent, broker.take()) == ([], b"")


@pytest.mark.parametrize(("qos", "copies"), [(0, 1), (1, 0), (2, 0)])
@in_loop
async def test_after_mosquitto_has_closed_only_what_is_never_resent_is_stored(port, qos, copies):
    client, broker = await port.session()
    await broker.leave()
    await client.send(publish(qos))
    await port.judge()
    assert (len(port.stored), broker.take(), client.closed) == (copies, b"", True)


@in_loop
async def test_a_client_is_not_read_while_too_much_of_it_waits_for_the_store(port, monkeypatch):
    monkeypatch.setattr(mqtt_relay, "_CLIENT_BYTES_MAX", 2000)
    client, _ = await port.session()
    await client.send(publish(0) * 5)
    for count in (2, 4, 5):
        await port.judge()
        assert len(port.stored) == count


@in_loop
async def test_a_broken_upload_is_neither_stored_nor_acknowledged(port):
    client, broker = await port.session()
    await client.send(publish(1, b"\xff\xd8".ljust(1000))[:-1])
    await client.leave()
    assert (port.node.sent, broker.take(), broker.saw_end) == ([], b"", True)


@in_loop
async def test_unreadable_input_that_is_too_large_to_keep_is_not_acknowledged(port):
    client, broker = await port.session()
    await client.send(publish(1, b"?" * 2001))
    await port.judge()
    assert [report.id for report in port.node.take(Unreadable)] == [""]  # only noted
    assert (port.node.sent, broker.take(), broker.saw_end) == ([], b"", True)


@in_loop
async def test_all_clients_share_a_bound_on_what_waits_for_the_store(tmp_path, monkeypatch):
    monkeypatch.setattr("gateway.ingest.mqtt.budgets._SMALL_MESSAGES_BYTES_MAX", 1)
    port = Port(tmp_path)
    for _ in range(2):
        client, _ = await port.session()
        await client.send(publish(0))
    for count in (1, 2):
        await port.judge()
        assert len(port.stored) == count


@in_loop
async def test_the_relay_pings_for_its_client_until_the_last_message_is_stored(port):
    client, broker = await port.session(keepalive_s=3)
    await client.send(publish(0) * 2)
    for offer in port.node.take(Offered):
        await wait(1)
        await port.judge(offers=[offer])
        assert broker.take() == PING + publish(0)
    await wait(1)
    assert broker.take() == b""


# -- telling a resend from a new reading


@pytest.mark.parametrize(
    ("qos", "second", "session", "copies"),
    [
        pytest.param(1, publish(1, flags=DUP), {}, 1, id="DUP marks a resend"),
        pytest.param(1, publish(1), {}, 2, id="QoS 1 without DUP is new"),
        pytest.param(2, publish(2), {}, 1, id="QoS 2 needs no DUP"),
        pytest.param(2, publish(2), {"connack": NEW_SESSION}, 2, id="a new session"),
        pytest.param(2, PUBREL + publish(2), {}, 2, id="after PUBREL"),
        pytest.param(2, b"\x62\3\0\1\0" + publish(2), {}, 2, id="after PUBREL with a reason code"),
        pytest.param(1, publish(1, b"8", flags=DUP), {}, 2, id="another payload"),
        pytest.param(1, publish(1, flags=DUP, packet_id=2), {}, 2, id="another packet identifier"),
        pytest.param(1, publish(1, flags=DUP), {"client_id": b"other"}, 2, id="another client"),
        pytest.param(1, publish(1, flags=DUP), {"password": b"admin"}, 2, id="another role"),
    ],
)
@pytest.mark.parametrize("ending", ["client", "DISCONNECT", "mosquitto"])
@in_loop
async def test_only_the_resend_of_an_open_exchange_is_stored_once(port, qos, second, session, copies, ending):
    client, broker = await port.session()
    await client.send(publish(qos))
    if ending == "DISCONNECT":
        await client.send(b"\xe0\0")
    else:
        await (client if ending == "client" else broker).leave()
    await port.judge()
    client, _ = await port.session(**{"connack": RESUMED} | session)
    await client.send(second)
    await port.judge()
    assert len(port.stored) == copies


@pytest.mark.parametrize(("qos", "copies"), [(0, 2), (1, 2), (2, 1)])
@in_loop
async def test_puback_ends_an_exchange_and_pubrec_does_not(port, qos, copies):
    client, _ = await port.session()
    for flags in (0, DUP):
        await client.send(publish(qos, flags=flags))
        await port.judge()
    assert len(port.stored) == copies


@in_loop
async def test_a_refused_connect_does_not_end_the_exchanges_of_its_session(port):
    for connack in (NEW_SESSION, REFUSED, RESUMED):
        client, _ = await port.session(connack)
        await client.send(publish(2))
        await port.judge()
        await client.leave()
    assert len(port.stored) == 1


@in_loop
async def test_clients_without_an_identifier_share_no_exchange(port):
    clients = [(await port.session(client_id=b""))[0] for _ in range(2)]
    for client in clients:
        await client.send(publish(2))
        await port.judge()
    assert len(port.stored) == 2


@pytest.mark.parametrize(
    ("version", "greeting", "pause_s", "first_flags", "copies"),
    [
        pytest.param(BRIDGE, GREETING, 1, RETAIN, 2, id="a replay"),
        pytest.param(4, GREETING, 0, RETAIN, 3, id="no bridge"),
        pytest.param(BRIDGE, b"\x40\2\0\5", 0, RETAIN, 3, id="no greeting"),
        pytest.param(BRIDGE, GREETING, PAUSE_S, RETAIN, 3, id="after a pause"),
        pytest.param(BRIDGE, GREETING, 0, 0, 3, id="the original was not retained"),
    ],
)
@in_loop
async def test_only_a_bridges_first_retained_message_after_its_greeting_is_a_replay(
    port, version, greeting, pause_s, first_flags, copies
):
    client, _ = await port.session(version=version)
    await client.send(greeting + publish(1, packet_id=4, flags=first_flags))
    await wait(10)  # Waiting for the store is no pause.
    await port.judge()
    await wait(pause_s)
    for packet_id in (6, 7):
        await client.send(publish(1, packet_id=packet_id, flags=RETAIN))
        await port.judge()
    assert len(port.stored) == copies


@pytest.mark.parametrize("failure", [None, "TRYAGAIN"])
@in_loop
async def test_a_replay_waits_until_its_original_is_stored_and_remembered(port, failure):
    client, broker = await port.session(version=BRIDGE)
    messages = publish(1, packet_id=4, flags=RETAIN) + publish(1, packet_id=6, flags=RETAIN)
    await client.send(GREETING + messages)
    (offer,) = port.node.take(Offered)
    port.node.tell(Judged(offer.token, (Decision("", "kept"),)))
    port.tier.fail(failure)
    await port.judge()
    assert broker.take() == GREETING
    port.node.wait(1)
    await port.judge()
    assert (broker.take(), port.stored) == (messages, {})


def test_the_store_client_gets_the_timers_and_lost_peers_that_make_it_retry():
    client = Mock()
    ctx = ScriptedContext(LocalIngest(lambda lanes: client, (), LIMITS))
    ctx.node.on_timer(ctx, "retry")
    ctx.node.on_peer_down(ctx, "store1/g1")
    client.on_timer.assert_called_once_with(ctx, "retry")
    client.on_peer_down.assert_called_once_with(ctx, "store1/g1")


# -- roles


@pytest.mark.parametrize("role", [b"ingest", b"read", b"admin"])
@in_loop
async def test_mosquitto_gets_the_tokens_role_and_a_client_id_of_that_role_but_no_token(port, role):
    _, broker = await port.dial(connect(password=role))
    assert broker.take() == packet(0x10, b"\0\4MQTT\4\x80\0\0" + string(role + b":cam") + string(role))


@pytest.mark.parametrize(
    ("limit", "has_reason"), [(b"", True), (b"\x27\0\0\1\0", True), (b"\x27\0\0\0\x20", False)]
)
@in_loop
async def test_mqtt_5_is_told_where_the_token_is_unless_its_packets_are_too_small(port, limit, has_reason):
    settings = b"\5\0\0\0" + bytes((len(limit),)) + limit
    client, _ = await port.dial(packet(0x10, b"\0\4MQTT" + settings + string(b"cam")))
    connack = client.take()
    assert b"tokens/ingest.token" in connack if has_reason else connack == b"\x20\3\0\x87\0"


@pytest.mark.parametrize(("password", "code"), [(b"", 5), (b"wrong", 4), (b"admi", 4), (b"admins", 4)])
@in_loop
async def test_a_missing_or_wrong_token_reaches_nothing(port, password, code):
    client, broker = await port.dial(connect(password=password) + publish(0))
    assert (client.take(), broker.take(), port.node.sent) == (bytes((0x20, 2, 0, code)), b"", [])
    assert port.connections[-1].result() is None


@pytest.mark.parametrize("data", [b"\x30" + connect()[1:], b"\x10\xff\xff\x7f"], ids=["PUBLISH", "2 MB"])
@in_loop
async def test_a_connection_must_begin_with_a_small_connect(port, data):
    await port.dial(data)
    assert port.connections[-1].result() is None


@pytest.mark.parametrize("qos", [0, 1, 2])
@pytest.mark.parametrize("version", [4, 5])
@in_loop
async def test_the_read_token_stores_nothing_and_only_mqtt_5_leaves_the_refusal_to_mosquitto(
    port, version, qos
):
    client, broker = await port.session(password=b"read", version=version)
    await client.send(publish(qos, version=version))
    assert port.node.sent == []
    assert (bool(broker.take()), broker.saw_end) == (version == 5, version == 4)


# -- devices' tokens


@pytest.mark.parametrize("password", [b"cam", b"ingest", b"read", b"admin"])
@in_loop
async def test_plain_text_beyond_loopback_admits_only_a_device(port, password):
    client, broker = await port.dial(connect(password=password), exposed=True)
    assert (bool(broker.take()), bool(client.take())) == (password == b"cam", password != b"cam")


@pytest.mark.parametrize("qos", [0, 1, 2], ids="QoS {}".format)
@pytest.mark.parametrize(
    ("topic", "payload"),
    [
        (b"birdhouse/other/level", b"7"),
        (b"birdhouse/other/level", b"{broken"),
        (b"birdhouse/other/command/snap", b"1"),
        (b"birdhouse/cam/level", b'[{"n": "level", "v": 1}, {"bn": "other/", "n": "level", "v": 7}]'),
    ],
)
@in_loop
async def test_another_devices_message_is_neither_kept_nor_acknowledged(port, qos, topic, payload):
    client, broker = await port.session(password=b"cam")
    await client.send(publish(qos, payload, topic=topic))
    await port.judge()
    reports = [(report.device, report.state, report.id) for report in port.node.take(Unreadable)]
    assert reports == ([] if b"/command/" in topic else [("cam", "refused", "")])
    assert (port.stored, port.node.sent) == ({}, [])
    assert (broker.take(), broker.saw_end) == ((b"", True) if qos else (PING, False))


@pytest.mark.parametrize(
    ("password", "qos", "unsubscribes", "is_dead_letter"),
    [
        pytest.param(b"read", 1, False, False, id="a reader gets it"),
        pytest.param(b"read", 1, True, True, id="the reader has unsubscribed"),
        pytest.param(b"ingest", 1, False, True, id="the subscriber may not read"),
        pytest.param(b"cam", 2, False, True, id="the subscriber may not read this topic"),
        pytest.param(b"ingest", 0, False, False, id="it is not acknowledged"),
    ],
)
@in_loop
async def test_a_message_that_reaches_nobody_is_acknowledged_only_as_a_dead_letter(
    port, password, qos, unsubscribes, is_dead_letter
):
    subscriber, _ = await port.session(password=password)
    await subscriber.send(packet(0x82, b"\0\1" + string(b"#") + b"\1"))
    if unsubscribes:
        await subscriber.send(packet(0xA2, b"\0\2" + string(b"#")))
    client, broker = await port.session(password=b"admin")
    await client.send(publish(qos, topic=b"garden/temperature"))
    await port.judge()
    assert (bool(port.node.take(Unreadable)), bool(broker.take())) == (is_dead_letter, not is_dead_letter)


@in_loop
async def test_a_device_cannot_join_a_shared_subscription(port):
    client, broker = await port.session(password=b"cam")
    await client.send(packet(0x82, b"\0\1" + string(b"$share/readers/#") + b"\1"))
    assert (broker.take(), broker.saw_end) == (b"", True)


@in_loop
async def test_nothing_is_read_after_a_revocation(port):
    client, broker = await port.session(password=b"cam")
    port.devices.update({})
    await client.send(publish(0))
    await port.judge()
    assert (port.stored, broker.closed) == ({}, True)
