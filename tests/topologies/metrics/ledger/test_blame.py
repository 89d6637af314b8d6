"""What a fault is blamed for, and its recovery, against the same run with that fault alone or without it."""

import json

import pytest

import topologies
from tests.topologies.made_up_runs import caricature
from topologies.metrics.ledger.analysis import DeliveryAnalysis
from topologies.metrics.records.trace_data import TraceData
from topologies.metrics.summary import read_summary, summarize

pytestmark = pytest.mark.experiment

UPLINK = {"kind": "link-down", "between": ["mast", "cloud"]}
ACCESS = {"kind": "link-down", "between": ["c1", "mast"]}
MAST = {"kind": "crash", "device": "mast"}
CLOUD = {"kind": "crash", "device": "cloud"}
CAMERAS = ("c1", "c2", "c3")


def site(architecture, *faults, rate_kbps=10_000, **keys):
    """Three devices behind a lossless uplink."""
    links = [{"between": [name, "mast"], "profile": "ethernet-100m"} for name in CAMERAS]
    links.append({"between": ["mast", "cloud"], "profile": "ethernet-100m", "rate_kbps": rate_kbps})
    return {
        "duration_s": 400,
        "deadline_s": 10,
        "architectures": [architecture],
        "network": {"shape": "custom", "hub": "cloud", "relays": ["mast"]},
        "link": links,
        "sensor": [{"kind": "temperature", "period_s": 5, "payload_bytes": 1000}],
        "fault": list(faults),
    } | keys


def at(fault, at_s, for_s):
    return fault | {"at_s": at_s, "for_s": for_s}


@pytest.fixture
def simulate(tmp_path):
    def run(spec):
        out = tmp_path / str(len(list(tmp_path.iterdir())))
        return topologies.run(spec, fabric="simulation", out=out, report=False)

    return run


def missed(run):
    fates = run.summary.ledger.fates
    return fates.scheduled - fates.on_time


def blamed(run):
    return [cost.missed for cost in run.summary.fault_costs]


@pytest.mark.parametrize(("architecture", "rate_kbps"), [("star", 12), ("caching", 20)])
def test_a_fault_is_blamed_for_the_backlog_behind_it(simulate, architecture, rate_kbps):
    run = simulate(site(architecture, at(UPLINK, 60, 60), rate_kbps=rate_kbps))
    assert "link" in [reason.cause for reason in run.summary.ledger.reasons]
    assert missed(simulate(site(architecture, rate_kbps=rate_kbps))) == 0
    assert blamed(run) == [missed(run)]
    last_s = max(reason.end_s for reason in run.summary.ledger.reasons)
    assert run.summary.recovery_max_s == pytest.approx(last_s - 60)


def test_a_later_fault_does_not_share_a_backlog_that_has_drained(simulate):
    faults = at(UPLINK, 40, 40), at(UPLINK, 240, 40)
    run = simulate(site("star", *faults, rate_kbps=12))
    first = missed(simulate(site("star", faults[0], rate_kbps=12)))
    assert blamed(run) == [first, missed(run) - first]


def test_an_overload_that_an_outage_began_is_blamed_on_it(simulate):
    """Gossip's repairs keep the uplink full for the rest of the run."""
    run = simulate(site("gossip", at(CLOUD, 90, 100), rate_kbps=12, duration_s=500))
    assert missed(simulate(site("gossip", rate_kbps=12, duration_s=500))) == 0
    assert blamed(run) == [missed(run)]


def test_an_overload_is_not_blamed_on_a_brief_cut(simulate):
    run = simulate(site("star", at(UPLINK, 20, 2), rate_kbps=4))
    assert missed(run) > 100
    assert blamed(run) == [0]


def missed_readings(run):
    misses = DeliveryAnalysis(TraceData.of(run.folder)).accounts.misses
    return {(miss.source, round(miss.due_s, 2)) for miss in misses}


@pytest.mark.parametrize(
    ("architecture", "rate_kbps", "faults"),
    [
        pytest.param("star", 12, [at(UPLINK, 60, 60), at(CLOUD, 100, 50)], id="overlapping"),
        pytest.param("gossip", 12, [at(UPLINK, 60, 60), at(CLOUD, 100, 50)], id="overlapping for good"),
        pytest.param("caching", 9, [at(UPLINK, 60, 40), at(UPLINK, 130, 40)], id="consecutive"),
        pytest.param("star", 12, [at(UPLINK, 60, 15), at(CLOUD, 85, 80)], id="short before long"),
        pytest.param("caching", 14, [at(ACCESS, 60, 60), at(CLOUD, 100, 50)], id="device and hub"),
        pytest.param("star", 6, [at(UPLINK, 100, 40)], id="overloaded"),
        pytest.param("star", 6, [at(UPLINK, 12, 40)], id="overloaded and cut early"),
        pytest.param("star", 7, [at(UPLINK, 100, 40)], id="catching up"),
        pytest.param("unconfirmed", 5, [at(UPLINK, 100, 40)], id="slowly filling"),
    ],
)
def test_the_range_of_a_fault_holds_what_repeated_runs_show(simulate, architecture, rate_kbps, faults):
    """A fault causes a miss if it is needed for it or suffices, unless a healthy run has that miss too."""

    def run_with(*some):
        return simulate(site(architecture, *some, rate_kbps=rate_kbps, seed=1))

    run = run_with(*faults)
    healthy = missed_readings(run_with())
    misses = missed_readings(run) - healthy
    alone = [missed_readings(run_with(fault)) for fault in faults]
    without = alone[::-1] if len(faults) == 2 else [healthy]
    for cost, with_it, without_it in zip(run.summary.fault_costs, alone, without, strict=True):
        caused = (misses & with_it) | (misses - without_it)
        assert cost.missed <= len(caused) <= cost.missed_at_most
        assert cost.outcome.startswith(f"blamed for {cost.missed} to {cost.missed_at_most} missed")


def test_an_outage_keeps_its_whole_backlog_if_another_lies_within_it(simulate):
    outer = at(UPLINK, 60, 90)
    run = simulate(site("caching", outer, at(CLOUD, 100, 5), rate_kbps=14))
    assert blamed(run) == [missed(simulate(site("caching", outer, rate_kbps=14))), 0]


def test_a_backlog_that_only_one_table_feeds_needs_no_range(simulate):
    relays = {"kind": "crash", "devices": ["mast", "cloud"], "at_s": 60, "for_s": 60}
    run = simulate(site("caching", relays, rate_kbps=9))
    assert run.summary.fault_costs[0].outcome == f"blamed for {missed(run)} missed deliveries"


@pytest.mark.parametrize("architecture", ["unconfirmed", "star", "caching"])
def test_a_miss_with_two_causes_counts_for_both(simulate, architecture):
    """Alone, a fault also has the misses of reconnecting, which the other one hides: one for each source."""
    faults = at(MAST, 60, 100), at(CLOUD, 60, 150)
    run = simulate(site(architecture, *faults, route_convergence_s=0))
    mast, cloud = (missed(simulate(site(architecture, fault, route_convergence_s=0))) for fault in faults)
    assert mast - len(CAMERAS) <= blamed(run)[0] <= mast + len(CAMERAS)
    assert blamed(run)[1] == missed(run) == cloud


def test_two_short_outages_in_a_row_both_count_for_a_miss_that_needs_both(simulate):
    faults = at(UPLINK, 60, 25), at(CLOUD, 80, 25)
    keys = {"deadline_s": 40, "route_convergence_s": 0}
    assert [missed(simulate(site("star", fault, **keys))) for fault in faults] == [0, 0]
    assert all(blamed(simulate(site("star", *faults, **keys))))


def test_a_reading_that_was_not_generated_also_counts_for_the_outage_ahead(simulate):
    camera = {"kind": "crash", "device": "c1"}
    run = simulate(site("unconfirmed", at(camera, 100, 50), at(CLOUD, 60, 150), route_convergence_s=0))
    assert blamed(run) == [10, 90]


def test_an_outage_with_a_detour_does_not_share_the_misses_of_another(simulate):
    spec = site("unconfirmed", at(UPLINK, 40, 200), at(CLOUD, 100, 50), route_convergence_s=0)
    spec["network"]["relays"].append("spare")
    spec["link"] += [{"between": ["spare", end], "profile": "ethernet-100m"} for end in ("mast", "cloud")]
    assert blamed(simulate(spec)) == [0, 30]


def blips(*faults):
    sensor = {"kind": "temperature", "period_s": 0.05, "devices": "c1"}
    return site("unconfirmed", *faults, sensor=[sensor], duration_s=40, deadline_s=0.5)


@pytest.mark.parametrize("for_s", [0.1, 0.5, 2, 4, 5.2])
def test_recovery_ends_at_the_last_missed_reading(simulate, for_s):
    """The second cut comes too soon for three good windows."""
    run = simulate(blips(at(UPLINK, 10, for_s), at(UPLINK, 17, for_s)) | {"route_convergence_s": 0})
    times_s = [effect.recovery.after_s for effect in run.summary.effects]
    assert [for_s - 0.05 <= time_s <= for_s for time_s in times_s] == [True, True]


def test_a_run_stored_with_earlier_rules_keeps_its_figures_but_no_false_bound(simulate):
    run = simulate(blips(at(UPLINK, 10, 0.5), at(UPLINK, 15, 0.5)))
    path = run.folder / "summary.json"
    stored = json.loads(path.read_text())
    first, second = stored["effects"]
    exact_s = first["recovery"]["after_s"]
    first["recovery"] = {"state": "cannot tell", "after_s": None, "at_least_s": 5.0}
    second["recovery"]["after_s"] = 5.0
    stored["fault_costs"][0]["missed"] = 7
    unchanged = stored["fault_costs"][1]["missed"]
    path.write_text(json.dumps(stored | {"revision": 20}))
    summary = read_summary(run.folder)
    assert [cost.missed for cost in summary.fault_costs] == [7, unchanged]
    recoveries = [(effect.recovery.after_s, effect.recovery.at_least_s) for effect in summary.effects]
    assert recoveries == [(None, exact_s), (5.0, None)]
    assert summarize(run.folder) == summarize(run.folder) == summary


def test_a_repaired_fault_is_not_blamed_for_the_detour_of_a_later_one(tmp_path):
    hub, relay = summarize(caricature(tmp_path / "run", "caching")).effects
    assert 24 < hub.recovery.after_s <= 25
    assert 13 < relay.recovery.after_s <= 15


def test_why_says_when_the_lines_of_faults_add_up_to_more_than_the_misses(simulate):
    note = "a miss with two causes counts for both"
    assert note in str(simulate(site("unconfirmed", at(MAST, 60, 60), at(CLOUD, 60, 60))).why())
    assert note not in str(simulate(site("unconfirmed", at(MAST, 60, 60))).why())
