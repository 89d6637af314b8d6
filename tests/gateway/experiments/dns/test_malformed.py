"""The name server keeps serving after malformed messages over UDP and TCP."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from functools import partial
from random import Random
from typing import Any

import dns.message
import dns.rcode
import pytest

from gateway.experiments.dns.messages import Announce, Asked, Service
from gateway.experiments.dns.node import NameServer, Settings
from gateway.experiments.dns.server import Bounds, DnsBinding
from tests.edge.mqtt.wire import Wire
from tests.ports import free_port
from tests.waiting import until_async
from underlay.messages import Message
from underlay.node import Address, Context, Node

ADDRESSES = {"ns": "10.77.0.1", "cam3": "10.77.0.2"}
SENSIBLE = dns.message.make_query("cam3.birdhouse.test", "A", id=0xFFFE)
HANG_S = 50.0
QUESTION = b"\x04cam3\x09birdhouse\x04test\x00"
LIES = (0, 1, 2, 0xFF, 0xFFFF)


class BindingAdapter(Node):
    """Passes the name server's replies to the real binding."""

    def __init__(self, binding: DnsBinding) -> None:
        self._binding = binding

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        self._binding.send("names", message)


class ManualClockBinding(DnsBinding):
    """Connections age only when a test advances `time_s`."""

    time_s = 0.0

    def now(self) -> float:
        return self.time_s


class Server:
    """A name server's node and sockets, in this process. It is its own `BindingHost`."""

    ip = "127.0.0.1"

    def __init__(self, bounds: Bounds | None = None) -> None:
        self.port = free_port()
        self.complaints: list[dict[str, Any]] = []
        self.binding = ManualClockBinding(self.port, bounds)
        self._wire = Wire()
        self._wire.add("ns/names", lambda: NameServer(ADDRESSES, ("ns",), Settings()))
        self._wire.add("ns/@dns", lambda: BindingAdapter(self.binding))
        services = (Service("_coap._udp", 5683),)
        self._wire.tell("ns/names", "cam3/announcer", Announce("cam3", 3000.0, services=services))

    def deliver(self, node: str, message: Message) -> None:
        assert isinstance(message, Asked)
        self._wire.tell(f"ns/{node}", "@dns", message)


@asynccontextmanager
async def serving(bounds: Bounds | None = None) -> AsyncIterator[Server]:
    """No exception may have reached the event loop, and no connection may be left."""
    server = Server(bounds)
    asyncio.get_running_loop().set_exception_handler(lambda _, context: server.complaints.append(context))
    await server.binding.start(server)  # type: ignore[arg-type] # of the host's methods it uses these two
    try:
        yield server
        assert is_served(await over_tcp(server, framed(SENSIBLE.to_wire())))
        await until_async(lambda: not server.binding.connections)
    finally:
        await server.binding.close()
    assert server.complaints == []


def framed(wire: bytes) -> bytes:
    return len(wire).to_bytes(2) + wire


def is_served(wire: bytes) -> bool:
    response = dns.message.from_wire(wire)
    return SENSIBLE.is_response(response) and "10.77.0.2" in str(response.answer[0])


async def over_udp(server: Server, hostile: Iterable[bytes]) -> list[bytes | None]:
    """What each is answered: a sensible question behind each tells where its answer would have come."""
    loop, answers = asyncio.get_running_loop(), []
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        client.setblocking(False)
        client.connect((server.ip, server.port))
        for wire in hostile:
            client.send(wire)
            client.send(SENSIBLE.to_wire())
            answer = None
            async with asyncio.timeout(HANG_S):
                while (came := await loop.sock_recv(client, 65_535))[:2] != b"\xff\xfe":
                    assert answer is None, "two answers to one message"
                    answer = came
            assert is_served(came)
            answers.append(answer)
    return answers


async def over_tcp(server: Server, data: bytes) -> bytes:
    """The first answer on a connection of its own, without its length; empty: it was closed without one."""
    reader, writer = await asyncio.open_connection(server.ip, server.port)
    try:
        writer.write(data)
        writer.write_eof()
        async with asyncio.timeout(HANG_S):
            return await reader.readexactly(int.from_bytes(await reader.readexactly(2)))
    except (asyncio.IncompleteReadError, ConnectionError):
        return b""
    finally:
        writer.close()


def well_formed_messages() -> list[bytes]:
    """Well-formed messages: questions that are answered, and kinds that are not."""
    from scapy.layers.dns import DNS, DNSQR, DNSRR, DNSRROPT, DNSRRTSIG, EDNS0TLV

    question = DNSQR(qname="cam3.birdhouse.test", qtype="A")
    return [
        bytes(packet)
        for packet in (
            DNS(id=1, qd=question),
            DNS(id=2, qd=DNSQR(qname="_coap._udp.birdhouse.test", qtype="SRV")),
            DNS(id=3, qd=DNSQR(qname="2.0.77.10.in-addr.arpa", qtype="PTR")),
            DNS(
                id=4, qd=question, ar=DNSRROPT(rclass=1232, rdata=[EDNS0TLV(optcode=10, optdata=b"12345678")])
            ),
            DNS(id=5, qd=question, an=DNSRR(rrname="cam3.birdhouse.test", type="A", rdata="10.0.0.1")),
            DNS(id=6, opcode=5, qd=DNSQR(qname="birdhouse.test", qtype="SOA")),
            DNS(id=7, opcode=4, qd=DNSQR(qname="birdhouse.test", qtype="SOA")),
            DNS(id=8, qd=DNSQR(qname="birdhouse.test", qtype="AXFR")),
            DNS(id=9, qd=question, ar=DNSRRTSIG(rrname="key.", algo_name="hmac-sha256.")),
        )
    ]


def header(qd: int = 1, an: int = 0, ns: int = 0, ar: int = 0) -> bytes:
    counts = b"".join(count.to_bytes(2) for count in (qd, an, ns, ar))
    return b"\x12\x34\x01\x00" + counts


def no_questions() -> dict[str, bytes]:
    """What is certainly none, and has a header that says whose it is."""
    a = b"\0\1\0\1"
    deep = b"".join(b"\xc0" + bytes([12 + 2 * (n + 1)]) for n in range(100)) + b"\xc0\x0c"
    packets = {
        "points at itself": header() + b"\xc0\x0c" + a,
        "points at another that points back": header() + b"\xc0\x0e\xc0\x0c" + a,
        "points ahead": header() + b"\xc0\x12" + a + QUESTION,
        "points behind the end": header() + b"\xff\xff" + a,
        "points into the header": header() + b"\x03abc\xc0\x00" + a,
        "a hundred pointers in a circle": header() + deep + a,
        "a label of a type that there is not": header() + b"\x41" + b"x" * 65 + b"\0" + a,
        "a name of 300 bytes": header() + b"\x3fa".ljust(64, b"a") * 5 + b"\0" + a,
        "a label that is longer than the message": header() + b"\x3fcam3",
        "something behind the end": header() + QUESTION + a + b"x",
    }
    for lie in LIES:
        if lie != 1:
            packets[f"{lie} questions"] = header(qd=lie) + QUESTION + a
        if lie:
            packets[f"{lie} answers"] = header(an=lie) + QUESTION + a
            packets[f"{lie} authorities"] = header(ns=lie) + QUESTION + a
            packets[f"{lie} more"] = header(ar=lie) + QUESTION + a
    return packets


def is_answer_to(wire: bytes, answer: bytes) -> bool:
    dns.message.from_wire(answer)  # raises for what is none
    return answer[:2] == wire[:2] and bool(answer[2] & 0x80)


def test_malformed_queries_get_formerr_over_udp_and_tcp() -> None:
    async def scenario() -> dict[str, tuple[bytes | None, bytes]]:
        async with serving() as server:
            messages = no_questions()
            udp = await over_udp(server, messages.values())
            tcp = [await over_tcp(server, framed(wire)) for wire in messages.values()]
            return dict(zip(messages, zip(udp, tcp, strict=True), strict=True))

    for what, (udp, tcp) in asyncio.run(scenario()).items():
        assert udp is not None, what
        assert udp == tcp, what
        assert (udp[:2], udp[3] & 0xF, len(udp)) == (b"\x12\x34", dns.rcode.FORMERR, 12), what


def test_what_was_cut_short_is_a_format_error_or_is_dropped() -> None:
    async def scenario() -> list[tuple[bytes, bytes | None, bytes]]:
        async with serving() as server:
            cut = [data[:end] for data in well_formed_messages() for end in range(len(data))]
            udp = await over_udp(server, cut)
            tcp = [await over_tcp(server, framed(wire)) for wire in cut]
            return list(zip(cut, udp, tcp, strict=True))

    for wire, udp, tcp in asyncio.run(scenario()):
        assert (udp or b"") == tcp
        if len(wire) < 12:
            assert udp is None
        else:
            assert udp is not None
            wanted = {0: dns.rcode.FORMERR}.get(wire[2] >> 3 & 0xF, dns.rcode.NOTIMP)
            assert (udp[:2], udp[3] & 0xF) == (wire[:2], wanted)


def test_corrupted_queries_are_answered_with_their_id_or_dropped() -> None:
    """Each byte inverted, and each a pointer: what is a question still is answered as one."""

    async def scenario() -> list[tuple[bytes, bytes | None]]:
        async with serving() as server:
            bent = [
                data[:n] + bytes([byte]) + data[n + 1 :]
                for data in well_formed_messages()
                for n in range(len(data))
                for byte in (data[n] ^ 0xFF, 0xC0)
            ]
            return list(zip(bent, await over_udp(server, bent), strict=True))

    for wire, answer in asyncio.run(scenario()):
        if wire[2] & 0x80:
            assert answer is None  # it says that it is a response
        else:
            assert answer is not None
            assert is_answer_to(wire, answer)


@pytest.mark.sweep(3)
def test_random_packets_are_answered(seed: int) -> None:
    from scapy.layers.dns import DNS, DNSQR, DNSRR, DNSRROPT

    rng = Random(seed)

    def made_up() -> bytes:
        number = partial(rng.randrange, 0x10000)
        name = rng.choice(["cam3.birdhouse.test", "birdhouse.test", ".", "x" * 63, "\N{BIRD}.test"])
        record = DNSRR(rrname=name, type=number(), rclass=number(), rdlen=number(), rdata=rng.randbytes(9))
        options = DNSRROPT(rclass=number(), extrcode=number() & 0xFF, version=number() & 0xFF, rdlen=number())
        packet = DNS(
            id=number(),
            opcode=rng.randrange(16),
            z=rng.randrange(2),
            qd=DNSQR(qname=name, qtype=number(), qclass=rng.choice([1, 255, number()])),
            an=rng.choice([[], [record]]),
            ar=rng.choice([[], [record], [options], [options, options]]),
            qdcount=rng.choice([1, 1, number()]),
        )
        return bytes(packet)

    async def scenario() -> list[tuple[bytes, bytes | None]]:
        async with serving() as server:
            wires = [made_up() for _ in range(300)]
            return list(zip(wires, await over_udp(server, wires), strict=True))

    for wire, answer in asyncio.run(scenario()):
        assert answer is not None
        assert is_answer_to(wire, answer)


def test_lengths_over_tcp_that_lie_cost_their_own_connection_only() -> None:
    """One that is too long, one of nothing, half of one, more than comes; whole ones before it are
    answered."""
    sensible = framed(SENSIBLE.to_wire())

    async def scenario() -> list[bytes]:
        async with serving() as server:
            streams = [b"\xff\xff" + bytes(100), b"\0\0", b"\0", b"\x01\0abc", sensible + b"\xff\xff"]
            return [await over_tcp(server, data) for data in streams]

    *lies, before_one = asyncio.run(scenario())
    assert lies == [b""] * 4
    assert is_served(before_one)


def test_clients_that_trickle_are_closed_and_leave_room_for_others() -> None:
    """Slowloris: bytes of an incomplete query do not restart the idle timeout."""

    async def scenario() -> None:
        async with serving(Bounds(clients=20, idle_s=0.4)) as server:
            opened = [await asyncio.open_connection(server.ip, server.port) for _ in range(20)]
            connections = server.binding.connections
            await until_async(lambda: len(connections) == 20)
            assert (await over_udp(server, [b"x"])) == [None]
            server.binding.time_s = 0.3
            for _, writer in opened:
                writer.write(framed(SENSIBLE.to_wire())[:3])
            await until_async(lambda: sum(len(connection._buffer) for connection in connections) == 3 * 20)
            server.binding.time_s = 0.5
            await until_async(
                lambda: all(reader.at_eof() or writer.is_closing() for reader, writer in opened)
            )
            for _, writer in opened:
                writer.close()

    asyncio.run(scenario())
