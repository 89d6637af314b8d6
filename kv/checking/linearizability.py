"""Searches for a linearization of a history.

A history is linearizable if each operation can take effect at one instant between its call and its return and
produce the observed outcome (Herlihy & Wing, "Linearizability: A Correctness Condition for Concurrent
Objects", 1990). The search follows Wing & Gong ("Testing and Verifying Concurrent Objects", 1993) with Lowe's
memoisation and just-in-time linearization ("Testing for Linearizability", 2017).

An operation that never returned may be placed anywhere after its call, or nowhere. Hundreds may be open at
once, so four rules prune them. The rules reject no valid history, because moving or removing such an
operation keeps an order valid if no outcome changes:

- It is placed only directly before an operation that returned, or before others placed there for it.
- It is not placed if it changes nothing, or if the next operation hides its effect.
- Among equal commands the oldest is placed. A configuration already reached with fewer of them is skipped.
- The state after it must be `is_within_reach` of an outcome that is still unexplained.

A call is *idle* if it changes nothing, as a read does. A *configuration* is a state of the search.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import dropwhile
from math import inf
from typing import Any, NamedTuple, Protocol

import msgspec

from kv.checking.history import Call, describe
from kv.operations import OK, Command, Outcome

State = Any
"""Hashable, compared by value."""

LOOK_AHEAD = 8
"""Number of upcoming reads checked for a value that is already overwritten."""
START = -1
"""Stands for the initial state in `Model.beginnings`."""
WINDOW_CALLS = (4, 30)
"""Minimum and maximum number of returns shown before a violation."""


class Model(Protocol):
    """A sequential specification, with hints for pruning the search."""

    initial: State

    def step(self, state: State, command: Command) -> tuple[State, Outcome]:
        """The state after `command`, and its outcome."""

    def is_idle(self, command: Command, outcome: Outcome | None) -> bool:
        """Whether a command with that outcome has changed nothing, whatever the state was."""

    def is_within_reach(self, state: State, command: Command, outcome: Outcome) -> bool:
        """Whether `command` may still get this `outcome` after operations that extend `state`.

        It may be true in doubt, but false only if that is impossible.
        """

    def simplified(self, calls: Sequence[Call]) -> list[Call]:
        """Map the calls one to one to an equivalent history that is faster to search.

        Indistinguishable calls become equal. An unfinished call whose effect was seen gets a return time.
        A call that cannot matter may become an unfinished read.
        """

    def beginnings(self, calls: Sequence[Call]) -> dict[int, int]:
        """Map each read's index to that of the only call that can have written the start of its value.

        Between that write and the read, the state must be within reach of the value, and not initial.
        A value that can only have grown from the initial state maps to `START`.
        """


class Violation(msgspec.Struct, frozen=True):
    """Evidence that a history is not linearizable."""

    key: bytes
    calls: tuple[Call, ...]
    """The calls around the first return that no order reaches."""
    order: tuple[Call, ...]
    """The longest valid order found for these calls."""
    state: State
    """The model's state after `order`."""
    culprit: Call
    """The call whose return cannot be explained."""
    expected: Outcome
    """The culprit's outcome in that state, according to the model."""

    def __str__(self) -> str:
        ordered = "\n".join(f"  {call}" for call in self.order) or "  (nothing)"
        rest = "\n".join(f"  {call}" for call in self.calls if call not in self.order)
        return (
            f"not linearizable: {describe(Outcome(self.key))}\n"
            f"longest valid order:\n{ordered}\nthen the state is {describe(Outcome(self.state))}, "
            f"and these calls remain:\n{rest}\n"
            f"no order explains this call:\n  {self.culprit}\n"
            f"(after those above it would get {describe(self.expected)})"
        )


class Undecided(Exception):
    """The search reached its limit of configurations without a result."""

    stuck_s = 0.0
    """The time of the latest return that the search failed to explain."""


def find_violation(calls: Sequence[Call], model: Model, configurations_max: int) -> Violation | None:
    """Return the violation in one key's history, or None. The calls may be in any order.

    Raises `Undecided` after `configurations_max` configurations.
    """
    violation = _Search(calls[0].key, calls, model).run(configurations_max)
    if violation is None:
        return None
    return _without_idle_calls(violation, calls, model, configurations_max)


def violated_by_s(
    calls: Sequence[Call], model: Model, configurations_max: int, stall_max: float = inf
) -> float | None:
    """Return a time by which one key's history is no longer linearizable, or None if it is linearizable.

    Raises `Undecided` at the limit, or after `stall_max` configurations that explain no further return.

    To refute a history, the search must try exponentially many subsets of the unfinished calls. So a first
    pass lets each unfinished call take effect any number of times, and need not track which are used. That
    allows more orders, but still finds most violations. The model must have finitely many states.
    """
    search = _Search(calls[0].key, calls, model, stall_max)
    configurations_max += len(calls)
    if search.has_unfinished_calls:
        with suppress(Undecided):
            until_s = search.violated_by_s(configurations_max, repeats=True)
            if until_s is not None:
                return until_s
    return search.violated_by_s(configurations_max, repeats=False)


_NOTHING: Any = object()
"""Value of `before` when the last ordered operation has a known outcome."""


class _Configuration(NamedTuple):
    """A state of the search."""

    position: int
    """Returns explained so far."""
    placed: frozenset[int]
    """Calls in the order that have not returned yet."""
    state: State
    before: State
    """The state before the last ordered call, if that call's outcome is unknown."""
    spent: frozenset[int]
    """Calls in the order that never return."""


class _Path(NamedTuple):
    """An order as a linked list, last call first."""

    call: int
    earlier: _Path | None


_Reached = tuple[_Configuration, _Path | None]


class _Progress(msgspec.Struct):
    """What a search has seen so far."""

    furthest: _Reached
    repeats: bool
    """Whether an unfinished call may take effect more than once."""
    visited_spent: dict[tuple[object, ...], list[frozenset[int]]] = {}
    """For each visited configuration without its last field, the values of `spent` that it had."""
    doomed: list[tuple[int, _Reached]] = []
    """The configurations that the look-ahead abandoned, each after the read that refutes it."""


def _return_order(pair: tuple[Call, Call]) -> tuple[float, float, float]:
    """The sort key of a simplified call and its original."""
    simple, original = pair
    # A write that got its return time from a read comes after that read, which is then the one to blame.
    return simple.end_s, original.end_s, simple.invoked_s


class _Search:
    """Searches one key's history. Calls are numbered by return time, with unfinished calls last."""

    def __init__(self, key: bytes, calls: Sequence[Call], model: Model, stall_max: float = inf) -> None:
        self._stall_max = stall_max
        self._key = key
        self._model = model
        # A call that never returned and changes nothing cannot matter.
        pairs = [
            (simple, call)
            for simple, call in zip(model.simplified(calls), calls, strict=True)
            if simple.returned_s is not None or not model.is_idle(simple.command, None)
        ]
        pairs.sort(key=_return_order)
        self._calls = [simple for simple, _ in pairs]
        self._originals = [call for _, call in pairs]
        self._returning = sum(call.returned_s is not None for call in self._calls)
        self._idle = [model.is_idle(call.command, call.outcome) for call in self._calls]
        self._open = list(self._open_at_returns())
        self._beginnings = model.beginnings(self._calls)
        self._observers = sorted(number for number in self._beginnings if number < self._returning)
        self._unfinished: dict[Command, list[int]] = {}
        for number in range(self._returning, len(self._calls)):
            self._unfinished.setdefault(self._calls[number].command, []).append(number)
        self.has_unfinished_calls = bool(self._unfinished)

    def run(self, configurations_max: int) -> Violation | None:
        """Return the violation with the longest valid order, or None."""
        dead_end = self._dead_end(configurations_max, repeats=False)
        if dead_end is None:
            return None
        culprit, (configuration, path) = dead_end
        return self._violation(culprit, configuration, path)

    def violated_by_s(self, configurations_max: int, *, repeats: bool) -> float | None:
        """The time of the return that no order reaches, or None."""
        dead_end = self._dead_end(configurations_max, repeats=repeats)
        if dead_end is None:
            return None
        culprit, _ = dead_end
        return self._calls[culprit].end_s

    def _dead_end(self, configurations_max: int, *, repeats: bool) -> tuple[int, _Reached] | None:
        """The first call whose return no order explains, and the order that comes closest.

        Looking ahead abandons an order before it gets to the read that refutes it. That settles the verdict,
        but would blame an innocent earlier call. So the abandoned orders are then followed to their ends.
        """
        initial = _Configuration(
            position=0, placed=frozenset(), state=self._model.initial, before=_NOTHING, spent=frozenset()
        )
        start = self._settle(initial, path=None)
        progress = _Progress(start, repeats)
        if self._explore([start], progress, configurations_max, looks_ahead=True):
            return None
        abandoned = [reached for _, reached in reversed(progress.doomed)]
        try:
            self._explore(abandoned, progress, configurations_max, looks_ahead=False)
        except Undecided:
            # No order gets past this call, though an earlier one may be wrong too.
            return self._last_obstacle(progress)
        furthest, _ = progress.furthest
        return furthest.position, progress.furthest

    def _last_obstacle(self, progress: _Progress) -> tuple[int, _Reached]:
        """The latest call that has stopped an order, and that order."""
        furthest, _ = progress.furthest
        obstacles = [(furthest.position, progress.furthest), *progress.doomed]
        return max(obstacles, key=lambda obstacle: obstacle[0])

    def _explore(
        self, starts: list[_Reached], progress: _Progress, configurations_max: int, *, looks_ahead: bool
    ) -> bool:
        """Search depth first for a complete order. At each return, try the unfinished calls last."""
        stack: list[Iterator[_Reached]] = [iter(starts)]
        configurations = advanced_at = 0
        furthest, _ = progress.furthest
        while stack:
            step = next(stack[-1], None)
            if step is None:
                stack.pop()
                continue
            configuration, path = self._settle(*step)
            if configuration.position == self._returning:
                return True
            if progress.repeats and configuration.spent:
                configuration = configuration._replace(spent=frozenset())
            # A configuration that has used only a subset of these unfinished calls dominates this one.
            same_but_spent = progress.visited_spent.setdefault(configuration[:-1], [])
            if any(spent <= configuration.spent for spent in same_but_spent):
                continue
            if configuration.position > furthest.position:
                furthest = configuration
                progress.furthest = configuration, path
                advanced_at = configurations
            read = self._refuting_read(configuration)
            # This order can neither succeed nor get further than the best one so far.
            if read is not None and read <= furthest.position:
                continue
            if read is not None and looks_ahead:
                progress.doomed.append((read, (configuration, path)))
                continue
            same_but_spent.append(configuration.spent)
            configurations += 1
            if configurations > configurations_max or configurations - advanced_at > self._stall_max:
                undecided = Undecided(f"{self._key!r}: no result after {configurations} configurations")
                obstacle, _ = self._last_obstacle(progress)
                undecided.stuck_s = self._calls[obstacle].end_s
                raise undecided
            stack.append(self._following(configuration, path))
        return False

    def _refuting_read(self, configuration: _Configuration) -> int | None:
        """The first upcoming read that needs a value that is already overwritten."""
        position, placed, state, _, _ = configuration
        next_observer = bisect_left(self._observers, position)
        for observer in self._observers[next_observer : next_observer + LOOK_AHEAD]:
            beginning = self._beginnings[observer]
            # The write of the read's value is already in the order.
            begun = beginning < position or beginning in placed
            if not begun or observer in placed:
                continue
            deleted = beginning != START and state == self._model.initial
            if deleted or not self._within_reach(state, observer):
                return observer
        return None

    def _settle(self, configuration: _Configuration, path: _Path | None) -> _Reached:
        """Greedily order matching calls that change nothing, and advance past the explained returns."""
        position, placed, state, before, spent = configuration
        while position < self._returning:
            for number in self._open[position]:
                if self._idle[number] and number not in placed and self._fits(number, state):
                    placed |= {number}
                    path = _Path(number, path)
                    # This call needed the last unknown write, so that write can no longer count as hidden.
                    if before is not _NOTHING and not self._fits(number, before):
                        before = _NOTHING
            if position not in placed:
                break
            placed -= {position}
            position += 1
        return _Configuration(position, placed, state, before, spent), path

    def _following(self, configuration: _Configuration, path: _Path | None) -> Iterator[_Reached]:
        """Yield the successor configurations, most likely first."""
        position = configuration.position
        placed = configuration.placed
        waiting = [number for number in self._open[position] if number not in placed]
        answered = [number for number in waiting if self._calls[number].outcome is not None]
        if self._calls[position].optional:
            yield configuration._replace(placed=placed | {position}), path
        yield from self._place_answered(configuration, path, answered)
        yield from self._place_unanswered(configuration, path, answered)

    def _place_answered(
        self, configuration: _Configuration, path: _Path | None, answered: list[int]
    ) -> Iterator[_Reached]:
        """Yield a successor for each open call that changes the state and has its known outcome there."""
        position, placed, state, before, spent = configuration
        step = self._model.step
        calls = self._calls
        # Among equal calls, the one that returns first is placed first.
        offered: set[tuple[Command, bool]] = set()
        for number in answered:
            if self._idle[number] or not self._fits(number, state):
                continue
            command = calls[number].command
            if calls[number].outcome == OK:
                if (command, calls[number].optional) in offered:
                    continue
                offered.add((command, calls[number].optional))
            after, _ = step(state, command)
            # If this call gives the same result without the preceding unknown one, that one was needless.
            if before is not _NOTHING and self._fits(number, before):
                without_unknown, _ = step(before, command)
                if without_unknown == after:
                    continue
            reached = _Configuration(position, placed | {number}, after, _NOTHING, spent)
            yield reached, _Path(number, path)

    def _place_unanswered(
        self, configuration: _Configuration, path: _Path | None, answered: list[int]
    ) -> Iterator[_Reached]:
        """Yield a successor for each call without an outcome that may explain one of the `answered`."""
        position, placed, state, before, spent = configuration
        step = self._model.step
        calls = self._calls
        tried: set[Command] = set()
        for number in self._unanswered(position, spent):
            command = calls[number].command
            if number in placed or command in tried:
                continue
            tried.add(command)
            after, _ = step(state, command)
            if before is not _NOTHING:
                without_unknown, _ = step(before, command)
                if without_unknown == after:  # this call hides the effect of the preceding unknown one
                    continue
            if after != state and any(self._within_reach(after, other) for other in answered):
                if number < self._returning:
                    reached = _Configuration(position, placed | {number}, after, state, spent)
                else:
                    reached = _Configuration(position, placed, after, state, spent | {number})
                yield reached, _Path(number, path)

    def _unanswered(self, position: int, spent: frozenset[int]) -> Iterator[int]:
        """Yield candidates without an outcome: those that must be placed, then the others by age."""
        yield from (number for number in self._open[position] if self._calls[number].outcome is None)
        now_s = self._calls[position].end_s
        oldest = []
        # Offer only the oldest unused call of each command, and only if it has begun.
        for equal_calls in self._unfinished.values():
            if self._calls[equal_calls[0]].invoked_s > now_s:
                break
            for number in equal_calls:
                if number not in spent:
                    if self._calls[number].invoked_s <= now_s:
                        oldest.append(number)
                    break
        yield from sorted(oldest)

    def _fits(self, number: int, state: State) -> bool:
        """Whether the call has its observed outcome in this state."""
        call = self._calls[number]
        if call.outcome is None:
            return False
        _, expected = self._model.step(state, call.command)
        return _alike(expected, call.outcome)

    def _within_reach(self, state: State, number: int) -> bool:
        call = self._calls[number]
        assert call.outcome is not None, "only an outcome can be explained"
        return self._model.is_within_reach(state, call.command, call.outcome)

    def _open_at_returns(self) -> Iterator[list[int]]:
        """For each return, yield the open calls that eventually return, the returning one first."""
        calls = self._calls
        by_invocation = sorted(range(self._returning), key=lambda number: calls[number].invoked_s)
        in_flight: dict[int, None] = {}
        begun = 0
        for position in range(self._returning):
            returned_s = calls[position].end_s
            while begun < self._returning and calls[by_invocation[begun]].invoked_s <= returned_s:
                in_flight[by_invocation[begun]] = None
                begun += 1
            yield sorted(in_flight)
            del in_flight[position]

    def _violation(self, culprit: int, configuration: _Configuration, path: _Path | None) -> Violation:
        """Report the calls since the last quiescent point and the longest order found."""
        position = configuration.position
        returns_min, returns_max = WINDOW_CALLS
        quiet = max(0, position - returns_min)
        # Go back until a return at which no other call was open.
        while quiet > max(0, position - returns_max) and len(self._open[quiet - 1]) > 1:
            quiet -= 1
        order: list[int] = []
        while path is not None:
            order.append(path.call)
            path = path.earlier
        order.reverse()
        # The search's own state comes from the simplified calls, in which unread values are blank.
        state = self._model.initial
        for number in order:
            state, _ = self._model.step(state, self._originals[number].command)
        recent_order = list(dropwhile(lambda number: number < quiet, order))
        window = {*recent_order, *self._open[position], culprit}
        _, expected = self._model.step(state, self._calls[culprit].command)
        return Violation(
            key=self._key,
            calls=tuple(self._originals[number] for number in sorted(window)),
            order=tuple(self._originals[number] for number in recent_order),
            state=state,
            culprit=self._originals[culprit],
            expected=expected,
        )


def _without_idle_calls(
    violation: Violation, calls: Sequence[Call], model: Model, configurations_max: int
) -> Violation:
    """Shrink a violation by dropping calls that change nothing and are not needed to show it."""
    for call in violation.calls:
        if call is violation.culprit or not model.is_idle(call.command, call.outcome):
            continue
        fewer = [other for other in calls if other is not call]
        smaller = _Search(violation.key, fewer, model).run(configurations_max)
        if smaller is not None and smaller.culprit == violation.culprit:
            violation = smaller
            calls = fewer
    return violation


def _alike(expected: Outcome, outcome: Outcome) -> bool:
    """Whether two outcomes match. Failures are compared only by their error code."""
    return (
        expected.value == outcome.value
        and expected.failure.partition(" ")[0] == outcome.failure.partition(" ")[0]
    )
