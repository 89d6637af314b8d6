"""`birdhouse kv` with real processes: reads, writes, reconfiguration, failures and restarts."""

from __future__ import annotations

import os
import re
import shutil
import signal
import socket
import subprocess
from pathlib import Path

import pytest
from redis.cluster import RedisCluster

from kv import service as kv_service
from kv.client.tcp_client import StoreFailed
from kv.service.diagnosis import is_healthy
from kv.service.service import load
from tests.kv.command_line import COMMAND, PATIENCE_S, Serving, done, kv, serving
from tests.ports import free_port
from tests.processes import is_alive
from tests.waiting import until
from underlay.hosting.disks.opening import rot
from underlay.hosting.loopback import LocalDevices

pytestmark = pytest.mark.smoke

PHOTOGRAPH = bytes(range(256)) * 234
"""Too large for a log entry."""


def until_replicated(folder: Path) -> None:
    """Wait until every replica has the one key: a primary serves before its backup can take over."""
    until(lambda: all(replica.keys == 1 for replica in kv_service.status(folder).replicas))


@pytest.mark.timeout(180)
@pytest.mark.slow
def test_a_sharded_store_is_served_used_broken_changed_and_found_again(tmp_path: Path) -> None:
    folder, port = tmp_path / "store", free_port()
    photograph = tmp_path / "photograph"
    photograph.write_bytes(PHOTOGRAPH)
    at = ("--dir", folder)
    with serving(folder, "--port", str(port)) as running:
        done("put", "hello", "world", *at)
        done("put", "photo", f"@{photograph}", *at)
        assert done("get", "hello", *at) == b"world"
        assert kv("get", "nothing", *at).returncode == 1
        client = RedisCluster(host="127.0.0.1", port=port)
        for number in range(30):
            client.set(f"obs:{{cam3}}:{number:02}", number)
        assert client.get("photo") == PHOTOGRAPH
        assert done("scan", "obs:", *at).splitlines() == [b"obs:{cam3}:%02d" % number for number in range(30)]
        assert done("range", "obs:{cam3}:07", "obs:{cam3}:09", *at) == b"obs:{cam3}:07\t7\nobs:{cam3}:08\t8\n"
        # A group counts as leaderless while its leader is stalled or being elected.
        healthy = until(lambda: (status := kv("status", *at)).returncode == 0 and status)
        assert b"16384 of 16384 slots are served" in healthy.stdout

        os.kill(running.pid_of("store2"), signal.SIGKILL)
        running.until("store2 has ended")
        degraded = kv("status", *at)
        assert degraded.returncode == 1
        assert re.match(rb"No answer from .*store2", degraded.stdout)
        done("put", "hello", "again", *at)
        assert client.get("photo") == PHOTOGRAPH

        done("move", "0-99", "g2", *at)
        done("join", "g4", "store1", "store3", "store5", *at)
        for group in ("g1", "g2", "g3"):  # wherever the photograph is, it moves
            done("leave", group, *at)
            assert done("get", "photo", *at) == PHOTOGRAPH
        client.close()
    with serving(folder):
        assert done("get", "hello", *at) == b"again"
        assert done("get", "photo", *at) == PHOTOGRAPH
        assert len(done("scan", "obs:", *at).splitlines()) == 30


@pytest.mark.timeout(120)
@pytest.mark.parametrize("kind", ["paxos", "primary-backup"])
@pytest.mark.slow
def test_a_store_of_one_group_survives_the_death_of_its_first_host(kind: str, tmp_path: Path) -> None:
    folder = tmp_path / "store"
    with serving(folder, "--kind", kind, "--port", str(free_port())) as running:
        done("put", "k", "v", "--dir", folder)
        until_replicated(folder)
        os.kill(running.pid_of("store1"), signal.SIGKILL)
        running.until("store1 has ended")
        assert done("get", "k", "--dir", folder) == b"v"
        done("put", "k", "w", "--dir", folder)
        assert done("get", "k", "--dir", folder) == b"w"


@pytest.mark.timeout(120)
@pytest.mark.slow
def test_a_stopped_store_is_not_mistaken_for_the_one_that_has_its_ports(tmp_path: Path) -> None:
    stopped, other, port = tmp_path / "stopped", tmp_path / "other", str(free_port())
    with serving(stopped, "--kind", "paxos", "--port", port):
        pass
    with serving(other, "--kind", "paxos", "--port", port):
        done("put", "k", "v", "--dir", other)
        for command in (("delete", "k"), ("backup", tmp_path / "backup")):
            refused = kv(*command, "--dir", stopped)
            assert (refused.returncode, b"another one has its port" in refused.stderr) == (2, True)
        assert done("get", "k", "--dir", other) == b"v"
    assert not (tmp_path / "backup").exists()


@pytest.mark.timeout(120)
@pytest.mark.slow
def test_nothing_is_left_of_a_store_whose_parent_was_killed(tmp_path: Path) -> None:
    folder, port = tmp_path / "store", free_port()
    output_path = tmp_path / "said"
    with output_path.open("wb") as file:
        command = [*COMMAND, "serve", "--kind", "paxos", "--dir", str(folder), "--port", str(port)]
        process = subprocess.Popen(command, stdout=file, stderr=subprocess.STDOUT)
    running = Serving(process, output_path)
    running.until("ready")
    hosts = [running.pid_of(f"store{number}") for number in (1, 2, 3)]
    process.kill()
    process.wait(PATIENCE_S)
    until(lambda: not any(map(is_alive, hosts)))
    with serving(folder):
        done("put", "k", "v", "--dir", folder)


@pytest.mark.timeout(180)
@pytest.mark.slow
def test_a_full_or_damaged_disk_costs_one_host_and_is_reported(tmp_path: Path) -> None:
    folder = tmp_path / "store"
    with serving(folder, "--kind", "paxos", "--port", str(free_port())) as running:
        done("put", "k", "v", "--dir", folder)
        until_replicated(folder)
        for host in ("store2", "store3"):
            os.kill(running.pid_of(host), signal.SIGKILL)
            running.until(f"{host} has ended")
        until(lambda: not kv_service.status(folder).slots)
        with pytest.raises(StoreFailed, match=r"g1: (1 of 3 replicas answers|no replica answers)"):
            kv_service.get(folder, b"k", deadline_s=0.2)

    full = folder / "store2" / ".incarnation.part"  # the first file that a start writes
    full.symlink_to("/dev/full")
    problem = f"store2 does not start: {full.parent}: No space left on device"
    result = kv("serve", "--dir", folder, "--host", "store2")
    assert (result.returncode, result.stderr.decode()) == (1, f"birdhouse: {problem}\n")

    full.mkdir()  # The failed start removed the link. A folder stays in the way of every start.
    with serving(folder) as running:
        running.until(f"store2 does not start: {full.parent}: Is a directory")
        assert done("get", "k", "--dir", folder) == b"v"
    with serving(folder, "--respawn") as running:
        running.until(f"ends it\nbirdhouse: store2 does not start: {full.parent}: Is a directory")
        assert done("get", "k", "--dir", folder) == b"v"
        rot(folder / "store2" / "store", 1)
        full.rmdir()
        running.until("store2/g1 found damaged data")
        assert is_alive(int(running.said().partition("store2 starts again: process ")[2].split()[0]))


def test_wrong_input_is_one_line_and_leaves_nothing_behind(tmp_path: Path) -> None:
    port = free_port()
    with socket.create_server(("127.0.0.1", port + 1)):
        result = kv("serve", "--kind", "paxos", "--dir", tmp_path / "store", "--port", str(port))
    assert result.returncode == 2
    assert f"port {port + 1} for store2 is already in use" in result.stderr.decode()
    assert not (tmp_path / "store").exists()

    result = kv("get", "k", "--dir", tmp_path / "nowhere")
    assert (result.returncode, len(result.stderr.splitlines())) == (2, 1)
    assert "there is no store" in result.stderr.decode()

    (tmp_path / "mine").write_text("precious")
    result = kv("serve", "--dir", tmp_path)
    assert (result.returncode, len(result.stderr.splitlines())) == (2, 1)
    assert sorted(path.name for path in tmp_path.iterdir()) == ["mine"]


@pytest.mark.timeout(180)
@pytest.mark.slow
def test_a_host_that_missed_a_replacement_serves_with_the_newcomer(tmp_path: Path) -> None:
    folder = tmp_path / "store"
    at = ("--dir", folder, "--deadline", str(PATIENCE_S))
    with serving(folder, "--hosts", "3", "--groups", "1", "--port", str(free_port())) as running:
        done("put", "k", "v", *at)
        until(lambda: all(replica.applied for replica in kv_service.status(folder).replicas))
        os.kill(running.pid_of("store2"), signal.SIGKILL)
        done("put", "k", "w", *at)
        done("replace", "store3", *at)
        running.until("store3 was removed")
        os.kill(running.pid_of("store1"), signal.SIGKILL)
        with LocalDevices(load(folder).site(folder)) as devices:
            devices.start("store2")
            assert done("get", "k", *at) == b"w"
            done("put", "k", "x", *at)

        # Without a majority, nobody can be admitted, so the old host must stay.
        until(lambda: not any(group.leader for group in kv_service.status(folder).groups))
        assert kv("replace", "store4", "--dir", folder, "--deadline", "1").returncode == 1
        assert "store4" in load(folder).tier.hosts


@pytest.mark.timeout(180)
@pytest.mark.slow
@pytest.mark.parametrize(
    "layout", [("--kind", "paxos"), ("--hosts", "4", "--groups", "2")], ids=["paxos", "sharded"]
)
def test_a_layout_from_before_a_replacement_fails_the_status_until_that_is_repeated(tmp_path, layout):
    folder = tmp_path / "store"
    at = ("--dir", folder, "--deadline", str(PATIENCE_S))
    with serving(folder, *layout, "--port", str(free_port())):
        done("put", "k", "v", *at)
        earlier = (folder / "service.json").read_bytes()
        new = done("replace", "store3", *at).decode().strip()
        latest = load(folder)
    (folder / "service.json").write_bytes(earlier)
    with serving(folder):
        remedy = "but service.json lacks it; `birdhouse kv replace store3` lists it again"
        status = until(
            lambda: remedy in " ".join((now := kv("status", "--dir", folder)).stdout.decode().split()) and now
        )
        assert status.returncode == 1
        assert f"{new} is a member of".encode() in status.stdout
        assert f"{new} has replaced store3".encode() in kv("replace", "store3", "store9", *at).stderr
        assert done("replace", "store3", *at).decode().strip() == new
        assert load(folder) == latest
        until(lambda: kv("status", "--dir", folder).returncode == 0)
        assert done("get", "k", *at) == b"v"


@pytest.mark.timeout(180)
@pytest.mark.slow
def test_a_deleted_folder_frees_no_name_and_an_earlier_disk_rejoins(tmp_path: Path) -> None:
    folder = tmp_path / "store"
    at = ("--dir", folder, "--deadline", str(PATIENCE_S))

    def has_full_group() -> bool:
        status = kv_service.status(folder)
        return is_healthy(status) and all(replica.lag == 0 for replica in status.replicas)

    with serving(folder, "--hosts", "3", "--groups", "1", "--port", str(free_port())) as running:
        done("put", "k", "v", *at)
        assert done("replace", "store3", *at) == b"store4\n"
        running.until("store3 was removed")
        shutil.rmtree(folder / "store3")
        assert done("replace", "store1", *at) == b"store5\n"
        again = kv("replace", "store3", *at)
        assert (again.returncode, again.stdout) == (0, b"store4\n")
        assert b"already retired" in again.stderr
        assert b"store4 has replaced it" in kv("serve", "--dir", folder, "--host", "store3").stderr
        assert load(folder).tier.hosts == ("store2", "store4", "store5")

    (folder / "store2").rename(tmp_path / "disk")
    with serving(folder):
        until(has_full_group)
        done("put", "k", "w", *at)
    shutil.rmtree(folder / "store2")
    (tmp_path / "disk").rename(folder / "store2")
    with serving(folder) as running:
        until(has_full_group)
        os.kill(running.pid_of("store4"), signal.SIGKILL)
        assert done("get", "k", *at) == b"w"
        done("put", "k", "x", *at)
