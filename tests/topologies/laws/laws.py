"""What must hold for every case of the generator.

The laws share five runs of a case: as it is, with a long cool-down, with faults that cannot matter, without
anything harmful, and without the harmless additions too. One law also leaves out each fault in turn.
"""

import json
from collections import Counter, defaultdict
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from math import ceil, inf, nan, sqrt
from pathlib import Path
from statistics import fmean

import pytest

from birdhouse.job_truth import compare_with_truth
from birdhouse.run_inputs import with_run_exported, with_truth_exported
from gateway.mapreduce.api import job_runs
from gateway.mapreduce.executors import local
from gateway.mapreduce.jobs import ready_made
from tests.topologies.job_lanes import assert_lanes_have_the_counts
from tests.topologies.laws.features import (
    ADDITIONS,
    CAMS,
    DEADLINE_PERIODS,
    FAULTS,
    HARDSHIPS,
    STOP_PERIODS,
    TIERS,
    WARMUP_PERIODS,
)
from tests.topologies.laws.generator import merged
from tests.topologies.laws.locations import locations
from tests.topologies.reporting.time_lines import drawn_s
from topologies.metrics.ledger.causes import FRAME_LOSSES
from topologies.metrics.ledger.reasons import faults_of
from topologies.metrics.ledger.totals import FATES
from topologies.reporting.charts.distributions import LatencyCurves, charted_kinds
from topologies.reporting.charts.store_lanes import DOWN, LEADS, PRIMARY, UNAVAILABLE
from topologies.reporting.charts.time_charts import on_time_series
from topologies.reporting.grouping import or_infinity
from topologies.reporting.playback.section import playback_section
from topologies.reporting.shown_runs import shown_runs
from topologies.reporting.time_lines import store_charts
from topologies.spec.validation.fault_rules import FAULT_LISTS
from topologies.spec_source import source_of
from topologies.studies.tuning.candidates import Planner, candidates
from underlay.power.energy import YEAR_S
from underlay.support.intervals import union, within

OF_THE_COUNTED_TIME = (
    "scheduled", "scheduled_ratio", "delivery_ratio", "availability", "storage_availability", "age_mean_s",
    "tier_unavailable_s", "energy_mean_j", "lifetime_s", "link_utilisation_max", "device_utilisation_max",
    "survivors_delivery_ratio", "failed",
)  # fmt: skip

OVERLOADS = (
    # A duty cycle of 1 % allows a device one small packet in about 20 s.
    ("lora", "seconds"),
    ("lora", "minutes"),
    ("lora", "odd-period"),
    ("lorawan", "odd-period"),
    ("lorawan", "seconds"),
    ("lorawan", "minutes"),
    # TCP's repeated handshakes use that up at any period (docs/reference/architecture-rules.md#star).
    ("lora", "star"),
    ("lorawan", "star"),
    # A few hops of NB-IoT take longer than the deadline.
    ("cellular", "seconds"),
)
"""Combinations that are not lightly loaded. They must keep their promises, but may be late."""

EXTRA_WORK = (
    *((tier,) for tier in TIERS),
    ("all-subscribe",),  # five times the deliveries
    ("roaming",),  # beacons
    ("positions",),  # every device hears every frame
    ("placed-radios",),  # likewise
    ("motion", "gossip"),  # peers that move find each other only by frequent announcements
    ("offload", "job-on-the-way"),  # without the job, work on the sensors sends nothing at all
    ("options", "star"),  # with QoS 2, a subscriber must notice at once that its broker restarted
)
"""Combinations whose cost is their purpose. The baseline keeps them, and only `EVENTS_MAX` limits them."""


def a_healthy_network_is_safe_and_complete(case, runs):
    run = runs.of(_healthy(case).spec())
    assert run.verdict.state != "broken", run.verdict.sentence
    assert [job.problem for job in run.jobs if job.state != "done"] == []
    assert not run.summary.row.get("changes_unfinished")
    if _is_overloaded(case):
        return
    causes = {reason.cause for reason in run.summary.ledger.reasons}
    if causes and (case.has("unconfirmed") or case.has("own-protocol")):
        # These never repeat a frame that the radio lost.
        assert causes <= set(FRAME_LOSSES)
        assert set(run.verdict.causes) <= {"missed_deadline", "unavailable"}, run.verdict.sentence
        return
    assert run.verdict.state == "safe", run.verdict.sentence
    assert run.summary.row["scheduled_ratio"] == 1, run.summary.row["reason"]


def harmless_features_cost_little(case, runs):
    """One feature may cost four times the baseline, and each further one as much as the baseline."""
    if _is_overloaded(case):
        return
    kept = {name for names in EXTRA_WORK if case.has(*names) for name in names}
    run = runs.of(_healthy(case).spec())
    added = [name for name in case.names if name in ADDITIONS and name not in kept]
    baseline = runs.of(_healthy(case).without(*added).spec())
    factor = 3 + len(added)
    assert run.events <= factor * baseline.events
    assert run.summary.row["bytes_on_air"] <= factor * baseline.summary.row["bytes_on_air"]


def fates_add_up(case, runs):
    """The schedule is what the same sensors generate when nothing fails."""
    summary = runs.of(case.spec()).summary
    start_s, stop_s = _window_s(case)
    healthy_case = _healthy(case)
    if case.has("urgent"):  # This hardship has sensors of its own.
        healthy_case = replace(healthy_case, names=(*healthy_case.names, "urgent"))
    healthy = runs.of(healthy_case.spec()).trace()
    generated = sum(record["event"] == "generated" and start_s <= record["t"] < stop_s for record in healthy)
    if case.has("photographs"):
        generated += 1
    receivers = len(CAMS) if case.has("all-subscribe") else 1
    ledger, delivery, fates = summary.ledger, summary.delivery, summary.ledger.fates
    assert sum(getattr(fates, fate) for fate in FATES) == generated * receivers
    assert (fates.on_time, fates.late) == (delivery.on_time, delivery.late)
    assert fates.under_way + fates.lost + fates.no_path == delivery.undelivered
    assert sum(reason.count for reason in ledger.reasons) == fates.scheduled - fates.on_time


def the_kinds_add_up_to_the_pooled_figures(case, runs):
    """Counts add up. A pooled rate or quantile lies between those of the kinds."""
    summary = runs.of(case.spec()).summary
    for fate in FATES:
        counts = [getattr(fates, fate) for fates in summary.ledger.by_kind.values()]
        assert sum(counts) == getattr(summary.ledger.fates, fate), fate
    kinds = [kind for kind in summary.by_kind.values() if kind.expected]
    for count in ("expected", "on_time", "late", "undelivered"):
        assert sum(getattr(kind, count) for kind in kinds) == getattr(summary.delivery, count), count
    for pooled_s, *kinds_s in zip(
        summary.delivery.quantiles_s, *filter(None, summary.kind_quantiles_s.values()), strict=True
    ):
        assert min(map(or_infinity, kinds_s)) <= or_infinity(pooled_s) <= max(map(or_infinity, kinds_s))
    row = summary.row
    for column in ("scheduled_ratio", "latency_p50_s", "latency_p99_s") if kinds else ():
        values = [or_infinity(row[key]) for key in row if key.startswith(f"{column}_of_")]
        assert min(values) <= or_infinity(row[column]) <= max(values), column


def each_kinds_curve_ends_at_the_share_that_arrived(case, runs):
    summary = runs.of(case.spec()).summary
    for kind in charted_kinds([summary]):
        fates = summary.ledger.by_kind[kind]
        ((curve,),) = LatencyCurves([summary], kind).shares.values()
        assert curve[-1] == pytest.approx((fates.on_time + fates.late) / fates.scheduled), kind


def each_window_of_the_chart_is_a_plain_count(case, runs):
    """The count uses only `schedule.json` and the trace, and none of the metrics."""
    run = runs.of(case.spec())
    start_s, stop_s = _window_s(case)
    schedule = json.loads((run.folder / "schedule.json").read_text())
    due_s = {
        (source, number): t_s
        for source, observations in schedule["due"].items()
        for number, (t_s, _) in enumerate(observations)
    }
    own_s = {
        sensor["kind"]: sensor["deadline_s"] for sensor in case.spec()["sensor"] if "deadline_s" in sensor
    }
    deadlines_s = {
        (source, number): own_s.get(kind, run.manifest.deadline_s)
        for source, observations in schedule["due"].items()
        for number, (_, kind) in enumerate(observations)
    }
    cams = case.named(CAMS)
    receivers = ["sink", *cams] if case.has("all-subscribe") else ["sink"]
    arrived_s = {}
    for record in run.trace():
        if record["event"] == "delivered":
            receiver = record["device"] if record["device"] in cams else "sink"  # or a second gateway
            arrived_s.setdefault((record["id"], receiver), record["t"])
        elif record["event"] == "finished":
            for receiver in receivers:
                arrived_s.setdefault((record["id"], receiver), record["t"])
    starts_s, drawn = on_time_series(run.summary)
    assert starts_s[0] == start_s
    series = run.summary.scheduled_series
    windows = zip(series.at_faults, series.counted_s, [*starts_s[1:], stop_s], drawn, strict=True)
    for window, counted_s, until_s, ratio in windows:
        from_s = until_s - counted_s
        assert start_s - 1e-6 <= from_s <= window.start_s + 1e-6
        on_time = [
            arrived_s.get((f"{source}:{number}", receiver), inf) - t_s <= deadlines_s[source, number]
            for (source, number), t_s in due_s.items()
            for receiver in receivers
            if from_s <= t_s < until_s and receiver != source
        ]
        assert ratio == pytest.approx(fmean(on_time) if on_time else nan, nan_ok=True), from_s


def nearly_every_miss_has_a_reason(case, runs):
    ledger = runs.of(case.spec()).summary.ledger
    assert ledger.unknown <= max(1, ledger.fates.scheduled / 100)


def cooldown_only_settles_what_was_under_way(case, runs):
    short, long = runs.of(case.spec()), runs.of(_with_long_cooldown(case))
    changed = _changed_figures(short, long)
    if _ends_before_the_windows_frames_are_sent(short, long):
        # A frame counts when it is queued, but only if it is sent within the run.
        assert short.summary.row["energy_mean_j"] <= long.summary.row["energy_mean_j"]
        changed.pop("energy_mean_j", None)
        changed.pop("lifetime_s", None)
    assert changed == {}
    before, after = (
        Counter((miss.id, miss.receiver, miss.fate) for miss in run.misses) for run in (short, long)
    )
    assert [miss for miss in before - after if miss[2] != "under_way"] == []


def each_observation_is_delivered_held_or_dropped(case, runs):
    """None vanishes without a record, and none that is called lost arrives later."""
    places = locations(runs.of(case.spec()).data)
    assert {pair: place for pair, place in places.items() if not place.recorded} == {}
    arrived = runs.of(_with_long_cooldown(case)).data.arrived
    assert {
        (id_, to): place for (id_, to), place in places.items() if place.loss and to in arrived[id_]
    } == {}


def faults_break_no_promise(case, runs):
    """The long cool-down also shows whether service comes back after faults that end."""
    for spec in (case.spec(), _with_long_cooldown(case)):
        verdict = runs.of(spec).verdict
        broken = set(verdict.named("broken"))
        if _loses_the_only_copy(spec):
            broken.discard("lost")
        assert not broken, verdict.sentence


def idle_and_late_faults_do_not_change_the_past(case, runs):
    spec = case.spec()
    # Either no source has a route any more, or one loses what it holds.
    victims = ["hub", "cam4"] if case.seed % 2 else ["hub", "relay*"]
    faults = [
        {"name": "idle", "kind": "skew-clock", "device": "hub", "offset_s": 0.001, "at_s": 1},
        {"name": "late", "kind": "crash", "devices": victims, "at_s": spec["duration_s"] - 0.001},
    ]
    plain, changed = runs.of(spec), runs.of(merged(spec, case.named({"fault": faults})))
    assert _changed_figures(plain, changed) == {}
    assert changed.verdict.state == plain.verdict.state, changed.verdict.sentence
    # The crash may destroy what was still under way. All other misses keep their reasons.
    before, after = _settled_reasons(plain), _settled_reasons(changed)
    assert {
        pair: (reason, after.get(pair)) for pair, reason in before.items() if after.get(pair) != reason
    } == {}


def a_done_job_has_the_file_of_a_job_without_faults(case, runs):
    """Also if a worker dies. A local job reads the final data, so none may be stored after the job began."""
    spec = case.spec()
    if "job" not in spec:
        return
    for run in _runs_with_a_dying_worker(case, runs):
        (job,) = run.jobs
        file = run.folder / "job-hourly.csv"
        assert file.exists() == (job.state == "done")
        if job.state != "done":
            assert run.verdict.state != "safe"
            continue
        assert len(file.read_text().splitlines()) == 1 + job.rows
        last_s = {record["event"]: record["t"] for record in run.trace()}
        last_write_s = max(last_s.get("stored", 0), last_s.get("found-stored", 0))
        if 0 < last_write_s < last_s["job-submitted"] and not _loses_the_only_copy(spec):
            assert file.read_bytes().decode() == _local_job_csv(run)


def the_lanes_of_a_job_have_its_counts(case, runs):
    if "job" in case.spec():
        for run in _runs_with_a_dying_worker(case, runs):
            assert_lanes_have_the_counts(run)


def _runs_with_a_dying_worker(case, runs):
    """The case's run, one with time to recover, and those in which a worker's host or it alone dies."""
    patient = _with_long_cooldown(case)
    worker = "store2" if "storage" in patient else "sink"
    death = {"name": "worker", "device": worker, "when": {"event": "attempt-ended"}, "for_s": 6}
    deaths = (death | {"kind": "crash"}, death | {"kind": "stop-service", "service": "worker"})
    return map(runs.of, (case.spec(), patient, *(merged(patient, {"fault": [death]}) for death in deaths)))


def the_truth_differs_only_by_faults_and_losses(case, runs):
    """The comparison has the means of `readings()`, and no difference if everything was stored unchanged."""
    for spec in (_healthy(case).spec(), case.spec()):
        run = runs.of(spec)
        readings = run.readings()
        assert sum(bool(row["fault"]) for row in readings) == run.summary.row["wrong_readings"]
        assert {row["fate"] for row in readings} <= set(FATES)
        values = defaultdict(list)
        for row in readings:
            if row["value"] is not None:
                assert (row["value"] != row["true_value"]) == bool(row["fault"])
            hour = row["time"].strftime("%Y-%m-%dT%H:00:00Z")
            for column, value in (("mean", row["value"]), ("true_mean", row["true_value"])):
                if value is not None:
                    values[row["device"], row["kind"], hour, column].append(value)
        with _jobs_in_this_process(), with_truth_exported([str(run.folder)]) as exports:
            outcome = compare_with_truth(
                partial(job_runs.run, ready_made("hourly", {"kind": "*"}), "local"), exports
            )
        table = outcome.result.table()
        means = {
            (*row[:3], column): cell
            for row in table.rows
            for column, cell in zip(table.columns, row, strict=True)
            if column.endswith("mean") and cell is not None
        }
        assert means == pytest.approx({key: fmean(numbers) for key, numbers in values.items()})
        is_whole = all(row["fate"] == "on_time" for row in readings) and not case.has("routes")
        if case.has("offload"):  # It stores nothing.
            assert all(row["value"] is None for row in readings)
        elif spec == _healthy(case).spec() and is_whole:
            assert "no difference" in outcome.differences[0]


def blame_is_never_later(case, runs):
    run = runs.of(case.spec())
    for miss in run.misses:
        if miss.fate in ("late", "under_way"):
            latest_s = min(miss.arrived_s, miss.due_s + run.manifest.deadlines.of(miss.kind))
            assert all(fault.start_s <= latest_s for fault in faults_of(miss.finding)), miss


def a_fault_that_matters_is_named(case, runs):
    """Each table has an account, and is charged with most of what its removal gains beyond the noise.

    Another fault changes the random numbers of all later frames, so the noise grows with the misses that
    the run has without it. A table is kept if another one follows it.
    """
    spec = case.spec()
    summary = runs.of(spec).summary
    tables = [(name, n) for name in FAULT_LISTS for n in range(len(spec.get(name, ())))]
    costs = {cost.table: cost for cost in summary.fault_costs}
    assert {f"{name}[{n}]" for name, n in tables} <= costs.keys()
    assert all(cost.outcome for cost in costs.values())
    followed = {spec[name][n].get("after") for name, n in tables} - {None}
    for name, n in tables:
        if spec[name][n].get("name") in followed:
            continue
        without = runs.of(spec | {name: spec[name][:n] + spec[name][n + 1 :]}).summary.ledger.fates
        gain = without.on_time - summary.ledger.fates.on_time
        noise = 2 + 3 * sqrt(2 * (without.scheduled - without.on_time))
        assert 2 * costs[f"{name}[{n}]"].missed_at_most >= gain - noise, (
            gain,
            costs,
            summary.ledger.main_reason,
        )


def the_last_frame_of_the_playback_is_the_table(case, runs):
    run = runs.of(case.spec())
    fates = run.summary.ledger.fates
    section = playback_section(shown_runs([run.folder]))
    if not fates.scheduled:
        assert section is None
        return
    (pane,) = section.data.panes
    assert (pane.on_time[-1], pane.decided[-1]) == (fates.on_time, fates.scheduled)
    waiting, late, lost = (sum(pile[kind][-1] for pile in pane.piles.values()) for kind in range(3))
    assert (waiting, late, lost) == (0, fates.under_way, fates.lost + fates.no_path + fates.never_made)
    assert pane.why[-1].startswith("All were on time") == (
        fates.on_time == fates.scheduled and not run.summary.ledger.storage_reasons
    )
    ((_, unstored_late, lost_in_storage),) = pane.unstored.values()
    assert unstored_late[-1] + lost_in_storage[-1] <= sum(r.count for r in run.summary.ledger.storage_reasons)
    assert min(count for pile in pane.all_piles() for counts in pile for count in counts) >= 0


def the_time_line_of_the_store_has_the_summarys_time_without_service(case, runs):
    run = runs.of(case.spec())
    charts = store_charts(shown_runs([run.folder]))
    assert len(charts) == (run.summary.tier.kind not in ("sink", "none"))
    for chart in charts:
        assert drawn_s(chart, "storage", UNAVAILABLE) == pytest.approx(
            run.summary.tier.unavailable_s, abs=1e-5
        )
        for lane in chart.lanes:
            down = union((span.start_s, span.end_s) for span in lane.spans if span.style == DOWN)
            for span in lane.spans:
                assert span.style not in (LEADS, PRIMARY) or not within(down, span.start_s, span.end_s)


def tuning_needs_no_state_that_sleep_destroys(case, runs):
    """Whatever `--tune` may advise for a sleeper, its run shows a radio and a schedule that allow it."""
    if not case.has("star"):
        return
    spec = case.spec() | {"tls": True}
    spec["star"] = {key: value for key, value in spec.get("star", {}).items() if key != "keep_connection"}
    planner = Planner(source_of(spec, "star"), {}, seed=None, seeds=1)
    experiment = planner.cases({})[0].experiment
    advice = {key for tried in candidates(planner, experiment) for key in tried.options}
    if "tls" in advice and experiment.sleep:
        assert min(sleep.period_s for sleep in experiment.sleep.values()) < 7200
    if "star.keep_connection" not in advice:
        return
    run = runs.of(merged(case.spec(), {"star": {"keep_connection": True}}))
    sleepers = [device for device in run.manifest.devices if device.name in experiment.sleep]
    radios = [fitted for device in sleepers for fitted in device.power.radios if not fitted.spare]
    assert not radios or any(fitted.modem == "standby" or not fitted.radio.connect_s for fitted in radios)


def utilisation_follows_the_radios(case, runs):
    spec = case.spec()
    run = runs.of(spec)
    start_s, stop_s = _window_s(case)
    interval_s = spec["usage_interval_s"]
    overflowing, busy_s = defaultdict(set), Counter()
    for record in run.trace():
        # A duty cycle's silence can last from the warm-up into the window.
        if record["event"] == "link-usage" and record["t"] <= stop_s:
            busy_s[record["source"]] += record["airtime_s"]
            busy_s[record["target"]] += record["received_s"]
            if record["queue_dropped"] and record["t"] > start_s:
                # After a fault, one interval has several records.
                overflowing[record["source"], record["target"]].add(ceil(record["t"] / interval_s))
    utilisation = run.summary.row["link_utilisation_max"] or 0  # None if no link was used
    if interval_s * max(map(len, overflowing.values()), default=0) > (stop_s - start_s) / 2:
        assert utilisation > 0.6
    if utilisation > 0.9:
        duty_cycle_ratio = 0.01 if case.has("lora") or case.has("lorawan") else 1
        assert max(busy_s.values()) > 0.4 * duty_cycle_ratio * (stop_s - start_s)


def the_length_of_a_run_hardly_changes_a_long_life(case, runs):
    _assert_same_life(case, runs, more_periods=9.5)


def the_starting_month_hardly_changes_a_long_life(case, runs):
    _assert_same_life(case, runs, month=12)


LAWS_OF_LIFE = (the_length_of_a_run_hardly_changes_a_long_life, the_starting_month_hardly_changes_a_long_life)
"""They share runs of their own."""

LAWS = (
    a_healthy_network_is_safe_and_complete,
    harmless_features_cost_little,
    fates_add_up,
    the_kinds_add_up_to_the_pooled_figures,
    each_kinds_curve_ends_at_the_share_that_arrived,
    each_window_of_the_chart_is_a_plain_count,
    nearly_every_miss_has_a_reason,
    cooldown_only_settles_what_was_under_way,
    each_observation_is_delivered_held_or_dropped,
    faults_break_no_promise,
    idle_and_late_faults_do_not_change_the_past,
    a_done_job_has_the_file_of_a_job_without_faults,
    the_lanes_of_a_job_have_its_counts,
    the_truth_differs_only_by_faults_and_losses,
    blame_is_never_later,
    a_fault_that_matters_is_named,
    the_last_frame_of_the_playback_is_the_table,
    the_time_line_of_the_store_has_the_summarys_time_without_service,
    tuning_needs_no_state_that_sleep_destroys,
    utilisation_follows_the_radios,
)


@contextmanager
def _jobs_in_this_process():
    def in_this_process(task, orders, scratch, **_):
        return [task(order, scratch) for order in orders]

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(local, "run_limited", in_this_process)
        yield


def _local_job_csv(run):
    with _jobs_in_this_process(), with_run_exported([str(run.folder)]) as (export,):
        return local.run_local(ready_made("hourly", {}), [Path(export)]).table().csv()


def _healthy(case):
    return case.without(*FAULTS, *HARDSHIPS)


def _is_overloaded(case):
    return any(case.has(*names) for names in OVERLOADS)


def _window_s(case):
    return WARMUP_PERIODS * case.period_s, STOP_PERIODS * case.period_s


def _with_long_cooldown(case):
    _, stop_s = _window_s(case)
    cooldown_s = max(105, 7 * case.period_s)
    return case.spec() | {"cooldown_s": cooldown_s, "duration_s": stop_s + cooldown_s}


def _assert_same_life(case, runs, **change):
    """With the network intact, and with cam4 cut off.

    A dozen connections do not show the mean cost of lost frames or of coincidences. Such noise shrinks in
    longer runs, whereas a bias stays. A sleeper that is cut off has no noise, and its bias would shrink too.
    """

    def lives_s(scale, **keys):
        specs = _with_long_life(case, scale), _with_long_life(case, scale, **change)
        return [_life_s(runs, case.named(spec | keys), case.named("cam4")) for spec in specs]

    usual_s, changed_s = lives_s(scale=1)
    if changed_s != pytest.approx(usual_s, rel=0.05):
        usual_s, changed_s = lives_s(scale=10)
    assert changed_s == pytest.approx(usual_s, rel=0.05)
    if not case.has("seconds") and not case.has("unconfirmed") and not case.has("own-protocol"):
        usual_s, changed_s = lives_s(scale=1, fault=[{"kind": "link-down", "devices": "cam4", "at_s": 0}])
        assert changed_s == pytest.approx(usual_s, rel=0.05)


def _with_long_life(case, scale, month=6, more_periods=0):
    """cam4 has a battery for years and a sensor for daylight. It sleeps unless the network is overloaded.

    The sun sets late in a run in June, and early in one in December.
    """
    case = _healthy(case).without("solar", "all-subscribe", "job-on-the-way", *TIERS)
    camera = {"devices": "cam4", "battery_j": 1e8, "power": {"self_discharge_ratio": 0}}
    if _is_overloaded(case):
        case = case.without("sleep")
    elif not case.has("sleep"):
        camera["sleep"] = True
    # With the period of the other sensors, it would share their wake-ups, and daylight would hardly matter.
    sensor = {"kind": "humidity", "devices": "cam4", "period_s": 0.9 * case.period_s, "daylight_only": True}
    sunset_h, light_periods = {6: (20.2483, 10), 12: (15.7517, 6)}[month]
    sun = {
        "latitude": 52,
        "month": month,
        "hour": (sunset_h - scale * light_periods * case.period_s / 3600) % 24,
    }
    duration_s = (scale * (STOP_PERIODS + more_periods) + DEADLINE_PERIODS) * case.period_s
    return merged(case.spec(), {"device": [camera], "sensor": [sensor], "sun": sun, "duration_s": duration_s})


def _life_s(runs, spec, device):
    """A run that is too short must say how long is enough."""
    camera = runs.of(spec).summary.energy.by_device[device]
    if camera.shortfall:
        duration_s = spec["warmup_s"] + camera.window_needed_s + spec["deadline_s"]
        camera = runs.of(spec | {"duration_s": duration_s}).summary.energy.by_device[device]
    life_s = camera.lifetime_s
    assert life_s > 3 * YEAR_S
    return life_s


def _loses_the_only_copy(spec):
    """The sink's disk is the only storage, or it has the spool of what the tier has not got yet."""
    return any(
        fault["kind"] in ("lose-disk", "rot-disk") and fault["device"] == "sink"
        for fault in spec.get("fault", ())
    )


def _settled_reasons(run):
    return {
        (miss.id, miss.receiver): (miss.finding.cause, [fault.start_s for fault in faults_of(miss.finding)])
        for miss in run.misses
        if miss.fate != "under_way"
    }


def _ends_before_the_windows_frames_are_sent(short, long):
    """Whether a sender lacks airtime of the window in the short run, with work to fill the cool-down."""
    series = short.data.series
    stop_s = ceil(short.manifest.stop_s)
    for sender, sent_s in long.data.series.sent_s.items():
        unsent_s = long.data.series.total(sent_s, 0, stop_s) - series.total(
            series.sent_s.get(sender, {}), 0, stop_s
        )
        if unsent_s > 1e-6:
            # The senders on a channel wait for each other.
            work_s = sum(
                series.total(other_s, 0, stop_s)
                for other, other_s in series.sent_s.items()
                if other[0] == sender[0]
            )
            if work_s >= short.manifest.duration_s - stop_s:
                return True
    return False


def _changed_figures(first, second):
    before, after = first.summary.row, second.summary.row
    return {name: (before[name], after[name]) for name in OF_THE_COUNTED_TIME if before[name] != after[name]}
