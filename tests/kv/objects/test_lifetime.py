"""Large values stay as long as a write may need them, and go when their space is needed."""

import pytest

from kv.maintenance.disk_space import Space
from kv.objects import objects
from tests.kv.state.group import PROTOCOLS, Group
from underlay.faults import Crash, LoseDisk, Restart


def test_a_new_backup_is_synced_only_when_it_has_the_large_values():
    group = Group("primary-backup")
    values = {b"%d" % number: bytes([number]) * 40_000 for number in range(20)}
    group.do(*((b"SET", *item) for item in values.items()))
    primary = group.leader()
    (backup,) = set(group.names) - {primary}
    group.world.apply(Crash(backup))
    group.world.apply(LoseDisk(backup))
    group.run(3.0)
    group.world.apply(Restart(backup))
    while not group.server(primary).replication._primary.synced:
        assert group.world.now < 30.0
        group.run(0.005)
    group.run(0.01)
    group.world.apply(Crash(primary))
    assert group.do(*((b"GET", key) for key in values)) == list(values.values())


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_the_last_acknowledged_value_outlasts_a_long_outage(protocol, monkeypatch):
    """Each host runs alone for a while, with the write in its log but not executed."""
    monkeypatch.setattr(objects, "UNREFERENCED_S", 5.0)
    group = Group(protocol)
    hosts = [host for host in group.world.hosts if host != "c"]
    group.do((b"SET", b"k", bytes(40_000)))
    for host in hosts:
        group.world.apply(Crash(host))
    for host in group.names:
        group.world.apply(Restart(host))
        group.run(35.0)
        group.world.apply(Crash(host))
    for host in hosts:
        group.world.apply(Restart(host))
    assert group.do((b"GET", b"k")) == [bytes(40_000)]


@pytest.mark.parametrize("protocol", PROTOCOLS)
@pytest.mark.parametrize("value_bytes", [30_000, 500_000])
def test_deleting_keys_makes_room_on_full_disks(protocol, value_bytes):
    group = Group(protocol)
    keys = [b"{k}%d" % number for number in range(6_000_000 // value_bytes)]
    for key in keys:
        group.do((b"SET", key, key.ljust(value_bytes)))
    group.settle()
    for name in group.names:
        disk = group.world.hosts[name].disk
        disk.size_bytes = 1 << 30
        disk.size_bytes -= disk.room_bytes - 900_000
    group.run(4.0)
    with pytest.raises(AssertionError, match="NOSPACE"):
        group.do((b"SET", b"k", b"v"))
    assert group.do((b"DEL", *keys)) == [len(keys)]
    group.run(90.0)
    assert group.do((b"SET", b"k", b"v")) == ["OK"]


def filled_group(room_bytes, hosts):
    """A Paxos group with 6 MB of large values, where `hosts` disks, the followers' first, have that room."""
    group = Group("paxos")
    keys = [b"{k}%d" % number for number in range(120)]
    for key in keys:
        group.do((b"SET", key, key.ljust(50_000)))
    group.settle()
    names = sorted(group.names, key=lambda name: name == group.leader())[:hosts]
    for name in names:
        disk = group.world.hosts[name].disk
        disk.size_bytes = 1 << 30
        disk.size_bytes -= disk.room_bytes - room_bytes
    group.run(10.0)
    return group, keys, names


@pytest.mark.parametrize("hosts", [1, 3])
def test_deleting_keys_makes_room_on_disks_that_are_too_full_only_for_a_gateway(hosts, monkeypatch):
    """No later write pushes the values out of the history, and a usual sweep would take a minute."""
    monkeypatch.setattr(objects, "DIGESTS_MAX", 1)
    group, keys, names = filled_group(60_000_000, hosts)
    group.do((b"DEL", *keys))
    group.run(90.0)
    assert all(group.world.hosts[name].disk.room_bytes > 65_500_000 for name in names)


@pytest.mark.parametrize("missed_writes", [0, 150])
def test_a_suspended_replica_returns_when_its_group_has_deleted_data(missed_writes):
    group, keys, (full,) = filled_group(900_000, hosts=1)
    for _ in range(missed_writes):
        group.do((b"SET", b"other", b"v"))
    group.do((b"SET", b"late", bytes(50_000)))
    assert group.server(full).disk.space is Space.SUSPENDED
    group.do((b"DEL", *keys))
    group.run(90.0)
    assert group.server(full).disk.space is Space.ENOUGH
    assert group.server(full).complete
    group.world.apply(Crash(group.leader()))
    assert group.do((b"GET", b"late"), (b"SET", b"k", b"v")) == [bytes(50_000), "OK"]
