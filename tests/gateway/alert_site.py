"""Simulated gateways with a store and a recording webhook."""

from __future__ import annotations

import json
from collections import Counter
from functools import partial

import msgspec

from edge.observation import Observation, ObservationId
from gateway.delivery.destinations.webhook import ENDPOINT, Posted
from gateway.delivery.routing.config import Routing
from gateway.delivery.routing.routes import Condition, Route
from gateway.delivery.routing.targets import Webhook
from gateway.messages import Ask, Devices, Offered
from gateway.node import Gateway, GatewayConfig
from kv.tiers import tier
from tests.gateway.scene import READY_S, WIRE, Endpoint, Execute, StoreClient, ToGateway, client_of
from underlay.faults import Crash, Restart
from underlay.network import Device, Link, Network
from underlay.node import Node
from underlay.plan import BindingPlan, DevicePlan, NodePlan, Plan
from underlay.security.credentials import DeviceTokens
from underlay.simulation import World, every_pair

AFTER_S, LONG_S = 20.0, 40.0
HOT = Route("phone", where={"celsius": Condition(above=30)}, spool_max_observations=2)


class Receiver(Node):
    def __init__(self, site):
        self._site = site

    def on_message(self, ctx, sender, message):
        limit = self._site.limit
        if limit and not limit.take(ctx.now):
            self._site.refused_s.append(ctx.now)
            retry_after_s = limit.wait_s(ctx.now) if self._site.states_retry_after else None
            ctx.send(sender, Posted(message.token, "again", "429", True, retry_after_s))
            return
        text = json.loads(message.body)["text"]
        self._site.attempts[text] += 1
        failure = self._site.failures.get(text)
        if failure:
            ctx.send(sender, Posted(message.token, "again", failure, failure=failure))
            return
        if self._site.outcome == "written":
            self._site.texts.append(text)
        ctx.send(sender, Posted(message.token, self._site.outcome))


class Site:
    def __init__(self, *gateways, report_silence=True, are_peers=True, routes=(HOT,), seed=1, **config):
        self.texts, self.outcome = [], "written"
        self.failures, self.attempts = {}, Counter()
        """How the attempts for a text fail, and how many there were."""
        self.limit, self.states_retry_after, self.refused_s = None, False, []
        self.routing = Routing(routes, {"phone": Webhook("unused", report_silence)})
        self._config = config
        self._sequence = 0
        self._store = tier("paxos", ("store",), 1, 1)
        devices = {name: DevicePlan(nodes) for name, nodes in self._store.nodes().items()}
        devices["client"] = DevicePlan((NodePlan("client", partial(StoreClient, self._store), 7002),))
        for name in gateways:
            make = partial(self._gateway, tuple(peer for peer in gateways if are_peers and peer != name))
            nodes = NodePlan("gateway", make, 7000), NodePlan("endpoint", Endpoint, 7001)
            devices[name] = DevicePlan(nodes, (BindingPlan(ENDPOINT, partial(Receiver, self), None, 0),))
        links = tuple(Link(a, b, WIRE, WIRE) for a, b in every_pair(devices))
        network = Network(tuple(map(Device, devices)), links)
        self.world = World(Plan(seed=seed, duration_s=1000.0, network=network, devices=devices))
        self.run(READY_S)

    def _gateway(self, peers):
        config = GatewayConfig(
            routing=self.routing,
            peers=peers,
            durable_registry=True,
            acknowledge_stored=True,
            follow_store=True,
            takes_imports=True,
            silent_after_s=AFTER_S,
            **self._config,
        )
        return Gateway(partial(client_of, self._store), config, DeviceTokens())

    def run(self, for_s):
        self.world.run_until(self.world.now + for_s)

    def reading(self, value=20, device="nest"):
        self._sequence += 1
        now, payload = self.world.now, msgspec.msgpack.encode(value)
        return Observation(ObservationId(device, self._sequence), "temperature", now, now, payload)

    def send(self, gateway="a", value=20, device="nest"):
        reading = self.reading(value, device)
        self.offer(gateway, reading)
        assert self.world.node(f"{gateway}/endpoint").decisions.pop(0)[0].outcome == "kept"
        return reading

    def offer(self, gateway, *readings, for_s=0.5):
        self.world.inject(f"{gateway}/endpoint", ToGateway(Offered(0, "http", readings, is_ordered=False)))
        self.run(for_s)

    def ask(self, question):
        self.world.inject("a/endpoint", ToGateway(Ask(0, question)))
        self.run(0.2)
        return self.world.node("a/endpoint").answers.pop().body

    def do(self, *command):
        self.world.inject("client/client", Execute(command))
        self.run(0.2)
        return self.world.node("client/client").replies.pop().outcome.value

    def restart(self, *devices, down_s=1.0):
        for fault, for_s in ((Crash, down_s), (Restart, 1.0)):
            for device in devices:
                self.world.apply(fault(device))
            self.run(for_s)

    def states(self):
        return {state.name: state.state for state in self.ask(Devices())}

    def silence(self):
        return {state.name: state.silent for state in self.ask(Devices())}
