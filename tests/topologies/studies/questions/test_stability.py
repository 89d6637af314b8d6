"""No bundled answer depends on its seeds, or on when its runs end."""

import re

import pytest

import birdhouse
from tests.topologies.studies.questions.lessons import assert_lesson
from topologies.studies.questions import bundled, file_of

pytestmark = pytest.mark.experiment


def ask(name, folder, *, first_seed, stretch):
    """The file is rewritten, because some cases set a duration of their own."""
    text = file_of(name).read_text(encoding="utf-8")
    text = re.sub(r"(?<=\bduration_s = )\d+", lambda match: str(stretch * int(match[0])), text)
    file = folder / "question.toml"
    file.write_text(f"seed = {first_seed}\n{text}", encoding="utf-8")
    return birdhouse.question(file, out=folder / "runs", workers=1)


@pytest.mark.slow
@pytest.mark.sweep(0, cost=1000)
@pytest.mark.parametrize("stretch", [1, 2], ids=["as long", "twice as long"])
@pytest.mark.parametrize("name", bundled())
def test_the_lesson_holds_on_other_seeds(name, stretch, seed, tmp_path):
    assert_lesson(name, ask(name, tmp_path, first_seed=101 + 100 * seed, stretch=stretch))


def slowly_repaired_cascade(folder, **settings):
    settings |= {"architectures": ["caching"], "route_convergence_s": "babel"}
    return dict(
        birdhouse.question("cascade", settings=settings, seeds=3, cases=[], out=folder, workers=1).lines
    )


def test_slow_route_repair_does_not_prevent_a_cascade(tmp_path):
    lines = slowly_repaired_cascade(tmp_path)
    assert lines["Answer"].startswith("No")
    assert "Caution" not in lines


def test_a_question_that_ends_before_routes_recover_says_so(tmp_path):
    assert "(due at 23.5 s)" in slowly_repaired_cascade(tmp_path, duration_s=28)["Caution"]
