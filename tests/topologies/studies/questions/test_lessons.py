"""Each lesson of `question architecture` has its stated cause, and ends where the manual says."""

import pytest

import birdhouse
from tests.topologies.studies.questions.architecture_lessons import CAUSE_OFF, VERSIONS, assert_holds, measure
from topologies.studies.questions import asking
from topologies.studies.questions.lessons import LESSONS

pytestmark = pytest.mark.experiment


@pytest.mark.sweep(1, cost=1000)
@pytest.mark.parametrize("name", LESSONS["architecture"])
def test_the_gap_closes_without_its_cause(name, seed, tmp_path):
    assert_holds(name, CAUSE_OFF, measure(name, CAUSE_OFF, tmp_path, first_seed=1 + seed, seeds=1))


@pytest.mark.timeout(600)
@pytest.mark.sweep(0, cost=1000)
@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("name", LESSONS["architecture"])
def test_the_lesson_holds_on_ten_other_seeds(name, version, seed, tmp_path):
    assert_holds(name, version, measure(name, version, tmp_path, first_seed=101 + 10 * seed, seeds=10))


@pytest.mark.parametrize(
    ("arguments", "has_lessons"),
    [
        ({}, True),
        ({"cases": ["small readings"]}, False),
        ({"settings": {"viewer.0.count": 5}}, False),
        ({"spec": {"duration_s": 60, "network": {"shape": "grid", "birdhouses": 4}}}, False),
    ],
)
def test_a_changed_question_runs_its_cases_instead_of_lessons(arguments, has_lessons, monkeypatch):
    cases = set()

    def record(runs, **_):
        cases.update(run.settings["case"] for run in runs)
        raise NotImplementedError

    monkeypatch.setattr(asking, "run_comparison", record)
    with pytest.raises(NotImplementedError):
        birdhouse.question("architecture", seeds=1, **arguments)
    assert ("herd" in cases) == has_lessons
    assert any(case.endswith("small-readings") for case in cases) != has_lessons
