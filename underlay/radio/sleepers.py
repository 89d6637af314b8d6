"""Which devices are asleep now, and so who hears a broadcast."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from math import inf, nextafter
from typing import Generic, TypeVar

from underlay.event_queue import EventQueue

_Hearer = TypeVar("_Hearer")


class Sleepers:
    """The devices that can sleep. They start asleep."""

    __slots__ = ("_windows", "asleep", "awake", "deaf", "names", "wakeups")

    def __init__(self, names: frozenset[str] = frozenset()) -> None:
        self.names = names
        self.asleep = set(names)
        self.deaf = set(names)
        """Those that are asleep, except while a class A radio listens for the answer to one of its frames."""
        self._windows = Counter[str]()
        self.awake: dict[str, None] = {}
        self.wakeups = dict.fromkeys(sorted(names), 0)

    def set_awake(self, device: str, awake: bool) -> None:
        """Has no effect on a device that cannot sleep."""
        if device not in self.names:
            return
        if awake:
            if device in self.asleep:
                self.wakeups[device] += 1
            self.asleep.discard(device)
            self.awake[device] = None
        else:
            self.asleep.add(device)
            self.awake.pop(device, None)
        self._update_deaf(device)

    def listen(self, device: str, events: EventQueue, until_s: float) -> None:
        """Let a device receive up to and including a time, even if it is asleep."""
        if device in self.names:
            self._windows[device] += 1
            self._update_deaf(device)
            events.at(nextafter(until_s, inf), self._stop_listening, device)

    def _stop_listening(self, device: str, _: object) -> None:
        self._windows[device] -= 1
        self._update_deaf(device)

    def _update_deaf(self, device: str) -> None:
        if device in self.asleep and not self._windows[device]:
            self.deaf.add(device)
        else:
            self.deaf.discard(device)


class Audience(Generic[_Hearer]):
    """A sender's hearers by name. Listing them takes no time for those that are asleep."""

    __slots__ = ("_always", "_awake", "_hearers")

    def __init__(self, hearers: Mapping[str, _Hearer], sleepers: Sleepers) -> None:
        self._hearers = hearers
        self._awake = sleepers.awake
        self._always = [hearer for name, hearer in hearers.items() if name not in sleepers.names]

    def awake(self) -> list[_Hearer]:
        """The hearers that are awake now. The caller must not change the list."""
        if not self._awake:
            return self._always
        return self._always + [self._hearers[name] for name in self._awake if name in self._hearers]
