"""What is wrong with each device's messages, and the one state that follows from it.

A *problem* is the last message of a device and kind that was refused, had no value, or left an alert unable
to judge. The next valid reading of that kind ends it. If the message does not tell its kind, any valid
reading of the device does.

Each gateway keeps the problems that it has seen, under `p:<device>/<kind>` on its disk. A device may move
between gateways, so `judge` takes the merged states of all of them (`gateway.peers`).
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Iterator

import msgspec
from msgspec.structs import replace

from gateway.messages import DeviceProblem, DeviceState, StateName
from underlay.store import Store, prefix_end

PREFIX = b"p:"
DEVICES_MAX = 1000
KINDS_MAX = 16
"""Per device."""
RECENT_S = 3 * 3600.0
"""How long a problem is recent on a gateway that does not watch for silence."""


class Problems:
    """The problems that one gateway has seen, in bounded memory. The oldest give way."""

    def __init__(self) -> None:
        self._by_device: dict[str, dict[str, DeviceProblem]] = {}
        """By device and kind, each with the oldest first."""
        self._store: Store | None = None

    def __iter__(self) -> Iterator[str]:
        """The devices that have a problem."""
        return iter(self._by_device)

    def load(self, store: Store) -> None:
        """Restore the problems from a store, and keep them there from now on."""
        rows = [
            msgspec.msgpack.decode(data, type=tuple[str, DeviceProblem])
            for _, data in store.scan(PREFIX, prefix_end(PREFIX))
        ]
        for device, problem in sorted(rows, key=lambda row: row[1].at):
            self.add(device, problem)
        self._store = store

    def of(self, device: str) -> tuple[DeviceProblem, ...]:
        """Return a device's problems, newest first."""
        return tuple(reversed(self._by_device.get(device, {}).values()))

    def get(self, device: str, kind: str) -> DeviceProblem | None:
        return self._by_device.get(device, {}).get(kind)

    def is_unjudged(self, device: str, kind: str) -> bool:
        """Whether the series' problem is a reading that an alert cannot judge."""
        problem = self.get(device, kind)
        return problem is not None and bool(problem.reading_id)

    def add(self, device: str, problem: DeviceProblem) -> None:
        """Record a problem in place of the previous one of its kind."""
        by_kind = self._by_device.pop(device, {})
        self._by_device[device] = by_kind
        by_kind.pop(problem.kind, None)
        by_kind[problem.kind] = problem
        if self._store is not None:
            self._store.put(_key(device, problem.kind), msgspec.msgpack.encode((device, problem)))
        if len(by_kind) > KINDS_MAX:
            self.end(device, next(iter(by_kind)))
        if len(self._by_device) > DEVICES_MAX:
            oldest_device = next(iter(self._by_device))
            for old in self.of(oldest_device):
                self.end(oldest_device, old.kind)

    def describe(self, device: str, kind: str, topic: str, message: str) -> None:
        """Add the message to the problem that a failed reading has just caused, if it has caused one."""
        problem = self.get(device, kind)
        if problem and problem.state == "no-value":
            self.add(device, replace(problem, topic=topic, message=message))

    def end(self, device: str, kind: str) -> None:
        """Remove the problem of this kind, if there is one."""
        by_kind = self._by_device.get(device)
        if by_kind is None or kind not in by_kind:
            return
        del by_kind[kind]
        if not by_kind:
            del self._by_device[device]
        if self._store is not None:
            self._store.delete(_key(device, kind))


def judge(
    devices: Iterable[DeviceState], recent_s: float, is_imported: Callable[[str], bool] = lambda device: False
) -> tuple[DeviceState, ...]:
    """Give each device its state and the reason.

    A problem that is not repeated within `recent_s` is dropped, unless the device has readings of that kind
    or is silent. Otherwise a single message under a mistyped topic would stay for ever. A routine
    message is no problem while the device's readings come. `is_imported` tells whether none came live.
    """
    judged = []
    for device in devices:
        kinds = {latest.kind for latest in device.latest}
        sends_readings = device.last_reading is not None and not device.silent
        faults = [
            problem
            for problem in device.problems
            if not (problem.is_routine and sends_readings) and not _is_one_off(problem, device, kinds)
        ]
        recent = [problem for problem in faults if device.now - problem.at < recent_s]
        problems = tuple(
            problem for problem in faults if problem in recent or problem.kind in kinds or device.silent
        )
        was_only_a_problem = device.problems and not device.latest and device.last_reading is None
        if was_only_a_problem and not problems:
            continue
        # A silent device whose bad messages have stopped too is just silent.
        causes = recent if device.silent else problems
        # The counters cover a device whose first live reading has only just reached another gateway.
        is_live = device.kept or device.duplicates or not is_imported(device.name)
        state: StateName = "working" if is_live else "imported"
        judged.append(_with_state(replace(device, problems=problems, state=state), causes))
    return tuple(judged)


def _is_one_off(problem: DeviceProblem, device: DeviceState, kinds: Container[str]) -> bool:
    """Whether a refused message had a kind without readings, and the device has gone on without that kind."""
    if problem.state != "refused" or problem.is_repeated or problem.kind in kinds:
        return False
    return device.last_reading is not None and device.last_reading > problem.at


def _with_state(device: DeviceState, causes: Iterable[DeviceProblem]) -> DeviceState:
    cause = max(causes, key=lambda problem: (problem.state == "refused", problem.at), default=None)
    if cause is not None:
        also_silent = "; it also counts as silent" if device.silent else ""
        return replace(device, state=cause.state, reason=_reason(cause) + also_silent)
    if not device.silent:
        return device
    reason = "no valid reading within the limit for silence"
    if device.problems:
        reason += f"; before that: {_reason(device.problems[0])}"
    return replace(device, state="silent", reason=reason)


def _reason(problem: DeviceProblem) -> str:
    return f"{problem.kind}: {problem.reason}" if problem.kind else problem.reason


def _key(device: str, kind: str) -> bytes:
    return PREFIX + f"{device}/{kind}".encode()
