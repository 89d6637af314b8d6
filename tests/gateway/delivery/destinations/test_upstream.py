"""Forwarding to an upstream gateway: delivery and per-device order under failures."""

from __future__ import annotations

from collections import defaultdict
from random import Random

import pytest

from gateway.delivery.routing.config import Routing
from gateway.delivery.routing.targets import UpstreamGateway
from gateway.delivery.spool import Bounds
from gateway.messages import DestinationStates, HandOn
from gateway.node import GatewayConfig
from gateway.observations.validation import Limits
from tests.gateway.scene import ARCHIVE, Chain, ids, make_observation, make_observations
from underlay.faults import Crash, Heal, LinkDown, LinkUp, Partition, Restart


def test_a_forwarded_batch_is_written_once_acknowledged() -> None:
    scene = Chain()
    some = [
        make_observation("cam1", 1, "motion"),
        make_observation("cam2", 1, "photograph"),
        make_observation("cam1", 2, "motion"),
    ]
    assert scene.offer(*some, for_s=2.0) == ["kept"] * 3
    assert sorted(scene.written_to("onward")) == sorted(scene.written_to("archive")) == sorted(ids(some))
    assert scene.world.durable("sink/gateway") == scene.world.durable("far/gateway") == {}


def test_an_upstream_dead_letter_counts_as_written() -> None:
    strict = GatewayConfig(limits=Limits(size_bytes_max=1), routing=ARCHIVE)
    scene = Chain(strict)
    scene.run(5.0)
    assert scene.offer(*make_observations(1, 2), for_s=2.0) == ["kept"] * 2
    assert scene.written_to("onward") == ids(make_observations(1, 2))
    assert [(record["device"], record["id"]) for record in scene.traced("dead-lettered")] == [
        ("far", "cam1:1"),
        ("far", "cam1:2"),
    ]


def test_the_hop_limit_stops_forwarding() -> None:
    scene = Chain()
    scene.world.inject("sink/gateway", HandOn(5, 9, tuple(make_observations(1))), "caller:1")
    scene.run(1.0)
    assert "their routes form a loop" in scene.traced("dead-lettered")[0]["reason"]
    assert scene.written_to("onward") == []


def test_deduplication_stops_a_routing_loop() -> None:
    scene = Chain(
        GatewayConfig(routing=Routing(destination={"back": UpstreamGateway("sink")}, unmatched="back"))
    )
    assert scene.offer(*make_observations(1, 2, 3), for_s=5.0) == ["kept"] * 3
    assert scene.written_to("onward") == scene.written_to("back") == ids(make_observations(1, 2, 3))
    assert scene.world.durable("sink/gateway") == scene.world.durable("far/gateway") == {}


def test_the_hop_count_is_preserved() -> None:
    """Also by a gateway that crashed in between: the next one is told."""
    scene = Chain(
        GatewayConfig(routing=Routing(destination={"next": UpstreamGateway("sink")}, unmatched="next"))
    )
    scene.world.apply(LinkDown("sink", "far"))
    scene.world.inject("far/gateway", HandOn(5, 8, tuple(make_observations(1))), "caller:1")
    scene.run(1.0)
    scene.world.apply(Crash("far"))
    scene.world.apply(Restart("far"))
    scene.world.apply(LinkUp("sink", "far"))
    scene.run(30.0)
    (letter,) = scene.traced("dead-lettered")
    assert letter["reason"].startswith("forwarded through 9 gateways")


def test_an_upstream_outage_is_reported_and_retried() -> None:
    scene = Chain()
    scene.world.apply(Crash("far"))
    some = make_observations(*range(40))
    assert scene.offer(*some, for_s=40.0) == ["kept"] * 40
    (_, state) = scene.ask(DestinationStates())
    assert (state.name, state.type, state.waiting) == ("onward", "gateway", 40)
    assert "far/gateway" in state.trouble
    scene.world.apply(Restart("far"))
    scene.run(20.0)
    assert scene.written_to("archive") == ids(some)
    (_, state) = scene.ask(DestinationStates())
    assert (state.delivered, state.trouble) == (40, "")


@pytest.mark.sweep(6)
def test_nothing_that_was_acknowledged_is_missing_or_out_of_order(seed: int) -> None:
    """Both gateways crash, the link between them fails, and the other has little room."""
    rng = Random(seed)
    scene = Chain(GatewayConfig(bounds=Bounds(bytes_max=1500, batch_max=4), routing=ARCHIVE))
    offered: dict[str, list[str]] = defaultdict(list)
    for n in range(30):
        match rng.randrange(6):
            case 0 | 1:
                device = rng.choice(("sink", "far"))
                scene.world.apply(Crash(device))
                scene.run(rng.uniform(0.0, 0.3))
                scene.world.apply(Restart(device))
                scene.run(0.1)
            case 2:
                scene.world.apply(Partition((("far",),)))
            case 3:
                scene.world.apply(Heal())
        device = rng.choice(("cam1", "cam2", "cam3"))
        some = [make_observation(device, 10 * n + k, "motion") for k in range(rng.randrange(1, 6))]
        assert set(scene.offer(*some, for_s=rng.uniform(0.02, 1.0))) == {"kept"}
        offered[device] += ids(some)
    scene.world.apply(Heal())
    scene.run(120.0)
    archived: dict[str, list[str]] = defaultdict(list)
    for id_ in scene.written_to("archive"):
        archived[id_.partition(":")[0]].append(id_)
    assert archived == offered
    assert scene.world.durable("sink/gateway") == scene.world.durable("far/gateway") == {}
