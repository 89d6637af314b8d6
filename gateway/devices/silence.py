"""Decides which devices are silent, for the dashboard, `device list`, the metrics and webhooks.

A device that has sent a live reading is silent once no gateway has had another for `after_s`. A message
that is refused or has no value is no reading. The time is measured on the monotonic clock, and starts again
after a restart or an outage of the store.

Each such device has a *mark* in the store: `{silence}:DEVICE` holds `heard GATEWAY` or `silent GATEWAY`.
Imports create none. Any gateway may change a mark, with a compare-and-set, so only one of them succeeds. The
winner cannot rely on the reply, because it may crash first. Instead, it keeps a copy of the marks on its
disk, and reports a change when it reads a mark that differs from the copy and has its own name. The report is
spooled in the handler that updates the copy, so the two are durable together.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from math import inf
from typing import Literal, NamedTuple

import msgspec

from edge.observation import Observation
from gateway.devices.values import has_value
from gateway.messages import Decision, Devices, DeviceState
from gateway.peers import Peers
from gateway.storage.reader import DEADLINE_S
from gateway.storage.script import ROUTE_BY_KEY, Script, read_range, run_script
from kv.client import Client
from kv.operations import Command
from underlay.node import Context, Timer
from underlay.store import prefix_end

WATCH: Timer = "watch-silence"
INTERVAL_S_MAX = 10.0
_MARKS, _MARKS_END = b"{silence}:", b"{silence};"
_HEARD, _SILENT = b"heard ", b"silent "
_COPY = b"n:silence"
_ARRIVED = b"n:arrived:"
"""The key prefix for devices that have sent a reading to this gateway but are not yet marked `heard`."""

Change = Literal["silent", "back"]


class _Quiet(NamedTuple):
    """A device has shown the same `activity` since this monotonic time."""

    activity: object
    since_s: float


class SilenceWatch:
    """Watches for devices that go silent or come back. It runs inside the gateway node.

    Args:
        outage: returns why a device's observations cannot be stored now, or an empty string.
        report: takes a device and its change. Only one gateway calls it for each change.
        owner_of: gives the device for the name of one of its sensors. They are watched as one.
    """

    def __init__(
        self,
        after_s: float,
        client: Client[Context],
        peers: Peers,
        outage: Callable[[str], str],
        report: Callable[[Context, str, Change], None],
        owner_of: Callable[[str], str],
    ) -> None:
        self._after_s = after_s
        self._interval_s = min(INTERVAL_S_MAX, after_s / 4)
        self._client = client
        self._peers = peers
        self._outage = outage
        self._report = report
        self._owner_of = owner_of
        self._marks: dict[str, bytes] = {}
        self._read_s = -inf
        self._arrived: dict[str, None] = {}
        self._recent: dict[str, None] = {}
        """The devices heard here since the marks were read. Their marks may have changed meanwhile."""
        self._quiet: dict[str, _Quiet] = {}

    def is_silent(self, name: str) -> bool:
        device = self._owner_of(name)
        return self._has_mark(device, _SILENT) and device not in self._arrived

    def is_watched(self, name: str) -> bool:
        """Whether the device has sent a live reading. One at another gateway shows at the next check."""
        device = self._owner_of(name)
        return device in self._marks or device in self._arrived

    def on_start(self, ctx: Context, senders: Sequence[str]) -> None:
        """Load the saved state and start watching.

        After an upgrade from 0.3.0, the known `senders` get their first marks.
        """
        copy = ctx.store.get(_COPY)
        if copy:
            self._marks = msgspec.msgpack.decode(copy, type=dict[str, bytes])
        else:
            for device in senders:
                self._note_arrival(ctx, device)
        for key, _ in ctx.store.scan(_ARRIVED, prefix_end(_ARRIVED)):
            self._arrived[key.removeprefix(_ARRIVED).decode()] = None
        self.run(ctx)

    def on_decisions(
        self, ctx: Context, observations: Sequence[Observation], decisions: Sequence[Decision]
    ) -> None:
        """Record which devices were heard. Call before answering a sender."""
        for observation, decision in zip(observations, decisions, strict=True):
            if decision.outcome == "dead-letter" or not has_value(observation):
                continue
            device = self._owner_of(observation.id.device)
            if decision.outcome == "busy":  # A device that we could not serve is not silent.
                self._quiet.pop(device, None)
            else:
                self._recent[device] = None
                self._note_arrival(ctx, device)

    def run(self, ctx: Context) -> None:
        """Read the marks, ask all gateways, and change marks. Call when the timer `WATCH` fires."""
        run_script(ctx, self._client, read_range(_MARKS, _MARKS_END), self._on_marks)

    def _on_marks(self, ctx: Context, stored: dict[bytes, bytes] | None) -> None:
        if stored is None:
            ctx.set_timer(WATCH, self._interval_s)
            return
        if ctx.now - self._read_s > self._interval_s + DEADLINE_S:  # The store was down, or we were paused.
            self._quiet.clear()
            self._recent.clear()
        self._read_s = ctx.now

        marks = {key.removeprefix(_MARKS).decode("latin-1"): mark for key, mark in stored.items()}
        if marks != self._marks:
            self._report_own_changes(ctx, marks)
            self._marks = marks
            ctx.store.put(_COPY, msgspec.msgpack.encode(marks))
        for device in self._recent:
            self._note_arrival(ctx, device)
        self._recent.clear()
        self._peers.ask(ctx, Devices(), self._on_devices)

    def _report_own_changes(self, ctx: Context, marks: dict[str, bytes]) -> None:
        gateway = ctx.device.encode()
        for device, mark in marks.items():
            if mark == _SILENT + gateway and self._has_mark(device, _HEARD):
                self._report(ctx, device, "silent")
            elif mark == _HEARD + gateway and self._has_mark(device, _SILENT):
                self._report(ctx, device, "back")

    def _on_devices(self, ctx: Context, states: Sequence[DeviceState]) -> None:
        listed: dict[str, list[DeviceState]] = {}
        for state in states:
            listed.setdefault(self._owner_of(state.name), []).append(state)
        commands = self._mark_arrivals(ctx)
        commands += self._mark_silences(ctx, listed)
        run_script(ctx, self._client, _execute(commands), self._on_executed)

    def _mark_arrivals(self, ctx: Context) -> list[Command]:
        """Return the commands that mark arrived devices as heard. Forget those that have that mark."""
        commands: list[Command] = []
        for device in list(self._arrived):
            if self._has_mark(device, _HEARD):
                del self._arrived[device]
                ctx.store.delete(_ARRIVED + device.encode())
            else:
                commands.append(self._set_mark(ctx, device, _HEARD))
        return commands

    def _mark_silences(self, ctx: Context, listed: dict[str, list[DeviceState]]) -> list[Command]:
        """Update the quiet times. Return the commands that mark silent devices and unmark deleted ones."""
        commands: list[Command] = []
        # A device's quiet time continues only while its activity is unchanged. Skipped devices start again.
        previous_quiet = self._quiet
        self._quiet = {}
        for device, mark in self._marks.items():
            if device in self._arrived or self._outage(device):
                continue
            activity = _activity(listed.get(device), mark)
            previous = previous_quiet.get(device, _Quiet(activity, ctx.now))
            since_s = previous.since_s if previous.activity == activity else ctx.now
            self._quiet[device] = _Quiet(activity, since_s)
            is_overdue = ctx.now - since_s >= self._after_s
            if device not in listed:
                # A device that left the list was deleted, so remove its mark. If it was never listed, wait
                # first: a new gateway may still find it in the store.
                if previous.activity is not None or is_overdue:
                    commands.append((b"DELIFEQ", _key(device), mark))
            elif is_overdue and mark.startswith(_HEARD):
                commands.append(self._set_mark(ctx, device, _SILENT))
        return commands

    def _on_executed(self, ctx: Context, count: int | None) -> None:
        # After a change, read the marks again at once: only a read reports it.
        delay_s = 0.0 if count else self._interval_s
        ctx.set_timer(WATCH, delay_s)

    def _note_arrival(self, ctx: Context, device: str) -> None:
        if not self._has_mark(device, _HEARD) and device not in self._arrived:
            self._arrived[device] = None
            ctx.store.put(_ARRIVED + device.encode(), b"1")

    def _has_mark(self, device: str, state: bytes) -> bool:
        return self._marks.get(device, b"").startswith(state)

    def _set_mark(self, ctx: Context, device: str, state: bytes) -> Command:
        # Compare and set: the write fails if the mark has changed since it was read.
        condition = (b"IFEQ", self._marks[device]) if device in self._marks else (b"NX",)
        return (b"SET", _key(device), state + ctx.device.encode(), *condition)


def _activity(states: list[DeviceState] | None, mark: bytes) -> object:
    """Return a value that changes with each reading of a device, independently of any clock.

    It includes the latest keys, which reveal readings that came through an unreachable gateway.
    """
    if states is None:
        return None
    count = sum(state.readings for state in states)
    return mark, count, [latest.key for state in states for latest in state.latest if latest.has_value]


def _key(device: str) -> bytes:
    return _MARKS + device.encode("latin-1")


def _execute(commands: Sequence[Command]) -> Script[int]:
    """Return how many commands took effect."""
    count = 0
    for command in commands:
        took_effect = yield command, ROUTE_BY_KEY
        if took_effect:
            count += 1
    return count
