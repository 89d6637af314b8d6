"""A running endpoint handles duplicate (RFC 7252 §4.5), waiting and failing requests."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path

import aiocoap
import pytest

from edge.coap.aiocoap_binding import AiocoapBinding
from edge.coap.messages import CHANGED
from tests.edge.coap.loopback import PATIENCE_S, CoapLoopback
from tests.edge.coap.servers import AnswerOne, CountingServer
from tests.ports import free_port
from underlay.node import Node

CON, NON, ACK = 0x40, 0x50, 0x60


class Client:
    """A socket, and datagrams written by hand."""

    def __init__(self, loopback: CoapLoopback, sock: socket.socket) -> None:
        self._sock = sock
        self._loop = asyncio.get_running_loop()
        sock.setblocking(False)
        sock.connect((loopback.addresses["hub"], loopback.port))

    def post(self, kind: int, mid: int, path: bytes = b"desk", payload: bytes = b"") -> None:
        """To `desk`, or a path of two segments."""
        first, _, second = path.partition(b"/")
        options = b"\xb4" + first + (bytes([len(second)]) + second if second else b"")
        body = b"\xff" + payload if payload else b""
        self._sock.send(bytes([kind, 2]) + mid.to_bytes(2, "big") + options + body)

    async def hear(self) -> bytes:
        """The next datagram."""
        async with asyncio.timeout(PATIENCE_S):
            return await self._loop.sock_recv(self._sock, 2048)


@asynccontextmanager
async def asking(folder: Path) -> AsyncIterator[tuple[CoapLoopback, Client]]:
    devices: dict[str, dict[str, Callable[[], Node]]] = {"hub": {"desk-server": CountingServer}}
    async with CoapLoopback(folder, devices, free_port(), {"desk": "desk-server"}) as loopback:
        loopback.piggyback(unless="later")
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
            yield loopback, Client(loopback, sock)


def mid_of(datagram: bytes) -> int:
    return int.from_bytes(datagram[2:4], "big")


def test_a_repeated_request_gets_the_same_datagram_and_the_node_is_not_asked_again(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with asking(tmp_path) as (_, client):
            client.post(CON, 7)
            first = await client.hear()
            assert (first[0], first[1], mid_of(first), first[-1:]) == (ACK, CHANGED, 7, b"1")
            client.post(CON, 7)
            assert await client.hear() == first
            client.post(CON, 8)
            assert (await client.hear())[-1:] == b"2"

    asyncio.run(scenario())


@pytest.mark.parametrize(
    ("requests", "handled"),
    [
        pytest.param([(1, b"a"), (1, b"b"), (1, b"b")], b"122", id="the new request can be repeated"),
        pytest.param([(1, b"a"), (1, b"b"), (1, b"a")], b"123", id="an earlier value returns"),
        pytest.param([(1, b"a"), (2, b"z"), (1, b"b"), (2, b"z")], b"1234", id="later ids are new too"),
    ],
)
def test_a_known_id_with_other_bytes_is_a_restart(tmp_path, requests, handled):
    async def scenario() -> None:
        async with asking(tmp_path) as (_, client):
            for (mid, payload), count in zip(requests, handled, strict=True):
                client.post(CON, mid, payload=payload)
                assert (await client.hear())[-1] == count

    asyncio.run(scenario())


def test_a_repeated_non_confirmable_request_is_answered_once(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with asking(tmp_path) as (_, client):
            client.post(NON, 7)
            first = await client.hear()
            assert (first[0], first[-1:]) == (NON, b"1")
            client.post(NON, 7)
            client.post(CON, 8)
            following = await client.hear()
            assert (following[0], following[-1:]) == (ACK, b"2")

    asyncio.run(scenario())


def test_a_repeated_request_that_has_no_response_yet_is_only_acknowledged_again(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with asking(tmp_path) as (loopback, client):
            client.post(CON, 7, b"desk/later")
            acknowledged = await client.hear()
            assert acknowledged == bytes([ACK, 0, 0, 7])
            client.post(CON, 7, b"desk/later")
            assert await client.hear() == acknowledged
            loopback.tell("hub", "desk-server", AnswerOne())
            answer = await client.hear()
            assert (answer[0], answer[1], answer[-1:]) == (CON, CHANGED, b"1")

    asyncio.run(scenario())


def test_an_own_message_with_the_same_id_is_not_cached_as_a_response(
    tmp_path: Path,
) -> None:
    """Each side chooses its own message ids, so both may use the same one."""

    async def scenario() -> None:
        async with asking(tmp_path) as (loopback, client):
            loopback.interface(
                "hub"
            )._mman.message_id = 100  # random otherwise, and could meet the client's 7
            client.post(CON, 7, b"desk/later")
            await client.hear()
            loopback.tell("hub", "desk-server", AnswerOne())
            own = await client.hear()
            client._sock.send(bytes([ACK, 0]) + own[2:4])
            next_own = (mid_of(own) + 1) & 0xFFFF
            client.post(CON, next_own)
            first = await client.hear()
            other = (next_own + 1000) & 0xFFFF
            client.post(CON, other, b"desk/later")
            assert await client.hear() == bytes([ACK, 0]) + other.to_bytes(2, "big")
            loopback.tell("hub", "desk-server", AnswerOne())
            assert mid_of(await client.hear()) == next_own
            client.post(CON, next_own)
            assert await client.hear() == first

    asyncio.run(scenario())


def test_a_waiting_request_needs_no_task(tmp_path):
    async def scenario() -> None:
        async with asking(tmp_path) as (_, client):
            tasks = asyncio.all_tasks()
            client.post(CON, 7, b"desk/later")
            await client.hear()  # the empty acknowledgement
            assert asyncio.all_tasks() <= tasks

    asyncio.run(scenario())


@pytest.mark.parametrize("step", ["_asked", "_first_block"])
def test_an_exception_fails_only_its_own_request(tmp_path, monkeypatch, caplog, step):
    async def scenario() -> None:
        async with asking(tmp_path) as (_, client):
            with monkeypatch.context() as patch:
                patch.setattr(AiocoapBinding, step, lambda *_: 1 / 0)
                client.post(CON, 7)
                assert (await client.hear())[1] == aiocoap.INTERNAL_SERVER_ERROR
            client.post(CON, 8)
            assert (await client.hear())[1] == CHANGED

    asyncio.run(scenario())
    assert "ZeroDivisionError" in caplog.text
