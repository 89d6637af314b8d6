"""A simulated storage tier with the job engine, sample data and expected results."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from random import Random

import msgspec

from edge.observation import Observation, ObservationId
from edge.sensors.datasets import Measurement
from gateway.mapreduce import JobSource
from gateway.mapreduce.engine.coordinator import Coordinator, CoordinatorConfig
from gateway.mapreduce.engine.deployment import jobs_plan
from gateway.mapreduce.engine.messages import (
    JOBS,
    AskJobs,
    AskOne,
    AskPlan,
    AskRows,
    JobState,
    JobsTold,
    JobTold,
    NotThere,
    PlanTold,
    RowsTold,
    Stop,
    Submit,
)
from gateway.mapreduce.engine.worker import Worker, WorkerConfig
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.output.results import Result
from gateway.storage.reader import problem_of
from kv.client import Client, Reply
from kv.messages import CLIENT_MESSAGES
from kv.operations import Command
from kv.tiers import CONTROLLER, Kind, tier
from underlay.links.link import LinkSpec
from underlay.messages import Message, Protocol
from underlay.network import Device, Link, Network
from underlay.node import Address, Context, Node, Timer, address
from underlay.plan import DevicePlan, NodePlan, Plan
from underlay.simulation import World

WIRE = LinkSpec(rate_kbps=100_000.0, delay_ms=1.0)
READY_S = 3.0
IMPORT = "from gateway.mapreduce import *\n"

HOURLY = JobSource(
    "hourly",
    "hourly.py",
    IMPORT
    + """
hourly = Observations("temperature").key("device").window("1h")
job = hourly.aggregate(n=Count(), mean=Mean(), p95=Quantile(0.95))
""",
)
BY_KIND = JobSource(
    "by-kind",
    "by_kind.py",
    IMPORT
    + """
def mapper(record):
    count("seen")
    yield record.kind, 1

def reducer(key, values):
    return sum(values)

job = Job(mapper, reducer, reducer, reduces=3)
""",
)


def observations(seed: int, devices: int = 12, each: int = 40) -> list[Observation]:
    """Temperatures and humidities of some devices, hours apart."""
    rng = Random(seed)
    generated = []
    for n in range(devices):
        for sequence in range(each):
            kind, unit = ("temperature", "Cel") if sequence % 3 else ("humidity", "%RH")
            payload = Measurement(rng.randint(-1000, 3000), unit).encode()
            t_event = 1_357_000_000.0 + sequence * 900
            generated.append(
                Observation(ObservationId(f"cam{n}", sequence), kind, t_event, float(sequence), payload)
            )
    return generated


class ToCoordinator(Message, frozen=True, array_like=True, tag=2):
    """Tells the `SceneClient` to send a request to the coordinator."""

    transport = "local"
    message: Submit | AskJobs | AskOne | AskPlan | AskRows | Stop


class Store(Message, frozen=True, array_like=True, tag=3):
    """Tells the `SceneClient` to execute commands on the tier."""

    transport = "local"
    commands: tuple[Command, ...]


class SceneClient(Node):
    """A client of the coordinator and of the tier, on the coordinator's device."""

    protocol = Protocol("teller", *CLIENT_MESSAGES)

    def __init__(self, connect: Callable[[int], Client[Context]]) -> None:
        self.told: dict[int, JobTold | JobsTold | RowsTold | PlanTold | NotThere] = {}
        self.stored = 0
        self._client = connect(16)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        match message:
            case ToCoordinator(inner):
                ctx.send(address(ctx.device, JOBS), inner)
            case JobTold() | JobsTold() | RowsTold() | PlanTold() | NotThere():
                self.told[message.number] = message
            case Store(commands):
                for command in commands:
                    group = CONTROLLER if command[0] == b"BH.MOVE" else ""
                    self._client.call(ctx, command, self._on_stored, deadline_s=60.0, group=group)
            case _:
                self._client.on_message(ctx, sender, message)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        self._client.on_timer(ctx, timer)

    def on_peer_down(self, ctx: Context, peer: Address) -> None:
        self._client.on_peer_down(ctx, peer)

    def _on_stored(self, ctx: Context, reply: Reply) -> None:
        assert not problem_of(reply)
        self.stored += 1


class Scene:
    """A run.

    Args:
        kind, hosts, groups: of the tier.
        ship: have no worker but on the coordinator's device, to which all records are shipped.
        coordinators: further devices with a coordinator and a client. `at` selects the client.
    """

    def __init__(
        self,
        kind: Kind = "sharded",
        hosts: int = 4,
        groups: int = 3,
        *,
        seed: int = 0,
        link: LinkSpec = WIRE,
        config: CoordinatorConfig | None = None,
        worker: WorkerConfig | None = None,
        cpu: dict[str, float] | None = None,
        ship: bool = False,
        coordinators: Sequence[str] = (),
    ) -> None:
        self.at = "gw"
        self.hosts = [f"store{n}" for n in range(1, hosts + 1)]
        self.tier = tier(kind, self.hosts, groups)
        connect = partial(_client, self.tier.directory)
        workers = ["gw"] if ship else self.hosts
        plans = jobs_plan(
            "gw", workers, connect, other_coordinators=coordinators, config=config, worker=worker
        )
        nodes = self.tier.nodes()
        devices = {}
        for device in ("gw", *coordinators, *self.hosts):
            own = plans.get(device, DevicePlan())
            more = list(nodes.get(device, ()))
            if device == "gw" or device in coordinators:
                more.append(NodePlan("teller", partial(SceneClient, connect), 6900))
            devices[device] = DevicePlan((*more, *own.nodes), own.bindings)
        names = list(devices)
        pairs = [(a, b) for n, a in enumerate(names) for b in names[n + 1 :]]
        shares = cpu or {}
        network = Network(
            tuple(Device(name, cpu_share=shares.get(name)) for name in names),
            tuple(Link(a, b, link, link) for a, b in pairs),
        )
        plan = Plan(
            seed=seed, duration_s=10_000.0, network=network, devices=devices, route_convergence_s=None
        )
        self.world = World(plan)
        self._number = 0
        self._stored = 0
        self.run(READY_S)

    def run(self, seconds: float) -> None:
        """Go on for so long."""
        self.world.run_until(self.world.now + seconds)

    @property
    def teller(self) -> SceneClient:
        node = self.world.node(f"{self.at}/teller")
        assert isinstance(node, SceneClient)
        return node

    @property
    def coordinator(self) -> Coordinator:
        node = self.world.node(f"gw/{JOBS}")
        assert isinstance(node, Coordinator)
        return node

    def worker(self, host: str) -> Worker:
        """The worker of a host."""
        node = self.world.node(f"{host}/work")
        assert isinstance(node, Worker)
        return node

    def store(self, given: Sequence[Observation]) -> None:
        """Into the tier, and wait."""
        self.do(*((b"SET", observation.key(), observation.encode()) for observation in given))

    def do(self, *commands: Command) -> None:
        """Have commands executed, and wait."""
        self._stored += len(commands)
        self.world.inject(f"{self.at}/teller", Store(commands))
        self.until(lambda: self.teller.stored == self._stored, 120.0, "storing")

    def until(self, holds: Callable[[], bool], seconds: float, what: str) -> None:
        """Go on until something holds."""
        end_s = self.world.now + seconds
        while not holds():
            assert self.world.now < end_s, f"{what} takes longer than {seconds} s"
            self.run(0.25)

    def ask(
        self, message: Submit | AskJobs | AskOne | AskPlan | AskRows | Stop
    ) -> JobTold | JobsTold | RowsTold | PlanTold | NotThere:
        """Say it, again if the coordinator was down, and wait for the answer."""
        self._number += 1
        numbered = msgspec.structs.replace(message, number=self._number)
        self.world.inject(f"{self.at}/teller", ToCoordinator(numbered))
        self.until(lambda: self._number in self.teller.told, 60.0, type(message).__name__)
        return self.teller.told[self._number]

    def submit(self, source: JobSource, *paths: Path) -> str:
        """The job's id."""
        told = self.ask(Submit(0, source, tuple(map(str, paths))))
        assert isinstance(told, JobTold)
        assert told.state is not None, told.problem
        return told.state.id

    def state(self, job: str) -> JobState:
        """How the job is."""
        told = self.ask(AskOne(0, job))
        assert isinstance(told, JobTold)
        assert told.state is not None, told.problem
        return told.state

    def finished(self, job: str, seconds: float = 300.0) -> JobState:
        """Wait for its end."""
        end_s = self.world.now + seconds
        while (state := self.state(job)).state in ("planning", "running"):
            assert self.world.now < end_s, f"the job takes longer than {seconds} s: {state}"
            self.run(1.0)
        return state

    def result(self, job: str) -> Result:
        """Of a job that is done."""
        state = self.state(job)
        assert state.state == "done", (state.state, state.problem)
        parts = []
        for part, chunks in enumerate(state.chunks):
            data = b""
            for chunk in range(chunks):
                told = self.ask(AskRows(0, job, part, chunk))
                assert isinstance(told, RowsTold)
                assert not told.problem, told.problem
                data += told.data
            parts.append(data)
        return Result(state.key_names, state.window_s, tuple(parts), records=state.records)


def sequential(source: JobSource, given: Sequence[Observation], folder: Path) -> Result:
    """The answer of one process."""
    path = folder / "all.jsonl"
    documents = (
        {
            "device": observation.id.device,
            "sequence": observation.id.sequence,
            "kind": observation.kind,
            "t_event": observation.t_event,
            "t_gen": observation.t_gen,
            "payload": msgspec.msgpack.decode(observation.payload),
        }
        for observation in given
    )
    path.write_bytes(b"".join(msgspec.json.encode(document) + b"\n" for document in documents))
    return run_local(source, [path])


def _client(directory: Callable[[], object], lanes: int) -> Client[Context]:
    return Client(directory(), lanes=lanes)  # type: ignore[arg-type]
