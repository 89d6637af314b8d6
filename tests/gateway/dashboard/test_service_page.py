"""The dashboard of a real service, on a laptop and a phone: the first reading, broken sensors, and jobs."""

import json
import os
import shutil
import subprocess
import sys
import time
from contextlib import closing
from pathlib import Path
from urllib.parse import quote

import httpx
import pytest

from tests.gateway.dashboard.devtools import CHROMIUM, Browser
from tests.gateway.dashboard.page import LIVE, enter_token, shows, text_of
from tests.gateway.dashboard.stand_in import PHOTOGRAPH
from tests.gateway.service.served import served
from tests.waiting import PATIENCE_S, until

pytestmark = [pytest.mark.linux, pytest.mark.integration, pytest.mark.needs(*CHROMIUM)]

SCREENS = {"laptop": (1280, 800), "phone": (360, 740)}
TILES = '[...document.querySelectorAll("#tiles h3")].map((name) => name.textContent)'
MARKUP = "<img src=x>"
NINE_DAYS_S = 9 * 86400


@pytest.fixture(scope="module")
def chromium(tmp_path_factory):
    with closing(Browser(tmp_path_factory.mktemp("browser"))) as browser:
        yield browser


@pytest.fixture(params=SCREENS)
def browser(chromium, request):
    with chromium.new_tab():
        chromium.look_like(*SCREENS[request.param])
        yield chromium


def post(service, topic, body, prefix="birdhouse/"):
    """Return the status of a message, once the service can take it."""

    def attempt():
        url = f"{service.url}/api/v1/topics/{prefix}{topic}"
        headers = service.bearer("ingest")
        status = httpx.post(
            url, content=body, headers=headers, timeout=PATIENCE_S, trust_env=False
        ).status_code
        return status != 503 and status

    return until(attempt)


def tile(device):
    return f'#tiles [href="#device={device}"]'


def assert_fits(browser):
    """Nothing is off the screen or cut off, and no message has become an element."""
    cut_off = """[...document.querySelectorAll("#tiles :is(dt, dd, p), .letters li, pre")]
        .filter((node) => node.scrollWidth > node.clientWidth).map((node) => node.innerText)"""
    assert browser.value(cut_off) == []
    assert browser.value("document.documentElement.scrollWidth <= innerWidth")
    assert browser.value('document.querySelector("[src=x]")') is None


def run_commands(folder, commands):
    """Run the commands in one shell, as a user who pastes them."""
    folder.mkdir()
    shutil.copy(PHOTOGRAPH, folder / "picture.jpg")
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    script = "\n".join(commands)
    subprocess.run(["bash", "-ec", script], cwd=folder, env=os.environ | {"PATH": path}, check=True)


@pytest.mark.needs("mosquitto_pub")
@pytest.mark.parametrize("protocol", ["curl", "mqtt"])
def test_the_empty_page_leads_to_a_reading_with_a_unit(chromium, tmp_path, protocol):
    with served(tmp_path / "my data", "--replicas", "1") as service, chromium.new_tab():
        chromium.look_like(*SCREENS["phone"])
        chromium.open(service.link("read"))
        chromium.wait(shows("#first-reading", "No readings yet"))
        assert_fits(chromium)
        assert "birdhouse_" not in chromium.value("document.body.innerHTML")
        commands = [chromium.value(text_of(f"#example-{name} pre")) for name in (protocol, "picture")]
        run_commands(tmp_path / "shell", commands)
        chromium.wait(shows(tile("garden"), "21.5 °C"))
        chromium.wait('document.querySelector("#tiles .thumbnail").naturalWidth')
        assert "No readings yet" not in chromium.value("document.body.innerText")


@pytest.mark.needs("mosquitto_pub")
def test_the_commands_add_a_device_if_the_shared_token_is_off(tmp_path):
    folder = tmp_path / "my data"
    with served(folder, "--replicas", "1"), (folder / "cluster.toml").open("a") as settings:
        settings.write("\n[ingest]\nshared_token = false\n")
    with served(folder) as service:
        commands = json.loads(service.request("/api/v1/state"))["examples"]
        assert [name for name, command in commands.items() if "$TOKEN" not in command] == ["token"]
        run_commands(tmp_path / "shell", commands.values())
        garden = json.loads(service.request("/api/v1/devices/garden"))
        assert garden["kept"] == 3


@pytest.fixture(scope="module")
def farm(tmp_path_factory):
    """A service with sensors that work, and with some that have broken in different ways."""
    with served(tmp_path_factory.mktemp("farm") / "farm", "--replicas", "1") as service:
        old = {"value": 4.5, "unit": "°C", "time": time.time() - NINE_DAYS_S}
        for topic, body in [
            ("attic/temperature", '{"value": 20, "unit": "°C"}'),
            ("barn/temperature", json.dumps(old)),
            ("barn/humidity", '{"value": 56, "unit": "%"}'),
            ("boiler/pressure", json.dumps({"value": 5, "unit": "bar", "log": "x" * 1500})),
            ("boiler/energy_since_installation", '{"value": 123456789.25, "unit": "kWh"}'),
            ("climate/air", '{"temperature": 22.5, "humidity": 56, "pressure": 1012}'),
            ("climate/fan", "OFF"),
            ("climate/window", "open"),
            ("well/temperature", "18.5"),
            ("well/temperature", "nan"),
            *((f"mast/level{number}", "1") for number in range(70)),
        ]:
            assert post(service, topic, body) == 200
        assert post(service, "pump/flow", "") == 400
        assert post(service, "stray", "7", prefix="") == 404
        for _ in range(14):
            assert post(service, "attic/temperature", '{"value":21.') == 400
        assert post(service, "attic/temperature", '{"value":' + MARKUP) == 400
        yield service


def test_sensors_in_trouble_come_first_with_their_reason_and_last_message(browser, farm):
    browser.open(farm.link("read"))
    browser.wait(shows("header", "3 of 7 devices in trouble\n2 refused, 1 sending no value"))
    assert browser.value(TILES) == ["attic", "pump", "well", "barn", "boiler", "climate", "mast"]
    for device, phrases in {
        "attic": ["refused", "JSON", MARKUP, "20 °C", "ago"],
        "pump": ["refused", "empty"],
        "well": ["sending no value", "nan", "18.5"],
        "barn": ["working"],
    }.items():
        text = browser.value(text_of(tile(device)))
        assert [phrase for phrase in phrases if phrase not in text] == [], text
    assert_fits(browser)
    browser.click(tile("attic"))
    browser.wait(shows("#device-problems", MARKUP))
    assert "birdhouse/attic/temperature" in browser.value(text_of("#device-problems"))
    assert_fits(browser)
    assert browser.complaints == []


def test_an_old_value_shows_its_age_and_no_kind_is_hidden(browser, farm):
    browser.open(farm.link("read"))
    browser.wait(LIVE)
    values = browser.value(text_of(f"{tile('barn')} dl")).split("\n")
    assert values == ["humidity", "56 %", "temperature", "4.5 °C", "9 d ago"]
    assert "5 bar" in browser.value(text_of(tile("boiler")))
    values = browser.value(text_of(f"{tile('climate')} dl")).split("\n")
    assert values == ["air", "temperature 22.5, humidity 56, pressure 1012", "fan", "off", "window", "open"]
    assert "and 66 more" in browser.value(text_of(tile("mast")))


def test_a_full_tile_shows_the_reading_before_the_battery_and_the_link(chromium, tmp_path):
    message = {"battery": 97, "linkquality": 80, "tamper": False, "voltage": 3000, "water_leak": True}
    with served(tmp_path / "home", "--replicas", "1") as service, chromium.new_tab():
        post(service, "sink", json.dumps(message), prefix="zigbee2mqtt/")
        chromium.open(service.link("read"))
        chromium.wait(shows(tile("sink"), "and 1 more"))
        assert "leak" in chromium.value(text_of(f"{tile('sink')} dt"))


def test_dead_letters_are_shown_by_sender(browser, farm):
    browser.open(farm.link("read"))
    browser.wait(shows("header", "Dead letters from 3 senders"))
    browser.click("#summary-letters")
    browser.wait('document.getElementById("h-dead-letters").getBoundingClientRect().bottom < innerHeight')
    attic, pump, stray = browser.value(
        '[...document.querySelectorAll("#dead-letters li")].map((li) => li.innerText)'
    )
    assert attic.startswith("attic\n\n15 messages")
    assert attic.endswith(MARKUP)
    assert stray.startswith("stray\n\n1 message")
    assert pump.startswith("pump\n\n1 message")
    assert_fits(browser)


def test_a_refused_sender_is_shown_until_it_has_a_token(browser, tmp_path):
    topic = f"{'long' * 20}/{MARKUP}"
    with served(tmp_path / "data", "--replicas", "1") as service:
        browser.open(service.link("read"))
        for _ in range(2):
            httpx.post(f"{service.url}/api/v1/topics/{quote(topic)}", content="1", trust_env=False)
        browser.wait(shows("header", "1 sender without a valid token"))
        browser.wait(shows("#refused-senders", "2 attempts"))
        text = browser.value(text_of("#refused-senders"))
        assert [phrase for phrase in ("HTTP from 127.0.0.1", "no token", topic) if phrase not in text] == []
        assert_fits(browser)
        post(service, quote(topic), "1", prefix="")
        browser.wait('document.getElementById("refused-senders-part").hidden')
        assert "valid token" not in browser.value(text_of("header"))


def test_a_sensor_falls_silent_recovers_and_outlives_the_service(browser, tmp_path):
    folder = tmp_path / "data"
    with served(folder, "--replicas", "1"):
        pass
    settings = (folder / "cluster.toml").read_text()
    (folder / "cluster.toml").write_text(settings + "\n[ingest]\nsilent_after_s = 3\n")
    with served(folder) as service:
        browser.open(service.link("read"))
        assert post(service, "pond/temperature", '{"value": 11, "unit": "°C"}') == 200
        browser.wait(shows("header", "1 of 1 device in trouble\n1 silent"))
        assert "silent for" in browser.value(text_of(tile("pond")))
        assert browser.value(text_of(f"{tile('pond')} dl")).endswith(" ago")
        assert_fits(browser)

        def is_working():
            post(service, "pond/temperature", "12")
            return browser.value(f"{shows(tile('pond'), 'working')} && !({shows('header', 'in trouble')})")

        until(is_working, 0.2)
    browser.wait(shows("#banner", "does not answer"))
    assert "The service is not answering" in browser.value(text_of("header"))


def test_a_job_has_local_windows_and_units_and_a_double_click_submits_one(browser, farm):
    jobs_before = len(json.loads(farm.request("/api/v1/jobs"))["jobs"])
    browser.call("Emulation.setTimezoneOverride", timezoneId="Asia/Tokyo")
    browser.open(farm.link("admin"))
    browser.wait(LIVE)
    browser.click("#jobs summary")
    browser.wait(shows("#job-form", "Run the job"))
    offered = browser.value('[...document.querySelectorAll("#job-ready option")].map((job) => job.value)')
    assert {"hourly", "index", "wordcount"}.intersection(offered) == {"hourly"}
    browser.value("""void (document.getElementById("job-name").value = "hourly",
        document.getElementById("job-name").dispatchEvent(new Event("change")))""")
    browser.click("#job-kind")
    browser.call("Input.insertText", text="humidity")
    browser.click("#job-submit")
    browser.wait(shows("#job-answer", "job "))
    browser.click("#job-submit", count=2)
    browser.wait(shows("#job-rows", "mean (%)"), PATIENCE_S / 4)
    assert "+09:00" in browser.value(text_of("#job-rows"))
    assert "parameters\nkind=humidity, timezone=Asia/Tokyo\n" in browser.value(text_of("#job-facts"))
    assert "humidity in %" in browser.value(text_of("#job-facts"))
    assert len(json.loads(farm.request("/api/v1/jobs"))["jobs"]) == jobs_before + 1
    assert_fits(browser)


@pytest.mark.parametrize("name", ["index", "wordcount"])
def test_a_job_for_text_is_refused_on_readings(farm, name):
    with pytest.raises(OSError, match=f"422 .*job {name} reads text, not readings"):
        farm.request("/api/v1/jobs", json.dumps({"name": name}).encode())


def test_a_wrong_token_is_named_and_jobs_ask_for_the_admin_token(browser, farm):
    read, admin = farm.token("read"), farm.token("admin")
    browser.open(f"{farm.url}/dashboard/#token=wrong")
    browser.wait(shows("#token-form", "the token is wrong"))
    enter_token(browser, read)
    browser.wait(LIVE)
    browser.click("#jobs summary")
    browser.wait(shows("#jobs", "this needs the admin token"))
    text = browser.value(text_of("#jobs"))
    assert "None yet" not in text
    assert "No workers" not in text
    browser.click("#jobs-sign-in")
    enter_token(browser, admin)
    browser.value('document.getElementById("jobs").scrollIntoView()')
    browser.wait(shows("#job-workers", "store1"))
