"""Ten Tasmota sensors publish to a live network with two gateways, whose API matches its description."""

import json
from base64 import b64encode

import pytest

from tests.gateway.dashboard.devtools import CHROMIUM, Browser
from tests.gateway.dashboard.stand_in import PHOTOGRAPH
from tests.gateway.ingest.http.contract import SIMULATION_ONLY, Contract
from tests.topologies.running.live_system import await_, output, up

pytestmark = [
    pytest.mark.emulation,
    pytest.mark.patient,
    pytest.mark.timeout(300),
    pytest.mark.needs("mosquitto_pub"),
]

SPEC = """
network = { shape = "grid", birdhouses = 2, relays = 1 }
storage = { kind = "paxos", hosts = 3, gateways = 2 }
gateway.source = [{ topic = "tele/+/SENSOR", timezone = "Europe/Berlin" }]
"""
JOB = """
from birdhouse import Count, Mean, Observations

def job():
    return Observations("temperature", device="tasmota_*").key("device").aggregate(n=Count(), mean=Mean())
"""
SENSORS = {f"tasmota_A0B1C{n}.BME280": 10.5 + n for n in range(10)}


@pytest.fixture(scope="module")
def http(tmp_path_factory):
    with up(tmp_path_factory.mktemp("up"), "-a", "star", spec=SPEC) as system, system.http() as client:
        await_(lambda: client.get("/api/v1/devices/cam1").is_success)
        for name, celsius in SENSORS.items():
            for minute in (0, 1, 1, 2):
                sensor = {"Temperature": celsius + minute - 1, "Humidity": 48.2, "Pressure": 1003.4}
                message = {"Time": f"2024-07-01T14:0{minute}:00", "BME280": sensor}
                text = json.dumps(message | {"PressureUnit": "hPa", "TempUnit": "C"})
                output(
                    "mosquitto_pub",
                    "-p",
                    str(system.port("mqtt")),
                    "-q",
                    "1",
                    "-t",
                    f"tele/{name.removesuffix('.BME280')}/SENSOR",
                    "-m",
                    text,
                )
        await_(lambda: all(len(stored(client, name)) >= 3 for name in SENSORS))
        yield client


def stored(http, device):
    return http.get(f"/api/v1/devices/{device}/temperature/observations").json().get("observations", [])


def finished_job(http):
    path = "/api/v1/jobs/" + http.post("/api/v1/jobs", json={"source": JOB}).raise_for_status().json()["id"]
    await_(lambda: http.get(f"{path}/result").is_success)
    return path


@pytest.mark.slow
def test_the_readings_are_in_the_store_and_in_a_result(http):
    for name, celsius in SENSORS.items():
        assert [(observation["t_event"], observation["payload"]) for observation in stored(http, name)] == [
            (1_719_835_200 + 60 * minute, {"celsius": celsius + minute - 1}) for minute in range(3)
        ]
    rows = http.get(f"{finished_job(http)}/result").json()["rows"]
    assert rows == [[name, 3, celsius] for name, celsius in SENSORS.items()]


@pytest.mark.needs(*CHROMIUM)
@pytest.mark.slow
def test_the_sensors_are_on_the_dashboard(http, tmp_path):
    browser = Browser(tmp_path)
    try:
        browser.open(str(http.base_url))
        for name, celsius in SENSORS.items():
            shown = f"/{name}.*48.2 %.*1003.4 hPa.*{celsius + 1} °C/.test(tile.textContent)"
            browser.wait(f'[...document.querySelectorAll("#tiles > li")].some((tile) => {shown})', 40)
    finally:
        browser.close()


def test_every_answer_matches_the_openapi_document(http):
    contract = Contract(http)
    contract.unseen -= SIMULATION_ONLY
    reading = {"device": "door", "sequence": 1, "kind": "level", "t_event": 0, "payload": 1}
    http.post("/api/v1/observations", json=[reading, reading | {"sequence": -1}])
    http.post("/api/v1/observations", json=reading | {"kind": "photograph", "payload": "/9j/"})
    jpeg = b64encode(PHOTOGRAPH.read_bytes()).decode()
    http.post("/api/v1/observations", json=reading | {"kind": "photograph", "sequence": 2, "payload": jpeg})
    http.post("/api/v1/topics/zigbee2mqtt/door", json={"contact": True})
    http.post("/api/v1/faults", json={"kind": "crash", "device": "cam2"})
    http.delete("/api/v1/faults")
    entry = "/api/v1/imports/0123abcd"
    http.put(entry, json={"readings": 0, "sources": []})
    steps = f"{entry}/readings", f"{entry}/replacements"
    for path in ("/api/v1/imports", "/api/v1/imports/size", "/api/v1/imports/conflicts", *steps):
        http.post(path, content=b"\x90", headers={"Content-Type": "application/msgpack"})
    http.post(f"{entry}/complete")
    http.delete(entry)
    job, door = finished_job(http), "/api/v1/devices/door"
    for path in [
        *(name.removeprefix("GET ") for name, _ in contract.unseen if "GET" in name and "{" not in name),
        *(door, f"{door}/level/latest", f"{door}/photograph/latest.jpg", job, f"{job}/parts/0"),
        *(f"{door}/level/observations?format={format_name}" for format_name in ("json", "ndjson", "csv")),
        f"{door}/level/chart",
        f"{door}/pictures",
        *(f"/api/v1/thumbnails/obs:{{door}}:photograph:{0:017.3f}:{number:010}" for number in (1, 2)),
        *(f"{job}/result?format={format_name}" for format_name in ("ndjson", "csv", "raw")),
        *(f"/api/v1/objects/obs:{{door}}:{kind}:{0:017.3f}:{1:010}" for kind in ("level", "photograph")),
    ]:
        await_(lambda path=path: succeeds(http, path))
    http.delete(job)
    preview = http.post("/api/v1/deletions/preview", json={"device": "door"}).json()
    http.post("/api/v1/deletions", json=preview["part"])
    http.post("/api/v1/deletions/complete", json={"device": "door"})
    http.post("/api/v1/refresh")
    http.post("/api/v1/retention/limits", json={"code": http.get("/api/v1/retention/limits").json()["code"]})
    assert not contract.unseen


def succeeds(http, path):
    with http.stream("GET", path) as response:
        return response.is_success
