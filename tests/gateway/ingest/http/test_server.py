"""The HTTP server keeps serving despite malformed requests and slow or excess clients."""

from __future__ import annotations

import json
import select
import socket
from collections.abc import Iterator
from contextlib import ExitStack, suppress

import httpx
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from gateway.ingest.http.server import HttpConfig
from tests.gateway.ingest.http.hosting import Cluster, document, running

pytestmark = pytest.mark.integration

CONNECTIONS_MAX = 20
WAIT_S = 20.0


@pytest.fixture(scope="module")
def place(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A server whose request timeout never expires during a test."""
    config = HttpConfig(request_s=3600.0, stall_s=3600.0, connections_max=CONNECTIONS_MAX)
    with running(Cluster(tmp_path_factory.mktemp("server"), http=config)) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def short_timeout(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A server without storage. On a stalled machine, it may time out any client at any point."""
    cluster = Cluster(tmp_path_factory.mktemp("timeout"), http=HttpConfig(request_s=0.5, stall_s=0.5))
    with cluster.hosts:
        cluster.start()
        yield cluster


def wait_until_closed(connection: socket.socket) -> None:
    with suppress(ConnectionResetError):
        while connection.recv(65536):
            pass


def still_serves(place: Cluster) -> bool:
    """Whether the original process answers a new client."""
    with place.client() as client:
        return client.get("/healthz").status_code == 200 and not place.hosts.ended()


def connected(place: Cluster) -> socket.socket:
    return socket.create_connection(place.address, timeout=WAIT_S)


def test_invalid_http_gets_a_json_error(place: Cluster) -> None:
    with connected(place) as bad:
        bad.sendall(b"WHAT IS THIS\r\n\r\n")
        answer = b""
        while more := bad.recv(65536):
            answer += more
    head, _, body = answer.partition(b"\r\n\r\n")
    assert head.startswith(b"HTTP/1.1 400 Bad Request\r\ncontent-type: application/json")
    assert json.loads(body)["problem"]
    assert still_serves(place)


CHUNKED = b" HTTP/1.1\r\nHost: x\r\nContent-Type: text/plain\r\nTransfer-Encoding: chunked\r\n\r\n"


@pytest.mark.parametrize(
    "request_line",
    [b"POST /api/v1/observations", b"GET /api/v1/events"],
    ids=["it was answered early", "its answer goes on"],
)
def test_a_body_that_breaks_once_the_answer_has_begun_ends_that_connection_only(
    place: Cluster, request_line: bytes
) -> None:
    with connected(place) as bad:
        bad.sendall(request_line + CHUNKED)
        assert bad.recv(12).startswith(b"HTTP/1.1 ")
        bad.sendall(b"no size\r\n\r\n")
        wait_until_closed(bad)
    assert still_serves(place)


FRAGMENTS = st.sampled_from(
    [
        b"GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n",
        b"GET /api/v1/events HTTP/1.1\r\nHost: x\r\n",
        b"POST /api/v1/observations HTTP/1.1\r\nHost: x\r\n",
        b"POST /nowhere" + CHUNKED,
        b"Transfer-Encoding: chunked\r\n",
        b"Content-Length: 7\r\n",
        b"Expect: 100-continue\r\n",
        b"Connection: Upgrade\r\nUpgrade: websocket\r\n",
        b"Connection: close\r\n",
        b"Host: [x\r\n",
        b"\r\n",
        b'5\r\n{"a":\r\n',
        b"0\r\n\r\n",
        b"fffffffffffffffffff\r\n",
        b"\x00\xff",
    ]
)


@settings(max_examples=60, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(st.lists(FRAGMENTS, min_size=1, max_size=8), st.booleans())
@pytest.mark.slow
def test_no_bytes_end_the_gateway(place: Cluster, fragments: list[bytes], in_pieces: bool) -> None:
    with connected(place) as bad:
        bad.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with suppress(ConnectionError):
            for part in fragments if in_pieces else [b"".join(fragments)]:
                bad.sendall(part)
                if select.select([bad], [], [], 0.01)[0] and not bad.recv(65536):
                    break  # it has been cut off
    assert still_serves(place)


def test_the_connection_limit_evicts_idle_clients(place: Cluster) -> None:
    with ExitStack() as open_sockets:
        idle = [open_sockets.enter_context(connected(place)) for _ in range(3 * CONNECTIONS_MAX)]
        assert still_serves(place)
        for oldest in idle[: 2 * CONNECTIONS_MAX]:
            wait_until_closed(oldest)


def test_a_client_that_does_not_read_is_cut_off(short_timeout: Cluster) -> None:
    """Its answers fill every buffer on the way, and then it is given the same time as for a request."""
    with socket.socket() as deaf:
        deaf.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        deaf.connect(short_timeout.address)
        deaf.setblocking(False)
        watch = select.poll()
        watch.register(deaf, select.POLLOUT)
        asks = b"GET /openapi.json HTTP/1.1\r\nHost: x\r\n\r\n" * 20_000
        with suppress(ConnectionError):
            while asks and watch.poll(1000):
                asks = asks[deaf.send(asks) :]
            watch.modify(deaf, 0)  # errors only
            assert watch.poll(WAIT_S * 1000), "it is still connected"
    while True:  # until a request arrives within the timeout; a dead server raises ConnectError
        with suppress(httpx.ReadError, httpx.WriteError, httpx.RemoteProtocolError):
            assert still_serves(short_timeout)
            break


def test_healing_without_a_run_and_invalid_page_tokens_are_errors(place: Cluster) -> None:
    with place.client(headers={"Connection": "close"}) as client:  # avoids the keep-alive timeout
        assert client.delete("/api/v1/faults").status_code == 503  # it is in no run
        client.post("/api/v1/observations", json=document(1, "a"))
        for after in ("garbage", "obs:{b}:temperature:1", "\x00"):
            answer = client.get("/api/v1/devices/a/temperature/observations", params={"after": after})
            assert (answer.status_code, answer.json()["where"]) == (422, "after")


@pytest.mark.parametrize(
    "start",
    [b"", b"GET / HT", b"POST /api/v1/observations HTTP/1.1\r\nHost: x\r\nContent-Length: 99\r\n\r\n{"],
    ids=["says nothing", "half a request", "half a body"],
)
def test_a_client_that_does_not_go_on_is_cut_off(short_timeout: Cluster, start: bytes) -> None:
    with connected(short_timeout) as slow, suppress(ConnectionError):
        slow.sendall(start)
        wait_until_closed(slow)
