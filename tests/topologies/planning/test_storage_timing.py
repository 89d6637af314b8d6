"""The timeouts and limits of store and gateway follow the network or the spec."""

import pytest
from msgspec.structs import asdict, replace

from kv.client import RetryPolicy
from kv.tiers import tier
from tests.topologies.planning.plans import plan_of, simulated
from tests.topologies.simulating import simulate
from topologies.metrics import read_summary
from topologies.planning.building import build_experiment
from topologies.planning.deployment import unending
from topologies.running import runner
from topologies.running.fabrics import choose_fabric
from topologies.spec.reader import parse_spec

pytestmark = pytest.mark.experiment

KINDS = ("primary-backup", "paxos", "sharded")


def spec_of(kind, duration_s, *lines, readings=20, deadline_s=None):
    """Two cameras on wires, which make their readings in the first half of the run."""
    text = f"""
    duration_s = {duration_s}
    warmup_s = {duration_s / 20}
    cooldown_s = {duration_s / 2}
    deadline_s = {deadline_s or duration_s / 2}
    network = {{ shape = "star", birdhouses = 2 }}
    links.radio.profile = "ethernet-100m"
    sensor = [{{ kind = "temperature", period_s = {duration_s / 2 / readings} }}]
    storage.kind = "{kind}"
    """
    return parse_spec("\n".join((text, *lines)))


def run(spec, folder, architecture="star"):
    folder.mkdir(exist_ok=True)
    runner.run_experiment(build_experiment(spec, architecture), choose_fabric(spec, "simulation"), folder)
    return read_summary(folder)


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize(
    ("link", "duration_s"),
    [
        ("delay_ms = 1", 10),
        ("delay_ms = 300, loss_ratio = 0.01", 100),
        ("delay_ms = 5000", 1200),
        ("rate_kbps = 20", 100),
    ],
)
def test_everything_is_stored_over_any_link(kind, link, duration_s, tmp_path):
    stored = run(spec_of(kind, duration_s, f"links.storage = {{ {link} }}"), tmp_path).tier
    assert stored.kept == stored.given > 30
    assert not stored.lost


@pytest.mark.parametrize("kind", KINDS)
def test_a_slow_store_fails_over_and_is_not_called_unavailable_in_between(kind, tmp_path):
    crash = 'fault = [{ at_s = 200, kind = "crash", when = { leader = "*", group = "g1" } }]'
    stored = run(spec_of(kind, 600, "links.storage.delay_ms = 1000", crash), tmp_path).tier
    assert stored.kept == stored.given > 30
    assert 10 < stored.longest_s < 120


def test_a_lan_keeps_the_defaults():
    experiment = build_experiment(spec_of("sharded", 10), "star")
    defaults = asdict(tier("sharded", experiment.topology.storage))
    assert {name: getattr(experiment.tier, name) for name in defaults} == defaults
    assert experiment.timing.retries("sink") == RetryPolicy(probes=10)


def test_a_gateway_forwards_over_a_link_that_is_slower_than_its_usual_timeout(tmp_path):
    lines = (
        'gateway = { unmatched = "far", destination.far = { type = "gateway", device = "store5" } }',
        "gateways.store5 = {}",
        *(f'[[link]]\nbetween = ["{a}", "store5"]\ndelay_ms = 4000' for a in ("sink", "store1", "store4")),
    )
    run(spec_of("paxos", 600, *lines), tmp_path)
    trace = next(tmp_path.glob("trace.jsonl")).read_text()
    assert trace.count('"destination-has"') == trace.count('"stored","id"') > 30


@pytest.mark.parametrize(("key", "keeps_up"), [("writes_max = 2", True), ("writes_max = 1", False)])
def test_the_write_window_limits_what_a_slow_store_takes(key, keeps_up, tmp_path):
    """A write of one reading takes 0.4 s, and each of two cameras makes one every 0.5 s."""
    lines = "links.storage.delay_ms = 100", f"gateway = {{ batch_observations = 1, {key} }}"
    summary = run(spec_of("paxos", 120, *lines, readings=120, deadline_s=10), tmp_path)
    reasons = summary.ledger.storage_reasons
    assert [reason.cause for reason in reasons[:1]] == ([] if keeps_up else ["write-window"])


@pytest.mark.parametrize("kind", ["paxos", "sharded"])
def test_the_released_election_timeout_is_named_when_it_is_too_short(kind, tmp_path):
    spec = spec_of(
        kind, 30, "links.storage.delay_ms = 1000", "storage.election_timeout_s = 0.5", deadline_s=5
    )
    reason = run(spec, tmp_path).ledger.storage_reasons[0]
    assert "storage.election_timeout_s" in reason.keys


def test_a_store_that_is_too_far_for_the_deadline_is_named(tmp_path):
    summary = run(spec_of("paxos", 600, "links.storage.delay_ms = 1000", deadline_s=2), tmp_path)
    assert summary.ledger.storage_reasons[0].keys == ("deadline_s", "links.storage.delay_ms")


@pytest.mark.parametrize("architecture", ["star", "gossip"])
def test_the_takeover_follows_its_key(architecture, tmp_path):
    lines = "storage.gateways = 2", 'fault = [{ at_s = 4, kind = "crash", device = "sink" }]'
    quick, slow = (
        run(
            spec_of("paxos", 16, *lines, f"storage.takeover_s = {wait_s}"),
            tmp_path / str(wait_s),
            architecture,
        )
        for wait_s in (0.5, 4)
    )
    assert quick.delivery.p99_s + quick.tier.p99_s < 1.5 < 3 < slow.delivery.p99_s + slow.tier.p99_s


def test_a_small_spool_holds_the_senders_back(tmp_path):
    crash = 'fault = [{ at_s = 3, kind = "crash", devices = "store*", for_s = 5.5 }]'
    stored = run(
        spec_of("paxos", 20, crash, "gateway.spool_observations = 1000", readings=700), tmp_path
    ).tier
    assert '"spool-full"' in (tmp_path / "trace.jsonl").read_text()
    assert stored.kept == stored.given > 1300


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.sweep(1)
def test_a_quiet_store_starts_at_once_and_fails_over_within_the_deadline(kind, seed, tmp_path, monkeypatch):
    monkeypatch.setattr("topologies.planning.timing.storage_timing.SHORT_RUN_S", 0)
    spec = {
        "seed": seed + 1,
        "duration_s": 700,
        "warmup_s": 3,
        "deadline_s": 300,
        "architectures": ["star"],
        "network": {"shape": "star", "birdhouses": 20},
        "sensor": [{"kind": "temperature", "period_s": 300}],
        "storage": {"kind": kind},
        "fault": [{"kind": "crash", "devices": "store1", "at_s": 100}],
    }
    result = simulate(spec, tmp_path / "run")
    made_s, stored_s = (
        {record["id"]: record["t"] for record in result.trace() if record["event"] == event}
        for event in ("generated", "stored")
    )
    assert max(stored_s[id_] - t_s for id_, t_s in made_s.items() if t_s < 99) < 2
    assert max(stored_s[id_] - t_s for id_, t_s in made_s.items()) < 120
    assert result.summary.verdict.state == "safe"


@pytest.mark.parametrize(
    ("line", "timeout_s"),
    [
        ("", 7.5),
        ("storage.election_timeout_s = 2", 2),
        ('idle_timers = "fixed"', 0.5),
        ("client = [{}]", 0.5),
        ("client = [{ think_s = 40, count = 2 }]", 5),
        ('change = [{ kind = "switch-on", devices = "cam1", at_s = 900 }]', 7.5),
    ],
)
def test_the_election_timeout_follows_the_deadline_only_if_nobody_waits(line, timeout_s):
    experiment = build_experiment(spec_of("sharded", 12_000, line, deadline_s=30), "star")
    assert experiment.tier.settings.election_timeout_s == timeout_s
    assert unending(experiment).tier.settings.idle_stretch == 1


@pytest.mark.parametrize(
    ("line", "timeout_s"),
    [
        ('fault = [{ kind = "crash", device = "storage", at_s = 900 }]', 0.5),
        ('fault = [{ kind = "crash", when = { leader = "*" } }]', 0.5),
        ('fault = [{ kind = "crash", device = "sink", at_s = 900 }]', 0.5),
        ('fault = [{ kind = "link-down", between = ["sink", "store1"], at_s = 900 }]', 0.5),
        ('fault = [{ kind = "partition", groups = [["store1", "cam1"]], at_s = 900 }]', 0.5),
        ('random_fault = [{ devices = "store*", mtbf_s = 900 }]', 0.5),
        ('cascade = [{ devices = "store*", capacity_kbps = 900 }]', 0.5),
        ('device = [{ devices = "store1", battery_mah = 100 }]', 0.5),
        ('fault = [{ kind = "crash", device = "hub", at_s = 900 }]', 7.5),
        ('fault = [{ kind = "link-down", between = ["sink", "hub"], at_s = 900 }]', 7.5),
        ('cascade = [{ devices = "cam*", capacity_kbps = 900 }]', 7.5),
    ],
)
def test_a_store_that_a_fault_can_hit_has_its_real_timers_for_three_hours(line, timeout_s):
    short, long = (
        build_experiment(spec_of("paxos", duration_s, line, deadline_s=30), "star").timing
        for duration_s in (10_800, 10_801)
    )
    assert (short.election_timeout_s, long.election_timeout_s) == (timeout_s, 7.5)


def test_workers_that_were_silent_until_their_job_do_not_delay_it():
    spec = spec_of("paxos", 44, 'job = [{ job = "devices", at_s = 33 }]', readings=2)
    quiet, fixed = (
        [record for record in simulated(plan_of(variant)) if record["event"] == "job-ended"]
        for variant in (spec, replace(spec, idle_timers="fixed"))
    )
    assert [record["state"] for record in quiet] == [record["state"] for record in fixed] == ["done"]
    assert quiet[0]["t"] == pytest.approx(fixed[0]["t"], abs=1)


@pytest.mark.parametrize(("kind", "size_bytes"), [*((kind, 20_000) for kind in KINDS), ("paxos", 70_000)])
def test_a_store_is_audited_although_its_data_would_take_too_long_to_read(kind, size_bytes, tmp_path):
    """About 400 kB need 16 s at 200 kbit/s, and the read-back has 6 s."""
    text = f"""
    duration_s = 160
    network = {{ shape = "star", birdhouses = 2 }}
    links = {{ radio.profile = "ethernet-100m", storage.rate_kbps = 200 }}
    sensor = [{{ kind = "photograph", payload_bytes = {size_bytes}, period_s = {size_bytes / 2000} }}]
    storage.kind = "{kind}"
    """
    assert run(parse_spec(text), tmp_path).verdict.checks["lost"].result == "passed"
