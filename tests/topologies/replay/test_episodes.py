"""Moves of shards and jobs in a replay."""

import json
import re
from collections import Counter
from contextlib import closing

import pytest

import birdhouse
from tests.gateway.dashboard.devtools import CHROMIUM, Browser
from tests.launcher import invoke

pytestmark = pytest.mark.slow

SPEC = """
duration_s = 20
warmup_s = 1
deadline_s = 2
architectures = ["star"]
network = { shape = "star", birdhouses = 2, relays = 0 }
sensor = [{ kind = "temperature", period_s = 0.5 }]
storage = { kind = "sharded", hosts = 3, groups = 1 }
change = [
    { at_s = 3, kind = "join" },
    { at_s = 6, kind = "leave", group = "g1" },
    { at_s = 9, kind = "replace", host = "store4" },
]
job = [{ job = "hourly", at_s = 15 }, { job = "hourly", at_s = 15, parameters = { window = "3h" } }]
"""


@pytest.fixture(scope="module")
def ran(tmp_path_factory):
    """The run's folder, and what the command printed."""
    folder = tmp_path_factory.mktemp("grow")
    (folder / "grow.toml").write_text(SPEC)
    result = invoke(f"run {folder}/grow.toml --fabric simulation --no-report --out {folder}/run")
    assert result.exit_code == 0, result.output
    return folder / "run", result.output


@pytest.fixture(scope="module")
def page(ran):
    folder, _ = ran
    return birdhouse.replay(folder).write()


def test_the_answer_names_the_changes(ran):
    _, output = ran
    assert "changes: g2 joins at 3 s, g1 leaves at 6 s" in output


def test_each_move_and_job_has_its_own_messages(page):
    data = json.loads(re.search(r'id="data"[^>]*>(.*?)</script>', page.read_text(), re.DOTALL)[1])

    def messages(episode):
        for row in episode["rows"]:
            _, sender, to, content, _ = data["entries"][row]
            yield data["contents"][content][0], sender.partition("/")[2], to.partition("/")[2]

    assert [episode["title"] for episode in data["episodes"]] == ["Move"] * 3 + ["Job"] * 2
    join, leave, replacement, *jobs = (Counter(messages(episode)) for episode in data["episodes"])
    # Half of the 16,384 slots move each time, 512 in a chunk.
    assert (join["Chunk", "g1", "g2"], leave["Chunk", "g1", "g2"]) == (16, 16)
    assert {name for name, _, _ in join}.isdisjoint({"Heartbeat", "Accept", "PublishPacket", "Here"})
    assert any(sender == to == "g2" for _, sender, to in replacement)
    for job in jobs:  # They run at the same time.
        assert (job["DoReduce", "jobs", "work"], job["ReduceDone", "work", "jobs"]) == (4, 4)
        assert "Here" not in {name for name, _, _ in job}


@pytest.mark.integration
@pytest.mark.needs(*CHROMIUM)
def test_a_click_in_the_list_selects_them(page, tmp_path):
    with closing(Browser(tmp_path)) as browser:
        browser.open(page.as_uri())
        browser.wait("document.querySelector('#clock').value")
        for text, message in (("g2 joins", "Chunk"), ("hourly: done", "DoMap")):
            buttons = "[...document.querySelectorAll('#list button')]"
            browser.value(f"{buttons}.find((button) => button.textContent.includes({text!r})).click()")
            browser.wait(f"document.querySelector('#card').textContent.includes({text!r})")
            kinds = browser.value("document.querySelector('#kinds div').textContent")
            assert message in kinds
            assert "Heartbeat" not in kinds
        assert browser.complaints == []
