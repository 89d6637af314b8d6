"""The live quickstart's disks stop growing, and no other data gets a limit."""

import pytest

from kv.objects import objects
from topologies.planning import deployment, quickstart_retention
from topologies.planning.building import build_experiment
from topologies.planning.quickstart_retention import KEEP_BYTES, with_quickstart_retention
from topologies.spec_source import source_of
from underlay.faults import Crash, Restart
from underlay.simulation.live_world import LiveWorld


def quickstart(overrides=(), architecture="star"):
    return build_experiment(source_of(None).read(overrides, unending=True), architecture)


def test_each_architecture_gets_the_limit_and_the_user_is_told_once():
    said = []
    limited = with_quickstart_retention([quickstart(), quickstart(architecture="gossip")], said.append)
    assert [experiment.spec.storage.keep_bytes for experiment in limited] == [KEEP_BYTES] * 2
    assert limited[1].options.memory_bytes == 6_000_000
    (line,) = said
    assert "newest 20 MB" in line


@pytest.mark.parametrize("architecture", ["star", "caching"])
def test_the_queues_keep_their_usual_size(architecture):
    (limited,) = with_quickstart_retention([quickstart(architecture=architecture)], lambda _: None)
    assert limited.queue_bytes("cam1") == 4_000_000


def test_a_stated_limit_of_gossip_stays():
    experiment = quickstart([("gossip.memory_bytes", 10**8)], "gossip")
    (limited,) = with_quickstart_retention([experiment], lambda _: None)
    assert limited.options.memory_bytes == 10**8


@pytest.mark.slow
def test_the_star_loses_no_reading_when_its_hub_is_down_for_twenty_minutes():
    small = quickstart([("storage.kind", "paxos"), ("storage.hosts", 3), ("network.birdhouses", 2)])
    (experiment,) = with_quickstart_retention([small], lambda _: None)
    world = LiveWorld(deployment.live_plan(deployment.unending(experiment)))
    ids = {"generated": set(), "delivered": set()}
    world.trace.on_observation = lambda record: ids[record["event"]].add(record["id"])
    world.run_until(40)
    world.inject_fault(Crash("hub"))
    world.run_until(1240)
    world.trace.flush()
    made = set(ids["generated"])
    assert len(made - ids["delivered"]) > 1200
    world.inject_fault(Restart("hub"))
    world.run_until(1400)
    world.trace.flush()
    assert made <= ids["delivered"]


def test_the_file_has_no_limit_which_would_also_apply_to_runs_and_kept_folders():
    storage = quickstart().spec.storage
    assert (storage.keep_bytes, storage.keep_days) == (None, None)


@pytest.mark.parametrize("setting", [("storage.keep_bytes", 10**9), ("storage.keep_days", 1)], ids=str)
def test_a_stated_limit_is_the_only_one(setting):
    said = []
    experiment = quickstart([setting])
    assert (with_quickstart_retention([experiment], said.append), said) == ([experiment], [])


@pytest.mark.experiment
def test_the_disks_stop_growing(monkeypatch):
    # One group and smaller bounds reach the steady state in a few simulated minutes.
    monkeypatch.setattr(quickstart_retention, "KEEP_BYTES", 500_000)
    monkeypatch.setattr(objects, "UNREFERENCED_S", 40.0)
    small = quickstart([("storage.kind", "paxos"), ("storage.hosts", 3)])
    (experiment,) = with_quickstart_retention([small], lambda _: None)
    world = LiveWorld(deployment.live_plan(deployment.unending(experiment)))

    def stored_bytes(at_s):
        world.run_until(at_s)
        return sum(host.stored_bytes() for host in world.hosts.values())

    # Without the limit, the replicas gain about 5 MB in these two minutes.
    settled_bytes = stored_bytes(180)
    assert stored_bytes(300) - settled_bytes < 2_000_000
