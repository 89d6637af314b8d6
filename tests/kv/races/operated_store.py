"""A store of `birdhouse kv serve` in virtual time, with its supervisor, its folders and one client.

The replicas, the client, the steps of `kv replace` and the verdict of `kv status` are the product's own.
"""

from collections import deque
from functools import partial
from itertools import chain
from random import Random

from kv.client import Client, RetryPolicy
from kv.integrity.replica import CheckedReplica
from kv.integrity.settings import Settings as IntegritySettings
from kv.paxos import Settings
from kv.paxos.quorum import majority
from kv.service import replacement
from kv.service.diagnosis import is_healthy
from kv.service.service import Service, host_named
from kv.service.status import summarise
from kv.sharding.config import Configuration
from kv.slots import slot_of
from kv.tiers import CONTROLLER, tier
from tests.kv.integrity.comparing import MemoryArchive
from tests.racing import run_until
from underlay.node import Node, device_of
from underlay.races import Races

NAMES = [host_named(number) for number in range(1, 17)]
TIMEOUT_S = 0.6
PATIENCE_S = 40
SHORT_LOG = {"checkpoint_operations": 5, "retained_entries": 20}
"""With these, a replica that misses a few seconds of writes needs a snapshot."""


class Absent(Node):
    """Stands for a replica that its host does not run."""

    def on_message(self, ctx, sender, message):
        pass


class WatchedReplica(CheckedReplica):
    """Adds each membership that it learns to `history`, which has the group's by their log position.

    `authors` has the address that has led in each ballot of the group.
    """

    def __init__(self, server, history, authors):
        super().__init__(server, MemoryArchive(), IntegritySettings())
        self._history = history
        self._authors = authors

    def on_message(self, ctx, sender, message):
        super().on_message(ctx, sender, message)
        self._note_members()
        if leader := self.server.replication.leads:
            author = self._authors.setdefault(leader.ballot, ctx.address)
            assert author == ctx.address, f"two leaders in ballot {leader.ballot}: {author}, {ctx.address}"

    def on_timer(self, ctx, timer):
        super().on_timer(ctx, timer)
        self._note_members()

    def _note_members(self):
        execution = self.server.replication.execution
        position, latest = self._history[-1] if self._history else (-1, ())
        if execution.members and execution.members != latest and execution.applied > position:
            addresses = {member.address for member in execution.members}
            assert len(addresses) == len(execution.founders), (
                f"the group changed its size: {execution.members}"
            )
            self._history.append((execution.applied, execution.members))


class User(Node):
    """Appends to a key of each group in turn, and runs the operator's requests."""

    def __init__(self, layout):
        self.client = Client(layout.directory(), RetryPolicy(deadline_s=3600, try_s=0.3), lanes=2)
        self.requests = deque()
        self.writes = 0
        """How many appends were acknowledged."""
        owners = layout.initial().table()
        self.keys = list({owners[slot_of(b"k%d" % n)]: b"k%d" % n for n in range(30)}.values())
        self._lengths = dict.fromkeys(self.keys, 0)

    def on_start(self, ctx):
        ctx.set_timer("append", 0.1)
        ctx.set_timer("requests", 0.05)

    def on_message(self, ctx, sender, message):
        self.client.on_message(ctx, sender, message)

    def on_peer_down(self, ctx, peer):
        self.client.on_peer_down(ctx, peer)

    def on_timer(self, ctx, timer):
        if timer == "append":
            key = self.keys[self.writes % len(self.keys)]
            self.client.call(ctx, (b"APPEND", key, b"x"), partial(self._appended, key))
        elif timer == "requests":
            ctx.set_timer("requests", 0.05)
            while self.requests:
                self.requests.popleft()(ctx)
        else:
            self.client.on_timer(ctx, timer)

    def _appended(self, key, ctx, reply):
        """An append returns the new length, so it shows any earlier one that was lost or doubled."""
        self._lengths[key] += 1
        assert reply.outcome.value == self._lengths[key], f"an acknowledged write was lost: {reply}"
        self.writes += 1
        ctx.set_timer("append", 0.03)


class OperatedStore:
    """A plain or sharded store. A host is `down` from `stop` until `start`."""

    def __init__(self, schedule, kind):
        rng = self.rng = Random(schedule.seed)
        hosts, replicas = rng.choice([(3, 3), (3, 3), (5, 5)] if kind == "paxos" else [(3, 3), (4, 3)])
        settings = Settings(election_timeout_s=TIMEOUT_S, **(SHORT_LOG if rng.random() < 0.7 else {}))
        layout = tier(kind, NAMES[:hosts], groups=2, replicas=replicas, settings=settings)
        self.service = Service(layout)
        self.groups = [*layout.groups, CONTROLLER] if layout.controller else list(layout.groups)
        self.down = set()
        self.folders = set(layout.hosts)
        self.user = User(layout)
        self._names = set(layout.hosts)
        """All that the store has ever had."""
        self._history = {group: [] for group in self.groups}
        self._authors = {group: {} for group in self.groups}
        self._configs = {host: self.service.role(host) for host in layout.hosts}
        nodes = {
            f"{host}/{group}": partial(self._node, host, group) for host in NAMES for group in self.groups
        }
        nodes["c/user"] = lambda: self.user
        self.races = Races(nodes, NAMES, schedule, timeout_s=TIMEOUT_S, sync_s=rng.choice([0.001, 0.01]))
        for host in NAMES[hosts:]:
            self.races.crash(host)

    @property
    def hosts(self):
        return self.service.tier.hosts

    # Processes and folders

    def stop(self, *hosts):
        for host in hosts:
            self.down.add(host)
            self.races.crash(host)

    def start(self, *hosts):
        for host in hosts:
            self.down.discard(host)
            if host in self.hosts and not self.races.node(f"{host}/g1"):
                self._configs[host] = self.service.role(host)
                self.folders.add(host)
                self.races.start(host)

    def copy_folder(self, host):
        return {group: dict(self._disk(host, group)) for group in self.groups}

    def delete_folder(self, host):
        self.folders.discard(host)
        self.races.crash(host, lose_disk=True)

    def restore_folder(self, host, copy):
        self.delete_folder(host)
        for group, records in copy.items():
            self._disk(host, group).update(records)

    # Commands

    def status(self):
        layout = self.service.tier
        replicas = [f"{host}/{node.name}" for host, nodes in layout.nodes().items() for node in nodes]
        answers = {}

        def ask(ctx):
            for replica in replicas:
                self.user.client.status(
                    ctx, replica, lambda _, answer, at=replica: answers.update({at: answer})
                )

        self.user.requests.append(ask)
        run_until(self.races, lambda: len(answers) == len(replicas), PATIENCE_S)
        return summarise(answers, layout, refusals={})

    def begin_replacement(self, old):
        service, new = replacement.begin(self.service, old, None, self.folders)
        self._save(service)
        return new

    def finish_replacement(self, old, *, tells_controller=True):
        """Run `kv replace` to its end. It begins the replacement if that is still to be done."""
        new = self.begin_replacement(old)
        if old in self.hosts:
            layout = self.service.tier
            self._until(lambda: replacement.has_taken_over(self.status(), layout, new))
            self._save(replacement.finish(self.service, old, new))
        if tells_controller and CONTROLLER in self.groups:
            configuration = Configuration.decode(self._call_controller(b"BH.QUERY"))
            for group, replicas in replacement.outdated_groups(configuration, self.service.tier).items():
                self._call_controller(b"BH.JOIN", group.encode(), *map(str.encode, replicas))

    # Checks

    def changes(self):
        """How many memberships all groups have had."""
        return sum(map(len, self._history.values()))

    def replica(self, address):
        """The running Paxos replica, or None."""
        node = self.races.node(address)
        return node.server.replication if isinstance(node, WatchedReplica) else None

    def leaders(self):
        replicas = {
            (host, group): self.replica(f"{host}/{group}") for host in self.hosts for group in self.groups
        }
        return [host for (host, _), replica in replicas.items() if replica and replica.leading]

    def has_majorities(self):
        return all(map(self._has_majority, self.groups))

    def assert_serves(self):
        """Each group takes a new write soon, unless one lacks a majority."""
        writes = self.user.writes + len(self.user.keys) + 1
        self._until(lambda: self.user.writes >= writes or not self.has_majorities())

    def assert_heals(self):
        """With all hosts up, `kv status` passes soon, and each member then really has its vote."""
        self.start(*self.hosts)
        self._until(lambda: is_healthy(self.status()))
        self.assert_serves()
        self._until(self._all_members_keep_up)

    def assert_is_refused(self, copy, original):
        """`kv status` names the copy in each group of both hosts, and no two members have had one disk id."""
        for _, members in chain(*self._history.values()):
            assert len({member.disk for member in members}) == len(members), f"one identity: {members}"
        shared = [g for g in self.groups if self.replica(f"{copy}/{g}") and self.replica(f"{original}/{g}")]
        expected = {(copy, group, original) for group in shared}
        self._until(
            lambda: {(r.host, r.group, r.copy_of) for r in self.status().replicas if r.copy_of} == expected
        )
        assert not (shared and is_healthy(self.status()))

    def _all_members_keep_up(self):
        chosen = {
            group: max(replica.acceptor.chosen for replica in self._running(group)) for group in self.groups
        }
        self.races.run(0.3)
        for group in self.groups:
            _, members = self._history[group][-1]
            voters = self._up(members)
            if len(voters) < len(members) or any(voter.acceptor.chosen < chosen[group] for voter in voters):
                return False
        return True

    def _has_majority(self, group):
        """Whether a majority is up, and can know that it is one. A client must also know one of its hosts."""
        *earlier, (_, members) = self._history[group]
        if len(self._up(members)) < majority(len(members)):
            return False
        layout = self.service.tier
        listed = layout.controller if group == CONTROLLER else layout.groups[group]
        if not any(voter.me.address in listed for voter in self._up(members)):
            return False
        is_known = any(replica.execution.members == members for replica in self._running(group))
        return is_known or not earlier or len(self._up(earlier[-1][1])) >= majority(len(members))

    def _up(self, members):
        replicas = [self.replica(member.address) for member in members]
        return [replica for replica in replicas if replica and replica.me in members]

    def _running(self, group):
        return list(filter(None, (self.replica(f"{host}/{group}") for host in self.hosts)))

    def _until(self, holds):
        def describe():
            states = {
                replica.me.address: replica.describe() for g in self.groups for replica in self._running(g)
            }
            return "".join(f"\n{address}: {state}" for address, state in states.items())

        run_until(self.races, holds, PATIENCE_S, describe)

    def _call_controller(self, *command):
        replies = []
        call = partial(self.user.client.call, command=command, group=CONTROLLER)
        self.user.requests.append(lambda ctx: call(ctx, done=lambda _, reply: replies.append(reply)))
        self._until(lambda: replies)
        assert not replies[0].outcome.failure, replies[0]
        return replies[0].outcome.value

    def _save(self, service):
        """Change `service.json`, and do what the supervisor then does."""
        if service == self.service:
            return
        before = self.hosts
        self.service = service
        added = [host for host in self.hosts if host not in before]
        assert self._names.isdisjoint(added), f"a name is given out again: {added}"
        self._names.update(added)
        for members in (service.tier.controller, *service.tier.groups.values()):
            hosts = list(map(device_of, members))
            assert len(set(hosts)) == len(hosts), f"a host is listed twice: {members}"
            assert set(hosts) <= set(self.hosts), f"a member has no host: {members}"
        self.user.client.directory = service.tier.directory()
        self.stop(*(host for host in before if host not in self.hosts))
        self.start(*added)
        for host in self.hosts:
            if host not in self.down and self._configs[host].outdated(service.role(host)):
                self.stop(host)
                self.start(host)

    def _disk(self, host, group):
        return self.races._runner.disks[f"{host}/{group}"]

    def _node(self, host, group):
        for node in self.service.tier.nodes().get(host, ()):
            if node.name == group:
                return WatchedReplica(node.make(), self._history[group], self._authors[group])
        return Absent()
