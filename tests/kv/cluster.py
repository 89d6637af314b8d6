"""Simulated clusters with random clients and seeded fault schedules.

The clients' clocks are exact, so the times in a history are global. The replicas compare their states often,
and any difference fails the run.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Generator, Sequence
from contextlib import suppress
from functools import partial
from itertools import pairwise
from math import inf
from random import Random
from typing import Literal

import msgspec

from kv.checking.history import Call
from kv.client import Client, Directory, Reply, RetryPolicy, Sharded, Static
from kv.machine import KeyValueMachine
from kv.machine.keyspace import HISTORY
from kv.messages import CLIENT_MESSAGES, Answered, NotHere, Submit
from kv.operations import Command, Outcome
from kv.paxos import Settings, paxos
from kv.primary_backup import ViewService, primary_backup
from kv.server import Replicate, Server
from kv.sharding.config import Configuration, join
from kv.sharding.machine import ShardMachine
from kv.sharding.server import ControllerServer, ShardServer
from kv.slots import slot_of
from tests.kv.checking.redis_histories import find_violation
from tests.kv.integrity.comparing import CountingReplica
from tests.kv.solo import Solo
from tests.kv.transacting import PAIR, Step, as_recorded, transact
from underlay.clock import DeviceClock
from underlay.faults import (
    AnyFault,
    Crash,
    Degrade,
    FailDisk,
    LoseDisk,
    OneWayCut,
    Partition,
    Pause,
    RotDisk,
    SlowDisk,
    TimedFault,
    inverse_of,
)
from underlay.links.link import LinkSpec
from underlay.messages import Message, Protocol
from underlay.network import seeded
from underlay.node import Address, Context, Node, Timer
from underlay.simulation import Rule, World, every_pair, plan_of

Faults = tuple[AnyFault, ...]
Kind = Literal["solo", "primary-backup", "paxos", "sharded"]
Draw = Callable[[Random, bytes], Command]
"""A command, given an atom (`tests.kv.checking.redis_register`) that no other command has."""

WIRE = LinkSpec(rate_kbps=100_000.0, delay_ms=1.0)
DRIFT_RATIO = 0.01
HOT_KEYS = (b"a", b"b", b"n")
"""Few, so that clients conflict. `n` is a counter. With sharding, each begins in another group."""

TRANSACTING_RATIO = 0.25
"""The share of a `mixed` client's work that is `transact`."""

BEGIN_S, CALM_S, END_S = 2.0, 11.0, 23.0
"""A run elects its first leaders, then has faults, and is calm from `CALM_S` on. The calm phase is the longer
one, because TCP may back off for as long as a peer was away.
"""
CALM_PAUSE_S = 1.0
"""The pause between a client's calls in the calm phase. They need only show that the store answers."""

_KINDS = ("crash", "crash", "disk", "full", "pause", "deaf", "mute", "split", "split", "lossy", "slow")
_DOWN = ("crash", "disk", "full", "pause")


def mixed(rng: Random, atom: bytes) -> Command:
    """Reads, conditional and plain writes, appends of unique values, deletions, and a counter."""
    key = rng.choice(HOT_KEYS)
    if key == b"n":
        return (b"GET", key) if rng.random() < 0.4 else (b"INCRBY", key, b"%d" % rng.randint(1, 9))
    kinds: list[Command] = [
        (b"GET", key),
        (b"GET", key),
        (b"SET", key, atom),
        (b"SET", key, atom, b"NX"),
        (b"SET", key, atom, b"XX", b"GET"),
        (b"SET", key, atom, b"GET"),
        (b"APPEND", key, atom),
        (b"APPEND", key, atom),
        (b"APPEND", key, atom),
    ]
    return (b"DEL", key) if rng.random() < 0.03 else rng.choice(kinds)


def reads(rng: Random, atom: bytes) -> Command:
    """Only reads. A client that is cut off with a former leader then keeps asking it."""
    return b"GET", rng.choice(HOT_KEYS)


def churn(rng: Random, atom: bytes) -> Command:
    """Writes that expire, large values, deletions and compactions. The checker has no model of them."""
    keys = [b"{%b}%d" % (rng.choice(HOT_KEYS), rng.randrange(8))]
    keys += [keys[0] + b"a", keys[0] + b"b"]
    key = keys[0]
    if rng.random() < 0.01:
        return rng.choice([(b"FLUSHALL",), (b"SET", key, atom.ljust(33_000))])
    kinds: list[Command] = [
        (b"SET", key, atom),
        (b"SET", key, atom.ljust(600)),
        (b"SET", key, atom, b"PX", b"%d" % rng.randint(1, 2000)),
        (b"PEXPIRE", rng.choice(keys), b"%d" % rng.randint(1, 2000)),
        (b"MSET", keys[0], atom, keys[1], atom, keys[2], atom),
        (b"DEL", *keys),
        (b"BH.COMPACT", b"%d" % rng.randrange(1000)),
    ]
    return rng.choice(kinds)


class RandomClient(Node):
    """A client that makes one random call after another, and records them."""

    protocol = Protocol("shopper", *CLIENT_MESSAGES)

    def __init__(self, directory: Directory, patience: RetryPolicy, draw: Draw, pause_s: float) -> None:
        self.calls: list[Call] = []
        self.pending: Call | None = None
        self.last_reply_s = 0.0
        self._client: Client[Context] = Client(directory, patience)
        self._draw = draw
        self._pause_s = pause_s
        self._number = 0
        self._work: Generator[Step, Outcome, None] | None = None

    def on_start(self, ctx: Context) -> None:
        ctx.set_timer("next", BEGIN_S)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        self._client.on_message(ctx, sender, message)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        if not self._client.on_timer(ctx, timer):
            self._number += 1
            atom = b"<%s-%d>" % (ctx.device.encode(), self._number)
            if self._draw is mixed and ctx.rng.random() < TRANSACTING_RATIO:
                self._work = transact(ctx.rng, atom)
                self._call(ctx, next(self._work))
            else:
                self._work, command = None, self._draw(ctx.rng, atom)
                self._call(ctx, Step(command, command))

    def on_peer_down(self, ctx: Context, peer: Address) -> None:
        self._client.on_peer_down(ctx, peer)

    def _call(self, ctx: Context, step: Step) -> None:
        self.pending = Call(ctx.device, step.recorded, ctx.now) if step.recorded else None
        self._client.call(ctx, step.sent, partial(self._done, step))

    def _done(self, step: Step, ctx: Context, reply: Reply) -> None:
        call, self.pending = self.pending, None
        if reply.outcome is None:
            assert call is not None
            self.calls.append(call)
        elif reply.outcome.executed:
            if call is not None and (outcome := as_recorded(step, reply.outcome)) is not None:
                self.calls.append(msgspec.structs.replace(call, returned_s=ctx.now, outcome=outcome))
            self.last_reply_s = ctx.now
            if self._work is not None:
                with suppress(StopIteration):
                    self._call(ctx, self._work.send(reply.outcome))
                    return
        pause_s = self._pause_s if ctx.now < CALM_S else CALM_PAUSE_S
        ctx.set_timer("next", ctx.rng.uniform(0.0, 2.0 * pause_s))


class Mover(Node):
    """Moves random slots to random groups, mostly those of the hot keys."""

    protocol = Protocol("mover", *CLIENT_MESSAGES)

    def __init__(
        self, directory: Directory, groups: Sequence[str], slots: Sequence[int], until_s: float
    ) -> None:
        self.moves = 0
        self._client: Client[Context] = Client(directory, RetryPolicy(deadline_s=5.0))
        self._groups = groups
        self._slots = slots
        self._until_s = until_s

    def on_start(self, ctx: Context) -> None:
        ctx.set_timer("move", BEGIN_S + 0.5)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        self._client.on_message(ctx, sender, message)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        if not self._client.on_timer(ctx, timer) and ctx.now < self._until_s:
            slot = ctx.rng.choice(self._slots)
            group = ctx.rng.choice(self._groups)
            command = (b"BH.MOVE", b"%d-%d" % (slot, min(slot + 2, 16383)), group.encode())
            self._client.call(ctx, command, self._done, group="ctl")

    def on_peer_down(self, ctx: Context, peer: Address) -> None:
        self._client.on_peer_down(ctx, peer)

    def _done(self, ctx: Context, reply: Reply) -> None:
        self.moves += reply.outcome is not None and reply.outcome.executed
        ctx.set_timer("move", ctx.rng.uniform(0.2, 1.0))


class FaultWindow(msgspec.Struct, frozen=True):
    """Something that goes wrong for a while."""

    from_s: float
    to_s: float
    begin: Faults
    """The first of them lasts until `to_s`."""


def schedule(windows: Sequence[FaultWindow]) -> list[TimedFault]:
    """Each window ends only its own faults, so no fault may be left when all have ended."""
    timed_faults = []
    for number, window in enumerate(windows, 1):
        lasting, *others = window.begin
        timed_faults.append(TimedFault(window.from_s, lasting, number))
        timed_faults += [TimedFault(window.from_s, fault) for fault in others]
        timed_faults.append(TimedFault(window.to_s, inverse_of(lasting), ends=number))
    return timed_faults


def random_faults(rng: Random, hosts: Sequence[str], clients: Sequence[str], disks: int) -> list[FaultWindow]:
    """Faults of hosts, about one a second. They may overlap, also on one device or link.

    A majority is seldom down at once, and at most `disks` disks are lost or rot.
    """
    windows: list[FaultWindow] = []
    down_until_s = dict.fromkeys(hosts, 0.0)
    from_s = BEGIN_S - 0.3
    while (from_s := from_s + rng.uniform(0.2, 1.4)) < CALM_S - 0.3:
        to_s = min(from_s + rng.uniform(0.5, 3.0), CALM_S)
        host = rng.choice(hosts)
        other = rng.choice([name for name in (*hosts, clients[0]) if name != host])
        kind = rng.choice(_KINDS)
        if kind in _DOWN:
            down = sum(from_s <= until_s for until_s in down_until_s.values())
            too_many = down >= max(1, len(hosts) // 2) and rng.random() < 0.8
            if (too_many and from_s > down_until_s[host]) or (kind == "disk" and not disks):
                continue
            down_until_s[host] = max(down_until_s[host], to_s)
            disks -= kind == "disk"
        windows.append(FaultWindow(from_s, to_s, _faults_of(rng, kind, host, other, hosts, clients)))
    return windows


def _faults_of(
    rng: Random, kind: str, host: str, other: str, hosts: Sequence[str], clients: Sequence[str]
) -> Faults:
    """The faults with which a window begins."""
    match kind:
        case "crash":
            return (Crash(host),)
        case "disk":
            harm: AnyFault = LoseDisk(host) if rng.random() < 0.5 else RotDisk(host)
            return (Crash(host), harm)
        case "full":
            return (FailDisk(host),)
        case "pause":
            return (Pause(host),)
        case "deaf":
            return (OneWayCut(other, host),)
        case "mute":
            return (OneWayCut(host, other),)
        case "split":
            apart = rng.sample(hosts, rng.randint(1, max(1, len(hosts) - 1)))
            return (Partition(((*apart, *clients[:2]),)),)
        case "lossy":
            changes = {"loss_ratio": 0.2, "delay_ms": rng.choice([5.0, 60.0])}
            return (Degrade(host, other, changes),)
    return (SlowDisk(host, rng.choice([5.0, 30.0])),)


def fault_exposure(history: Sequence[Call], windows: Sequence[FaultWindow]) -> float:
    """The share of the fault phase in which an operation overlaps a fault, measured in 100 time slices.

    Counting operations would penalise the worst faults: a blocked client makes one call during an outage,
    and fifty a second outside it.
    """
    overlaps = []
    for call in history:
        returned_s = inf if call.returned_s is None else call.returned_s
        overlaps += [
            (max(call.invoked_s, window.from_s), min(returned_s, window.to_s))
            for window in windows
            if window.from_s < returned_s and call.invoked_s < window.to_s
        ]
    slices = list(pairwise(BEGIN_S + (CALM_S - BEGIN_S) * step / 100 for step in range(101)))
    exposed = sum(any(from_s < end and start < to_s for from_s, to_s in overlaps) for start, end in slices)
    return exposed / len(slices)


def lossy_requests(to_s: float) -> tuple[Rule, ...]:
    """Loses 10 % of the requests and 18 % of the replies, and duplicates or delays some."""
    return (
        Rule((Submit,), lost_ratio=0.1, duplicated_ratio=0.05, delayed_ratio=0.1, to_s=to_s),
        Rule((Answered, NotHere), lost_ratio=0.18, duplicated_ratio=0.05, delayed_ratio=0.1, to_s=to_s),
    )


class Cluster:
    """One run of a service of some kind.

    Args:
        kind: which service.
        seed: of everything.
        hosts: storage hosts; groups have three of them each.
        clients: how many clients. The first only reads.
        lossy: whether clients' messages are lost, doubled and late above the transport as well.
        replicate: makes the replication of a group from its members' addresses; a broken one for example.
        shard: the class of a group's server, where `kind` is "sharded".
        history: how many past revisions stay readable.
    """

    def __init__(
        self,
        kind: Kind,
        seed: int,
        *,
        hosts: int = 3,
        clients: int = 5,
        lossy: bool = False,
        pause_s: float = 0.02,
        draw: Draw = mixed,
        replicate: Callable[[Sequence[Address]], Replicate] | None = None,
        shard: type[ShardServer] = ShardServer,
        history: int = HISTORY,
    ) -> None:
        self._history = history
        self.seed = seed
        self.verdicts: Counter[str] = Counter()
        self._kind = kind
        rng = seeded(seed, "cluster", kind)
        self.hosts = [f"s{number}" for number in range(1, (1 if kind == "solo" else hosts) + 1)]
        self.clients = [f"c{number}" for number in range(1, clients + 1)]
        settings = rng.choice([SMALL_LOG, Settings(drift_ratio=DRIFT_RATIO)])
        replicate = replicate or (lambda members: paxos(members, settings))
        devices: dict[str, dict[str, Callable[[], Node]]] = {host: {} for host in self.hosts}
        directory: Callable[[], Directory]
        if kind == "sharded":
            directory = self._add_shards(devices, replicate, shard)
        else:
            members = [f"{host}/g1" for host in self.hosts]
            group: Replicate = Solo if kind == "solo" else replicate(members)
            if kind == "primary-backup":
                devices["v"] = {"views": lambda: ViewService(members)}
                group = primary_backup("v/views")
            for host in self.hosts:
                devices[host]["g1"] = lambda: Server("g1", group, KeyValueMachine(history))
            directory = partial(Static, members)
        if kind != "solo":
            for host in self.hosts:
                devices[host] = {name: partial(self._checked, make) for name, make in devices[host].items()}
        patience = RetryPolicy(
            deadline_s=rng.choice([4.0, 20.0]), try_s=0.05 if lossy else 0.2, pause_s_max=0.2
        )
        for client in self.clients:
            does = reads if client == self.clients[0] else draw
            devices[client] = {"shopper": partial(_random_client, directory, patience, does, pause_s)}
        ppm = DRIFT_RATIO * 1e6
        # A group of three cannot do without two disks; a primary whose backup is not ready, without none.
        disks = 1 if kind in ("paxos", "sharded") else 0
        self.windows = random_faults(rng, self.hosts, self.clients, disks)
        plan = plan_of(
            devices,
            every_pair(devices),
            link=WIRE,
            clocks={host: DeviceClock(rng.uniform(0, 5), rng.uniform(-ppm, ppm)) for host in self.hosts},
            faults=schedule(self.windows),
            seed=seed,
            route_convergence_s=None,
            disk_sync_ms=rng.choice([0.5, 5.0]),
        )
        self.world = World(plan, tamper=lossy_requests(CALM_S) if lossy else ())

    def run(self) -> None:
        """Run through the faults and the calm phase."""
        self.world.run_until(END_S)

    def history(self) -> list[Call]:
        """What all clients saw."""
        calls: list[Call] = []
        for client_node in self.client_nodes():
            calls += client_node.calls
            if client_node.pending is not None:
                calls.append(client_node.pending)
        return calls

    def client_nodes(self) -> list[RandomClient]:
        """The clients."""
        nodes = [self.world.node(f"{client}/shopper") for client in self.clients]
        return [node for node in nodes if isinstance(node, RandomClient)]

    def check(self) -> list[Call]:
        """Run, and fail unless the history met enough faults, is linearizable, and continues afterwards."""
        self.run()
        assert not self.world.state.holds
        history = self.history()
        exposure = fault_exposure(history, self.windows)
        assert len(self.clients) >= 5
        assert len({call.key for call in history}) <= len(HOT_KEYS + PAIR)
        assert exposure >= 1 / 5, f"operations overlap a fault in only {exposure:.0%} of the fault phase"
        violation = find_violation(history)
        assert violation is None, f"seed {self.seed}: {violation}"
        for client_node in self.client_nodes():
            assert client_node.last_reply_s > END_S - 3 * CALM_PAUSE_S, f"{client_node.pending} waits still"
        assert set(self.verdicts) == (set() if self._kind == "solo" else {"equal"}), self.verdicts
        return history

    def _checked(self, make: Callable[[], Node]) -> Node:
        server = make()
        assert isinstance(server, Server)
        return CountingReplica(server, self.verdicts)

    def _add_shards(
        self,
        devices: dict[str, dict[str, Callable[[], Node]]],
        replicate: Callable[[Sequence[Address]], Replicate],
        shard: type[ShardServer],
    ) -> Callable[[], Directory]:
        controller = [f"{host}/ctl" for host in self.hosts[:3]]
        configuration = Configuration()
        for number in range(3):
            name = f"g{number + 1}"
            chosen = [self.hosts[(number + place) % len(self.hosts)] for place in range(3)]
            members = [f"{host}/{name}" for host in chosen]
            configuration = join(configuration, name, members)
            for host in chosen:
                devices[host][name] = partial(
                    lambda name, members: shard(
                        name,
                        replicate(members),
                        ShardMachine(name, KeyValueMachine(self._history)),
                        controller,
                    ),
                    name,
                    members,
                )
        first = Configuration(1, configuration.groups, configuration.runs)
        for host in self.hosts[:3]:
            devices[host]["ctl"] = lambda: ControllerServer(replicate(controller), first)
        slots = [slot_of(key) for key in (*HOT_KEYS, PAIR[0])]
        devices["mover"] = {"mover": lambda: Mover(Sharded(controller), list(first.groups), slots, CALM_S)}
        return partial(Sharded, controller)


def _random_client(
    directory: Callable[[], Directory], patience: RetryPolicy, draw: Draw, pause_s: float
) -> RandomClient:
    return RandomClient(directory(), patience, draw, pause_s)


SMALL_LOG = Settings(
    checkpoint_operations=30,
    checkpoint_entries=15,
    retained_entries=8,
    message_bytes_max=512,
    drift_ratio=DRIFT_RATIO,
)
"""Small limits make checkpoints, snapshots and chunks frequent."""
