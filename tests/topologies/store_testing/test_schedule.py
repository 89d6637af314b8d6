"""The parts of the random schedule, without processes or a clock."""

from contextlib import closing
from itertools import islice
from random import Random
from typing import get_args

import pytest

from topologies.store_testing.fleet import Dismissed, Fleet
from topologies.store_testing.nemesis import Shape, cut_of, rounds
from topologies.store_testing.switch import Noise, Switch
from topologies.store_testing.traffic import Traffic


def test_the_seed_decides_the_rounds():
    first, again, other = (list(islice(rounds(Random(seed)), 16)) for seed in (1, 1, 2))
    assert first == again != other
    assert {move.shape for _, moves in first for move in moves} == set(get_args(Shape))


@pytest.mark.parametrize(
    ("shape", "links"),
    [
        ("leader", "ab ac ba ca"),
        ("follower", "ac bc ca cb"),
        ("outgoing", "ab ac"),
        ("incoming", "ba ca"),
        ("bridge", "ab ba"),
        ("hub", "bc cb"),
        ("all", "ab ac ba bc ca cb"),
    ],
)
def test_the_links_of_a_cut(shape, links):
    assert sorted(map("".join, cut_of(shape, "abc", 1).links)) == links.split()


@pytest.mark.parametrize(("holds", "before", "after"), [(False, [True], [True]), (True, [], [False])])
def test_a_cut_catches_a_message_that_was_already_sent(holds, before, after):
    switch, lost = Switch(Random(1)), []
    switch.offer(("a", "b"), lost.append, 0)
    switch.cut, switch.cut_holds = frozenset([("a", "b")]), holds
    switch.forward(0)
    assert lost == before
    switch.release()
    assert lost == after


def test_noise_reorders_but_never_duplicates():
    switch, sent = Switch(Random(1)), []
    switch.noise = Noise(0.1, 0.5, 0.1)
    for number in range(1000):
        switch.offer(("a", "b"), lambda _, number=number: sent.append(number), 0)
    switch.forward(0.1)
    switch.release()
    assert sent != sorted(sent) == list(range(1000))


def test_a_new_leader_is_noticed_but_not_a_candidate():
    traffic = Traffic(("a", "b", "c"))
    for sender, label, t_s in [
        ("a", "append", 0),
        ("a", "append", 0.1),
        ("b", "vote", 1),
        ("c", "vote", 2),
        ("c", "append", 2.01),
    ]:
        for receiver in "abc".replace(sender, ""):
            traffic.on_peer_message(sender, receiver, label, t_s)
    assert traffic.takeovers == ["a", "c"]
    assert traffic.busiest_first(absent=["a"]) == ["c", "b"]


def test_a_slow_cluster_gets_the_machine_to_itself_once():
    with closing(Fleet()) as fleet:
        assert not fleet.leave_alone(0)
        fleet.start(lambda _: None)
        assert [fleet.leave_alone(1), fleet.leave_alone(1)] == [True, False]
        with pytest.raises(Dismissed):
            fleet.check(0)
