"""The gateway node records and routes what it cannot store."""

from __future__ import annotations

from edge.observation import Observation, ObservationId
from edge.sink import Unreadable
from gateway.delivery.routing.config import Routing
from gateway.delivery.routing.targets import Lines
from gateway.delivery.spool import Bounds
from gateway.messages import (
    DeadLetters,
)
from gateway.node import GatewayConfig
from gateway.observations.readings import decode_reading
from tests.gateway.scene import Scene, ToGateway, destination_writes, make_observations, route_state
from underlay.faults import Crash, Restart


def test_dead_letters_have_their_reasons_and_outlive_a_crash() -> None:
    scene = Scene()
    late = Observation(ObservationId("cam1", 1), "temperature", 0.0, 1e9, b"")
    huge = Observation(ObservationId("cam1", 2), "photograph", 0.0, 0.5, b"x" * 1_100_000)
    scene.offer(late, huge)
    scene.world.inject(
        "sink/endpoint", ToGateway(Unreadable("coap", "10.0.0.1", "no msgpack", b"\xc1" * 5000))
    )
    scene.run(1.0)
    scene.world.apply(Crash("sink"))
    scene.world.apply(Restart("sink"))
    scene.run(1.0)
    letters = scene.ask(DeadLetters(10))
    assert [(letter.door, letter.id) for letter in letters] == [
        ("coap", ""),
        ("http", "cam1:2"),
        ("http", "cam1:1"),
    ]
    assert [len(letter.sample) for letter in letters[:2]] == [1024, 1024]
    assert "1100000 bytes" in letters[1].reason
    assert "s in the future" in letters[2].reason
    assert scene.stored == []


def invalid_observations(*sequences: int) -> list[Observation]:
    """Observations whose `t_gen` is too far in the future."""
    return [Observation(ObservationId("cam1", n), "temperature", 0.0, 1e9, b"?") for n in sequences]


def test_dead_letters_can_go_to_a_destination_and_outlive_a_crash_on_their_way() -> None:
    routing = Routing(destination={"letters": Lines("letters.jsonl")}, dead_letter="letters")
    scene = Scene(config=GatewayConfig(routing=routing))
    assert scene.offer(*invalid_observations(1, 2), *make_observations(7), for_s=0.01) == [
        "dead-letter",
        "dead-letter",
        "kept",
    ]
    scene.world.apply(Crash("sink"))
    scene.world.apply(Restart("sink"))
    scene.run(3.0)
    scene.offer(*invalid_observations(3), for_s=3.0)
    assert list(dict.fromkeys(destination_writes(scene))) == [("letters", f"sink:{n}") for n in (1, 2, 3)]
    keys = [key for key in scene.world.durable("sink/@files") if key.startswith(b"letters/")]
    letter = Observation.decode(scene.world.durable("sink/@files")[keys[0]])
    assert letter.kind == "dead-letter"
    reading = decode_reading(letter.kind, letter.payload)
    assert (reading["door"], reading["id"], reading["sample"]) == (
        "http",
        "cam1:1",
        invalid_observations(1)[0].encode(),
    )
    assert scene.ask(DeadLetters(10)) == ()
    state = route_state(scene, "dead-letter")
    assert (state.to, state.matched, state.written) == ("letters", 1, 1)
    assert scene.stored == ["cam1:7"]


def test_dead_letters_for_which_there_is_no_room_go_into_the_table() -> None:
    routing = Routing(destination={"letters": Lines("letters.jsonl")}, dead_letter="letters")
    scene = Scene(config=GatewayConfig(bounds=Bounds(entries_max=2), routing=routing))
    scene.offer(*invalid_observations(1, 2, 3), for_s=3.0)
    assert destination_writes(scene) == [("letters", "sink:1"), ("letters", "sink:2")]
    assert [letter.id for letter in scene.ask(DeadLetters(10))] == ["cam1:3"]


def test_unreadable_input_is_acknowledged_on_request() -> None:
    scene = Scene()
    for name in ("#1", ""):
        told = Unreadable("star", "birdhouse/eve/motion", "no msgpack", b"\xc1", name)
        scene.world.inject("sink/gateway", told, sender="sink/feeder")
    scene.run(1.0)
    assert scene.kept == {"#1": 1}
    letters = [(letter.door, letter.sender, letter.reason) for letter in scene.ask(DeadLetters(10))]
    assert letters == [("star", "birdhouse/eve/motion", "no msgpack")] * 2


def test_dead_letter_fields_are_truncated() -> None:
    scene = Scene()
    long = "x" * 50_000
    scene.offer(Observation(ObservationId(long, 1), "temperature", 0.0, 0.5, bytes(50_000)))
    told = Unreadable("star", long, long, bytes(50_000))
    scene.world.inject("sink/gateway", told, sender="sink/feeder")
    scene.run(1.0)
    assert len(scene.ask(DeadLetters(10))) == 2
    assert all(len(value) < 2500 for value in scene.world.durable("sink/gateway").values())


def test_dead_letters_can_be_dropped() -> None:
    scene = Scene(config=GatewayConfig(routing=Routing(dead_letter="drop")))
    assert scene.offer(*invalid_observations(1)) == ["dead-letter"]
    assert scene.ask(DeadLetters(10)) == ()
    assert route_state(scene, "dead-letter").matched == 1
    assert [record["id"] for record in scene.traced("dead-lettered")] == ["cam1:1"]
    assert scene.world.durable("sink/gateway") == {}


def test_no_copy_of_a_dead_letter_has_its_credential() -> None:
    scene = Scene(config=GatewayConfig(keep_dead_letters=True))
    told = Unreadable("mqtt", "any/x", "truncated", b'{"token": "tulip", "level": ', "#1")
    scene.world.inject("sink/gateway", told, sender="sink/feeder")
    scene.run(2.0)
    assert [letter.sample for letter in scene.ask(DeadLetters(10))] == [b'{"token": "***", "level": ']
    (key,) = scene.do(b"KEYS", b"dead:*", group="g1")
    assert b'{"token": "***", "level": ' in scene.do(b"GET", key)


def test_a_decoded_observation_stays_whole_whatever_its_names() -> None:
    scene = Scene()
    late = Observation(ObservationId("secret-garden", 1), "token", 0.0, 1e9, b"?")
    scene.offer(late)
    assert [letter.sample for letter in scene.ask(DeadLetters(10))] == [late.encode()]
