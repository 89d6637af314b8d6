"""Builds and simulates the plans of small specs."""

from __future__ import annotations

from typing import Any

import msgspec

from topologies.planning.building import build_experiment
from topologies.planning.plan import build_plan
from topologies.spec.model import (
    Links,
    RadioLinks,
    SensorSettings,
    Spec,
)
from topologies.spec.shapes import Tree
from underlay.plan import Plan
from underlay.simulation import Simulation

SMALL = Spec(
    duration_s=20,
    warmup_s=2,
    deadline_s=5,
    network=Tree(birdhouses=4, relays=2, ring=True),
    links=Links(radio=RadioLinks(profile="wifi-good")),
    sensor=(SensorSettings(kind="temperature", period_s=1.0),),
)


def changed(**changes: Any) -> Spec:
    return msgspec.structs.replace(SMALL, **changes)


def simulated(plan: Plan) -> list[dict[str, Any]]:
    world = Simulation.from_plan(plan)
    world.run_until(plan.duration_s)
    world.finish()
    return world.records()


def plan_of(spec: Spec, architecture: str = "star") -> Plan:
    return build_plan(build_experiment(spec, architecture))
