"""Replacement, backup and restore, with real services on loopback addresses and in separate folders."""

import re
import shutil
from contextlib import ExitStack

import pytest

from birdhouse import import_files, undo_import
from gateway.cluster.config import load, read_text
from gateway.cluster.folder import ensure_local, save_text, store_of
from gateway.cluster.text import with_value
from gateway.service import cluster_admin, cluster_replacement
from gateway.service.cluster_replacement import begin, finish
from gateway.service.ports import chosen_ports
from kv import service
from kv.service.diagnosis import is_healthy
from tests.gateway.service.administration import birdhouse, init_cluster
from tests.gateway.service.served import Served, served
from tests.ports import free_port
from tests.waiting import PATIENCE_S, until
from underlay.errors import InputError, RunFailed


@pytest.fixture
def admin(tmp_path):
    return init_cluster(tmp_path / "admin")


def all_vote(store):
    return all(replica.role in ("leader", "follower") for replica in service.status(store).replicas)


def test_replacement_needs_a_majority_of_the_others(admin, monkeypatch):
    monkeypatch.setattr(cluster_replacement, "MAJORITY_S", 0.0)
    with pytest.raises(RunFailed, match="without a, ctl has 0 of 3 votes"):
        begin(admin, "a", force=True)
    assert load(admin).hosts["a"].generation == 1


@pytest.mark.integration
@pytest.mark.slow
def test_the_founder_is_replaced_at_a_new_address_while_its_old_machine_runs(admin, tmp_path):
    def copy(host, name):
        return shutil.copytree(admin / host, tmp_path / name, dirs_exist_ok=True)

    with ExitStack() as machines:
        for host in "abc":
            machines.enter_context(Served(copy(host, host), "--host", host))
        until(lambda: all_vote(store_of(admin)))
        birdhouse("kv", "put", "key", "kept", "--dir", admin, "--deadline", PATIENCE_S)
        with pytest.raises(InputError, match="a is running"):
            begin(admin, "a")
        address = load(admin).hosts["a"].address + "0"
        assert begin(admin, "a", address, force=True)
        machines.enter_context(Served(copy("a", "new"), "--host", "a"))
        with pytest.raises(RunFailed, match="not yet in use on b, c"):
            finish(admin, "a", 0.0, print)
        until(lambda: service.status(store_of(admin)).replicas[0].role == "joining")

        def obstacle():
            with pytest.raises(RunFailed) as failure:
                finish(admin, "a", 0.0, print)
            return str(failure.value)

        copy("b", "b")
        (admin / "c/cluster.toml").write_text("keep_dyas = 30\n" + read_text(admin))
        copy("c", "c")
        until(lambda: "c has rejected its settings" in obstacle(), 0.2)
        save_text(tmp_path / "c", read_text(admin))
        assert "Continuing" in birdhouse("cluster", "replace", "a", "--dir", admin, "--deadline", PATIENCE_S)
        until(lambda: [replica.keys for replica in service.status(store_of(admin)).replicas[3:]] == [1, 1, 1])
        assert birdhouse("kv", "get", "key", "--dir", tmp_path / "new") == "kept"
        seen_by_old = service.status(store_of(tmp_path / "a")).replicas
        assert {replica.role for replica in seen_by_old if replica.host != "a"} == {"silent"}


@pytest.mark.integration
@pytest.mark.slow
def test_a_copied_store_in_a_local_service_is_shown_and_replaced(tmp_path):
    folder = tmp_path / "service"
    with served(folder):
        service.put(store_of(folder), b"k", b"v", deadline_s=PATIENCE_S)
        until(lambda: is_healthy(service.status(store_of(folder))), 0.2)
    shutil.rmtree(folder / "data/store3/store")
    shutil.copytree(folder / "data/store2/store", folder / "data/store3/store")
    with served(folder) as running:
        sample = b'birdhouse_replica_joining{group="g1",host="store3"} 1'
        until(lambda: sample in running.patiently("/metrics"), 0.2)
        until(
            lambda: all(r.copy_of for r in service.status(store_of(folder)).replicas if r.host == "store3"),
            0.2,
        )
        birdhouse("kv", "replace", "store3", "--dir", folder)
        until(lambda: is_healthy(service.status(store_of(folder))), 0.2)
        assert service.get(store_of(folder), b"k") == b"v"


@pytest.mark.integration
@pytest.mark.slow
def test_a_local_service_is_repaired_backed_up_and_restored(tmp_path):
    old, new, file = tmp_path / "old", tmp_path / "new", tmp_path / "backup"
    values = {b"{a}1": b"", b"{a}2": b"\xff", b"{a}3": bytes(1 << 20), b"b": b"old"}
    ensure_local(new, **chosen_ports(free_port(), {}))
    save_text(new, with_value(read_text(new), "storage", "keep_bytes", 70))
    with Served(new) as target, served(old) as source:
        for key, value in values.items():
            service.put(store_of(old), key, value, deadline_s=PATIENCE_S)
        source.patiently("/api/v1/topics/birdhouse/d/temperature", b"1")
        (tmp_path / "shed.csv").write_text("time,temperature\n2025-05-01T10:00Z,10\n")
        imported = import_files(tmp_path / "shed.csv", old)
        (old / "data/store2/store/mark").touch()
        birdhouse("kv", "replace", "store2", "--dir", old)
        assert not (old / "data/store2/store/mark").exists()
        birdhouse("kv", "backup", file, "--dir", old)
        assert service.scan(store_of(old), b"obs:")

        target.until("ready; ")
        birdhouse("kv", "restore", file, "--dir", new)
        store = store_of(new)
        assert {key: service.get(store, key) for key in values} == values
        target.patiently("/api/v1/retention")  # waits for a sweep
        assert service.scan(store, b"obs:")
        code = re.search(r"cluster confirm (\w+)", birdhouse("cluster", "check", "--dir", new))[1]
        target.until(f"birdhouse cluster confirm {code} --dir {new}")
        assert b'birdhouse_settings_rejected{host="store1"} 1' in target.patiently("/metrics")
        target.patiently("/api/v1/topics/birdhouse/d/temperature", b"2")  # It exceeds the held limit.
        assert "the limits apply" in birdhouse("cluster", "confirm", code, "--dir", new)
        with pytest.raises(OSError, match="413"):
            target.request("/api/v1/topics/birdhouse/d/temperature", b"3")
        until(lambda: not service.scan(store, b"obs:"), 0.2)

        with pytest.raises(InputError, match="cannot be undone"):
            undo_import(imported.id, new)
        service.put(store, b"b", b"new")
        service.delete(store, b"{a}2")
        with pytest.raises(InputError, match="not empty"):
            cluster_admin.restore(new, file)
        birdhouse("kv", "restore", file, "--dir", new, "--merge")
        assert {key: service.get(store, key) for key in values} == values | {b"b": b"new"}
        with pytest.raises(InputError, match="cannot be undone"):
            undo_import(imported.id, new)
