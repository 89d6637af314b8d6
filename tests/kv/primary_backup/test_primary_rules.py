"""One directed test for each rule of the primary. The test plays the backup and the view service."""

import msgspec
import pytest

from kv.operations import Operation
from kv.primary_backup import Settings
from kv.primary_backup.journal import State
from kv.primary_backup.messages import (
    Chunk,
    ChunkStored,
    Confirm,
    Confirmed,
    Flush,
    Forward,
    Forwarded,
    Logged,
    Ping,
    View,
    Viewed,
)
from kv.state import transfer
from tests.kv.primary_backup.scripted import OTHER, THIRD, Replica, entry

BACKUP = OTHER.address
STRANGERS = pytest.mark.parametrize(("sender", "view"), [(BACKUP, 1), (BACKUP, 3), (THIRD.address, 2)])


def transferring(**settings):
    """The primary of view 2, which has sent its empty state."""
    primary = Replica(**settings)
    primary.enter(2, primary.member, OTHER)
    assert len(primary.take(Chunk)) == 1
    return primary


def transferring_many_chunks():
    primary = Replica(checkpoint_operations=1, message_bytes_max=1)
    primary.enter(1, primary.member)
    primary.write(b"a")
    primary.wait(0.0)
    primary.enter(2, primary.member, OTHER)
    return primary


def synced(**settings):
    primary = transferring(**settings)
    primary.receive(BACKUP, ChunkStored(2, next=1, complete=True))
    assert [ping.synced for ping in primary.take(Ping)] == [False, True]
    return primary


def sent_positions(primary):
    return [sent.first + place for sent in primary.take(Forward) for place in range(len(sent.entries))]


# Writes


def test_a_write_waits_for_the_disk_of_the_backup():
    primary = synced()
    primary.write(b"a")
    primary.write(b"b")
    assert (primary.answered, primary.value) == ([], None)
    primary.receive(BACKUP, Forwarded(2, through=1))
    assert (primary.answered, primary.value) == ([b"a"], b"a")


@pytest.mark.parametrize("start", [transferring, synced])
def test_a_write_waits_for_the_disk_of_the_primary(start):
    primary = start()
    primary.write(b"a", durable=False)
    primary.write(b"b", durable=False)
    primary.receive(BACKUP, Forwarded(2, through=2))
    assert primary.answered == []
    primary.receive(primary.address, Logged(office=2, through=1))
    assert primary.answered == [b"a"]


def test_a_sync_from_an_earlier_term_as_primary_does_not_count():
    primary = transferring()
    primary.write(b"a", durable=False)
    primary.receive(primary.address, Logged(office=1, through=1))
    assert primary.answered == []


def test_a_sync_still_counts_after_a_change_of_backup():
    primary = synced()
    primary.write(b"a", durable=False)
    primary.enter(3, primary.member)
    primary.write(b"b")
    assert primary.answered == [b"a", b"b"]


@STRANGERS
def test_only_the_backup_of_this_view_acknowledges_a_write(sender, view):
    primary = synced()
    primary.write(b"a")
    primary.receive(sender, Forwarded(view, through=1))
    assert primary.answered == []


def test_a_silent_backup_is_needed_until_a_view_removes_it():
    primary = synced()
    primary.write(b"a")
    primary.read("read")
    primary.node.on_peer_down(primary, BACKUP)
    primary.wait(3.0)
    primary.write(b"b")
    primary.read("later read")
    assert primary.answered == []
    primary.enter(3, primary.member)
    assert primary.answered == ["read", "later read", b"a", b"b"]
    primary.receive(BACKUP, Forwarded(2, through=1))
    primary.node.on_peer_down(primary, BACKUP)


def test_only_chosen_positions_are_announced_as_chosen():
    primary = synced()
    primary.write(b"a")
    primary.write(b"b")
    assert primary.take(Forward)[1] == Forward(2, 2, (entry(b"b", time_s=primary.unix_now),), chosen=0)
    primary.receive(BACKUP, Forwarded(2, through=2))
    primary.wait(0.35)
    assert primary.take(Forward) == [Forward(2, first=3, entries=(), chosen=2)]


@pytest.mark.parametrize("checkpoint_operations", [1, 2, 1000])
def test_a_restart_keeps_each_answered_write_once(checkpoint_operations):
    primary = transferring(checkpoint_operations=checkpoint_operations)
    for suffix in (b"a", b"b", b"c"):
        primary.write(suffix)
        primary.wait(0.0)
    assert len(list(primary.store.scan(b"l", b"m"))) == 3 % checkpoint_operations
    primary.restart()
    primary.take_over(3)
    assert primary.value == b"abc"


# When the backup may take over


def test_a_backup_is_not_synced_before_it_has_stored_the_last_chunk():
    primary = transferring()
    primary.receive(BACKUP, ChunkStored(2, next=0, complete=True))
    primary.receive(BACKUP, Forwarded(2, through=0, complete=True))
    assert not primary.next_ping().synced


@STRANGERS
def test_only_the_backup_of_this_view_acknowledges_a_chunk(sender, view):
    primary = transferring()
    primary.receive(sender, ChunkStored(view, next=1, complete=True))
    assert not primary.next_ping().synced


def test_a_backup_is_not_synced_before_it_has_the_writes_answered_without_it():
    primary = transferring()
    primary.write(b"a")
    primary.write(b"b")
    assert (primary.answered, sent_positions(primary)) == ([b"a", b"b"], [])
    primary.receive(BACKUP, ChunkStored(2, next=1, complete=True))
    assert sent_positions(primary) == [1, 2]
    primary.receive(BACKUP, Forwarded(2, through=1))
    assert not primary.next_ping().synced
    primary.receive(BACKUP, Forwarded(2, through=2))
    assert primary.next_ping().synced


def test_a_backup_is_not_synced_before_it_has_a_chosen_write_that_is_still_executing(monkeypatch):
    monkeypatch.setattr("kv.state.stored.STEP_WORK", 1)
    primary = transferring()
    primary.write(b"a")
    assert primary.answered == []
    primary.receive(BACKUP, ChunkStored(2, next=1, complete=True))
    primary.wait(0.0)
    assert primary.answered == [b"a"]
    assert not primary.next_ping().synced
    primary.receive(BACKUP, Forwarded(2, through=1))
    assert primary.next_ping().synced


def test_a_backup_is_not_synced_before_it_has_the_large_objects():
    primary = transferring()
    primary.receive(BACKUP, ChunkStored(2, next=1, complete=False))
    assert not primary.next_ping().synced
    assert primary.take(Forward), "the primary asks again"
    primary.receive(BACKUP, Forwarded(2, through=0, complete=True))
    assert primary.next_ping().synced


def test_the_transferred_state_includes_the_writes_proposed_in_earlier_views():
    """Their large objects went to the previous backup. The new one vouches only for those of its state."""
    primary, backup = synced(in_flight_max=1), Replica("new/g1")
    primary.write(b"a")
    primary.write(b"b")
    for replica in (primary, backup):
        replica.enter(3, primary.member, backup.member)
    primary.write(b"c")
    primary.deliver(Chunk, backup)
    assert backup.value == b"ab"


def test_entries_continue_just_after_a_state_that_changed_during_its_transfer():
    primary, backup = transferring_many_chunks(), Replica(BACKUP)
    backup.enter(2, primary.member, backup.member)
    primary.write(b"b")
    primary.wait(0.0)
    for _ in range(20):
        primary.deliver(Chunk, backup)
        backup.deliver(ChunkStored, primary)
    primary.write(b"c")
    assert (backup.value, sent_positions(primary)) == (b"ab", [3])


def test_writes_wait_for_a_backup_that_is_catching_up():
    primary = transferring()
    primary.receive(BACKUP, ChunkStored(2, next=1, complete=False))
    primary.write(b"a")
    assert primary.answered == []


@pytest.mark.parametrize("backup", [OTHER, THIRD, None])
def test_each_view_begins_unsynced(backup):
    primary = synced()
    primary.enter(3, primary.member, backup)
    assert primary.take(Ping) == [Ping(primary.member.disk, start=1, known=3, acknowledged=3, synced=False)]


def test_a_repeated_chunk_acknowledgement_does_not_end_the_need_for_a_lease():
    primary = synced()
    primary.write(b"a")
    primary.receive(BACKUP, Forwarded(2, through=1))
    primary.receive(BACKUP, ChunkStored(2, next=1))
    primary.read("read")
    assert primary.answered == [b"a"]


# Reads


def test_a_read_needs_no_lease_while_no_backup_can_take_over():
    primary = transferring()
    primary.read("read")
    assert primary.answered == ["read"]


def test_a_read_waits_for_a_round_that_began_after_it():
    primary = synced()
    primary.read("first")
    primary.now += 10.0
    primary.read("second")
    assert (primary.answered, primary.take(Confirm)) == ([], [Confirm(2, round=1)])
    primary.receive(BACKUP, Confirmed(2, round=1))
    assert (primary.answered, primary.take(Confirm)) == (["first"], [Confirm(2, round=2)])
    primary.receive(BACKUP, Confirmed(2, round=1))
    assert primary.answered == ["first"]
    primary.receive(BACKUP, Confirmed(2, round=2))
    assert (primary.answered, primary.take(Confirm)) == (["first", "second"], [])


def test_the_lease_counts_from_the_request_and_not_from_the_reply():
    primary = synced()
    end_s = primary.now + primary.settings.lease_s
    primary.read("first")
    primary.now += 0.3
    primary.receive(BACKUP, Confirmed(2, round=1))
    primary.now = end_s - 1e-6
    primary.read("inside")
    primary.now = end_s
    primary.read("outside")
    assert primary.answered == ["first", "inside"]


def test_a_late_confirmation_answers_its_reads_but_gives_no_lease_from_a_later_round():
    """If the round trip exceeds `ping_s`, every confirmation is late."""
    primary = synced()
    primary.read("first")
    primary.wait(0.55)
    assert len(primary.take(Confirm)) == 6
    primary.receive(BACKUP, Confirmed(2, round=1))
    primary.read("second")
    assert primary.answered == ["first"]


@STRANGERS
def test_only_the_backup_of_this_view_grants_a_lease(sender, view):
    primary = synced()
    primary.read("read")
    primary.receive(sender, Confirmed(view, round=1))
    assert primary.answered == []


def test_a_round_that_was_never_sent_confirms_nothing():
    primary = synced()
    primary.read("read")
    primary.receive(BACKUP, Confirmed(2, round=2))
    assert primary.answered == []


def test_a_lease_does_not_carry_over_to_the_next_backup():
    primary = synced()
    primary.read("first")
    primary.receive(BACKUP, Confirmed(2, round=1))
    primary.enter(3, primary.member, THIRD)
    primary.receive(THIRD.address, ChunkStored(3, next=1, complete=True))
    primary.read("second")
    assert primary.answered == ["first"]


def test_the_lease_on_the_slowest_clock_ends_with_the_takeover_delay_on_the_fastest():
    settings = Settings(drift_ratio=0.2)
    assert settings.lease_s / 0.8 == pytest.approx(settings.takeover_delay_s / 1.2)


# Views


@pytest.mark.parametrize("stays_as_backup", [False, True])
def test_a_deposed_primary_answers_nothing(stays_as_backup):
    primary = synced()
    primary.write(b"a", durable=False)
    primary.read("read")
    primary.enter(3, OTHER, primary.member if stays_as_backup else None)
    primary.sync()
    for late in (Forwarded(2, through=1), Confirmed(2, round=1), Flush()):
        primary.receive(BACKUP, late)
    primary.node.on_peer_down(primary, BACKUP)
    assert (primary.answered, primary.node.leading, primary.node.leader) == ([], False, BACKUP)
    assert primary.changes_of_role == [("leads", None), ("stepped down", None)]
    assert primary.next_ping().acknowledged == 0


@pytest.mark.parametrize("view", [1, 2])
def test_an_old_or_repeated_view_is_ignored(view):
    primary = synced()
    primary.enter(view, primary.member, OTHER)
    primary.write(b"a")
    assert primary.answered == []


def test_only_the_view_service_assigns_roles():
    replica = Replica()
    replica.receive(BACKUP, Viewed(View(1, replica.member)))
    assert not replica.node.leading


def test_a_restarted_server_does_not_resume_the_role_of_its_earlier_incarnation():
    primary = synced()
    earlier = primary.member
    for start in (2, 3):
        primary.restart()
        assert primary.member == msgspec.structs.replace(earlier, start=start)
    primary.enter(2, earlier, OTHER)
    primary.wait(1.0)
    assert not primary.node.leading
    assert not primary.node.is_member


def test_the_highest_known_view_survives_restarts_and_older_views():
    assert Replica().next_ping().known == 0
    primary = synced()
    primary.restart()
    primary.enter(1, OTHER)
    primary.restart()
    assert primary.next_ping().known == 2


def test_a_primary_with_a_damaged_disk_steps_down_and_gets_a_new_identity():
    primary = transferring()
    primary.write(b"a")
    primary.store.wipe()
    primary.node.abandon(primary)
    primary.start(primary.node)
    assert (primary.node.leading, primary.node.leader, primary.value) == (False, None, None)
    assert primary.next_ping().disk != primary.member.disk
    assert primary.node.describe()["details"] == {"damaged": True}


def test_both_servers_count_as_members_which_must_store_a_large_object():
    primary = synced()
    primary.write(b"a")
    assert (primary.node.is_member, primary.node.logged) == (True, 1)
    assert primary.node.describe() == {
        "role": "primary",
        "leader": primary.address,
        "ballot": "2",
        "members": (primary.address, BACKUP),
        "chosen": 0,
        "applied": 0,
        "stored_from": 1,
        "details": {},
    }


# Progress and bounds


def test_entries_are_sent_again_once_after_a_gap():
    primary = synced()
    for suffix in (b"a", b"b", b"c"):
        primary.write(suffix)
    assert sent_positions(primary) == [1, 2, 3]
    for gap, expected in [(False, []), (True, [2, 3]), (True, [])]:
        primary.receive(BACKUP, Forwarded(2, through=1, gap=gap))
        assert sent_positions(primary) == expected


def test_a_chunk_is_sent_again_after_a_timeout_or_a_reset():
    primary = transferring()
    primary.wait(0.45)
    assert not primary.take(Chunk)
    primary.receive(BACKUP, ChunkStored(2, next=0))
    primary.wait(0.2)
    assert len(primary.take(Chunk)) == 1
    primary.node.on_peer_down(primary, BACKUP)
    primary.wait(0.1)
    assert len(primary.take(Chunk)) == 1


def test_confirmed_leases_do_not_hide_a_stuck_stream():
    primary = synced()
    primary.write(b"a")
    for _ in range(250):
        primary.read("read")
        for confirm in primary.take(Confirm):
            primary.receive(BACKUP, Confirmed(2, confirm.round))
        primary.wait(0.005)
    assert (sent_positions(primary), primary.reset_streams) == ([1, 1], [BACKUP])
    assert primary.next_ping().silent


@pytest.mark.parametrize("request_", [Replica.write, Replica.read])
def test_a_backup_is_reported_as_silent_only_while_a_reply_is_overdue(request_):
    primary = synced()
    primary.wait(2.05)
    request_(primary, b"a")
    primary.wait(0.8)
    assert not primary.next_ping().silent
    primary.wait(0.2)
    assert primary.next_ping().silent
    if request_ is Replica.write:
        primary.receive(BACKUP, Forwarded(2, through=1))
    else:
        primary.receive(BACKUP, Confirmed(2, primary.take(Confirm)[-1].round))
    primary.reset_streams.clear()
    primary.wait(2.0)
    assert (primary.next_ping().silent, primary.reset_streams) == (False, [])


@pytest.mark.parametrize("limit", ["in_flight_max", "window_bytes_max", "retained_bytes_max"])
def test_a_full_pipeline_holds_writes_back_until_there_is_room(limit):
    primary = synced(**{limit: 1})
    primary.write(b"a")
    for position in (1, 2, 3):
        primary.write(b"b")
        assert sent_positions(primary) == [position]
        primary.receive(BACKUP, Forwarded(2, through=position))


def test_writes_wait_for_a_transfer_that_they_outpace_unless_the_backup_is_silent(monkeypatch):
    monkeypatch.setattr(transfer, "DEBT_BYTES_MAX", 0)
    primary = transferring_many_chunks()
    for suffix in (b"b", b"c"):
        primary.write(suffix)
        primary.wait(0.0)
    assert primary.answered == [b"a", b"b"]
    primary.wait(1.2)
    primary.sync()
    assert primary.answered == [b"a", b"b", b"c"]


def test_writes_that_are_flushed_together_are_each_answered_with_their_own_entry():
    primary = synced(entry_bytes_max=1)
    primary.node.propose(primary, [Operation((b"SET", b"key", b"a"))], token=b"a")
    primary.write(b"b")
    for through, expected in [(1, [b"a"]), (2, [b"a", b"b"])]:
        primary.receive(BACKUP, Forwarded(2, through))
        assert primary.answered == expected


@pytest.mark.parametrize("outstanding", ["entry", "round", "chunk"])
def test_progress_restarts_the_wait_for_the_remaining_replies(outstanding):
    if outstanding == "chunk":
        primary, progress = transferring_many_chunks(), ChunkStored(2, next=1)
    else:
        primary, progress = synced(), Forwarded(2, through=1)
        primary.write(b"a")
        (primary.write if outstanding == "entry" else primary.read)(b"b")
    primary.wait(0.45)
    primary.receive(BACKUP, progress)
    primary.wait(0.4)
    assert primary.reset_streams == []
    primary.wait(0.5)
    assert [primary.next_ping().silent for _ in range(2)] == [False, True]


def test_the_debt_of_a_finished_transfer_delays_no_write(monkeypatch):
    monkeypatch.setattr(transfer, "DEBT_BYTES_MAX", -1)
    primary = synced()
    primary.write(b"a")
    assert sent_positions(primary) == [1]


def test_a_deposed_primary_ends_its_transfer():
    primary = transferring_many_chunks()
    primary.enter(3, OTHER)
    assert primary.node.journal.observers == []


def test_a_quiet_service_pings_quickly_only_while_it_sets_up_a_view():
    alone = transferring(idle_stretch=4)
    alone.enter(3, alone.member)
    for replica, pings in [(transferring(idle_stretch=4), 4), (synced(idle_stretch=4), 1), (alone, 1)]:
        replica.take(Ping)
        replica.wait(0.11)
        assert len(replica.take(Ping)) == pings


def test_new_disks_get_different_ids():
    assert len({Replica(f"s{number}/g1").member.disk for number in range(5)}) == 5


def test_a_late_report_of_the_disk_does_not_undo_a_later_one():
    primary = synced()
    primary.write(b"a")
    primary.write(b"b")
    primary.receive(primary.address, Logged(office=2, through=1))
    primary.receive(BACKUP, Forwarded(2, through=2))
    assert primary.answered == [b"a", b"b"]


def test_no_log_is_kept_for_a_transfer_whose_position_is_still_open():
    primary = transferring_many_chunks()
    primary.write(b"b")
    assert primary.node.journal.size_bytes == 0


def test_acknowledged_entries_are_no_progress_of_a_transfer():
    primary = transferring()
    primary.write(b"a")
    primary.wait(1.05)
    primary.receive(BACKUP, Forwarded(2, through=1))
    assert primary.next_ping().silent


def test_many_changed_records_cause_a_checkpoint(monkeypatch):
    monkeypatch.setattr("kv.state.stored.CHECKPOINT_RECORDS", 1)
    primary = transferring()
    primary.write(b"a")
    primary.wait(0.0)
    assert primary.node.describe()["stored_from"] == 2


def test_the_log_that_was_kept_for_a_backup_is_freed_with_it():
    primary = transferring()
    primary.write(b"a")
    assert primary.node.journal.size_bytes > 0
    primary.enter(3, primary.member)
    assert primary.node.journal.size_bytes == 0


def test_an_installed_state_frees_the_entries_in_memory():
    journal = Replica().node.journal
    journal.add([entry(b"a")])
    journal.install(State(applied=5))
    assert not journal._entries


def test_the_status_tells_chosen_entries_from_executed_ones(monkeypatch):
    monkeypatch.setattr("kv.state.stored.STEP_WORK", 1)
    primary = transferring()
    primary.write(b"a")
    status = primary.node.describe()
    assert (status["chosen"], status["applied"]) == (1, 0)


def test_missing_members_are_not_named():
    assert Replica().node.describe()["leader"] == ""
    assert (str(View()), str(View(1, OTHER))) == ("0 (nobody)", "1 (other/g1)")
