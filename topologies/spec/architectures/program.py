"""The options of a variant with `of = "program"`. It has no table, because `[[program]]` has that name."""

import msgspec

from topologies.spec.architectures import Options

PROGRAM = "program"
SOURCE = "source"
SINK = "sink"
RELAY = "relay"
ROLES = (SOURCE, SINK, RELAY)
"""The names of its programs, in logs and as services."""


class ProgramOptions(Options, frozen=True):
    """Your own programs carry the observations, on Mininet (docs/failures/own-program.md)."""

    source: tuple[str, ...] = ()
    """The command on each device with a sensor. It reads one observation per line, as JSON."""
    sink: tuple[str, ...] = ()
    """The command on each subscriber. It prints each line that reached it, or its `id`."""
    relay: tuple[str, ...] = ()
    """The command on all other devices, except storage hosts. Without one they only route."""
    environment: dict[str, str] = msgspec.field(default_factory=dict)

    def commands(self) -> dict[str, tuple[str, ...]]:
        """The command of each role that has one."""
        commands = {SOURCE: self.source, SINK: self.sink}
        if self.relay:
            commands[RELAY] = self.relay
        return commands
