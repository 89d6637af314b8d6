"""A live network keeps what its broker acknowledged, and knows its devices after a restart."""

import json
from contextlib import suppress
from subprocess import CalledProcessError

import httpx
import pytest

from tests.topologies.running.live_system import await_, output, up
from tests.waiting import until
from underlay.emulation.run import control
from underlay.faults.requests import parse_request

pytestmark = [
    pytest.mark.emulation,
    pytest.mark.patient,
    pytest.mark.timeout(300),
    pytest.mark.needs("mosquitto_pub"),
]

SPEC = """
network = { shape = "grid", birdhouses = 1, relays = 1 }
storage = { kind = "paxos", hosts = 3 }
"""
SERIES = "/api/v1/devices/phone/temperature"


def get(http, path):
    with suppress(httpx.HTTPError):
        return http.get(path).raise_for_status().json()
    return {}


@pytest.mark.parametrize("gateways", [1, 2])
@pytest.mark.slow
def test_acknowledged_readings_outlive_the_broker_and_the_network(tmp_path, gateways):
    options = ("-a", "star", "--dir", "data", "--set", f"storage.gateways={gateways}")

    def fault(kind, device):
        control.inject(parse_request({"kind": kind, "device": device}), system.run)

    with up(tmp_path, *options, spec=SPEC) as system, system.http() as http:
        sinks = [way["device"] for name, way in system.ways.items() if name.startswith("http")]
        for sink in sinks:
            fault("crash", sink)
        fault("lose-disk", "hub")  # so that no session is left that a gateway made
        for value in range(3):
            fault("crash", "hub")
            fault("restart", "hub")
            arguments = ("-V", "311", "-q", "1", "-t", "birdhouse/phone/temperature", "-m", str(value))
            await_(lambda: published("-p", str(system.port("mqtt")), *arguments))  # noqa: B023 - called at once
        fault("crash", "hub")
        fault("restart", "hub")
        for sink in sinks:
            fault("restart", sink)
        await_(lambda: len(stored_payloads(http)) == 3)
        latest = until(lambda: get(http, f"{SERIES}/latest"), 0.1)
    with up(tmp_path, *options, spec=SPEC) as system, system.http() as http:
        await_(lambda: "phone" in [device["name"] for device in get(http, "/api/v1/devices")])
        assert until(lambda: get(http, f"{SERIES}/latest"), 0.1)["payload"] == latest["payload"]


def stored_payloads(http):
    """The distinct ones. A publisher that missed its acknowledgement has sent its reading twice."""
    observations = get(http, f"{SERIES}/observations").get("observations", ())
    return {json.dumps(observation["payload"]) for observation in observations}


def published(*arguments):
    with suppress(CalledProcessError):  # the broker is still starting
        output("mosquitto_pub", *arguments)
        return True
    return False
