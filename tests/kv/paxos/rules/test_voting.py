"""The rules of an acceptor and a learner (Lamport, "Paxos Made Simple", sections 2.2 and 2.3)."""

import pytest

from kv.operations import Operation
from kv.paxos import messages as m
from kv.steps import STEP_WORK
from tests.kv.paxos.rules.replica import (
    EXECUTE,
    HIGH,
    LOW,
    MIDDLE,
    A,
    B,
    C,
    X,
    Y,
    Z,
    append,
    entry,
    follower,
)
from tests.kv.small import SmallMachine


def requests(ballot):
    return [
        m.Prepare(ballot, 0),
        m.Accept(ballot, 1, (X,), 1),
        m.Heartbeat(ballot, 1, 0),
        m.Chunk(ballot, 1, 0, ()),
    ]


def kind(message):
    return type(message).__name__


def test_ballots_are_ordered_by_round_and_then_by_disk():
    assert m.NO_BALLOT < m.Ballot(1, 8) < m.Ballot(1, 9) < m.Ballot(2, 1)


@pytest.mark.parametrize("ballot", [LOW, m.Ballot(MIDDLE.round, A.disk)], ids=["round", "disk"])
def test_a_ballot_below_the_promise_is_refused(ballot):
    replica = follower()
    replica.receive(C, m.Prepare(MIDDLE, 0))
    for message in [m.PreVote(ballot, 0), *requests(ballot)]:
        assert replica.receive(A, message) == [m.Refused(ballot, MIDDLE)]
    assert (replica.paxos.logged, replica.paxos.leader) == (0, None)


@pytest.mark.parametrize("message", requests(MIDDLE), ids=kind)
@pytest.mark.parametrize("earlier", [LOW, m.Ballot(MIDDLE.round, A.disk)], ids=["round", "disk"])
def test_a_promise_is_durable_before_any_reply_in_its_ballot(earlier, message):
    replica = follower()
    replica.receive(A, m.Prepare(earlier, 0))
    replica.receive(C, message)
    replica.lose_power()
    assert replica.receive(A, m.Accept(earlier, 1, (Y,), 0)) == [m.Refused(earlier, MIDDLE)]


def test_a_vote_is_durable_before_it_is_acknowledged():
    replica = follower()
    assert replica.receive(A, m.Accept(LOW, 1, (X, Y), 0)) == [m.Accepted(LOW, B.disk, 2)]
    replica.lose_power()
    (promise,) = replica.receive_later(C, m.Prepare(MIDDLE, 0))
    assert promise.votes == (m.Vote(1, LOW, X), m.Vote(2, LOW, Y))


def test_a_promise_reports_every_vote_above_the_position_of_the_candidate():
    replica = follower()
    replica.receive(A, m.Accept(LOW, 1, (X, Y, Z), 2))
    votes = m.Vote(2, LOW, Y), m.Vote(3, LOW, Z)
    assert replica.receive_later(C, m.Prepare(MIDDLE, 1)) == [m.Promise(MIDDLE, B.disk, 2, votes, 0, True)]


@pytest.mark.parametrize("crash", [False, True])
def test_a_ballot_is_promised_only_once_even_if_two_members_prepare_it(crash):
    replica = follower()
    assert replica.receive(A, m.Prepare(LOW, 0)) == [m.Promise(LOW, B.disk, 0, (), 0, True)]
    if crash:
        replica.lose_power()
    assert replica.receive_later(C, m.Prepare(LOW, 0)) == []
    assert replica.receive_later(C, m.Prepare(HIGH, 0)) == [m.Promise(HIGH, B.disk, 0, (), 0, True)]


def test_a_large_promise_has_every_vote_once_in_numbered_parts():
    replica = follower(message_bytes_max=1)
    replica.receive(A, m.Accept(LOW, 1, (X, Y, Z), 0))
    parts = replica.receive(A, m.Prepare(HIGH, 0))
    assert [(part.part, part.last) for part in parts] == [(0, False), (1, False), (2, True)]
    assert [vote.entry for part in parts for vote in part.votes] == [X, Y, Z]


@pytest.mark.parametrize("value", [X, Z], ids=["same value", "other value"])
def test_a_higher_ballot_replaces_a_vote_and_keeps_the_later_ones(value):
    replica = follower()
    replica.receive(A, m.Accept(LOW, 1, (X, Y), 0))
    replica.receive(C, m.Accept(MIDDLE, 1, (value,), 0))
    assert replica.paxos.logged == 2
    replica.lose_power()
    (promise,) = replica.receive_later(A, m.Prepare(HIGH, 0))
    assert promise.votes == (m.Vote(1, MIDDLE, value), m.Vote(2, LOW, Y))


def test_entries_after_a_gap_are_neither_accepted_nor_executed():
    replica = follower()
    assert replica.receive(A, m.Accept(LOW, 2, (Y,), 2)) == [m.Accepted(LOW, B.disk, 0, gap=True)]
    assert (replica.paxos.logged, replica.chosen) == (0, 0)


def test_votes_of_an_older_ballot_fill_no_gap():
    replica = follower()
    replica.receive(A, m.Accept(LOW, 1, (X,), 0))
    assert replica.receive(C, m.Accept(MIDDLE, 2, (Y,), 2)) == [m.Accepted(MIDDLE, B.disk, 0, gap=True)]


def test_votes_of_an_older_ballot_are_neither_acknowledged_nor_executed():
    replica = follower()
    replica.receive(A, m.Accept(LOW, 1, (X, Y), 1))
    for _ in range(2):
        assert replica.receive(C, m.Heartbeat(MIDDLE, 7, 2)) == [m.Heard(MIDDLE, B.disk, 7, 1)]
        assert replica.value == b"x"
        replica.lose_power()


def test_only_chosen_entries_are_executed_in_order_and_once():
    replica = follower()
    replica.receive(A, m.Accept(LOW, 1, (X, Y), 0))
    assert replica.value is None
    replica.receive(A, m.Heartbeat(LOW, 1, 1))
    assert replica.value == b"x"
    replica.receive(A, m.Accept(LOW, 1, (X, Y, Z), 3))
    assert replica.value == b"xyz"


def test_a_late_accept_takes_nothing_back():
    replica = follower()
    replica.receive(A, m.Accept(LOW, 1, (X, Y, Z), 2))
    assert replica.receive(A, m.Accept(LOW, 1, (X,), 0)) == [m.Accepted(LOW, B.disk, 3)]
    assert replica.chosen == 2


def test_a_chosen_entry_is_never_overwritten():
    replica = follower()
    replica.receive(A, m.Accept(LOW, 1, (X,), 1))
    replica.receive(C, m.Accept(MIDDLE, 1, (Z, Y), 1))
    replica.restart()
    assert replica.value == b"x"


def test_a_restart_executes_the_chosen_entries_and_still_acknowledges_the_others():
    replica = follower()
    replica.receive(A, m.Accept(LOW, 1, (X,), 1))
    replica.receive(A, m.Accept(LOW, 2, (Y, Z, X), 1))
    replica.lose_power()
    assert replica.value == b"x"
    assert replica.receive(A, m.Heartbeat(LOW, 1, 0)) == [m.Heard(LOW, B.disk, 1, 4)]


def test_a_restart_before_any_vote_knows_nothing_to_be_chosen():
    replica = follower()
    replica.restart()
    assert replica.receive_later(A, m.Prepare(LOW, 0)) == [m.Promise(LOW, B.disk, 0, (), 0, True)]


def test_a_follower_that_executes_slowly_acknowledges_its_log_step_by_step():
    replica = follower(in_flight_max=1)
    large = entry(append(bytes(1000)))
    assert replica.receive(A, m.Accept(LOW, 1, (large,) * 5, 4)) == [m.Accepted(LOW, B.disk, 2)]
    assert replica.fire_until_idle(EXECUTE) == [m.Accepted(LOW, B.disk, 5)]
    assert replica.value == bytes(4000)


def test_log_time_never_goes_back_even_after_a_restart():
    replica = follower(checkpoint_entries=1)
    replica.receive(A, m.Accept(LOW, 1, (entry((b"WAKE", b"1"), time_s=9.0),), 1))
    replica.fire(EXECUTE)
    replica.restart()
    replica.receive(C, m.Accept(MIDDLE, 2, (entry((b"@tick",), time_s=2.0),), 2))
    assert float(replica.node.machine.query((b"GET", b"woke")).value) == 9.0


@pytest.mark.parametrize(("logged", "chosen"), [(1, 1), (5, 0)])
def test_a_follower_without_a_long_backlog_acknowledges_exactly_its_log(logged, chosen):
    replica = follower(in_flight_max=1)
    assert replica.receive(A, m.Accept(LOW, 1, (X,) * logged, chosen)) == [m.Accepted(LOW, B.disk, logged)]


def test_a_restart_takes_the_highest_chosen_position_of_any_vote():
    replica = follower()
    replica.receive(A, m.Accept(LOW, 1, (Z, Z, Z), 0))
    replica.receive(C, m.Accept(MIDDLE, 1, (X,), 1))
    replica.receive(C, m.Accept(MIDDLE, 2, (Y,), 1))
    replica.restart()
    assert replica.value == b"x"


def test_a_late_prepare_of_the_leader_takes_nothing_back():
    replica = follower()
    replica.receive(A, m.Accept(LOW, 1, (X,), 0))
    replica.receive(A, m.Prepare(LOW, 0))
    assert replica.paxos.leader == A.address
    assert replica.receive(A, m.Heartbeat(LOW, 1, 0)) == [m.Heard(LOW, B.disk, 1, 1)]


def test_an_operation_that_takes_several_handlers_runs_once_and_ends_before_the_next():
    class SlowMachine(SmallMachine):
        unfinished = False

        def execute_steps(self, operation, time_s):
            outcome = self.execute(operation, time_s)
            yield STEP_WORK
            self.unfinished = True
            return outcome

        def proceed(self):
            self.execute(Operation(append(b".")), 0.0)
            self.unfinished = False

    replica = follower(machine=SlowMachine)
    replica.receive(A, m.Accept(LOW, 1, (X, Y), 2))
    replica.fire_until_idle(EXECUTE)
    assert replica.value == b"x.y."
