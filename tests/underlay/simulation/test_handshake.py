"""When a TLS client resumes its session, and when it needs a full handshake."""

import pytest

from tests.underlay.simulation.actors import Actor, actor, events, says
from underlay.encryption import ClientTls
from underlay.faults import Crash, Restart
from underlay.messages import Message, Protocol
from underlay.simulation import Simulation, plan_of


class Connect(Message, frozen=True, array_like=True, tag=1):
    """Stands for MQTT's CONNECT."""

    transport = "stream"
    opens_stream = True
    tls: ClientTls = ClientTls(resumes=True)

    def wire_size(self) -> int:
        return 20


class Peer(Actor):
    protocol = Protocol("peer", Connect)


def full_handshakes_s(connections_s, faults=()):
    """The times of those connections that got a new ticket."""
    script = dict.fromkeys(map(float, connections_s), says("b/x", Connect()))
    end_s = max(script) + 10
    nodes = {"a": {"x": lambda: Peer(script)}, "b": {"x": Peer}}
    world = Simulation.from_plan(plan_of(nodes, [("a", "b")], faults=list(faults), duration_s=end_s))
    world.run_until(end_s)
    assert actor(world, "b/x").heard[-1][0] == pytest.approx(max(script), abs=1)
    return [int(record["t"]) for record in events(world, "ticket-received")]


@pytest.mark.parametrize(
    ("connections_s", "full_s"),
    [
        (range(1000, 20_000, 1000), [1000, 9000, 17_000]),
        ([1, 7200, 7202, 14_401, 14_403], [1, 7202, 14_403]),
        ([1, 8000, 16_000], [1, 8000, 16_000]),
    ],
    ids=["often", "around the expiry", "seldom"],
)
def test_a_ticket_expires_two_hours_after_its_full_handshake(connections_s, full_s):
    assert full_handshakes_s(connections_s) == full_s


@pytest.mark.parametrize("device", ["a", "b"])
def test_a_restart_of_either_end_voids_the_ticket(device):
    faults = [(250.0, Crash(device)), (260.0, Restart(device))]
    assert full_handshakes_s([100, 200, 300, 400], faults) == [100, 300]
