"""A service's Redis port: the role of every command, TLS, and the bounds before AUTH."""

from contextlib import contextmanager

import pytest

from kv.redis.binding import READ_BYTES, Listener, RedisBinding
from kv.redis.client import Client
from kv.redis.commands import COMMAND_INFO
from kv.redis.messages import Opened
from tests.kv.redis.harness import ADVERTISED, Harness
from tests.ports import free_port
from tests.underlay.security.ports import access_in, as_guest, connect, read_to_end, running
from underlay.messages import Message
from underlay.security.credentials import Credentials, Role

ANYBODY = "AUTH HELLO QUIT RESET"
INGEST = f"{ANYBODY} PING ECHO SELECT CLIENT COMMAND"
READ = f"""{INGEST} INFO TIME CLUSTER ASKING READONLY READWRITE MULTI EXEC DISCARD WATCH UNWATCH
RANDOMKEY DBSIZE KEYS SCAN GET MGET STRLEN GETRANGE DIGEST EXISTS TOUCH TYPE TTL PTTL EXPIRETIME PEXPIRETIME
BH.GET BH.RANGE BH.EXPIRING BH.GETAT BH.VERSION BH.REVISION"""
ADMIN = b" ".join(COMMAND_INFO).decode()


@pytest.mark.parametrize("form", ["alone", "pipelined", "queued"])
@pytest.mark.parametrize("role", [None, *Role])
def test_every_command_admits_exactly_its_roles(tmp_path, role, form):
    credentials, allowed = Credentials.create(tmp_path), set()
    for name, info in COMMAND_INFO.items():
        host = Harness({"g1": ["s1"]})
        host._tell(Opened(1, "", "", ADVERTISED, trusted=False, credentials=credentials))
        host.ask([(b"AUTH", credentials.tokens.get(role, "wrong").encode())])
        if form == "queued":
            host.ask([(b"MULTI",)])
        host.replies()
        arguments = [b"1"] * (1 if name == b"HELLO" else abs(info.arity) - 1)
        host.ask([(name.lower(), *arguments)] * 2 if form == "pipelined" else [(name, *arguments)])
        if any(reply.startswith(b"-NOPERM" if role else b"-NOAUTH") for _, reply in host.replies()):
            assert not host.submits()
        else:
            allowed.add(name.decode())
    assert allowed == set(
        {None: ANYBODY, Role.INGEST: INGEST, Role.READ: READ, Role.ADMIN: ADMIN}[role].split()
    )


@pytest.mark.parametrize("role", Role)
def test_a_guest_must_authenticate_again_after_reset(role):
    credentials, host = Credentials.generate(), Harness({"g1": ["s1"]})
    host._tell(Opened(1, "", "", ADVERTISED, trusted=False, credentials=credentials))
    for command in ((b"AUTH", credentials.tokens[role].encode()), (b"RESET",), (b"SET", b"a", b"1")):
        host.ask([command])
    assert [reply.split()[0] for _, reply in host.replies()] == [b"+OK", b"+RESET", b"-NOAUTH"]
    assert not host.submits()


@contextmanager
def serving(access):
    """A real port in front of a simulated router."""
    port, host = free_port(), Harness({"g1": ["s1"]})
    binding = RedisBinding([], [Listener(port=port, access=access)])

    def deliver(node, message):
        host._tell(message)
        for reply in host._taken("s1/@redis", Message):
            binding.send(node, reply)

    with running(binding, deliver):
        yield port, binding


def ask(connection, line):
    connection.sendall(f"{line}\r\n".encode())
    return connection.recv(4096).split()[0].decode()


@pytest.mark.linux
def test_a_service_tells_its_owner_where_the_token_is(tmp_path):
    with serving(access_in(tmp_path)) as (port, _), connect(port) as owner:
        for line, code in (("PING", b"-NOAUTH"), ("HELLO 3", b"-NOAUTH"), ("AUTH wrong", b"-WRONGPASS")):
            owner.sendall(f"{line}\r\n".encode())
            reply = owner.recv(4096)
            assert reply.startswith(code)
            assert b"tokens/read.token" in reply


@pytest.mark.linux
def test_the_owner_of_a_store_needs_no_token_and_others_do(tmp_path, monkeypatch):
    access = access_in(tmp_path, admits_owner=True)
    token = access.credentials.tokens[Role.READ]
    with serving(access) as (port, _):
        with connect(port) as owner:
            assert ask(owner, "SCRIPT FLUSH") == "+OK"
        as_guest(monkeypatch)
        with connect(port, access) as guest:
            for line, reply in (
                ("PING", "-NOAUTH"),
                ("HELLO 3", "-NOAUTH"),
                (f"AUTH admin {token}", "-WRONGPASS"),
                (f"HELLO 3 AUTH read {token}", "%7"),
                ("CLIENT LIST", "-NOPERM"),
                ("RESET", "+RESET"),
                ("PING", "-NOAUTH"),
                ("*x", "-ERR"),
            ):
                assert ask(guest, line) == reply


def test_a_large_request_is_read_only_after_auth(tmp_path):
    access = access_in(tmp_path, strangers_max=1, stranger_s=600)
    value = b"x" * (2 * READ_BYTES)
    echo = b"*2\r\n$4\r\nECHO\r\n$%d\r\n%s\r\nQUIT\r\n" % (len(value), value)
    auth = f"AUTH {access.credentials.tokens[Role.READ]}"
    with serving(access) as (port, binding), connect(port, access) as client:
        assert ask(client, auth) == "+OK"
        with connect(port, access) as stranger:
            stranger.sendall(echo)
            assert {ask(client, "PING") for _ in range(10)} == {"+PONG"}
            assert 0 < binding.held_bytes < len(value)
            with connect(port, access) as pipelining:
                pipelining.sendall(f"{auth}\r\n".encode() + echo)
                assert value in read_to_end(pipelining)
            assert read_to_end(stranger) == b""


@pytest.mark.parametrize("trusted", [False, True])
@pytest.mark.parametrize(
    ("password", "user", "token", "role"),
    [
        (None, b"default", b"r", Role.READ),
        (None, b"read", b"r", Role.READ),
        (None, b"admin", b"r", None),
        (None, b"admin", b"wrong", None),
        (None, b"default", b"", None),
        (b"secret", b"default", b"secret", Role.ADMIN),
        (b"secret", b"other", b"secret", None),
        (b"secret", b"default", b"secre", None),
        (b"", b"default", b"", None),
    ],
)
def test_auth_gives_only_the_role_that_it_proves_and_reset_takes_it_back(
    trusted, password, user, token, role
):
    credentials = Credentials({Role.READ: "r", Role.ADMIN: "a"}) if password is None else None
    client = Client(
        Opened(1, "", "", ADVERTISED, trusted=trusted, password=password, credentials=credentials), 0.0
    )
    assert client.is_stranger == (password is None and not trusted)
    assert (client.authenticate(user, token), client.role) == (role is not None, role)
    client.reset()
    assert client.role == (Role.ADMIN if trusted else None)
