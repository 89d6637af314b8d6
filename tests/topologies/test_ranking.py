"""`compare` and `question` rank made-up runs by one rule."""

from random import Random

import pytest

from tests.topologies.reporting.headlines import answer
from tests.topologies.reporting.rows import repeated, run
from topologies.ranking.contenders import BYTES, SCHEDULED, contenders_of
from topologies.ranking.elimination import ranking
from topologies.reporting.answer.decision import winner


def runs(name, rates, **figures):
    return [run(name, rate, seed=seed, **figures) for seed, rate in enumerate(rates)]


def cheap_and_dear(cheap_rates, dear_rates):
    return runs("cheap", cheap_rates, bytes_per_delivered=300.0) + runs("dear", dear_rates)


def compared(rows):
    won = winner(rows)
    return sorted(rank.name for rank in won.leaders), won.significant


def asked(rows):
    result = ranking(contenders_of(rows), [SCHEDULED, BYTES])
    return sorted(result.leaders), result.is_settled


@pytest.mark.parametrize(
    ("cheap_rates", "dear_rates", "leaders"),
    [
        pytest.param((1, 1, 1), (1, 1, 1), ["cheap"], id="cost breaks a tie"),
        pytest.param(
            (0.99, 1, 0.98, 1, 0.99), (1, 0.99, 0.99, 1, 1), ["cheap"], id="a little noise is still a tie"
        ),
        pytest.param((0.8, 0.7, 0.6), (0.9, 0.81, 0.69), ["dear"], id="a lead in every seed wins"),
        pytest.param((1, 1, 0.7), (1, 1, 1), ["cheap", "dear"], id="one bad seed is undecided"),
        pytest.param((0.9, 0.95, 0.85), (0.95, 0.86, 0.9), ["cheap", "dear"], id="so are noisy equal means"),
        pytest.param((1, 1), (1, 1, 1), ["cheap"], id="a seed that did not run is no gap"),
        pytest.param((1, 1, None), (1, 1, 1), ["cheap", "dear"], id="a run without the rate is one"),
    ],
)
def test_cost_wins_only_if_delivery_is_known(cheap_rates, dear_rates, leaders):
    rows = cheap_and_dear(cheap_rates, dear_rates)
    assert compared(rows)[0] == asked(rows)[0] == leaders


def test_both_agree_on_close_rates():
    rng = Random(0)
    seen = set()
    for _ in range(300):
        spread = rng.choice([0.005, 0.1])
        rates = [[best - rng.uniform(0, spread) for _ in range(3)] for best in (rng.choice([0.97, 1]), 1)]
        rows = cheap_and_dear(*rates)
        leaders, is_settled = asked(rows)
        assert compared(rows) == (leaders, is_settled), rates
        seen.add(tuple(leaders))
    assert seen == {("cheap",), ("dear",), ("cheap", "dear")}


def test_lost_data_is_reported_while_the_rate_is_undecided():
    rows = runs("keeps", (0.9, 0.7, 0.8), lost_on_the_way=0) + runs(
        "loses", (0.8, 0.85, 0.85), lost_on_the_way=150
    )
    assert answer(rows)[0] == (
        "No clear winner between loses and keeps: 83 % on time in loses, 80 % in keeps, "
        "but keeps had data loss 0 % against 15 % for loses."
    )


def test_a_figure_in_which_all_fail_does_not_stop_a_comparison():
    kinds = {"scheduled_ratio_of_motion": 1.0, "scheduled_ratio_of_photograph": 0.0}
    rows = repeated(run("cheap", 0.9, bytes_per_delivered=300.0, **kinds), run("dear", 0.9, **kinds))
    assert compared(rows) == (["cheap"], True)
