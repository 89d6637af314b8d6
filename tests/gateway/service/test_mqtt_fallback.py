"""A user's broker that has only MQTT 3.1.1."""

import asyncio
import json
import socket
from contextlib import contextmanager
from unittest.mock import Mock

import pytest

from edge.mqtt.client_packets import SUBSCRIBE, Login, packet
from edge.mqtt.durable_broker import read_header
from edge.mqtt.messages import REFUSED, Acknowledge, Connect, Connected, Failed, Received
from edge.mqtt.remote import RemoteBinding
from gateway.ingest.mqtt.endpoint import RemoteBroker
from tests.edge.mqtt.streams import PUBACK, publish
from tests.gateway.service.mqtt_clients import stored
from tests.gateway.service.served import Served
from tests.waiting import PATIENCE_S, until

pytestmark = pytest.mark.integration

ACCEPTED, ACCEPTED_5 = b"\x20\2\0\0", b"\x20\3\0\0\0"


@pytest.mark.parametrize(
    ("answers", "versions"),
    [
        pytest.param([b"\x20\2\0\1", ACCEPTED], [5, 4], id="refused as 3.1.1 requires"),
        pytest.param([b"\x20\3\0\x84\0", ACCEPTED], [5, 4], id="MQTT 5 is turned off"),
        pytest.param([b"", ACCEPTED, b"", b"", ACCEPTED_5], [5, 4, 5, 4, 5], id="each attempt begins with 5"),
        pytest.param([b"\x20\3\0\x87\0", ACCEPTED_5], [5, 5], id="not for a wrong password"),
        pytest.param([ACCEPTED_5, b"", ACCEPTED_5], [5, 5, 5], id="not for a restart"),
    ],
)
def test_fallback(answers, versions):
    tried, acknowledgements = [], []

    async def serve(reader, writer):
        _, length = await read_header(reader)
        answer = answers[len(tried)]
        tried.append(Login.parse(await reader.readexactly(length)).version)
        writer.write(answer)
        if answer == ACCEPTED:
            writer.write(publish(1))
            acknowledgements.append(await reader.readexactly(len(PUBACK)))
        writer.close()

    async def run():
        async with await asyncio.start_server(serve, "127.0.0.1") as server, asyncio.timeout(PATIENCE_S):
            binding, events = RemoteBinding(RemoteBroker(*server.sockets[0].getsockname())), asyncio.Queue()
            await binding.start(Mock(deliver=lambda _, event: events.put_nowait(event)))
            while len(tried) < len(answers):
                binding.send("node", Connect("broker", "id", False, 60, 0, PATIENCE_S))
                while not isinstance(event := await events.get(), Failed):
                    if isinstance(event, Connected):
                        assert event.subscription_identifiers == (tried[-1] == 5)
                    elif isinstance(event, Received):
                        binding.send("node", Acknowledge("broker", event.token, REFUSED))
            await binding.close()

    asyncio.run(run())
    assert (tried, acknowledgements) == (versions, [PUBACK] * answers.count(ACCEPTED))


def read_packet(stream):
    """The type and the body of a short packet."""
    first_byte, length = stream.read(2)
    return first_byte >> 4, stream.read(length)


@contextmanager
def accepted_with_3_1_1(listening):
    """The Things Network cannot parse MQTT 5, and closes without an answer."""
    listening.settimeout(PATIENCE_S)
    for _ in range(2):
        with listening.accept()[0] as client, client.makefile("rb") as stream:
            client.settimeout(PATIENCE_S)
            _, login = read_packet(stream)
            if Login.parse(login).version == 4:
                assert login.endswith(b"app@ttn")
                client.sendall(ACCEPTED)
                yield client, stream
                return


def test_an_uplink_of_the_things_network_becomes_a_reading(tmp_path):
    uplink = {"received_at": "2024-05-01T10:00:00Z", "uplink_message": {"decoded_payload": {"level": 7}}}
    with (
        socket.create_server(("127.0.0.1", 0)) as listening,
        Served(
            tmp_path / "data", "--mqtt", f"mqtt://app@ttn@127.0.0.1:{listening.getsockname()[1]}"
        ) as service,
        accepted_with_3_1_1(listening) as (client, stream),
    ):
        granted = False
        while not granted:
            kind, body = read_packet(stream)
            assert kind == SUBSCRIBE
            granted = body[4:-1] == b"v3/+/devices/+/up"
            client.sendall(packet(0x90, body[:2] + (b"\0" if granted else b"\x80")))
        client.sendall(publish(0, json.dumps(uplink).encode(), topic=b"v3/app@ttn/devices/pond/up"))
        assert until(lambda: stored(service, "pond/level"), 0.1) == [7]
