"""Runs whose fates, reasons and verdicts are known by arithmetic."""

import numpy as np
import pytest
import tomli_w
from msgspec.structs import replace

import topologies
from edge.star.subscriber import Subscriber
from tests.topologies.made_up_runs import arrived, made, write_run
from tests.topologies.simulating import simulate
from topologies.explaining.why import fates_text
from topologies.manifest import EmulationValidity
from topologies.metrics import summarize
from topologies.metrics.ledger.totals import Fates
from underlay.tracing.trace import ProcessEnded

pytestmark = pytest.mark.smoke

BASE = {
    "duration_s": 30,
    "warmup_s": 5,
    "deadline_s": 5,
    "network": {"shape": "star", "birdhouses": 4, "sink_at": ["hub", "cam4"]},
    "links": {"radio": {"profile": "wifi-good", "loss_ratio": 0, "shared": False}},
    "sensor": [{"kind": "temperature", "period_s": 1}],
}
"""Eighty observations are due. Only cam4 has a link to the sink beside the hub."""
GRID = {"shape": "grid", "birdhouses": 4, "relays": 1, "sink_at": ["hub", "relay1"]}
PAXOS = {"kind": "paxos", "hosts": 3}
SHORT_SENSOR = [{"kind": "temperature", "period_s": 0.1}]
CAMERA = [{"kind": "photograph", "period_s": 10}]
HUB_AWAY = {"kind": "crash", "at_s": 6, "device": "hub", "for_s": 100}
SLOW_DISK = {"kind": "slow-disk", "at_s": 0, "device": "sink", "commit_ms": 500}
SLOW_SINK = {"devices": "sink", "cpu_share": 0.004}


def fault(kind, at_s, device, **keys):
    return {"kind": kind, "at_s": at_s, "devices": device, **keys}


def radio(**keys):
    return {"radio": BASE["links"]["radio"] | keys}


@pytest.fixture
def run(tmp_path):
    def run(architecture="star", **keys):
        folder = tmp_path / str(len(list(tmp_path.iterdir())))
        return simulate(BASE | {"architectures": [architecture]} | keys, folder)

    return run


def test_cameras_that_die_for_good_never_make_the_rest(run):
    result = run(fault=[fault("crash", 10, "cam*")])
    ledger = result.summary.ledger
    assert ledger.fates == Fates(80, on_time=20, never_made=60)
    assert (result.summary.delivery.ratio, result.verdict.state) == (1.0, "degraded")
    assert (ledger.reasons[0].keys, ledger.reasons[0].count) == (("fault[0]",), 60)


def test_cameras_that_are_dead_from_the_start_are_unavailable(run):
    assert run(fault=[fault("crash", 1, "cam[1-3]")]).summary.ledger.availability == 0.25


@pytest.mark.parametrize(("lasting", "fate"), [({}, "no_path"), ({"for_s": 100}, "under_way")])
def test_a_camera_that_is_cut_off_has_no_path_only_if_that_is_for_good(run, lasting, fate):
    result = run(
        network={"shape": "star", "birdhouses": 24}, fault=[fault("partition", 0, "cam7", **lasting)]
    )
    assert result.summary.ledger.fates == Fates(480, on_time=460, **{fate: 20})
    assert (result.verdict.state, result.verdict.causes) == ("degraded", ("unavailable",))


@pytest.mark.parametrize(
    ("architecture", "options", "lost"),
    [("star", {}, 5), ("star", {"durable_queue": True}, 0), ("caching", {}, 5), ("gossip", {}, 5)],
)
def test_a_crash_loses_what_only_the_camera_had(run, architecture, options, lost):
    faults = [fault("partition", 10, "cam1", for_s=6), fault("crash", 15, "cam1", for_s=1)]
    ledger = run(
        architecture, fault=faults, duration_s=60, cooldown_s=35, **{architecture: options}
    ).summary.ledger
    assert (ledger.fates.lost, ledger.fates.never_made, ledger.fates.under_way) == (lost, 1, 0)
    assert sum(reason.count for reason in ledger.reasons if reason.cause == "memory") == lost


def test_gossip_survives_the_crash_of_a_camera_whose_neighbour_has_its_data(run):
    faults = [fault("partition", 10, "sink", for_s=100), fault("crash", 15, "cam1")]
    assert run("gossip", fault=faults).summary.ledger.by_source["cam1"] == Fates(
        20, 5, under_way=5, never_made=10
    )


def test_gossip_has_lost_a_copy_behind_a_device_that_evicted_it(run):
    ledger = run(
        "gossip",
        network={"shape": "line", "birdhouses": 2, "relays": 0},
        sensor=[
            {"kind": "temperature", "period_s": 1, "devices": "cam1"},
            CAMERA[0] | {"period_s": 5, "devices": "cam1", "payload_bytes": 3000},
        ],
        gossip={"pictures": "on-demand"},
        device=[{"devices": "cam1", "queue_bytes": 4000}],
        fault=[HUB_AWAY | {"for_s": 15}],
        duration_s=125,
        cooldown_s=100,
    ).summary.ledger
    assert ledger.fates.lost > ledger.fates.under_way == 0


def test_lost_frames_are_not_blamed_for_a_burst_that_overflows_a_queue(run):
    burst = {"kind": "photograph", "period_s": 0.01, "payload_bytes": 3000, "devices": "cam1"}
    keys = {"duration_s": 10.2, "warmup_s": 5, "star": {"queue_bytes": 4000}}
    reason = run(links=radio(loss_ratio=0.05, delay_ms=30), sensor=[burst], **keys).summary.ledger.reasons[0]
    assert reason.brief == "queue overflow on cam1"


def test_a_broker_that_crashes_loses_what_it_had_acknowledged(run):
    """Five seconds of three cameras. cam4 keeps its own, because its route to the hub leads over the sink."""
    faults = [fault("partition", 10, "sink", for_s=6), fault("crash", 15, "hub", for_s=1)]
    reasons = run(fault=faults, star={"retain": False}, duration_s=60, cooldown_s=35).summary.ledger.reasons
    (loss,) = (reason for reason in reasons if "lost" in reason.fates)
    assert (loss.cause, loss.places, loss.fates) == ("memory", {"hub": 15}, {"lost": 15})


def test_a_paused_camera_delivers_late(run):
    fates = run(fault=[fault("pause", 10, "cam1", for_s=10)]).summary.ledger.fates
    assert fates == Fates(80, on_time=75, late=5)


def test_a_clock_that_is_an_hour_ahead_stops_no_sensor(run):
    assert run(device=[{"devices": "cam1", "clock_offset_s": 3600}]).summary.ledger.fates == Fates(80, 80)


@pytest.mark.parametrize(
    ("architecture", "keys", "cause", "key"),
    [
        ("unconfirmed", {"links": radio(loss_ratio=0.3)}, "air", "links.radio.loss_ratio"),
        ("unconfirmed", {"links": radio(rate_kbps=0.4)}, "link", "links.radio.rate_kbps"),
        ("unconfirmed", {"links": radio(delay_ms=6000)}, "delay", "links.radio.delay_ms"),
        ("unconfirmed", {"unconfirmed": {"spread_s": 15}}, "spread", "unconfirmed.spread_s"),
        ("star", {"links": {"radio": {"profile": "lora-sf7"}}}, "duty-cycle", "links.radio.duty_cycle_ratio"),
        ("star", {"links": radio(delay_ms=1400), "star": {"connect_timeout_s": 5}}, "no-connection",
         "star.connect_timeout_s"),
        ("star", {"links": radio(delay_ms=400), "sensor": SHORT_SENSOR, "star": {"in_flight_max": 3}},
         "window", "star.in_flight_max"),
        ("star", {"fault": [SLOW_DISK], "sensor": SHORT_SENSOR}, "disk", "device.disk"),
        ("star", {"device": [SLOW_SINK], "sensor": SHORT_SENSOR}, "processor", "device.cpu_share"),
        ("star", {"fault": [HUB_AWAY], "star": {"queue_bytes": 100}}, "queue-full", "star.queue_bytes"),
        ("star", {"fault": [HUB_AWAY | {"for_s": 12}]}, "fault", "star.standby"),
        ("caching", {"caching": {"observe": False, "max_age_s": 10}}, "polling", "caching.observe"),
        ("caching", {"links": radio(delay_ms=600), "sensor": CAMERA, "caching": {"window": 2}}, "windows",
         "caching.window"),
    ],
)  # fmt: skip
def test_the_first_reason_is_the_one_that_was_planted(run, architecture, keys, cause, key):
    ledger = run(architecture, **keys).summary.ledger
    assert (ledger.reasons[0].cause, ledger.unknown) == (cause, 0)
    assert key in ledger.reasons[0].keys


def test_a_brief_fault_is_not_blamed_for_an_overloaded_link(run):
    faults = [fault("pause", 12, "hub", for_s=0.1), fault("link-down", 15, "cam2", for_s=0.01)]
    reasons = run(links=radio(rate_kbps=0.8), fault=faults).summary.ledger.reasons
    assert [reason.faults for reason in reasons if reason.faults] == []


def test_a_duty_cycle_that_a_fault_lowers_is_at_its_limit_and_the_fault_is_blamed(run):
    tight = {
        "kind": "degrade",
        "at_s": 5,
        "between": ["cam1", "hub"],
        "changes": {"duty_cycle_ratio": 0.002, "duty_cycle_period_s": 0},
    }
    ledger = run("unconfirmed", links=radio(rate_kbps=100), fault=[tight]).summary.ledger
    first = ledger.reasons[0]
    assert (first.cause, *first.places, first.keys[0]) == ("duty-cycle", "cam1", "fault[0]")
    assert (ledger.limits[0].text, ledger.limits[0].utilisation > 0.9) == ("the duty cycle of cam1", True)


@pytest.mark.parametrize("at_s", [7, 9], ids=["overlapping", "one after the other"])
def test_a_long_fault_takes_over_from_a_short_one_before_it(run, at_s):
    split = {"kind": "partition", "at_s": at_s, "groups": [["cam*"]], "for_s": 12}
    first = run(fault=[fault("crash", 6, "hub", for_s=2), split]).summary.ledger.reasons[0]
    assert first.keys == ("fault[1]", "route_convergence_s")
    assert first.count >= 4 * (12 - 5)


def test_overlapping_faults_of_one_device_are_all_named(run):
    faults = [fault("crash", 6, "cam1", for_s=4), fault("empty-battery", 8, "cam1", for_s=9)]
    first = run(fault=faults, route_convergence_s=0).summary.ledger.reasons[0]
    assert first.faults == ("crash cam1 at 6.0 s + empty-battery at 8.0 s",)
    assert first.keys == ("fault[0]", "fault[1]")


def test_faults_in_storage_are_not_blamed_for_a_dead_camera(run):
    faults = [fault("crash", 6, ["store1", "store2"], for_s=12), fault("crash", 23, "cam3")]
    summary = run(storage=PAXOS, fault=faults).summary
    assert summary.row["reason"] == "cam3 was down"
    assert summary.row["storage_reason"].endswith("no majority (store1 and store2 were down)")
    assert summary.verdict.sentence == "Source cam3 was permanently down (crash cam3 at 23.0 s)."


@pytest.mark.parametrize(
    ("faults", "text"),
    [
        ([fault("slow-disk", 8, "store*", commit_ms=1500, for_s=12)], "slow"),
        ([fault("crash", 12, "store*", for_s=1), fault("lose-disk", 12.5, "store*")], "lost"),
    ],
)
def test_disks_that_fail_together_are_named_together(run, faults, text):
    result = run(storage=PAXOS | {"kind": "primary-backup" if text == "lost" else "paxos"}, fault=faults)
    texts = [reason.text for reason in result.summary.ledger.storage_reasons]
    assert f"the disks of store1, store2 and store3 were {text}" in texts


@pytest.mark.parametrize("storage", [PAXOS | {"hosts": 6}, {"kind": "sharded", "hosts": 6, "groups": 2}])
def test_a_host_outside_the_stalled_group_is_not_blamed(run, storage):
    faults = [fault("crash", 6, "store6"), fault("crash", 9, ["store1", "store2"], for_s=12)]
    assert (
        run(storage=storage, fault=faults)
        .summary.row["storage_reason"]
        .endswith("no majority (store1 and store2 were down)")
    )


def test_an_earlier_fault_does_not_speed_up_the_routes_around_a_later_one(run):
    def on_time(*faults):
        cuts = [{"kind": "link-down", "at_s": at_s, "between": ends} for at_s, ends in faults]
        return run(network=GRID, route_convergence_s=9, deadline_s=2, fault=cuts).summary.ledger.fates.on_time

    assert on_time((2, ["cam4", "relay1"]), (10, ["cam2", "hub"])) == on_time((10, ["cam2", "hub"])) < 92


def test_faults_that_harm_only_together_are_a_reason_of_their_own(run):
    faults = [fault("crash", 15, "hub", for_s=20), fault("crash", 16, "cam2", for_s=20)]
    reasons = run("caching", network=GRID, fault=faults).summary.ledger.reasons
    fates = {reason.text: reason.fates for reason in reasons}
    assert len(fates) == len(reasons)
    assert fates["cam2 was down"] == {"never_made": 9}
    assert "never_made" not in fates["cam2 and the hub were down"]


def test_a_kind_that_mostly_fails_is_not_safe(run):
    sensors = SHORT_SENSOR + CAMERA
    result = run("caching", links=radio(delay_ms=300), sensor=sensors, caching={"window": 1})
    assert result.summary.delivery.ratio > 0.95
    assert result.verdict.state == "degraded"
    assert "of photograph" in result.verdict.sentence


def test_a_process_that_died_is_not_safe(tmp_path):
    records = [
        made(20.0, "cam1:0"),
        arrived(21.0, "cam1:0"),
        (30.0, "cam2", ProcessEnded("mine", 1, cause="error")),
    ]
    check = summarize(write_run(tmp_path, records)).verdict.checks["died"]
    assert (check.result, check.sentence) == ("degraded", "A process died: mine on cam2.")


def test_an_invalid_run_is_not_judged(run):
    result = run(fault=[fault("crash", 6, "hub")])
    replace(result.manifest, verdict=EmulationValidity("invalid", "the ether was late")).write(result.folder)
    verdict = summarize(result.folder).verdict
    assert (verdict.state, verdict.named("degraded", "broken")) == ("not judged", ())


def test_the_victims_of_kill_are_not_held_against_a_protocol(tmp_path):
    (tmp_path / "s.toml").write_text(tomli_w.dumps(BASE | {"route_convergence_s": 0.5}))
    runs = topologies.compare(
        tmp_path / "s.toml", architectures=["gossip"], kill=1, seeds=5, fabric="simulation", workers=1,
        out=tmp_path / "out", report=False,
    ).runs  # fmt: skip
    states = {result.summary.survivors.failed: result.verdict.state for result in runs}
    assert (states["cam1",], states["hub",]) == ("safe", "degraded"), "without the hub, three have no path"


@pytest.mark.parametrize(("cooldown_s", "result"), [(5, "not applicable"), (30, "broken")])
def test_a_subscriber_that_stays_deaf_is_broken_once_its_timers_have_run_out(
    run, monkeypatch, cooldown_s, result
):
    subscribe = Subscriber.on_connected
    monkeypatch.setattr(
        Subscriber,
        "on_connected",
        lambda self, ctx, m, **keys: ctx.now < 5 and subscribe(self, ctx, m, **keys),
    )
    verdict = run(
        fault=[fault("crash", 10, "hub", for_s=1)],
        duration_s=25 + cooldown_s,
        cooldown_s=cooldown_s,
        star={"persistent": False},
    ).verdict
    assert verdict.checks["not_recovered"].result == result


def test_a_store_that_halts_is_broken_and_blamed_on_what_began_it(run):
    faults = [
        fault("pause", 4.9, "store2", for_s=0.6),
        fault("lose-disk", 5.35, "store1"),
        fault("crash", 5.36, "store1", for_s=0.3),
        {"kind": "link-down", "at_s": 20, "between": ["store2", "store3"], "for_s": 2},
    ]
    result = run(storage={"kind": "primary-backup", "hosts": 3}, fault=faults, duration_s=40)
    (reason,) = result.summary.ledger.storage_reasons
    assert [label.split()[0] for label in reason.faults] == ["lose-disk", "pause", "crash"]
    assert result.verdict.causes == ("not_recovered",)


@pytest.mark.parametrize("disk", ["ssd", "hdd"])
@pytest.mark.slow
def test_a_failover_counts_from_the_first_write_that_stalls(run, disk):
    crash = {"kind": "crash", "at_s": 8, "when": {"leader": "*"}, "for_s": 4}
    result = run(
        storage=PAXOS, sensor=SHORT_SENSOR, fault=[crash], device=[{"devices": "store*", "disk": disk}]
    )
    stored_s = [record["t"] for record in result.trace() if record["event"] == "stored"]
    assert result.summary.tier.unavailable_s == pytest.approx(max(np.diff(stored_s)), abs=0.1)


def test_storage_is_unavailable_without_its_only_gateway(run):
    tier = run(storage=PAXOS, fault=[fault("crash", 10, "sink", for_s=12)]).summary.tier
    assert tier.availability == pytest.approx(0.4, abs=0.03)


def test_a_repair_after_the_run_is_no_permanent_failure(run):
    assert run(fault=[fault("crash", 20, "hub", for_s=60)]).summary.survivors.k == 0


def test_a_run_without_its_schedule_gets_it_from_its_spec(run):
    result = run(fault=[fault("crash", 10, "cam*")])
    (result.folder / "schedule.json").unlink()
    assert summarize(result.folder).ledger.fates == Fates(80, on_time=20, never_made=60)
    (result.folder / "spec.toml").unlink()
    ledger = summarize(result.folder).ledger
    assert (ledger.fates, ledger.schedule_known) == (Fates(20, 20), False)


BACKGROUND = {
    "links": radio(rate_kbps=250),
    "traffic": [{"source": "cam1", "target": "hub", "rate_kbps": 900}],
}


@pytest.mark.parametrize(("rate_kbps", "blamed"), [(300, False), (200, True)])
def test_a_degrade_is_blamed_for_a_full_link_only_if_it_slowed_it(run, rate_kbps, blamed):
    degrade = {"kind": "degrade", "at_s": 4, "between": ["cam1", "hub"], "changes": {"rate_kbps": rate_kbps}}
    reason = run(fault=[degrade], deadline_s=2, **BACKGROUND).summary.ledger.reasons[0]
    assert (reason.cause, bool(reason.faults)) == ("cross-traffic", blamed)
    assert reason.keys[blamed] == "traffic[0].rate_kbps"


def test_a_dead_relay_beside_the_route_is_not_blamed_for_a_flow_that_never_worked(run):
    result = run(
        "caching",
        duration_s=70,
        warmup_s=3,
        deadline_s=6,
        network=GRID,
        links={"radio": {"profile": "wifi-edge", "shared": False, "loss_ratio": 0.1}},
        sensor=CAMERA,
        fault=[fault("crash", 5, "relay1")],
    )
    assert result.summary.ledger.reasons[0].cause == "air"


def test_a_slow_clock_makes_observations_late(run):
    """At half speed from 5 s on, what is due after 10 s is over 5 s late, and after 17.5 s it is not made."""
    ledger = run(fault=[fault("skew-clock", 5, "cam1", drift_ppm=-500_000)]).summary.ledger
    fates = ledger.by_source["cam1"]
    assert (fates.on_time, fates.late, fates.never_made) == pytest.approx((5, 7.5, 7.5), abs=1.5)
    assert [reason.faults for reason in ledger.reasons] == [("skew-clock cam1 at 5.0 s",)]


@pytest.mark.parametrize(("options", "no_path"), [({}, 60), ({"standby": True}, 0)])
def test_nothing_has_a_path_through_a_broker_that_is_dead_for_good(run, options, no_path):
    fates = run(network=GRID, star=options, fault=[fault("crash", 10, "hub")]).summary.ledger.fates
    assert fates.no_path == no_path


def test_a_route_that_never_converges_leaves_no_path(run):
    cut = {"kind": "link-down", "at_s": 10, "between": ["cam4", "hub"]}
    ledger = run(network=GRID, route_convergence_s="never", fault=[cut]).summary.ledger
    assert ledger.by_source["cam4"] == Fates(20, on_time=5, no_path=15)
    assert "route_convergence_s" in ledger.reasons[0].keys


def test_an_overflow_at_the_source_is_called_lost_before_arrival(run):
    fates = run(fault=[HUB_AWAY], star={"queue_bytes": 100}).summary.ledger.fates
    assert f"{fates.lost} lost before arrival" in fates_text(fates)


def test_a_forwarding_camera_loses_what_its_own_full_queue_dropped(run):
    result = run(
        "unconfirmed",
        duration_s=600,
        warmup_s=3,
        deadline_s=60,
        network=GRID,
        links={"radio": {"profile": "lora-sf12", "mtu_bytes": 100, "overhead_bytes": 70}},  # one frame each
        sensor=[{"kind": "temperature", "period_s": 20}],
    )
    (reason,) = (candidate for candidate in result.summary.ledger.reasons if candidate.cause == "link-queue")
    assert reason.count == result.summary.traffic.queue_dropped


def test_a_worn_out_disk_is_named(run):
    device = [{"devices": "sink", "disk": "sd-card", "disk_endurance_bytes": 2e5}]
    reason = run(device=device).summary.ledger.reasons[0]
    assert (reason.text, reason.keys[0]) == (
        "the disk of the sink was worn out",
        "device.disk_endurance_bytes",
    )


def test_a_slow_storage_link_explains_even_short_stalls(run):
    links = radio() | {"storage": {"rate_kbps": 5000}}
    sensor = [*BASE["sensor"], CAMERA[0] | {"pictures": "large"}]
    stalls = run(links=links, sensor=sensor, storage=PAXOS).why().events
    assert stalls
    assert all("the link" in line and "saturated" in line for line in stalls)


def test_a_missed_first_observation_does_not_count_from_before_its_fault(run):
    keys = {"sensor": [{"kind": "temperature", "period_s": 30}], "duration_s": 100, "warmup_s": 3}
    result = run(fault=[fault("crash", 30, "cam4", for_s=1)], **keys)
    assert result.summary.ledger.fates.never_made == 1
    assert 30 <= result.verdict.unavailable_s["cam4"] <= 31


def test_one_fault_is_one_reason_for_its_own_source_and_those_behind_it(run):
    result = run(network={"shape": "line", "birdhouses": 4}, fault=[fault("crash", 10, "cam[23]", for_s=10)])
    texts = [reason.text for reason in result.summary.ledger.reasons if reason.cause == "fault"]
    assert texts == ["cam2 and cam3 were down"]


def test_a_lost_disk_is_told_as_a_loss(run):
    why = run(fault=[fault("lose-disk", 10, "sink"), fault("crash", 10, "sink", for_s=1)]).why()
    assert "20 were lost in storage, because the disk of the sink was lost" in why.answer
    assert why.storage_reasons[0].faults == ("lose-disk sink at 10.0 s",)


WITH_RELAY = {"shape": "star", "birdhouses": 4, "relays": 1}


def test_faults_that_only_together_leave_no_path_are_named_together(run):
    faults = [fault("crash", 10, "hub"), fault("crash", 8, "relay1", for_s=20)]
    reason = run("gossip", network=WITH_RELAY, fault=faults).summary.ledger.reasons[0]
    assert reason.text == "the hub and relay1 were down"


def test_all_cut_links_of_a_device_are_named(run):
    reason = run(network=WITH_RELAY, fault=[fault("link-down", 10, "cam2", for_s=12)]).summary.ledger.reasons[
        0
    ]
    assert reason.text == "the links cam2 – hub and cam2 – relay1 were cut"


def test_a_fault_is_not_blamed_where_nothing_ever_worked(run):
    faults = [fault("crash", 14, "hub", for_s=20)]
    ledger = run(network=WITH_RELAY, links=radio(delay_ms=3000), fault=faults).summary.ledger
    assert (ledger.reasons[0].faults, ledger.fates.on_time) == ((), 0)


def test_a_clock_that_uses_up_the_schedule_early_is_not_safe(run):
    verdict = run(fault=[fault("skew-clock", 0, "cam1", drift_ppm=500_000)]).verdict
    assert (verdict.state, "fast clock of cam1" in verdict.sentence) == ("degraded", True)


def test_the_verdict_blames_the_cut_and_not_the_crash_within_it(run):
    faults = [fault("partition", 8, "cam2", for_s=15), fault("crash", 20, "cam2", for_s=1)]
    assert run(fault=faults).verdict.sentence.endswith("(partition cam2 at 8.0 s and 1 more).")


def test_killing_the_only_source_is_not_held_against_the_protocol(tmp_path):
    spec = BASE | {"architectures": ["star"], "network": {"shape": "star", "birdhouses": 1}}
    (tmp_path / "s.toml").write_text(tomli_w.dumps(spec))
    runs = topologies.compare(
        tmp_path / "s.toml", fabric="simulation", kill=1, seeds=2, out=tmp_path / "o", report=False
    ).runs
    (verdict,) = (result.verdict for result in runs if result.summary.survivors.failed == ("cam1",))
    assert (verdict.state, verdict.checks["missed_deadline"].result) == ("safe", "not applicable")


def test_what_qos_0_sent_into_a_cut_link_is_lost_whether_or_not_the_link_returns(run):
    cut = {"kind": "link-down", "at_s": 6, "between": ["cam1", "hub"]}
    back, away = (run(star={"qos": 0}, duration_s=60, fault=[cut | {"for_s": for_s}]) for for_s in (25, 100))
    assert away.summary.ledger.fates.lost == back.summary.ledger.fates.lost > 0


@pytest.mark.parametrize("architecture", ["star", "caching", "gossip"])
def test_a_short_crash_is_not_blamed_on_links_that_deliver_nothing(run, architecture):
    network, crash = {"shape": "star", "birdhouses": 4}, fault("crash", 10, "sink", for_s=4)
    result = run(architecture, network=network, links=radio(loss_ratio=1), fault=[crash])
    assert [(reason.cause, reason.count) for reason in result.summary.ledger.reasons] == [("air", 80)]


@pytest.mark.parametrize("cut_s", [24, 34])
def test_a_dip_is_not_measured_against_the_aftermath_of_an_earlier_outage(run, cut_s):
    """Routes to the relay return 5 s after it does. Then its cameras are cut off for 2 s more."""
    network = {"shape": "tree", "birdhouses": 4, "relays": 1}
    faults = [fault("crash", 10, "relay1", for_s=9), fault("crash", cut_s, "relay1", for_s=2)]
    result = run("unconfirmed", network=network, fault=faults, duration_s=70, route_convergence_s=5)
    recovery = result.summary.effects[1].recovery
    assert recovery.state == "back"
    assert 1 < recovery.after_s <= 2


@pytest.mark.parametrize("convergence_s", [3, 5, 7])
def test_short_cuts_never_add_up_to_a_long_one(run, convergence_s):
    """The link is down for half of the time. After 5 s, routes find it down again."""
    flapping = {"kind": "link-down", "between": ["cam1", "hub"], "at_s": 5, "for_s": 2, "every_s": 4}
    network, sensor = {"shape": "star", "birdhouses": 1}, [{"kind": "temperature", "period_s": 0.25}]
    keys = {"network": network, "sensor": sensor, "route_convergence_s": convergence_s}
    ledger = run("unconfirmed", fault=[flapping], **keys).summary.ledger
    assert (ledger.fates.on_time, ledger.reasons[0].after_repair) == (40, 0)


@pytest.mark.parametrize("at_s", [18, 20])
def test_a_harmless_crash_neither_takes_nor_hides_the_dip_of_another(run, at_s):
    """cam1 is back at 20 s, and its routes at 25 s. cam3 has no sensor."""
    faults = [fault("crash", 10, "cam1", for_s=10), fault("crash", at_s, "cam3", for_s=2)]
    sensor = [{"kind": "temperature", "period_s": 1, "devices": "cam[12]"}]
    first, second = run("unconfirmed", fault=faults, sensor=sensor, duration_s=60).summary.effects
    assert 14 < first.recovery.after_s <= 15
    assert second.recovery.after_s in (0, None)


def test_a_repaired_crash_is_not_blamed_once_a_later_cut_has_moved_the_route(run, tmp_path):
    """After the cut, only a link of 3 s is left, on which these timers let no connection open."""
    links = "source,target,delay_ms\na,hub,3000\nb,hub,50\nc,b,100\nc,a,200\n"
    (tmp_path / "net.csv").write_text(links)
    faults = [fault("crash", 15, "a", for_s=10), {"kind": "link-down", "at_s": 30, "between": ["c", "b"]}]
    network = {"shape": "file", "file": str(tmp_path / "net.csv")}
    keys = {"links": {"radio": {"profile": "ideal"}}, "star": {"connect_timeout_s": 5, "keepalive_s": 5}}
    reasons = run(network=network, fault=faults, duration_s=50, **keys).summary.ledger.reasons
    assert next(reason for reason in reasons if reason.text == "a was down").end_s < 30


@pytest.mark.parametrize("architecture", ["star", "caching", "gossip"])
def test_a_cut_of_the_answers_is_blamed_although_some_data_still_passed(run, architecture):
    faults = [
        {"kind": "one-way-cut", "between": ["hub", "cam1"], "at_s": 8},
        fault("crash", 20, "sink", for_s=1),
    ]
    network, sensor = {"shape": "star", "birdhouses": 3}, [{"kind": "temperature", "period_s": 2}]
    result = run(architecture, network=network, sensor=sensor, fault=faults, duration_s=50)
    assert "fault[0]" in result.summary.ledger.reasons[0].keys


def test_a_crash_that_changed_no_route_is_not_blamed_after_its_repair(run):
    sensor = [{"kind": "temperature", "period_s": 0.1}]
    crash = fault("crash", 10, "sink", for_s=3)
    result = run("unconfirmed", links=radio(loss_ratio=0.2), sensor=sensor, fault=[crash])
    assert next(reason for reason in result.summary.ledger.reasons if reason.cause == "fault").end_s <= 13
