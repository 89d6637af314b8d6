"""The page, operated in Chromium."""

import json
from itertools import combinations

import pytest

import birdhouse
from tests.gateway.dashboard.devtools import CHROMIUM, Browser
from tests.topologies.replay.hostile import HOSTILE, hostile_copy

pytestmark = [pytest.mark.integration, pytest.mark.needs(*CHROMIUM)]


@pytest.fixture(scope="module")
def browser(tmp_path_factory):
    browser = Browser(tmp_path_factory.mktemp("browser"))
    try:
        yield browser
    finally:
        browser.close()


def show(browser, page, width=1280, height=900):
    browser.look_like(width, height)
    browser.open(page.as_uri())
    browser.wait(f"location.href === {page.as_uri()!r} && document.querySelector('#clock').value")


def says(browser, selector, text):
    browser.wait(f"document.querySelector({selector!r}).textContent.includes({text!r})")


@pytest.mark.parametrize("size", [(1280, 900), (390, 844)], ids=["desktop", "phone"])
@pytest.mark.slow
def test_an_election_and_a_waiting_write_can_be_followed(browser, whole, tmp_path, size):
    old, election = whole.elections
    show(browser, whole.write(tmp_path / "page.html"), *size)
    says(browser, "#state", f"{old.term.device} leads g1")

    browser.click("#list .fault")
    says(browser, "#state", f"crash {old.term.device} · nobody leads")

    browser.click("#list li:last-child .vote")
    says(browser, "#card", " ".join(election.sentences))
    says(browser, "#detail", f"PreVote from {election.term.device}/g1")
    says(browser, "#detail", election.term.ballot)
    says(browser, "svg", "Promise")
    assert browser.value("document.querySelectorAll('svg .cross').length") >= 2
    browser.press("ArrowRight")
    browser.click("#next")
    says(browser, "#detail", f"PreVoteGranted from {election.voters[0]}/g1")

    browser.click("#card button")
    says(browser, "#detail", f"{election.waiting[0].observation} made")

    browser.value("document.querySelector('#subject').select()")
    browser.call("Input.insertText", text="obs:{cam2}:*:0000000003")
    browser.press("Enter")
    says(browser, "#detail", "Submit from sink/gateway")

    browser.click("#all")
    browser.click("#slider")
    says(browser, "#state", f"{election.term.device} leads g1")
    browser.click("#play")
    browser.wait("parseFloat(document.querySelector('#clock').value) > 5.02")
    assert browser.value("document.documentElement.scrollWidth") <= size[0]
    assert browser.value("document.querySelectorAll('svg *').length") < 500, "only the rows in sight"
    assert browser.complaints == []


def test_hostile_text_stays_text(browser, recorded, tmp_path):
    show(browser, birdhouse.replay(hostile_copy(recorded, tmp_path / "run"), from_s=0).write())
    browser.click("#list .vote")
    says(browser, "#detail", HOSTILE)
    says(browser, "#list", HOSTILE)
    assert browser.value("[document.images.length, window.hacked ?? 0]") == [0, 0]
    assert browser.complaints == []


def simulated(spec, folder, architecture="star", **settings):
    return birdhouse.run(spec, architecture, fabric="simulation", settings=settings, report=False, out=folder)


def follow(browser, subject):
    browser.value(f"document.querySelector('#subject').value = {subject!r}")
    browser.click("#follow button")


def data_of(browser):
    return json.loads(browser.value("document.querySelector('#data').textContent"))


def test_a_deposed_leader_a_late_write_and_a_missing_observation_are_told(browser, spec, tmp_path):
    faults = [
        {"kind": "partition", "at_s": 4, "when": {"leader": "*"}, "for_s": 4},
        {"kind": "crash", "device": "cam2", "at_s": 5},
    ]
    storage = {"kind": "primary-backup", "hosts": 3}
    run = simulated(spec, tmp_path / "run", storage=storage, fault=faults, deadline_s=0.3)
    show(browser, birdhouse.replay(run).write(), 390, 844)
    browser.click("#slider")
    says(browser, "#state", "store2 leads g1 · store1 is deposed in g1")
    assert browser.value("(s => s.scrollHeight <= s.clientHeight)(document.querySelector('#state'))")
    says(browser, "#list", "late or lost in storage")
    follow(browser, "cam2:20")
    says(browser, "#card", "cam2:20 was due, but was not generated")
    hosts = [
        complex(*device["way"][0][1:])
        for device in data_of(browser)["devices"]
        if device["role"] == "storage"
    ]
    assert all(abs(((b - a) / (c - a)).imag) > 0.2 for a, b, c in combinations(hosts, 3)), "not in a line"


def test_the_map_says_when_it_may_miss_holders(browser, recorded, whole, tmp_path):
    sent_s = next(message.t_s for message in whole.messages if "cam2:8" in message.carried)
    for from_s, partial in ((sent_s - 0.1, False), (sent_s + 1e-3, True)):
        show(browser, birdhouse.replay(recorded, from_s=from_s).write(tmp_path / f"{partial}.html"))
        follow(browser, "cam2:8")
        says(browser, *(("#holders", "others may too") if partial else ("#detail", "cam2:8 made")))
        assert ("others may" in browser.value("document.querySelector('#holders').textContent")) == partial


def test_each_sender_on_a_channel_has_a_disc_larger_than_itself(browser, spec, tmp_path):
    run = simulated(spec, tmp_path / "run", "gossip", storage={}, fault=[], **{"links.radio.shared": True})
    show(browser, birdhouse.replay(run).write())
    browser.value("""{
      window.discs = [];
      const arc = CanvasRenderingContext2D.prototype.arc;
      CanvasRenderingContext2D.prototype.arc = function (...given) {
        if (this.globalAlpha < 1) discs.push(given[2]);
        arc.apply(this, given);
      };
      0
    }""")
    browser.click("#slider")
    browser.wait("discs.length >= 3")
    assert min(browser.value("discs")) > 11
