"""The rules that keep a group working and its memory bounded. No data depends on them."""

import pytest

from kv.events import Admitted, LeftOffice, TookOffice
from kv.paxos import messages as m
from kv.paxos.election import ELECTION
from kv.paxos.group_commit import COMMIT
from tests.kv.paxos.rules.replica import (
    EXECUTE,
    GREET,
    HEARTBEAT,
    HIGH,
    LOW,
    MIDDLE,
    NEW_C,
    A,
    B,
    C,
    Replica,
    X,
    Y,
    append,
    candidate,
    entry,
    follower,
    leader,
)


def test_a_stalled_follower_waits_for_its_leader_once_more():
    replica = follower()
    replica.now += 5.0
    assert replica.fire(ELECTION) == []
    assert replica.timers[ELECTION] == replica.now + 0.5
    replica.now += 5.0
    assert replica.fire(ELECTION)


def test_a_stalled_leader_sends_a_few_heartbeats_before_it_gives_up():
    replica = leader()
    replica.heard_by(A, 1)
    replica.now += 5.0
    assert len(replica.fire_until_idle(HEARTBEAT)) == 2 * 4


def test_a_promise_gives_the_candidate_a_whole_timeout():
    replica = candidate()
    replica.receive(A, m.Prepare(HIGH, 0))
    assert replica.timers[ELECTION] >= replica.now + 1.0


def test_a_repeated_promise_uses_a_new_stream():
    replica = follower()
    for ballot, resets in ((LOW, []), (HIGH, [A.address])):
        replica.receive(A, m.Prepare(ballot, 0))
        assert replica.resets == resets


def test_the_next_ballot_is_above_every_refusal():
    replica = candidate()
    for promised in (HIGH, MIDDLE):
        replica.receive(A, m.Refused(replica.ballot, promised))
    assert replica.pre_vote() > HIGH


def test_a_candidate_that_lacks_too_many_chosen_bytes_is_refused(monkeypatch):
    monkeypatch.setattr("kv.paxos.acceptor._MISSED_BYTES_MAX", len(Y))
    replica = follower()
    replica.receive(A, m.Accept(LOW, 1, (X, Y), 2))
    assert replica.receive(A, m.PreVote(HIGH, 0)) == [m.Refused(HIGH, LOW)]
    assert replica.receive(A, m.PreVote(HIGH, 1)) == [m.PreVoteGranted(HIGH, B.disk)]


def test_a_term_of_office_is_reported_once_and_only_if_the_leader_served():
    replica = candidate()
    replica.promised_by(A)
    replica.receive(C, m.Heartbeat(MIDDLE, 1, 0))
    replica.elect()
    replica.ask(append(b"x"))
    replica.commit()
    assert replica.node.status(1).leader == B.address
    replica.receive(A, m.Heartbeat(HIGH, 1, 0))
    assert list(map(type, replica.events)) == [TookOffice, LeftOffice]
    assert replica.node.status(1).role == "follower"


def test_greetings_end_with_the_admission():
    founder, newcomer = follower(), Replica(NEW_C)
    (chunk,) = leader().receive(NEW_C, newcomer.fire(GREET)[0])
    newcomer.receive(B, chunk)
    assert newcomer.node.status(1).role == "joining"
    newcomer.receive(B, m.Accept(chunk.ballot, 2, (entry(members=(A, B, NEW_C)),), 2))
    assert founder.fire(GREET) == newcomer.fire(GREET) == []
    assert (founder.events, newcomer.events) == ([], [Admitted()])


def test_a_repeated_greeting_resends_the_snapshot_only_after_a_timeout():
    replica, greet = leader(), m.Greet(NEW_C.disk, "", empty=True)
    chunks = replica.receive(NEW_C, greet)
    assert replica.receive(NEW_C, greet) == []
    replica.now += 1.1
    assert replica.receive(NEW_C, greet) == chunks


def test_a_write_that_waits_for_others_is_proposed_after_the_delay():
    replica = leader()
    replica.ask(*[append(b"x")] * 20)
    assert replica.ask(append(b"y")) == []
    assert [accept.first for accept in replica.fire(COMMIT)] == [3]


def test_a_write_that_waits_for_execution_is_proposed_after_it():
    replica = leader(in_flight_max=1, commit_delay_s=0.0)
    replica.ask(*[append(b"x")] * 400)
    replica.fire_until_idle(("server", "tasks"))
    replica.ask(append(b"y"))
    replica.commit()
    replica.fire_until_idle(EXECUTE)
    assert replica.paxos.logged == 3


def test_enough_executed_bytes_cause_a_checkpoint():
    replica = follower(retained_bytes=len(X))
    for position, first in [(1, 1), (2, 2), (3, 2)]:
        replica.receive(A, m.Accept(m.Ballot(position, A.disk), position, (Y,), 0))
        replica.receive(C, m.Accept(m.Ballot(position, C.disk), position, (X,), position))
        replica.fire_until_idle(EXECUTE)
        assert replica.paxos.acceptor.log.first == first


def test_execution_waits_for_a_checkpoint_when_many_records_have_changed(monkeypatch):
    monkeypatch.setattr("kv.state.stored.CHECKPOINT_RECORDS", 2)
    replica = follower()
    replica.receive(A, m.Accept(LOW, 1, (X, Y), 2))
    replica.receive(A, m.Heartbeat(LOW, 1, 2))
    assert (replica.value, replica.paxos.execution.checkpointed) == (b"x", 1)
    replica.fire_until_idle(EXECUTE)
    assert replica.paxos.execution.checkpointed == 2


@pytest.mark.parametrize(("writes", "silent_s", "first"), [(6, 0.0, 2), (6, 1.0, 7), (8, 0.0, 9)])
def test_the_log_is_kept_for_a_follower_that_catches_up_but_not_without_limit(writes, silent_s, first):
    replica = leader(checkpoint_entries=1, retained_entries=1)
    replica.accepted_by(C, 0)
    replica.accepted_by(C, 1)
    replica.now += silent_s
    for _ in range(writes):
        replica.ask(append(b"x"))
        replica.commit()
        replica.fire_until_idle(EXECUTE)
    assert replica.paxos.acceptor.log.first == first
