"""TCP and UDP port forwarding from 127.0.0.1 into a namespace."""

from __future__ import annotations

import os
import signal
import socket
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from threading import Thread

import pytest

from tests.ports import free_port
from underlay.emulation.run.forwarding import LOCALHOST, PortRequest, Transport, bind_ports, forward
from underlay.errors import InputError
from underlay.kernel.processes import run_to_end
from underlay.kernel.sock_diag import LocalUsers

pytestmark = pytest.mark.linux

FIRST = free_port()


def wanted(name: str, port: int, *transports: Transport, exact_port: bool = False) -> PortRequest:
    return PortRequest(name, "device", port, FIRST, transports or ("tcp",), exact_port)


@contextmanager
def forwarded(port: int, *transports: Transport) -> Iterator[tuple[str, int]]:
    """A way to `port` of 127.0.0.1, which plays the device here: its namespace is our own."""
    (way,) = bind_ports([wanted("way", port, *transports)])
    with open("/proc/self/ns/net", "rb") as namespace:
        pid = os.fork()
        if pid == 0:
            run_to_end(lambda: forward([way], {"device": namespace.fileno()}, {"device": LOCALHOST}))
        way.close()
        try:
            yield LOCALHOST, way.local_port
        finally:
            os.kill(pid, signal.SIGKILL)
            os.waitpid(pid, 0)


@pytest.fixture
def service() -> Iterator[socket.socket]:
    """Somebody who listens."""
    with socket.create_server((LOCALHOST, 0)) as listener:
        listener.settimeout(20.0)
        yield listener


def test_a_used_port_is_skipped_unless_it_is_required() -> None:
    (first,) = bind_ports([wanted("first", 1)])
    with closing(first):
        (second,) = bind_ports([wanted("second", 1)])
        with closing(second):
            assert second.local_port > first.local_port
        with pytest.raises(InputError, match=f"third: port {first.local_port} of 127.0.0.1 is taken"):
            bind_ports([exact_port_request(first.local_port)])
    again = bind_ports([exact_port_request(first.local_port)])
    again[0].close()


def exact_port_request(port: int) -> PortRequest:
    """Nothing but that port will do."""
    return PortRequest("third", "device", 1, port, ("tcp",), exact_port=True)


def test_a_failed_bind_releases_all_ports() -> None:
    (taken,) = bind_ports([wanted("taken", 1)])
    with closing(taken):
        free = PortRequest("free", "device", 1, taken.local_port + 1, ("tcp", "udp"), exact_port=True)
        with pytest.raises(InputError):
            bind_ports([free, exact_port_request(taken.local_port)])
    (now,) = bind_ports([free])
    now.close()


@pytest.mark.emulation
def test_bytes_and_half_closes_are_forwarded(service: socket.socket) -> None:
    with forwarded(service.getsockname()[1]) as address, socket.create_connection(address, 20.0) as client:
        far, _ = service.accept()
        with far:
            far.settimeout(20.0)
            client.sendall(b"question" * 10_000)
            client.shutdown(socket.SHUT_WR)
            assert _all(far) == b"question" * 10_000
            far.sendall(b"answer")
            far.shutdown(socket.SHUT_WR)
            assert _all(client) == b"answer"


@pytest.mark.emulation
def test_a_slow_reader_causes_backpressure(service: socket.socket) -> None:
    with forwarded(service.getsockname()[1]) as address, socket.create_connection(address, 20.0) as client:
        far, _ = service.accept()
        with far:
            far.settimeout(0.5)
            with pytest.raises(TimeoutError):
                far.sendall(b"x" * 500_000_000)
            assert client.recv(10) == b"x" * 10


@pytest.mark.emulation
def test_a_client_is_disconnected_if_the_device_does_not_listen() -> None:
    port = free_port()
    with (
        forwarded(port) as address,
        socket.create_connection(address, 20.0) as client,
        suppress(ConnectionResetError),
    ):
        assert client.recv(1) == b""


@pytest.mark.emulation
def test_udp_replies_reach_the_right_client() -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as service:
        service.bind((LOCALHOST, 0))
        service.settimeout(20.0)

        def echo() -> None:
            for _ in range(4):
                data, sender = service.recvfrom(100)
                service.sendto(data.upper(), sender)

        answering = Thread(target=echo)
        answering.start()
        with forwarded(service.getsockname()[1], "udp") as address:
            clients = [socket.socket(socket.AF_INET, socket.SOCK_DGRAM) for _ in range(2)]
            for _ in range(2):
                for n, client in enumerate(clients):
                    client.settimeout(20.0)
                    client.sendto(b"abc"[n : n + 1], address)
                assert [client.recv(100) for client in clients] == [b"A", b"B"]
            for client in clients:
                client.close()
        answering.join()


def _all(connection: socket.socket) -> bytes:
    received = bytearray()
    while data := connection.recv(65_536):
        received += data
    return bytes(received)


def test_a_connection_has_a_user_only_while_it_is_open(service):
    """The kernel reports closed sockets as root's, which would admit whoever sends and hangs up."""
    with closing(LocalUsers()) as users:
        with socket.create_connection(service.getsockname()) as client:
            ends = client.getsockname(), service.getsockname()
            client.shutdown(socket.SHUT_WR)
            assert users.uid(*ends) == os.geteuid()
        assert users.uid(*ends) is None


def test_a_listener_is_not_taken_for_a_client(service):
    with closing(LocalUsers()) as users:
        assert users.uid(service.getsockname(), (LOCALHOST, 1)) is None
