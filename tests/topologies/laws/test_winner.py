"""The winner is not clearly beaten in the headline's own figure."""

from itertools import permutations

import pytest

from tests.topologies.laws.features import FEATURES
from tests.topologies.laws.generator import Case, can_add, random_case
from topologies.reporting.answer.decision import Harm, decide
from topologies.reporting.shown_runs import shown_runs

pytestmark = pytest.mark.experiment

CLEAR_LEAD = 0.05


def rivals(case):
    """The case, and the same case under each other architecture that its features allow."""
    yield case
    others = [name for name in case.names if FEATURES[name].axis != "architecture"]
    for architecture in ("star", "caching", "gossip", "unconfirmed"):
        if not case.has(architecture) and can_add(others, architecture):
            yield Case((*others, architecture), case.seed, case.keys)


def assert_winner_is_not_beaten(rows):
    """Only a measured harm, or a measured share that the headline names, may outweigh a higher rate."""
    headline = decide(rows)
    won = headline.winner
    if won is None:
        return
    for rival in headline.field:
        if headline.measured_harms[rival.name] - {Harm.OVERLOADED}:
            continue
        figure = won.lost_on.get(rival.name, headline.rate)
        if not figure.share:
            figure = headline.rate
        sign = 1 if figure.more_is_better else -1
        best = max(sign * leader.contender.mean(figure) for leader in won.leaders)
        assert sign * rival.mean(figure) <= best + CLEAR_LEAD, rival.name


def assert_law(case, runs):
    """Few generated cases are near saturation, so each run is also tried with the verdict "overloaded"."""
    print(case)
    rows = [shown.row for shown in shown_runs([runs.of(rival.spec()).folder for rival in rivals(case)])]
    assert_winner_is_not_beaten(rows)
    for suspect, other in permutations(rows, 2):
        overloaded = suspect._replace(row={**suspect.row, "overload": "a link was saturated"})
        assert_winner_is_not_beaten([overloaded, other])


@pytest.mark.sweep(4)
def test_the_winner_is_not_clearly_beaten(seed, runs):
    assert_law(random_case(seed), runs)


def test_the_winner_is_not_clearly_beaten_after_an_outage(runs):
    crash = {"kind": "crash", "device": "hub", "at_s": 20, "for_s": 6}
    assert_law(Case(("seconds", "star", "spokes", "wifi"), keys={"fault": [crash]}), runs)
