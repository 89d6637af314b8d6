"""Services that are down and hardware that limits, from a spec and in a network that is up."""

import subprocess
from functools import partial

import pytest

from gateway.ingest.http.server import PORT
from tests.topologies.running.live_system import (
    COMMAND,
    PAXOS_SPEC,
    await_,
    await_newer,
    await_stored_once,
    output,
    up,
)
from tests.underlay.emulation.run.live import output_of
from underlay.emulation.run import control
from underlay.faults import StartService
from underlay.tracing.trace import read_trace

pytestmark = pytest.mark.integration

SMALL = PAXOS_SPEC.format(birdhouses=2, period_s=0.5)


def simulate(folder, more):
    (folder / "spec.toml").write_text(SMALL + more)
    subprocess.run(
        [*COMMAND, "run", "spec.toml", "--fabric", "simulation", "--no-report"], check=True, cwd=folder
    )
    (trace,) = folder.rglob("trace.jsonl")
    return list(read_trace(trace))


def test_a_spec_stops_services_and_wears_out_a_card(tmp_path):
    records = simulate(
        tmp_path,
        """
        deadline_s = 5
        fault = [
            { at_s = 5, for_s = 3, kind = "stop-service", device = "hub", service = "broker" },
            { at_s = 25, for_s = 3, kind = "stop-service", device = "sink", service = "gateway" },
            { at_s = 40, kind = "stop-service", device = "cam1", service = "broker" },
        ]
        device = [{ devices = "store3", disk = "sd-card", disk_endurance_bytes = 1e5 }]
        """,
    )
    at_sink = [r["t"] for r in records if (r["event"], r.get("device")) == ("delivered", "sink")]
    spans = ((1, 5), (5.1, 8), (8, 25), (25.1, 28), (41, 60))
    assert [any(a < t_s < b for t_s in at_sink) for a, b in spans] == [True, False, True, False, True]
    assert [r["t"] for r in records if "has no effect" in r.get("warning", "")] == [40]
    assert [r["device"] for r in records if r.get("cause") == "disk-worn-out"] == ["store3"]
    assert (
        sum(r.get("written_bytes", 0) for r in records if r.get("device") == "store3") == 1e5 // 4096 * 4096
    )


@pytest.mark.emulation
@pytest.mark.patient
@pytest.mark.needs("dig", "ping", "curl", "mosquitto_pub")
@pytest.mark.slow
def test_real_clients_find_each_service_down_and_its_host_alive(tmp_path):
    with up(tmp_path, spec=SMALL) as system, system.http() as http:

        def works(line):
            return output_of(system.run, "cam1", *line.split())[0] == 0

        before = await_newer(http, {"cam1": 0})
        devices = control.status(system.run)["devices"]
        for service, device, client in (
            ("name-server", "sink", "dig +tries=1 @{} hub.birdhouse.test"),
            ("broker", "hub", "mosquitto_pub -h {} -t test -m 1"),
            ("gateway", "sink", f"curl -s --noproxy * -o /dev/null http://{{}}:{PORT}/"),
        ):
            ip, keys = devices[device]["ip"], {"device": device, "service": service}
            asks = partial(works, client.format(ip))
            await_(asks)
            if service == "gateway":
                output(*COMMAND, "fault", "stop-service", device, "--service", service, "--run", system.run)
            else:
                http.post("/api/v1/faults", json={"kind": "stop-service", **keys}).raise_for_status()
            await_(lambda asks=asks: not asks())
            await_(partial(works, f"ping -c1 -W1 {ip}"))
            assert not asks()
            control.inject(StartService(**keys), system.run)
            await_(asks)
        after = await_newer(http, {"cam1": control.status(system.run)["t_s"] * 2})
        await_stored_once(http, "cam1", [before["cam1"], after["cam1"]])
