"""The page, operated in Chromium."""

import pytest

import birdhouse
from tests.gateway.dashboard.devtools import CHROMIUM, Browser
from tests.topologies.replay.hostile import HOSTILE, hostile_copy

pytestmark = pytest.mark.needs(*CHROMIUM)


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
