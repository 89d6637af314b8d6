"""Every kind of service is linearizable under random faults and live afterwards."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from kv.checking.history import Call
from tests.kv.checking.redis_histories import find_violation
from tests.kv.cluster import BEGIN_S, CALM_S, Cluster, FaultWindow, Mover, churn, fault_exposure, mixed
from tests.kv.integrity import comparing
from underlay.faults import Crash, LoseDisk, Pause


@pytest.mark.sweep(5)
def test_a_group_of_one_is_linearizable(seed: int) -> None:
    Cluster("solo", seed).check()


@pytest.mark.sweep(4)
def test_paxos_is_linearizable(seed: int) -> None:
    Cluster("paxos", seed).check()


@pytest.mark.slow
@pytest.mark.sweep(5)
def test_paxos_of_five_is_linearizable(seed: int) -> None:
    Cluster("paxos", seed, hosts=5).check()


@pytest.mark.sweep(4)
def test_paxos_is_linearizable_though_requests_and_replies_are_lost(seed: int) -> None:
    Cluster("paxos", seed, lossy=True).check()


@pytest.mark.sweep(4)
def test_primary_and_backup_are_linearizable(seed: int) -> None:
    Cluster("primary-backup", seed).check()


@pytest.mark.sweep(4)
def test_primary_and_backup_are_linearizable_though_requests_and_replies_are_lost(seed: int) -> None:
    Cluster("primary-backup", seed, lossy=True).check()


@pytest.mark.sweep(4)
def test_shards_that_move_are_linearizable(seed: int) -> None:
    cluster = Cluster("sharded", seed, hosts=5)
    cluster.check()
    mover = cluster.world.node("mover/mover")
    assert isinstance(mover, Mover)
    assert mover.moves > 0


@pytest.mark.slow
@pytest.mark.sweep(4)
def test_shards_that_move_are_linearizable_though_requests_and_replies_are_lost(seed: int) -> None:
    Cluster("sharded", seed, hosts=5, lossy=True).check()


@pytest.mark.slow
@pytest.mark.sweep(3)
@pytest.mark.parametrize("kind", ["paxos", "primary-backup", "sharded"])
def test_commands_that_take_several_handlers_are_linearizable(kind, seed, slow_steps, monkeypatch) -> None:
    monkeypatch.setattr("kv.paxos.group_commit.BUSY_OPERATIONS", 2)
    Cluster(kind, seed, hosts=5 if kind == "sharded" else 3).check()


@pytest.fixture
def quick_expiry(slow_steps, monkeypatch) -> None:
    monkeypatch.setattr("kv.machine.keyspace.EXPIRE_BATCH_MAX", 2)
    monkeypatch.setattr("kv.machine.sessions.SESSION_TTL_MS", 1000)
    monkeypatch.setattr("kv.machine.contents.SESSION_TTL_MS", 1000)
    monkeypatch.setattr("kv.machine.sessions._MINUTE_MS", 500)
    monkeypatch.setattr("kv.sharding.machine.DROPPED_RECORDS_MAX", 4)
    monkeypatch.setattr("kv.integrity.digest.STEP_WORK", 8)
    monkeypatch.setattr("kv.integrity.replica.STEP_WORK", 8)
    monkeypatch.setattr(comparing, "FREQUENT", replace(comparing.FREQUENT, period_s=0.3))


@pytest.mark.slow
@pytest.mark.sweep(1)
@pytest.mark.parametrize("kind", ["paxos", "primary-backup", "sharded"])
def test_replicas_stay_equal_while_keys_expire_and_are_compacted(kind, seed, quick_expiry) -> None:
    cluster = Cluster(kind, seed, hosts=5 if kind == "sharded" else 3, draw=churn, history=8)
    cluster.run()
    assert set(cluster.verdicts) == {"equal"}


def power_cuts(rng, hosts, clients, disks) -> list[FaultWindow]:
    """All servers crash at about the same time, again and again. The first cut may destroy a disk."""
    windows = []
    from_s = BEGIN_S + 0.5
    loses_disk = rng.choice([*hosts, None, None])
    while from_s < CALM_S - 1.5:
        for host in hosts:
            faults = (Crash(host), LoseDisk(host)) if host == loses_disk else (Crash(host),)
            to_s = from_s + rng.choice([0.1, 0.1, 0.2, 1.2])
            windows.append(FaultWindow(from_s + rng.uniform(0.0, 0.03), to_s, faults))
        loses_disk = None
        from_s += rng.uniform(0.4, 3.0)
    return windows


@pytest.mark.slow
@pytest.mark.sweep(5)
@pytest.mark.parametrize("hosts", [2, 3])
@pytest.mark.parametrize("draw", [mixed, churn])
def test_power_cuts_cause_no_dispute_in_primary_backup(hosts, draw, seed, request, monkeypatch) -> None:
    monkeypatch.setattr("tests.kv.cluster.random_faults", power_cuts)
    if draw is churn:
        request.getfixturevalue("quick_expiry")
    cluster = Cluster("primary-backup", seed, hosts=hosts, draw=draw, history=8 if draw is churn else 1000)
    cluster.run()
    assert set(cluster.verdicts) == {"equal"}
    assert cluster.world.node("v/views").view_state.synced
    assert all(client.last_reply_s > CALM_S for client in cluster.client_nodes())
    if draw is mixed:
        assert find_violation(cluster.history()) is None


@pytest.mark.slow
def test_the_same_seed_is_the_same_history() -> None:
    first, second = Cluster("paxos", 3), Cluster("paxos", 3)
    for cluster in (first, second):
        cluster.world.run_until(CALM_S)
    assert first.history() == second.history() != []


def test_a_run_whose_outages_block_the_clients_is_accepted() -> None:
    Cluster("solo", 1005).check()


@pytest.mark.parametrize("windows", [[], [FaultWindow(3.0, 4.0, (Pause("s1"),))]], ids=["none", "one second"])
def test_a_run_with_too_few_faults_is_rejected(windows, monkeypatch) -> None:
    monkeypatch.setattr("tests.kv.cluster.random_faults", lambda *_: windows)
    with pytest.raises(AssertionError, match="overlap a fault in only"):
        Cluster("solo", 1).check()


def test_a_fault_counts_only_while_an_operation_is_open() -> None:
    outage = FaultWindow(BEGIN_S, CALM_S, (Pause("s1"),))
    first_half = Call("c1", (b"GET", b"a"), BEGIN_S, (BEGIN_S + CALM_S) / 2)
    assert fault_exposure([], [outage]) == 0
    assert fault_exposure([first_half], [outage, outage]) == 0.5
