"""Each law holds for random specs, and fails when the fault that it guards against is planted."""

from collections import Counter
from math import inf

import pytest

from tests.topologies.laws.random_specs import STOP_S, WARMUP_S, random_spec, simulate, with_cooldown
from topologies.metrics import trace_data
from topologies.metrics.ledger import obstacles, resources
from topologies.metrics.ledger.books import Books
from topologies.metrics.ledger.causes import by_fault
from topologies.metrics.ledger.journeys import Journeys
from topologies.metrics.ledger.reasons import faults_of
from topologies.metrics.ledger.totals import FATES
from topologies.metrics.ledger.undelivered import Place, Undelivered
from topologies.metrics.trace_data import TraceData
from underlay.energy_meter import DeviceMeter

OF_THE_COUNTED_TIME = (
    "scheduled", "scheduled_ratio", "delivery_ratio", "availability", "storage_availability", "age_mean_s",
    "tier_unavailable_s", "energy_mean_j", "lifetime_s", "link_utilisation_max", "device_utilisation_max",
    "survivors_delivery_ratio", "failed",
)  # fmt: skip
ROOMY = {"links": {"radio": {"profile": "wifi-good"}}, "sensor": [{"kind": "temperature", "period_s": 1}]}
"""With room on the links, no device gains from the death of another."""
HUB_AWAY = random_spec(0, "star", 0) | ROOMY | {
    "star": {},
    "network": {"shape": "star", "birdhouses": 4},
    "fault": [{"kind": "crash", "device": "hub", "at_s": 20, "for_s": 15}],
}  # fmt: skip


def misses(run):
    return Books(TraceData.of(run.folder)).accounts.misses


def figures(run):
    return {name: run.summary.row[name] for name in OF_THE_COUNTED_TIME}


def fates_add_up(spec, folder):
    """The schedule is what the same spec makes when nothing fails."""
    run, healthy = simulate(spec, folder / "run"), simulate(spec | {"fault": []}, folder / "healthy")
    made = sum(each["event"] == "generated" and WARMUP_S <= each["t"] < STOP_S for each in healthy.trace())
    receivers = len(run.manifest.birdhouses) if spec["subscribers"] == "all" else 1
    ledger, delivery = run.summary.ledger, run.summary.delivery
    fates = ledger.fates
    assert sum(getattr(fates, fate) for fate in FATES) == made * receivers
    assert (fates.on_time, fates.late) == (delivery.on_time, delivery.late)
    assert fates.under_way + fates.lost + fates.no_path == delivery.undelivered
    assert sum(reason.count for reason in ledger.reasons) == fates.scheduled - fates.on_time
    assert ledger.unknown <= max(1, fates.scheduled / 100)


def cooldown_only_settles_what_was_under_way(spec, folder):
    short, long = simulate(spec, folder / "short"), simulate(with_cooldown(spec, 30), folder / "long")
    assert figures(long) == figures(short)
    before, after = (
        Counter(((each.id, each.receiver), each.fate) for each in misses(run)) for run in (short, long)
    )
    assert [key for key in before - after if key[1] != "under_way"] == []


def harmless_faults_change_nothing(spec, folder):
    harmless = [
        {"kind": "skew-clock", "device": "hub", "offset_s": 0.001, "at_s": 1},
        {"kind": "fail-disk", "device": "relay1", "at_s": 5},  # it writes nothing
    ]
    # With a name, a fault keeps its random numbers when others are added.
    spec = spec | {"fault": [fault | {"name": f"f{n}"} for n, fault in enumerate(spec["fault"])]}
    plain = simulate(spec, folder / "plain")
    changed = simulate(spec | {"fault": [*spec["fault"], *harmless]}, folder / "changed")
    assert (figures(changed), changed.verdict.state) == (figures(plain), plain.verdict.state)
    assert changed.summary.ledger.reasons == plain.summary.ledger.reasons


def blame_is_never_later(spec, folder):
    for miss in misses(simulate(spec, folder / "run")):
        if miss.fate in ("late", "under_way"):
            latest_s = min(miss.arrived_s, miss.due_s + spec["deadline_s"])
            assert all(fault.start_s <= latest_s for fault in faults_of(miss.finding)), miss


def death_raises_nothing(spec, folder, at_s=1, lasting=()):
    spec = spec | ROOMY | {"fault": [], "network": {"shape": "star", "birdhouses": 4, "relays": 1}}
    crash = {"kind": "crash", "devices": "cam[1-3]", "at_s": at_s, **dict(lasting)}
    alive = simulate(spec, folder / "alive").summary.row
    dead = simulate(spec | {"fault": [crash]}, folder / "dead").summary.row
    assert dead["availability"] < alive["availability"]
    assert dead["scheduled_ratio"] < alive["scheduled_ratio"]
    assert dead["lifetime_s"] < 1.01 * alive["lifetime_s"]  # a dead device's neighbours hear less


def utilisation_follows_the_radios(spec, folder):
    run = simulate(spec | {"fault": []}, folder / "run")
    usage = [e for e in run.trace() if e["event"] == "link-usage" and WARMUP_S < e["t"] <= STOP_S]
    overflowing = Counter((each["source"], each["target"]) for each in usage if each["queue_dropped"])
    utilisation, counted_s = run.summary.row["link_utilisation_max"], STOP_S - WARMUP_S
    if max(overflowing.values(), default=0) > counted_s / 2:
        assert utilisation > 0.6
    busy_s = Counter()
    for each in usage:
        busy_s.update({each["source"]: each["airtime_s"]})
        busy_s.update({each["target"]: each["received_s"]})
    duty = spec["links"]["radio"].get("duty_cycle_ratio", 1.0)
    if utilisation > 0.9:
        assert max(busy_s.values()) > 0.4 * duty * counted_s


@pytest.mark.sweep(12, fresh=2)
@pytest.mark.parametrize(
    "law",
    [
        fates_add_up,
        cooldown_only_settles_what_was_under_way,
        harmless_faults_change_nothing,
        blame_is_never_later,
        utilisation_follows_the_radios,
    ],
)
def test_a_law_holds(law, seed, tmp_path):
    law(random_spec(seed), tmp_path)


@pytest.mark.sweep(8)
def test_a_dead_device_raises_neither_availability_nor_battery_life(seed, tmp_path):
    spec = random_spec(seed)
    spec[spec["architectures"][0]], spec["deadline_s"], spec["duration_s"] = {}, 4, STOP_S + 4
    death_raises_nothing(spec, tmp_path, at_s=1 + seed % 12, lasting={"for_s": 9} if seed % 3 else {})


@pytest.mark.sweep(8, fresh=2)
def test_service_comes_back_after_faults_that_end(seed, tmp_path):
    spec = with_cooldown(random_spec(seed, faults_max=4), 105)
    spec["fault"] = [fault | {"for_s": min(fault.get("for_s", 5), 8)} for fault in spec["fault"]]
    verdict = simulate(spec, tmp_path / "run").verdict
    assert verdict.state != "broken", verdict.sentence


def names_do_not_matter(architecture, folder):
    """Names decide only the sensors' phases, which move each count by one at most."""
    rows = []
    for names in (("cam1", "cam2", "cam3"), ("zebra", "camera_9", "aardvark")):
        edges = [*((name, "hub") for name in names), (names[0], names[1]), (names[1], names[2])]
        file = folder / f"{names[0]}.csv"
        file.write_text("source,target\n" + "".join(f"{a},{b}\n" for a, b in edges))
        spec = random_spec(1, architecture, 0) | {
            architecture: {},
            "network": {"shape": "file", "file": str(file), "sink_at": ["hub", names[1]]},
            "links": {"radio": {"profile": "ideal"}},
            "sensor": [{"kind": "temperature", "period_s": 0.1, "devices": "birdhouses"}],
            "fault": [{"kind": "crash", "device": names[2], "at_s": 9, "for_s": 10}],
        }
        rows.append(simulate(spec, folder / names[0]).summary.row)
    for figure in ("scheduled_ratio", "availability", "delivery_ratio"):
        assert rows[0][figure] == pytest.approx(rows[1][figure], abs=0.03)


@pytest.mark.parametrize("architecture", ["star", "unconfirmed"])
def test_renaming_devices_changes_no_figure(architecture, tmp_path):
    names_do_not_matter(architecture, tmp_path)


# ------------------------------------------------------------------------------------------- planted faults


def forget_the_dead(monkeypatch, sources=lambda name: True):
    counted = trace_data.counted

    def without(*arguments):
        found = counted(*arguments)
        return found._replace(never_made={k: v for k, v in found.never_made.items() if not sources(v.source)})

    monkeypatch.setattr(trace_data, "counted", without)


def test_forgetting_what_was_never_made_breaks_the_sum(monkeypatch, tmp_path):
    forget_the_dead(monkeypatch)
    with pytest.raises(AssertionError):
        fates_add_up(HUB_AWAY | {"fault": [{"kind": "crash", "device": "cam1", "at_s": 9}]}, tmp_path)


def test_forgetting_the_dead_raises_availability(monkeypatch, tmp_path):
    forget_the_dead(monkeypatch)
    with pytest.raises(AssertionError):
        death_raises_nothing(HUB_AWAY, tmp_path)


def test_counting_only_devices_named_cam_depends_on_names(monkeypatch, tmp_path):
    forget_the_dead(monkeypatch, lambda name: not name.startswith("cam"))
    with pytest.raises(AssertionError):
        names_do_not_matter("unconfirmed", tmp_path)


def test_spreading_energy_over_the_time_down_raises_battery_life(monkeypatch, tmp_path):
    joules = DeviceMeter.joules

    def spread(meter, read):
        return {part: each * meter.on.at(20) / 20 for part, each in joules(meter, read).items()}

    monkeypatch.setattr(DeviceMeter, "joules", spread)
    with pytest.raises(AssertionError, match=r"1\.01"):
        death_raises_nothing(HUB_AWAY | {"device": [{"devices": "cam4", "battery_j": 1e6}]}, tmp_path, 9)


def test_calling_the_undelivered_lost_depends_on_the_cooldown(monkeypatch, tmp_path):
    monkeypatch.setattr(Undelivered, "place", lambda _, case: Place(case.source, case.made_s))
    with pytest.raises(AssertionError):
        cooldown_only_settles_what_was_under_way(HUB_AWAY, tmp_path)


def test_blaming_any_fault_in_force_is_noticed(monkeypatch, tmp_path):
    def first_fault(self, case, until_s=inf):
        return by_fault(self.ways.suspects.all.outages[0])

    monkeypatch.setattr(Journeys, "held_back", first_fault)
    with pytest.raises(AssertionError):
        harmless_faults_change_nothing(
            HUB_AWAY | {"network": {"shape": "star", "birdhouses": 4, "relays": 1}}, tmp_path
        )


def test_blaming_the_last_fault_is_noticed(monkeypatch, tmp_path):
    blamed = obstacles.Obstacles.blamed

    def last_fault(self, outage, *rest):
        return blamed(self, self._ways.suspects.all.outages[-1], *rest)

    monkeypatch.setattr(obstacles.Obstacles, "blamed", last_fault)
    faults = [{"kind": "crash", "device": "hub", "at_s": at_s, "for_s": 6} for at_s in (6, 22)]
    with pytest.raises(AssertionError):
        blame_is_never_later(HUB_AWAY | {"fault": faults}, tmp_path)


def test_ignoring_the_duty_cycle_hides_an_overflowing_queue(monkeypatch, tmp_path):
    monkeypatch.setattr(resources, "_duty_cycle_ratio", lambda _: 1.0)
    spec = (
        random_spec(3, faults_max=0)
        | ROOMY
        | {"links": {"radio": {"profile": "lora-sf7", "queue_bytes": 200}}}
    )
    with pytest.raises(AssertionError):
        utilisation_follows_the_radios(spec, tmp_path)


def test_adding_up_distant_senders_looks_saturated(monkeypatch, tmp_path):
    def one_channel(self, medium, source, target):
        yield resources.Resource("channel", resources.ALL_MEMBERS, medium.name)

    monkeypatch.setattr(resources.Resources, "_sender", one_channel)
    spec = random_spec(3, faults_max=0) | {
        "subscribers": "storage",
        "network": {"shape": "grid", "birdhouses": 144, "relays": 0},
        "links": {"radio": {"profile": "802.15.4", "shared": True, "loss_ratio": 0.01}},
        "sensor": [{"kind": "temperature", "period_s": 3}],
    }
    with pytest.raises(AssertionError):
        utilisation_follows_the_radios(spec, tmp_path)
