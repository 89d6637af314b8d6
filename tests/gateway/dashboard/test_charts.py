"""The charts of a real service in a real browser, on a laptop and on a phone."""

import json
import math
import time
from contextlib import closing
from datetime import datetime
from itertools import pairwise
from zoneinfo import ZoneInfo

import httpx
import pytest

from tests.gateway.dashboard.devtools import CHROMIUM, Browser
from tests.gateway.ingest.http.hosting import document
from tests.gateway.service.served import served
from tests.waiting import PATIENCE_S, until

pytestmark = [pytest.mark.linux, pytest.mark.integration, pytest.mark.needs(*CHROMIUM)]

ZONE = "Europe/Berlin"
SCREENS = {"laptop": (1280, 800), "phone": (360, 740)}
MARKUP = "<b>x</b>&y=1"
FUTURE_S = 7_258_158_000  # noon on 1 January 2200


def seconds(local_time):
    return datetime.fromisoformat(local_time).replace(tzinfo=ZoneInfo(ZONE)).timestamp()


def token(service, role):
    return (service.folder / f"tokens/{role}.token").read_text().strip()


def readings():
    """Yield the device, the kind, the time and the payload of each reading."""
    start_s = seconds("2024-12-01")
    for n in range(14 * 288):  # every five minutes, with an outage on 5 December
        celsius = {1000: 80, 3000: -30}.get(n, round(15 - 5 * math.cos(n * math.tau / 288), 1))
        if n // 288 != 4:
            yield "greenhouse", "temperature", start_s + 300 * n, {"value": celsius, "unit": "°C"}
    yield "greenhouse", "temperature", seconds("2024-12-31 12:00"), {"value": 7, "unit": "°C"}
    yield "greenhouse", "temperature", seconds("2024-12-31 13:00"), 8
    door = {"01 08:00": "closed", "14 12:00": "open", "14 12:05": "closed", "14 18:00": "open"}
    for moment, state in door.items():
        yield "shed", "door", seconds(f"2024-12-{moment}"), {"value": state}
    for n in range(3):
        time_s = seconds("2024-12-14 06:00") + n * 6 * 3600
        yield "multi", "climate", time_s, {"temperature": 20 + n, "humidity": 56 - n, MARKUP: MARKUP}
        yield "meter", "energy", time_s, 4711.46 + n * 0.04
    yield "lone", "level", seconds("2024-12-14 12:00"), {"value": 5, "log": "x" * 1500}
    for hour, state in {2: "open", 6: None, 7: None, 12: "open", 14: "closed", 18: None}.items():
        yield "gate", "door", seconds("2024-12-14") + hour * 3600, {"value": state}
    yield "gate", "door", seconds("2024-12-16 12:00"), {"value": "open"}
    for hour in range(24):
        yield "tank", "level", seconds("2024-12-14") + hour * 3600, None if 8 < hour < 15 else hour
    yield "well", "level", seconds("2024-12-13 12:00"), {"level": None, "x": 1, "y": 2}
    yield "well", "level", seconds("2024-12-14 12:00"), {"level": 3, "x": 1, "y": 2}
    for n in range(2880):  # so many that they are reduced to intervals
        state = None if 6 * 120 <= n < 12 * 120 else "open"
        yield "hatch", "door", seconds("2024-12-14") + n * 30, {"value": state}
    for time_s in (seconds("2024-12-14 06:00"), FUTURE_S, FUTURE_S + 3600):
        yield "ahead", "door", time_s, {"value": "open"}
    yield "ahead", "level", seconds("2024-12-14 12:00"), 3
    for hour in range(25):
        time_s = seconds("2024-12-14") + hour * 3600
        yield "pair", "current", time_s, {"celsius": 10.055556, "time": time_s}
        yield "pair", "exact", time_s, {"celsius": 21.0625, "due": time_s + 60}
        yield "pair", "several", time_s, {"ts": time_s * 1000, "x": 1, "y": 2}
        if 6 <= hour <= 12:
            yield "pair", "stopped", time_s, hour
    for n in range(70):
        yield "many", f"k{n:02}", seconds("2024-12-14 12:00"), n


@pytest.fixture(scope="module")
def service(tmp_path_factory):
    with served(tmp_path_factory.mktemp("charts") / "data", "--replicas", "1") as started:
        rows = [
            document(n, device, kind=kind, t_event=time_s, payload=payload)
            for n, (device, kind, time_s, payload) in enumerate(readings())
        ]
        headers = {"Authorization": f"Bearer {token(started, 'admin')}"}
        with httpx.Client(base_url=started.url, headers=headers, timeout=PATIENCE_S) as http:
            for start in range(0, len(rows), 500):
                batch = rows[start : start + 500]
                until(lambda batch=batch: http.post("/api/v1/observations", json=batch).is_success)
        until(lambda: b"k69" in started.request("/api/v1/series?device=many"))
        yield started


@pytest.fixture(scope="module")
def chromium(tmp_path_factory):
    with closing(Browser(tmp_path_factory.mktemp("browser"))) as browser:
        yield browser


@pytest.fixture(params=SCREENS)
def page(request, service, chromium):
    with chromium.new_tab():
        yield ChartPage(chromium, service, request.param)
        assert chromium.complaints == []


class ChartPage:
    """A device's page, and its first chart."""

    def __init__(self, browser, service, screen):
        self.browser = browser
        self.url = service.url
        self.is_phone = screen == "phone"
        self.width, height = SCREENS[screen]
        browser.look_like(self.width, height)
        browser.call("Emulation.setTouchEmulationEnabled", enabled=self.is_phone)
        browser.call("Emulation.setTimezoneOverride", timezoneId=ZONE)
        sign_in = f'sessionStorage.setItem("birdhouse-token", "{token(service, "read")}")'
        browser.call("Page.addScriptToEvaluateOnNewDocument", source=sign_in)

    def open(self, link, readout):
        self.browser.open(f"{self.url}/dashboard/#{link}")
        self.expect(readout)
        assert self.browser.value("document.documentElement.scrollWidth") <= self.width

    def expect(self, text, selector=".readout"):
        self.browser.wait(f'document.querySelector("{selector}").innerText.includes({json.dumps(text)})')

    def texts(self, selector):
        return self.browser.value(f'[...document.querySelectorAll("{selector}")].map((n) => n.textContent)')

    def choose(self, selector, value):
        self.browser.value(
            f"""(() => {{
                const control = document.querySelector("{selector}");
                control.value = {json.dumps(value)};
                control.dispatchEvent(new Event("change"));
            }})()"""
        )

    def box(self, selector):
        self.browser.value('document.querySelector(".plot").scrollIntoView({ block: "center" })')
        return self.browser.value(f'document.querySelector("{selector}").getBoundingClientRect().toJSON()')

    def at_hour(self, hour):
        """The point of this hour in the chart of a day."""
        axis = self.box(".plot .grid")
        return {"x": axis["x"] + axis["width"] * hour / 24, "y": axis["y"] - 10}

    def lines(self, card="#series li"):
        """The hours at which each line begins and ends, in the chart of a day."""
        axis = self.box(f"{card} .grid")
        lines = f'[...document.querySelector("{card}").querySelectorAll(".spark")]'
        boxes = self.browser.value(f"{lines}.map((line) => line.getBoundingClientRect().toJSON())")
        hour_width = axis["width"] / 24
        return [[round((box[side] - axis["x"]) / hour_width) for side in ("left", "right")] for box in boxes]

    def point(self, hour):
        """Move the mouse there, or touch it on a phone."""
        if self.is_phone:
            self.browser.call("Input.dispatchTouchEvent", type="touchStart", touchPoints=[self.at_hour(hour)])
            self.browser.call("Input.dispatchTouchEvent", type="touchEnd", touchPoints=[])
        else:
            self.browser.call("Input.dispatchMouseEvent", type="mouseMoved", **self.at_hour(hour))


def test_any_day_or_range_can_be_chosen_by_link_and_by_form(page):
    page.open("device=greenhouse&day=2024-12-14", "10 to 20 °C from 14 Dec 2024, 00:00:00 to 14 Dec")
    assert page.box(".plot svg")["width"] > 0.85 * page.width
    page.browser.click("#range-earlier")
    page.expect("from 13 Dec 2024, 00:00:00 to 13 Dec 2024, 23:55:00")
    page.choose("#range-day", "2024-12-04")
    page.expect("10 to 80 °C from 4 Dec 2024")
    page.choose("#range-since", "2024-12-04T18:00")
    page.expect("10 to 15 °C from 4 Dec 2024, 18:00:00 to 4 Dec 2024, 23:55:00")
    link = page.browser.value("location.hash")
    assert link == "#device=greenhouse&since=2024-12-04T17:00:00Z&until=2024-12-04T23:00:00Z"
    page.browser.value("history.back()")
    page.expect("10 to 80 °C from 4 Dec 2024")
    page.open(
        "device=greenhouse&since=2024-12-02&until=2024-12-02T06:00+02:00", "00:00:00 to 2 Dec 2024, 04:55"
    )


def test_an_empty_day_and_a_wrong_link_say_so(page):
    page.open("device=greenhouse&day=2024-02-31", "7 to 8 °C")
    page.expect('not "2024-02-31"', "#range-problem")
    page.expect("In °C. Drawn as sent: 1 reading without a unit.", ".note")
    page.choose("#range-day", "2024-12-05")
    page.expect("No readings in this range.", ".note")
    assert page.texts(".plot svg") == []
    page.browser.click(".note a")
    page.expect("7 to 8 °C from 31 Dec 2024, 12:00:00")


def test_a_value_is_read_by_pointer_and_by_keyboard(page):
    page.open("device=meter&day=2024-12-14", "4,711.46 to 4,711.54")
    assert page.texts(".level") == ["4,711.46", "4,711.48", "4,711.5", "4,711.52", "4,711.54"]
    page.point(11)
    page.expect("4,711.5 at 14 Dec 2024, 12:00:00")
    page.browser.value('document.querySelector(".plot").focus()')
    page.browser.press("ArrowRight")
    page.expect("4,711.54 at 14 Dec 2024, 18:00:00")
    page.browser.press("Home")
    page.expect("4,711.46 at 14 Dec 2024, 06:00:00")
    assert page.browser.value('document.querySelector(".plot").ariaValueText') == page.texts(".readout")[0]


def test_dragging_zooms_with_a_mouse_and_reads_values_with_a_finger(page):
    page.open("device=meter&day=2024-12-14", "4,711.46 to 4,711.54")
    start, end = page.at_hour(9), page.at_hour(18.2)
    if page.is_phone:
        for kind, points in (("touchStart", [start]), ("touchMove", [end]), ("touchEnd", [])):
            page.browser.call("Input.dispatchTouchEvent", type=kind, touchPoints=points)
        page.expect("4,711.54 at 14 Dec 2024, 18:00:00")
        assert page.browser.value("location.hash") == "#device=meter&day=2024-12-14"
    else:
        for kind, point in (("mousePressed", start), ("mouseMoved", end), ("mouseReleased", end)):
            page.browser.call("Input.dispatchMouseEvent", type=kind, button="left", clickCount=1, **point)
        page.browser.wait('document.querySelectorAll(".plot svg > circle").length === 2')
        assert page.texts(".level")[0] == "4,711.5"


def test_a_long_range_keeps_extremes_and_gaps(page):
    page.open("device=greenhouse&since=2024-12-01&until=2024-12-15", "-30 to 80 °C")
    assert page.texts(".level") == ["-50", "0", "50", "100"]
    assert len(page.texts(".spark")) == len(page.texts(".band")) == 2
    lowest, peak = page.box(".plot .grid")["y"], page.box(".band")["y"]
    highest = page.box(".plot .grid:nth-of-type(4)")["y"]
    assert round(-50 + 150 * (lowest - peak) / (lowest - highest)) == 80


def test_states_are_steps_that_hold_until_the_next_reading(page):
    page.open("device=shed&day=2024-12-14", "closed, open")
    assert page.texts(".level") == ["closed", "open"]
    line = page.browser.value('document.querySelector(".spark").getAttribute("d")')
    assert set(filter(str.isalpha, line)) == set("MHV")
    assert page.lines() == [[0, 18]]
    page.point(11)
    page.expect("closed from 1 Dec 2024, 08:00:00")
    page.point(17)
    page.expect("closed from 14 Dec 2024, 12:05:00")
    page.point(22)
    page.expect("No value at 14 Dec 2024, 2")
    page.choose("#range-day", "2024-12-10")
    page.expect("closed from ")
    page.browser.wait('document.querySelector(".plot .time").textContent === "10 Dec"')
    assert page.lines() == [[0, 24]]


@pytest.mark.parametrize(
    ("device", "lines", "failed_hour"),
    [("gate", [[2, 6], [12, 18]], 9), ("tank", [[0, 8], [15, 23]], 11), ("hatch", [[0, 6], [12, 24]], 9)],
    ids=["states", "numbers", "intervals"],
)
def test_a_line_and_the_cursor_end_at_a_failed_reading(page, device, lines, failed_hour):
    page.open(f"device={device}&day=2024-12-14", "with gaps")
    assert page.lines() == lines
    page.point(failed_hour + 0.5)
    page.expect(f"No value at 14 Dec 2024, {failed_hour:02}:")


def test_a_state_from_before_the_range_ends_at_a_failed_reading(page):
    page.open(
        "device=gate&since=2024-12-14T04:00&until=2024-12-14T10:00",
        "open from 14 Dec 2024, 04:00:00 to 14 Dec 2024, 06:00:00",
    )


@pytest.mark.parametrize(
    "link",
    ["gate&day=2024-12-15", "shed&day=2024-12-20", "ahead&day=2199-01-01"],
    ids=["after a failure", "after the last reading", "in the future"],
)
def test_no_state_is_drawn_on_a_day_without_a_measurement(page, link):
    page.browser.open(f"{page.url}/dashboard/#device={link}")
    page.expect("No readings in this range.", ".note")
    assert page.texts("#series li:first-child .spark") == []


def test_no_other_field_is_drawn_for_a_value_that_has_failed(page):
    page.browser.open(f"{page.url}/dashboard/#device=well&day=2024-12-13")
    page.expect("Not shown: 1 reading", ".note")
    assert page.texts(".plot svg") == []


def test_a_line_ends_at_the_present_and_a_clock_that_is_ahead_hides_no_chart(page):
    page.open("device=ahead&span=all", "with gaps")
    first_s = seconds("2024-12-14 06:00")
    share = page.box(".spark")["width"] / page.box(".plot .grid")["width"]
    assert share == pytest.approx((time.time() - first_s) / (FUTURE_S - first_s), abs=0.001)
    assert len(page.texts("#series li:first-child svg > circle")) == 3
    page.open("device=ahead", "open from 14 Dec 2024, 06:00:00 to 14 Dec 2024, 12:00:00")


@pytest.mark.parametrize("span", ["day", "all"])
def test_a_series_that_has_stopped_ends_early_on_the_axis_of_the_others(page, span):
    page.open(f"device=pair&span={span}", "from 14 Dec")
    assert page.lines() == [[0, 24]]
    stopped = "#series li:last-child"
    page.browser.value(f'document.querySelector("{stopped}").scrollIntoView()')
    page.expect("6 to 12", f"{stopped} .readout")
    assert page.lines(stopped) == [[6, 12]]


def test_a_reading_is_shown_without_its_own_time_and_the_digits_of_a_conversion(page):
    page.open("device=pair", "10.06 °C from")
    assert page.texts("#series .value") == ["10.06 °C", "21.0625 °C", "1 (x)", "12"]
    assert page.texts("#series .fields") == ["", "celsius 21.0625, due 1734217260", "x 1, y 2", ""]
    assert page.texts("#series li:first-child .level") == ["10.06"]
    several = "#series li:nth-child(3)"
    page.browser.value(f'document.querySelector("{several}").scrollIntoView()')
    page.expect("1 from 14 Dec", f"{several} .readout")
    assert page.texts(f"{several} option") == ["x", "y"]


@pytest.mark.parametrize(
    ("device", "kind", "heading_end", "row_end"),
    [
        ("pair", "exact", "n,mean (°C),min (°C),max (°C)", ",21.0625"),
        ("pair", "*", "n,mean,min,max,unit of readings", ",10.055556,°C"),
        ("greenhouse", "temperature", "n,mean,min,max,unit of readings", ",none or °C"),
        ("meter", "energy", "n,mean,min,max", ",4711.46"),
    ],
    ids=["one unit", "several kinds", "some without a unit", "no unit"],
)
def test_the_csv_of_a_job_names_units_on_request(service, device, kind, heading_end, row_end):
    job = {"name": "hourly", "parameters": {"device": device, "kind": kind}}
    job_id = json.loads(service.patiently("/api/v1/jobs", json.dumps(job).encode()))["id"]
    address = f"/api/v1/jobs/{job_id}/result?format=csv"
    assert service.patiently(address).decode().splitlines()[0] == "device,kind,window,n,mean,min,max"
    heading, row, *_ = service.request(f"{address}&units=true").decode().splitlines()
    assert heading.endswith(heading_end)
    assert row.endswith(row_end)


def test_a_field_is_chosen_by_link_and_by_menu_and_its_text_stays_text(page):
    page.open("device=multi&field.climate=humidity", "54 to 56")
    assert page.texts("#series option") == ["(default)", MARKUP, "humidity", "temperature"]
    page.choose("#series select", MARKUP)
    page.expect(MARKUP)
    assert page.texts(".level") == [MARKUP]
    assert page.texts("#series b") == [MARKUP]
    page.open("device=multi", "20 to 22")
    assert page.browser.value('document.querySelector("#series select").value') == "temperature"


@pytest.mark.parametrize("span", ["day", "all"])
def test_one_long_reading_has_a_value_and_a_time_axis(page, span):
    page.open(f"device=lone&span={span}", "5 at 14 Dec 2024, 12:00:00")
    assert page.texts("#series .value") == page.texts(".level") == ["5"]
    assert len(page.texts(".plot .time")) >= 2
    assert "12:00" in page.texts(".plot .time")


def test_every_stored_kind_has_a_chart(page):
    page.open("device=many", "0 at 14 Dec")
    page.expect("no latest value for the last 6 kinds", "#readings-note")
    assert sorted(page.texts("#series h3")) == [f"k{n:02}" for n in range(70)]
    page.browser.value('document.querySelector("#series li:last-child").scrollIntoView()')
    page.expect("69 at 14 Dec", "#series li:last-child .readout")


RANGES = [
    (0.013, 0.017), (-3, 7), (0, 1), (5, 5), (0, 0), (-0.3, -0.1), (1e-9, 3e-9), (1e15, 1e15 + 1),
    (0.3, 0.1 + 0.2), (123456789.001, 123456789.002), (-1.7e308, 1.7e308), (0, 5e-324), (999.9, 1000.1),
    (0.1 + 0.2, 0.4),
]  # fmt: skip


def test_axes_are_true_for_any_range(page):
    page.open("device=lone", "5 at 14 Dec 2024, 12:00:00")

    def ticks(call):
        return page.browser.value(f'import("./chart-axes.js").then((axes) => axes.{call})')

    for low, high in RANGES:
        levels = ticks(f"valueTicks({low}, {high})")
        values = [float(value) for value, _ in levels]
        assert [float(text.replace(",", "")) for _, text in levels] == values == sorted(set(values))
        assert values[0] <= low <= high <= values[-1], levels
        assert values[-1] / 4 - values[0] / 4 <= high - low, levels
    long_day = ticks(f"timeTicks({seconds('2024-10-27')}, {seconds('2024-10-28')}, 5)")
    assert long_day[1] == [seconds("2024-10-27 06:00"), "06:00"]
    assert [text for _, text in long_day] == ["27 Oct", "06:00", "12:00", "18:00", "28 Oct"]
    for exponent in range(1, 30):
        times = [time_s for time_s, _ in ticks(f"timeTicks(1e9, 1e9 + {2**exponent}, 4)")]
        assert times
        assert all(later - earlier >= 0.9 * 2**exponent / 4 for earlier, later in pairwise(times))
