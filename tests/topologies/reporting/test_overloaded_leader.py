"""Wherever a winner is chosen, an overload breaks a tie and overrules no measured share."""

import pytest

from tests.topologies.reporting.headlines import answer
from tests.topologies.reporting.rows import repeated, run
from topologies.reporting.answer.contenders import BYTES, SCHEDULED, contenders_of
from topologies.reporting.answer.decision import decide, winner
from topologies.reporting.answer.sweep import points_of
from topologies.studies.questions.findings import ranking
from topologies.studies.robustness.judging import outcome
from topologies.studies.tuning.judging import improvement

OVERLOAD = {"overload": "a link was saturated"}


@pytest.mark.parametrize(("steady_rate", "best"), [(0.64, "full"), (0.92, "full"), (0.945, "steady")])
def test_every_study_chooses_the_same_winner(steady_rate, best):
    full = repeated(run("full", 0.95, bytes_per_delivered=10.0, **OVERLOAD))
    steady = repeated(run("steady", steady_rate))
    rows = full + steady
    sweep = [row._replace(settings={"sensor.0.period_s": period_s}) for row in rows for period_s in (1, 2)]
    assert [rank.name for rank in winner(rows).leaders] == [best]
    assert [point.outcome.leaders for point in points_of(decide(sweep))] == [(best,), (best,)]
    assert outcome(rows).winners == (best,)
    assert ranking(contenders_of(rows), [SCHEDULED, BYTES]).leaders == [best]
    assert bool(improvement(full, steady)) == (best == "steady")
    assert bool(improvement(steady, full)) == (best == "full")
    for runs in (rows, sweep):
        assert ("raise duration_s" in " ".join(answer(runs))) == (best == "full")


def test_an_overloaded_leader_wins_so_far():
    headline, *_ = answer([run("caching", 0.9, **OVERLOAD), run("gossip", 0.64)])
    assert headline == "Caching is overloaded: a link was saturated. So far, caching wins: 90 % on time."


def test_a_large_but_uncertain_lead_is_no_tie():
    rows = [run("full", 1.0, scheduled=10, **OVERLOAD), run("steady", 0.8, scheduled=10)]
    assert [rank.name for rank in winner(rows).leaders] == ["full", "steady"]


def test_lost_data_counts_before_an_overload():
    rows = [run("full", 0.8, lost_on_the_way=0, **OVERLOAD), run("steady", 0.8, lost_on_the_way=200)]
    assert [rank.name for rank in winner(rows).leaders] == ["full"]


def test_an_overload_does_not_excuse_late_storage():
    late = {"storage_reason": "a slow disk", "tier_latency_p50_s": 60.0}
    assert winner([run("full", 1.0, **late, **OVERLOAD)]) is None
