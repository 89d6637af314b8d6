"""The examples of docs/compare/programs.md, against arithmetic and the programs' own logs.

A late machine only adds to a delay, so the times have lower bounds.
"""

import pytest

import birdhouse
from tests.docs.manual import blocks

pytestmark = [pytest.mark.emulation, pytest.mark.slow, pytest.mark.patient, pytest.mark.timeout(600)]


@pytest.fixture
def folder(tmp_path):
    for block in blocks("docs/compare/programs.md"):
        if block.file:
            block.save(tmp_path)
    return tmp_path


@pytest.mark.needs("iperf3")
def test_a_full_queue_adds_its_size_divided_by_the_rate(folder):
    settings = {"duration_s": 8, "link.router-server.queue_bytes": [15_000, 60_000]}
    comparison = birdhouse.compare(
        folder / "bufferbloat.toml", settings=settings, out=folder / "out", repeat_late=False, report=False
    )
    for run, queue_bytes in zip(comparison.runs, (15_000, 60_000), strict=True):
        row = run.summary.row
        assert row["queue_dropped"] > 0
        # The queue drops a packet when less than one more fits, and a ping can miss the peak by a few.
        assert row["rtt_ms_p99"] > 20 + 8 * (queue_bytes - 4 * 1500) / 2000
        assert row["goodput_kbps_count"] > 0


@pytest.mark.needs("etcd")
def test_each_crash_hits_the_leader_of_that_moment(folder):
    settings = {"duration_s": 25, "fault.0.times": 2}
    run = birdhouse.run(folder / "etcd.toml", settings=settings, out=folder / "out", report=False)
    elections = sorted(
        (float(line.split()[0]), int(line.split()[-1]), device)
        for device in "abc"
        for line in (run.folder / f"logs/{device}-etcd.log").read_text().splitlines()
        if "became leader at term" in line
    )
    gaps = run.summary.own_figures["writes"].faults
    assert len(gaps) == 2
    for gap in gaps:
        triggered_s = gap.outage.start_s - 5
        *_, leader = max(election for election in elections if election[0] <= triggered_s + 0.001)
        assert gap.outage.subject == leader
    assert gaps[0].gap_max_s > 0.8  # The election timeout is at least 1 s, from the last heartbeat.
