"""Tiers: replicas are spread evenly, and a fresh tier becomes ready by itself."""

from collections import Counter

import pytest

from kv.messages import Answered
from kv.operations import OK, Outcome
from kv.sharding.config import Configuration
from kv.slots import SLOTS
from kv.tiers import Kind, tier
from tests.kv.simulated_tier import HOSTS, ask, leader, running
from tests.kv.small import submit
from underlay.errors import InputError
from underlay.node import device_of


def test_replicas_are_spread_evenly_and_never_two_of_a_group_on_a_host() -> None:
    for hosts, groups, replicas in [(5, 3, 3), (5, 1, 5), (7, 9, 3), (3, 4, 3), (4, 2, 1)]:
        store = tier("sharded", [f"s{n}" for n in range(hosts)], groups, replicas)
        everywhere = [*store.groups.values(), store.controller]
        assert all(len({device_of(replica) for replica in group}) == replicas for group in everywhere)
        counts = Counter(device_of(replica) for group in everywhere for replica in group)
        assert max(counts.values()) - min(counts[f"s{n}"] for n in range(hosts)) <= 1


def test_a_node_has_one_port_everywhere_and_another_than_its_neighbours() -> None:
    nodes = tier("sharded", HOSTS, groups=4).nodes()
    ports = {plan.name: plan.port for plans in nodes.values() for plan in plans}
    assert all(plan.port == ports[plan.name] for plans in nodes.values() for plan in plans)
    assert len(set(ports.values())) == len(ports) == 5


def test_the_first_configuration_has_all_groups_and_is_number_1() -> None:
    first = tier("sharded", HOSTS).initial()
    assert (first.number, list(first.groups)) == (1, ["g1", "g2", "g3"])
    assert sum(last - low + 1 for low, last, group in first.ranges() if group) == SLOTS


def test_the_view_service_is_on_a_host_of_its_own_where_there_are_enough() -> None:
    store = tier("primary-backup", HOSTS)
    assert store.views == "store5/views"
    assert device_of(store.views) not in map(device_of, store.groups["g1"])


@pytest.mark.parametrize("kind", ["primary-backup", "paxos", "sharded"])
def test_a_fresh_tier_becomes_ready_by_itself(kind: Kind) -> None:
    store = tier(kind, HOSTS)
    world = running(store)
    world.run_until(3.0)
    leaders = [leader(world, replicas) for replicas in store.groups.values()]
    ranges = sorted(slots for leading in leaders for slots in leading.slots)
    assert sum(last - first + 1 for first, last in ranges) == SLOTS
    answers: list[Outcome] = []
    for leading in leaders:
        answer = ask(world, leading.leader, submit(2, (b"SET", b"a", b"1")))
        assert isinstance(answer, Answered)
        answers += answer.outcomes
    assert answers.count(OK) == 1


def test_a_group_that_is_added_later_serves_when_it_has_joined() -> None:
    store = tier("sharded", HOSTS, groups=2).with_group("g3", ["store1", "store3", "store5"])
    world = running(store)
    world.run_until(3.0)
    replicas = store.groups["g3"]
    assert leader(world, replicas).slots == ()
    join = submit(2, (b"BH.JOIN", b"g3", *(replica.encode() for replica in replicas)))
    controller = leader(world, store.controller).leader
    answer = ask(world, controller, join)
    assert isinstance(answer, Answered)
    assert answer.outcomes == (Outcome(2),)
    world.run_until(world.now + 5.0)
    slots = leader(world, replicas).slots
    assert sum(last - first + 1 for first, last in slots) == SLOTS // 3
    answer = ask(world, controller, submit(3, (b"BH.QUERY",)))
    assert isinstance(answer, Answered)
    assert Configuration.decode(answer.outcomes[0].value).slots_of("g3") == slots


@pytest.mark.parametrize(
    ("hosts", "groups", "replicas"),
    [(2, 1, 3), (3, 0, 3), (3, 1, 0), (9, 1, 9), (3, 500, 3)],
    ids=str,
)
def test_an_impossible_tier_is_refused(hosts: int, groups: int, replicas: int) -> None:
    with pytest.raises(InputError):
        tier("sharded", [f"s{n}" for n in range(hosts)], groups, replicas)


@pytest.mark.parametrize(("hosts", "groups"), [(3, 3), (5, 3), (4, 4), (3, 6)])
def test_the_first_leaders_are_spread_evenly(hosts: int, groups: int) -> None:
    store = tier("sharded", HOSTS[:hosts], groups)
    world = running(store)
    world.run_until(3.0)
    led = Counter(device_of(leader(world, replicas).leader) for replicas in store.groups.values())
    assert max(led.values()) == -(-groups // hosts)
