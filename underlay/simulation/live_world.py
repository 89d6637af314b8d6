"""A simulation that takes faults at any time, and describes itself as the emulation's supervisor does."""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Callable, Iterator
from itertools import chain
from typing import Any, BinaryIO, cast

import msgspec

from underlay.errors import InputError
from underlay.faults import AnyFault, TimedFault, inverse_of
from underlay.faults.live import FaultLog, Injected
from underlay.faults.requests import FaultRequest, resolve
from underlay.faults.state import Change
from underlay.messages import Message
from underlay.plan import Plan, absence
from underlay.simulation.world import World
from underlay.tracing.holdings import Content
from underlay.tracing.trace import Record

_UNREAD_LINES_MAX = 20_000
_EVENT = re.compile(
    rb'"event":"(link-usage|fault-applied|took-office|left-office|node-started|generated|delivered|finished)"'
)


class LiveTrace:
    """Stands in for the trace file, which would grow without end. It keeps what a dashboard needs."""

    def __init__(self) -> None:
        self.usage: deque[bytes] = deque(maxlen=_UNREAD_LINES_MAX)
        self.elections: deque[bytes] = deque(maxlen=_UNREAD_LINES_MAX)
        """The lines that nobody has read yet. Their reader clears them."""
        self.faults: list[Record] = []
        self.on_observation: Callable[[Record], None] | None = None
        """Gets each `generated`, `delivered` and `finished` record."""

    def write(self, data: bytes, /) -> None:
        for line in data.splitlines():
            found = _EVENT.search(line)
            if found is None:
                continue
            if found[1] == b"link-usage":
                self.usage.append(line)
            elif found[1] == b"fault-applied":
                self.faults.append(msgspec.json.decode(line))
            elif found[1] in (b"generated", b"delivered", b"finished"):
                if self.on_observation:
                    self.on_observation(msgspec.json.decode(line))
            else:
                self.elections.append(line)

    def flush(self) -> None:
        """There is no file."""


class LiveWorld(World):
    """The world of `birdhouse up --fabric simulation`."""

    def __init__(self, plan: Plan) -> None:
        self._kept = LiveTrace()
        super().__init__(plan, cast("BinaryIO", self._kept))
        self._log = FaultLog(self.state)

    @property
    def trace(self) -> LiveTrace:
        """What has been recorded up to now."""
        self._trace.flush()
        return self._kept

    def apply(self, fault: AnyFault, **timing: Any) -> Change:
        change = super().apply(fault, **timing)
        self._log.applied(self.now, change)
        return change

    def checked_fault(self, wanted: AnyFault | FaultRequest) -> AnyFault:
        """The fault that a user asks for. Raises InputError if this world cannot have it."""
        if isinstance(wanted, FaultRequest):
            fault = resolve(wanted, self.plan.network, {**self.plan.spellings, **self.plan.aliases})
        else:
            fault = wanted
        obstacle = absence(fault, self.plan)
        if obstacle:
            raise InputError(obstacle)
        self.state.check(fault)
        return fault

    def inject_fault(self, wanted: AnyFault | FaultRequest) -> Injected:
        """Apply a user's fault now. Raises InputError before anything changes."""
        fault = self.checked_fault(wanted)
        for_s = wanted.for_s if isinstance(wanted, FaultRequest) else None
        until_s = None if for_s is None else round(self.now + for_s, 9)
        change = self.apply(fault, until_s=until_s)
        undo = inverse_of(fault)
        if until_s is not None and undo is not None and change.number is not None:
            self.events.at(until_s, self._apply_planned, TimedFault(until_s, undo, ends=change.number))
        return Injected(round(self.now, 3), fault, change.number, for_s, change.warning)

    def copies(self) -> Iterator[Content]:
        """Whatever may contain an observation now. `finish` records the same at the end of a run."""
        yield from self._holdings.contents()
        waiting = (message for host in self.hosts.values() for _, _, message, _ in host.waiting())
        for message in chain(waiting, self._drops.in_transit()):
            if isinstance(message, Message) and message.carries_payload:
                yield msgspec.msgpack.encode(message)

    def status(self) -> dict[str, Any]:
        """The time, the faults and the state of each device."""
        state = self.state
        devices = {
            name: {
                "up": state.powered(name),
                "paused": state.paused(name),
                "failed": {part: f"the process {part} died" for part in state.dead(name)},
                "sensors": list(self.plan.numeric_kinds.get(name, ())),
            }
            for name in self.hosts
        }
        return {"run": "simulation", "t_s": round(self.now, 3), **self._log.status(), "devices": devices}
