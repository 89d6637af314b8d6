"""Shrinking against planted causes, without running anything."""

import pytest

from topologies.studies.campaigns.shrinking import shrink
from underlay.network import seeded


def crash(device, at_s, **keys):
    return {"kind": "crash", "device": device, "at_s": at_s, **keys}


def shrunk(schedule, fails):
    return shrink(tuple(schedule), lambda candidates: next(filter(fails, candidates), None), 100)


@pytest.mark.parametrize("seed", range(10))
def test_a_planted_overlap_is_found_among_200_faults(seed):
    """The failure needs a and b to be down together for 3 s after second 20."""
    rng, tried = seeded(seed), set()
    schedule = [crash(f"cam{n}", rng.uniform(0, 90), for_s=rng.uniform(1, 9)) for n in range(198)]
    schedule += [crash("a", 41.37), crash("b", 55.81, for_s=17.2)]
    rng.shuffle(schedule)

    def fails(faults):
        tried.add(repr(faults))
        spans = [(f["at_s"], f["at_s"] + f.get("for_s", 100)) for f in faults if f["device"] in ("a", "b")]
        return len(spans) == 2 and min(end for _, end in spans) - max(20, *(at for at, _ in spans)) >= 3

    result = sorted(shrunk(schedule, fails), key=lambda fault: fault["device"])
    assert result == [crash("a", 20, for_s=3), crash("b", 20, for_s=3)]
    assert len(tried) < 250


def test_a_fault_that_must_be_permanent_stays_so():
    result = shrunk(
        [crash("a", 5), crash("b", 7, for_s=1)], lambda faults: any("for_s" not in f for f in faults)
    )
    assert result == (crash("a", 0),)


def test_a_failure_without_a_cause_among_the_faults_needs_none():
    assert shrunk([crash("a", 5)], lambda _: True) == ()
