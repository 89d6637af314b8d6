"""Large photographs from the sensors through each architecture into the store, and into a job."""

import csv

import pytest

import topologies
from edge.sensors.datasets import photographs
from underlay.errors import InputError

pytestmark = pytest.mark.experiment

JOB = """
from hashlib import sha256
from birdhouse import Count, Observations

job = Observations("photograph").key("device", hash=lambda r: sha256(r.payload).hexdigest())
job = job.value("sequence").aggregate(n=Count())
"""
SPEC = """
duration_s = {duration_s}
warmup_s = 0
deadline_s = {deadline_s}
network = {{ shape = "line", birdhouses = 2, relays = 0, sink_at = ["hub", "cam2"] }}
links.radio = {{ profile = "wifi-edge", {link} }}
storage = {{ kind = "paxos", hosts = 3 }}
sensor = [{{ kind = "photograph", devices = "cam1", period_s = 10, pictures = "huge" }}]
job = [{{ job = "hashes.py", at_s = {deadline_s} }}]
"""


@pytest.mark.parametrize(
    ("architecture", "link", "deadline_s", "settings"),
    [
        pytest.param("star", "rate_kbps = 300, loss_ratio = 0", 60, {}, id="upload outlasts keep-alive"),
        pytest.param(
            "star", "loss_ratio = 0", 80, {"links.backhaul.rate_kbps": 450}, id="download outlasts keep-alive"
        ),
        pytest.param("caching", "loss_ratio = 0.1", 1000, {}, id="CoAP resumes after loss bursts"),
        pytest.param("gossip", "loss_ratio = 0.1", 60, {}, id="gossip does not stall at loss bursts"),
        pytest.param("gossip", "loss_ratio = 0", 60, {"gossip.part_bytes": 128}, id="small gossip parts"),
    ],
)
def test_a_megabyte_reaches_a_job_unchanged(tmp_path, architecture, link, deadline_s, settings):
    (tmp_path / "hashes.py").write_text(JOB)
    spec, out = tmp_path / "spec.toml", tmp_path / "run"
    spec.write_text(SPEC.format(link=link, deadline_s=deadline_s, duration_s=deadline_s + 10))
    topologies.run(spec, architecture, fabric="simulation", settings=settings, out=out, report=False)
    rows = list(csv.reader((out / "job-hashes.csv").read_text().splitlines()))
    assert rows[1:] == [["cam1", photographs("huge")[0].sha256, "1"]]


def test_only_a_photograph_sensor_has_pictures(tmp_path):
    spec = tmp_path / "spec.toml"
    spec.write_text('sensor = [{ kind = "motion", period_s = 1, pictures = "large" }]')
    with pytest.raises(InputError, match=r"sensor\[0\]\.pictures: a motion sensor takes no pictures"):
        topologies.check(spec)


@pytest.mark.parametrize(
    ("architecture", "storage"), [("star", "sink"), ("caching", "paxos"), ("gossip", "sharded")]
)
def test_the_largest_payload_is_stored(tmp_path, architecture, storage):
    spec = {
        "duration_s": 20,
        "warmup_s": 0,
        "deadline_s": 15,
        "network": {"shape": "star", "birdhouses": 1, "relays": 0},
        "links": {"radio": {"profile": "wifi-good"}},
        "storage": {"kind": storage, "hosts": 3},
        "sensor": [{"kind": "photograph", "period_s": 5, "payload_bytes": 3_000_000}],
    }
    run = topologies.run(spec, architecture, fabric="simulation", out=tmp_path / "run", report=False)
    assert (run.summary.row["scheduled_ratio"], run.verdict.state) == (1, "safe")
    assert sum(record["event"] == "stored" for record in run.trace()) == 1
