"""A gateway does not keep a latest value that it has read from a wrong replica."""

import asyncio
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from gateway.devices import recovery
from gateway.ingest.http.clients.node_client import NodeError
from gateway.ingest.http.endpoints import reads
from gateway.ingest.http.errors import Problem
from gateway.messages import Devices, HealthCheck
from gateway.node import GatewayConfig
from kv.integrity.replica import CheckedReplica
from kv.machine.records import Version, encode, newest_key
from kv.slots import slot_of
from kv.tiers import Tier
from tests.gateway.scene import HOSTS, Execute, Scene, make_observation
from tests.kv.integrity.comparing import MemoryArchive
from underlay.faults import Crash, LoseDisk, Restart

SERVICE = GatewayConfig(durable_registry=True, follow_store=True, acknowledge_stored=True, takes_imports=True)
RIGHT = replace(make_observation("pond", 1, "level"), payload=b"1")
WRONG = replace(RIGHT, payload=b"999")


@pytest.fixture
def scene(monkeypatch):
    """The gateway has read `WRONG` from the leader, and the followers have `RIGHT`."""
    make_node = Tier._make_node
    monkeypatch.setattr(Tier, "_make_node", lambda *args: CheckedReplica(make_node(*args), MemoryArchive()))
    monkeypatch.setattr(recovery, "FULL_ROUNDS", 10**6)
    scene = Scene(config=SERVICE)
    scene.do(b"SET", RIGHT.key(), RIGHT.encode())
    stored = scene.world.node(f"{leader(scene)}/g1").server.replication.execution
    stored.checkpoint()
    record = stored.prefix + newest_key(slot_of(RIGHT.key()), RIGHT.key())
    stored.store.put(record, encode(Version(1, 0, WRONG.encode())))
    for verb in (Crash, LoseDisk, Restart):
        scene.world.apply(verb("sink"))
    scene.run(10.0)
    assert shown(scene) == {"pond": [WRONG.payload]}
    return scene


def leader(scene):
    return next(host for host in HOSTS if scene.world.node(f"{host}/g1").server.replication.leading)


def shown(scene, wait_s=0.1):
    return {state.name: [last.payload for last in state.latest] for state in scene.ask(Devices(), wait_s)}


def get_latest(scene, kind="level"):
    async def ask(question, *, alone=False):
        answer = scene.answer(question, for_s=0.1 if isinstance(question, Devices) else 25.0)
        if answer.problem:
            raise NodeError(answer.problem)
        return answer.body

    return asyncio.run(reads._latest(SimpleNamespace(ask=ask), "pond", kind))


def test_the_value_is_corrected_when_a_majority_rebuilds_the_leader(scene):
    scene.do(b"BH.CHECK", group="g1")
    assert shown(scene) == {"pond": [RIGHT.payload]}


def test_the_value_is_corrected_when_the_leader_stops_without_a_verdict(scene):
    scene.world.apply(Crash(leader(scene)))
    scene.run(5.0)
    assert shown(scene) == {"pond": [RIGHT.payload]}


def test_a_dispute_hides_only_values_that_were_read_from_the_store(scene):
    direct = make_observation("door", 1, "motion")
    scene.offer(direct)
    follower = next(host for host in HOSTS if host != leader(scene))
    scene.world.apply(Crash(follower))
    scene.do(b"BH.CHECK", group="g1")
    scene.run(3.0)
    assert "differ" in scene.ask(HealthCheck(), 0.5).problems[0]
    assert shown(scene) == {"door": [direct.payload], "pond": []}
    with pytest.raises(NodeError, match="replicas"):
        get_latest(scene)

    scene.world.apply(Restart(follower))
    scene.run(15.0)
    assert shown(scene) == {"door": [direct.payload], "pond": [RIGHT.payload]}
    assert get_latest(scene) == RIGHT
    with pytest.raises(Problem, match="no 'flow'"):
        get_latest(scene, "flow")


def test_latest_waits_for_the_corrected_value(scene):
    scene.world.inject("client/client", Execute((b"BH.CHECK",), "g1"))
    assert any(shown(scene) == {"pond": []} for _ in range(30))
    assert get_latest(scene) == RIGHT


def test_hidden_values_stay_hidden_after_a_restart(scene):
    first = leader(scene)
    scene.world.apply(Crash(next(host for host in HOSTS if host != first)))
    scene.do(b"BH.CHECK", group="g1")
    scene.run(3.0)
    for verb in (Crash(first), Crash("sink"), Restart("sink")):
        scene.world.apply(verb)
    assert shown(scene, 0.5) == {"pond": []}

    for host in HOSTS:
        scene.world.apply(Restart(host))
    scene.run(20.0)
    for verb in (Crash("sink"), Restart("sink")):
        scene.world.apply(verb)
    assert shown(scene) == {"pond": [RIGHT.payload]}


def test_a_dispute_that_began_while_the_gateway_was_down_hides_the_value_from_the_start(scene):
    follower = next(host for host in HOSTS if host != leader(scene))
    running = [host for host in HOSTS if host != follower]
    for host in ("sink", follower):
        scene.world.apply(Crash(host))
    scene.do(b"BH.CHECK", group="g1")
    scene.run(3.0)
    for verb in (*map(Crash, running), *map(Restart, running), Restart("sink")):
        scene.world.apply(verb)
    for _ in range(20):
        assert shown(scene, 0.5) == {"pond": []}
