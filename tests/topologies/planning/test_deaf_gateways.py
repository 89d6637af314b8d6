"""Two gateways share the star's MQTT session. Whatever happens to it, delivery resumes after the faults."""

import pytest

from tests.topologies.planning.plans import plan_of, simulated
from topologies.spec.reader import parse_spec

pytestmark = pytest.mark.experiment

OVERLAPPING_PAUSES = """
seed = 8
duration_s = 40
warmup_s = 2
deadline_s = 12
route_convergence_s = 1
network = { shape = "ring", birdhouses = 3, relays = 1 }
links.radio.profile = "wifi-good"
storage = { kind = "paxos", hosts = 3, gateways = 2 }
sensor = [{ kind = "temperature", period_s = 0.5 }]
fault = [
  { at_s = 8.54, kind = "pause", device = "sink2", for_s = 4 },
  { at_s = 9.88, kind = "pause", device = "sink", for_s = 4 },
  { at_s = 10.435, kind = "stop-service", device = "hub", service = "broker", for_s = 1 },
]
"""
RANDOM_FAULTS = """
duration_s = 44
warmup_s = 2
deadline_s = 4
route_convergence_s = 0.5
network = { shape = "star", birdhouses = 4 }
links.radio.profile = "wifi-good"
storage = { kind = "primary-backup", hosts = 2, replicas = 2, gateways = 2 }
sensor = [{ kind = "temperature", period_s = 1 }]
random_fault = [
  { kind = "crash", devices = "hub", mtbf_s = 5, for_s = 0.5, from_s = 4, to_s = 10 },
  { kind = "crash", devices = "sink*", mtbf_s = 6, for_s = 1, from_s = 4, to_s = 10 },
  { kind = "pause", devices = "sink*", mtbf_s = 5, for_s = 3, from_s = 4, to_s = 10 },
  { kind = "link-down", devices = "sink*", mtbf_s = 10, for_s = 3, from_s = 4, to_s = 10 },
]
"""


def test_a_session_that_the_other_gateway_left_empty_is_subscribed_again():
    assert undelivered(OVERLAPPING_PAUSES, made_from_s=14) == []


@pytest.mark.sweep(6)
def test_everything_made_after_the_last_fault_is_delivered(seed):
    assert undelivered(f"seed = {seed}" + RANDOM_FAULTS, made_from_s=13) == []


def undelivered(spec, made_from_s):
    records = simulated(plan_of(parse_spec(spec, file="s.toml"), "star"))
    generated_ids = [row["id"] for row in records if row["event"] == "generated" and row["t"] >= made_from_s]
    assert generated_ids
    delivered = {record["id"] for record in records if record["event"] == "delivered"}
    return [id_ for id_ in generated_ids if id_ not in delivered]
