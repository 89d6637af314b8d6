"""The store's downtime depends on neither the sensors' period nor the radios' routing protocol."""

from random import Random

import pytest

from tests.topologies.laws.features import TIERS
from tests.topologies.laws.generator import Case
from topologies.reporting.answer.store import store_clauses
from topologies.reporting.shown_runs import shown_runs

pytestmark = pytest.mark.experiment

NOISE_S = 0.75
"""One more round of an election, which begins after up to 1.5 timeouts of 0.5 s."""


def stored_spec(kind, *names, seed=0, period_s=2, **keys):
    spec = Case(("seconds", "wifi", kind, *(names or ("star", "spokes"))), seed, keys).spec()
    spec["sensor"][0]["period_s"] = period_s
    return spec


def store_line(run):
    (line,) = store_clauses([shown.row for shown in shown_runs([run.folder])])
    return line


@pytest.mark.sweep(2)
@pytest.mark.parametrize("kind", TIERS)
def test_the_period_does_not_change_the_time_of_a_failover(kind, seed, runs):
    rng = Random(f"{kind} {seed}")
    names = rng.choice(("star", "caching", "gossip")), rng.choice(("spokes", "line", "ring"))
    fault = {"kind": rng.choice(("crash", "pause")), "at_s": rng.uniform(10, 40), "when": {"leader": "*"}}
    fault["when"]["group"] = "g1" if kind == "sharded" else None
    keys = {"duration_s": 100, "deadline_s": rng.choice((20, 40)), "fault": [fault]}
    busy_s, quiet_s = (
        runs.of(stored_spec(kind, *names, seed=seed, period_s=period_s, **keys)).summary.tier.longest_s
        for period_s in (rng.choice((1, 2, 10)), rng.choice((20, 30, 50)))
    )
    assert quiet_s > 0
    assert quiet_s == pytest.approx(busy_s, abs=NOISE_S)


@pytest.mark.parametrize(("profile", "repair_s"), [("ethernet-100m", 0), ("wifi-good", 8)])
@pytest.mark.parametrize("kind", TIERS)
def test_only_replicas_without_a_cable_wait_for_route_repair(kind, profile, repair_s, runs):
    crash = {"kind": "crash", "devices": "store*", "at_s": 6, "for_s": 10}
    links = {"storage": {"profile": profile}}
    spec = stored_spec(kind, duration_s=45, fault=[crash], links=links, route_convergence_s=8)
    summary = runs.of(spec).summary
    assert 10 + repair_s < summary.tier.longest_s < 13 + repair_s
    assert ("route repair" in store_line(runs.of(spec))) == bool(repair_s)
    assert not summary.ledger.stalls_were_partial


@pytest.mark.parametrize("kind", TIERS)
def test_the_wait_for_a_detour_to_the_leader_is_route_repair(kind, runs):
    cuts = [{"kind": "link-down", "between": ["sink", host], "at_s": 10} for host in ("store1", "store2")]
    assert "wait for route repair" in runs.of(stored_spec(kind, fault=cuts)).summary.ledger.stall_reason


def test_the_downtime_of_a_long_run_names_the_stretched_timeout(runs):
    crash = {"kind": "crash", "at_s": 3000, "when": {"leader": "*"}}
    spec = Case(("quarter-hours", "wifi", "paxos", "star", "spokes"), keys={"fault": [crash]}).spec()
    assert "timeout of 75 s (storage.election_timeout_s)" in store_line(runs.of(spec))


def test_the_downtime_of_one_group_says_that_the_others_served(runs):
    crash = {"kind": "crash", "devices": ["store4", "store5", "store6"], "at_s": 6, "for_s": 10}
    spec = stored_spec("sharded", storage={"hosts": 6}, fault=[crash])
    assert "while its other groups served" in store_line(runs.of(spec))
