"""The gateway node follows its routes, with their rate limits and priorities."""

from __future__ import annotations

from itertools import pairwise

from gateway.delivery.routing.config import Routing
from gateway.delivery.routing.routes import Route
from gateway.delivery.routing.targets import Images, Lines
from gateway.delivery.spool import Bounds
from gateway.messages import (
    DestinationStates,
    RouteStates,
)
from gateway.node import GatewayConfig
from tests.gateway.scene import (
    HOSTS,
    Scene,
    destination_writes,
    ids,
    make_observation,
    make_observations,
    route_state,
)
from underlay.faults import Crash, Heal, Partition, Restart

ROUTING = Routing(
    route=(
        Route(to="archive", kind="temperature", goes_on=True),
        Route(to="store", kind="temperature"),
        Route(to="album", kind="photograph"),
        Route(to="drop", device="noisy*"),
    ),
    destination={"archive": Lines("all.jsonl"), "album": Images("album")},
)


def test_observations_follow_their_routes() -> None:
    scene = Scene(config=GatewayConfig(routing=ROUTING))
    some = [
        make_observation("cam1", 1, "temperature"),
        make_observation("cam1", 2, "photograph"),
        make_observation("cam1", 3, "motion"),
    ]
    some += [make_observation("noisy1", 1, "motion")]
    assert scene.offer(*some, for_s=3.0) == ["kept"] * 4
    assert destination_writes(scene) == [("archive", "cam1:1"), ("album", "cam1:2")]
    assert sorted(scene.stored) == ["cam1:1", "cam1:3"]
    elsewhere = {record["id"]: record["to"] for record in scene.traced("routed-elsewhere")}
    assert elsewhere == {"cam1:2": ["album"], "noisy1:1": ["drop"]}
    states = {state.name: (state.taken, state.delivered) for state in scene.ask(DestinationStates())}
    assert states == {"store": (2, 2), "archive": (1, 1), "album": (1, 1)}
    routes = [(route.name, route.to, route.matched, route.written) for route in scene.ask(RouteStates())]
    assert routes == [
        ("archive", "archive", 1, 1),
        ("store", "store", 1, 1),
        ("album", "album", 1, 1),
        ("drop", "drop", 1, 0),
        ("unmatched", "store", 1, 1),
        ("dead-letter", "table", 0, 0),
    ]
    assert scene.offer(*some) == ["duplicate"] * 4


def test_a_destination_that_is_away_holds_up_no_other_and_a_crash_loses_nothing() -> None:
    scene = Scene(config=GatewayConfig(routing=ROUTING))
    scene.world.apply(Partition((HOSTS,)))
    some = [make_observation("cam1", n, "temperature") for n in range(5)]
    assert scene.offer(*some, for_s=3.0) == ["kept"] * 5
    assert destination_writes(scene) == [("archive", id_) for id_ in ids(some)]
    assert scene.stored == []
    scene.world.apply(Crash("sink"))
    scene.world.apply(Heal())
    scene.world.apply(Restart("sink"))
    scene.run(10.0)
    assert scene.stored == ids(some)
    assert len(destination_writes(scene)) == 5


def routed(*routes: Route, bounds: Bounds | None = None) -> Scene:
    routing = Routing(routes, {"archive": Lines("all.jsonl")})
    return Scene(config=GatewayConfig(bounds=bounds or Bounds(), routing=routing))


def test_a_rate_limited_route_accepts_everything_and_paces_its_delivery() -> None:
    scene = routed(Route(to="archive", rate_limit_per_s=2.0, rate_burst=1))
    some = make_observations(*range(6))
    assert scene.offer(*some) == ["kept"] * 6
    scene.run(5.0)
    assert destination_writes(scene) == [("archive", id_) for id_ in ids(some)]
    times = [record["t"] for record in scene.traced("destination-has")]
    assert [round(b - a, 2) for a, b in pairwise(times)] == [0.5] * 5


def test_a_route_that_blocks_holds_the_sender_back_to_its_rate() -> None:
    scene = routed(Route(to="archive", rate_limit_per_s=2.0, overflow="block"))
    some = make_observations(*range(6))
    assert scene.offer(*some) == ["kept", "kept", "busy", "busy", "busy", "busy"]
    assert scene.decisions[-1].retry_after_s == 0.5
    assert scene.offer(*some[2:]) == ["kept", "kept", "busy", "busy"]
    state = route_state(scene, "archive")
    assert (state.matched, state.written, state.refused) == (4, 4, 6)
    scene.feed(*some[4:], *make_observations(7, 8, 9))  # a dissemination comes again when the rate allows
    scene.run(3.0)
    assert list(scene.kept) == ids(make_observations(4, 5, 7, 8, 9))
    assert [id_ for _, id_ in destination_writes(scene)] == ids([*some, *make_observations(7, 8, 9)])


def test_dropped_observations_are_counted_and_traced() -> None:
    scene = routed(Route(to="store", name="lossy", overflow="drop-oldest", spool_max_observations=2))
    scene.world.apply(Partition((HOSTS,)))
    assert scene.offer(*make_observations(0)) == ["kept"]  # it is on its way, and cannot give way any more
    assert scene.offer(*make_observations(1, 2, 3)) == ["kept"] * 3
    scene.world.apply(Heal())
    scene.run(10.0)
    (gone,) = scene.traced("gave-way")
    assert (gone["id"], gone["route"], gone["destination"]) == ("cam1:1", "lossy", "store")
    assert scene.stored == ["cam1:0", "cam1:2", "cam1:3"]
    assert route_state(scene, "lossy").dropped == 1


def test_a_higher_priority_is_written_first() -> None:
    urgent = Route(to="store", name="urgent", kind="motion", priority=9)
    scene = routed(urgent)
    scene.world.apply(Partition((HOSTS,)))
    calm = [make_observation(f"cam{n}", 1, "temperature") for n in range(100)]
    scene.offer(*calm, *(make_observation(f"new{n}", 1, "motion") for n in range(3)))
    scene.world.apply(Crash("sink"))
    scene.world.apply(Heal())
    scene.world.apply(Restart("sink"))
    scene.run(10.0)
    assert sorted(scene.stored[:32])[-3:] == ["new0:1", "new1:1", "new2:1"]
    assert len(scene.stored) == 103


def test_a_refused_observation_is_not_overtaken() -> None:
    small, large, other = *make_observations(1), *make_observations(2, size_bytes=1000), *make_observations(3)
    scene = Scene(config=GatewayConfig(bounds=Bounds(bytes_max=len(large.encode()))))
    scene.world.apply(Partition((HOSTS,)))
    scene.feed(small, large, other)
    scene.run(1.0)
    assert scene.kept == {"cam1:1": 1}
    scene.world.apply(Heal())
    scene.run(10.0)
    assert scene.stored == ["cam1:1", "cam1:2", "cam1:3"]
