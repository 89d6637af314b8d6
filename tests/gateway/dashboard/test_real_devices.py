"""The dashboard and its charts on a real gateway without an emulated network."""

import pytest

from gateway.node import GatewayConfig
from tests.gateway.dashboard.devtools import CHROMIUM, Browser
from tests.gateway.ingest.http.contract import Contract
from tests.gateway.ingest.http.hosting import HOSTS, Cluster, document, running
from tests.waiting import until

pytestmark = pytest.mark.integration

MARCH_2004_S = 1_079_000_000
CHART = "/api/v1/devices/shed/temperature/chart"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    config = GatewayConfig(acknowledge_stored=True)
    with running(Cluster(tmp_path_factory.mktemp("real"), config=config)) as found, found.client() as http:
        rows = [
            document(n, "shed", t_event=MARCH_2004_S + 60 * n, payload={"note": "x" * 500, "celsius": n / 10})
            for n in range(480)
        ]
        until(lambda: http.post("/api/v1/observations", json=rows).is_success)
        yield found


def test_a_chart_has_every_reading_of_its_range(cluster):
    points = [[MARCH_2004_S + 60 * n, n / 10] for n in range(480)]
    with cluster.client() as http:
        Contract(http)
        assert http.get(CHART, params={"since": points[-99][0]}).json()["points"] == points[-99:]
        whole = http.get(CHART).json()
        assert (whole["points"], whole["sampled"], whole["unit"]) == (points, False, "°C")
        assert http.head(CHART).status_code == 200
        assert http.get(CHART, params={"until": "1999-01-01"}).json()["points"] == []
        assert http.get(CHART, params={"since": "soon"}).status_code == 422
        assert http.get("/api/v1/state").json()["health"]["groups"]


@pytest.mark.needs(*CHROMIUM)
def test_the_page_shows_old_readings_and_follows_the_health_of_the_store(cluster, tmp_path):
    browser = Browser(tmp_path)
    try:
        browser.open(cluster.url)
        browser.wait('document.querySelector("#tiles a").innerText.includes("47.9 °C")')
        text = browser.value("document.body.innerText")
        browser.click("#tiles a")
        browser.wait('document.querySelector(".readout").innerText.includes("Mar 2004")')
        assert browser.value('document.querySelector("#series .value").innerText') == "47.9 °C"
        assert "note xxx" in browser.value('document.querySelector("#series .fields").innerText')
        browser.wait('document.body.innerText.includes("service is healthy")')
        assert not [word for word in ("Network", "crash", "Routes", "Log end", "kept") if word in text]
        assert browser.complaints == []
        for host in HOSTS[1:]:
            cluster.hosts.kill(host)
        browser.wait('document.querySelector("#problems").innerText.includes("no majority")')
    finally:
        browser.close()
    with cluster.client() as http:
        assert http.get("/readyz").status_code == 503
        refused = http.post("/api/v1/observations", json=document(1))
        assert (refused.status_code, refused.headers["retry-after"]) == (503, "1")
        cluster.hosts.start(HOSTS[1])
        until(lambda: http.get("/readyz").is_success)
