"""Whom a node without TLS talks to, on real sockets. Root gives a socket to another user with `fchown`."""

import os
import socket
from contextlib import closing

import pytest

from underlay.security.node_access import DatagramGuard, NodeAccess

pytestmark = pytest.mark.linux

IP = "127.0.0.1"
FOLDERS_USER, GUEST = 4321, 4322
USERS = pytest.mark.parametrize(("uid", "is_owner"), [(0, True), (FOLDERS_USER, True), (GUEST, False)])
SOURCE, TARGET = ("127.0.9.1", 7101), ("127.0.9.2", 7101)


@pytest.fixture
def access(tmp_path):
    if os.geteuid() == 0:
        os.chown(tmp_path, FOLDERS_USER, -1)
    return NodeAccess(tmp_path, "secret")


@pytest.fixture
def other_system(monkeypatch):
    """A system that cannot name the user of a socket."""
    monkeypatch.setattr("underlay.security.owner.LINUX", False)


@pytest.fixture
def connection():
    """A listener, a client that it has not accepted yet, and the client's and the server's address."""
    with (
        socket.create_server((IP, 0)) as listener,
        socket.create_connection(listener.getsockname()) as client,
    ):
        yield listener, client, (client.getsockname(), listener.getsockname())


@pytest.mark.root
@USERS
def test_a_client_is_the_owner_or_has_the_token(access, connection, uid, is_owner):
    _, client, ends = connection
    os.fchown(client.fileno(), uid, -1)
    assert access.admits_client(*ends, "secret")
    for token in ("", "secre", "sécret"):
        assert access.admits_client(*ends, token) == is_owner


@pytest.mark.root
@USERS
def test_only_the_owners_server_is_trusted_before_and_after_it_accepts(access, connection, uid, is_owner):
    listener, _, ends = connection
    os.fchown(listener.fileno(), uid, -1)
    assert access.trusts_server(*ends) == is_owner
    with listener.accept()[0] as accepted:
        os.fchown(accepted.fileno(), uid, -1)
        listener.close()
        with socket.create_server(ends[1]):  # The owner's host is back.
            assert access.trusts_server(*ends) == is_owner


def test_a_server_that_cannot_be_found_is_not_trusted(access, connection):
    listener, _, ends = connection
    listener.accept()[0].close()
    listener.close()
    assert not access.trusts_server(*ends)


@pytest.mark.root
@USERS
def test_only_the_owners_datagrams_are_delivered(access, uid, is_owner):
    guard = DatagramGuard(access, TARGET)
    with socket.socket(type=socket.SOCK_DGRAM) as sender:
        os.fchown(sender.fileno(), uid, -1)
        sender.bind((IP, 0))
        source = sender.getsockname()
        assert (guard.unseal(memoryview(b"ping"), source) == b"ping") == is_owner
    assert guard.unseal(memoryview(b"ping"), source) is None
    guard.close()


def test_linux_sends_datagrams_unchanged(access):
    with socket.socket(type=socket.SOCK_DGRAM) as sender:
        sender.bind((IP, 0))
        with closing(DatagramGuard(access, sender.getsockname())) as guard:
            assert guard.seal(b"ping", TARGET) == b"ping"


@pytest.mark.usefixtures("other_system")
def test_on_other_systems_a_connection_needs_the_token(access, connection, tmp_path):
    *_, ends = connection
    assert access.trusts_server(*ends)
    assert access.admits_client(*ends, "secret")
    assert not access.admits_client(*ends, "")
    assert not NodeAccess(tmp_path).admits_client(*ends, "")


@pytest.mark.usefixtures("other_system")
def test_on_other_systems_a_datagram_is_signed(access, tmp_path):
    sender, receiver = DatagramGuard(access, SOURCE), DatagramGuard(access, TARGET)
    sealed = sender.seal(b"ping", TARGET)
    assert b"secret" not in sealed
    assert receiver.unseal(memoryview(sealed), SOURCE) == b"ping"
    assert sender.unseal(memoryview(sealed), TARGET) is None
    guessed = DatagramGuard(NodeAccess(tmp_path, "guess"), SOURCE).seal(b"ping", TARGET)
    for forged in (b"ping", sealed[:-1] + b"x", guessed):
        assert receiver.unseal(memoryview(forged), SOURCE) is None
