"""When a store's leader crashes, the gateway waits for the election and not for its own timeout."""

from collections import defaultdict
from itertools import pairwise

import pytest

from kv.client import RetryPolicy
from tests.topologies.planning.plans import plan_of, simulated
from topologies.spec.reader import parse_spec

pytestmark = pytest.mark.experiment

SPEC = """
duration_s = 14
warmup_s = 3
deadline_s = 2
network = { shape = "star", birdhouses = 8 }
links.radio.profile = "wifi-good"
sensor = [{ kind = "temperature", period_s = 0.25 }]
fault = [{ kind = "crash", at_s = 6, when = { leader = "*", group = "g1" } }]
"""


@pytest.mark.parametrize("kind", ["primary-backup", "paxos", "sharded"])
def test_storing_goes_on_before_an_attempt_has_timed_out(kind):
    spec = parse_spec(SPEC + f'storage = {{ kind = "{kind}", hosts = 3 }}')
    stored_s = defaultdict(list)  # by device, since the shards that others lead go on
    for record in simulated(plan_of(spec, "star")):
        if record["event"] == "stored":
            stored_s[record["id"].partition(":")[0]].append(record["t"])
    stall_s = max(after - before for times_s in stored_s.values() for before, after in pairwise(times_s))
    assert 0.4 < stall_s < 0.9 * RetryPolicy().try_s
