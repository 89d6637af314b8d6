"""Readings enter `birdhouse serve` by HTTP, MQTT or import, survive its crash, and reach a job."""

import csv
import subprocess
from pathlib import Path

import pytest
from paho.mqtt import publish

from tests.gateway.service.mqtt_clients import picture, stored, stored_pictures
from tests.gateway.service.served import served
from tests.launcher import BIRDHOUSE
from tests.waiting import until

pytestmark = [pytest.mark.linux, pytest.mark.smoke]

GARDEN = Path(__file__).parents[2] / "examples/garden.csv"


def job_rows(*options):
    command = [*BIRDHOUSE, "job", "run", "hourly", "--set", "window=1d", "--format", "csv", *options]
    return list(csv.DictReader(subprocess.check_output(command, text=True).splitlines()))


def test_acknowledged_data_survives_a_crash_and_a_job_reads_it_as_from_the_file(tmp_path):
    folder = tmp_path / "data"
    with served(folder, "--pack") as service:
        service.patiently("/api/v1/topics/birdhouse/nest/light", b"7")
        service.patiently("/api/v1/topics/birdhouse/nest/photograph", picture(200_000))
        subprocess.run([*BIRDHOUSE, "import", GARDEN, "--dir", folder], check=True)
        service.kill()
    with served(folder) as service:
        assert stored(service, "nest/light") == [7]
        assert stored_pictures(service, "nest/photograph") == [picture(200_000)]
        rows = job_rows("--dir", folder)
    assert [(row["device"], row["n"], row["max"]) for row in rows] == [
        ("pond", "24", "15.4"),
        ("pond", "23", "16.8"),
        ("shed", "24", "22.4"),
        ("shed", "24", "24"),
    ]
    assert rows == job_rows("--input", GARDEN)


@pytest.mark.needs("mosquitto")
def test_a_reading_sent_by_mqtt_is_read_by_http(tmp_path):
    with served(tmp_path / "data") as service:
        tls = {"ca_certs": str(service.folder / "ca.pem")}
        auth = {"username": "pond", "password": service.token("ingest")}
        publish.single(
            "birdhouse/pond/level",
            "3",
            qos=1,
            hostname="127.0.0.1",
            port=service.port("mqtt"),
            tls=tls,
            auth=auth,
        )
        assert until(lambda: stored(service, "pond/level"), 0.1) == [3]
