"""A protocol and a question that were written for a release still run, and its stored runs open."""

import json

import pytest

import birdhouse as api
from tests.compat.corrected import changed
from tests.compat.interface import RELEASED, birdhouse, broken, keys

pytestmark = pytest.mark.integration


@pytest.fixture(
    params=[
        "f252d00",
        "9b1b428f",
        "ff4af002",
        "655defdc",
        "bbeac72e",
        "dbc936d1",
        "3a1bec65",
        "31dee8a8",
        "e00c6254",
        "2460824e",
    ]
)
def release(request):
    """The releases that ran a user's protocol."""
    return request.param


@pytest.mark.parametrize("architecture", ["polled", "star"])
def test_a_stored_run_is_explained_as_it_was(stored, release, architecture):
    folder = stored(f"{release}/meadow") / architecture
    then, now = json.loads((folder / "why.json").read_text()), json.loads(birdhouse("why", folder, "--json"))
    assert 0 < then["fates"]["on_time"] < then["fates"]["scheduled"]
    assert changed(then["fates"], now["fates"]) == []
    assert broken(keys("", then), keys("", now)) == []
    assert len(list(api.load(folder).trace())) >= len((folder / "trace.jsonl").read_text().splitlines())


@pytest.mark.parametrize(("command", "run"), [("report", "."), ("replay", "polled")])
def test_a_page_is_written(stored, release, command, run, tmp_path):
    birdhouse(command, stored(f"{release}/meadow") / run, "--out", tmp_path / "page.html")
    assert "meadow" in (tmp_path / "page.html").read_text(encoding="utf-8")


def test_a_runs_copy_of_its_protocol_delivers_again(stored, release, tmp_path):
    spec = stored(f"{release}/meadow") / "polled/spec.toml"
    (row,) = api.run(spec, fabric="simulation", out=tmp_path / "again", report=False).table()
    assert row["architecture"] == "polled"
    assert row["delivery_ratio_ever"] > 0.9


def test_a_copied_question_is_answered(release, tmp_path):
    birdhouse(
        "question",
        RELEASED / release / "propagation.toml",
        "--seeds",
        1,
        "--workers",
        1,
        "--out",
        tmp_path / "answer",
    )
    assert "any-replica" in (tmp_path / "answer/answer.txt").read_text(encoding="utf-8")
