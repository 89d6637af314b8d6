"""The real client's keepalive, against a mock broker that never answers a ping and never hangs up."""

import asyncio
from contextlib import asynccontextmanager
from functools import partial

import msgspec

from edge.mqtt.messages import CLIENT, Connect, Disconnected, Received
from edge.mqtt.packets import MQTT_3_1_1
from edge.star.config import StarConfig, SubscribeConfig
from edge.star.node import Star
from tests.edge.mqtt.loopback import PATIENT, Loopback, until
from tests.edge.mqtt.mock_broker import HUB, MockBroker
from underlay.node import Node


@asynccontextmanager
async def subscriber(messages):
    """It has room for one message and acknowledges none. The broker sends `messages` with its CONNACK."""
    packets = b"".join(b"\x32\x05\x00\x01a" + (n + 1).to_bytes(2) for n in range(messages))
    session = msgspec.structs.replace(PATIENT, keepalive_s=1, receive_maximum=1)
    config = StarConfig(("hub",), subscribe=SubscribeConfig(deliver_to="sink"), session=session)
    async with await asyncio.start_server(MockBroker(MQTT_3_1_1, [packets]).serve, HUB, 0) as server:
        world = Loopback({"hub": HUB}, server.sockets[0].getsockname()[1], MQTT_3_1_1)
        await world.add("sink", {"star": partial(Star, config), "sink": Node})
        yield world
        await world.close()
    await until(lambda: len(asyncio.all_tasks()) == 1)


def test_a_silent_broker_is_given_up():
    async def scenario():
        async with subscriber(messages=0) as world:
            await until(lambda: Disconnected("hub", "keepalive") in world.local["sink"])

    asyncio.run(scenario())


def test_the_first_ping_comes_early_by_its_lead():
    """Without the lead it would come after an hour."""

    async def scenario():
        async with subscriber(messages=0) as world:
            await world.add("cam", {"star": Node})
            connect = Connect("hub", "cam", False, 3600, 0, PATIENT.connect_timeout_s, ping_lead_s=3599.9)
            pinged = []
            world._devices["cam"].sent = lambda name, *_, **__: pinged.append(name)
            world._devices["cam"].contexts["star"].send(CLIENT, connect)
            await until(lambda: "PingreqPacket" in pinged)

    asyncio.run(scenario())


def test_a_client_that_has_stopped_reading_keeps_pinging_and_stays_connected():
    async def scenario():
        async with subscriber(messages=5) as world:
            await until(lambda: world.sent.get("PingreqPacket", 0) >= 3)
            kinds = [type(message) for message in world.local["sink"]]
            assert (kinds.count(Received), kinds.count(Disconnected)) == (2, 0)

    asyncio.run(scenario())
