"""The gallery and its routes on a real service, with a read token."""

from base64 import b64encode
from contextlib import closing
from datetime import datetime
from zoneinfo import ZoneInfo

import httpx
import pytest

from tests.gateway.dashboard.devtools import CHROMIUM, Browser
from tests.gateway.dashboard.page import LIVE, THUMBNAILS, shows
from tests.gateway.dashboard.stand_in import PHOTOGRAPH
from tests.gateway.ingest.http.contract import Contract
from tests.gateway.ingest.http.hosting import document
from tests.gateway.service.served import served
from tests.waiting import PATIENCE_S, until

pytestmark = [pytest.mark.linux, pytest.mark.smoke]

ZONE = "Europe/Berlin"
SMALL, BROKEN = PHOTOGRAPH.read_bytes(), b"\xff\xd8\xff broken"
LARGE = (PHOTOGRAPH.parent / "large/16-owl.jpg").read_bytes()
NEST = [
    ("2023-02-01 12:00", "photograph", SMALL),
    ("2024-06-09 12:00", "photograph", SMALL),
    ("2024-10-27 00:00", "photograph", LARGE),  # this day has 25 hours
    ("2024-10-27 12:00", "infrared", BROKEN),
    ("2024-10-27 12:00", "photograph", SMALL),
    ("2024-10-27 23:59", "photograph", SMALL),
    ("2024-10-28 00:00", "photograph", SMALL),
]
TIMES = '[...document.querySelectorAll("#pictures time")].map((time) => time.textContent.slice(0, 5))'


def seconds(local_time):
    return datetime.fromisoformat(local_time).replace(tzinfo=ZoneInfo(ZONE)).timestamp()


def send(service, device, rows):
    batch = [
        document(1, device, kind=kind, t_event=seconds(time), payload=b64encode(payload).decode())
        for time, kind, payload in rows
    ]
    with client(service, "admin") as http:
        until(lambda: http.post("/api/v1/observations", json=batch).is_success)


def token(service, role):
    return (service.folder / f"tokens/{role}.token").read_text().strip()


def client(service, role="read"):
    headers = {"Authorization": f"Bearer {token(service, role)}"}
    return httpx.Client(base_url=service.url, headers=headers, timeout=PATIENCE_S)


@pytest.fixture(scope="module")
def service(tmp_path_factory):
    with served(tmp_path_factory.mktemp("gallery") / "data", "--pack", "--replicas", "1") as started:
        send(started, "nest", [*NEST, ("2024-08-01 12:00", "photograph", b"no picture")])
        yield started


@pytest.mark.parametrize("limit", [1, 2, 7])
def test_pages_have_every_picture_once_in_order(service, limit):
    listed, after = [], ""
    with client(service) as http:
        Contract(http)
        while after is not None:
            page = http.get("/api/v1/devices/nest/pictures", params={"limit": limit, "after": after}).json()
            assert 1 <= len(page["pictures"]) <= limit
            listed += [(row["t_event"], row["kind"], row["size_bytes"]) for row in page["pictures"]]
            after = page["next"]
    assert listed == [(seconds(time), kind, len(payload)) for time, kind, payload in NEST]


def test_a_kind_an_unknown_device_and_a_bad_cursor(service):
    with client(service) as http:
        (broken,) = http.get("/api/v1/devices/nest/pictures?kind=infrared").json()["pictures"]
        assert "No preview" in http.get(f"/api/v1/thumbnails/{broken['key']}").text
        assert http.get("/api/v1/devices/nobody/pictures").json() == {"pictures": [], "next": None}
        assert http.get("/api/v1/devices/nest/pictures?after=x").status_code == 422


def test_a_deleted_picture_has_no_thumbnail(service):
    send(service, "roof", [NEST[2]])
    with client(service, "admin") as http:
        (picture,) = http.get("/api/v1/devices/roof/pictures").json()["pictures"]
        address = f"/api/v1/thumbnails/{picture['key']}"
        condition = {"If-None-Match": http.get(address).headers["etag"]}
        assert http.get(address, headers=condition).status_code == 304
        preview = http.post("/api/v1/deletions/preview", json={"device": "roof"}).json()
        http.post("/api/v1/deletions", json=preview["part"]).raise_for_status()
        assert http.get(address, headers=condition).status_code == 404
        http.post("/api/v1/deletions/complete", json={"device": "roof"}).raise_for_status()


def step(browser, direction, day, times):
    browser.wait(f'document.getElementById("day-{direction}").href.endsWith("{day}")')
    browser.click(f"#day-{direction}")
    browser.wait(f'document.getElementById("day").value === "{day}" && {TIMES}.join(" ") === "{times}"')


@pytest.mark.needs(*CHROMIUM)
def test_a_reader_browses_local_days_on_a_phone(service, tmp_path):
    send(service, "pond", [(f"2024-05-01 0{n // 60}:{n % 60:02}", "photograph", BROKEN) for n in range(121)])
    with closing(Browser(tmp_path)) as browser:
        browser.look_like(320, 640)
        browser.call("Emulation.setTimezoneOverride", timezoneId=ZONE)
        sign_in = f'sessionStorage.setItem("birdhouse-token", "{token(service, "read")}")'
        browser.call("Page.addScriptToEvaluateOnNewDocument", source=sign_in)
        browser.open(service.url)
        browser.wait(f"{LIVE} && {THUMBNAILS}.length")
        browser.click('#tiles [href="#device=nest"]')
        step(browser, "previous", "2024-10-27", "00:00 12:00 12:00 23:59")
        browser.wait(f'{THUMBNAILS}.filter((image) => image.closest("#pictures")).length === 4')
        assert browser.value("document.documentElement.scrollWidth") <= 320

        browser.click("#pictures button")
        browser.wait('document.querySelector("#viewer-image:not([hidden])").naturalWidth === 1156')
        browser.press("ArrowRight")
        browser.wait('document.getElementById("viewer").innerText.includes("2 of 4 · Could not show it")')
        browser.click("#viewer-close")
        browser.wait("history.state === null")

        step(browser, "previous", "2024-06-09", "12:00")
        step(browser, "previous", "2023-02-01", "12:00")
        step(browser, "next", "2024-06-09", "12:00")

        browser.value('location.hash = "device=pond&day=nonsense"')
        browser.wait(f"{TIMES}.length === 120")
        browser.click("#pictures li:last-child button")
        browser.wait(shows("#viewer", "120 of 121"))
        browser.press("ArrowRight")
        browser.wait(shows("#viewer", "02:00:00 · 121 of 121"))
        browser.value("history.back()")
        browser.wait('!document.getElementById("viewer").open')
        assert browser.value("location.hash") == "#device=pond&day=nonsense"
        browser.click("#pictures-more")
        browser.wait(f'{TIMES}.length === 121 && document.getElementById("pictures-more").hidden')
        assert browser.complaints == []


@pytest.mark.needs(*CHROMIUM)
def test_the_gallery_stays_in_the_range_and_a_tap_zooms_to_its_place(service, tmp_path):
    with closing(Browser(tmp_path)) as browser:
        browser.look_like(320, 640)
        browser.call("Emulation.setTimezoneOverride", timezoneId=ZONE)
        browser.open(f"{service.url}/dashboard/#token={token(service, 'read')}")
        browser.wait(LIVE)
        for link, day in [
            ("day=2024-06-09", "2024-06-09"),
            ("since=2024-06-09T06:00&until=2024-06-10", "2024-06-09"),
            ("since=2024-06-01&until=2024-06-20", "2024-06-09"),
            ("span=week", "2024-10-28"),
            ("since=2024-10-20&until=2024-10-28", "2024-10-27"),
        ]:
            browser.value(f"""new Promise((resolve) => {{
                addEventListener("hashchange", resolve);
                location.hash = "device=nest&{link}";
            }}).then(() => null)""")
            assert browser.value('document.getElementById("day").value') == day

        browser.wait(f"{TIMES}.length === 4")
        browser.click("#pictures button")
        browser.wait('document.querySelector("#viewer-image:not([hidden])").naturalWidth === 1156')
        box = 'document.getElementById("viewer-image").getBoundingClientRect().toJSON()'
        fitted = browser.value(box)
        tap = {"x": 240, "y": round(fitted["y"] + fitted["height"] / 2) + 20}
        for kind in ("mousePressed", "mouseReleased"):
            browser.call("Input.dispatchMouseEvent", type=kind, button="left", clickCount=1, **tap)
        zoomed = browser.value(box)
        assert tap["x"] - zoomed["x"] == pytest.approx(1156 * 240 / 320, abs=1)
        assert tap["y"] - zoomed["y"] == pytest.approx(zoomed["height"] / 2 + 20 * 1156 / 320, abs=3)
