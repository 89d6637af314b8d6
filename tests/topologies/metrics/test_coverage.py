"""A short run is safe only if it measured every sensor, and if a longer run would keep up too."""

import pytest

import birdhouse
from tests.topologies.reporting.headlines import answer
from topologies.explaining.explainer import why
from topologies.reporting.shown_runs import shown_runs
from topologies.studies.fixes.search import find_fixes

pytestmark = pytest.mark.experiment

FAST = {"profile": "wifi-good", "shared": False}
SLOW = FAST | {"rate_kbps": 40}
SLOW_BYTES_PER_S = 4700  # 40 kbit/s, less 6 % for headers
SLOW_UPLINK = {"radio": FAST, "backhaul": SLOW}
READINGS = {"kind": "temperature", "period_s": 2}
HUB_CRASH = {"kind": "crash", "device": "hub", "for_s": 10}


def run(folder, **keys):
    spec = {
        "architectures": ["star"],
        "duration_s": 120,
        "network": {"shape": "star", "birdhouses": 3},
        "links": {"radio": FAST},
        "sensor": [READINGS],
    }
    return birdhouse.run(spec | keys, fabric="simulation", report=False, out=folder)


def answer_text(result):
    return " ".join(answer([shown.row for shown in shown_runs([result.folder])]))


def photographs(load, period_s, **keys):
    """A camera that needs the share `load` of a slow link."""
    size_bytes = round(load * SLOW_BYTES_PER_S * period_s)
    return {"kind": "photograph", "period_s": period_s, "payload_bytes": size_bytes} | keys


LOADS = {
    "link hub → sink": lambda load: {"links": SLOW_UPLINK, "sensor": [photographs(load / 3, 20)]},
    "link cam2 → hub": lambda load: {
        "links": {"radio": SLOW},
        "sensor": [READINGS | {"period_s": 10}, photographs(load, 40, devices=["cam2"])],
    },
    "shared radio channel": lambda load: {
        "links": {"radio": SLOW | {"shared": True, "access": "queue"}},
        "sensor": [photographs(load / 3, 20)],
    },
    "duty cycle": lambda load: {
        "links": {"radio": FAST | {"rate_kbps": 400, "duty_cycle_ratio": 0.1, "duty_cycle_period_s": 40}},
        "sensor": [photographs(load, 5, devices=["cam1"])],
    },
    "rate limit": lambda load: {
        "storage": {"kind": "primary-backup"},
        "gateway": {"route": [{"to": "store", "rate_limit_per_s": 1.5 / load, "rate_burst": 1}]},
    },
}


@pytest.mark.parametrize("bottleneck", LOADS)
def test_a_load_of_110_percent_is_on_time_but_not_safe(bottleneck, tmp_path):
    result = run(tmp_path, **LOADS[bottleneck](1.1))
    assert result.summary.row["scheduled_ratio"] == 1
    assert result.verdict.state == "degraded"
    assert "overloaded" in result.verdict.causes
    assert answer_text(result).startswith("Star is overloaded")
    for text in (answer_text(result), why(result.folder).answer, str(find_fixes(result))):
        assert bottleneck in text


@pytest.mark.parametrize("bottleneck", LOADS)
def test_a_load_of_80_percent_keeps_up(bottleneck, tmp_path):
    assert not run(tmp_path, **LOADS[bottleneck](0.8)).verdict.overload


@pytest.mark.parametrize(("rate_kbps", "overloaded"), [(10, False), (6, True)])
@pytest.mark.parametrize("others", [[], [READINGS | {"period_s": 5}]], ids=["alone", "before readings"])
def test_the_mean_rate_of_a_motion_trigger_decides(others, rate_kbps, overloaded, tmp_path):
    """The camera needs 6.9 kbit/s on average. With this seed, it takes ten photographs in a minute."""
    camera = {"kind": "photograph", "payload_bytes": 8000, "period_s": 10, "trigger": "motion"}
    result = run(
        tmp_path,
        seed=10,
        network={"shape": "star", "birdhouses": 1, "relays": 0},
        links={"radio": {"profile": "wifi-good"}, "backhaul": {"rate_kbps": rate_kbps}},
        sensor=[camera, *others],
    )
    assert result.summary.row["latency_p50_s"] > 10
    assert bool(result.verdict.overload) == overloaded


def slowed(at_s, **keys):
    return {"kind": "degrade", "between": ["cam1", "hub"], "at_s": at_s, "changes": {"rate_kbps": 40}} | keys


@pytest.mark.parametrize("load", [0.85, 1.05])
@pytest.mark.parametrize(
    "keys",
    [
        {"links": {"radio": SLOW}},
        {"links": {"radio": SLOW}, "fault": [HUB_CRASH | {"at_s": 20}]},
        {"fault": [slowed(35)]},
        {"fault": [slowed(59)]},
        {"fault": [slowed(50)], "links": {"radio": {"profile": "wifi-good"}}},
    ],
    ids=["slow link", "with an outage", "late fault", "fault in the last second", "channel"],
)
def test_the_capacity_at_the_end_of_a_short_window_decides(keys, load, tmp_path):
    verdict = run(tmp_path, sensor=[photographs(load, 20, devices=["cam1"])], **keys).verdict
    assert bool(verdict.overload) == (load > 1)


@pytest.mark.parametrize(
    "faults",
    [[slowed(50, for_s=20)], [slowed(50), {"kind": "crash", "device": "cam1", "at_s": 55}]],
    ids=["the fault ends", "the camera dies"],
)
def test_a_demand_that_does_not_last_is_no_overload(faults, tmp_path):
    assert not run(tmp_path, sensor=[photographs(2, 20, devices=["cam1"])], fault=faults).verdict.overload


@pytest.mark.parametrize("load", [0.8, 1.2])
def test_open_loop_clients_keep_up_only_below_the_capacity(load, tmp_path):
    writer = {"devices": ["cam1"], "read_ratio": 0, "value_bytes": 4700, "rate_per_s": 10 * load}
    links = {"radio": FAST | {"rate_kbps": 400}}
    result = run(
        tmp_path,
        sensor=[],
        links=links,
        storage={"kind": "primary-backup"},
        client=[writer],
        duration_s=60,
        deadline_s=20,
    )
    assert ("link cam1 → hub" in result.verdict.overload) == (load > 1)
    assert (result.verdict.state == "safe") == (load < 1)


def test_a_recorded_trace_replaces_the_stated_rate(tmp_path):
    file = tmp_path / "120-kbps.trace"
    file.write_text("100\n")
    links = {"radio": SLOW | {"opportunities_file": str(file)}}
    assert not run(tmp_path / "run", links=links, sensor=[photographs(2, 20)]).verdict.overload


@pytest.mark.parametrize(("rate_kbps", "overloaded"), [(0.8, True), (4, False)])
def test_a_late_fault_can_leave_too_little_for_small_readings(rate_kbps, overloaded, tmp_path):
    """Two readings a second need 0.85 kbit/s without headers."""
    fault = slowed(200, changes={"rate_kbps": rate_kbps})
    result = run(tmp_path, duration_s=290, sensor=[READINGS | {"period_s": 0.5}], fault=[fault])
    assert bool(result.verdict.overload) == overloaded


def test_hidden_senders_cannot_keep_up_although_their_channel_is_not_full(tmp_path):
    verdict = run(
        tmp_path,
        network={"shape": "star", "birdhouses": 4},
        links={"radio": {"profile": "802.15.4", "shared": True}},
        sensor=[{"kind": "photograph", "period_s": 10, "payload_bytes": 32_000}],
    ).verdict
    assert verdict.busiest_link.utilisation < 0.9
    assert "hidden terminals" in verdict.overload


PASSING_BACKLOGS = {
    "an outage": {"links": SLOW_UPLINK, "sensor": [photographs(0.2, 5)], "fault": [HUB_CRASH | {"at_s": 40}]},
    "a channel that is slow for a while": {
        "links": {"radio": {"profile": "wifi-good"}},
        "sensor": [photographs(1.5, 5, devices=["cam1"])],
        "fault": [
            {
                "kind": "degrade",
                "between": ["cam1", "hub"],
                "at_s": 5,
                "for_s": 100,
                "changes": {"rate_kbps": 40},
            }
        ],
    },
    "a bulk transfer that fills the channel": {
        "links": {"radio": {"profile": "wifi-good", "rate_kbps": 100}},
        "traffic": [{"source": "cam1", "target": "hub", "protocol": "tcp"}],
        "sensor": [READINGS | {"devices": ["cam2", "cam3"]}],
    },
    "batches": {"device": [{"devices": "cam*", "sleep": {"batch": 20}}]},
    "a sleep schedule that drifts against the sensors": {
        "sensor": [READINGS | {"period_s": 15}],
        "device": [{"devices": "cam*", "sleep": {"interval_s": 18}}],
    },
    "retransmissions": {"links": {"radio": FAST | {"loss_ratio": 0.2}}},
    "a large photograph": {"links": {"radio": SLOW}, "sensor": [READINGS, photographs(0.7, 55)]},
}


@pytest.mark.parametrize("case", PASSING_BACKLOGS)
def test_a_backlog_that_drains_is_no_overload(case, tmp_path):
    assert not run(tmp_path, **PASSING_BACKLOGS[case]).verdict.overload


@pytest.mark.parametrize(
    ("kind", "words"), [("photograph", "the photograph"), ("temperature", "one temperature")]
)
def test_a_run_with_an_unmeasured_sensor_is_not_safe(kind, words, tmp_path):
    result = run(tmp_path, sensor=[READINGS, {"kind": kind, "period_s": "24h", "devices": ["cam3"]}])
    assert (result.verdict.state, result.verdict.causes) == ("degraded", ("unmeasured",))
    assert f"Not measured: {words} sensor of cam3." in answer_text(result)
    assert find_fixes(result).status == "too-short"


def test_the_answer_names_faults_outside_the_window(tmp_path):
    faults = [HUB_CRASH | {"at_s": at_s, "for_s": 1} for at_s in (1, 30, 90)]
    text = answer_text(run(tmp_path, fault=faults))
    assert "Not measured: fault[0] at 1 s, data generated after fault[2] at 90 s." in text


@pytest.mark.parametrize(("flow_kbps", "overloaded"), [(28, True), (16, False)])
def test_a_lasting_flow_adds_to_the_demand(flow_kbps, overloaded, tmp_path):
    """The photographs need 34 of the link's 60 kbit/s."""
    result = run(
        tmp_path,
        sensor=[{"kind": "photograph", "period_s": 5, "payload_bytes": 20_000, "devices": ["cam1"]}],
        traffic=[{"source": "hub", "target": "sink", "rate_kbps": flow_kbps}],
        links={"radio": FAST, "backhaul": FAST | {"rate_kbps": 60}},
        duration_s=40,
    )
    assert bool(result.verdict.overload) == overloaded


@pytest.mark.parametrize("kind", ["paxos", "primary-backup"])
@pytest.mark.parametrize(("rate_kbps", "overloaded"), [(32, True), (44, False)])
def test_a_short_run_shows_a_small_overload_of_the_store(kind, rate_kbps, overloaded, tmp_path):
    """The photographs are 32 kbit/s without headers."""
    result = run(
        tmp_path,
        sensor=[{"kind": "photograph", "period_s": 10, "payload_bytes": 20_000}],
        network={"shape": "star", "birdhouses": 2, "relays": 0},
        storage={"kind": kind, "hosts": 3},
        links={"radio": FAST, "storage": FAST | {"rate_kbps": rate_kbps}},
    )
    assert bool(result.verdict.overload) == overloaded


@pytest.mark.parametrize(("rate_kbps", "overloaded"), [(2.5, True), (3.6, False)])
def test_a_queue_that_has_stopped_growing_is_no_overload(rate_kbps, overloaded, tmp_path):
    """The readings need 4.5 kbit/s in packets of their own, and 2.9 once TCP merges those that wait."""
    cable = {"profile": "ethernet-100m"}
    result = run(
        tmp_path,
        network={"shape": "star", "birdhouses": 2, "relays": 0},
        links={"radio": cable, "backhaul": cable | {"rate_kbps": rate_kbps}},
        sensor=[READINGS | {"period_s": 1}],
        duration_s=900,
    )
    assert bool(result.verdict.overload) == overloaded
    assert result.summary.row["latency_p50_s"] > 2


@pytest.mark.parametrize(("period_s", "overloaded"), [(2.0, False), (1.4, True)])
def test_queues_under_collisions_are_an_overload_only_if_they_grow(period_s, overloaded, tmp_path):
    """In a window of 200 s, the first backlog stays near 6 s, and the second grows to 34 s."""
    result = run(
        tmp_path,
        architectures=["gossip"],
        network={"shape": "grid", "birdhouses": 5, "relays": 0},
        links={"radio": {"profile": "802.15.4", "rate_kbps": 40, "shared": True}},
        sensor=[READINGS | {"period_s": period_s}],
        duration_s=55,
        deadline_s=10,
    )
    assert result.summary.row["latency_p50_s"] > period_s
    assert bool(result.verdict.overload) == overloaded


@pytest.mark.parametrize(("rate_kbps", "unmeasured"), [(3.5, True), (40, False)])
@pytest.mark.parametrize("outage_s", [15, 30])
def test_a_window_that_ends_during_a_recovery_says_so(outage_s, rate_kbps, unmeasured, tmp_path):
    result = run(
        tmp_path,
        network={"shape": "star", "birdhouses": 2, "relays": 0},
        links={"radio": FAST, "backhaul": FAST | {"rate_kbps": rate_kbps}},
        sensor=[READINGS | {"period_s": 1}],
        fault=[HUB_CRASH | {"at_s": 10, "for_s": outage_s}],
    )
    assert ("unmeasured" in result.verdict.causes) == unmeasured
    assert ("Not measured: whether the backlog" in answer_text(result)) == unmeasured


@pytest.mark.parametrize(("period_s", "overloaded"), [(7, True), (15, False)])
def test_a_long_run_shows_a_growing_queue_under_collisions(period_s, overloaded, tmp_path):
    result = run(
        tmp_path,
        network={"shape": "star", "birdhouses": 4},
        links={"radio": {"profile": "802.15.4", "shared": True}},
        sensor=[{"kind": "photograph", "period_s": period_s, "payload_bytes": 16_000}],
        duration_s=700,
    )
    assert (result.summary.row["latency_p50_s"] > period_s) == overloaded
    assert bool(result.verdict.overload) == overloaded


@pytest.mark.parametrize("load", [0.85, 1.1])
def test_the_demands_of_all_sensors_on_a_link_add_up(load, tmp_path):
    """Each of three cameras has two sensors. The fault comes too late for a queue to show."""
    sensors = [photographs(load / 6, 20)] * 2
    verdict = run(tmp_path, sensor=sensors, fault=[slowed(59, between=["hub", "sink"])]).verdict
    assert ("link hub → sink" in verdict.overload) == (load > 1)
