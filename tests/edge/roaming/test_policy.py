"""The controller's choice of access point."""

import pytest

from edge.roaming.controller import Policy

CASES = {
    "the margin is not exceeded": ({"own": 10, "next": 13}, {}, "own"),
    "the margin is exceeded": ({"own": 10, "next": 13.1}, {}, "next"),
    "the best of several": ({"own": 10, "next": 15, "third": 20}, {}, "third"),
    "its own access point is silent": ({"next": 1}, {"next": 30}, "next"),
    "nobody hears it": ({}, {}, "own"),
    "load keeps it from a stronger cell": ({"own": 10, "next": 16}, {"next": 2}, "own"),
    "load sends it to a weaker cell": ({"own": 20, "next": 15}, {"own": 5}, "next"),
    "load never sends it to the edge": ({"own": 20, "next": 6}, {"own": 50}, "own"),
    "load never holds it at the edge": ({"own": 4, "next": 8}, {"next": 50}, "next"),
}


@pytest.mark.parametrize(("margins_db", "loads", "chosen"), CASES.values(), ids=CASES)
def test_choice(margins_db, loads, chosen):
    assert Policy(margin_db=3, hold_s=0, load_db=2, lookahead_s=0).choose("own", margins_db, loads) == chosen
