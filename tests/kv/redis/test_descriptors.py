"""Under a low limit of open files, a host refuses clients and keeps its files."""

import resource
import socket
from contextlib import ExitStack, suppress

import msgspec
import pytest

from kv.redis.binding import PORT
from tests.kv.redis.hosting import FIRST_GROUP_PORT, Cluster, running
from underlay.hosting import descriptors, process
from underlay.hosting.streams import Hello

pytestmark = pytest.mark.integration

LIMIT, CLIENTS = 128, 200


@pytest.fixture
def start(tmp_path, monkeypatch):
    def limited(hard):
        def set_limit(_name):
            resource.setrlimit(resource.RLIMIT_NOFILE, (LIMIT, hard))

        monkeypatch.setattr(process, "set_name", set_limit)  # A device's process calls it once.
        return running(Cluster(tmp_path, {"g1": ["s1"]}))

    return limited


def connect(stack, cluster, port):
    return stack.enter_context(socket.create_connection((cluster.addresses["s1"], port), timeout=60))


def ping(client):
    with suppress(ConnectionError):
        client.sendall(b"PING\r\n")
    with suppress(ConnectionError):
        return client.recv(99)


def test_a_low_soft_limit_is_raised(start):
    with start(hard=1024) as cluster, ExitStack() as stack:
        assert {ping(connect(stack, cluster, PORT)) for _ in range(CLIENTS)} == {b"+PONG\r\n"}


def test_clients_of_all_ports_leave_the_host_its_share(start):
    hello = msgspec.msgpack.encode(Hello(""))
    with start(hard=LIMIT) as cluster, cluster.client() as first, ExitStack() as stack:
        first.ping()
        burst = [connect(stack, cluster, PORT) for _ in range(CLIENTS)]
        replies = list(map(ping, burst))
        assert LIMIT // 4 < replies.count(b"+PONG\r\n") < LIMIT // 2
        assert b"-ERR max number of clients reached\r\n" in replies
        for _ in range(CLIENTS):
            with suppress(ConnectionError):
                caller = connect(stack, cluster, FIRST_GROUP_PORT)
                caller.sendall(len(hello).to_bytes(4) + hello)
                assert caller.recv(1) == b""
        assert first.set("k", "v")
        assert cluster.hosts.ended() == []


def test_tables_get_a_quarter(monkeypatch):
    monkeypatch.setattr(resource, "getrlimit", lambda _: (1024, 1024))
    assert descriptors.tables_max() == 256
