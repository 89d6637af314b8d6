"""The projection has the expected number of full TLS handshakes, however many its window shows."""

from types import SimpleNamespace

import pytest

from topologies.metrics.power.projection.tickets import Tickets
from topologies.workload import FullHandshakes, Rate, Transfer, Workload
from underlay.power.energy import Power
from underlay.power.energy_meter import DeviceMeter
from underlay.support.accumulators import Tally

CONNECTIONS = Rate(day_per_s=1 / 300, night_per_s=1 / 600)
EXPECTED_PER_S = 1 / 7200
HANDSHAKE_BYTES = 300 + 3000


def added_bytes_per_s(device, full, total):
    """By day and by night, if `full` of the `total` connections of cam1 in the window got a ticket."""
    hop = {"medium": "link", "airtime_s": 0.1, "wait_s": 0.0}
    transfers = (
        Transfer(sender="cam1", receiver="hub", ip_bytes=300, **hop),
        Transfer(sender="hub", receiver="cam1", ip_bytes=3000, **hop),
    )
    handshakes = FullHandshakes(rate=Rate(EXPECTED_PER_S, EXPECTED_PER_S), transfers=transfers, wait_s=1.0)
    workload = Workload(sensors=(), connections=CONNECTIONS, full_handshakes=handshakes)
    # The first and the last connection are outside the window.
    got_tickets = [True, *[True] * full, *[False] * (total - full), True]
    connections = [SimpleNamespace(woke_s=300 * n, got_ticket=got) for n, got in enumerate(got_tickets)]
    volume = Tally(history=False)
    trace = SimpleNamespace(
        manifest=SimpleNamespace(workloads={"cam1": workload}),
        sleep=SimpleNamespace(connections={"cam1": connections}),
        energy=SimpleNamespace(
            meters={device: DeviceMeter(Power())},
            volumes=SimpleNamespace(ip_bytes={(device, "link"): volume}),
        ),
    )
    return [phase[volume] for phase in Tickets(trace).missing_per_s(device, [(300, 300 * (total + 1))])]


@pytest.mark.parametrize("device", ["cam1", "hub"])
@pytest.mark.parametrize(("full", "total"), [(0, 12), (1, 12), (1, 48), (9, 200), (3, 3)])
def test_the_expected_full_handshakes_replace_a_few_measured_ones(device, full, total):
    for connections_per_s, added in zip(CONNECTIONS, added_bytes_per_s(device, full, total), strict=True):
        measured = HANDSHAKE_BYTES * connections_per_s * full / total
        assert measured + added == pytest.approx(HANDSHAKE_BYTES * EXPECTED_PER_S)


def test_ten_measured_full_handshakes_need_no_correction():
    assert added_bytes_per_s("cam1", full=10, total=200) == [0, 0]
