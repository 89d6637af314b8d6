"""Runs the replicas for one seed, with their logs, the controller and clients. All times are simulated."""

from __future__ import annotations

from collections import Counter, defaultdict
from functools import partial
from random import Random
from typing import Any

from sharding import (
    CONTROLLER,
    FIRST_CONFIG,
    SHARDS,
    Config,
    GroupMember,
    Propose,
    Query,
    Reply,
    Request,
    shard_of,
)

from birdhouse import Address, Context, Message, Node, Timer, device_of
from birdhouse.labs.calls import Call, CallTrial
from birdhouse.labs.explanation import Sent, chain_to
from birdhouse.labs.trial import Event, Failure

POLL_S = 0.1
PATIENCE_S = 30.0
CONFIG_S = 5.0
"""Each configuration adds this to the time within which the clients must get replies."""
HANDOVER_S = 30.0
REPEATS_MAX = 24
"""How many old commands one log may add again."""
PLAIN_SEEDS = 50
"""The first seeds repeat no old commands, which would clutter the explanations of other bugs."""
_ADDITIONS_SHOWN = 10
_POLL = object()


class Poll(Message, frozen=True):
    known: int


class Decided(Message, frozen=True):
    first: int
    commands: list[Message]


_GIVEN = (Request, Reply, Query, Config, Propose, Poll, Decided)


class Log(Node):
    """Stands for Paxos in one group. It never crashes, but faults hit its messages like all others.

    A late copy of a hand-over does harm only while its group waits for the same shard again. The network's
    faults rarely hit that moment. So with `loss`, a log also repeats old commands just after a configuration.
    """

    def __init__(self, trial: ShardTrial, replicas: list[Address]) -> None:
        self.trial = trial
        self.replicas = replicas
        self.commands: list[Message] = []
        self.own_commands: dict[str, Message] = {}
        """Those that stand for neither a request nor a configuration, by their text."""
        self.config_counts = Counter[int]()
        self.repeats = 0

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        if isinstance(message, Propose):
            origin = self.origin_of(ctx, message)
            self.add(ctx, message.command, is_request=isinstance(origin, Request))
            if isinstance(origin, Config):
                self.repeat_old_commands(ctx, origin.number)
            elif not isinstance(origin, Request):
                self.own_commands.setdefault(repr(message.command), message.command)
        elif isinstance(message, Poll) and self.commands[message.known :]:
            ctx.send(sender, Decided(message.known, self.commands[message.known :]))

    def add(self, ctx: Context, command: Message, *, is_request: bool = False) -> None:
        self.commands.append(command)
        if not is_request:
            self.trial.additions.append((ctx.now, ctx.device, command))
        for replica in self.replicas:
            ctx.send(replica, Decided(len(self.commands) - 1, [command]))

    def origin_of(self, ctx: Context, proposal: Propose) -> Message | None:
        """What a proposal stands for. A replica may wrap a request or a configuration in its own message."""
        if isinstance(proposal.command, Request | Config):
            return proposal.command
        for sent in reversed(self.trial.world.messages):
            if sent.receiver == ctx.address and sent.message == proposal:
                return sent.cause.message if sent.cause else None
        return None

    def repeat_old_commands(self, ctx: Context, number: int) -> None:
        """A group may ignore a configuration at first, so each addition of it is a chance."""
        self.config_counts[number] += 1
        name = f"{ctx.device} repeats after {number}.{self.config_counts[number]}"
        rng = Random(f"{self.trial.schedule.seed} {name}")
        if "loss" not in self.trial.faults or self.trial.schedule.seed <= PLAIN_SEEDS or rng.random() < 0.5:
            return
        old = list(self.own_commands.values())
        for place, command in enumerate(rng.sample(old, min(len(old), 3, REPEATS_MAX - self.repeats))):
            self.repeats += 1
            text = f"an old Propose({type(command).__name__}) reaches {ctx.device} again"
            if self.trial.allows(f"{name} {place}", text):
                self.add(ctx, command)


class Learner(Node):
    """Runs a replica, and hands it the commands of its log in order."""

    def __init__(self, solution: Any, group: str, groups: dict[str, list[Address]]) -> None:
        self.replica: GroupMember = solution.Replica(
            group, {name: list(each) for name, each in groups.items()}
        )
        self.log = f"{group}log/kv"
        self.known = 0
        self.early: dict[int, Message] = {}

    def on_start(self, ctx: Context) -> None:
        self.on_timer(ctx, _POLL)
        self.replica.on_start(ctx)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        if timer is _POLL:
            ctx.set_timer(_POLL, POLL_S)
            ctx.send(self.log, Poll(self.known))
        else:
            self.replica.on_timer(ctx, timer)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        if not isinstance(message, Decided):
            self.replica.on_message(ctx, sender, message)
            return
        for index, command in enumerate(message.commands, message.first):
            if index >= self.known:
                self.early[index] = command
        while self.known in self.early:
            self.known += 1
            self.replica.on_decided(ctx, self.early.pop(self.known - 1))

    def on_peer_down(self, ctx: Context, peer: Address) -> None:
        self.replica.on_peer_down(ctx, peer)


class Controller(Node):
    """Moves shards after each of the trial's `pauses_s`, and answers queries."""

    def __init__(self, trial: ShardTrial) -> None:
        self.trial = trial

    def on_start(self, ctx: Context) -> None:
        at_s = 0.0
        for number, pause_s in enumerate(self.trial.pauses_s):
            at_s += pause_s
            ctx.set_timer(number, at_s)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        rng = Random(f"{self.trial.schedule.seed} {timer}")
        if self.trial.is_moving:
            first = rng.randrange(SHARDS)
            shards = [shard for shard in range(SHARDS) if shard == first or rng.random() < 0.5]
            self.trial.move(f"move {timer}", {shard: rng.choice(list(self.trial.groups)) for shard in shards})

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        if isinstance(message, Query):
            configs = self.trial.configs
            ctx.send(sender, configs[message.number if 0 <= message.number < len(configs) else -1])


class ShardTrial(CallTrial):
    """Besides the families of faults, `faults` may have `handover`, `moves` and `crash`."""

    request_type = Request
    reply_type = Reply
    hidden = (Poll,)
    resend_s = 0.1

    def run(self) -> None:
        self._set_up()
        given = [name for name in self.servers if f"{name}/kv" not in self.addresses]
        self.attack(self.rng.choice([1.0, 2.0, 4.0]), reliable=given)
        self.is_moving = False
        if "crash" in self.faults and self.rng.random() < 0.5:
            self.crash_for_good(*(device_of(self.rng.choice(group)) for group in self.groups.values()))
        self._read()
        if "handover" in self.faults and not self.stuck:
            self._hand_over(self.rng.choice(list(self.groups)[1:]))

    def move(self, name: str, owners: dict[int, str]) -> None:
        """Add a configuration in which these shards have new owners. It may equal the last one."""
        last = self.configs[-1]
        moves = [
            f"shard {n} from {last.owners[n]} to {group}"
            for n, group in owners.items()
            if group != last.owners[n]
        ]
        if self.allows(name, f"configuration {len(self.configs)} moves {', '.join(moves) or 'nothing'}"):
            new_owners = tuple(owners.get(shard, owner) for shard, owner in enumerate(last.owners))
            self.configs.append(Config(len(self.configs), new_owners))

    def server_for(self, request: Request, attempt: int, suggested: Address, rng: Random) -> Address:
        """A client first tries the owner in a recent configuration, and then each replica in turn."""
        if attempt:
            in_turn: list[Address] = [
                address for same_place in zip(*self.groups.values(), strict=True) for address in same_place
            ]
            return in_turn[(request.number + attempt) % len(in_turn)]
        if not self.is_moving:  # A script names its server.
            return suggested
        config = rng.choice([self.configs[-1], *self.configs[-3:]])
        return rng.choice(self.groups[config.owners[shard_of(request.key)]])

    def failure(self) -> Failure | None:
        failure = super().failure()
        if failure is None or len(self.groups) == 1:
            return failure
        if failure.is_stall:
            failure = failure._replace(events=self._hand_overs(self.now, self.stuck[0].request.key))
        latest = self.configs[-1]
        keys = (
            [failure.topic]
            if failure.topic in self.keys
            else sorted({call.request.key for call in self.stuck})
        )
        places = (f"{key} is in shard {shard_of(key)} ({latest.owners[shard_of(key)]})" for key in keys)
        return failure._replace(proof=[*failure.proof, f"In the last configuration, {', '.join(places)}."])

    def causes(self, *calls: Call) -> list[Event]:
        """When each log took these calls, their replies, and the hand-overs until then."""
        requests = [call.request for call in calls]
        ids = [(request.client, request.number) for request in requests]
        until_s = max(call.returned_s or self.now for call in calls)
        events: dict[object, Event] = {}
        for sent in self._arrived(until_s):
            message = sent.message
            if isinstance(message, Propose) and message.command in requests:
                text = f"{device_of(sent.receiver)} adds {message.command!r}"
                events.setdefault(text, (sent.arrivals_s[0], text))
            elif isinstance(message, Reply) and (sent.receiver, message.number) in ids:
                events.setdefault((sent.receiver, message.number, sent.sender[0]), chain_to(sent)[-1])
        return [*events.values(), *self._hand_overs(until_s, requests[0].key)]

    def clues(self) -> list[Event]:
        return self._additions(self.now)

    def name_of(self, message: Message) -> str:
        if isinstance(message, Propose):
            return f"Propose({type(message.command).__name__})"
        return super().name_of(message)

    def variables(self) -> dict[str, dict[str, object]]:
        """Those of one replica of each group."""
        variables = {}
        for replicas in self.groups.values():
            address = next((each for each in replicas if self.world.node(each)), replicas[0])
            if isinstance(learner := self.world.node(address), Learner):
                own = vars(learner.replica).items()
                variables[device_of(address)] = {
                    key: value for key, value in own if key not in ("group", "groups")
                }
        return variables

    def _arrived(self, until_s: float) -> list[Sent]:
        return [sent for sent in self.world.messages if sent.arrivals_s and sent.arrivals_s[0] <= until_s]

    def _hand_overs(self, until_s: float, key: str) -> list[Event]:
        """The logs' latest additions, and the latest messages between groups: those with the key, if any."""
        own: dict[str, Sent] = {}
        for sent in self._arrived(until_s):
            if not isinstance(sent.message, _GIVEN) and sent.sender[0] != sent.receiver[0]:
                own.setdefault(repr(sent.message), sent)
        about_key = [sent for text, sent in own.items() if repr(key) in text]
        shown = about_key if about_key and not self.stuck else list(own.values())
        return [*(chain_to(sent)[-1] for sent in shown[-4:]), *self._additions(until_s)]

    def _additions(self, until_s: float) -> list[Event]:
        """The latest commands other than requests. A repeat is listed if its log has had a new one since."""
        events = []
        known: set[str] = set()
        listed = defaultdict[str, set[str]](set)
        for time_s, log, command in self.additions:
            text = f"{log} adds {command!r}"
            if time_s > until_s or text in listed[log]:
                continue
            if text in known:
                events.append((time_s, f"{text} again"))
            else:
                events.append((time_s, text))
                known.add(text)
                listed[log].clear()
            listed[log].add(text)
        return events[-_ADDITIONS_SHOWN:]

    def _set_up(self) -> None:
        rng = self.rng
        has_moves = "moves" in self.faults
        count = rng.choice([2, 2, 3]) if has_moves or "handover" in self.faults else 1
        self.groups = {group: [f"{group}{n}/kv" for n in (1, 2)] for group in "ghk"[:count]}
        self.configs = [FIRST_CONFIG]
        self.additions: list[tuple[float, str, Message]] = []
        """When which log added a command that is no request."""
        self.is_moving = True
        moves = rng.choice([2, 4, 8]) if has_moves else 0
        self.pauses_s = [rng.choice([0.01, 0.1, 0.3, 0.6]) for _ in range(moves)]
        nodes: dict[Address, Any] = {}
        for group, replicas in self.groups.items():
            nodes |= dict.fromkeys(replicas, partial(Learner, self.solution, group, self.groups))
        clients = self.clients_of(
            list(nodes),
            keys=rng.sample("uvwxyz", rng.choice([1, 2, 2, 4])),
            put_ratio=rng.choice([0, 0, 0, 0.2]),  # A put erases the evidence of earlier mistakes.
            think_s=rng.choice([0.02, 0.1, 0.3]),
        )
        nodes |= {f"{group}log/kv": partial(Log, self, replicas) for group, replicas in self.groups.items()}
        nodes[CONTROLLER] = partial(Controller, self)
        self.begin(nodes | clients, list(map(device_of, nodes)))

    def _read(self) -> None:
        self.patience_s = PATIENCE_S + CONFIG_S * (len(self.configs) - 1)
        self.read_everywhere(append=True)

    def _hand_over(self, heir: str) -> None:
        """Give one group all shards. It must then serve them without the others."""
        self.move("handover", dict.fromkeys(range(SHARDS), heir))
        if len(self.configs) > 1:
            self.world.run(HANDOVER_S)
            self._read()
            others = [
                device_of(each) for name, group in self.groups.items() if name != heir for each in group
            ]
            if not self.stuck:
                self.crash_for_good(*others)
                self._read()
