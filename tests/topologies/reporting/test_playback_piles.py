"""In the playback, a reading that has not arrived is in exactly one pile."""

from math import inf

import pytest

from tests.topologies.made_up_runs import arrived, made, manifest, write_run
from topologies.metrics.ledger.analysis import DeliveryAnalysis
from topologies.metrics.records.trace_data import TraceData
from topologies.reporting.playback.axis import Axis
from topologies.reporting.playback.backlog import Backlog


@pytest.mark.parametrize(
    ("arrived_s", "waiting_s", "late_s", "lost_s"),
    [
        pytest.param(24, range(20, 24), (), (), id="on time"),
        pytest.param(45, range(20, 30), range(30, 45), (), id="late"),
        pytest.param(inf, range(20, 30), (), range(30, 100), id="lost"),
    ],
)
def test_a_reading_waits_until_it_arrives_or_its_deadline_passes(
    arrived_s, waiting_s, late_s, lost_s, tmp_path
):
    records = [made(20, "cam1:0"), made(50, "cam1:1"), arrived(50, "cam1:1")]
    if arrived_s < inf:
        records.append(arrived(arrived_s, "cam1:0"))
    trace = TraceData.of(write_run(tmp_path, records, manifest(deadline_s=10.0)))
    axis = Axis(100, [])
    piles = Backlog(DeliveryAnalysis(trace), axis).piles()["cam1"]
    seconds = [[t_s for t_s in range(100) if pile[axis.frames(t_s + 0.5)]] for pile in piles]
    assert seconds == [list(waiting_s), list(late_s), list(lost_s)]
    assert max(map(sum, zip(*piles, strict=True))) == 1
