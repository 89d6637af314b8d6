"""Urgent readings outlast pictures in every generated network, and change nothing that is observed."""

import json
from itertools import count, islice

import pytest

from tests.topologies.laws import laws
from tests.topologies.laws.features import HARDSHIPS, STOP_PERIODS, WARMUP_PERIODS
from tests.topologies.laws.generator import Case, can_add, merged, random_case

pytestmark = pytest.mark.experiment


def urgent_case(number):
    """A generated case with alarms and clips, in which cam1 is cut off until its queue has overflowed."""
    cases = (random_case(seed).without(*HARDSHIPS) for seed in count())
    usable = (
        case
        for case in cases
        if {"star", "caching", "gossip"}.intersection(case.names) and can_add(case.names, "urgent")
    )
    case = next(islice(usable, number, None))
    cut = {"kind": "link-down", "devices": "cam1", "at_s": WARMUP_PERIODS * case.period_s}
    cut["for_s"] = (STOP_PERIODS - WARMUP_PERIODS - 2) * case.period_s
    return Case((*case.names, "urgent"), case.seed, keys={"fault": [cut]})


def dropped_kinds(run):
    """The kinds that a full queue has dropped on any device."""
    records = map(json.loads, (run.folder / "trace.jsonl").read_text().splitlines())
    drops = (
        record for record in records if record["event"] == "evicted" or record.get("reason") == "queue-full"
    )
    return {run.data.made[record["id"]].kind for record in drops if "id" in record}


@pytest.mark.sweep(6)
def test_a_queue_that_holds_pictures_drops_no_urgent_reading(seed, runs):
    case = urgent_case(seed)
    print(case)
    dropped = dropped_kinds(runs.of(case.spec()))
    assert "alarm" not in dropped
    assert "clip" in dropped or case.has("star")  # The star drops nothing that it has given to its client.


@pytest.mark.sweep(6)
def test_each_observation_is_accounted_for_once(seed, runs):
    case = urgent_case(seed)
    print(case)
    laws.fates_add_up(case, runs)
    laws.each_observation_is_delivered_held_or_dropped(case, runs)
    laws.faults_break_no_promise(case, runs)


@pytest.mark.parametrize("architecture", ["star", "caching", "gossip"])
def test_without_the_key_the_same_queue_drops_alarms(architecture, runs):
    cut = {"kind": "link-down", "devices": "cam1", "at_s": 0, "for_s": 24}
    spec = merged(Case(("seconds", architecture, "spokes", "wifi", "urgent")).spec(), {"fault": [cut]})
    usual = spec | {"sensor": [sensor | {"urgent": False} for sensor in spec["sensor"]]}
    assert "alarm" in dropped_kinds(runs.of(usual))
    assert dropped_kinds(runs.of(spec)) & {"alarm", "clip"} == {"clip"}
    assert runs.of(spec).data.made == runs.of(usual).data.made
