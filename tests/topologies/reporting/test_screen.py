"""Laws of the terminal's one screen, on simulated runs and on made-up ones."""

import json
import re
from statistics import fmean

import pytest
from rich.cells import cell_len

import topologies
from tests.launcher import invoke
from tests.topologies.made_up_runs import arrived, made, manifest, stored, write_run
from tests.topologies.reporting.headlines import answer
from tests.topologies.reporting.terminal import row
from topologies.formats import percent
from topologies.manifest import EmulationValidity
from topologies.reporting.shown_runs import shown_runs
from topologies.reporting.terminal.screen import screen
from underlay.wording import size

pytestmark = pytest.mark.experiment

SPEC = """
duration_s = 14
warmup_s = 2
deadline_s = 3
route_convergence_s = 1
network = { shape = "grid", birdhouses = 4, relays = 1 }
sensor = [{ kind = "temperature", period_s = 1 }, { kind = "photograph", period_s = 6 }]
"""
CRASH = 'fault = [{ at_s = 4, kind = "crash", device = "hub", for_s = 4 }]\n'
FLAKY = 'random_fault = [{ devices = "hub", mtbf_s = 10, mttr_s = 6 }]\n'
JOB = 'storage = { kind = "paxos" }\njob = [{ job = "hourly" }]\n'
SIX = "-a star -a star-standby -a caching -a caching-relays -a gossip -a unconfirmed"


def birdhouse(line, spec, folder, monkeypatch, status=0):
    monkeypatch.chdir(folder)
    (folder / "spec.toml").write_text(spec)
    command, *options = line.split()
    options += ["--workers", "1"] * (command == "compare")
    result = invoke([command, "spec.toml", "--fabric", "simulation", "--out", "out", *options])
    assert result.exit_code == status, result.output
    return result.stdout


def fitting(text):
    """Assert that the text fits the screen, and return its words."""
    lines = text.splitlines()
    assert len(lines) < 40
    assert [line for line in lines if cell_len(line) > 80] == []
    return " ".join(text.split())


@pytest.mark.parametrize(
    ("line", "extra"),
    [
        ("run", CRASH + JOB),
        (f"compare {SIX} --seeds 2", FLAKY),
        ("compare -a star -a gossip --kill 3 --seeds 2", ""),
        ("compare -a star --set links.radio.loss_ratio=0,0.3 --set network.birdhouses=3,4,5", CRASH),
        ("compare -a star -a unconfirmed --set links.radio.delay_ms=1,2,3,4,5,6,7,8,9,10,11,12,13,14", CRASH),
    ],
    ids=["a job", "six architectures", "kill", "two keys", "28 contenders"],
)
def test_the_screen_fits_and_opens_with_the_answer(line, extra, tmp_path, monkeypatch):
    text = birdhouse(f"{line} --no-report", SPEC + extra, tmp_path, monkeypatch)
    fitting(text)
    loaded = topologies.load("out")
    runs = shown_runs([run.folder for run in getattr(loaded, "runs", [loaded])])
    opening, *_, paths = text.split("\n\n")
    assert " ".join(opening.split()) == " ".join(answer([run.row for run in runs]))
    assert "birdhouse why out" in paths
    assert paths.endswith("results: out\n")


def test_every_mean_is_the_mean_of_the_runs_files(tmp_path, monkeypatch):
    """In some seeds the hub is still down at the end, which once removed them from the means."""
    text = birdhouse("compare -a star --seeds 6", SPEC + FLAKY, tmp_path, monkeypatch)
    files = [json.loads(path.read_text()) for path in tmp_path.glob("out/*/summary.json")]
    assert {any(o["end_s"] is None for o in summary["outages"]) for summary in files} == {True, False}
    share = percent(fmean(summary["delivery"]["ratio"] for summary in files))
    assert row(text, "on-time rate") == [share]
    assert row(text, "bytes on air per delivery") == [
        size(fmean(summary["traffic"]["air_bytes_per_delivered"] for summary in files))
    ]
    page = (tmp_path / "out/report.html").read_text()
    assert re.search("of generated data</th><td>(.*?) <small>", page)[1] == share


def test_the_table_has_eight_rows_and_all_has_the_others(tmp_path, monkeypatch):
    text = birdhouse("run --no-report", SPEC + CRASH + JOB, tmp_path, monkeypatch)
    _, *rows = text.split("\n\n")[2].splitlines()
    assert len(rows) == 8
    assert rows[0].startswith("on-time rate")
    assert rows[-1].startswith("verdict")
    assert "scheduled" not in text
    text = birdhouse("run --details --no-report --out all", SPEC + CRASH + JOB, tmp_path, monkeypatch)
    assert row(text, "scheduled") == [str(topologies.load("out").table()[0]["scheduled"])]


def test_all_prints_the_other_tables_and_still_opens_with_the_answer(tmp_path, monkeypatch):
    text = birdhouse("run --details --no-report", SPEC + CRASH + JOB, tmp_path, monkeypatch)
    assert "While the hub was down" in text
    assert "job hourly, run on the stored data" in text
    assert text.startswith("Star delivered")


@pytest.mark.slow
def test_lost_data_and_unmet_expectations_survive_a_crowded_screen(tmp_path, monkeypatch):
    spec = SPEC + 'fault = [{ at_s = 8, kind = "lose-disk", device = "sink" }]\nexpect = { tier_lost = 0 }\n'
    line = f"compare {SIX} --set links.radio.delay_ms=1,2,3 --no-report"
    words = fitting(birdhouse(line, spec, tmp_path, monkeypatch, status=3))
    assert "LOST in storage" in words
    assert "NOT MET in 18 of 18 runs" in words


def test_a_battery_that_runs_empty_opens_the_answer(tmp_path, monkeypatch):
    weak = 'device = [{ devices = "cam4", battery_j = 5 }]\n'
    weak += 'cascade = [{ kind = "empty-battery", device = "cam4", charge_ratio = 1 }]\n'
    text = birdhouse("run --no-report", SPEC + weak, tmp_path, monkeypatch)
    assert text.startswith("A battery was empty after")


def made_up(folder, name, arrives, **changes):
    records = [made(20.0, "cam1:0"), *[arrived(21.0, "cam1:0"), stored(21.0, "cam1:0")] * arrives]
    return write_run(folder, records, manifest(architecture=name, **changes))


def text_of(folders):
    return "\n".join(line.plain for line in screen(shown_runs(folders), folders[0]))


def test_an_invalid_run_is_named_and_enters_no_mean(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    lagged = EmulationValidity("invalid", "the ether lagged " + "and lagged " * 60)
    here = tmp_path.relative_to(tmp_path)
    text = text_of(
        [made_up(here / "a", "star", True), made_up(here / "b", "star", False, seed=8, verdict=lagged)]
    )
    assert "INVALID: 1 of 2 runs (star)" in fitting(text)
    assert row(text, "on-time rate") == ["100 %"]


@pytest.mark.parametrize(
    ("command", "needed", "line"),
    [
        (
            "birdhouse compare 'a b.toml' --fabric=auto --out o --set fabric.dilation=2 --set seed=3",
            8,
            "(about 27 min): birdhouse compare 'a b.toml' --set seed=3 --fabric mininet --dilation 8",
        ),
        (
            "birdhouse compare",
            None,
            "on a less busy machine (about 216 s): birdhouse compare --fabric mininet --dilation 1",
        ),
        ("", 8, "(about 13 min), in the run's folder: birdhouse run spec.toml --fabric mininet --dilation 8"),
    ],
)
def test_late_runs_are_shown_with_the_commands_for_better_ones(tmp_path, command, needed, line):
    late = EmulationValidity("invalid", "the ether lagged", late=True)
    fields = {"verdict": late, "command": command, "dilation_needed": needed, "duration_s": 100}
    text = text_of([made_up(tmp_path / name, name, name == "star", **fields) for name in ("star", "gossip")])
    assert text.startswith("All runs are INVALID")
    assert row(text, "on-time rate") == ["100 %", "0 %"]
    assert f"for a valid run {line}" in text.splitlines()
    assert "Do not trust" in text
    assert " --fabric simulation\n" in text


def test_only_the_command_for_mininet_repeats_the_late_runs_sudo(tmp_path):
    late = EmulationValidity("invalid", "the ether lagged", late=True)
    fields = {"verdict": late, "command": "birdhouse compare", "launcher": ("sudo", "/my env/birdhouse")}
    text = text_of([made_up(tmp_path / "star", "star", True, **fields)])
    assert ": sudo '/my env/birdhouse' compare --fabric mininet" in text
    assert ": '/my env/birdhouse' compare --fabric simulation" in text


def test_users_names_stay_text_and_fit(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    here = tmp_path.relative_to(tmp_path)
    names = ["[/red]", "鳥" * 70, "x" * 200]
    text = text_of([made_up(here / str(n), name, n == 0) for n, name in enumerate(names)])
    assert "[/red] wins" in fitting(text)


def test_the_ledger_of_the_report_adds_up_and_agrees_with_the_screen(tmp_path, monkeypatch):
    dead = CRASH.replace("]", ', { at_s = 6, kind = "crash", device = "cam1" }]')
    text = birdhouse("run", SPEC + dead, tmp_path, monkeypatch)
    page = (tmp_path / "out/report.html").read_text().replace("\u00a0", " ")
    fates, reasons = re.findall("<tbody>(.*?)</tbody>", page[page.index('id="why"') :], re.DOTALL)[:2]
    table = [re.findall("<td[^>]*>(.*?)</td>", line)[2:] for line in fates.strip().splitlines()]
    total, *kinds = ([int(cell.replace("·", "0")) for cell in cells[:-1]] for cells in table)
    assert total == [sum(column) for column in zip(*kinds, strict=True)]
    assert total[0] == sum(total[1:])
    assert sum(map(int, re.findall(r'"short">(\d+)</td>', reasons))) == total[0] - total[1]
    assert row(text, "not generated") == [str(total[-1])]
    assert row(text, "on-time rate") == [table[0][-1]] != row(text, "on-time rate of generated data")
    assert ">inferred<" in reasons


def test_no_note_repeats_the_headline(tmp_path, monkeypatch):
    text = birdhouse("run --no-report", SPEC + CRASH, tmp_path, monkeypatch)
    assert row(text, "verdict") == ["degraded"]
    assert "is degraded" not in text


def test_a_sweep_has_one_note_on_batteries(tmp_path, monkeypatch):
    spec = 'duration_s = 7200\nnetwork = { shape = "grid", birdhouses = 2 }\n'
    spec += 'sensor = [{ kind = "temperature", period_s = 600 }]\n'
    spec += 'device = [{ devices = "cam*", profile = "esp32-cam" }]'
    text = birdhouse(
        "compare -a star --set links.radio.delay_ms=1,2 --no-report", spec, tmp_path, monkeypatch
    )
    assert text.count("first empty battery in") == 1


@pytest.mark.parametrize(("duration_s", "too_short"), [(26, True), (40, False)])
def test_traffic_is_not_ranked_if_the_cool_down_dominates(duration_s, too_short, tmp_path, monkeypatch):
    spec = f'duration_s = {duration_s}\ndeadline_s = 20\nnetwork = {{ shape = "star", birdhouses = 2 }}'
    text = " ".join(
        birdhouse("compare -a star -a unconfirmed --no-report", spec, tmp_path, monkeypatch).split()
    )
    assert ("too short to compare traffic" in text) == too_short
    assert ("less traffic" in text) != too_short


def test_the_report_opens_with_an_unmet_expectation(tmp_path, monkeypatch):
    birdhouse("run", SPEC + 'expect.latency_p50_s = "> 1 hour"', tmp_path, monkeypatch, status=3)
    header = (tmp_path / "out" / "report.html").read_text().partition("</header>")[0]
    assert "NOT MET in star: expected latency_p50_s" in header


def test_a_footnote_is_cut_with_its_row(tmp_path, monkeypatch):
    runs = shown_runs([write_run(tmp_path, [made(20.0, "cam1:0")])])
    assert any(line.plain.startswith("∞ Observations that") for line in screen(runs, tmp_path))
    monkeypatch.setattr("topologies.reporting.terminal.screen.HEIGHT", 5)
    assert not any("∞" in line.plain for line in screen(runs, tmp_path))
