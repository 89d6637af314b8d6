"""Reading or reporting a stored folder executes none of the user's code."""

from pathlib import Path

import pytest

import birdhouse
from topologies.protocols import loading
from topologies.spec.files import scripts
from topologies.studies.campaigns import wording
from topologies.studies.campaigns.results import Campaign
from underlay.errors import InputError

pytestmark = pytest.mark.integration

SCRIPT = """
from mininet.topo import Topo

class Star(Topo):
    def build(self, cameras=2):
        hub = self.addSwitch("s1")
        for n in range(cameras):
            self.addLink(self.addHost(f"h{n + 1}"), hub, bw=10)
"""
SPEC = """
name = "scripted"
duration_s = 6
warmup_s = 1
deadline_s = 1
architectures = ["star"]
network = { shape = "file", file = "net.py:Star" }
sensor = [{ kind = "temperature", period_s = 1 }]
lifetime = { years = 1, histories = 10 }
"""
QUESTION = 'question = { asks = "Which?", figures = { scheduled_ratio = "on-time rate" }, seeds = 1 }'
QUICK = {"workers": 1, "report": False}


@pytest.fixture(autouse=True)
def spec_files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("net.py").write_text(SCRIPT)
    Path("spec.toml").write_text(SPEC)


def forbid_code(monkeypatch):
    loading.load.cache_clear()
    monkeypatch.setattr(scripts, "read_script", lambda *_: pytest.fail("executed the script"))
    monkeypatch.setattr(loading, "execute", lambda *_: pytest.fail("executed the protocol"))


def test_a_kill_campaign_keeps_its_figures_without_executing_its_script(monkeypatch):
    sweep = {"network.file": ["net.py:Star,2", "net.py:Star,3"]}
    campaign = birdhouse.campaign("spec.toml", kill=1, seeds=3, settings=sweep, **QUICK)
    cells = campaign.cells
    forbid_code(monkeypatch)
    runs = campaign.folder / "runs.jsonl"
    for release in ("current", "f252d00", "ba9c77e"):  # each stored less than the one before
        if release == "f252d00":
            (campaign.folder / "coverage.json").unlink()
        if release == "ba9c77e":
            runs.write_text(runs.read_text().replace('"survivors_sets"', '"unused"'))
        read = Campaign(campaign.folder)
        assert read.cells == cells, release
        assert [read.is_exact(n) for n in range(4)] == [False, True, False, False], release
    page = birdhouse.report(campaign.folder, "page.html").read_text()
    assert "1 of 3 machines failed: all 3 sets." in page
    assert "1 of 4 machines failed: a weighted sample of 3 of 4 sets." in page


def test_a_script_that_varies_with_the_seed_is_never_exact(monkeypatch):
    Path("net.py").write_text("import random" + SCRIPT.replace("bw=10", "bw=10 + random.random()"))
    campaign = birdhouse.campaign("spec.toml", kill=1, seeds=3, **QUICK)
    forbid_code(monkeypatch)
    assert not Campaign(campaign.folder).is_exact(1)
    (campaign.folder / "coverage.json").unlink()
    assert not Campaign(campaign.folder).is_exact(1)


@pytest.mark.parametrize("damage", ["[", "[]"])
def test_resuming_repairs_a_damaged_record(damage):
    folder = birdhouse.campaign("spec.toml", kill=1, seeds=1, **QUICK).folder
    (folder / "coverage.json").write_text(damage)
    with pytest.raises(InputError, match=r"coverage\.json"):
        Campaign(folder).is_exact(1)
    birdhouse.campaign(folder, **QUICK)
    assert any(note.startswith("Never failed: ") for note in wording.notes(Campaign(folder)))


@pytest.mark.parametrize("kind", ["run", "compare", "campaign", "lifetime", "question"])
@pytest.mark.slow
def test_a_report_executes_neither_script_nor_protocol(monkeypatch, kind):
    birdhouse.new("mine.py")
    text = SPEC.replace('["star"]', '["mine", "star"]') + 'protocol.mine.file = "mine.py"\n'
    Path("spec.toml").write_text(text + QUESTION)
    options = {
        "run": {"fabric": "simulation", "report": False},
        "compare": {"fabric": "simulation", "kill": 1, "seeds": 1, **QUICK},
        "campaign": {"kill": 1, "seeds": 1, **QUICK},
        "lifetime": QUICK,
        "question": {"workers": 1},
    }
    getattr(birdhouse, kind)("spec.toml", out="stored", **options[kind])
    forbid_code(monkeypatch)
    assert "mine" in birdhouse.report("stored", "page.html").read_text()
