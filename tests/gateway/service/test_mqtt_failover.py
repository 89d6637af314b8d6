"""Three simulated machines read one broker. The readings have neither a time nor a number."""

from functools import partial
from itertools import count

import pytest

from edge.mqtt.messages import CLIENT, Connect, Publish
from edge.mqtt.model_broker import BrokerConfig
from edge.mqtt.model_client import ModelClient
from edge.mqtt.mosquitto import mosquitto
from edge.mqtt.paho_binding import PahoBinding
from gateway.ingest.mqtt.intake import Contents
from gateway.ingest.mqtt.remote import RemoteIngest
from gateway.messages import Ask, TimeRange
from gateway.node import Gateway, GatewayConfig
from kv.tiers import tier
from tests.gateway.scene import HOSTS, Endpoint, ToGateway, client_of
from underlay.faults import Crash, LinkDown, LinkUp, Restart
from underlay.links.link import LinkSpec
from underlay.messages import Protocol
from underlay.node import Node
from underlay.plan import BindingPlan
from underlay.simulation import World, every_pair
from underlay.simulation.scenario import plan_of

READINGS = 300
LINK = LinkSpec(rate_kbps=100_000.0, delay_ms=40.0)
"""Slow enough that every fault finds a message in flight."""


class Sensor(Node):
    """Publishes the same value from 8 s to 68 s."""

    protocol = Protocol("sensor")

    def on_start(self, ctx):
        self._tokens = count(1)
        ctx.send(CLIENT, Connect("hub", "sensor", True, 60, 0, 5.0))
        ctx.set_timer("next", 8.0)

    def on_message(self, ctx, sender, message):
        pass

    def on_timer(self, ctx, timer):
        if (token := next(self._tokens)) <= READINGS:
            ctx.send(CLIENT, Publish("hub", token, "birdhouse/pond/level", b"7", 1, True))
            ctx.set_timer("next", 0.2)


def crash(host):
    return [(Crash(host), Restart(host))]


def cut_from_broker(host):
    return [(LinkDown(host, "hub"), LinkUp(host, "hub"))]


def cut_from_store(host):
    return [(LinkDown(host, other), LinkUp(host, other)) for other in HOSTS if other != host]


def cut_from_all(host):
    return cut_from_broker(host) + cut_from_store(host)


def stored_after(fault, seed):
    """Each machine has the fault in turn, and the last one does not recover."""
    faults = []
    for n, host in enumerate(HOSTS):
        for begin, end in fault(host):
            faults += [(12.0 + 20 * n + seed % 7 / 35, begin), (27.0 + 20 * n if n < 2 else 199.0, end)]
    store = tier("paxos", HOSTS)
    connect = partial(client_of, store)
    own = {
        "gateway": partial(Gateway, connect, GatewayConfig(acknowledge_stored=True, peers=HOSTS)),
        "mqtt": partial(RemoteIngest, "hub", "cluster", connect, (), print),
        "endpoint": Endpoint,
    }
    nodes = {host: own | {plan.name: plan.make for plan in plans} for host, plans in store.nodes().items()}
    world = World(
        plan_of(
            nodes | {"hub": {}, "pond": {"sensor": Sensor}},
            [("pond", "hub", LINK), *((a, b, LINK) for a, b in every_pair(("hub", *HOSTS)))],
            faults=sorted(faults, key=lambda timed: timed[0]),
            bindings={
                name: [BindingPlan(CLIENT, ModelClient, PahoBinding, 1883)] for name in ("pond", *HOSTS)
            },
            programs={"hub": [mosquitto(BrokerConfig())]},
            seed=seed,
            duration_s=200.0,
            route_convergence_s=None,
        )
    )
    world.run_until(100.0)
    world.inject("store1/endpoint", ToGateway(Ask(1, TimeRange("pond", "level", limit=1000))))
    world.run_until(110.0)
    return len(world.node("store1/endpoint").answers[0].body.observations)


@pytest.mark.parametrize(
    "fault", [crash, cut_from_store, cut_from_broker, pytest.param(cut_from_all, marks=pytest.mark.slow)]
)
def test_each_reading_is_stored_once(fault):
    assert stored_after(fault, seed=1) == READINGS


@pytest.mark.slow
def test_the_same_faults_multiply_readings_without_stamps(monkeypatch):
    monkeypatch.setattr(Contents, "redelivered", lambda self, first: self)
    assert stored_after(crash, seed=1) > READINGS
