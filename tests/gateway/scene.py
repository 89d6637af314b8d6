"""A simulated gateway with a storage tier, and the nodes through which tests drive it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any

from edge.observation import Observation, ObservationId, Observed
from edge.queues.delivery_queue import RETRY_TIMER, DeliveryQueue
from edge.sink import Busy, Kept, Unreadable
from gateway.delivery.destinations.dispatch import bindings
from gateway.delivery.routing.config import Routing
from gateway.delivery.routing.targets import Lines, UpstreamGateway
from gateway.messages import (
    NODE,
    Answer,
    AnyQuestion,
    Ask,
    Decision,
    Judged,
    Offered,
    RouteState,
    RouteStates,
)
from gateway.node import Gateway, GatewayConfig
from gateway.storage.picture_search import SearchRequest
from gateway.storage.receipts import ReceiptRequest
from kv.client import Client, Reply
from kv.messages import CLIENT_MESSAGES
from kv.tiers import Kind, Tier, tier
from underlay.links.link import LinkSpec
from underlay.messages import Message, Protocol
from underlay.network import Device, Link, Network
from underlay.node import Address, Context, Node, Timer, address
from underlay.plan import DevicePlan, NodePlan, Plan
from underlay.simulation import World, every_pair

HOSTS = ("store1", "store2", "store3")
READY_S = 3.0
"""By then a tier has its first leaders."""
LONG_S = 90.0
"""More than three times the storage client's deadline."""
WIRE = LinkSpec(rate_kbps=100_000.0, delay_ms=1.0)
ONWARD = Routing(destination={"onward": UpstreamGateway("far")}, unmatched="onward")
ARCHIVE = Routing(destination={"archive": Lines("all.jsonl")}, unmatched="archive")


class Feed(Message, frozen=True, array_like=True, tag=1):
    """Tells the `Feeder` to offer these observations to the gateway."""

    transport = "local"
    observations: tuple[Observation, ...]


class Feeder(Node):
    """Stands in for a dissemination: offers observations, retries, and counts acknowledgements."""

    protocol = Protocol("feeder", Feed)

    def __init__(self) -> None:
        self.kept: Counter[str] = Counter()
        self.given: dict[str, None] = {}
        self.hand_over: DeliveryQueue[Observation] = DeliveryQueue("gateway", lambda held: held)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        match message:
            case Feed(observations):
                for observation in observations:
                    if str(observation.id) in self.given:  # a duplicate, which the queue would suppress
                        ctx.send(address(ctx.device, "gateway"), Observed(observation))
                    else:
                        self.given[str(observation.id)] = None
                        self.hand_over.offer(ctx, observation, observation)
            case Kept(id):
                self.kept[id] += 1
                self.hand_over.on_kept(ctx, id)
            case Busy():
                self.hand_over.on_busy(ctx, message)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        assert timer == RETRY_TIMER
        self.hand_over.on_timer(ctx)


class ToGateway(Message, frozen=True, array_like=True, tag=2):
    """Tells the `Endpoint` to send a message to the gateway."""

    transport = "local"
    message: Offered | Ask | Unreadable | ReceiptRequest | SearchRequest


class Endpoint(Node):
    """Stands in for the HTTP server: sends messages to the gateway and records the replies."""

    protocol = Protocol("endpoint", ToGateway)

    def __init__(self) -> None:
        self.decisions: dict[int, tuple[Decision, ...]] = {}
        self.answers: list[Answer] = []

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        match message:
            case ToGateway(inner):
                ctx.send(address(ctx.device, "gateway"), inner)
            case Judged(token, decisions):
                self.decisions[token] = decisions
            case Answer():
                self.answers.append(message)


class Execute(Message, frozen=True, array_like=True, tag=900):
    """Tells the `StoreClient` to execute a command."""

    transport = "local"
    command: tuple[bytes, ...]
    group: str = ""


class StoreClient(Node):
    """A second client of the tier, with which tests inspect and change what the gateway stored."""

    protocol = Protocol("client", *CLIENT_MESSAGES)

    def __init__(self, store: Tier) -> None:
        self.replies: list[Reply] = []
        self._client: Client[Context] = Client(store.directory())

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        if isinstance(message, Execute):
            self._client.call(
                ctx, message.command, lambda ctx, reply: self.replies.append(reply), group=message.group
            )
        else:
            self._client.on_message(ctx, sender, message)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        self._client.on_timer(ctx, timer)


class Scene:
    """A sink that stores into a tier, by default of three hosts, all of them in range of each other."""

    def __init__(
        self,
        kind: Kind = "paxos",
        config: GatewayConfig | None = None,
        more: Mapping[str, DevicePlan] | None = None,
        hosts: Sequence[str] = HOSTS,
        replicas: int = 3,
    ) -> None:
        config = config or GatewayConfig()
        store = tier(kind, hosts, replicas=replicas)
        nodes = store.nodes()
        connect = partial(client_of, store)
        nodes["sink"] = (
            NodePlan("gateway", partial(Gateway, connect, config), 7000),
            NodePlan("feeder", Feeder, 7001),
            NodePlan("endpoint", Endpoint, 7003),
        )
        nodes["client"] = (NodePlan("client", partial(StoreClient, store), 7002),)
        devices = {name: DevicePlan(plans) for name, plans in nodes.items()} | dict(more or {})
        devices["sink"] = DevicePlan(nodes["sink"], bindings(config.routing.destination, config.bounds))
        links = tuple(Link(a, b, WIRE, WIRE) for a, b in every_pair(devices))
        network = Network(tuple(Device(name) for name in devices), links)
        self.world = World(Plan(seed=1, duration_s=600.0, network=network, devices=devices))
        self._offers = 0
        self.run(READY_S)

    def run(self, for_s: float) -> None:
        self.world.run_until(self.world.now + for_s)

    def feed(self, *observations: Observation) -> None:
        self.world.inject("sink/feeder", Feed(observations))

    def offer(self, *observations: Observation, for_s: float = 1.0) -> list[str]:
        """Offer observations through the endpoint, and return their outcomes."""
        self._offers += 1
        self.world.inject("sink/endpoint", ToGateway(Offered(self._offers, "http", observations)))
        self.run(for_s)
        return [decision.outcome for decision in self.decisions]

    def ask(self, question: AnyQuestion, for_s: float = 12.0) -> Any:
        """The answer's body; its problem fails the test."""
        answer = self.answer(question, for_s)
        assert not answer.problem
        return answer.body

    def answer(self, question: AnyQuestion, for_s: float) -> Answer:
        self.world.inject("sink/endpoint", ToGateway(Ask(7, question)))
        self.run(for_s)
        return self._endpoint.answers.pop()

    @property
    def _endpoint(self) -> Endpoint:
        node = self.world.node("sink/endpoint")
        assert isinstance(node, Endpoint)
        return node

    @property
    def decisions(self) -> tuple[Decision, ...]:
        """The decisions on the last offer."""
        return self._endpoint.decisions[self._offers]

    @property
    def kept(self) -> Counter[str]:
        """How often each id was acknowledged to the feeder since the sink's last start."""
        node = self.world.node("sink/feeder")
        assert isinstance(node, Feeder)
        return node.kept

    def traced(self, event: str) -> list[dict[str, Any]]:
        return [record for record in self.world.records() if record["event"] == event]

    @property
    def stored(self) -> list[str]:
        """What the tier acknowledged, in order."""
        return [record["id"] for record in self.traced("stored")]

    def do(self, *command: bytes, group: str = "") -> Any:
        """Execute a command on the tier and return its result."""
        self.world.inject("client/client", Execute(command, group))
        self.run(5.0)
        node = self.world.node("client/client")
        assert isinstance(node, StoreClient)
        outcome = node.replies.pop().outcome
        assert outcome is not None
        return outcome.value

    def has(self, observation: Observation) -> bool:
        """Whether the tier holds the observation unchanged."""
        return bool(self.do(b"GET", observation.key()) == observation.encode())


class Chain(Scene):
    """The sink hands everything on to a gateway on another device, which archives it."""

    def __init__(self, far: GatewayConfig | None = None, near: Routing = ONWARD) -> None:
        far = far or GatewayConfig(routing=ARCHIVE)
        make = partial(Gateway, partial(client_of, tier("paxos", HOSTS)), far)
        plan = DevicePlan((NodePlan(NODE, make, 7000),), bindings(far.routing.destination))
        super().__init__(config=GatewayConfig(routing=near), more={"far": plan})

    def written_to(self, destination: str) -> list[str]:
        """What a destination had, in order, each once."""
        told = (
            record["id"] for record in self.traced("destination-has") if record["destination"] == destination
        )
        return list(dict.fromkeys(told))


def client_of(store: Tier, lanes: int) -> Client[Context]:
    return Client(store.directory(), lanes=lanes)


def make_observations(*sequences: int, size_bytes: int = 40) -> list[Observation]:
    """Observations of one device."""
    return [
        Observation(ObservationId("cam1", n), "temperature", 60.0 * n, 0.5, b"x" * size_bytes)
        for n in sequences
    ]


def ids(observations: Sequence[Observation]) -> list[str]:
    return [str(observation.id) for observation in observations]


def make_observation(device: str, sequence: int, kind: str) -> Observation:
    return Observation(ObservationId(device, sequence), kind, 60.0 * sequence, 0.5, b"x" * 40)


def destination_writes(scene: Scene) -> list[tuple[str, str]]:
    return [(record["destination"], record["id"]) for record in scene.traced("destination-has")]


def route_state(scene: Scene, name: str) -> RouteState:
    route = next(state for state in scene.ask(RouteStates()) if state.name == name)
    assert isinstance(route, RouteState)
    return route
