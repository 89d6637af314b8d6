"""A command reads each trace once, and gets the same report as from the stored folders."""

import re
import sys
from collections import Counter
from pathlib import Path

import pytest

import topologies
from topologies import reporting
from topologies.reporting.playback.excerpts import excerpt_of

pytestmark = pytest.mark.experiment

SPEC = {
    "duration_s": 20,
    "deadline_s": 3,
    "architectures": ["star", "unconfirmed"],
    "network": {"shape": "star", "birdhouses": 2, "relays": 0},
    "sensor": [{"kind": "temperature", "period_s": 1}],
    "storage": {"kind": "paxos", "hosts": 3},
    "fault": [{"kind": "link-down", "between": ["hub", "sink"], "at_s": 6, "for_s": 5}],
}


@pytest.fixture
def passes(monkeypatch):
    """Counts how often each trace is opened and read from its start."""
    counts = Counter()
    path_open = Path.open

    def counting(path, mode="r", *args, **options):
        # `has_end_record` opens the file too, but reads only its tail.
        if path.name == "trace.jsonl" and "r" in mode and sys._getframe(1).f_code.co_name != "has_end_record":
            counts[path.parent] += 1
        return path_open(path, mode, *args, **options)

    monkeypatch.setattr(Path, "open", counting)
    return counts


def drawn(page):
    """The playback's data and the store's time line."""
    text = page.read_text()
    (data,) = re.findall(r"eJ[A-Za-z0-9+/]{400,}", text)
    assert "store over time" in text
    return data, re.findall(r"(?s)<svg.*?</svg>", text)


def test_a_run_and_each_question_about_it_take_one_pass(tmp_path, passes):
    run = topologies.run(SPEC, "star", fabric="simulation", out=tmp_path / "run")
    assert passes.total() == 1
    page = tmp_path / "again.html"
    for command in (run.why, run.readings, lambda: reporting.write([run.folder], page)):
        passes.clear()
        command()
        assert passes.total() == 1
    assert drawn(page) == drawn(run.folder / "report.html")


def test_a_comparison_reads_each_trace_once(tmp_path, passes):
    result = topologies.compare(SPEC, fabric="simulation", seeds=2, workers=1, out=tmp_path / "runs")
    assert list(passes.values()) == [1] * 4
    reporting.write([run.folder for run in result.runs], tmp_path / "again.html", result.names())
    assert drawn(tmp_path / "again.html") == drawn(result.folder / "report.html")


@pytest.mark.integration
def test_workers_hand_over_what_the_report_needs(tmp_path, passes):
    result = topologies.compare(SPEC, fabric="simulation", workers=2, out=tmp_path / "runs")
    assert not passes
    assert drawn(result.folder / "report.html")


def test_runs_with_different_outages_are_sampled_again_at_common_frames(tmp_path):
    crash = {"kind": "crash", "device": "hub", "for_s": 1}
    excerpts, folders = {}, []
    for name, at_s in (("star", 5), ("unconfirmed", 12)):
        spec = SPEC | {"fault": [crash | {"at_s": at_s}]}
        folders.append(
            topologies.run(spec, name, fabric="simulation", report=False, out=tmp_path / name).folder
        )
        excerpt_of(folders[-1], excerpts)
    reporting.write(folders, tmp_path / "shared.html", excerpts=excerpts)
    reporting.write(folders, tmp_path / "fresh.html")
    assert drawn(tmp_path / "shared.html") == drawn(tmp_path / "fresh.html")
