"""The commands that study a spec, a run, a log or the machine, each on a small input with a known answer."""

import json
import shutil
import sys
from pathlib import Path

import pytest

import birdhouse as api
from birdhouse.cli.features import Feature
from tests.compat.interface import INPUTS, birdhouse

pytestmark = pytest.mark.smoke

SPEC = """
name = "shed"
duration_s = 12
warmup_s = 2
deadline_s = 1
architectures = ["star"]
network = { shape = "star", birdhouses = 1 }
links.radio = { profile = "wifi-good", loss_ratio = 0 }
sensor = [{ kind = "temperature", period_s = 1 }]
"""
CRASH = 'fault = [{ at_s = 3, kind = "crash", device = "hub", for_s = 4 }]\n'


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def answer(command, codes=(0,)):
    return json.loads(birdhouse(*command.split(), "--json", codes=codes))


def test_a_run_is_replayed_and_its_faults_become_a_spec():
    Path("shed.toml").write_text(SPEC + CRASH)
    birdhouse("run", "shed.toml", "--fabric", "simulation", "--no-report", "--out", "run")
    story = birdhouse("replay", "run", "--observation", "cam1:2", "--format", "text")
    assert story.index("crash hub") < story.index("(never arrived)") < story.index("cam1:2 stored")
    birdhouse("timeline", "run", "--out", "again.toml")
    (fault,) = api.load_spec("again.toml").fault
    assert (fault.device, fault.at_s, fault.for_s) == ("hub", 3, 4)


def test_a_campaign_counts_the_runs_that_miss_the_expectation():
    expectation = 'expect = { delivery_ratio = ">= 0.9" }\n'
    for name, faults, exit_code, failed in (("healthy", "", 0, 0), ("crashed", CRASH, 3, 2)):
        Path("shed.toml").write_text(SPEC + expectation + faults)
        result = answer(f"campaign shed.toml --seeds 2 --workers 1 --no-report --out {name}", (exit_code,))
        assert (result["counts"]["runs"], result["counts"]["failed"]) == (2, failed)


def test_a_birdhouse_without_a_panel_is_down_for_most_of_a_year():
    Path("shed.toml").write_text(SPEC + "lifetime = { years = 1, histories = 5, states = 10, settle_s = 5 }")
    (outlook,) = answer("lifetime shed.toml --workers 1 --no-report --out study")["outlooks"]
    assert outlook["healthy_ratio"] == 1
    # Its battery lasts for less than a day, and a repair takes two weeks on average.
    assert 0 < outlook["delivery_ratio"]["mean"] < 0.2


def test_a_question_compares_its_choices():
    question = """
[question]
asks = "What does a longer outage of the hub cost?"
kind = "effect"
figures = { delivery_ratio = "on-time rate" }
seeds = 1
choice = { short = { fault.0.for_s = 0.1 }, long = { fault.0.for_s = 6 } }
"""
    Path("shed.toml").write_text(SPEC + CRASH + question)
    means = answer("question shed.toml --workers 1 --out answer")["means"]["as written"]
    assert means["long"]["delivery_ratio"] < 0.5 < means["short"]["delivery_ratio"]


def test_calibrate_finds_the_loss_of_a_log():
    Path("log").write_text("\n".join(str(number) for number in range(401) if number % 4 != 1))
    link = answer("calibrate log --period 1")["links"]["link"]
    assert link["loss_ratio"] == pytest.approx(0.25, abs=0.01)


def test_a_route_and_a_job_are_explained():
    shutil.copytree(INPUTS, ".", dirs_exist_ok=True)
    (route,) = answer("routes explain garden.toml @observation.json")
    assert (route["route"], route["to"], route["takes"]) == ("unmatched", "store", True)
    plan = answer("job explain hourly --input readings.csv")
    assert plan["key"] == ["device", "kind", "window"]
    assert sum(split["size"] for split in plan["splits"]) == Path("readings.csv").stat().st_size


def test_kv_test_convicts_a_store_that_invents_a_value():
    options = ("--stage", "calm", "--duration", 0.1, "--out", "verdict", "--json")
    printed = birdhouse("kv", "test", *options, "--", sys.executable, INPUTS / "wrong_store.py", codes=(3,))
    assert json.loads(printed)["stages"][0]["reason"] == "value-never-written"


@pytest.mark.linux
def test_doctor_fails_only_for_a_check_that_mininet_needs(monkeypatch):
    from underlay.emulation.run import doctor  # needs Linux

    # The real checks take seconds, and their results depend on the machine.
    features = [Feature("workbooks", works=False, problem="a package is missing")]
    monkeypatch.setattr("birdhouse.cli.features.try_features", lambda: features)
    for need, exit_code in (("extra", 0), ("star", 1)):
        findings = [doctor.Finding("example", good=False, detail="absent", need=need, remedy="install it")]
        monkeypatch.setattr(doctor, "examine_thoroughly", lambda check, findings=findings: findings)
        report = birdhouse("doctor", codes=(exit_code,))
        assert "install it" in report
        assert "workbooks: a package is missing" in report
