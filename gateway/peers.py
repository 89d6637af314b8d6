"""Sends a query to all peer gateways and merges their results.

A peer that missed a query is probed periodically but not waited for, so a dead peer delays only one answer.
Results are fetched one bounded message at a time.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import reduce
from typing import Any, TypeVar

import msgspec

from gateway.letter_listing import merged_letters
from gateway.messages import (
    NODE,
    Clocks,
    ClockState,
    DeadLetter,
    DeadLetters,
    DestinationState,
    DestinationStates,
    DeviceProblem,
    Devices,
    DeviceState,
    IgnoredTopic,
    IgnoredTopics,
    Inquire,
    Latest,
    MergedQuestion,
    RouteState,
    RouteStates,
    Told,
)
from underlay.node import Address, Context, Timer, address, device_of

TIMEOUT_S = 1.0
RETRY_S = 5.0
PART_BYTES_MAX = 32 * 1024

Row = TypeVar("Row", DeviceState, RouteState, DestinationState, IgnoredTopic)
Rows = tuple[Any, ...]
"""The query determines the row type."""
Respond = Callable[[Context, Rows], None]


class _PendingQuery(msgspec.Struct):
    """A pending query."""

    question: MergedQuestion
    respond: Respond
    parts: dict[str, list[Any]]
    """The rows received from each gateway, the local ones first."""
    waits_for: dict[str, None]


class Peers:
    """Queries the gateways on the devices `others`. `own` returns the local rows for a query."""

    def __init__(self, others: Sequence[str], own: Callable[[Context, MergedQuestion], Rows]) -> None:
        self._local_rows = own
        self._present = dict.fromkeys(others, True)
        """Whether each peer is believed to answer. A query waits only for those that are."""
        self._retry_s: dict[str, float] = {}
        """When to probe each unresponsive peer again."""
        self._pending_queries: dict[int, _PendingQuery] = {}
        self._number = 0

    def ask(self, ctx: Context, question: MergedQuestion, respond: Respond) -> None:
        """Call `respond` with the merged result within `TIMEOUT_S`."""
        if not self._number:  # random start, so that replies to an earlier incarnation are ignored
            self._number = ctx.rng.getrandbits(48)
        self._number += 1
        waits_for = [gateway for gateway, present in self._present.items() if present]
        local_rows = list(self._local_rows(ctx, question))
        pending = _PendingQuery(
            question, respond, parts={ctx.device: local_rows}, waits_for=dict.fromkeys(waits_for)
        )
        self._pending_queries[self._number] = pending
        for gateway, present in self._present.items():
            is_probe_due = self._retry_s.get(gateway, ctx.now) <= ctx.now
            if present or is_probe_due:
                self._retry_s[gateway] = ctx.now + RETRY_S
                ctx.send(address(gateway, NODE), Inquire(self._number, question, start=0))
        if waits_for:
            ctx.set_timer(("peers", self._number), TIMEOUT_S)
        else:
            self._end(ctx, self._number)

    def on_inquire(self, ctx: Context, sender: Address, message: Inquire) -> None:
        """Send local rows to a peer. Other senders are ignored."""
        if device_of(sender) not in self._present:
            return
        rows = [msgspec.msgpack.encode(row) for row in self._local_rows(ctx, message.question)]
        part: list[bytes] = []
        size = 0
        for row in rows[message.start :]:
            size += len(row)
            if part and size > PART_BYTES_MAX:
                break
            part.append(row)
        ctx.send(sender, Told(message.token, tuple(part), len(rows)))

    def on_told(self, ctx: Context, sender: Address, message: Told) -> None:
        """Collect a peer's rows and request the rest."""
        gateway = device_of(sender)
        if gateway not in self._present:
            return
        self._present[gateway] = True
        pending = self._pending_queries.get(message.token)
        if pending is None or gateway not in pending.waits_for:
            return
        rows = pending.parts.setdefault(gateway, [])
        row_type = _ROW[type(pending.question)]
        rows += [msgspec.msgpack.decode(row, type=row_type) for row in message.rows]
        if message.rows and len(rows) < message.total:
            ctx.send(sender, Inquire(message.token, pending.question, len(rows)))
            return
        del pending.waits_for[gateway]
        if not pending.waits_for:
            self._end(ctx, message.token)

    def on_timer(self, ctx: Context, timer: Timer) -> bool:
        """Finish a query that timed out. Return whether the timer was handled."""
        match timer:
            case ("peers", int(number)):
                for gateway in self._pending_queries[number].waits_for:
                    self._present[gateway] = False
                self._end(ctx, number)
                return True
        return False

    def on_peer_down(self, ctx: Context, peer: Address) -> None:
        """Stop waiting for the peer."""
        gateway = device_of(peer)
        if gateway not in self._present:
            return
        self._present[gateway] = False
        for number, pending in list(self._pending_queries.items()):
            if gateway in pending.waits_for:
                del pending.waits_for[gateway]
                if not pending.waits_for:
                    self._end(ctx, number)

    def _end(self, ctx: Context, number: int) -> None:
        pending = self._pending_queries.pop(number)
        ctx.cancel_timer(("peers", number))
        pending.respond(ctx, merge(pending.question, pending.parts.values()))


def merge(question: MergedQuestion, parts: Iterable[Sequence[Any]]) -> Rows:
    """Merge the gateways' rows. Routes and destinations keep the order of the first part."""
    if isinstance(question, DeadLetters):
        return merged_letters((letter for part in parts for letter in part), question)
    if isinstance(question, Clocks):
        return tuple(clock for part in parts for clock in part)
    rows_by_name: dict[str, list[Any]] = {}
    for part in parts:
        for row in part:
            rows_by_name.setdefault(row.name, []).append(row)
    join = _JOIN[type(question)]
    joined = tuple(reduce(join, rows) for rows in rows_by_name.values())
    if not isinstance(question, Devices):
        return joined
    return tuple(sorted(joined, key=lambda row: row.name))


def _devices(a: DeviceState, b: DeviceState) -> DeviceState:
    latest: dict[str, Latest] = {reading.kind: reading for reading in a.latest}
    for candidate in b.latest:
        known = latest.get(candidate.kind, candidate)
        if (known.rank, known.t_kept) < (candidate.rank, candidate.t_kept):
            latest[candidate.kind] = candidate.with_full_kind_of(known)
        else:
            latest[candidate.kind] = known.with_full_kind_of(candidate)
    kind_count = max(len(state.latest) + state.kinds_omitted for state in (a, b))
    readings_s = [state.last_reading for state in (a, b) if state.last_reading is not None]
    return msgspec.structs.replace(
        _summed(a, b, "kept", "duplicates", "dead_letters", "reused_numbers", "readings"),
        last_reading=max(readings_s, default=None),
        kinds_omitted=max(0, kind_count - len(latest)),
        now=max(a.now, b.now),
        problems=_problems(a, b),
        last_heard=max(a.last_heard, b.last_heard),
        age_s=min(a.age_s, b.age_s),
        silent=a.silent and b.silent,
        latest=tuple(latest[kind] for kind in sorted(latest)),
    )


def _problems(a: DeviceState, b: DeviceState) -> tuple[DeviceProblem, ...]:
    """Join a device's problems on two gateways, without those that the other gateway has seen end."""
    remaining = [problem for problem in a.problems if not _has_ended(problem, b)]
    remaining += [problem for problem in b.problems if not _has_ended(problem, a)]
    newest: dict[str, DeviceProblem] = {}
    for problem in sorted(remaining, key=lambda problem: problem.at, reverse=True):
        newest.setdefault(problem.kind, problem)
    return tuple(newest.values())


def _has_ended(problem: DeviceProblem, elsewhere: DeviceState) -> bool:
    if not problem.kind:
        return elsewhere.last_reading is not None and elsewhere.last_reading > problem.at
    # The other gateway may have found an unjudged reading in the store, and estimated a later arrival.
    others = (latest for latest in elsewhere.latest if latest.id != problem.reading_id)
    return any(
        latest.kind == problem.kind and latest.has_value and latest.t_kept > problem.at for latest in others
    )


def _routes(a: RouteState, b: RouteState) -> RouteState:
    return _summed(a, b, "matched", "written", "waiting", "dropped", "dead_lettered", "refused")


def _destinations(a: DestinationState, b: DestinationState) -> DestinationState:
    return msgspec.structs.replace(
        _summed(a, b, "taken", "delivered", "failures", "waiting", "waiting_bytes"),
        oldest_s=max(a.oldest_s, b.oldest_s),
        trouble=a.trouble or b.trouble,
    )


def _topics(a: IgnoredTopic, b: IgnoredTopic) -> IgnoredTopic:
    return _summed(a, b, "messages")


def _summed(a: Row, b: Row, *fields: str) -> Row:
    return msgspec.structs.replace(a, **{name: getattr(a, name) + getattr(b, name) for name in fields})


_ROW: dict[type[Any], type[Any]] = {
    Devices: DeviceState,
    RouteStates: RouteState,
    DestinationStates: DestinationState,
    DeadLetters: DeadLetter,
    Clocks: ClockState,
    IgnoredTopics: IgnoredTopic,
}
_JOIN: dict[type[Any], Callable[[Any, Any], Any]] = {
    Devices: _devices,
    RouteStates: _routes,
    DestinationStates: _destinations,
    IgnoredTopics: _topics,
}
