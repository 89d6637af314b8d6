"""A running endpoint rejects or ignores malformed datagrams and continues to serve."""

from __future__ import annotations

import asyncio
import gc
import socket
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from edge.coap.server import EXCHANGE_LIFETIME_S, RESPONSES_MAX, ResponseCache
from tests.edge.caching.asking import birdhouse, observed
from tests.edge.coap.loopback import PATIENCE_S, CoapLoopback
from tests.edge.coap.servers import RESOURCES, DeskServer
from tests.ports import free_port
from underlay.node import Node

DEVICES: dict[str, dict[str, Callable[[], Node]]] = {
    "hub": {"caching": partial(birdhouse, 60), "desk-server": DeskServer}
}
ASK = b"\x41\x01%b\x07\xbbtemperature"
"""A confirmable GET, all but its message id."""


async def assert_survives(folder: Path, datagrams: Sequence[bytes]) -> None:
    """Send these datagrams to an endpoint, and then a valid request that it must answer. No exception may
    reach the event loop.
    """
    complaints: list[dict[str, Any]] = []
    loop = asyncio.get_running_loop()
    async with CoapLoopback(folder, DEVICES, free_port(), RESOURCES) as loopback:
        loop.set_exception_handler(lambda _, context: complaints.append(context))
        loopback.tell("hub", "caching", observed(0, b"21.5"))
        to = (loopback.addresses["hub"], loopback.port)
        with (
            socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as hostile,
            socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sensible,
        ):
            sensible.setblocking(False)
            sensible.connect(to)
            for n, datagram in enumerate(datagrams):
                hostile.sendto(datagram, to)
                if n % 32 == 31:  # a socket's buffer is no part of this
                    assert await answer(loop, sensible, n)
            assert (await answer(loop, sensible, 0xFFFF)).endswith(b"\xff21.5")
    assert complaints == []


async def answer(loop: asyncio.AbstractEventLoop, sock: socket.socket, mid: int) -> bytes:
    sock.send(ASK % mid.to_bytes(2, "big"))
    async with asyncio.timeout(PATIENCE_S):
        return await loop.sock_recv(sock, 2048)


def option(delta: int, value: bytes) -> bytes:
    """As RFC 7252 §3.1 says."""

    def split(number: int) -> tuple[int, bytes]:
        if number < 13:
            return number, b""
        if number < 269:
            return 13, bytes([number - 13])
        return 14, (number - 269).to_bytes(2, "big")

    (first, more), (second, length) = split(delta), split(len(value))
    return bytes([first << 4 | second]) + more + length + value


def datagram(
    kind: int, code: int, mid: int, token: bytes, options: list[tuple[int, bytes]], rest: bytes
) -> bytes:
    head = bytes([0x40 | kind << 4 | len(token), code]) + mid.to_bytes(2, "big") + token
    return head + b"".join(option(delta, value) for delta, value in options) + rest


DATAGRAMS = st.one_of(
    st.binary(max_size=64),
    st.builds(
        datagram,
        st.integers(0, 3),
        st.sampled_from([0, 1, 2, 3, 4, 5, 0x1F, 0x44, 0x45, 0x5F, 0x80, 0xA3, 0xE1, 0xFF]),
        st.integers(0, 0xFFFF),
        st.binary(max_size=15),
        st.lists(
            st.tuples(
                # Mostly the options that mean something, from the one before.
                st.sampled_from([0, 1, 3, 4, 6, 11, 12, 16, 5, 23, 27, 35, 60, 292, 65_000]),
                st.sampled_from([b"", b"desk", b"log", b"\xff\xfe", b"\x00" * 9, b"x" * 300])
                | st.binary(max_size=20),
            ),
            max_size=5,
        ),
        st.sampled_from([b"", b"\xff", b"\xff21.5", b"\xf0", b"\xd0", b"\xe0\x01"]),
    ),
)


@settings(max_examples=40, suppress_health_check=[HealthCheck.function_scoped_fixture], deadline=None)
@given(st.lists(DATAGRAMS, min_size=1, max_size=100))
def test_an_endpoint_survives_arbitrary_datagrams(
    tmp_path_factory: pytest.TempPathFactory, datagrams: list[bytes]
) -> None:
    asyncio.run(assert_survives(tmp_path_factory.mktemp("loopback"), datagrams))


def test_an_endpoint_survives_scapy_datagrams(tmp_path: Path) -> None:
    """Well-formed requests, each cut short everywhere, with each byte changed, and with lengths that lie."""
    from scapy.contrib.coap import CoAP

    whole = [
        bytes(
            CoAP(type=0, code=code, msg_id=mid, token=b"\x05", tkl=1, options=options, paymark=mark) / payload
        )
        for mid, (code, options, mark, payload) in enumerate(
            [
                (1, [("Uri-Path", "temperature"), ("Uri-Path", "x")], b"", b""),
                (1, [(6, b""), ("Uri-Path", "log")], b"", b""),
                (2, [("Uri-Path", "desk"), ("Content-Format", b"\x2a")], b"\xff", b"21.5"),
                (2, [("If-Match", b"\x01"), ("Uri-Path", "desk")], b"\xff", b"21.5"),
                (2, [("Uri-Path", "desk"), ("Proxy-Uri", "coap://127.0.0.1/x")], b"", b""),
                (3, [("Uri-Path", b"\xff\xfe\xfd")], b"\xff", b""),
            ]
        )
    ]
    bent = [data[:end] for data in whole for end in range(len(data))]
    bent += [data[:n] + bytes([data[n] ^ 0xFF]) + data[n + 1 :] for data in whole for n in range(len(data))]
    asyncio.run(
        assert_survives(tmp_path, [*whole, *bent, *[data[:1] + b"\x45" + data[2:] for data in whole]])
    )


def test_cached_responses_expire_and_are_evicted() -> None:
    cache = ResponseCache[bytes]()
    cache.answered("never asked", b"x")
    assert not cache.is_repeated("first", 0.0)
    assert cache.responses == {"first": None}
    cache.answered("first", b"x")
    assert cache.is_repeated("first", EXCHANGE_LIFETIME_S - 0.1)
    assert cache.responses == {"first": b"x"}
    assert not cache.is_repeated("first", EXCHANGE_LIFETIME_S)
    for n in range(RESPONSES_MAX + 5):
        cache.is_repeated(n, EXCHANGE_LIFETIME_S)
    assert list(cache.responses) == list(range(5, RESPONSES_MAX + 5))


def test_cached_responses_are_not_tracked_by_the_garbage_collector() -> None:
    cache = ResponseCache[bytes]()
    for n in range(100):
        cache.is_repeated(f"127.0.0.1 5683 {n}", 0.0)
        cache.answered(f"127.0.0.1 5683 {n}", b"x")
    gc.collect(0)  # A tuple of plain values is tracked only until its first collection.
    entries = gc.get_referents(cache.responses, list(cache._expiries))
    assert len(entries) >= 200
    assert [entry for entry in entries if gc.is_tracked(entry)] == []
