"""Malformed publishes and broker packets are reported and do not affect other traffic.

Scapy builds and mutates the packets. They use MQTT 3.1.1, which scapy supports, with a real mosquitto.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from functools import partial
from itertools import count
from pathlib import Path
from random import Random
from typing import Any

import pytest

from edge.events import Stored
from edge.mqtt.messages import Connected, Disconnected, Subscribed
from edge.mqtt.model_broker import BrokerConfig
from edge.mqtt.mosquitto import MESSAGE_BYTES_MAX
from edge.mqtt.packets import MQTT_3_1_1
from edge.mqtt.paho_binding import PACKET_BYTES_MAX
from edge.observation import Observation, ObservationId, Observed
from edge.star.config import PublishConfig, StarConfig, SubscribeConfig
from edge.star.node import Star
from tests.edge.busy_sink import BusySink, GotUnreadable
from tests.edge.mqtt.loopback import PATIENCE_S, PATIENT, Broker, Loopback, needs_mosquitto, until
from tests.edge.mqtt.mock_broker import HUB, MockBroker
from tests.ports import free_port
from underlay.node import Node
from underlay.tracing.trace import Malformed

SEEN = Observation(ObservationId("eve", 1), "motion", 0.0, 0.0, b"seen")
DATA = SEEN.encode()


def node(subscribes: bool) -> Callable[[], Node]:
    subscribe = SubscribeConfig(deliver_to="sink") if subscribes else None
    publish = None if subscribes else PublishConfig()
    return partial(Star, StarConfig(("hub",), publish, subscribe, PATIENT))


@asynccontextmanager
async def star(port: int, version: int) -> AsyncIterator[Loopback]:
    """A subscriber and a camera that will reach the broker; no exception may have reached the event loop."""
    complaints: list[dict[str, Any]] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: complaints.append(context))
    world = Loopback({"hub": HUB}, port, version)
    try:
        await world.add("sink", {"star": node(subscribes=True), "sink": BusySink})
        await world.add("cam", {"star": node(subscribes=False)})
        yield world
    finally:
        await world.close()
    assert complaints == []


class ValidPublisher:
    """Publishes the camera's valid observations. Each must be stored despite the malformed traffic."""

    def __init__(self, world: Loopback) -> None:
        self._world = world
        self._numbers = count()

    async def goes_through(self) -> None:
        id_ = ObservationId("cam", next(self._numbers))
        observation = Observation(id_, "motion", 0.0, 0.0, b"well")
        self._world.tell("cam/star", "cam/sensors", Observed(observation))
        await until(lambda: str(id_) in stored(self._world))


def stored(world: Loopback) -> list[str]:
    return [event.id for event in world.events_of(Stored)]


def hello(client_id: bytes = b"eve") -> bytes:
    from scapy.contrib.mqtt import MQTT, MQTTConnect

    greeting = MQTTConnect(protoname=b"MQTT", protolevel=4, cleansess=1, klive=60, clientId=client_id)
    return bytes(MQTT(type=1) / greeting)


def publish(topic: bytes, payload: bytes, qos: int = 1, msgid: int = 1) -> bytes:
    from scapy.contrib.mqtt import MQTT, MQTTPublish, MQTTPubrel

    packet = bytes(MQTT(type=3, QOS=qos) / MQTTPublish(topic=topic, msgid=msgid, value=payload))
    release = bytes(MQTT(type=6, QOS=1) / MQTTPubrel(msgid=msgid)) if qos == 2 else b""
    return packet + release


async def say(port: int, *packets: bytes) -> None:
    """On a connection of its own, until the broker has answered or hung up."""
    reader, writer = await asyncio.open_connection(HUB, port)
    try:
        for packet in packets:
            writer.write(packet)
        await writer.drain()
        writer.write_eof()
        async with asyncio.timeout(PATIENCE_S):
            while await reader.read(65_536):
                pass
    except OSError:
        pass  # it hung up on us
    finally:
        writer.close()


NESTED = b"\x96" + DATA[1:] + b"\x91" * 100_000 + b"\xc0"
UNTRUE: dict[str, tuple[bytes, bytes]] = {
    "a text": (b"birdhouse/eve/motion", b"21.5"),
    "nothing": (b"birdhouse/eve/motion", b""),
    "zeros": (b"birdhouse/eve/motion", bytes(70_000)),
    "as large as the broker takes": (b"birdhouse/eve/motion", bytes(MESSAGE_BYTES_MAX)),
    "nested deeper than any decoder goes": (b"birdhouse/eve/motion", NESTED),
    "another device's topic": (b"birdhouse/cam/motion", DATA),
    "another kind's topic": (b"birdhouse/eve/humidity", DATA),
    "the topic in other letters": (b"birdhouse/Eve/motion", DATA),
    "a device without a name": (b"birdhouse//motion", DATA),
    "a device's name of 60,000 bytes": (b"birdhouse/" + b"e" * 60_000 + b"/motion", DATA),
    "a name that is no UTF-8": (b"birdhouse/eve/motion", DATA.replace(b"eve", b"\xff\xfe\xfd")),
    "numbers that are texts": (b"birdhouse/eve/motion", DATA.replace(b"\x01", b"\xa0")),
    "a payload that is a number": (b"birdhouse/eve/motion", DATA[:-6] + b"\x07"),
    "an array that says it has four thousand million": (b"birdhouse/eve/motion", b"\xdd\xff\xff\xff\xff"),
    "a name that says it is as long": (b"birdhouse/eve/motion", b"\x95\x92\xdb\xff\xff\xff\xff"),
}


@needs_mosquitto
@pytest.mark.parametrize("qos", [0, 1, 2])
def test_invalid_or_mislabelled_payloads_become_dead_letters(tmp_path: Path, qos: int) -> None:
    """So do truncated ones. Each is acknowledged, so that later messages arrive."""
    cut = {f"the first {n} bytes": (b"birdhouse/eve/motion", DATA[:n]) for n in range(1, len(DATA))}

    async def scenario() -> tuple[list[GotUnreadable], int, list[str]]:
        port = free_port()
        broker = Broker(tmp_path, HUB, port, BrokerConfig(max_in_flight=5))
        await broker.start()
        try:
            async with star(port, MQTT_3_1_1) as world:
                await until(lambda: any(isinstance(m, Subscribed) for m in world.local.get("sink", ())))
                sensible = ValidPublisher(world)
                messages = [*UNTRUE.values(), *cut.values()]
                for n, (topic, payload) in enumerate(messages):
                    await say(port, hello(), publish(topic, payload, qos, n + 1))
                await until(lambda: len(world.events_of(GotUnreadable)) == len(messages))
                await sensible.goes_through()
                await say(port, hello(), publish(b"birdhouse/eve/motion", DATA, qos))
                await until(lambda: "eve:1" in stored(world))
                return world.events_of(GotUnreadable), len(world.events_of(Malformed)), stored(world)
        finally:
            broker.kill()

    buried, malformed, kept = asyncio.run(scenario())
    assert kept == ["cam:0", "eve:1"]
    assert len(buried) == malformed == len(UNTRUE) + len(cut)
    for (what, (topic, payload)), letter in zip(UNTRUE.items(), buried, strict=False):
        assert letter.door == "star", what
        assert letter.reason, what
        assert letter.sender == topic.decode(), what
        assert bytes.fromhex(letter.sample) == payload, what


@needs_mosquitto
def test_mutated_packets_are_dropped_or_become_dead_letters(tmp_path: Path) -> None:
    """Each byte of a session is inverted in turn, and lengths are falsified."""
    session = hello() + publish(b"birdhouse/eve/motion", DATA)
    bent = [session[:n] + bytes([session[n] ^ 0xFF]) + session[n + 1 :] for n in range(len(session))]
    begun = hello()
    bent += [
        begun + b"\x32" + length for length in (b"\xff\xff\xff\x7f", b"\xff\xff\xff\xff", b"\x00", b"\x80")
    ]
    bent += [begun + bytes([kind << 4 | flags, 2, 0, 1]) for kind in range(16) for flags in (0, 2, 15)]

    async def scenario() -> list[str]:
        port = free_port()
        broker = Broker(tmp_path, HUB, port, BrokerConfig())
        await broker.start()
        try:
            async with star(port, MQTT_3_1_1) as world:
                await until(lambda: any(isinstance(m, Subscribed) for m in world.local.get("sink", ())))
                sensible = ValidPublisher(world)
                for n, data in enumerate(bent):
                    await say(port, data)
                    if n % 16 == 0:
                        await sensible.goes_through()
                await sensible.goes_through()
                assert not [m for m in world.local["sink"] if isinstance(m, Disconnected)]
                return stored(world)
        finally:
            broker.kill()

    kept = asyncio.run(scenario())
    assert {id_.partition(":")[0] for id_ in kept} <= {"cam", "eve"}  # its own, with another number perhaps


@asynccontextmanager
async def with_mock_broker(
    version: int, replies: Sequence[bytes]
) -> AsyncIterator[tuple[MockBroker, Loopback]]:
    """A mock broker, and a star that connects to it."""
    mock = MockBroker(version, replies)
    port = free_port()
    server = await asyncio.start_server(mock.serve, HUB, port)
    try:
        async with star(port, version) as world:
            yield mock, world
    finally:
        server.close()
        # A client that has hung up may still be on its way to `serve`, and a task that is cancelled before it
        # began closes nothing.
        this = asyncio.current_task()
        await until(lambda: asyncio.all_tasks() == {this})


def invalid_packets(version: int) -> list[bytes]:
    """Data that must end a connection."""
    properties = b"\x00" if version == 5 else b""
    topic = b"\x00\x14birdhouse/eve/motion"
    sound = b"\x00\x01" + properties + DATA
    cases = [
        b"\xff\xff\xff\xff\xff",
        b"\x32\xff\xff\xff\x7f" + bytes(1000),  # 256 MB are announced
        b"\x32\x00",
        b"\x32\x01\x00",
        b"\x32\x02\xff\xff",
        bytes([0x32, 2 + 3 + 2 + len(properties)]) + b"\x00\x03\xff\xfe\xfd\x00\x01" + properties,
        bytes([0x36, len(topic + sound)]) + topic + sound,  # a QoS of 3
        b"\x90\x00",
        b"\x90\x02\x00\x01",
        b"\x40\x00",
        b"\x20\x00",
        b"\xb0\x01\x00",
        b"\x10\x00",
        b"\x00\x00",
    ]
    if version == 5:
        cases += [
            b"\xe0\x05\x00\x7f\x01\x02\x03",
            bytes([0x32, len(topic) + 4]) + topic + b"\x00\x01\x7f\x01",
            bytes([0x32, len(topic) + 5]) + topic + b"\x00\x01\x02\xfe\x00",
            b"\x90\x06\x00\x01\x05\x1f\x00\xff",
        ]
    return cases


@pytest.mark.parametrize("version", [4, 5])
def test_invalid_data_from_the_broker_counts_as_a_lost_connection(version: int) -> None:
    """The client reads at most one packet's worth and reconnects. Its node keeps running."""
    cases = invalid_packets(version)

    async def scenario() -> None:
        async with with_mock_broker(version, cases) as (mock, world):
            for _ in range(2 * len(cases)):
                replies = mock.said
                mock.hang_up()  # where the client had no reason to
                await until(lambda seen=replies: mock.said > seen)  # type: ignore[misc]
            assert any(isinstance(m, Connected) for m in world.local["sink"])

    asyncio.run(scenario())


def test_an_oversized_packet_is_rejected_at_its_header() -> None:
    """The client hangs up by itself, and the trace says why."""

    async def scenario() -> list[Malformed]:
        async with with_mock_broker(5, [b"\x32\xff\xff\xff\x7f" + bytes(1000)]) as (_, world):
            await until(lambda: len(world.events_of(Malformed)) > 3)
            return world.events_of(Malformed)

    assert {(event.sender, event.reason) for event in asyncio.run(scenario())} == {
        ("hub", "ValueError: a packet of 268435455 bytes exceeds 4264304 bytes")
    }
    assert PACKET_BYTES_MAX > MESSAGE_BYTES_MAX


@pytest.mark.sweep(4)
@pytest.mark.parametrize("version", [4, 5])
def test_no_bytes_from_a_broker_harm_the_client(version: int, seed: int) -> None:
    rng = Random(seed)
    topic = b"\x00\x14birdhouse/eve/motion\x00\x01" + (b"\x00" if version == 5 else b"")
    sound = [
        bytes([0x32, len(topic) + len(DATA)]) + topic + DATA,
        b"\x90\x04\x00\x01\x00\x01" if version == 5 else b"\x90\x03\x00\x01\x01",
        b"\x40\x02\x00\x01",
    ]

    def spoilt() -> bytes:
        data = bytearray(rng.choice(sound))
        for _ in range(rng.randrange(1, 4)):
            data[rng.randrange(len(data))] = rng.randrange(256)
        return bytes(data[: rng.randrange(len(data) + 1)]) + rng.randbytes(rng.choice([0, 0, 5]))

    async def scenario() -> None:
        async with with_mock_broker(version, [spoilt() for _ in range(60)]) as (mock, _):
            for _ in range(60):
                replies = mock.said
                mock.hang_up()
                await until(lambda seen=replies: mock.said > seen)  # type: ignore[misc]

    asyncio.run(scenario())
