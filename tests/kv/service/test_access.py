"""Who may use a store of `birdhouse kv serve`, tried as a second Unix user on every port that it opens."""

import errno
import os
import select
import signal
import socket
import stat
import subprocess
from contextlib import suppress

import msgspec
import psutil
import pytest

from kv import service
from kv.messages import AskStatus
from kv.service.access import protect, read_tokens
from kv.service.bootstrap import ensure_store
from kv.service.service import load
from tests.kv.command_line import done, serving
from tests.ports import free_port
from tests.waiting import PATIENCE_S, until
from underlay.errors import InputError
from underlay.hosting.streams import Hello, framed
from underlay.messages import Protocol
from underlay.security.credentials import Role

pytestmark = pytest.mark.linux

OWNER, GUEST = None, 4322
ASK_STATUS = Protocol("kv", AskStatus).encode(AskStatus(1))


def as_users(test):
    return pytest.mark.root(pytest.mark.integration(pytest.mark.needs("redis-cli")(test)))


def redis(uid, port, *command, token=None):
    """The first word of the reply."""
    environment = os.environ | ({"REDISCLI_AUTH": token} if token else {})
    user = {"user": uid, "group": uid, "extra_groups": []} if uid else {}
    words = ["redis-cli", "-c", "-p", str(port), *command]
    result = subprocess.run(
        words, capture_output=True, text=True, check=False, cwd="/", env=environment, **user
    )
    return result.stdout.strip().partition(" ")[0]


def guest_socket():
    guest = socket.socket()
    os.fchown(guest.fileno(), GUEST, -1)
    guest.settimeout(PATIENCE_S)
    return guest


def answers_guest(endpoint, hello):
    """Whether a node reports its status to another user, instead of ending the connection."""
    with guest_socket() as guest, suppress(ConnectionError):
        guest.connect(endpoint)
        guest.sendall(framed(msgspec.msgpack.encode(hello)) + framed(ASK_STATUS))
        return bool(guest.recv(1))
    return False


def listening(process):
    hosts = psutil.Process(process.pid).children()
    sockets = [each for host in hosts for each in host.net_connections("tcp")]
    return {tuple(each.laddr) for each in sockets if each.status == psutil.CONN_LISTEN}


def tokens(folder):
    return read_tokens(folder)[0].tokens


@as_users
@pytest.mark.parametrize("kind", ["primary-backup", "paxos", "sharded"])
def test_another_user_needs_a_token_on_every_port(kind, tmp_path):
    folder, port = tmp_path / "kv", free_port()
    with serving(folder, "--kind", kind, "--hosts", "3", "--port", str(port)) as store:
        read, admin = tokens(folder)[Role.READ], tokens(folder)[Role.ADMIN]
        done("put", "door", "4711", "--dir", folder)
        redis_ports = {("127.0.0.1", port + offset) for offset in range(3)}
        for _, redis_port in redis_ports:
            assert redis(GUEST, redis_port, "GET", "door") == "NOAUTH"
            assert redis(GUEST, redis_port, "DEL", "door") == "NOAUTH"
        assert redis(GUEST, port, "GET", "door", token="wrong") == "NOAUTH"
        assert redis(GUEST, port, "DEL", "door", token=read) == "NOPERM"
        until(lambda: redis(GUEST, port, "GET", "door", token=read) == "4711")
        until(lambda: redis(GUEST, port, "SET", "door", "0815", token=admin) == "OK")
        until(lambda: redis(OWNER, port, "GET", "door") == "0815")

        node_ports = listening(store.process) - redis_ports
        assert len(node_ports) >= 3
        for endpoint in node_ports:
            for token in ("", "wrong", read):
                assert not answers_guest(endpoint, Hello("", token=token)), endpoint
        replica = load(folder).locate(load(folder).tier.groups["g1"][0])
        assert answers_guest(replica, Hello("", token=admin))


@as_users
def test_another_user_cannot_take_the_place_of_a_stopped_host(tmp_path):
    folder = tmp_path / "kv"
    with serving(folder, "--kind", "paxos", "--port", str(free_port())) as store:
        store1, store3 = map(load(folder).locate, ("store1/g1", "store3/g1"))
        os.kill(store.pid_of("store3"), signal.SIGKILL)
        store.until("store3 has ended")
        with guest_socket() as guest:
            guest.bind((store3[0], 0))
            guest.connect(store1)
            guest.sendall(framed(msgspec.msgpack.encode(Hello("store3/g1"))))
            assert received(guest) == b""
        with guest_socket() as listener:
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            listener.bind(store3)
            listener.listen()
            done("put", "door", "4711", "--dir", folder)
            refusals = {replica.host: replica.refusal for replica in service.status(folder).replicas}
            assert "does not belong to the store's owner" in refusals["store3"]
            assert select.select([listener], [], [], 0)[0]
            while select.select([listener], [], [], 0)[0]:
                with listener.accept()[0] as connection:
                    assert received(connection) == b""


def received(connection):
    with suppress(ConnectionError):
        return connection.recv(1)
    return b""


@as_users
def test_new_hosts_and_restored_stores_are_protected_and_tokens_can_change(tmp_path):
    folder, port = tmp_path / "kv", free_port()
    with serving(folder, "--hosts", "3", "--groups", "1", "--port", str(port)) as store:
        old = tokens(folder)[Role.READ]
        done("put", "door", "4711", "--dir", folder)
        assert done("replace", "store3", "--dir", folder) == b"store4\n"
        until(lambda: redis(GUEST, port + 3, "GET", "door", token=old) == "4711")
        assert redis(GUEST, port + 3, "GET", "door") == "NOAUTH"

        (folder / "tokens/read.token").write_text("short")
        store.until("no read token is accepted")
        new = "birdhouse_" + "7" * 20
        (folder / "tokens/read.token").write_text(new)
        for redis_port in (port, port + 1, port + 3):
            until(lambda at=redis_port: redis(GUEST, at, "PING", token=new) == "PONG")
            until(lambda at=redis_port: redis(GUEST, at, "PING", token=old) == "NOAUTH")
        done("backup", tmp_path / "backup", "--dir", folder)
    restored = tmp_path / "restored"
    done("restore", tmp_path / "backup", "--dir", restored)
    with serving(restored, "--port", str(port)):
        assert redis(GUEST, port, "GET", "door", token=new) == "NOAUTH"
        until(lambda: redis(GUEST, port, "GET", "door", token=tokens(restored)[Role.READ]) == "4711")


def test_an_existing_folder_becomes_private_and_keeps_its_tokens(tmp_path):
    tmp_path.chmod(0o755)
    protect(tmp_path)
    first = tokens(tmp_path)
    modes = {path.name: stat.S_IMODE(path.stat().st_mode) for path in tmp_path.rglob("*")}
    assert modes == {"tokens": 0o700, "read.token": 0o600, "admin.token": 0o600}
    assert stat.S_IMODE(tmp_path.stat().st_mode) == 0o700
    (tmp_path / "tokens/read.token").unlink()
    protect(tmp_path)
    assert tokens(tmp_path)[Role.ADMIN] == first[Role.ADMIN]
    assert tokens(tmp_path)[Role.READ] != first[Role.READ]


def test_a_store_that_another_process_is_creating_is_not_a_foreign_folder(tmp_path):
    (tmp_path / "service.json.new").touch()
    ensure_store(tmp_path, "paxos", port=free_port())
    assert load(tmp_path).tier.kind == "paxos"


def test_an_invalid_token_stops_the_start(tmp_path):
    ensure_store(tmp_path, port=free_port())
    protect(tmp_path)
    (tmp_path / "tokens/admin.token").write_text("")
    with pytest.raises(InputError, match=r"admin\.token: must contain one token"):
        service.serve(tmp_path)


def test_a_full_disk_does_not_stop_the_start(tmp_path, monkeypatch):
    def full(_):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr("underlay.support.files.sync_path", full)
    protect(tmp_path)
    assert tokens(tmp_path) == {}
