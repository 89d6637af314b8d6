"""Flipped bits on one of three real hosts: all keep running, and every acknowledged write stays."""

import os
import shutil
import signal
from random import Random

import msgspec
import pytest

from kv import service
from kv.primary_backup.view_change import ViewState
from kv.service import scrubbing
from kv.service.hosting import read_damage
from tests.flips import files_by_kind, flip_somewhere
from tests.kv.service.running import PATIENCE_S, contents, do, running, until, write_backup
from underlay.hosting.disks.opening import rot
from underlay.hosting.disks.rocks import garbage

pytestmark = pytest.mark.integration

KINDS = ("paxos", "sharded", "primary-backup")
HOSTS = ("store1", "store2", "store3")


def whole(now):
    roles = ("leader", "follower", "primary", "backup")
    return now.slots == 16384 and all(replica.role in roles and replica.lag == 0 for replica in now.replicas)


def synced(views_copy):
    return msgspec.msgpack.decode(views_copy.read_bytes()[4:], type=ViewState).synced


class Store:
    """A store that was killed, with data in its tables and in its journals."""

    def __init__(self, tmp_path, kind, rng):
        self.folder, self.rng = tmp_path / "store", rng
        self.values = {b"%03d" % number: rng.randbytes(1000) for number in range(200)}
        items = [(key, value, 0) for key, value in self.values.items()]
        service.restore(write_backup(tmp_path / "file", items, kind), self.folder)
        with running(self.folder):
            self.write()
            self.settle()

    def write(self):
        for key in self.rng.sample(list(self.values), 4):
            self.values[key] = self.rng.randbytes(self.rng.choice([10, 1000, 40_000]))
            do(self.folder, b"SET", key, self.values[key])

    def settle(self):
        until(self.folder, lambda now: whole(now) and all(map(synced, self.folder.glob("*/views.copy"))))

    def check(self, hosts):
        self.write()
        assert contents(self.folder) == [(key, value, 0) for key, value in self.values.items()]
        self.settle()
        assert hosts.ended() == []


@pytest.mark.sweep(3)
@pytest.mark.slow
def test_flips_before_a_start_and_while_serving(tmp_path, monkeypatch, seed):
    rng = Random(seed)
    store = Store(tmp_path, KINDS[seed % 3], rng)
    monkeypatch.setattr(scrubbing, "PAUSE_S", rng.choice([0.2, 600.0]))
    monkeypatch.setattr(garbage, "QUIET_S", rng.choice([0.2, 60.0]))
    monkeypatch.setattr(garbage, "GARBAGE_BYTES_MIN", 0)
    host = store.folder / rng.choice(HOSTS)
    kinds = files_by_kind(host)
    if KINDS[seed % 3] == "primary-backup" and host.name != "store3":
        del kinds[".sst"]  # After a start only the primary's copy counts, until it has sent all of it.
    chosen = rng.sample(sorted(kinds), 3)
    print("flips in", host.name, chosen)
    for kind in ["views.copy"] if "views.copy" in chosen else chosen:  # One of the two copies must stay.
        flip_somewhere(rng.choice(kinds[kind]), rng)
    with running(store.folder) as hosts:
        store.check(hosts)
        os.kill(hosts.pid(host.name), signal.SIGSTOP)  # Or it might delete the file meanwhile.
        for table in files_by_kind(host).get(".sst", ()):
            flip_somewhere(table, rng)
        os.kill(hosts.pid(host.name), signal.SIGCONT)
        store.check(hosts)
    assert not any(read_damage(store.folder / other) for other in HOSTS if other != host.name)
    shutil.rmtree(store.folder)


def test_the_view_service_starts_from_its_copy_after_damage(tmp_path):
    store = Store(tmp_path, "primary-backup", Random(0))
    rot(store.folder / "store3" / "store", 1)
    (store.folder / "store3" / "incarnation").write_bytes(b"\xb1\n")
    with running(store.folder) as hosts:
        store.check(hosts)


@pytest.mark.parametrize("kind", ["paxos", "sharded"])
def test_an_only_replica_stops_at_damage_and_keeps_its_files(tmp_path, kind):
    folder = tmp_path / "store"
    service.restore(write_backup(tmp_path / "file", [(b"old", b"1", 0)], kind), folder, hosts=1, replicas=1)
    with running(folder):
        do(folder, b"SET", b"new", b"2")
    disk = folder / "store1" / "store"
    rot(disk, 1)
    before = {file: file.read_bytes() for file in (*disk.glob("journal-*"), *disk.rglob("*.sst"))}
    assert before

    with running(folder) as hosts:
        (ended,) = hosts.ended(PATIENCE_S)

    assert "there is no other replica" in str(ended)
    assert {file: file.read_bytes() for file in before} == before
