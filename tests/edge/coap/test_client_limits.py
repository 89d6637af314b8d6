"""Per-client limits: a greedy client is rejected and leaves capacity for the others."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

from hypothesis import given
from hypothesis import strategies as st

from edge.coap.client_limits import BUSY_S, ClientLimits
from edge.coap.downloads import RETENTION_S, Downloads
from edge.coap.messages import CONTENT, SERVICE_UNAVAILABLE, Cancel, Representation
from edge.coap.model import ModelEndpoint
from edge.coap.uploads import Bounds
from tests.edge.caching.asking import Ask, Client, birdhouse, get, no_engine, observed
from tests.edge.coap.loopback import PATIENCE_S, PATIENT, CoapLoopback
from tests.edge.coap.servers import RESOURCES, DeskServer
from tests.ports import free_port
from underlay.links.link import LinkSpec
from underlay.messages import Message
from underlay.node import Node
from underlay.plan import BindingPlan
from underlay.simulation.scenario import plan_of
from underlay.simulation.world import World
from underlay.tracing.trace import Record

SMALL = Bounds(requests_max=8, observations_max=4)
CLIENTS = ("phone", "tablet", "laptop")
DEVICES: dict[str, dict[str, Callable[[], Node]]] = {
    "hub": {"caching": partial(birdhouse, 60, PATIENT), "desk-server": DeskServer},
    **{client: {"client": Client} for client in CLIENTS},
}


@given(st.lists(st.tuples(st.sampled_from("abcde"), st.booleans(), st.integers(0, 2)), max_size=60))
def test_requests_stay_within_limits_and_a_new_client_is_admitted(
    asked: list[tuple[str, bool, int]],
) -> None:
    """A client without a slot is admitted unless all slots are taken."""
    limits, here = ClientLimits(SMALL), dict[int, tuple[str, bool]]()
    for exchange, (client, observe, then) in enumerate(asked):
        unanswered = [who for who, answered in here.values() if not answered]
        if limits.may_request(client, 0):
            limits.admit(exchange, client, observe and limits.may_observe(client))
            here[exchange] = client, False
            if then == 1:
                limits.answered(exchange)
                here[exchange] = client, True
            elif then == 2:
                limits.release(exchange)
                del here[exchange]
        else:
            assert client in unanswered or len(unanswered) == SMALL.requests_max
        assert len(unanswered) <= SMALL.requests_max


def test_the_least_recently_used_download_is_evicted() -> None:
    downloads = Downloads(2)
    whole = {name: Representation(CONTENT, name.encode()) for name in "abc"}
    for client in "aba":
        downloads.touch(0.0, client, ("x",), whole[client])
    downloads.touch(1.0, "c", ("x",), whole["c"])
    assert [downloads.find(client, ("x",)) for client in "abc"] == [whole["a"], None, whole["c"]]
    downloads.touch(RETENTION_S, "c", ("x",), whole["c"])
    assert downloads.find("a", ("x",)) is None


def test_downloads_are_bounded_in_bytes_and_a_shared_payload_counts_once():
    downloads, shared = Downloads(1000), Representation(CONTENT, bytes(2**20))
    for client in range(100):
        downloads.touch(0.0, client, ("a",), shared)
    assert len(downloads) == 100
    for client in range(100):
        downloads.touch(0.0, client, ("b",), Representation(CONTENT, bytes([client]) * 2**20))
    assert len(downloads) == 64


def steps() -> Iterator[tuple[str, str, Message, int]]:
    """A device's node gets a message, and then so many answers have reached the clients."""
    yield "hub", "caching", observed(0), 0
    for token in range(1, 5):
        yield "phone", "client", Ask(get("hub", "desk/never", token)), 0
    yield "phone", "client", Ask(get("hub", "temperature", 5)), 1
    yield "tablet", "client", Ask(get("hub", "temperature", 6, observe=True)), 2
    yield "tablet", "client", Ask(get("hub", "log", 7, observe=True)), 3
    yield "tablet", "client", Ask(get("hub", "temperature", 8, observe=True)), 4
    yield "laptop", "client", Ask(get("hub", "temperature", 9, observe=True)), 5
    yield "laptop", "client", Ask(get("hub", "log", 10, observe=True)), 6
    yield "tablet", "client", Cancel(7), 6
    yield "hub", "caching", observed(1), 8
    yield "tablet", "client", Ask(get("hub", "log", 11, observe=True)), 9


EXPECTED = {
    "phone": [(5, SERVICE_UNAVAILABLE, BUSY_S, False)],
    "tablet": [
        (6, CONTENT, 60, True),
        (7, CONTENT, 60, True),
        (8, CONTENT, 60, False),  # a lone client has half of the places, and no more
        (6, CONTENT, 60, True),
        (11, CONTENT, 60, False),  # since there is another, half of that half
    ],
    "laptop": [(9, CONTENT, 60, True), (10, CONTENT, 60, False), (9, CONTENT, 60, True)],
}
"""Token, code, Max-Age, and whether more will follow."""


def told(records: list[Record], client: str) -> list[tuple[int, int, int, bool]]:
    return [
        (record["token"], record["code"], record["max_age_s"], record["observed"])
        for record in records
        if record["event"] == "test-saw" and record["device"] == client
    ]


def test_the_model_has_the_same_limits_as_aiocoap(tmp_path: Path) -> None:
    """One client takes all the request and observation slots that it can. The others still get one."""
    fast = LinkSpec(rate_kbps=100_000.0, delay_ms=0.1)
    bindings = {
        device: [BindingPlan("@coap", partial(ModelEndpoint, server, resources, SMALL), no_engine, 5683)]
        for device, server, resources in [
            ("hub", "caching", RESOURCES),
            *((client, "client", None) for client in CLIENTS),
        ]
    }
    world = World(plan_of(DEVICES, [("hub", client, fast) for client in CLIENTS], bindings=bindings))
    for n, (device, node, message, _) in enumerate(steps()):
        world.run_until(0.2 * n)
        world.inject(f"{device}/{node}", message)
    world.run_until(10.0)
    assert {client: told(world.records(), client) for client in CLIENTS} == EXPECTED

    async def real() -> None:
        async with CoapLoopback(tmp_path, DEVICES, free_port(), RESOURCES, SMALL) as loopback:
            for device, node, message, answers in steps():
                loopback.tell(device, node, message)
                await loopback.until(lambda count=answers: len(loopback.records("test-saw")) >= count)  # type: ignore[misc]
            records = loopback.records("test-saw")
            assert {client: told(records, client) for client in CLIENTS} == EXPECTED

    asyncio.run(real())


def test_only_the_newest_queued_notification_is_sent(tmp_path: Path) -> None:
    async def scenario() -> None:
        loop = asyncio.get_running_loop()
        async with CoapLoopback(tmp_path, DEVICES, free_port()) as loopback:
            loopback.tell("hub", "caching", observed(0, b"0"))
            with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
                client.setblocking(False)
                client.connect((loopback.addresses["hub"], loopback.port))

                async def hear() -> bytes:
                    async with asyncio.timeout(PATIENCE_S):
                        return await loop.sock_recv(client, 2048)

                client.send(b"\x41\x01\x00\x07\x09\x60\x5btemperature")
                assert (await hear())[-1:] == b"0"
                for sequence in range(1, 6):
                    loopback.tell("hub", "caching", observed(sequence, b"%d" % sequence))
                first = await hear()
                client.send(b"\x60\x00" + first[2:4])
                assert (first[-1:], (await hear())[-1:]) == (b"1", b"5")

    asyncio.run(scenario())
