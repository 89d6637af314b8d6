"""Diagnosis of a store from the status of its replicas."""

from __future__ import annotations

import pytest

from kv.service.diagnosis import outages
from kv.service.serving import has_rejoined
from kv.service.status import GroupStatus, ReplicaStatus, StoreStatus

BACK = ReplicaStatus("store1", "g1", "follower", lag=0)


@pytest.mark.parametrize(
    ("own", "follows"),
    [
        pytest.param(ReplicaStatus("store1", "g2", "leader", lag=0), True, id="leads"),
        pytest.param(ReplicaStatus("store1", "g2", "silent"), False, id="is silent"),
        pytest.param(ReplicaStatus("store1", "g2", "joining", lag=5), False, id="has no vote yet"),
        pytest.param(ReplicaStatus("store1", "g2", "follower"), False, id="knows no leader"),
        pytest.param(ReplicaStatus("store1", "g4", "joining"), True, id="a group that is new to it"),
        pytest.param(ReplicaStatus("store2", "g2", "silent"), True, id="another host"),
    ],
)
def test_a_restarted_host_is_back_once_it_has_rejoined_its_earlier_groups(
    own: ReplicaStatus, follows: bool
) -> None:
    now = StoreStatus((BACK, own), ())
    assert has_rejoined(now, "store1", ("g1", "g2")) is follows


@pytest.mark.parametrize(
    ("roles", "cause"),
    [
        ("candidate silent silent", "1 of 3 replicas answers, and a majority is 2"),
        ("candidate follower silent", "no leader is elected yet"),
        ("follower joining joining", "store2, store3 cannot vote (a new, lost, copied or damaged disk)"),
        ("follower silent joining", "and a majority is 2; start store2"),
        ("joining silent joining", "waiting for store2: the other disks are empty"),
        ("silent backup", "none is primary"),
        ("silent silent silent", "no replica answers"),
    ],
)
def test_a_group_without_a_leader_says_why(roles: str, cause: str) -> None:
    replicas = tuple(ReplicaStatus(f"store{n}", "g1", role) for n, role in enumerate(roles.split(), 1))
    members = tuple(replica.host for replica in replicas)
    (reported,) = outages(StoreStatus(replicas, (GroupStatus("g1", "", members, 0, (), {}, 0, None),)))
    assert cause in reported
