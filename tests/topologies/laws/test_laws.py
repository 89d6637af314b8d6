"""Each law holds for the generator's cases, and fails when the bug that it guards against is planted."""

from collections import Counter
from math import inf

import pytest

from tests.topologies.laws import laws
from tests.topologies.laws.generator import Case, merged, random_case
from tests.topologies.laws.runs import Runs
from tests.topologies.laws.sample import SAMPLE
from topologies.metrics.ledger import blockages, resources
from topologies.metrics.ledger.causes import by_fault
from topologies.metrics.ledger.journeys import Journeys
from topologies.metrics.ledger.undelivered import Place, Undelivered
from topologies.metrics.power.projection.causes import Causes
from topologies.metrics.records import trace_data
from topologies.planning import sleep_state
from underlay.power.energy_meter import DeviceMeter

pytestmark = pytest.mark.experiment


def small_case(*names, **keys):
    return Case(("seconds", "spokes", "wifi", *names), keys=keys)


def crash(device, at_s, **keys):
    return {"kind": "crash", "devices": device, "at_s": at_s, **keys}


HUB_AWAY = small_case("star", fault=[crash("hub", 24, for_s=15)])


@pytest.mark.sweep(len(SAMPLE))
@pytest.mark.parametrize("law", laws.LAWS)
def test_a_law_holds(law, seed, runs):
    case = random_case(seed)
    print(case)
    law(case, runs)


@pytest.mark.sweep(2)
@pytest.mark.parametrize("law", laws.LAWS_OF_LIFE)
def test_a_law_of_battery_life_holds(law, seed, runs):
    case = random_case(seed)
    print(case)
    law(case, runs)


def test_the_chart_does_not_move_misses_in_transit_under_a_later_fault(runs):
    slow = {"between": ["cam1", "hub"], "delay_ms": 1500}
    case = small_case("unconfirmed", link=[slow], fault=[crash("cam4", 10), crash("hub", 21)])
    laws.each_window_of_the_chart_is_a_plain_count(case, runs)


def test_a_job_survives_the_death_of_a_worker(runs):
    laws.a_done_job_has_the_file_of_a_job_without_faults(small_case("unconfirmed", "paxos", "job"), runs)


def test_a_late_crash_does_not_make_an_earlier_one_recurring(runs):
    laws.idle_and_late_faults_do_not_change_the_past(
        small_case("gossip", fault=[crash("hub", 8, for_s=8)]), runs
    )


@pytest.mark.parametrize("kind", ["pause", "empty-battery"])
def test_a_late_crash_of_a_stopped_source_changes_no_figure(kind, runs):
    stop = {"kind": kind, "device": "cam4", "at_s": 20, "for_s": 40}
    case = Case(("seconds", "unconfirmed", "spokes", "wifi"), seed=1, keys={"fault": [stop]})
    laws.idle_and_late_faults_do_not_change_the_past(case, runs)


def test_a_late_crash_does_not_excuse_a_pause_that_had_no_end(runs):
    keys = {"fault": [{"kind": "pause", "device": "hub", "at_s": 10.7}]}
    case = Case(("seconds", "star", "spokes", "lorawan"), keys=keys)
    laws.idle_and_late_faults_do_not_change_the_past(case, runs)


def test_a_late_crash_does_not_make_a_long_outage_permanent_from_its_start(runs):
    case = small_case("star", fault=[crash("hub", 8, for_s=100), crash("cam1", 20, for_s=1)])
    laws.idle_and_late_faults_do_not_change_the_past(case, runs)


def test_a_small_second_radio_leaves_gossip_quiet(runs):
    names = "minutes gossip spokes wifi all-subscribe second-radio"
    laws.harmless_features_cost_little(Case(tuple(names.split()), seed=20200), runs)


def test_gossip_repairs_beside_a_hidden_sender(runs):
    names = "seconds gossip grid halow all-subscribe positions roaming"
    assert runs.of(Case(tuple(names.split()), seed=20280).spec()).summary.delivery.undelivered == 0


def test_a_source_with_nothing_left_to_send_has_not_failed_to_recover(runs):
    names = "seconds star survey cellular no-session one-way-cut"
    laws.faults_break_no_promise(Case(tuple(names.split()), seed=32143), runs)


def test_a_flooded_observation_is_not_lost_before_its_last_copy(runs):
    names = "seconds own-protocol grid 802.15.4 job-on-the-way narrow-links simple-radio"
    case = Case((*names.split(), "empty-battery", "link-down", "cascade"), seed=9856)
    laws.cooldown_only_settles_what_was_under_way(case, runs)


def test_a_frame_that_is_lost_after_a_long_pause_leaves_the_blame_with_the_pause(runs):
    pause = {"kind": "pause", "device": "cam1", "at_s": 3, "for_s": 27}
    run = runs.of(small_case("unconfirmed", "lossy-links", fault=[pause]).spec())
    lost = [miss for miss in run.misses if (miss.source, miss.fate) == ("cam1", "lost") and miss.due_s < 24]
    assert {miss.finding.cause for miss in lost} == {"fault"}


def test_a_frame_that_ends_in_the_cooldown_does_not_change_the_utilisation(runs):
    names = "seconds caching tree halow positions roaming listen-windows photographs narrow-links long-delay"
    case = Case((*names.split(), "paxos", "two-gateways"), seed=3204)
    laws.idle_and_late_faults_do_not_change_the_past(case, runs)


def test_a_loss_in_the_cooldown_does_not_change_when_a_source_became_unavailable(runs):
    names = "seconds own-protocol ring lora switch-on long-batch one-way-cut corrupt-frames site-fault"
    laws.cooldown_only_settles_what_was_under_way(Case(tuple(names.split()), seed=3252), runs)


def test_battery_life_does_not_depend_on_a_backlog_that_arrives_in_a_long_cooldown(runs):
    case = Case(("seconds", "caching", "survey", "lora", "corrupt-frames"), seed=43)
    laws.cooldown_only_settles_what_was_under_way(case, runs)


@pytest.mark.sweep(2)
def test_a_late_crash_does_not_make_a_sleeper_unavailable(seed, runs):
    case = Case(("minutes", "star", "spokes", "wifi", "long-batch"), seed)
    laws.idle_and_late_faults_do_not_change_the_past(case, runs)


@pytest.mark.slow
def test_a_second_gateway_keeps_the_idle_timers_of_a_star(runs):
    laws.harmless_features_cost_little(
        Case(("quarter-hours", "star", "spokes", "wifi", "sharded", "two-gateways")), runs
    )


def test_an_absent_subscriber_does_not_make_a_quiet_star_busy(runs):
    case = Case(("quarter-hours", "star", "spokes", "wifi"), keys={"star": {"persistent": False}})
    run = runs.of(merged(case.spec(), {"fault": [crash("sink", 3000, for_s=2000)]}))
    healthy = runs.of(case.spec())
    assert run.summary.row["bytes_on_air"] < 4 * healthy.summary.row["bytes_on_air"]
    assert run.summary.ledger.fates.late == run.summary.ledger.fates.under_way == 0


def test_retries_slow_down_during_a_long_outage_of_a_quiet_store(tmp_path, monkeypatch):
    """store2 has lost its disk, and cannot be admitted until store1 is back."""
    lost_disk = {"kind": "lose-disk", "device": "store2", "at_s": 3000}
    keys = {"fault": [crash("store1", 3000, for_s=1500), crash("store2", 3000, for_s=1), lost_disk]}

    def messages():
        run = Runs(tmp_path).of(Case(("quarter-hours", "star", "spokes", "wifi", "paxos"), keys=keys).spec())
        assert not run.summary.ledger.storage_reasons
        sent = Counter()
        for record in run.trace():
            if record["event"] == "messages-sent":
                sent[record["message"]] += record["count"]
        return sent

    slowed = messages()
    monkeypatch.setattr("kv.waiting.DELAY_RATIO", 0)
    steady = messages()
    assert slowed["Submit"] < steady["Submit"] / 3
    assert slowed["Greet"] < steady["Greet"] / 3


def test_a_sleeper_waits_for_the_duty_cycles_of_its_forwarders(runs):
    case = Case(("quarter-hours", "caching", "line", "lora", "shared-channel", "sleep"), seed=8440)
    laws.a_healthy_network_is_safe_and_complete(case, runs)


def test_a_sleeper_that_only_listens_for_answers_sends_a_new_reading_at_once(runs):
    """On NB-IoT, it listens for longer than the deadline."""
    keys = {"device": [{"devices": "cam4", "sleep": True}]}
    case = Case(("seconds", "own-protocol", "ring", "cellular", "shared-channel"), seed=9710, keys=keys)
    assert runs.of(case.spec()).summary.ledger.fates.late == 0


def test_an_evicted_item_that_waits_for_its_broadcast_is_not_lost(runs):
    case = Case(("seconds", "gossip", "survey", "lora", "positions", "small-buffers"), seed=150)
    laws.each_observation_is_delivered_held_or_dropped(case, runs)


def test_a_sleeper_that_is_still_catching_up_at_the_end_needs_a_finite_run(runs):
    names = "seconds unconfirmed survey cellular modem-off stop-service skew-clock"
    run = runs.of(Case(tuple(names.split()), seed=3).spec())
    assert run.summary.energy.by_device["cam4"].window_needed_s < inf


def test_battery_life_does_not_depend_on_a_connection_in_a_long_cooldown(runs):
    names = "seconds caching survey 802.15.4 small-buffers long-batch link-down"
    laws.cooldown_only_settles_what_was_under_way(Case(tuple(names.split()), seed=43022), runs)


def test_downlinks_in_the_cooldown_do_not_change_the_use_of_a_duty_cycle(runs):
    names = "minutes caching spokes lorawan satellite sleep hardware clocks small-queue corrupt-frames"
    laws.cooldown_only_settles_what_was_under_way(Case(tuple(names.split()), seed=43199), runs)


def test_a_flood_that_outlives_a_subscriber_has_no_path_after_any_cooldown(runs):
    names = (
        "quarter-hours own-protocol spokes ble all-subscribe events route-repair primary-backup two-gateways "
        "narrow-links empty-battery"
    )
    laws.cooldown_only_settles_what_was_under_way(Case(tuple(names.split()), seed=43274), runs)


def death_raises_nothing(case, runs, at_s=1, **lasting):
    """With room on the links, no device gains from the death of another."""
    alive = runs.of(case.spec()).summary.row
    dead = runs.of(merged(case.spec(), {"fault": [crash("cam[1-3]", at_s, **lasting)]})).summary.row
    assert dead["availability"] < alive["availability"]
    assert dead["scheduled_ratio"] < alive["scheduled_ratio"]
    # The margin is for a dead device's neighbours, which hear less.
    assert dead["lifetime_s"] < 1.01 * alive["lifetime_s"], "a death raised the battery life"


@pytest.mark.sweep(8)
def test_a_dead_device_raises_neither_availability_nor_battery_life(seed, runs):
    architecture = ("star", "caching", "gossip", "unconfirmed")[seed % 4]
    lasting = {"for_s": 9} if seed % 3 else {}
    death_raises_nothing(small_case(architecture), runs, at_s=1 + seed % 12, **lasting)


def names_do_not_matter(architecture, folder):
    """Names decide only the sensors' phases, which move each count by one at most."""
    rows = []
    for names in (("cam1", "cam2", "cam3"), ("zebra", "camera_9", "aardvark")):
        edges = [*((name, "hub") for name in names), (names[0], names[1]), (names[1], names[2])]
        file = folder / f"{names[0]}.csv"
        file.write_text("source,target\n" + "".join(f"{a},{b}\n" for a, b in edges))
        spec = small_case(architecture).spec() | {
            "network": {"shape": "file", "file": str(file), "sink_at": ["hub", names[1]]},
            "links": {"radio": {"profile": "ideal"}},
            "sensor": [{"kind": "temperature", "period_s": 0.1, "devices": "birdhouses"}],
            "fault": [{"kind": "crash", "device": names[2], "at_s": 9, "for_s": 10}],
        }
        rows.append(Runs(folder).of(spec).summary.row)
    for figure in ("scheduled_ratio", "availability", "delivery_ratio"):
        assert rows[0][figure] == pytest.approx(rows[1][figure], abs=0.03)


@pytest.mark.parametrize("architecture", ["star", "unconfirmed"])
def test_renaming_devices_changes_no_figure(architecture, tmp_path):
    names_do_not_matter(architecture, tmp_path)


# ------------------------------------------------------------------------------------------- planted faults


def forget_the_dead(monkeypatch, sources=lambda name: True):
    counted = trace_data.counted

    def without(*arguments):
        counts = counted(*arguments)
        return counts._replace(
            never_made={k: v for k, v in counts.never_made.items() if not sources(v.source)}
        )

    monkeypatch.setattr(trace_data, "counted", without)


def test_forgetting_what_was_never_made_breaks_the_sum(monkeypatch, tmp_path):
    forget_the_dead(monkeypatch)
    with pytest.raises(AssertionError):
        laws.fates_add_up(small_case("star", "site-fault"), Runs(tmp_path))


def test_trusting_the_coordinator_calls_a_job_with_missing_rows_done(monkeypatch, tmp_path):
    monkeypatch.setattr("topologies.job_results._done_only_if_saved", lambda job: job)
    fault = {"kind": "crash", "devices": "store*", "when": {"event": "job-ended"}}
    case = small_case("unconfirmed", "paxos", "job", fault=[fault])
    with pytest.raises(AssertionError):
        laws.a_done_job_has_the_file_of_a_job_without_faults(case, Runs(tmp_path))


def test_forgetting_the_dead_raises_availability(monkeypatch, tmp_path):
    forget_the_dead(monkeypatch)
    with pytest.raises(AssertionError):
        death_raises_nothing(small_case("star"), Runs(tmp_path))


def test_counting_only_devices_named_cam_depends_on_names(monkeypatch, tmp_path):
    forget_the_dead(monkeypatch, lambda name: not name.startswith("cam"))
    with pytest.raises(AssertionError):
        names_do_not_matter("unconfirmed", tmp_path)


def test_spreading_energy_over_the_time_down_raises_battery_life(monkeypatch, tmp_path):
    joules = DeviceMeter.joules

    def spread(meter, read):
        return {part: part_j * meter.on.at(20) / 20 for part, part_j in joules(meter, read).items()}

    monkeypatch.setattr(DeviceMeter, "joules", spread)
    batteries = [{"devices": "cam[1-3]", "battery_j": 4e4}, {"devices": "cam4", "battery_j": 1e6}]
    with pytest.raises(AssertionError, match="raised the battery life"):
        death_raises_nothing(small_case("star", device=batteries), Runs(tmp_path), 9)


@pytest.mark.parametrize("law", laws.LAWS_OF_LIFE)
def test_projecting_the_observations_of_the_run_depends_on_luck_and_season(law, monkeypatch, tmp_path):
    keys = {"device": [{"devices": "cam4", "profile": "esp32"}]}
    case = Case(("minutes", "unconfirmed", "spokes", "wifi", "events"), seed=1, keys=keys)
    law(case, Runs(tmp_path))
    monkeypatch.setattr(Causes, "vary", lambda *_: False)
    with pytest.raises(AssertionError):
        law(case, Runs(tmp_path))


def test_calling_the_undelivered_lost_depends_on_the_cooldown(monkeypatch, tmp_path):
    monkeypatch.setattr(Undelivered, "place", lambda _, case: Place(case.source, case.made_s))
    with pytest.raises(AssertionError):
        laws.cooldown_only_settles_what_was_under_way(HUB_AWAY, Runs(tmp_path))


def test_blaming_any_fault_in_force_is_noticed(monkeypatch, tmp_path):
    def first_fault(self, case, until_s=inf):
        return by_fault(self.routes.outage_index.all.outages[0])

    monkeypatch.setattr(Journeys, "held_back", first_fault)
    with pytest.raises(AssertionError):
        laws.idle_and_late_faults_do_not_change_the_past(
            small_case("star", fault=[crash("hub", 8, for_s=10)]), Runs(tmp_path)
        )


def test_blaming_the_last_fault_is_noticed(monkeypatch, tmp_path):
    blamed = blockages.Blockages.blamed

    def last_fault(self, outage, *rest):
        return blamed(self, self._routes.outage_index.all.outages[-1], *rest)

    monkeypatch.setattr(blockages.Blockages, "blamed", last_fault)
    faults = [crash("hub", at_s, for_s=9) for at_s in (6, 26)]
    with pytest.raises(AssertionError):
        laws.blame_is_never_later(small_case("star", fault=faults), Runs(tmp_path))


def test_ignoring_the_duty_cycle_hides_an_overflowing_queue(monkeypatch, tmp_path):
    monkeypatch.setattr(resources, "_duty_cycle_ratio", lambda _: 1.0)
    case = small_case(
        "unconfirmed", links={"radio": {"profile": "lora-sf7", "queue_bytes": 200}}, usage_interval_s=2
    )
    with pytest.raises(AssertionError):
        laws.utilisation_follows_the_radios(case, Runs(tmp_path))


def test_adding_up_distant_senders_looks_saturated(monkeypatch, tmp_path):
    def one_channel(self, medium, source, target):
        yield resources.Resource("channel", resources.ALL_MEMBERS, medium.name)

    monkeypatch.setattr(resources.Resources, "_sender_resources", one_channel)
    case = small_case(
        "unconfirmed",
        network={"shape": "grid", "birdhouses": 100, "relays": 0},
        links={"radio": {"profile": "802.15.4", "shared": True, "loss_ratio": 0.01}},
    )
    with pytest.raises(AssertionError):
        laws.utilisation_follows_the_radios(case, Runs(tmp_path))


def test_a_copy_that_is_cut_off_does_not_hide_one_with_a_path(runs):
    names = ("minutes", "gossip", "tree", "lorawan", "options", "receive-windows", "paxos", "fail-disk")
    case = Case((*names, "one-way-cut", "partition"), seed=20)
    laws.cooldown_only_settles_what_was_under_way(case, runs)


def test_the_restart_that_meets_a_damaged_disk_shares_its_cost(runs):
    damage = {"kind": "rot-disk", "device": "sink", "at_s": 10}
    laws.a_fault_that_matters_is_named(small_case("star", fault=[crash("sink", 10, for_s=2), damage]), runs)


@pytest.mark.parametrize("names", [("wifi", "sleep"), ("cellular", "modem-off")])
def test_advice_to_keep_a_connection_without_a_radio_is_found(names, monkeypatch, tmp_path):
    case = Case(("minutes", "star", "spokes", *names))
    laws.tuning_needs_no_state_that_sleep_destroys(case, Runs(tmp_path))
    monkeypatch.setattr(sleep_state, "stays_attached", lambda *_: True)
    with pytest.raises(AssertionError):
        laws.tuning_needs_no_state_that_sleep_destroys(case, Runs(tmp_path))


def test_a_crash_of_the_sink_is_not_hidden_by_a_pause_that_caching_gets_around(runs):
    pause = {"kind": "pause", "device": "hub", "at_s": 300, "for_s": 500}
    case = Case(
        ("minutes", "caching", "spokes", "wifi"), keys={"fault": [pause, crash("sink", 310, for_s=400)]}
    )
    laws.a_fault_that_matters_is_named(case, runs)
