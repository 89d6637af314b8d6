"""The report, operated in Chromium on a desktop and on a phone."""

import json
from random import Random

import numpy as np
import pytest

from gateway.dashboard import page_files
from tests.gateway.dashboard.devtools import CHROMIUM, Browser
from tests.topologies.made_up_runs import caricature
from topologies import reporting
from topologies.reporting.link_paths import path_around

pytestmark = pytest.mark.needs(*CHROMIUM)

NAMES = ["star", "caching", "gossip", "my_flood_with_acknowledgements.py", "<b>udp</b>", "star-standby"]
FOLDS = "[...document.querySelectorAll('.folded')]"
OPEN_ALL = f"{FOLDS}.forEach((fold) => fold.open = true)"
TABLES = """[...document.querySelectorAll(".scroll")].filter((box) => box.checkVisibility()).map((box) => {
    box.scrollIntoView();
    const sign = () => {
        const edge = box.getBoundingClientRect();
        const uncovered = document.elementFromPoint(edge.right - 1, edge.top + 9) === box;
        return uncovered && getComputedStyle(box, "::before").content.includes("more");
    };
    const table = { hides: box.scrollWidth > box.clientWidth + 1, sign: sign() };
    box.scrollLeft = box.scrollWidth;
    return { ...table, sign_at_end: sign() };
})"""


@pytest.fixture(scope="module")
def browser(tmp_path_factory):
    folder = tmp_path_factory.mktemp("browser")
    reporting.write(
        [caricature(folder / str(n), name) for n, name in enumerate(NAMES)], folder / "report.html"
    )
    browser = Browser(folder)
    try:
        browser.open((folder / "report.html").as_uri())
        browser.wait("document.querySelector('#details') && document.readyState === 'complete'")
        yield browser
        assert browser.complaints == []
    finally:
        browser.close()


@pytest.fixture(params=[1280, 375], ids=["desktop", "phone"])
def width(request, browser):
    browser.look_like(request.param, 900)
    browser.value("scrollTo(0, 0); document.querySelectorAll('.scroll').forEach((box) => box.scrollLeft = 0)")
    browser.value(f"{FOLDS}.forEach((fold) => fold.open = false)")
    return request.param


def test_the_answer_the_playback_the_network_and_one_chart_come_first(browser, width):
    tops = browser.value(
        """[...document.querySelectorAll("h1, #playback, .opening svg")]
            .filter((each) => each.checkVisibility())
            .map((each) => [each.ariaLabel ?? each.id, each.getBoundingClientRect().top])"""
    )
    labels = ["", "playback", "The network", "Delivery within the deadline over time"]
    assert [label for label, _ in tops] == labels
    assert tops[1][1] < 700
    assert browser.value("document.documentElement.scrollWidth") == width


def shown(browser, selector):
    """How many of the selected elements can be seen."""
    return browser.value(
        f"[...document.querySelectorAll({selector!r})].filter((node) => node.checkVisibility()).length"
    )


def test_the_page_opens_with_the_playback_three_screens_and_one_table(browser):
    browser.look_like(1280, 900)
    browser.value("window.isOld = true")
    browser.open(browser.value("location.href").partition("#")[0])
    browser.wait("!window.isOld && document.readyState === 'complete'")
    # In one step, because the playback's height changes while it plays.
    rest = "document.documentElement.scrollHeight - document.querySelector('#playback').offsetHeight"
    assert browser.value(rest) <= 3 * 900
    selectors = "table", "svg:not(#playback svg)", "#why dd"
    assert [shown(browser, selector) for selector in selectors] == [1, 2, len(NAMES)]


def test_a_link_opens_its_section(browser, width):
    for anchor in ("#verdict", "#metrics", "#outcomes"):
        assert not shown(browser, anchor)
        browser.click(f'a[href="{anchor}"]')
        browser.wait(f"document.querySelector('{anchor}').checkVisibility()")
        assert 0 <= browser.value(f"document.querySelector('{anchor}').getBoundingClientRect().top") < 900


def test_a_printed_page_has_every_table(browser, width):
    browser.call("Emulation.setEmulatedMedia", media="print")
    assert shown(browser, "table") == browser.value("document.querySelectorAll('table').length") > 3


def test_the_bars_of_a_table_share_one_scale(browser, width):
    browser.value(OPEN_ALL)
    bars = browser.value(
        """[...document.querySelectorAll("td.share")].map((cell) =>
            [cell.style.getPropertyValue("--share"), getComputedStyle(cell).backgroundSize])"""
    )
    assert bars
    for share, size in bars:
        assert float(size.split()[0].removesuffix("px")) == pytest.approx(96 * float(share), abs=0.01)


def test_a_browser_draws_links_on_the_same_paths_as_python(browser):
    random = Random(1)
    devices = [(random.uniform(0, 300), random.uniform(0, 300)) for _ in range(60)]
    script = page_files()["link-paths.js"].body.decode().replace("export ", "")
    paths = browser.value(
        f"{{ {script}; const all = {json.dumps(devices)}; all.map((to) => pathAround(all[0], to, all, 12)) }}"
    )
    for end, path in zip(devices, paths, strict=True):
        assert np.allclose(path, path_around(devices[0], end, devices, 12))


def test_a_table_has_a_sign_exactly_if_it_hides_columns(browser, width):
    browser.value(OPEN_ALL)
    tables = browser.value(TABLES)
    assert all(table["sign"] == table["sign_at_end"] == table["hides"] for table in tables), tables
    assert (width < 640) in [table["hides"] for table in tables]


def test_every_chart_has_a_legend_in_distinct_colours(browser, width):
    legends = browser.value(
        """[...document.querySelectorAll("figure:has(svg:not(.map))")].map((figure) =>
            [...figure.querySelectorAll(".legend .name")].map((each) =>
                [each.textContent, getComputedStyle(each, "::before").color]))"""
    )
    assert len(legends) == 7 + 3  # one for the latency of each kind
    assert all(legend == legends[0] for legend in legends)
    assert [name for name, _ in legends[0]] == NAMES
    assert len({colour for _, colour in legends[0]}) == len(NAMES)
