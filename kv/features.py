"""The feature level, which keeps the replicas of different releases from interpreting a command differently.

Each release that adds commands or stored formats has a new `Level`. A cluster uses the level of its oldest
host, and anything newer waits until that host is upgraded. `gateway.service.feature_level` finds the level.
Where all hosts run the same code, as in an experiment, it is always the newest.

There are three checks. A client sends no command above the level, because the leader may be an old host that
would log it. A leader logs no such command, because a client may not know the level. Finally, a replica
raises `UnknownFormat` rather than skip a part of a log entry.

To add a write command or an option, add a level and extend `level_of`. Also append a field to the `Operation`
that carries it. An older replica then stops, instead of treating the command as a client's typing error.
"""

from __future__ import annotations

from enum import IntEnum

import msgspec

from kv.operations import Command
from kv.transactions import Transaction


class Level(IntEnum):
    """What all hosts of a cluster understand."""

    UNKNOWN = 0
    """Of a host that has not been heard from."""
    FIRST = 1
    """Release 0.3.0, the first with clusters."""
    BLOCKS = 2
    """Release 0.4.0: watched ranges, packed blocks, shared retention, import records and device tokens."""
    ANNOUNCED = 3
    """Hosts announce their level and refuse older hosts. Their jobs know gap records."""
    STEADY_TIME = 4
    """Release 0.6.0: log time is independent of the date (`kv.log_clock`), and jobs have other results."""
    FINAL_EXPIRY = 5
    """An expired key does not return when the clocks are set back."""


NEWEST = max(Level)
_RELEASES = {
    Level.FIRST: "0.3.0",
    Level.BLOCKS: "0.4.0",
    Level.ANNOUNCED: "0.5.0",
    Level.STEADY_TIME: "0.6.0",
    Level.FINAL_EXPIRY: "0.7.0",
}
_COMMAND_LEVELS = dict.fromkeys(
    (b"BH.CHANGES", b"BH.COMPACT", b"BH.EXPIRING", b"BH.LISTSERIES", b"BH.SIZES"), Level.BLOCKS
) | {b"@LEAD": Level.STEADY_TIME, b"@FINAL": Level.FINAL_EXPIRY}


class Levels(msgspec.Struct, frozen=True):
    """The level that a cluster uses, and that of each host's release, as far as one host knows."""

    in_use: int = int(NEWEST)
    hosts: dict[str, int] = {}

    def below(self, level: int) -> tuple[str, ...]:
        """The hosts that are not known to have this level."""
        return tuple(host for host, known in self.hosts.items() if known < level)

    def obstacle(self, needed: int) -> str:
        """Why something of this level must wait, or an empty string if it need not."""
        if self.in_use >= needed:
            return ""
        return f"this is not possible until the cluster's upgrade is complete: {self.advice(needed)}"

    def advice(self, level: int) -> str:
        """What to do about the hosts that lack this level.

        >>> Levels(1, {"a": 3, "b": 1, "c": 0}).advice(Level.BLOCKS)
        'upgrade b (release 0.3.0), c (not heard from)'
        """
        hosts = []
        for host in self.below(level):
            known = Level(self.hosts[host])
            hosts.append(f"{host} (release {_RELEASES[known]})" if known else f"{host} (not heard from)")
        return f"upgrade {', '.join(hosts)}"


class Features:
    """The present level. This base class is for hosts that all run the same code."""

    @property
    def level(self) -> int:
        """The level in use. It never falls."""
        return NEWEST

    def levels(self) -> Levels:
        return Levels()

    def obstacle(self, needed: Level) -> str:
        """Why something of this level must wait, or an empty string if it need not."""
        return "" if self.level >= needed else self.levels().obstacle(needed)

    def refusal(self, command: Command) -> str:
        """The error reply for a command that must wait, or an empty string."""
        if self.level == NEWEST:
            return ""
        obstacle = self.obstacle(level_of(command))
        # With any other code, a gateway of release 0.4.0 would give up the reading that it is writing.
        return f"TRYAGAIN {obstacle}" if obstacle else ""


ALL_FEATURES = Features()


def level_of(command: Command) -> Level:
    """The lowest level at which all replicas execute this command alike.

    >>> level_of((b"SET", b"a", b"1")).name, level_of((b"BH.COMPACT", b"7")).name
    ('FIRST', 'BLOCKS')
    """
    transaction = Transaction.of(command)
    if transaction is None:
        return _level_of_name(command)
    own_level = Level.BLOCKS if transaction.watched_ranges else Level.FIRST
    return max([own_level, *map(_level_of_name, transaction.commands)])


def _level_of_name(command: Command) -> Level:
    return _COMMAND_LEVELS.get(command[0], Level.FIRST) if command else Level.FIRST
