"""Real hosts that start with another host's folder."""

import shutil

import pytest

from kv import service
from kv.service.diagnosis import disk_reports, is_healthy
from kv.service.service import Service, save
from kv.service.status import VOTER_ROLES
from kv.tiers import tier
from tests.kv.command_line import serving
from tests.kv.service.running import contents, do, running, until, write_backup
from tests.ports import free_port
from tests.releases import unpack_release

pytestmark = [pytest.mark.integration, pytest.mark.slow, pytest.mark.timeout(180)]

ITEMS = sorted((b"key%d" % number, b"v", 0) for number in range(50))


def store(tmp_path, kind):
    folder = tmp_path / "store"
    service.restore(write_backup(tmp_path / "file", ITEMS, kind), folder)
    with running(folder):
        until(folder, is_healthy)
    return folder


def copy(folder, source, target):
    shutil.rmtree(folder / target, ignore_errors=True)
    shutil.copytree(folder / source, folder / target)


def swap(folder, first, second):
    for source, target in ((first, "aside"), (second, first), ("aside", second)):
        (folder / source).rename(folder / target)


def copies(now):
    return {(replica.host, replica.copy_of) for replica in now.replicas if replica.copy_of}


@pytest.mark.parametrize("kind", ["paxos", "sharded"])
def test_a_copy_gets_no_vote_until_it_is_emptied(tmp_path, kind):
    folder = store(tmp_path, kind)
    copy(folder, "store1", "store3")
    with running(folder) as hosts:
        assert do(folder, b"INCR", b"tickets") == 1
        # The copy follows the log, so a leader has heard it.
        now = until(folder, lambda now: copies(now) and all(replica.lag == 0 for replica in now.replicas))
        assert {replica.role for replica in now.replicas if replica.host == "store3"} == {"joining"}
        assert not is_healthy(now)
        (report,) = disk_reports(now.replicas)
        assert report.startswith("store3 has a copy of the data of store1")
        hosts.kill("store3")
        shutil.rmtree(folder / "store3")
        hosts.start("store3")
        until(folder, is_healthy)
        hosts.kill("store1")
        assert do(folder, b"INCR", b"tickets") == 2


def test_a_folder_that_was_copied_before_the_first_start_is_named(tmp_path):
    folder = tmp_path / "store"
    folder.mkdir()
    save(folder, Service(tier("paxos", ["store1", "store2", "store3"])))
    with running(folder, "store1"):
        until(folder, lambda now: now.replicas[0].role == "joining")
    copy(folder, "store1", "store2")
    with running(folder):
        now = until(folder, lambda now: all(replica.role != "silent" for replica in now.replicas))
        assert copies(now) == {("store2", "store1")}
    shutil.rmtree(folder / "store2")
    with running(folder):
        until(folder, is_healthy)


def test_swapped_folders_serve_again_when_they_are_swapped_back(tmp_path):
    folder = store(tmp_path, "paxos")
    swap(folder, "store1", "store3")
    with running(folder):
        until(folder, lambda now: copies(now) == {("store1", "store3"), ("store3", "store1")})
    swap(folder, "store1", "store3")
    with running(folder):
        until(folder, is_healthy)
        assert contents(folder) == ITEMS


def test_members_that_already_share_an_identity_are_repaired_as_the_status_says(tmp_path, monkeypatch):
    folder = store(tmp_path, "paxos")
    copy(folder, "store1", "store3")
    with monkeypatch.context() as earlier:
        earlier.setenv("PYTHONPATH", str(unpack_release("0.10.0", tmp_path / "release")))
        with serving(folder, "--port", str(free_port())):
            until(folder, lambda now: all(replica.role in VOTER_ROLES for replica in now.replicas))
    with running(folder) as hosts:
        now = until(
            folder, lambda now: now.slots and all(replica.role in VOTER_ROLES for replica in now.replicas)
        )
        assert not is_healthy(now)
        (report,) = disk_reports(now.replicas)
        assert "store3 and store1 share one identity" in report
        assert "start store3 without its data" in report
        hosts.kill("store3")
        shutil.rmtree(folder / "store3")
        hosts.start("store3")
        until(folder, is_healthy)
        assert contents(folder) == ITEMS


def test_in_primary_backup_a_copy_is_a_new_server(tmp_path):
    folder = store(tmp_path, "primary-backup")
    copy(folder, "store1", "store2")
    with running(folder) as hosts:
        assert do(folder, b"INCR", b"tickets") == 1
        until(folder, lambda now: is_healthy(now) and len(now.groups[0].members) == 2)
        hosts.kill("store1")
        assert do(folder, b"INCR", b"tickets") == 2
