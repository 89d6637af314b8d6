"""Guards the simulation's speed by counting calls, which does not depend on the machine."""

import sys
from collections import Counter
from inspect import CO_GENERATOR

import pytest

import topologies
from underlay.simulation import Simulation

BIRDHOUSES = 6
FROM_S, UNTIL_S = 10, 30
"""The counted part of the run, without its start and its end. Each birdhouse makes one reading a second."""
READINGS = BIRDHOUSES * (UNTIL_S - FROM_S)


@pytest.fixture
def calls(monkeypatch):
    """The calls of our own functions during a simulation, by name.

    Comprehensions and generators are left out, because Python versions report them differently.
    """
    counts = Counter()

    def count(frame, event, _):
        code = frame.f_code
        if event != "call" or code.co_name.startswith("<") or code.co_flags & CO_GENERATOR:
            return
        if frame.f_globals.get("__name__", "").startswith(("edge.", "underlay.")):
            counts[code.co_qualname] += 1

    def pauses():
        yield FROM_S
        sys.setprofile(count)
        yield UNTIL_S
        sys.setprofile(profiler)

    profiler = sys.getprofile()
    run = Simulation.run
    monkeypatch.setattr(Simulation, "run", lambda self, plan, folder, **_: run(self, plan, folder, pauses()))
    yield counts
    sys.setprofile(profiler)


@pytest.mark.parametrize(
    ("architecture", "profile", "expected"),
    [
        ("unconfirmed", "802.15.4", 223),
        ("star", "ideal", 485),
        ("star", "wifi-good", 642),
        ("caching", "wifi-good", 483),
        ("gossip", "wifi-good", 1714),
    ],
)
def test_calls_per_simulated_reading(tmp_path, calls, architecture, profile, expected):
    spec = {
        "duration_s": UNTIL_S + 5,
        "warmup_s": 2,
        "deadline_s": 2,
        "usage_interval_s": 10,
        "network": {"shape": "grid", "birdhouses": BIRDHOUSES, "relays": 1},
        "links": {"radio": {"profile": profile}},
        "sensor": [{"kind": "temperature", "period_s": 1}],
    }
    topologies.run(spec, architecture, fabric="simulation", out=tmp_path / "run", report=False)
    per_reading = calls.total() / READINGS
    frequent = ", ".join(f"{name} {count / READINGS:.1f}" for name, count in calls.most_common(15))
    assert per_reading == pytest.approx(expected, rel=0.02), (
        f"A reading takes {per_reading:.0f} calls instead of {expected}. If that is more, move the new work "
        "off the path of every packet. If it is less, or the model needs the work, update the table above. "
        f"The most frequent calls are: {frequent}"
    )
