"""A run that was only a little late still answers, in every view."""

import msgspec
import pytest

import birdhouse
from tests.topologies.made_up_runs import arrived, made, manifest, stored, write_run
from tests.topologies.reporting.terminal import row
from topologies.manifest import EmulationValidity
from topologies.ranking.contenders import Facts, RunRow
from topologies.reporting.answer.decision import winner
from topologies.reporting.answer.sentences import answer
from topologies.reporting.late_runs import remedies
from topologies.reporting.shown_runs import shown_runs
from topologies.reporting.terminal.screen import screen
from topologies.running.runner import write_page
from topologies.samples import SampleSource
from topologies.studies.campaigns.trial import Outcome
from underlay.diagnostics import grouped


def late(late_max_ms):
    health = {"late_max_ms": late_max_ms} if late_max_ms else {}
    return EmulationValidity("invalid", "the ether was late", health=health, late=True)


def run(folder, name, latency_s, late_max_ms):
    """A run with one reading and a deadline of 5 s."""
    records = [made(20.0, "cam1:0"), arrived(20 + latency_s, "cam1:0"), stored(20 + latency_s, "cam1:0")]
    fields = {"architecture": name, "deadline_s": 5.0, "verdict": late(late_max_ms)}
    return write_run(folder / name, records, manifest(**fields))


def words(folders):
    return "\n".join(line.plain for line in screen(shown_runs(folders), folders[0]))


def test_the_headline_names_the_leader_and_then_the_lateness(tmp_path):
    folders = [run(tmp_path, "star", 9.0, 120), run(tmp_path, "caching", 1.0, 480)]
    headline, caveat, *_ = answer([shown.row for shown in shown_runs(folders)])
    assert headline.startswith("Caching wins")
    assert caveat == (
        "This machine was up to 480 ms late, which is small beside the deadline of 5 s. "
        "That can distort short latencies."
    )
    text = words(folders)
    assert row(text, "on-time rate") == ["0 %", "100 %"]
    assert "caching *" in text
    assert "INVALID" not in text
    assert "Do not trust" not in text
    assert text.index("to simulate instead") < text.index("for a valid run")


@pytest.mark.parametrize(
    ("late_max_ms", "counts"),
    [(500, True), (501, False), (None, False)],
    ids=["a tenth of the deadline", "more", "another flaw, or an earlier release"],
)
def test_all_readers_agree_on_whether_a_run_counts(tmp_path, late_max_ms, counts):
    folder = run(tmp_path, "star", 1.0, late_max_ms)
    (shown,) = shown_runs([folder])
    values = shown.summary.row
    assert values["validity"] == "invalid"
    assert values["tolerated_lateness_s"] == (0.5 if counts else None)
    assert (values["verdict"] != "not judged") == counts
    assert Outcome(number=0, seed=1, state="safe", sentence="", figures={}, row=values).invalid != counts
    assert ("figures are unreliable" in answer([shown.row])[0]) != counts
    assert ("the run counts" in birdhouse.diff(folder, folder).warnings[0]) == counts
    assert "invalid-run" in [diagnostic.code for diagnostic in shown.summary.diagnostics]


def test_an_unreliable_run_is_excluded_beside_a_late_one(tmp_path):
    folders = [run(tmp_path, "star", 1.0, 4000), run(tmp_path, "caching", 1.0, 100)]
    text = " ".join(words(folders).split())
    assert text.startswith("Excluded as INVALID: 1 of 2 runs (star)")
    assert "In the runs that count, this machine was up to 100 ms late" in text
    assert "its worst delay, 4,000 ms, is over a tenth of the deadline" in text
    assert "* late, but counted: caching" in text
    assert "Do not trust" in text
    warnings = grouped(warning for run in shown_runs(folders) for warning in run.summary.diagnostics)
    assert [(warning.message[:14], warning.subjects[0][:4]) for warning in warnings] == [
        ("the run is INV", "star"),
        ("the run counts", "cach"),
    ]


def test_without_sensors_there_is_no_deadline_to_compare_with():
    with_sensors = manifest(verdict=late(1))
    assert not with_sensors.is_unreliable
    assert msgspec.structs.replace(with_sensors, has_sensors=False).is_unreliable


@pytest.mark.parametrize(("late_s", "leaders"), [(0.4, ["a", "b"]), (None, ["a"])])
def test_a_latency_within_the_lateness_breaks_no_tie(late_s, leaders):
    common = {"scheduled": 100, "scheduled_ratio": 1.0, "deadline_s": 5.0, "tolerated_lateness_s": late_s}
    rows = [
        RunRow(name, {}, seed, 1.0, common | {"latency_p50_s": latency_s})
        for name, latency_s in (("a", 0.01), ("b", 0.3))
        for seed in range(3)
    ]
    assert [leader.name for leader in winner(rows).leaders] == leaders


@pytest.mark.parametrize(("late_s", "opening"), [(0.4, "Caching wins"), (None, "Storage was available only")])
def test_a_failover_that_the_machine_may_have_prolonged_does_not_lead(late_s, opening):
    common = {"scheduled": 100, "deadline_s": 5.0, "tolerated_lateness_s": late_s, "tier_kind": "paxos"}
    down = {"scheduled_ratio": 0.6, "storage_availability": 0.5, "tier_unavailable_s": 8.5}
    facts = Facts(store_was_hit=True, network_was_hit=True)
    rows = [
        RunRow("caching", {}, 1, 1.0, common | {"scheduled_ratio": 1.0}, facts=facts),
        RunRow("gossip", {}, 1, 1.0, common | down, facts=facts),
    ]
    text = " ".join(answer(rows))
    assert text.startswith(opening)
    assert "8.5 s" in text
    assert ("the store's downtime if the nodes were short of CPU" in text) == bool(late_s)


@pytest.mark.integration
def test_the_report_names_the_leader_too(tmp_path):
    folders = [run(tmp_path, "star", 9.0, 120), run(tmp_path, "caching", 1.0, 480)]
    write_page(folders, tmp_path / "report.html", ())
    page = (tmp_path / "report.html").read_text().replace("\xa0", " ")
    assert ">Caching wins" in page
    assert "up to 480 ms late" in page
    assert '<span class="pill doubt">late</span>' in page


@pytest.mark.parametrize("figure", ["client_throughput_per_s", "flow_goodput_kbps"])
@pytest.mark.parametrize("late_s", [0.04, None])
def test_the_throughput_of_a_late_run_is_marked(figure, late_s):
    values = {"scheduled": 100, "scheduled_ratio": 1.0, "deadline_s": 5.0, "tolerated_lateness_s": late_s}
    text = " ".join(answer([RunRow("star", {}, 1, 1.0, values | {figure: 467.0})]))
    assert ("The throughput is unreliable" in text) == bool(late_s)


@pytest.mark.parametrize(
    "fields",
    [
        {"sink": ""},
        {"sample_sources": (SampleSource("rtt_ms", "cam1", "ping", "(.*)", "logs/cam1-ping.log"),)},
    ],
    ids=["plain", "figures"],
)
def test_a_late_run_of_programs_is_neither_simulated_nor_dilated(fields):
    late_run = manifest(verdict=late(None), command="birdhouse run a.toml", dilation_needed=4.0, **fields)
    assert [remedy.command for remedy in remedies([late_run])] == ["birdhouse run a.toml"]


def test_a_comparison_with_own_programs_is_not_simulated_even_if_only_another_run_was_late():
    command = "birdhouse compare a.toml"
    runs = [manifest(command=command, is_own_program=True), manifest(command=command, verdict=late(None))]
    assert [remedy.command for remedy in remedies(runs)] == [f"{command} --fabric mininet --dilation 1"]
