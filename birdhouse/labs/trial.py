"""One simulation of a student's solution. All times are simulated."""

from __future__ import annotations

import pickle
import sys
from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import AbstractContextManager
from functools import cache
from importlib.machinery import SourceFileLoader
from importlib.util import module_from_spec, spec_from_loader
from random import Random
from typing import Any, NamedTuple

from birdhouse.labs.watchdog import CALL_S_MAX, IMPORT_S_MAX, Overrun, limited
from underlay.messages import Message
from underlay.node import Address, Node
from underlay.races import Races, Schedule
from underlay.races.adversary import FAMILIES
from underlay.races.schedule import Sent

TIMEOUT_S = 0.3
"""Faults last up to a few times this long."""
MESSAGES_MAX = 200_000
STEPS_MAX = 1_000_000
"""The calls of handlers in one run. Only timers can reach it before the messages reach their limit."""

Event = tuple[float, str]


class Failure(NamedTuple):
    """What a trial found."""

    headline: str
    """Failures whose headlines agree up to the colon count as the same while they are shrunk."""
    proof: Sequence[str]
    until_s: float
    """Later events do not matter."""
    events: Sequence[Event] = ()
    """What led to it, besides the faults."""
    topic: str = "all"
    """The best argument for `--messages`."""
    is_stall: bool = False


def load_solution(path: str) -> Any:
    """Import a student's file. It gets a module, so that its messages can be pickled."""
    module = _import_once(path)
    if isinstance(module, Overrun):
        raise Overrun(module.msg)
    return module


@cache
def _import_once(path: str) -> Any:
    """The module, or its `Overrun`, so that not every test waits for an import that never ends."""
    name = f"solution_{len(sys.modules)}"
    loader = SourceFileLoader(name, path)
    spec = spec_from_loader(name, loader)
    assert spec is not None
    module = sys.modules[name] = module_from_spec(spec)
    module.__file__ = path
    try:
        with limited([path], IMPORT_S_MAX):
            # Without the cache of bytecode, which misses an edit within the same second.
            exec(loader.source_to_code(loader.get_data(path), path), vars(module))
    except Overrun as overrun:
        return overrun
    return module


@cache
def _files_of(solution: Any) -> set[str]:
    """The solution's file, and those from which its nodes inherit handlers."""
    nodes = [
        value for value in vars(solution).values() if isinstance(value, type) and issubclass(value, Node)
    ]
    modules = {base.__module__ for node in nodes for base in node.__mro__ if base not in Node.__mro__}
    return {solution.__file__, *(getattr(sys.modules.get(name), "__file__", "") for name in modules)}


class _World(Races):
    @property
    def steps(self) -> int:
        """The calls of handlers so far."""
        return self._runner.steps


class Trial:
    """A subclass calls `begin` and runs the simulation in `run`, and then judges it in `failure`.

    Besides the faults of `schedule`, it may have *incidents* of its own, such as a crash for good. It asks
    `allows` before each, so that shrinking can leave those in `omitted` out.
    """

    hidden: tuple[type[Message], ...] = ()
    """Given messages that would only clutter an explanation."""
    patience_ratio = 1.0
    """Shrinking lowers it, because waiting for progress takes most of a failed trial's time."""

    def __init__(
        self, path: str, faults: Sequence[str], schedule: Schedule, omitted: Collection[str] = ()
    ) -> None:
        self.solution = load_solution(path)
        self.faults = faults
        self.schedule = schedule
        self.rng = Random(f"{tuple(faults)} {schedule.seed}")
        self.incidents: dict[str, Event] = {}
        self.servers: Sequence[str] = ()
        self.error: Exception | None = None
        """What the solution raised, if `shrinking.outcome` ran it."""
        self._omitted = omitted
        self._copies = 0

    def run(self) -> None:
        raise NotImplementedError

    def failure(self) -> Failure | None:
        raise NotImplementedError

    def clues(self) -> Sequence[Event]:
        """The events that may explain an exception."""
        return ()

    def variables(self) -> Mapping[str, Mapping[str, object]]:
        """By device, the variables that may explain a lack of progress."""
        return {}

    def is_about(self, sent: Sent, topic: str) -> bool:
        """Whether `--messages TOPIC` lists the message."""
        return repr(topic) in repr(sent.message)

    def name_of(self, message: Message) -> str:
        """What the description of a fault calls the message."""
        return type(message).__name__

    def limits(self) -> AbstractContextManager[None]:
        """Within these, a solution that does not come to an end raises `Overrun`."""
        return limited(_files_of(self.solution), CALL_S_MAX, self._excess)

    def begin(self, nodes: Mapping[Address, Callable[[], Node]], servers: Sequence[str]) -> None:
        """Start the nodes. Faults hit the devices in `servers`."""
        self._nodes = nodes
        self.servers = servers
        self.world = _World(nodes, servers, self.schedule, timeout_s=TIMEOUT_S, copy=self._checked_copy)

    @property
    def now(self) -> float:
        """The time, also while the nodes start."""
        return self.world.now if hasattr(self, "world") else 0.0

    @property
    def message_count(self) -> int:
        return self._copies // 2  # Each is copied when it leaves and when it arrives.

    @property
    def step_count(self) -> int:
        return self.world.steps if hasattr(self, "world") else 0

    def attack(self, duration_s: float, reliable: Collection[str] = ()) -> None:
        self.world.attack(duration_s, [fault for fault in self.faults if fault in FAMILIES], reliable)

    def allows(self, name: str, text: str) -> bool:
        """Whether the incident of this unique name may happen now. If so, `text` describes it."""
        if name not in self._omitted:
            self.incidents[name] = self.now, text
        return name not in self._omitted

    def crash_for_good(self, *devices: str) -> None:
        names = ", ".join(devices)
        if self.allows(f"crash of {names}", f"{names} crashed for good"):
            for device in devices:
                self.world.crash(device)

    def is_address(self, peer: Address) -> bool:
        return peer in self._nodes

    def copy(self, message: Message) -> Message:
        """Nodes never share an object."""
        copy: Message = pickle.loads(pickle.dumps(message))
        return copy

    def _excess(self) -> str | None:
        if self.message_count > MESSAGES_MAX:
            sents = self.world.messages if hasattr(self, "world") else ()
            counts = Counter(self.name_of(sent.message) for sent in sents).most_common(2)
            mostly = f", mostly {' and '.join(name for name, _ in counts)}" if counts else ""
            return (
                f"Too many messages: over {MESSAGES_MAX:,} in one run{mostly}. "
                "If each causes another, duplicates multiply. Repeat a message from a timer."
            )
        if self.step_count > STEPS_MAX:
            return (
                f"Too many timers: over {STEPS_MAX:,} handler calls in {self.now:.1f} simulated seconds. "
                "A timer that sets itself again needs a longer delay, such as 0.1 s."
            )
        return None

    def _checked_copy(self, peer: object, message: object) -> Message:
        __tracebackhide__ = True
        self._copies += 1
        if not isinstance(peer, str) or not self.is_address(peer):
            raise ValueError(f"{peer!r} is not the address of a node, such as {next(iter(self._nodes))!r}")
        if not isinstance(message, Message):
            raise TypeError(f"a message must be a subclass of Message, but this is {message!r:.100}")
        return self.copy(message)
