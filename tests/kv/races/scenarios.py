"""Stores under attack. Each must stay linearizable, and serve afterwards while a minority stays down."""

from functools import partial
from itertools import count
from random import Random

from msgspec.structs import replace

from kv import primary_backup
from kv.checking.history import Call
from kv.machine import KeyValueMachine
from kv.messages import Answered, Submit
from kv.operations import Operation
from kv.paxos import Settings, paxos
from kv.server import Server
from kv.sharding.config import Configuration, join
from kv.sharding.machine import ShardMachine
from kv.sharding.moves import Timings
from kv.sharding.server import ControllerServer, ShardServer
from kv.slots import slot_of
from tests.kv.checking.redis_histories import find_violation
from tests.kv.sharding.clerk import Clerk
from tests.kv.sharding.service import appends
from tests.kv.small import SmallMachine
from tests.racing import run_until
from underlay.node import Node
from underlay.races import Races

TIMEOUT_S = 0.6
PATIENCE_S = 40
SMALL = {"checkpoint_operations": 5, "message_bytes_max": 100}
"""These make checkpoints, snapshots and messages in several parts frequent."""


class Prober(Node):
    """Sends each append to all servers. When one acknowledges it, asks all the others for the value."""

    def __init__(self, servers, think_s):
        self.calls = []
        self.acknowledged_s = 0
        """When the latest append that has an answer was first sent."""
        self._servers = servers
        self._think_s = think_s
        self._open = {}
        """The number of each session's call."""

    def on_start(self, ctx):
        for session in (1, 2):
            ctx.set_timer(session, 0.1 * session)

    def on_timer(self, ctx, session):
        if session not in self._open:
            self._open[session] = self._begin(ctx, (b"APPEND", b"k", b"<%d>" % len(self.calls)))
        number = self._open[session]
        for server in self._servers:
            ctx.send(server, Submit(number, (Operation(self.calls[number].command, session, number + 1),)))
        ctx.set_timer(session, ctx.rng.uniform(0.1, 0.4))

    def on_message(self, ctx, sender, message):
        call = self.calls[message.number]
        if not isinstance(message, Answered) or call.returned_s is not None:
            return
        self.calls[message.number] = replace(call, returned_s=ctx.now, outcome=message.outcomes[0])
        for session in [session for session, number in self._open.items() if number == message.number]:
            del self._open[session]
            self.acknowledged_s = call.invoked_s
            ctx.set_timer(session, ctx.rng.random() * self._think_s)
            for server in self._servers:
                ctx.send(server, Submit(self._begin(ctx, (b"GET", b"k")), (Operation((b"GET", b"k")),)))

    def _begin(self, ctx, command):
        self.calls.append(Call(f"call {len(self.calls)}", command, ctx.now))
        return len(self.calls) - 1

    def assert_served(self, races, describe):
        since_s = races.now
        run_until(races, lambda: self.acknowledged_s > since_s, PATIENCE_S, describe)
        races.run(0.05)
        calls = [call for call in self.calls if call.outcome or call.command[0] == b"APPEND"]
        violation = find_violation(calls)
        assert violation is None, str(violation)


class AgreeingServer(Server):
    """After each message, compares what it knows to be chosen with what any replica has known."""

    def __init__(self, replicate, chosen):
        super().__init__("g1", replicate, SmallMachine())
        self._chosen = chosen
        self._compared = 0

    def on_message(self, ctx, sender, message):
        super().on_message(ctx, sender, message)
        acceptor = self.replication.acceptor
        for position in range(self._compared + 1, acceptor.chosen + 1):
            vote = acceptor.log.get(position)
            if vote:
                assert self._chosen.setdefault(position, vote.entry) == vote.entry, "two entries were chosen"
        self._compared = acceptor.chosen


class PaxosGroup:
    """Hosts s1, s2 and so on, and two spares that can replace them."""

    def __init__(self, schedule):
        rng = self.rng = Random(schedule.seed)
        founders = [f"s{n + 1}" for n in range(rng.choice([3, 3, 3, 5]))]
        self.spares = ["t1", "t2"]
        self.hosts = founders + self.spares
        self.down = []
        """The members that are down for now."""
        limits = SMALL if rng.random() < 0.5 else {}
        self._settings = Settings(**limits, retained_entries=rng.choice([2, 1024]))
        self._arguments = dict.fromkeys(self.hosts, (founders, ""))
        self._chosen = {}
        self.prober = Prober([f"{host}/g1" for host in self.hosts], rng.choice([0.1, 0.5]))
        nodes = {f"{host}/g1": partial(self._server, host) for host in self.hosts}
        nodes["c/prober"] = lambda: self.prober
        sync_s = rng.choice([0.001, 0.005, 0.04])
        self.races = Races(nodes, self.hosts, schedule, timeout_s=TIMEOUT_S, sync_s=sync_s)
        for spare in self.spares:
            self.races.crash(spare, lose_disk=True)

    def replicas(self):
        nodes = {host: self.races.node(f"{host}/g1") for host in self.hosts}
        return {host: node.replication for host, node in nodes.items() if node}

    def members(self):
        """The latest members that a running replica knows, and the hosts of those that vote."""
        replicas = self.replicas()
        latest = max(replicas.values(), key=lambda replica: replica.execution.applied).execution.members
        return latest, [host for host, replica in replicas.items() if replica.me in latest and replica.votes]

    def begin_replacement(self):
        hosts = [member.address.partition("/")[0] for member in self.members()[0]]
        spare = self.spares.pop(0)
        self._arguments[spare] = hosts, f"{self.rng.choice(hosts)}/g1"
        self.races.start(spare)

    def lose_a_disk(self):
        """Only if all others vote, because a group of three cannot do without two disks."""
        latest, voters = self.members()
        if len(voters) == len(latest) > 0:
            host = self.rng.choice(voters)
            self._arguments[host] = voters, ""
            self.races.crash(host, lose_disk=True)
            self.races.start(host)

    def change_the_minority(self):
        """Start the members that were down, retire replaced hosts, and crash others, often the leader."""
        for host in self.down:
            self.races.start(host)
        latest, voters = self.members()
        replicas = self.replicas()
        if len(voters) == len(latest) > 0:
            for host in replicas:
                if host not in voters and host.startswith("s"):
                    self.races.crash(host)
        by_chance = self.rng.sample(voters, len(voters))
        leaders_first = sorted(by_chance, key=lambda host: (not replicas[host].leads, host in self.down))
        dispensable = max(0, len(voters) - len(latest) // 2 - 1)
        self.down = (leaders_first if self.rng.random() < 0.6 else by_chance)[:dispensable]
        for host in self.down:
            self.races.crash(host)

    def assert_serves(self):
        self.prober.assert_served(self.races, lambda: {h: r.describe() for h, r in self.replicas().items()})

    def _server(self, host):
        hosts, replaced = self._arguments[host]
        members = [f"{member}/g1" for member in hosts]
        return AgreeingServer(paxos(members, self._settings, replaces=replaced), self._chosen)


def one_paxos_group(schedule):
    group = PaxosGroup(schedule)
    group.races.run(group.rng.choice([0.01, 0.5, 0.5]))
    group.races.attack(10)
    group.change_the_minority()
    group.assert_serves()


def replacements(schedule):
    """Two changes of the members in a row. Another minority is down after each."""
    group = PaxosGroup(schedule)
    group.assert_serves()
    if group.rng.random() < 0.7:
        group.change_the_minority()
    loses_disks = group.rng.random() < 0.3
    for _ in range(2):
        if loses_disks:
            for host in group.down:
                group.races.start(host)
            group.down = []
            group.lose_a_disk()
        else:
            group.begin_replacement()
        group.races.attack(group.rng.choice([0.3, 2]))
        group.races.run(group.rng.choice([0, 3]))
        group.change_the_minority()
        group.assert_serves()


def primary_and_backup(schedule):
    rng = Random(schedule.seed)
    hosts = [f"s{n + 1}" for n in range(rng.choice([2, 3]))]
    members = [f"{host}/g1" for host in hosts]
    settings = primary_backup.Settings(**(SMALL if rng.random() < 0.5 else {}))
    replicate = primary_backup.primary_backup("v/views", settings)
    prober = Prober(members, rng.choice([0.1, 0.5]))
    nodes = dict.fromkeys(members, lambda: Server("g1", replicate, SmallMachine()))
    nodes |= {"v/views": partial(primary_backup.ViewService, members, settings), "c/prober": lambda: prober}
    sync_s = rng.choice([0.001, 0.005, 0.04])
    races = Races(nodes, [*hosts, "v"], schedule, timeout_s=TIMEOUT_S, sync_s=sync_s)

    def view_state():
        return races.node("v/views").view_state

    races.run(rng.choice([0.05, 0.5, 0.5]))
    races.attack(10)
    prober.assert_served(races, view_state)
    races.run(2 * TIMEOUT_S)  # The service notices the last restart.
    # A server can take over only once it is the synced backup.
    run_until(races, lambda: view_state().synced and view_state().view.backup, PATIENCE_S, view_state)
    races.crash(rng.choice(hosts))
    prober.assert_served(races, view_state)


def shard_moves(schedule):
    """Two busy slots go to and fro between two groups. These share three hosts with the controller."""
    rng = Random(schedule.seed)
    hosts = ["s1", "s2", "s3"]
    is_replicated = rng.random() < 0.5
    replicas = {
        group: [f"{host}/{group}" for host in (hosts if is_replicated else hosts[n : n + 1])]
        for n, group in enumerate(("g", "h", "ctl"))
    }
    controller = replicas["ctl"]
    joined = join(join(Configuration(), "g", replicas["g"]), "h", replicas["h"])
    first = Configuration(1, joined.groups, joined.runs)
    timings = Timings(poll_s=0.1, chunk_bytes=rng.choice([200, 36_000]))

    def server(group):
        if group == "ctl":
            return ControllerServer(paxos(controller), first)
        machine = ShardMachine(group, KeyValueMachine())
        return ShardServer(group, paxos(replicas[group]), machine, controller, timings)

    def moves(_):
        slots = b"%d,%d" % (slot_of(b"a"), slot_of(b"b"))
        return ((b"BH.MOVE", slots, (b"g", b"h")[number % 2]) for number in count())

    clerks = [
        Clerk(controller, appends([b"{a}1", b"{a}2", b"b"], 999), pause_s=0.15, first_s=0.3) for _ in "ab"
    ]
    clerks.append(Clerk(controller, moves, pause_s=0.4, first_s=0.6))
    nodes = {address: partial(server, group) for group in replicas for address in replicas[group]}
    nodes |= {f"c{n}/clerk": partial(clerks.__getitem__, n) for n in range(len(clerks))}
    races = Races(nodes, hosts, schedule, timeout_s=TIMEOUT_S, sync_s=rng.choice([0.001, 0.02]))
    races.run(1)
    for _ in range(3):
        races.attack(3)
    if is_replicated:
        races.crash(rng.choice(hosts))
    done = [len(clerk.calls) + 3 for clerk in clerks]
    run_until(races, lambda: all(len(c.calls) >= n for c, n in zip(clerks, done, strict=True)), PATIENCE_S)
    violation = find_violation(
        [call for clerk in clerks[:2] for call in (*clerk.calls, clerk.pending) if call]
    )
    assert violation is None, str(violation)
