"""The dashboard in Chromium: live updates and controls."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import closing

import pytest

from gateway.dashboard import page_files
from tests.gateway.dashboard.devtools import CHROMIUM, Browser
from tests.gateway.dashboard.page import (
    ACTION,
    CUT,
    ELECTIONS,
    HUB,
    LEADERS,
    LINES,
    LIVE,
    THUMBNAILS,
    enter_token,
)
from tests.gateway.dashboard.stand_in import StandIn, network


@pytest.fixture(scope="module")
def chromium(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Browser]:
    with closing(Browser(tmp_path_factory.mktemp("browser"))) as browser:
        yield browser


@pytest.fixture
def browser(chromium: Browser) -> Iterator[Browser]:
    with chromium.new_tab():
        yield chromium


@pytest.fixture
def gateway() -> Iterator[StandIn]:
    gateway = StandIn(network())
    yield gateway
    gateway.close()


def opened(browser: Browser, gateway: StandIn) -> None:
    browser.open(gateway.address)
    browser.wait(LIVE)


def test_the_page_names_no_other_host_and_makes_no_markup_of_data() -> None:
    for name, file in page_files().items():
        text = file.body.decode().replace("http://www.w3.org/2000/svg", "")
        assert not re.search(r"https?:|//[a-z]+\.[a-z]|@import|innerHTML|insertAdjacent|eval\(", text), name


def test_every_module_that_is_imported_is_there() -> None:
    files = page_files()
    text = "\n".join(file.body.decode() for file in files.values())
    imported = set(re.findall(r'from "\./([\w.]+)"', text))
    assert imported
    assert imported <= set(files)


@pytest.mark.needs(*CHROMIUM)
def test_ages_follow_the_gateways_clock_after_a_second_start(browser: Browser, gateway: StandIn) -> None:
    gateway.state |= {"now": 17.0, "gateway_now": 107.0}
    opened(browser, gateway)
    assert "heard 8.0 s ago" in browser.value('document.querySelector("#tiles").innerText')


@pytest.mark.needs(*CHROMIUM)
def test_a_tile_shows_the_whole_name_of_a_long_kind(browser: Browser, gateway: StandIn) -> None:
    name = "data.tags.c4-11-22-33-44-55.temperature"
    for device in gateway.state["devices"]:
        for latest in device["latest"]:
            latest["full_kind"] = name
    opened(browser, gateway)
    term = 'document.querySelector("#tiles dt")'
    assert browser.value(f"{term}.innerText") == name
    assert browser.value(f"{term}.scrollWidth <= {term}.clientWidth")


@pytest.mark.needs(*CHROMIUM)
def test_it_shows_every_part_of_the_state(browser: Browser, gateway: StandIn) -> None:
    opened(browser, gateway)
    for part in (
        "quickstart",
        "architecture gossip",
        "21.3 kB/s on the links",
        "at most 1.5 observations/s",
        "3 entries",
        "12.34 °C",
        "store1/kv",
        "8,192",
        "readings",
        "the run started",
    ):
        browser.wait(f"document.body.innerText.includes({part!r})")
    assert browser.value('document.querySelectorAll(".device").length') == 9
    assert browser.value('document.querySelectorAll(".link").length') == 8
    assert browser.value('document.querySelector("#map .lost").textContent') == "loses 0.4 frames/s"
    assert browser.value("document.title") == "quickstart · gossip · Birdhouse"
    browser.value('document.getElementById("tiles").scrollIntoView()')
    browser.wait(f"{THUMBNAILS}.length === 6")
    assert browser.complaints == []


@pytest.mark.needs(*CHROMIUM)
def test_only_the_dead_replica_is_red(browser: Browser, gateway: StandIn) -> None:
    gateway.state["storage"][0]["replicas"][0]["answers"] = False
    opened(browser, gateway)
    red = browser.value('[...document.querySelectorAll("#storage .alert")].map((node) => node.textContent)')
    assert "✕ store1/kv is unreachable" in red
    assert "store2" not in "".join(red)


@pytest.mark.needs(*CHROMIUM)
def test_the_only_red_label_on_a_lossy_map_is_the_crashed_device(browser: Browser, gateway: StandIn) -> None:
    gateway.device("store1")["up"] = False
    opened(browser, gateway)
    browser.wait('document.querySelector("#map .lost") !== null')
    red = browser.value('getComputedStyle(document.querySelector("#map .cross")).stroke')
    labels = browser.value(
        f"""[...document.querySelectorAll("#map text:not(.groups)")]
            .filter((node) => getComputedStyle(node).fill === {red!r}).map((node) => node.textContent)"""
    )
    assert labels == ["store1"]


@pytest.mark.needs(*CHROMIUM)
def test_it_follows_changes_without_rebuilding(browser: Browser, gateway: StandIn) -> None:
    """The same elements show the new state; elements are made for what is new only."""
    opened(browser, gateway)
    browser.value(
        """void (window.before = [...document.querySelectorAll("#tiles li, #map g, #routes tr")],
        window.made = 0, new MutationObserver((all) => {
            for (const { addedNodes } of all)
                window.made += [...addedNodes].filter((node) => node.nodeType === 1).length;
        }).observe(document.querySelector("main"), { childList: true, subtree: true }))"""
    )
    for step in range(4):
        gateway.device("cam1")["latest"][1]["text"] = f"40.{step} °C"
        gateway.state["routes"][0]["written"] += 7
        gateway.state["links"][0]["bytes_per_s"] += 500.0
        gateway.change()
    browser.wait('document.getElementById("tiles").innerText.includes("40.3 °C")')
    browser.wait('document.getElementById("routes").innerText.includes("86")')
    assert browser.value("window.before.every((node) => node.isConnected)")
    assert browser.value("window.made") == 0
    assert browser.complaints == []


@pytest.mark.needs(*CHROMIUM)
def test_a_crash_clicked_there_is_seen_and_so_is_the_restart(browser: Browser, gateway: StandIn) -> None:
    opened(browser, gateway)
    browser.click(HUB)
    browser.click(ACTION)
    browser.wait(f'document.querySelector("{ACTION}").textContent === "Crash hub: press again"')
    assert gateway.faults == []
    browser.click(ACTION)
    browser.wait("document.querySelector('" + HUB + "').dataset.state === 'down'")
    browser.wait('document.getElementById("events").innerText.includes("hub is down, injected")')
    assert gateway.faults == [{"fault": "crash", "device": "hub"}]
    browser.wait(f'document.querySelector("{ACTION}").textContent === "Restart hub"')
    browser.click(ACTION)
    browser.wait('document.getElementById("events").innerText.includes("hub is up")')
    assert gateway.faults[1:] == [{"fault": "restart", "device": "hub"}]
    assert browser.complaints == []


@pytest.mark.needs(*CHROMIUM)
def test_a_sensor_is_broken_with_its_form(browser: Browser, gateway: StandIn) -> None:
    gateway.device("hub")["sensors"] = ["co2", "ph"]
    opened(browser, gateway)
    browser.click(HUB)
    browser.click("#bad summary")
    for name, value in (("sensor", "ph"), ("mode", "drift"), ("amount", "-0.5")):
        browser.value(f'document.getElementById("bad-{name}").value = "{value}"')
    browser.click("#bad-form button")
    browser.wait('document.getElementById("panel-answer").textContent === "Break ph on hub: done"')
    assert gateway.faults == [
        {"fault": "bad-sensor", "device": "hub", "sensor": "ph", "mode": "drift", "amount": -0.5}
    ]


@pytest.mark.needs(*CHROMIUM)
def test_an_injected_crash_is_logged_once_and_cuts_no_links(browser: Browser, gateway: StandIn) -> None:
    """Also where its effect comes later than it was told, and at last where none comes."""
    opened(browser, gateway)
    gateway.inject({"fault": "crash", "device": "cam1"})
    browser.wait(f"{LINES}.length === 2")
    browser.wait(f"document.querySelector('{CUT}').dataset.state === 'dead'")
    told = {"t": gateway.state["now"], "text": "crash cam2", "fault": {"fault": "crash", "device": "cam2"}}
    slow = {"t": gateway.state["now"], "text": "slow-disk cam3", "fault": {"fault": "slow-disk"}}
    gateway.state["events"].append(told)
    gateway.state["events"].append(slow)
    gateway.change()
    browser.wait(f"{LINES}.length === 3")
    gateway.device("cam2")["up"] = False
    gateway.change()
    browser.wait(f"{LINES}.length === 4")
    gateway.state["events"].append(
        told | {"text": "restart cam3", "fault": {"fault": "restart", "device": "cam3"}}
    )
    for _ in range(9):
        gateway.change()
    browser.wait(f"{LINES}.length === 5")
    lines = [line.partition(" s ")[2] for line in browser.value(LINES)]
    assert lines == [
        "restart cam3, injected",
        "cam2 is down, injected",
        "slow-disk cam3, injected",
        "cam1 is down, injected",
        "the run started",
    ]
    assert browser.complaints == []


@pytest.mark.needs(*CHROMIUM)
def test_earlier_events_are_shown_on_load(browser: Browser, gateway: StandIn) -> None:
    gateway.inject({"fault": "crash", "device": "cam1"})
    opened(browser, gateway)
    browser.wait(f"{LINES}.length === 2")
    assert "crash cam1, injected" in browser.value(LINES)[0]


@pytest.mark.needs(*CHROMIUM)
def test_a_link_is_cut_and_healed_with_the_keyboard_alone(browser: Browser, gateway: StandIn) -> None:
    opened(browser, gateway)
    browser.value(f"document.querySelector('{CUT}').focus()")
    browser.press("Enter")
    browser.wait(f'document.querySelector("{ACTION}").textContent === "Cut the link"')
    browser.value(f'document.querySelector("{ACTION}").focus()')
    browser.press("Enter")
    browser.press("Enter")
    browser.wait(f"document.querySelector('{CUT}').dataset.state === 'cut'")
    browser.wait(f'document.activeElement === document.querySelector("{ACTION}")')
    browser.press("Enter")
    browser.wait(f"document.querySelector('{CUT}').dataset.state !== 'cut'")
    ends = {"a": "hub", "b": "cam1"}
    assert gateway.faults == [{"fault": "link-down", **ends}, {"fault": "link-up", **ends}]
    assert browser.complaints == []


@pytest.mark.needs(*CHROMIUM)
@pytest.mark.slow
def test_the_map_is_two_stops_for_the_keyboard_and_arrow_keys_go_on_from_there(browser: Browser) -> None:
    gateway = StandIn(network(60))
    focused = 'document.activeElement.getAttribute("aria-label").split(",")[0]'
    try:
        opened(browser, gateway)
        stops = """[...document.querySelectorAll('#map [tabindex="0"]')].map((one) => one.classList[0])"""
        assert browser.value(stops) == ["link", "device"]
        browser.press("Tab")  # to "Skip the map"
        browser.press("Tab")
        assert browser.value(focused) == "Link hub to cam1"
        browser.press("ArrowLeft")
        assert browser.value(focused) == "Link sink to store1", "round the end"
        browser.press("Tab")
        assert browser.value(focused) == "hub"
        for key in ("End", "ArrowRight", "ArrowRight", "ArrowRight", "ArrowRight", "ArrowLeft"):
            browser.press(key)
        assert browser.value(focused) == "store1"
        browser.press("Enter")
        browser.wait('document.getElementById("h-panel").textContent === "store1"')
        gateway.state["devices"] = [one for one in gateway.state["devices"] if one["name"] != "store1"]
        gateway.state["links"].pop()
        gateway.change()
        browser.wait('document.querySelectorAll(".device").length === 62')
        assert browser.value(stops) == ["link", "device"], "what is gone takes no stop with it"
        assert browser.complaints == []
    finally:
        gateway.close()


@pytest.mark.needs(*CHROMIUM)
def test_outside_senders_do_not_change_the_layout(browser: Browser) -> None:
    """It has a tile, and no place in the network."""
    gateway = StandIn(network(6))
    places = """JSON.stringify([...document.querySelectorAll(".device")].map(
        (one) => one.getAttribute("transform") ?? one.innerHTML))"""
    try:
        opened(browser, gateway)
        before = browser.value(places)
        phone = {**gateway.device("cam1"), "name": "phone", "role": ""}
        gateway.state["devices"].append(phone)
        gateway.change()
        browser.wait('document.getElementById("tiles").innerText.includes("phone")')
        assert browser.value(places) == before
        assert browser.value(_says("count-up", "9"))
        assert browser.value(_says("outside-fact", "1 sending from outside"))
    finally:
        gateway.close()


@pytest.mark.needs(*CHROMIUM)
def test_why_a_fault_was_refused_is_shown(browser: Browser, gateway: StandIn) -> None:
    opened(browser, gateway)
    browser.click('.device[aria-label^="sink,"]')
    browser.click(ACTION)
    browser.click(ACTION)
    browser.wait('document.getElementById("panel-answer").textContent.includes("the sink is spared")')
    assert gateway.faults == []


@pytest.mark.needs(*CHROMIUM)
@pytest.mark.slow
def test_it_reconnects_after_a_gateway_outage(browser: Browser, gateway: StandIn) -> None:
    opened(browser, gateway)
    gateway.away = True
    gateway.change()
    browser.wait('document.getElementById("banner").checkVisibility()')
    gateway.away = False
    browser.wait(LIVE + ' && !document.getElementById("banner").checkVisibility()')


@pytest.mark.needs(*CHROMIUM)
@pytest.mark.slow
def test_it_falls_back_to_polling(browser: Browser) -> None:
    gateway = StandIn(network(2), streams=False)
    try:
        browser.open(gateway.address)
        browser.wait('document.body.dataset.feed === "polling"')
        gateway.device("cam1")["up"] = False
        browser.wait('document.getElementById("events").innerText.includes("cam1 is down")')
    finally:
        gateway.close()


@pytest.mark.needs(*CHROMIUM)
@pytest.mark.slow
def test_a_token_is_asked_for_and_used(browser: Browser) -> None:
    gateway = StandIn(network(2), token="feather")
    try:
        browser.open(gateway.address)
        browser.wait('document.getElementById("token-form").checkVisibility()')
        assert "Not accepted" not in browser.value("document.body.innerText")
        enter_token(browser, "féather€")
        browser.wait(_says("token-form", "Not accepted: the token is wrong"))
        enter_token(browser, "feather")
        browser.wait(LIVE)
        assert not browser.value('document.getElementById("token-form").checkVisibility()')
    finally:
        gateway.close()


@pytest.mark.needs(*CHROMIUM)
@pytest.mark.slow
def test_a_hostile_name_is_only_a_name(browser: Browser) -> None:
    name = '<img src=x onerror="window.broken=1">"\'&'
    gateway = StandIn(network(2, strange=name))
    try:
        opened(browser, gateway)
        assert browser.value("document.querySelector('#tiles h3').textContent") == name
        assert browser.value("[window.broken, document.querySelector('[src=x]')]") == [None, None]
        browser.click('.device[aria-label^="<img"]')
        browser.click(ACTION)
        browser.click(ACTION)
        browser.wait('document.getElementById("events").innerText.includes("is down")')
        assert gateway.faults == [{"fault": "crash", "device": name}]
        assert browser.complaints == []
    finally:
        gateway.close()


@pytest.mark.needs(*CHROMIUM)
def test_silent_devices_come_first_and_the_filter_finds_others(browser: Browser, gateway: StandIn) -> None:
    names = '[...document.querySelectorAll("#tiles h3")].map((one) => one.textContent).join(" ")'
    opened(browser, gateway)
    gateway.device("cam4")["state"] = "silent"
    gateway.change()
    browser.wait(_says("tiles", "silent for 1.5 s"))
    assert browser.value(names) == "cam4 cam1 cam2 cam3 cam5 cam6"
    browser.click("#tiles-filter")
    browser.call("Input.insertText", text="M2 weather")
    browser.wait(f'{names} === "cam2"')
    browser.call("Input.insertText", text="x")
    browser.wait(_says("devices", "No device or kind matches “M2 weatherx”"))


@pytest.mark.needs(*CHROMIUM)
def test_sixty_devices_fit_a_phone(browser: Browser) -> None:
    gateway = StandIn(network(60))
    try:
        browser.look_like(320, 640)
        opened(browser, gateway)
        assert browser.value('document.querySelectorAll("#tiles > li").length') == 60
        assert browser.value("document.documentElement.scrollWidth") <= 320
        assert browser.complaints == []
    finally:
        gateway.close()


@pytest.mark.needs(*CHROMIUM)
def test_the_crown_follows_an_election_on_a_phone_and_names_stay_text(browser, gateway):
    group = "<img src=x>"
    gateway.state["run"] |= {"name": group + "n" * 70, "architecture": group, "storage": "primary-backup"}
    browser.look_like(320, 640)
    opened(browser, gateway)
    browser.wait(f"{LEADERS}.join() === 'store1, storage, up, primary of g1'")
    gateway.state["leaders"] = {"g1": "", group: "hub"}
    gateway.state["elections"].append(
        {"t": 125.2, "group": group, "device": "hub", "ballot": "2", "previous": "store1"}
    )
    gateway.change()
    browser.wait(f"{ELECTIONS}.length === 2")
    assert browser.value(ELECTIONS) == [
        f"2 min 5 s hub became primary of {group}, after store1 (view 2)",
        "0.5 s store1 became primary of g1 (view 1.00ab)",
    ]
    assert browser.value(LEADERS) == [f"hub, hub, up, primary of {group}"]
    crowns = '[...document.querySelectorAll("#map .crown")].filter((one) => one.getBBox().width).length'
    assert browser.value(f"[{crowns}, document.querySelector('[src=x]')]") == [1, None]
    assert browser.value("document.documentElement.scrollWidth") <= 320
    assert browser.complaints == []


def _says(id_: str, words: str) -> str:
    return f'document.getElementById("{id_}").innerText.includes({words!r})'


@pytest.mark.needs(*CHROMIUM)
@pytest.mark.slow
def test_a_job_is_submitted_followed_and_its_rows_are_seen(browser: Browser, gateway: StandIn) -> None:
    opened(browser, gateway)
    assert gateway.jobs == {}
    browser.click("#jobs summary")
    browser.wait('document.querySelectorAll("#job-ready option").length === 2')
    browser.value("""void (document.getElementById("job-name").value = "hourly",
        document.getElementById("job-name").dispatchEvent(new Event("change")),
        document.getElementById("job-parameters").value = "window=6h")""")
    browser.wait(_says("job-about", "How warm was it?"))
    browser.click("#job-submit")
    browser.wait(_says("job-state", "running"))
    assert gateway.jobs["j1"]["parameters"] == {"window": "6h"}
    browser.wait(_says("job-maps-count", "1 of 2"))
    browser.wait(_says("job-bad", "cam1:7: mine.py:3: KeyError"))
    gateway.jobs["j1"] |= {
        "state": "done",
        "maps_done": 2,
        "reduces_done": 4,
        "rows": 2,
        "chunks": [1, 0, 0, 1],
    }
    browser.wait(_says("job-rows", "<b>cam2"))
    browser.wait(_says("job-rows-count", "2 rows"))
    assert browser.value('document.getElementById("job-csv").href').endswith(
        "/api/v1/jobs/j1/result?format=csv&units=true"
    )
    assert browser.complaints == []


@pytest.mark.needs(*CHROMIUM)
def test_cancelling_needs_confirmation_and_invalid_jobs_show_an_error(
    browser: Browser, gateway: StandIn
) -> None:
    opened(browser, gateway)
    browser.click("#jobs summary")
    browser.wait('document.querySelectorAll("#job-ready option").length === 2')
    browser.click("#job-submit")
    browser.wait(_says("job-state", "running"))
    browser.click("#job-actions button")
    assert gateway.jobs["j1"]["state"] == "running"
    browser.click("#job-actions button")
    browser.wait(_says("job-state", "cancelled"))
    browser.value("""void (document.getElementById("job-name").value = "",
        document.getElementById("job-name").dispatchEvent(new Event("change")),
        document.getElementById("job-source").value = "job = (")""")
    browser.click("#job-submit")
    browser.wait(_says("job-answer", "mine.py:1: SyntaxError"))


@pytest.mark.needs(*CHROMIUM)
def test_a_dead_process_reused_numbers_and_dead_letters_are_shown(browser, gateway):
    gateway.device("hub")["failed"] = {"mosquitto": "killed by SIGKILL"}
    gateway.device("cam1")["reused_numbers"] = 3
    letter = {"at": 9.0, "door": "http", "device": "a", "count": 1, "reason": "its number is -1"}
    gateway.state["dead_letters"] = [letter]
    opened(browser, gateway)
    browser.click('.device[aria-label^="cam1,"]')
    browser.wait(_says("panel-facts", "3, all kept"))
    browser.wait(_says("dead-letters", "its number is -1"))
    browser.wait(_says("count-up", "8"))
    browser.click(HUB)
    browser.wait(_says("panel-facts", "killed by SIGKILL"))
    browser.click(ACTION)
    browser.wait(_says("count-up", "9"))
    assert gateway.faults == [{"fault": "restart", "device": "hub"}]
    assert browser.complaints == []


@pytest.mark.needs(*CHROMIUM)
def test_the_panel_offers_the_end_of_a_fault_on_its_device(browser: Browser, gateway: StandIn) -> None:
    gateway.device("hub")["up"] = False
    gateway.state["faults"] = [
        {
            "text": f"{kind} {name}",
            "fault": {"fault": kind, "device": name},
            "undo": {"fault": undo, "device": name},
        }
        for kind, undo, name in (("empty-battery", "recharge", "hub"), ("skew-clock", "skew-clock", "cam1"))
    ]
    gateway.change()
    opened(browser, gateway)
    browser.click(HUB)
    browser.wait('document.getElementById("panel-actions").textContent.trim() === "End empty-battery"')
    assert browser.complaints == []
