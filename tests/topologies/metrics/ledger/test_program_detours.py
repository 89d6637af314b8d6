"""A detour to the sink says nothing about a user's programs, which may need the failed link itself."""

import json

import birdhouse
from topologies.metrics.ledger.analysis import DeliveryAnalysis
from topologies.metrics.records.trace_data import TraceData

RING = {
    "duration_s": 20,
    "deadline_s": 1,
    "route_convergence_s": 5,
    "architectures": ["unconfirmed"],
    "network": {"shape": "ring", "birdhouses": 3, "relays": 0},
    "links": {"radio": {"profile": "ethernet-100m"}},
    "sensor": [{"kind": "temperature", "period_s": 0.5}],
    "fault": [{"kind": "link-down", "between": ["cam1", "hub"], "at_s": 8, "for_s": 3}],
}


def test_the_fault_is_blamed_for_the_misses_of_programs_and_not_the_routes(tmp_path):
    folder = birdhouse.run(RING, fabric="simulation", out=tmp_path / "run", report=False).folder

    def causes():
        return {miss.finding.cause for miss in DeliveryAnalysis(TraceData.of(folder)).accounts.misses}

    assert causes() == {"convergence"}
    schedule = folder / "schedule.json"
    schedule.write_text(json.dumps(json.loads(schedule.read_text()) | {"architecture": "program"}))
    assert causes() == {"fault"}
