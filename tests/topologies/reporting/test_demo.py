"""The demo's conclusion does not depend on its seed."""

from fnmatch import fnmatchcase

import pytest

import birdhouse
from topologies.reporting.answer.sentences import answer
from topologies.reporting.shown_runs import shown_runs

HEADLINE = "Caching wins: * [Ss]tar * (hub outage*"


@pytest.mark.slow
@pytest.mark.sweep(0, cost=100)
def test_caching_wins_and_the_star_suffers_from_its_hub(seed, tmp_path):
    demo = birdhouse.compare(
        fabric="simulation", settings={"seed": seed}, out=tmp_path, workers=1, report=False
    )
    text = " ".join(answer([shown.row for shown in shown_runs([run.folder for run in demo.runs])]))
    assert fnmatchcase(text, HEADLINE), text
