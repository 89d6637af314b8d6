"""A right replica that sends shards, and proposes only what is due. It wraps all commands in one type.

The check in `on_message` is not enough, because the log may add a proposal much later.
"""

from sharding import CONTROLLER, FIRST_CONFIG, Config, GroupMember, Query, Reply, Request, execute, shard_of

from birdhouse import Message


class Shard(Message, frozen=True):
    config: int
    shard: int
    data: dict
    served: dict


class Taken(Message, frozen=True):
    config: int
    shard: int


class Entry(Message, frozen=True):
    what: Message


class Replica(GroupMember):
    def on_start(self, ctx):
        self.config = FIRST_CONFIG
        self.held = {n: ({}, {}) for n, owner in enumerate(FIRST_CONFIG.owners) if owner == self.group}
        self.missing = []
        self.leaving = {}
        ctx.set_timer("tick", 0.1)

    def on_timer(self, ctx, timer):
        ctx.set_timer("tick", 0.1)
        if not self.missing:
            ctx.send(CONTROLLER, Query(self.config.number + 1))
        for shard, group in self.leaving.values():
            for replica in self.groups[group]:
                ctx.send(replica, shard)

    def on_message(self, ctx, sender, message):
        match message:
            case Shard(config, shard) if config == self.config.number and shard in self.missing:
                self.propose(ctx, Entry(message))
            case Shard(config, shard) if config <= self.config.number:
                ctx.send(sender, Taken(config, shard))
            case Taken(config, shard):
                self.leaving.pop((config, shard), None)
            case Config(number) if number == self.config.number + 1:
                self.propose(ctx, Entry(message))
            case Request(key=key) if shard_of(key) in self.held:
                self.propose(ctx, Entry(message))

    def on_decided(self, ctx, command):
        match command.what:
            case Request(client, number, _, key) if shard_of(key) in self.held:
                data, served = self.held[shard_of(key)]
                if number > served.get(client, (0, None))[0]:
                    served[client] = number, execute(data, command.what)
                ctx.send(client, Reply(*served[client]))
            case Config(number, owners) if number == self.config.number + 1 and not self.missing:
                for shard, (before, after) in enumerate(zip(self.config.owners, owners, strict=True)):
                    if before == self.group != after:
                        self.leaving[number, shard] = Shard(number, shard, *self.held.pop(shard)), after
                    elif before != self.group == after:
                        self.missing.append(shard)
                self.config = command.what
            case Shard(config, shard, data, served) if config == self.config.number and shard in self.missing:
                self.missing.remove(shard)
                self.held[shard] = data, served
