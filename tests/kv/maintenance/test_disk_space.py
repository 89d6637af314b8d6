"""Full disks in the simulation, whose disks end a host when a commit does not fit."""

from math import inf
from random import Random

import pytest

from kv.messages import Submit
from kv.operations import OK, Operation
from kv.tiers import tier
from tests.kv.checking.redis_histories import find_violation
from tests.kv.cluster import CALM_S, END_S, Cluster
from tests.kv.maintenance.group import Group
from tests.kv.simulated_tier import HOSTS, ask, leader, running, status
from tests.kv.small import submit
from underlay.faults import Crash
from underlay.node import device_of

SMALL_BYTES = 200_000
KINDS = ["paxos", "primary-backup"]


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("leads", [True, False])
def test_one_full_disk_costs_its_replica_until_there_is_room(kind, leads):
    group = Group(kind)
    full = group.leader if leads else group.followers[0]
    group.resize(SMALL_BYTES, full)
    for number in range(8):  # more than fits there
        assert group.do(b"SET", b"%d" % number, bytes(30_000)) == OK
    assert status(group.world, full).role == "suspended"
    long_read = Submit(2, (Operation((b"EXISTS", *[b"k"] * 2000)),), stale=True)
    assert ask(group.world, full, long_read).outcomes[0].value == 2000
    group.resize(inf, full)
    back = status(group.world, full)
    assert (back.role in ("follower", "backup"), back.keys, back.details.get("disk_full")) == (True, 9, None)


def test_the_controller_survives_full_disks_and_a_misdirected_large_write():
    store = tier("sharded", HOSTS[:3], groups=1)
    world = running(store)
    world.run_until(3.0)
    large_write = submit(1, (b"SET", b"k", bytes(40_000)))
    (outcome,) = ask(world, leader(world, store.controller).leader, large_write).outcomes
    assert outcome.failure.startswith("ERR the shard controller does not know")
    before = leader(world, store.controller)
    for host in store.hosts:
        world.hosts[host].disk.size_bytes = SMALL_BYTES
    world.run_until(world.now + 4.0)
    assert leader(world, store.controller).applied > before.applied


@pytest.mark.parametrize("kind", KINDS)
def test_with_all_disks_full_only_reads_and_deletions_are_served(kind):
    group = Group(kind)
    group.resize(SMALL_BYTES, group.leader)
    group.resize(SMALL_BYTES, *group.followers)
    assert group.do(b"SET", b"k", b"w").failure.startswith("NOSPACE the disk is full on store")
    before = leader(group.world, group.replicas)
    mixed = ask(group.world, before.leader, submit(1, (b"SET", b"k", b"w"), (b"GET", b"k")))
    assert (mixed.outcomes[1].value, status(group.world, before.leader).chosen) == (b"v", before.chosen)
    assert group.do(b"DEL", b"k").value == 1
    group.resize(inf, *group.replicas)
    assert group.do(b"SET", b"k", b"w") == OK


def test_a_nearly_full_disk_discards_deleted_values_while_the_number_of_keys_grows():
    group = Group("paxos")
    group.resize(100 << 20, *group.replicas)
    machine = group.world.node(group.leader).machine
    ask(group.world, group.leader, submit(1, (b"SET", b"a", b"1"), (b"SET", b"b", b"2"), (b"DEL", b"k")))
    group.world.run_until(group.world.now + 6.0)
    assert machine._space.flushed == machine.revision


def test_a_leader_with_room_refuses_writes_that_need_a_full_follower():
    group = Group("paxos")
    dead, full = group.followers
    group.world.apply(Crash(device_of(dead)))
    group.replicas = (group.leader, full)
    group.resize(SMALL_BYTES, full)
    assert f"full on {device_of(full)};" in group.do(b"SET", b"k", b"w").failure
    assert group.do(b"GET", b"k").value == b"v"


def test_a_full_primary_that_nobody_replaces_serves_reads_again():
    group = Group("primary-backup")
    group.world.apply(Crash("store3"))  # the view service
    group.resize(SMALL_BYTES, group.leader)
    group.world.run_until(group.world.now + 4.0)
    assert group.do(b"GET", b"k").value == b"v"


@pytest.mark.sweep(1)
@pytest.mark.parametrize("kind", [*KINDS, "sharded"])
def test_histories_stay_linearizable_while_disks_fill_among_other_faults(kind, seed):
    cluster, rng = Cluster(kind, seed, pause_s=0.1), Random(seed)
    disks = [cluster.world.hosts[host].disk for host in cluster.hosts]
    for second in range(2, int(CALM_S)):
        cluster.world.run_until(second)
        rng.choice(disks).size_bytes = rng.choice([900_000, inf])
    for disk in disks:
        disk.size_bytes = inf
    cluster.run()
    assert find_violation(cluster.history()) is None
    assert all(client.last_reply_s > END_S - 3 for client in cluster.client_nodes())
