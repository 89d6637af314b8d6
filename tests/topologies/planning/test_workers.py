"""Which device of a role works for a sensor that has a position, and that a stored run keeps its own."""

import pytest
from msgspec.structs import replace

import birdhouse
from topologies.explaining.repeats import stored_experiment
from topologies.schedule import RunSchedule
from topologies.spec.reader import load_spec

RELAYS_X_M = {"relay1": 0, "relay2": 80, "relay3": 160}


def street(**van):
    pairs = [["van", relay] for relay in RELAYS_X_M]
    relays = [{"devices": relay, "position_m": [x_m, 0]} for relay, x_m in RELAYS_X_M.items()]
    return {
        "duration_s": 60,
        "deadline_s": 1,
        "architectures": ["offload"],
        "offload": {"at": "relay", "result_to": "relay"},
        "network": {"shape": "custom", "hub": "hub", "relays": list(RELAYS_X_M)},
        "channel": [
            {
                "name": "air",
                "profile": "wifi-good",
                "members": ["relay*", "van"],
                "signal": {},
                "pairs": pairs,
            }
        ],
        "link": [{"between": [relay, "hub"], "profile": "ethernet-100m"} for relay in RELAYS_X_M],
        "device": [*relays, {"devices": "van", **van}],
        "sensor": [{"kind": "temperature", "devices": "van", "period_s": 5}],
    }


SITES = {
    "5 m from one and 75 m from another": (street(position_m=[75, 0]), "relay2"),
    "it drives past the others later": (street(track=[[0, 160, 5], [30, 160, 5], [60, 0, 5]]), "relay3"),
    "it starts out of range": (street(track=[[0, 900, 5], [30, 160, 5], [60, 0, 5]]), "relay3"),
    "it roams": (
        street(track=[[0, 85, 5], [60, 0, 5]]) | {"roaming": {"devices": "van", "access_points": "relay*"}},
        "relay2",
    ),
}


@pytest.mark.parametrize(("spec", "relay"), SITES.values(), ids=SITES)
def test_the_card_names_the_nearest_relay(spec, relay):
    (card,) = birdhouse.check(spec).cards
    texts = [fact.text for fact in card.facts if fact.topic == "worker"]
    assert texts == [f"served by {relay}", f"results go to {relay}"]


def test_a_repetition_keeps_the_workers_of_the_stored_run(tmp_path):
    run = birdhouse.run(street(position_m=[75, 0]), fabric="simulation", out=tmp_path / "run", report=False)
    former = {"van": ("relay1", "relay1")}
    replace(RunSchedule.read(run.folder), work_routes=former).write(run.folder)
    spec = load_spec(run.folder / "spec.toml")
    assert stored_experiment(spec, run.folder, run.manifest, trust=False).work_routes == former
