"""The processes and the simulated network of one stage, paced to real time.

A busy machine cannot cause a violation. A request is stamped before its process gets it, and a reply after
its process printed it, both on the simulation's clock. So if one call returned before another began in the
history, it did so in reality. A delay only makes more calls overlap, which allows more orders.
"""

from __future__ import annotations

import select
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from itertools import product
from pathlib import Path
from random import Random

import msgspec

from topologies.spec.profiles import link_profile
from topologies.store_testing.clients import Client, Workload
from topologies.store_testing.fleet import Fleet
from topologies.store_testing.process import Log, Process
from topologies.store_testing.protocol import LINE_BYTES_MAX, NODE, Line, Lines, describe
from topologies.store_testing.results import ClusterLimit, Failover, FaultSpan
from topologies.store_testing.servers import Forward, Printed, Server
from topologies.store_testing.settings import Settings
from topologies.store_testing.switch import Switch
from topologies.store_testing.traffic import Traffic
from underlay.faults import Crash, Heal, Restart
from underlay.messages import Message
from underlay.node import Node, address
from underlay.plan import Plan
from underlay.simulation.message_faults import Rule
from underlay.simulation.scenario import every_pair, plan_of
from underlay.simulation.world import World
from underlay.tracing import message_log

LOST_RATIO = 0.15
DELAYED_RATIO = 0.2
DELAY_S_MAX = 0.2
DUPLICATED_RATIO = 0.3
_CLIENT_LOST_RATIO = 0.01
"""Low, because a client that waits for a lost message tests nothing."""
_TIMEOUT_S = 0.3
"""How long a client waits before its next call. This can be short, because a late reply still counts."""
_IDLE_S = 0.01
_STEP_S_MIN = 0.003
"""A step that handles several messages takes far less CPU time than a step for each."""
_WATCH_S = 0.04
"""How often a process that prints nothing is looked at."""
_STEP_S_MAX = 0.05
"""The most that one step advances the clock, so that a stalled machine does not use up the store's time."""
_QUEUE_S = 2.0
"""A link queues at least this much traffic, so that a large message fits."""


class _DuringLoss(Rule, frozen=True):
    """A rule that applies while a `loss` fault is active.

    Its times are not known in advance, because they depend on when the store is ready.
    """

    active: Sequence[FaultSpan] = ()

    def holds(self, message: Message, t_s: float) -> bool:
        return any(span.kind == "loss" for span in self.active)


class _LostInSwitch(Rule, frozen=True):
    def holds(self, message: Message, t_s: float) -> bool:
        return isinstance(message, Line) and message.lost


class Cluster:
    """Starts the nodes. Closing `resources` kills them and completes the files in `folder`."""

    def __init__(
        self, settings: Settings, folder: Path, resources: ExitStack, fleet: Fleet, number: int
    ) -> None:
        self.fleet = fleet
        self.number = number
        self.switch = Switch(Random(f"switch {settings.seed}"))
        self.traffic = Traffic(settings.nodes)
        self.failovers: list[Failover] = []
        self.cluster_limit: ClusterLimit | None = None
        self._watched_s = 0.0
        self.settings = settings
        self.workload = Workload(settings.nodes)
        self.servers: dict[str, Server] = {}
        """The nodes that are running."""
        self.faults: list[FaultSpan] = []
        self.stalled_s = 0.0
        """Real time in which this process was due to run, but did not."""
        self.folder = folder
        self._lines = Lines()
        self._active: list[FaultSpan] = []
        (folder / "logs").mkdir(parents=True)
        self.logs = {
            node: resources.enter_context(closing(Log(folder / "logs" / f"{node}.log")))
            for node in settings.nodes
        }
        resources.callback(lambda: self._kill(list(self.servers)))
        self.plan = self._make_plan()
        self._world = World(
            self.plan,
            resources.enter_context((folder / "trace.jsonl").open("wb")),
            tamper=self._loss_rules(),
            message_file=resources.enter_context((folder / message_log.FILE).open("wb")),
        )
        resources.callback(self._world.finish)
        self._stepped_at = time.monotonic()
        self._cpu_s = time.process_time()

    @property
    def now(self) -> float:
        return self._world.now

    def run_for(self, duration_s: float) -> None:
        self.run_until(lambda: False, duration_s)

    def run_until(self, condition: Callable[[], bool], limit_s: float) -> bool:
        """Run until the condition holds, and return False if `limit_s` passes first.

        Raises StageFailed if a program misbehaves.
        """
        end_s = self.now + limit_s
        while not condition():
            if self.now >= end_s:
                return False
            self.step()
        return True

    @contextmanager
    def suffering(self, span: FaultSpan) -> Iterator[None]:
        """Keep the span's faults in force during the block, and record their times."""
        span.from_s = self.now
        self.faults.append(span)
        self._active.append(span)
        crashed = [fault.device for fault in span.faults if isinstance(fault, Crash)]
        self._kill(crashed)
        for fault in span.faults:
            self._world.apply(fault)
        self.switch.cut = self.switch.cut.union(span.links)
        self.workload.fault_began_s = self.now
        try:
            yield
        finally:
            span.to_s = self.now
        self._active.remove(span)
        self.switch.cut = self.switch.cut.difference(span.links)
        for node in crashed:
            self.logs[node].note(f"restarted; it was killed at {span.from_s:.3f} s")
            self._world.apply(Restart(node))
        if span.faults and not crashed:
            self._world.apply(Heal())
        self._world.run_until(self.now)

    def step(self) -> None:
        """Wait for a process or the next event, advance the clock, and pass on what the processes printed."""
        self.fleet.check(self.number)
        self.switch.forward(self.now)
        self._world.run_until(self.now)
        wait_s = min(_IDLE_S, max(0.0, self._world.events.next_s - self.now))
        outputs, inputs = [], []
        for server in self.servers.values():
            server.process.flush()
            outputs += server.process.outputs
            inputs += server.process.blocked_inputs
        time.sleep(_STEP_S_MIN)
        readable, _, _ = select.select(outputs, inputs, [], max(0.0, wait_s - _STEP_S_MIN))

        real_s = time.monotonic()
        cpu_s = time.process_time()
        elapsed_s = real_s - self._stepped_at
        computing_s = cpu_s - self._cpu_s
        # Time that was spent neither computing nor in the wait above, with some slack, counts as a stall.
        self.stalled_s += max(0.0, elapsed_s - computing_s - 2 * _IDLE_S)
        self._stepped_at = real_s
        self._cpu_s = cpu_s
        step_s = min(elapsed_s, _STEP_S_MAX)
        self._world.run_until(self.now + step_s)

        for log in self.logs.values():
            log.now_s = self.now
        unwatched_s = self.now - self._watched_s
        for node, server in self.servers.items():
            if unwatched_s >= _WATCH_S:
                self._watched_s = self.now
                server.watch(self.now, unwatched_s)
            elif not any(output in readable for output in server.process.outputs):
                continue
            lines = server.process.read_lines()
            if lines:
                self._world.inject(address(node, NODE), Printed(lines))
        self._world.run_until(self.now)

    def _to_switch(self, sender: str, receiver: str, line: Line) -> None:
        def send(lost: bool) -> None:
            self._world.inject(
                address(sender, NODE), Forward(receiver, msgspec.structs.replace(line, lost=lost))
            )

        self.switch.offer((sender, receiver), send, self.now)

    def _start(self, node: str) -> Server:
        data_folder = self.folder / "data" / node
        data_folder.mkdir(parents=True, exist_ok=True)
        process = Process(node, self.settings.command, data_folder, self.logs[node])
        self.servers[node] = Server(
            process, self.settings.nodes, self.workload.device_of, self._lines, self.traffic, self._to_switch
        )
        return self.servers[node]

    def _kill(self, nodes: list[str]) -> None:
        processes = [self.servers.pop(node).process for node in nodes]
        for process in processes:
            process.kill()
        for process in processes:
            process.close()

    def _make_plan(self) -> Plan:
        """Every node has a link to every other node and to every client. Nothing is routed around a cut."""
        nodes = self.settings.nodes
        clients = self.workload.node_of
        link = link_profile(self.settings.link).forward
        bytes_per_s = link.rate_kbps * 1000 / 8
        queue_bytes = int(min(bytes_per_s * _QUEUE_S, 2 * LINE_BYTES_MAX))
        link = msgspec.structs.replace(link, queue_bytes=max(link.queue_bytes, queue_bytes))
        # A call that is forwarded and replicated takes six hops, with about 200 bytes each.
        timeout_s = _TIMEOUT_S + 6 * (link.delay_ms / 1000 + 200 / bytes_per_s)
        devices: dict[str, dict[str, Callable[[], Node]]] = {}
        for node in nodes:
            devices[node] = {NODE: partial(self._start, node)}
        for client in clients:
            devices[client] = {NODE: partial(Client, self.workload, self._lines, timeout_s)}
        edges = [*every_pair(nodes), *product(clients, nodes)]
        plan = plan_of(devices, edges, link=link, seed=self.settings.seed, route_convergence_s=None)
        return msgspec.structs.replace(plan, describe_message=describe)

    def _loss_rules(self) -> list[Rule]:
        """The rules that drop whole messages. A loss of frames would let no large message through."""
        between_nodes = _DuringLoss(
            source="n*",
            target="n*",
            lost_ratio=LOST_RATIO,
            delayed_ratio=DELAYED_RATIO,
            delay_s=DELAY_S_MAX,
            duplicated_ratio=DUPLICATED_RATIO if self.settings.duplicates else 0.0,
            active=self._active,
        )
        return [
            _LostInSwitch(lost_ratio=1.0),
            between_nodes,
            _DuringLoss(lost_ratio=_CLIENT_LOST_RATIO, active=self._active),
        ]
