"""The studies of the releases can be read, reported and continued: campaigns, a lifetime and a run."""

import json

import pytest

import birdhouse as api
from tests.compat.corrected import changed
from tests.compat.interface import birdhouse, broken, keys
from tests.compat.record import RUNS_BEFORE_INTERRUPT, campaign_as_read, plain
from topologies.metrics import read_summary, summarize
from topologies.spec.reader import open_spec
from topologies.spec.stored import MODEL
from underlay.diagnostics import collecting

pytestmark = pytest.mark.integration

MODELS = {
    "ba9c77e": 2,
    "f252d00": 2,
    "9b1b428f": 3,
    "ff4af002": 4,
    "655defdc": 5,
    "bbeac72e": 6,
    "dbc936d1": 6,
    "3a1bec65": 6,
    "31dee8a8": 9,
    "e00c6254": 10,
    "2460824e": 11,
}


def test_a_finished_campaign_reads_as_it_did(stored, release):
    folder = stored(f"{release}/campaign")
    assert changed(json.loads((folder / "read.json").read_text()), campaign_as_read(folder)) == []


@pytest.mark.parametrize("spec", ["worst-1.toml", "shrunk-1.toml"])
def test_a_campaigns_failure_runs_again(stored, release, spec, tmp_path):
    run = api.run(
        stored(f"{release}/campaign") / spec, fabric="simulation", out=tmp_path / "again", report=False
    )
    assert run.table()[0]["observations"] > 0


def test_an_interrupted_campaign_makes_only_the_missing_runs(stored, release):
    folder, finished = stored(f"{release}/interrupted"), stored(f"{release}/campaign")
    before = (folder / "runs.jsonl").read_bytes()
    assert len(api.Campaign(folder).table()) == RUNS_BEFORE_INTERRUPT
    birdhouse("campaign", folder, "--workers", 1, "--shrink", 0, "--no-report", codes=(0, 3))
    after = (folder / "runs.jsonl").read_bytes()
    assert after.startswith(before)
    assert after.count(b"\n") == len(cases(finished))
    assert cases(folder) == cases(finished)
    campaign = api.Campaign(folder)
    is_current = campaign.grid.first_model == MODEL
    assert ("old-campaign-runs" in [diagnostic.code for diagnostic in campaign.diagnostics]) != is_current
    if is_current:  # The missing runs meet the same losses as in that release.
        resumed, whole = (
            [row["bytes_on_air"] for row in api.Campaign(each).table()] for each in (folder, finished)
        )
        assert resumed == whole


def test_a_stored_spec_says_if_another_model_made_its_run(stored, release):
    found = json.loads(birdhouse("check", stored(f"{release}/walk") / "spec.toml", "--json"))["diagnostics"]
    assert ("other-model" in [one["code"] for one in found]) == (MODELS[release] != MODEL)


def test_a_copy_of_a_spec_that_0_10_0_stored_is_the_same_spec(stored, tmp_path):
    file = stored("e00c6254/walk") / "spec.toml"
    (tmp_path / "copy.toml").write_bytes(file.read_bytes())
    assert api.load_spec(tmp_path / "copy.toml") == api.load_spec(file)


def test_a_campaign_and_its_specs_know_their_model(stored, release):
    folder = stored(f"{release}/campaign")
    assert api.Campaign(folder).grid.first_model == MODELS[release]
    assert [open_spec(folder / name)[1].model for name in ("worst-1.toml", "shrunk-1.toml")] == [
        MODELS[release]
    ] * 2


def test_the_worst_runs_keep_their_model_when_a_campaign_is_resumed(stored, release):
    folder = stored(f"{release}/campaign")
    birdhouse("campaign", folder, "--workers", 1, "--shrink", 0, "--no-report", codes=(0, 3))
    assert open_spec(folder / "worst-1.toml")[1].model == MODELS[release]


def test_why_tests_the_faults_of_a_run(stored, release):
    why = api.load(stored(f"{release}/walk")).why(test=True)
    assert why.repeats[0].without == "nothing"


def test_a_lifetime_study_reads_as_it_did(stored, release):
    folder = stored(f"{release}/lifetime")
    then = json.loads((folder / "lifetime.json").read_text()) | {"folder": str(folder)}
    assert changed(then, plain(api.LifetimeStudy.read(folder))) == []
    assert api.load_spec(folder / "spec.toml").lifetime.histories == then["settings"]["histories"]


@pytest.mark.parametrize("read", [read_summary, summarize])
def test_a_run_gives_its_stored_summary(stored, release, read):
    folder = stored(f"{release}/walk")
    then = json.loads((folder / "summary.json").read_text())
    revisions = {
        "ba9c77e": 2,
        "f252d00": 6,
        "9b1b428f": 10,
        "ff4af002": 13,
        "655defdc": 14,
        "bbeac72e": 15,
        "dbc936d1": 16,
        "3a1bec65": 16,
        "31dee8a8": 19,
        "e00c6254": 20,
        "2460824e": 23,
    }
    assert then.pop("revision") == revisions[release]
    assert changed(then, plain(read(folder))) == []


def test_a_run_gives_its_signal_levels(stored, release):
    with collecting() as collector:
        last = api.load(stored(f"{release}/walk")).signal()[-1]
    assert [one.code for one in collector.diagnostics] == (
        [] if MODELS[release] == MODEL else ["other-model"]
    )
    assert (last["device"], last["x_m"], round(last["signal_dbm"], 1)) == ("cam1", 75, -54.7)


def test_a_run_has_a_verdict_and_a_timeline(stored, release, tmp_path):
    folder = stored(f"{release}/walk")
    verdict = api.load(folder).verdict
    assert verdict.promises_kept
    assert verdict.state != "broken"
    birdhouse("timeline", folder, "--out", tmp_path / "again.toml")
    faults = api.load_spec(tmp_path / "again.toml").fault
    assert [fault.device for fault in faults] == ["cam2", "store1", "store2"]


@pytest.mark.parametrize(
    ("name", "word"), [("campaign", "flaky"), ("lifetime", "orchard"), ("walk", "andover")]
)
def test_a_report_is_written(stored, release, name, word, tmp_path):
    birdhouse("report", stored(f"{release}/{name}"), "--out", tmp_path / "page.html")
    assert word in (tmp_path / "page.html").read_text(encoding="utf-8")


@pytest.mark.parametrize(
    "release",
    [
        "9b1b428f",
        "ff4af002",
        "655defdc",
        "bbeac72e",
        "dbc936d1",
        "3a1bec65",
        "31dee8a8",
        "e00c6254",
        "2460824e",
    ],
)
def test_a_run_with_sleeping_devices_reads_as_it_did(stored, release):
    folder = stored(f"{release}/sleepers")
    summary = json.loads((folder / "summary.json").read_text())
    del summary["revision"]
    assert changed(summary, plain(summarize(folder))) == []
    then, now = json.loads((folder / "why.json").read_text()), json.loads(birdhouse("why", folder, "--json"))
    assert broken(keys("", then), keys("", now)) == []
    birdhouse("report", folder)


@pytest.mark.parametrize("release", ["bbeac72e", "dbc936d1", "3a1bec65", "31dee8a8", "e00c6254", "2460824e"])
def test_a_tuned_comparison_keeps_its_settings_and_runs(stored, release):
    folder = stored(f"{release}/tuning")
    comparison = api.load(folder)
    assert changed(json.loads((folder / "tuning.json").read_bytes()), plain(comparison.tuning)) == []
    assert len(comparison.tuned.table()) == 6
    birdhouse("report", folder)
    assert "the broker on the sink" in (folder / "report.html").read_text(encoding="utf-8")


@pytest.mark.parametrize(
    ("study", "name", "events"),
    [
        ("feeder", "on the hub", {"worked", "finished"}),
        ("feeder", "cloud", {"worked", "finished"}),
        ("burrow", "polled", {"sent-to-sleeper", "sleeper-received"}),
        ("burrow", "star", {"ticket-received"}),
    ],
)
def test_a_run_with_the_events_of_0_10_0_reads_as_it_did(stored, study, name, events):
    comparison = stored(f"e00c6254/{study}")
    folder = comparison / name
    assert events <= {record["event"] for record in api.load(folder).trace()}
    summary = json.loads((folder / "summary.json").read_text())
    del summary["revision"]
    assert changed(summary, plain(summarize(folder))) == []
    then, now = json.loads((folder / "why.json").read_text()), json.loads(birdhouse("why", folder, "--json"))
    assert changed(then["fates"], now["fates"]) == []
    assert broken(keys("", then), keys("", now)) == []
    birdhouse("report", comparison)
    assert name in (comparison / "report.html").read_text(encoding="utf-8")


def cases(folder):
    return [(row["architecture"], row["seed"]) for row in api.Campaign(folder).table()]
