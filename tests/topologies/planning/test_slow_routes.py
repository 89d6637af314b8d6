"""Timers suit slow links and backup links, and a site that never uses its backup does not pay for it."""

import pytest

import birdhouse
from topologies.planning.building import build_experiment
from topologies.reporting.shown_runs import shown_runs
from topologies.reporting.terminal.screen import screen
from topologies.spec.reader import parse_spec
from underlay.tracing.trace import read_trace

pytestmark = pytest.mark.experiment

CLOUD = 'variant.cloud = { of = "offload", options = { at = "sink", work_s = 1 } }\n'
UPLINK = """
duration_s = "4h"
deadline_s = "2h"
network = {{ shape = "star", birdhouses = {cameras}, relays = 0 }}
links.radio.profile = "wifi-good"
link = [{{ between = ["hub", "sink"], profile = "gprs", rate_kbps = {rate_kbps}, loss_ratio = 0 }}]
sensor = [{{ kind = "photograph", payload_bytes = 200_000, period_s = "2h" }}]
"""
DEGRADE = 'fault = [{ kind = "degrade", between = ["hub", "sink"], at_s = 1, changes.rate_kbps = 2.4 }]\n'
BACKUP = """
duration_s = "90m"
deadline_s = "10m"
network = { shape = "custom", hub = "house", relays = ["mast"] }
link = [
  { between = ["box", "house"], profile = "wifi-good" },
  { between = ["mast", "house"], profile = "ethernet-100m" },
  { between = ["box", "mast"], profile = "lora-sf7" },
]
device = [{ devices = "box", forwards = false }]
"""
READINGS = 'sensor = [{ kind = "temperature", period_s = "10m" }]\n'
CUT = 'fault = [{ kind = "link-down", between = ["box", "house"], at_s = "10m" }]\n'


def row_of(text, architecture, folder):
    (spec := folder / "spec.toml").write_text(f'architectures = ["{architecture}"]\n{CLOUD}{text}')
    return birdhouse.run(spec, fabric="simulation", out=folder / "run", report=False).summary.row


@pytest.mark.parametrize("architecture", ["cloud", "star"])
def test_a_picture_on_a_slow_uplink_takes_its_transmission_time(architecture, tmp_path):
    row = row_of(UPLINK.format(cameras=1, rate_kbps=2.4), architecture, tmp_path)
    sending_s = 200_000 * 1500 / 1448 * 8 / 2400
    assert row["scheduled_ratio"] == 1
    assert sending_s < row["latency_p50_s"] < 1.05 * sending_s


@pytest.mark.parametrize(
    ("rate_kbps", "fault"),
    [(2.4, ""), (999, DEGRADE)],
    ids=["slow", "degraded"],
)
def test_cameras_that_fill_a_slow_queue_do_not_reset_each_other(rate_kbps, fault, tmp_path):
    row = row_of(UPLINK.format(cameras=8, rate_kbps=rate_kbps) + fault, "cloud", tmp_path)
    assert row["scheduled_ratio"] == 1
    assert b"stream-reset" not in (tmp_path / "run" / "trace.jsonl").read_bytes()


@pytest.mark.parametrize("architecture", ["star", "caching", "gossip"])
def test_pictures_are_as_fast_on_a_degraded_uplink_as_on_a_slow_one(architecture, tmp_path):
    rows = []
    for name, rate_kbps, fault in (("slow", 2.4, ""), ("degraded", 1000, DEGRADE)):
        (tmp_path / name).mkdir()
        rows.append(
            row_of(UPLINK.format(cameras=3, rate_kbps=rate_kbps) + fault, architecture, tmp_path / name)
        )
    slow, degraded = rows
    assert degraded["scheduled_ratio"] == slow["scheduled_ratio"] == 1
    assert degraded["latency_p50_s"] == pytest.approx(slow["latency_p50_s"], rel=0.1)


@pytest.mark.parametrize(
    ("fault", "is_planned"),
    [
        (DEGRADE, True),
        (DEGRADE.replace("at_s = 1", 'at_s = 1, for_s = "3h"'), True),
        (DEGRADE.replace("at_s = 1", 'when = { event = "generated", on = "cam1" }'), True),
        (DEGRADE.replace("rate_kbps = 2.4", "delay_ms = 3000"), True),
        (DEGRADE.replace("at_s = 1", 'at_s = 1, for_s = "1h"'), False),
        (DEGRADE.replace("2.4", "0.1"), False),
        (DEGRADE.replace("2.4", "2000"), False),
        (DEGRADE.replace("rate_kbps = 2.4", "loss_ratio = 0.3"), False),
    ],
    ids=["to the end", "long", "triggered", "delay", "short", "too slow for the data", "faster", "loss"],
)
def test_timers_follow_a_degrade_that_outlasts_the_deadline(fault, is_planned):
    spec = parse_spec(UPLINK.format(cameras=1, rate_kbps=1000) + fault)
    assert bool(build_experiment(spec, "caching").slowed) == is_planned


@pytest.mark.parametrize("architecture", ["star", "caching", "gossip", "cloud"])
def test_readings_are_on_time_over_a_lora_backup(architecture, tmp_path):
    assert row_of(BACKUP + READINGS + CUT, architecture, tmp_path)["scheduled_ratio"] == 1


@pytest.mark.parametrize(
    ("text", "is_planned"),
    [
        (READINGS + CUT, True),
        (READINGS + CUT.replace('at_s = "10m"', 'when = { event = "generated", on = "box" }'), True),
        (READINGS, False),
        (READINGS + CUT.replace("house", "mast"), False),
        (READINGS + CUT + 'route_convergence_s = "never"', False),
        ('sensor = [{ kind = "photograph", payload_bytes = 200_000, period_s = "10m" }]\n' + CUT, False),
    ],
    ids=["cut", "triggered cut", "no fault", "another fault", "fixed routes", "too slow for the data"],
)
def test_timers_follow_only_a_backup_that_the_run_can_use(text, is_planned):
    assert bool(build_experiment(parse_spec(BACKUP + text), "star").detours) == is_planned


def test_a_backup_sim_that_was_used_once_has_no_monthly_data(tmp_path):
    site = BACKUP.replace("lora-sf7", "lte") + READINGS + CUT.replace('"10m"', '"30m", for_s = "25m"')
    site = site.replace('kind = "temperature"', 'kind = "photograph", payload_bytes = 50_000')
    assert row_of(site, "star", tmp_path).get("mb_per_month") is None
    (run,) = shown_runs([tmp_path / "run"])
    # Two pictures are due during the cut, and headers add less than a fifth.
    assert 100_000 < run.summary.energy.by_device["box"].one_off_bytes < 120_000
    assert "backup SIMs carried" in " ".join(line.plain for line in screen([run], tmp_path))


@pytest.mark.slow
def test_a_sleeper_that_offloads_waits_for_its_handshake_on_a_lora_backup(tmp_path):
    site = BACKUP.replace("forwards = false", "sleep = true")
    assert row_of(site + READINGS + CUT, "cloud", tmp_path)["scheduled_ratio"] == 1


@pytest.mark.parametrize(
    ("keys", "queues_bytes"),
    [
        ({}, (75_000, 75_000)),
        ({"rate_kbps": 100}, (75_000, 75_000)),
        ({"rate_kbps": 10_000_000}, (7_500_000, 7_500_000)),
        ({"rate_kbps": 2.4}, (18_000, 18_000)),
        ({"rate_kbps": 0.1}, (3000, 3000)),
        ({"down": {"rate_kbps": 2.4}}, (75_000, 18_000)),
        ({"queue_bytes": 50_000, "down": {"rate_kbps": 2.4}}, (50_000, 50_000)),
    ],
)
def test_a_profiles_queue_is_fitted_to_a_stated_rate(keys, queues_bytes):
    checked = birdhouse.check({"link": [{"between": ["hub", "sink"], "profile": "leo", **keys}]})
    (link,) = (group for group in checked.link_groups if group.profile == "leo")
    assert (link.forward.queue_bytes, link.backward.queue_bytes) == queues_bytes


def test_a_wired_satellite_dish_pays_for_its_data(tmp_path):
    site = """
duration_s = "2h"
network = { shape = "custom", hub = "pi", relays = ["dish"] }
link = [
  { between = ["webcam", "pi"], profile = "ethernet-100m" },
  { between = ["pi", "dish"], profile = "ethernet-100m" },
  { between = ["dish", "sink"], profile = "leo", loss_ratio = 0 },
]
sensor = [{ kind = "photograph", payload_bytes = 100_000, period_s = "10m" }]
"""
    payload_mb = 0.1 * 6 * 24 * 30
    assert 1 < row_of(site, "cloud", tmp_path)["mb_per_month"] / payload_mb < 1.1


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["primary-backup", "paxos", "sharded"])
def test_a_store_on_slow_links_sends_each_part_of_a_picture_once(kind, tmp_path):
    site = f"""
duration_s = "4h"
deadline_s = "2h"
network = {{ shape = "star", birdhouses = 1, relays = 0 }}
links.storage = {{ profile = "gprs", rate_kbps = 9.6, loss_ratio = 0 }}
storage.kind = "{kind}"
sensor = [{{ kind = "photograph", payload_bytes = 1_000_000, period_s = "2h" }}]
"""
    assert row_of(site, "star", tmp_path)["stored_in_time_ratio"] == 1
    records = read_trace(tmp_path / "run" / "trace.jsonl")
    sent_bytes = sum(record["bytes"] for record in records if record.get("message") == "Keep")
    followers = 1 if kind == "primary-backup" else 2
    assert sent_bytes == pytest.approx(followers * 1_000_000, rel=0.05)
