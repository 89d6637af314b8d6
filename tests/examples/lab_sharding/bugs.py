"""Mistakes in the `solutions`, as edits."""

BUGS = {
    "sessions-stay": [("dict(self.latest))", "{})")],
    "sessions-overwritten": [("= max(number, self.latest.get(client, 0))", "= number")],
    "skips-configurations": [
        ("Query(self.config.number + 1)", "Query(-1)"),
        ("command.number == self.config.number + 1 and", "command.number > self.config.number and"),
    ],
    "next-configuration-early": [(" + 1 and not self.arriving:", " + 1:")],
    "serves-early": [(" and shard_of(key) not in self.arriving", "")],
    "owner-checked-once": [("        if not self.serves(request.key):\n            return\n", "")],
    "old-shard-installed": [("command.config == self.config.number and command.shard", "command.shard")],
    "careful_push.number-checked-only-before-the-log": [
        ("served) if config == self.config.number and shard", "served) if shard")
    ],
    "installed-twice": [(" and command.shard in self.arriving:", ":")],
    "old-acknowledgement-deletes": [
        (
            "self.leaving.pop((command.config, command.shard), None)",
            "self.leaving = {at: each for at, each in self.leaving.items() if at[1] != command.shard}",
        )
    ],
    "acknowledged-before-the-log": [
        (
            "        elif not isinstance(message, Config) or",
            "        elif isinstance(message, Shard) and message.config <= self.config.number:\n"
            "            ctx.send(sender, Taken(message.config, message.shard))\n"
            "            self.propose(ctx, message)\n"
            "        elif not isinstance(message, Config) or",
        )
    ],
    "get-outside-the-log": [
        (
            "            if self.serves(message.key):",
            '            if message.kind == "get":\n'
            "                self.serve(ctx, message)\n"
            "            elif self.serves(message.key):",
        )
    ],
    "refusal-remembered": [
        (
            "        if not self.serves(request.key):\n",
            "        if not self.serves(request.key):\n"
            "            self.latest[request.client] = request.number\n",
        )
    ],
    "only-the-first-replica": [("ctx.rng.choice(self.groups[group])", "self.groups[group][0]")],
    "never-moves": [
        ("        ctx.send(CONTROLLER, Query(self.config.number + 1))\n", ""),
    ],
}
