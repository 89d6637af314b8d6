"""A service with one replica, and the move to a larger cluster."""

import json
from contextlib import ExitStack

import pytest
from msgspec.structs import replace

from gateway.api_client import ApiClient, ApiError
from gateway.cluster.config import load, read_text
from gateway.cluster.folder import ensure_local, identity_in, save_text, store_of
from gateway.cluster.text import with_value
from gateway.service import cluster_revocation
from gateway.service.ports import chosen_ports
from kv import service
from tests.gateway.service.administration import admin_token, birdhouse, create, deliver, tokens
from tests.gateway.service.served import Served, served
from tests.ports import free_port
from tests.waiting import until
from underlay.errors import InputError
from underlay.hosting.disks.opening import rot
from underlay.security.credentials import Credentials

PHOTOGRAPH = b"\xff\xd8\xff" + b"robin" * 20_000 + b"\xff\xd9"
TOPIC = "/api/v1/topics/birdhouse/nest/temperature"
SETTINGS = """
[storage.kinds.photograph]
keep_days = 7
[ingest]
shared_token = false
[[gateway.route]]
to = "drop"
"""


def move(old, new, names="abc", exit_code=0):
    hosts = [f"{name}=10.0.0.{number}" for number, name in enumerate(names, 1)]
    return birdhouse("cluster", "init", new, *hosts, "--from", old, exit_code=exit_code)


def test_the_number_of_replicas_is_remembered_and_fixed(tmp_path):
    with pytest.raises(InputError, match="must be 1 or 3"):
        ensure_local(tmp_path, replicas=2)
    for replicas in (1, None, 1):
        ensure_local(tmp_path, replicas=replicas)
        assert list(load(tmp_path).hosts) == ["store1"]
    with pytest.raises(InputError, match="was created with --replicas 1"):
        ensure_local(tmp_path, replicas=3)


def test_a_move_keeps_the_authority_the_tokens_and_the_settings(tmp_path):
    old, new = tmp_path / "old", tmp_path / "new"
    ensure_local(old, replicas=1, pack=True, http=20000)
    save_text(old, read_text(old) + SETTINGS)
    move(old, new)
    before, after = load(old), load(new / "a")
    storage = replace(before.storage, groups=3, replicas=3)
    assert after == replace(before, id=after.id, hosts=after.hosts, local=False, storage=storage)
    assert after.id != before.id
    assert (new / "a/ca.pem").read_bytes() == (old / "ca.pem").read_bytes()
    assert tokens(new / "a") == tokens(old)
    assert (new / "ca.key").stat().st_mode & 0o077 == 0
    assert "there is no ca.key" in move(new / "a", tmp_path / "other", exit_code=2)
    assert not (tmp_path / "other").exists()


def test_a_revoked_machine_stays_out_when_its_name_returns_two_moves_later(tmp_path):
    first = create(tmp_path / "first", "abc")
    stolen = deliver(first, "c")
    cluster_revocation.begin(first, ["c"])
    move(first, tmp_path / "second", "ab")
    move(tmp_path / "second", tmp_path / "third", "abc")
    assert load(stolen).certificate_names["c"] not in load(tmp_path / "third").certificate_names.values()
    assert not tokens(stolen) & tokens(tmp_path / "third")
    with pytest.raises(InputError, match="never replaced"):
        cluster_revocation.begin(tmp_path / "third", ["c"], replaced=True)

    Credentials.load(stolen / "tokens").save(first / "tokens")  # as after an interrupted revocation
    assert "tokens of a revoked machine" in move(first, tmp_path / "fourth", exit_code=2)


@pytest.mark.integration
@pytest.mark.slow
def test_one_replica_survives_a_kill_and_keeps_damaged_files(tmp_path):
    folder = tmp_path / "data"
    with served(folder, "--replicas", "1") as first:
        first.patiently(TOPIC, b"21.5")
        for number in range(5):
            first.patiently(f"/api/v1/topics/birdhouse/box{number}/photograph", PHOTOGRAPH)
        first.kill()
    # A commit for another reason may have taken a photograph along.
    assert sum(file.read_bytes().count(PHOTOGRAPH) for file in folder.glob("data/*-gateway/store")) < 5
    with served(folder) as second:
        assert len(service.scan(store_of(folder), b"obs:")) == 6
        until(lambda: b'"box4"' in second.patiently("/api/v1/devices"), 0.2)

    store = folder / "data/store1/store"
    rot(store, 8000)
    journals = {file: file.read_bytes() for file in store.glob("journal-*")}
    with Served(folder) as third:
        third.until("there is no other replica")
    assert {file: file.read_bytes() for file in store.glob("journal-*")} == journals


@pytest.mark.integration
@pytest.mark.slow
def test_a_device_needs_no_change_after_the_documented_move(tmp_path):
    home, farm, backup = tmp_path / "home", tmp_path / "new/farm", tmp_path / "home.backup"
    port = free_port()
    hosts = [f"{name}=127.{port >> 8}.{port & 255}.{number}" for number, name in enumerate("abc", 1)]
    ports = [f"--port={name}={number}" for name, number in chosen_ports(port, {"nodes": port + 6}).items()]
    assert "1 group of 1 replica" in birdhouse("cluster", "init", "--pack", home, hosts[0], *ports)
    admin = ApiClient(load(home).urls, admin_token(home), home / "ca.pem")

    def send(token, value):
        try:
            return ApiClient(load(home).urls, token, home / "ca.pem").request("POST", TOPIC, value)
        except ApiError:
            return None

    def add_device():
        return json.loads(admin.request("POST", "/api/v1/device-tokens/nest"))["token"]

    with served(deliver(home, "a"), "--host", "a") as old:
        revoked = add_device()
        admin.request("DELETE", "/api/v1/device-tokens/nest")
        token = add_device()
        until(lambda: send(token, b"21.5"), 0.2)
        birdhouse("cluster", "init", farm, *hosts, "--from", home, "--groups", 1)
        save_text(old.folder, with_value(read_text(old.folder), "ports", "http", port + 4))
        old.until("a-gateway restarts")
        until(lambda: send(token, b"21.5") is None, 0.2)
        birdhouse("kv", "backup", backup, "--dir", home)

    with ExitStack() as stack:
        machines = [stack.enter_context(Served(deliver(farm, name), "--host", name)) for name in "abc"]
        for machine in machines:
            machine.until("ready; ")
        birdhouse("kv", "restore", backup, "--dir", farm, "--merge")
        for machine in machines:  # at once, without waiting for a gateway's regular search
            assert b'"nest"' in machine.patiently("/api/v1/devices")
        until(lambda: send(token, b"22.5"), 0.2)
        assert send(revoked, b"99") is None
        rows = machines[1].patiently("/api/v1/devices/nest/temperature/observations?format=csv")
        assert {row.rpartition(b",")[2] for row in rows.splitlines()[1:]} == {b"21.5", b"22.5"}
        as_old_machine = replace(store_of(farm), identity=identity_in(home / "a"))
        assert {replica.role for replica in service.status(as_old_machine).replicas} == {"silent"}
