"""The demo's conclusion does not depend on its seed, and its note on tuning is true where it is shown."""

import re
from fnmatch import fnmatchcase
from html import unescape

import pytest

import birdhouse
from topologies.ranking.contenders import SHARE_TIE
from topologies.reporting.answer.sentences import answer
from topologies.reporting.demo import NOTE, demo_note
from topologies.reporting.shown_runs import shown_runs
from topologies.reporting.terminal.screen import screen
from topologies.spec.stored import HEADER, MODEL

pytestmark = pytest.mark.slow

HEADLINE = "Caching and gossip tie: *, but caching had * less traffic than gossip. Star * (*hub outage*"
RATE = "scheduled_ratio"


def simulate(folder, architectures=(), settings=None, *, report=False):
    return birdhouse.compare(
        architectures=architectures,
        fabric="simulation",
        settings=settings or {},
        out=folder,
        workers=1,
        report=report,
    )


def shown(comparison):
    return shown_runs([run.folder for run in comparison.runs])


@pytest.fixture(scope="module")
def demo(tmp_path_factory):
    """Without gossip, which is not in the note."""
    return simulate(tmp_path_factory.mktemp("demo"), ["star", "caching"], report=True)


@pytest.mark.sweep(0, cost=100)
def test_caching_and_gossip_tie_and_the_star_suffers_from_its_hub(seed, tmp_path):
    runs = shown(simulate(tmp_path, settings={"seed": seed}))
    text = " ".join(answer([run.row for run in runs]))
    assert fnmatchcase(text, HEADLINE), text
    assert demo_note(runs) == [NOTE]


def test_the_screen_the_report_and_the_answer_have_the_note(demo):
    assert demo.answer[1] == NOTE
    assert NOTE in " ".join(line.plain.strip() for line in screen(shown(demo), demo.folder))
    assert NOTE in " ".join(unescape((demo.folder / "report.html").read_text(encoding="utf-8")).split())


def test_the_setting_in_the_note_gives_a_tie_and_no_note(demo, tmp_path):
    ((key, value),) = re.findall(r"--set ([\w.]+)=(\w+)", NOTE)
    changed = simulate(tmp_path, ["star", "caching"], {key: value})
    star_before, caching_before = (run.summary.row[RATE] for run in demo.runs)
    star, caching = (run.summary.row[RATE] for run in changed.runs)
    assert star_before < caching_before - SHARE_TIE
    assert caching == caching_before
    assert abs(star - caching) <= SHARE_TIE
    assert NOTE not in changed.answer


def test_caching_without_its_tuning_loses_to_the_star(demo, tmp_path):
    (stock,) = simulate(tmp_path, ["caching-stock"]).runs
    assert stock.summary.row[RATE] < demo.runs[0].summary.row[RATE] - SHARE_TIE


def test_the_note_needs_both_architectures(demo):
    assert [demo_note([run]) for run in shown(demo)] == [[], []]


@pytest.mark.parametrize(
    ("before", "after", "has_note"),
    [
        ("\nseed = 1\n", "\nseed = 2\n", True),
        ('default = "auto"', 'default = "mininet"', True),
        # A worker process also writes out these defaults.
        ("\n[gateway]\n", '\n[gateway]\nunmatched = "store"\ndead_letter = "table"\n', True),
        ("\ndeadline_s = 6.0\n", "\ndeadline_s = 5.0\n", False),
        ("disk_sync_ms = 1.0", "disk_sync_ms = 500.0", False),
        ("for_s = 9.0", "for_s = 2.0", False),
        ("standby = false", "standby = true", False),
        (HEADER.format(MODEL), HEADER.format(MODEL - 1), False),
        ("\n[star]\n", "\n[star\n", False),
    ],
)
def test_only_runs_with_the_demos_settings_have_the_note(demo, before, after, has_note, tmp_path):
    star, caching = shown(demo)
    spec = tmp_path / "spec.toml"
    text = (star.folder / "spec.toml").read_text(encoding="utf-8")
    assert before in text
    spec.write_text(text.replace(before, after), encoding="utf-8")
    assert bool(demo_note([star._replace(folder=tmp_path), caching])) == has_note
