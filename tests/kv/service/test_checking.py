"""Real hosts find a replica that was altered while they were stopped, keep its data and rebuild it."""

import shutil

import pytest

from birdhouse.cli.store.kv_check import show_checks
from birdhouse.cli.store.kv_tables import show
from kv import service
from kv.operations import Operation
from kv.service.diagnosis import differences, disk_reports
from kv.service.recovery.offline import Disks, OfflineReplica
from kv.service.service import load
from kv.service.status import GroupStatus, ReplicaStatus, StoreStatus
from kv.slots import SLOTS
from tests.kv.service.running import PATIENCE_S, contents, do, running, until, write_backup


@pytest.mark.integration
def test_an_altered_folder_is_kept_and_rebuilt(tmp_path):
    folder = tmp_path / "store"
    items = [(b"%04d" % number, b"right", 0) for number in range(1500)]
    service.restore(write_backup(tmp_path / "file", items), folder)
    with Disks(folder, load(folder)) as disks:
        replica = OfflineReplica(disks, "store1/g1")
        replica.keys.execute(Operation((b"SET", b"0007", b"wrong")), 0.0)
        replica.stored.checkpoint()
        disks.commit("store1/g1")
    with running(folder):
        now = until(folder, lambda now: now.replicas[0].kept and now.replicas[0].verdict == "equal")
        (group,) = service.check(folder)
        assert group.passed
        assert contents(folder) == items
    (kept,) = now.replicas[0].kept
    assert [replica.kept for replica in now.replicas[1:]] == [(), ()]
    assert disk_reports(now.replicas) == []
    assert kept in differences(now.replicas)[0]
    shutil.rmtree(folder / "store1" / "store")
    shutil.move(f"{kept}/store", folder / "store1")
    with Disks(folder, load(folder)) as disks:
        old_values = {key: value for _, key, value, _ in OfflineReplica(disks, "store1/g1").keys.export()}
    assert (len(old_values), old_values[b"0007"]) == (len(items), b"wrong")


@pytest.mark.integration
def test_an_altered_primary_is_disputed_until_the_group_is_refounded(tmp_path, monkeypatch):
    folder = tmp_path / "store"
    service.restore(write_backup(tmp_path / "file", [(b"key", b"right", 0)], "primary-backup"), folder)

    def wait_for(verdict):
        until(folder, lambda now: [replica.verdict for replica in now.replicas].count(verdict) == 2)

    with running(folder):
        wait_for("equal")
    with Disks(folder, load(folder)) as disks:
        replica = OfflineReplica(disks, "store1/g1")
        replica.keys.execute(Operation((b"SET", b"key", b"wrong")), 0.0)
        replica.stored.checkpoint()
        disks.commit("store1/g1")
    with running(folder):
        wait_for("disputed")
        with monkeypatch.context() as patch:
            # Only the wait for a leader may run out. The statuses before and after it must arrive.
            patch.setattr("kv.service.checking._LEADER_S", 2.0)
            patch.setattr("kv.service.connection._TRY_S", PATIENCE_S)
            assert "known to differ" in service.check(folder, deadline_s=PATIENCE_S)[0].problem
    service.refound(folder, "g1", source="store2", confirm=lambda plan: True)
    with running(folder):
        wait_for("equal")
        assert do(folder, b"GET", b"key") == b"right"


@pytest.mark.parametrize(
    ("verdict", "healthy", "sentence"),
    [
        ("equal", True, ""),
        (None, True, ""),
        ("diverged", False, "store1/g1 differs from the majority"),
        ("disputed", False, "g1: the replicas differ"),
    ],
)
def test_status_fails_while_replicas_differ(verdict, healthy, sentence, capsys):
    replicas = (
        ReplicaStatus("store1", "g1", "follower", verdict=verdict),
        ReplicaStatus("store2", "g1", "leader"),
    )
    group = GroupStatus("g1", "store2", ("store1", "store2"), SLOTS, ((0, SLOTS - 1),), {}, 0, None)
    assert show(StoreStatus(replicas, (group,)), as_json=False) is healthy
    assert sentence in capsys.readouterr().out


@pytest.mark.parametrize(
    ("verdicts", "passed", "text"),
    [
        ({"a": "equal", "b": "equal"}, True, "g1 at log position 7: equal on a, b\n"),
        ({"a": None}, True, "only one replica"),
        ({"a": "equal", "b": "equal", "c": None}, False, "equal on a, b; not compared on c"),
        ({"a": "diverged", "b": "equal", "c": "equal"}, False, "differs from the majority on a,"),
        ({"a": "disputed", "b": "disputed"}, False, "differs among a, b;"),
    ],
)
def test_a_check_passes_only_if_all_replicas_are_equal(verdicts, passed, text, capsys):
    assert show_checks([service.GroupCheck("g1", verdicts, 7)], as_json=False) is passed
    assert text in capsys.readouterr().out


@pytest.mark.integration
def test_a_group_that_has_left_is_not_asked(tmp_path):
    folder = tmp_path / "store"
    service.restore(write_backup(tmp_path / "file", [(b"key", b"1", 0)], "sharded"), folder, hosts=1)
    with running(folder):
        do(folder, b"GET", b"key")
        service.leave(folder, "g1", deadline_s=PATIENCE_S)
        assert {group.group: group.problem for group in service.check(folder)} == {"ctl": "", "g2": ""}
