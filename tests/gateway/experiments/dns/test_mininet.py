"""`dig` and the C library resolve names on Mininet while a device crashes and restarts.

A stalled machine can let any lease expire, so the client repeats its queries and the test waits for answers.
"""

from __future__ import annotations

import sys
from math import inf
from pathlib import Path

import msgspec
import pytest

from gateway.experiments.dns.node import Settings
from gateway.experiments.dns.plan import Served, names_plan
from tests.underlay.emulation.run.live import kept_up
from tests.waiting import until
from underlay.emulation.run import control
from underlay.emulation.run.network_builder import addresses
from underlay.faults import Crash, Restart
from underlay.links.link import LinkSpec
from underlay.network import Device, Link, Network
from underlay.plan import DOMAIN, Plan, ProgramPlan

pytestmark = [pytest.mark.linux, pytest.mark.emulation, pytest.mark.patient, pytest.mark.needs("dig")]

WIRE = LinkSpec(rate_kbps=100_000.0, delay_ms=1.0)
SETTINGS = Settings(interval_s=0.5)
SCRIPT = """
while true; do
    for over in notcp tcp; do
        echo $over A $(dig +short +$over @{ip_of_server} cam3.birdhouse.test A)
        echo $over PTR $(dig +short +$over @{ip_of_server} -x 10.77.0.3)
        echo $over SRV $(dig +short +$over @{ip_of_server} _http._tcp.birdhouse.test SRV)
    done
    dig @{ip_of_server} example.com A | grep -o 'status: [A-Z]*'
    dig @{ip_of_server} cam3.birdhouse.test A | grep -o 'status: [A-Z]*'
    for name in cam3 gateway; do
        {python} -c "import socket; print(socket.getaddrinfo('$name', 80)[0][4][0])" 2>&1 | tail -n 1
    done
    sleep 0.2
done >{dir}/answers
"""


def wait_for_new_lines(path: Path, *expected: str) -> None:
    def lines() -> list[str]:
        return path.read_text().splitlines() if path.exists() else []

    start = len(lines())
    until(lambda: set(expected) <= set(lines()[start:]), pause_s=0.1)


def test_a_crashed_device_leaves_the_zone_but_keeps_its_host_name(tmp_path: Path) -> None:
    network = Network(
        tuple(Device(name) for name in ("hub", "ns", "cam3", "user")),
        tuple(Link("hub", name, WIRE, WIRE) for name in ("ns", "cam3", "user")),
    )
    ips = addresses(network)
    devices = names_plan(ips, ("ns",), served=Served(http={"hub": 8080}), settings=SETTINGS)
    script = SCRIPT.replace("{ip_of_server}", ips["ns"]).replace("{python}", sys.executable)
    program = ProgramPlan("user", ("sh", "{dir}/script"), {"script": script})
    devices["user"] = msgspec.structs.replace(devices["user"], programs=(program,))
    plan = Plan(
        seed=1,
        duration_s=inf,
        network=network,
        devices=devices,
        route_convergence_s=0.3,
        name_servers=("ns",),
        search_domain=DOMAIN,
    )
    answers = tmp_path / "devices" / "user" / "user" / "answers"
    records = f"A {ips['cam3']}", "PTR cam3.birdhouse.test.", "SRV 0 1 8080 hub.birdhouse.test."
    from_dig = [f"{over} {record}" for over in ("notcp", "tcp") for record in records]
    with kept_up(plan, tmp_path) as run:
        wait_for_new_lines(answers, *from_dig, "status: REFUSED", ips["cam3"], ips["hub"])
        control.inject(Crash("cam3"), run)
        wait_for_new_lines(answers, "status: NXDOMAIN")
        wait_for_new_lines(answers, ips["cam3"])
        control.inject(Restart("cam3"), run)
        wait_for_new_lines(answers, *from_dig)
