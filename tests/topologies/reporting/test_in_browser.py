"""The report, operated in Chromium on a desktop and on a phone."""

import pytest

from tests.gateway.dashboard.devtools import CHROMIUM, Browser
from tests.topologies.made_up_runs import caricature
from topologies import reporting

pytestmark = pytest.mark.needs(*CHROMIUM)

NAMES = ["star", "caching", "gossip", "my_flood_with_acknowledgements.py", "<b>udp</b>", "star-standby"]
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
        browser.wait("document.querySelector('nav') && document.readyState === 'complete'")
        yield browser
        assert browser.complaints == []
    finally:
        browser.close()


@pytest.fixture(params=[1280, 375], ids=["desktop", "phone"])
def width(request, browser):
    browser.look_like(request.param, 900)
    browser.value("scrollTo(0, 0); document.querySelectorAll('.scroll').forEach((box) => box.scrollLeft = 0)")
    return request.param


def test_the_answer_the_network_and_one_chart_come_first(browser, width):
    tops = browser.value(
        """[...document.querySelectorAll("h1, header svg, nav")].filter((each) => each.checkVisibility())
            .map((each) => [each.ariaLabel, each.getBoundingClientRect().top])"""
    )
    labels = [None, "The network", "Delivery within the deadline over time", "Contents"]
    assert [label for label, _ in tops] == labels
    assert tops[1 if width < 640 else 2][1] < 700
    assert browser.value("document.documentElement.scrollWidth") == width


def test_the_contents_lead_to_every_section(browser, width):
    titles = browser.value("[...document.querySelectorAll('h2')].map((each) => each.textContent)")
    assert len(titles) > 8
    for n, title in enumerate(titles, 1):
        browser.click(f"nav li:nth-child({n}) a")
        browser.wait(f"document.querySelector(':target h2').textContent === {title!r}")
        assert 0 <= browser.value("document.querySelector(':target h2').getBoundingClientRect().top") < 900


def test_a_table_has_a_sign_exactly_if_it_hides_columns(browser, width):
    tables = browser.value(TABLES)
    assert all(table["sign"] == table["sign_at_end"] == table["hides"] for table in tables), tables
    assert (width < 640) in [table["hides"] for table in tables]


def test_every_chart_has_a_legend_in_distinct_colours(browser, width):
    legends = browser.value(
        """[...document.querySelectorAll("figure:has(svg:not(.map))")].map((figure) =>
            [...figure.querySelectorAll(".legend .name")].map((each) =>
                [each.textContent, getComputedStyle(each, "::before").color]))"""
    )
    assert len(legends) == 7
    assert all(legend == legends[0] for legend in legends)
    assert [name for name, _ in legends[0]] == NAMES
    assert len({colour for _, colour in legends[0]}) == len(NAMES)
