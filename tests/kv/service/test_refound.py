"""Damaged and lost disks with real hosts: healing, and founding a group again."""

import shutil
from hashlib import sha256
from itertools import islice

import pytest

from kv import service
from kv.operations import Operation
from kv.service.diagnosis import disk_reports
from kv.service.recovery.offline import Disks, OfflineReplica
from kv.service.service import load
from kv.slots import slot_of
from tests.kv.service.running import contents, do, running, until, write_backup
from underlay.errors import InputError
from underlay.hosting.disks.opening import lose, rot

pytestmark = [pytest.mark.integration, pytest.mark.timeout(180)]

ITEMS = sorted((b"key%d" % number, b"v", 0) for number in range(200))


def store(tmp_path, kind, items=ITEMS):
    service.restore(write_backup(tmp_path / "file", items, kind), tmp_path / "store")
    return tmp_path / "store"


def refound(folder, group, **options):
    return service.refound(folder, group, confirm=lambda _: True, **options)


@pytest.mark.slow
def test_one_disk_founds_the_group_and_the_old_majority_is_fenced_when_it_returns(tmp_path):
    folder, others = store(tmp_path, "paxos"), ("store1", "store2")
    with running(folder) as hosts:
        do(folder, b"SET", b"x", b"kept")
        until(folder, lambda now: all(replica.keys == len(ITEMS) + 1 for replica in now.replicas))
        hosts.kill("store3")
        do(folder, b"SET", b"x", b"lost")
        lost_version = do(folder, b"BH.VERSION", b"x")
    plan = service.refound(folder, "g1", source="store3", confirm=lambda _: False)
    assert "Lost: the later log entries on store1, store2." in plan.describe()
    for host in others:
        shutil.copytree(folder / host, tmp_path / host)
    rot(folder / "store1" / "store", 1)
    lose(folder / "store2" / "store")
    with pytest.raises(InputError, match="'nope' is not a host of g1"):
        refound(folder, "g1", source="nope")
    with pytest.raises(InputError, match="no intact copy of g1 on store1"):
        refound(folder, "g1", source="store1")

    assert [copy.problem for copy in refound(folder, "g1").copies] == ["damaged", "empty", ""]
    rot(folder / "store1" / "store", 1)
    with running(folder):
        assert do(folder, b"GETSET", b"x", b"new") == b"kept"
        assert do(folder, b"BH.VERSION", b"x") > lost_version
        until(folder, lambda now: all(replica.role in ("leader", "follower") for replica in now.replicas))
    with running(folder):
        now = until(folder, lambda now: now.replicas[0].role in ("leader", "follower"))
        assert [replica.damage_count for replica in now.replicas] == [2, 0, 0]
        (report,) = disk_reports(now.replicas)
        assert "2 times" in report

    for host in others:
        shutil.rmtree(folder / host)
        shutil.copytree(tmp_path / host, folder / host)
    with running(folder, *others):
        now = until(folder, lambda now: all(replica.role != "silent" for replica in now.replicas[:2]))
        assert [replica.role for replica in now.replicas] == ["fenced", "fenced", "silent"]


def test_primary_backup_is_founded_again_without_its_view_service(tmp_path):
    folder = store(tmp_path, "primary-backup")
    with running(folder):
        do(folder, b"SET", b"x", b"kept")
        until(
            folder,
            lambda now: (
                all(replica.keys == len(ITEMS) + 1 for replica in now.replicas)
                or not do(folder, b"SET", b"x", b"kept")
            ),
        )
    for host in ("store1", "store3"):
        shutil.rmtree(folder / host)
    assert refound(folder, "g1").source.host == "store2"
    with running(folder):
        assert contents(folder) == [*ITEMS, (b"x", b"kept", 0)]


@pytest.mark.slow
def test_a_group_and_a_controller_that_missed_moves_agree_with_the_rest(tmp_path):
    folder = store(tmp_path, "sharded")
    with running(folder) as hosts:
        until(folder, lambda now: all(replica.applied for replica in now.replicas))
        hosts.kill("store3")
        for slots, group in (("0-499", "g2"), ("9000-9499", "g1"), ("500-999", "g2")):
            last = service.move(folder, slots, group)
    refound(folder, "ctl", source="store3")
    assert refound(folder, "g1", source="store3").lost_slots == ((9000, 9499),)
    kept = [item for item in ITEMS if not 9000 <= slot_of(item[0]) <= 9499]
    with running(folder):
        assert contents(folder) == kept != ITEMS
        assert service.move(folder, "0-999", "g1") == last + 1
        assert contents(folder) == kept


@pytest.mark.slow
def test_missing_large_values_are_taken_from_other_disks_or_reported(tmp_path):
    found, lost = (b"found", b"a" * 99_000, 0), (b"lost", b"b" * 99_000, 0)
    folder = store(tmp_path, "sharded", [found, lost])
    with Disks(folder, load(folder)) as disks:
        for name in (*disks.replicas("g1"), *disks.replicas("g2")):
            blobs = OfflineReplica(disks, name).blobs
            for _, value, _ in [found, lost] if name.startswith("store1") else [lost]:
                blobs.delete(sha256(value).digest())
            disks.commit(name)
    assert sum(refound(folder, group, source="store1").lost_values for group in ("g1", "g2")) == 1
    slot = slot_of(b"lost")
    with running(folder):
        assert contents(folder) == [found]
        service.move(folder, str(slot), "g2" if slot < 8192 else "g1")


@pytest.mark.slow
def test_a_disk_that_stopped_in_the_middle_of_an_expiry_founds_a_group_that_serves(tmp_path):
    folder, keys = store(tmp_path, "paxos"), [b"{a}%d" % number for number in range(20)]
    with Disks(folder, load(folder)) as disks:
        replica = OfflineReplica(disks, "store1/g1")
        for key in keys:
            replica.execute((b"SET", key, b"v", b"PX", b"1"))
        expiry = replica.machine.execute_steps(Operation((b"@tick",)), replica.stored.time_s + 1.0)
        assert len(list(islice(expiry, 5))) == 5
        replica.stored.checkpoint()
        disks.commit("store1/g1")
    refound(folder, "g1", source="store1")
    with Disks(folder, load(folder)) as disks:
        assert OfflineReplica(disks, "store2/g1").machine.query((b"GET", b"key1")).value == b"v"
    with running(folder):
        # Until the leader has deleted the expired keys, a backup has them, with their past deadlines.
        until(folder, lambda now: all(replica.keys == len(ITEMS) for replica in now.replicas))
        assert contents(folder) == ITEMS


@pytest.mark.slow
def test_an_interrupted_refounding_blocks_the_store_until_it_is_repeated(tmp_path, monkeypatch):
    def interrupted(*_):
        raise KeyboardInterrupt

    folder = store(tmp_path, "paxos")
    with monkeypatch.context() as patch:
        patch.setattr(OfflineReplica, "_copy_to", interrupted)
        with pytest.raises(KeyboardInterrupt):
            refound(folder, "g1", source="store2")
    with pytest.raises(InputError, match="refounding of g1 was interrupted"):
        service.serve(folder)
    assert refound(folder, "g1").source.host == "store2"
    with running(folder):
        assert contents(folder) == ITEMS
