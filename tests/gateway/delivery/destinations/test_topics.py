"""MQTT destinations: delivery and per-device order under failures."""

from __future__ import annotations

import asyncio
import json
import subprocess
from collections import defaultdict
from functools import partial
from pathlib import Path
from random import Random

import pytest

from edge.mqtt.messages import CLIENT, Acknowledge, Connect, Connected, Disconnected, Received, Subscribe
from edge.mqtt.model_broker import BrokerConfig
from edge.mqtt.model_client import ModelClient
from edge.mqtt.mosquitto import mosquitto
from edge.mqtt.packets import PORT
from edge.mqtt.paho_binding import PahoBinding
from gateway.delivery.destinations.topics import topics_binding
from gateway.delivery.routing.config import Routing
from gateway.delivery.routing.targets import Topic
from gateway.messages import DestinationStates
from gateway.node import GatewayConfig
from tests.addresses import own_addresses
from tests.edge.mqtt.loopback import Broker
from tests.gateway.delivery.destinations.rapid import DEVICES, MADE, rapid_gateway
from tests.gateway.scene import Scene, ids, make_observation, make_observations
from tests.ports import free_port
from tests.waiting import until
from underlay.faults import Crash, LinkDown, LinkUp, Restart
from underlay.hosting.loopback import LocalDevices, Site
from underlay.messages import Message, Protocol
from underlay.node import Address, Context, Node, Timer
from underlay.plan import BindingPlan, DevicePlan, NodePlan

ROUTING = Routing(destination={"garden": Topic("garden/{kind}/{device}")}, unmatched="garden")


class Listener(Node):
    """Subscribes to everything, and remembers what it got."""

    protocol = Protocol("listener")

    def __init__(self) -> None:
        self.got: list[tuple[str, str]] = []
        """Topic and id."""

    def on_start(self, ctx: Context) -> None:
        ctx.send(CLIENT, Connect("hub", ctx.device, False, 15, 3600, 5.0))

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        match message:
            case Connected():
                ctx.send(CLIENT, Subscribe("hub", "garden/#", 1))
            case Disconnected():
                ctx.set_timer("again", 0.5)
            case Received(_, token, topic, payload) if token is not None:
                document = json.loads(payload)
                self.got.append((topic, f"{document['device']}:{document['sequence']}"))
                ctx.send(CLIENT, Acknowledge("hub", token))

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        self.on_start(ctx)


class BrokerScene(Scene):
    """And a hub with a broker, and somebody who listens there."""

    def __init__(self, routing: Routing = ROUTING) -> None:
        broker = mosquitto(BrokerConfig(autosave_on_changes=True))
        client = BindingPlan(CLIENT, ModelClient, PahoBinding, PORT)
        listener = DevicePlan((NodePlan("listener", Listener, 7005),), (client,))
        more = {"hub": DevicePlan(programs=(broker,)), "listener": listener}
        super().__init__(config=GatewayConfig(routing=routing), more=more)

    @property
    def got(self) -> list[tuple[str, str]]:
        node = self.world.node("listener/listener")
        assert isinstance(node, Listener)
        return node.got


def test_each_is_published_under_a_topic_of_its_own() -> None:
    scene = BrokerScene()
    scene.offer(
        make_observation("cam1", 1, "motion"),
        make_observation("cam2", 7, "temperature"),
        make_observation("cam1", 2, "motion"),
        for_s=2.0,
    )
    assert sorted(scene.got) == [
        ("garden/motion/cam1", "cam1:1"),
        ("garden/motion/cam1", "cam1:2"),
        ("garden/temperature/cam2", "cam2:7"),
    ]
    assert scene.stored == []
    assert scene.world.durable("sink/gateway") == {}


def test_publishing_respects_the_receive_maximum() -> None:
    scene = BrokerScene()
    some = [make_observation(f"cam{n}", k, "motion") for n in range(60) for k in range(3)]
    scene.offer(*some, for_s=5.0)
    assert sorted(id_ for _, id_ in scene.got) == sorted(ids(some))


def test_a_broker_outage_is_reported_and_retried() -> None:
    scene = BrokerScene()
    scene.world.apply(Crash("hub"))
    some = make_observations(1, 2, 3)
    assert scene.offer(*some, for_s=60.0) == ["kept"] * 3
    (state,) = [entry for entry in scene.ask(DestinationStates()) if entry.name == "garden"]
    assert (state.type, state.waiting) == ("mqtt", 3)
    assert "no connection to the broker on hub" in state.trouble
    scene.world.apply(Restart("hub"))
    scene.run(40.0)
    assert [id_ for _, id_ in scene.got] == ids(some)
    (state,) = [entry for entry in scene.ask(DestinationStates()) if entry.name == "garden"]
    assert (state.delivered, state.trouble) == (3, "")


@pytest.mark.sweep(6)
def test_nothing_that_was_acknowledged_is_missing_or_out_of_order(seed: int) -> None:
    """Gateway and link fail again and again; what comes twice is recognised by its id."""
    rng = Random(seed)
    scene = BrokerScene()
    offered: dict[str, list[str]] = defaultdict(list)
    for n in range(30):
        match rng.randrange(5):
            case 0:
                scene.world.apply(Crash("sink"))
                scene.run(rng.uniform(0.0, 0.3))
                scene.world.apply(Restart("sink"))
                scene.run(0.1)
            case 1:
                scene.world.apply(LinkDown("hub", "sink"))
            case 2:
                scene.world.apply(LinkUp("hub", "sink"))
        device = rng.choice(("cam1", "cam2", "cam3"))
        some = [make_observation(device, 10 * n + k, "motion") for k in range(rng.randrange(1, 6))]
        assert set(scene.offer(*some, for_s=rng.uniform(0.02, 1.0))) == {"kept"}
        offered[device] += ids(some)
    scene.world.apply(LinkUp("hub", "sink"))
    scene.run(120.0)
    heard: dict[str, list[str]] = defaultdict(list)
    for _, id_ in scene.got:
        if id_ not in heard[id_.partition(":")[0]]:
            heard[id_.partition(":")[0]].append(id_)
    assert heard == offered
    assert scene.world.durable("sink/gateway") == {}


# ---------------------------------------------------------------------------------- mosquitto and its client


@pytest.mark.needs("mosquitto_sub")
@pytest.mark.needs("mosquitto")
@pytest.mark.slow
def test_mosquittos_client_gets_everything_in_order_though_gateway_and_broker_are_killed(
    tmp_path: Path,
) -> None:
    port = free_port()
    addresses = own_addresses(("hub", "gate", "store1"))
    plan = rapid_gateway(ROUTING, (topics_binding(partial(PahoBinding, port=port), port),))
    broker = Broker(tmp_path / "broker", addresses["hub"], port, BrokerConfig(autosave_on_changes=True))
    asyncio.run(broker.start())
    arguments = ["-h", addresses["hub"], "-p", str(port), "-i", "test", "-c", "-q", "1", "-t", "garden/#"]
    subprocess.run(["mosquitto_sub", *arguments, "-E"], check=True)  # the session exists before any message
    heard = tmp_path / "heard"
    with heard.open("wb") as out:
        listener = subprocess.Popen(["mosquitto_sub", *arguments, "-F", "%p"], stdout=out)
    try:
        with LocalDevices(Site(tmp_path, {"gate": plan}, addresses)) as hosts:
            hosts.start("gate")
            until(lambda: heard.read_bytes().count(b"\n") >= 60)
            hosts.kill("gate")
            hosts.start("gate")
            until(lambda: heard.read_bytes().count(b"\n") >= 150)
            broker.kill()
            asyncio.run(broker.start())
            until(lambda: len(read(heard)) == MADE * len(DEVICES), pause_s=0.05)
    finally:
        listener.kill()
        listener.wait()
        broker.kill()
    for device in DEVICES:
        assert [n for name, n in read(heard) if name == device] == list(range(MADE))


def read(heard: Path) -> dict[tuple[str, int], None]:
    """By device and number, in the order in which each first came; the last line may be half written."""
    received: dict[tuple[str, int], None] = {}
    for line in heard.read_text().rpartition("\n")[0].splitlines():
        document = json.loads(line)
        received.setdefault((document["device"], document["sequence"]))
    return received
