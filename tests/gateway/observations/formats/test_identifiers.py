"""Strings that identify something do not become numbers."""

import pytest

from tests.gateway.observations.formats.decoding import values


@pytest.mark.parametrize(
    ("name", "text", "stored"),
    [
        ("animal_id", "06200004E4", "06200004E4"),
        ("animal_id", "4100001234", "4100001234"),
        ("seen", "41000012E3", "41000012E3"),
        ("mass", "21.5", 21.5),
        ("mass", "2E3", 2000),
        ("pulses", "41000012", 41000012),
    ],
)
def test_only_measurements_become_numbers(name, text, stored):
    assert values("birdhouse/box/visit", {name: text}) == {"box visit": {name: stored}}
    assert values("home/box/x", {name: text})[f"box {name}"] in (stored, {"value": stored})
