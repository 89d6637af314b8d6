"""Matches observations against routes. `gateway.delivery.spool` enforces their limits and priorities."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from fnmatch import fnmatchcase
from math import isnan
from typing import Annotated, Literal, TypeGuard

import msgspec

from edge.observation import Observation
from gateway.delivery.reading_values import MainValue, condition_fields
from gateway.delivery.routing.names import DEAD_LETTER, DROP, STORE, UNMATCHED
from gateway.observations.formats.full_kinds import noted_full_name
from gateway.observations.readings import GAP_PAYLOAD

TABLE = "table"
"""The default destination of dead letters (`gateway.delivery.dead_letters`)."""

URGENT = 101
"""The priority of a webhook's notices, above any that a spec can set. See `gateway.delivery.spool`."""

Overflow = Literal["spool", "block", "drop-oldest"]
Names = str | tuple[str, ...]
"""One or more glob patterns, any of which may match."""
Plain = str | int | float | bool


class Condition(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """A condition on one field of a reading. All given comparisons must hold."""

    equals: Plain | None = None
    """The field has this value."""
    one_of: tuple[Plain, ...] = ()
    """The field has one of these values."""
    below: float | None = None
    """The field is a number less than this."""
    above: float | None = None
    """The field is a number greater than this."""

    def problem(self, value: object) -> str:
        """Return why the value does not match, or an empty string."""
        if self.equals is not None and value != self.equals:
            return f"is not {self.equals}"
        if self.one_of and value not in self.one_of:
            return f"is not one of {', '.join(map(str, self.one_of))}"
        if not self.compares_numbers:
            return ""
        if not _is_number(value):
            return "is not a number"
        if self.below is not None and value >= self.below:
            return f"is not below {self.below:g}"
        if self.above is not None and value <= self.above:
            return f"is not above {self.above:g}"
        return ""

    def can_judge(self, value: object) -> bool:
        """Whether a value shows if the condition holds. That of a failed reading does not."""
        if self.compares_numbers or isinstance(value, float):
            return _is_number(value)
        return value is not None

    @property
    def compares_numbers(self) -> bool:
        return self.below is not None or self.above is not None

    def __str__(self) -> str:
        parts = []
        if self.equals is not None:
            parts.append(f"is {MainValue(self.equals).text}")
        if self.one_of:
            parts.append("is " + " or ".join(MainValue(value).text for value in self.one_of))
        for word, bound in (("above", self.above), ("below", self.below)):
            if bound is not None:
                parts.append(f"{word} {MainValue(bound).text}")
        return " and ".join(parts)


class Route(
    msgspec.Struct,
    frozen=True,
    forbid_unknown_fields=True,
    rename={"goes_on": "continue"},
    omit_defaults=True,
):
    """Sends observations to a destination if they meet all given conditions."""

    to: str
    """`store`, `drop`, or the name of a configured destination."""
    name: str = ""
    """The name in counters and traces. Default: the destination's name."""
    kind: Names = ()
    """Glob patterns for the kind."""
    device: Names = ()
    """Glob patterns for the device name."""
    size_min_bytes: Annotated[int, msgspec.Meta(ge=0)] | None = None
    """The minimum size of the encoded observation."""
    size_max_bytes: Annotated[int, msgspec.Meta(ge=0)] | None = None
    """The maximum size of the encoded observation."""
    age_min_s: float | None = None
    """The minimum age on arrival: the gateway's clock minus `t_gen`."""
    age_max_s: float | None = None
    """The maximum age on arrival."""
    where: dict[str, Condition] = {}
    """Conditions on the reading, such as `{ celsius = { above = 30 } }`. A missing field does not match."""
    goes_on: bool = False
    """Also try later routes after a match, and then `unmatched`."""
    rate_limit_per_s: Annotated[float, msgspec.Meta(gt=0, le=1e9)] | None = None
    """Observations per second. Limits arrivals if `overflow` is `block`, and deliveries otherwise."""
    rate_burst: Annotated[int, msgspec.Meta(ge=1, le=10**9)] | None = None
    """The largest burst after an idle period. Default: one second's worth, at least 1."""
    priority: Annotated[int, msgspec.Meta(ge=-100, le=100)] = 0
    """Among routes to one destination, a higher priority is delivered first and may use more spool space."""
    overflow: Overflow = "spool"
    """`spool`: queue on disk and answer `busy` when full. `block`: also answer `busy` above the rate limit.
    `drop-oldest`: discard the oldest queued observation, although it was acknowledged.
    """
    spool_max_observations: Annotated[int, msgspec.Meta(ge=1, le=10**9)] | None = None
    """The maximum number of queued observations, not counting those being written."""
    on_change: bool = False
    """For a route to a webhook: alert only when `where` begins or ceases to hold for a device and kind."""

    @property
    def names_kinds(self) -> bool:
        """Whether `kind` leaves any kind out. Only a pattern such as `*` matches the empty name."""
        return not _fits(self.kind, "")

    @property
    def condition_text(self) -> str:
        """`where` in words, such as `celsius above 30`."""
        return " and ".join(f"{field} {condition}".strip() for field, condition in self.where.items())


class Step(msgspec.Struct, frozen=True):
    """The result of testing an observation against one route."""

    route: str
    to: str
    takes: bool
    why: str
    """The first failed condition, or a note that all match."""


class Counts(msgspec.Struct):
    """One route's counters since the gateway started. `gateway.messages.RouteState` describes them."""

    matched: int = 0
    written: int = 0
    dropped: int = 0
    dead_lettered: int = 0
    refused: int = 0


class Table:
    """An ordered list of routes. The first match wins, unless it sets `continue`.

    Routes to `webhooks` are *alerts*. They stand outside that order, and never change where data goes.
    """

    def __init__(
        self,
        routes: tuple[Route, ...] = (),
        unmatched: str = STORE,
        dead_letter: str = TABLE,
        webhooks: Collection[str] = (),
        gateways: Collection[str] = (),
    ) -> None:
        routes = _named(routes)
        self._gap_destinations = {STORE, *gateways}
        self.routes = tuple(route for route in routes if route.to not in webhooks)
        self.alerts = tuple(route for route in routes if route.to in webhooks)
        self.notices = tuple(Route(to=name, name=f"{name}:silence", priority=URGENT) for name in webhooks)
        """One route per webhook for notices, such as that of silence. No observation matches it."""
        self.unmatched = Route(to=unmatched, name=UNMATCHED)
        self.dead_letter = Route(to=dead_letter, name=DEAD_LETTER)
        self._names: dict[tuple[str, str], tuple[int, ...]] = {}
        """Caches the indexes of the routes that match each (kind, device)."""

    @property
    def all(self) -> tuple[Route, ...]:
        """The configured routes in order, then the built-in ones."""
        return (*self.routes, *self.alerts, *self.notices, self.unmatched, self.dead_letter)

    def leading_to(self, destination: str) -> tuple[Route, ...]:
        """Return all routes to a destination."""
        return tuple(route for route in self.all if route.to == destination)

    def may_divert(self, device: str) -> bool:
        """Whether some of a device's observations may go elsewhere than to the store."""
        return any(
            route.to != STORE and _fits(route.device, device) for route in (*self.routes, self.unmatched)
        )

    def match(self, observation: Observation, size_bytes: int, age_s: float) -> tuple[Route, ...]:
        """Return the matching routes, only the first for each destination."""
        cache_key = noted_full_name(observation.kind) or observation.kind, observation.id.device
        matching = self._names.get(cache_key)
        if matching is None:
            if len(self._names) >= CACHED_MAX:
                self._names.clear()
            matching = tuple(self._matching(observation.kind, observation.id.device))
            self._names[cache_key] = matching
        if observation.payload == GAP_PAYLOAD:
            return self._routes_of_gap(matching, size_bytes, age_s)
        by_destination: dict[str, Route] = {}
        for number in matching:
            route = self.routes[number]
            if not _problem_of_values(route, observation, size_bytes, age_s):
                by_destination.setdefault(route.to, route)
                if not route.goes_on:
                    return tuple(by_destination.values())
        if self._needs_default(by_destination):
            by_destination[self.unmatched.to] = self.unmatched
        return tuple(by_destination.values())

    def match_alerts(self, observation: Observation, size_bytes: int, age_s: float) -> tuple[Route, ...]:
        """Return the matching alerts without `on_change`, only the first for each webhook."""
        if observation.payload == GAP_PAYLOAD:
            return ()
        by_destination: dict[str, Route] = {}
        for route in self.alerts:
            if route.on_change or not _has_names(route, observation.kind, observation.id.device):
                continue
            if not _problem_of_values(route, observation, size_bytes, age_s):
                by_destination.setdefault(route.to, route)
        return tuple(by_destination.values())

    def conditional_alerts(self, observation: Observation, size_bytes: int, age_s: float) -> list[Route]:
        """Return the alerts with a `where` whose other keys select the observation. See `verdicts`."""
        return [
            route
            for route in self.alerts
            if route.where
            and _has_names(route, observation.kind, observation.id.device)
            and not _problem_of_bounds(route, size_bytes, age_s)
        ]

    def explain(self, observation: Observation, size_bytes: int, age_s: float) -> tuple[Step, ...]:
        """Return one step for each route that is tested."""
        steps = []
        for route in self.routes:
            if not _has_kind(route, observation.kind):
                problem = f"its kind is {observation.kind}"
            elif not _fits(route.device, observation.id.device):
                problem = f"it comes from {observation.id.device}"
            else:
                problem = _problem_of_values(route, observation, size_bytes, age_s)
            if problem:
                steps.append(Step(route.name, route.to, takes=False, why=problem))
                continue
            steps.append(Step(route.name, route.to, takes=True, why="all conditions match"))
            if not route.goes_on:
                return tuple(steps)
        destinations = [step.to for step in steps if step.takes]
        if self._needs_default(destinations):
            why = "every matching route continues" if destinations else "no route matches"
            steps.append(Step(UNMATCHED, self.unmatched.to, takes=True, why=why))
        return tuple(steps)

    def shadowed(self) -> Iterator[tuple[Route, Route]]:
        """Yield each unreachable route with the earlier route that matches everything."""
        for number, route in enumerate(self.routes):
            conditions = (route.kind, route.device, route.where)
            bounds = (route.size_min_bytes, route.size_max_bytes, route.age_min_s, route.age_max_s)
            matches_everything = not any(conditions) and all(bound is None for bound in bounds)
            if matches_everything and not route.goes_on:
                yield from ((later, route) for later in self.routes[number + 1 :])
                return

    def _needs_default(self, destinations: Collection[str]) -> bool:
        """Whether the default route adds anything for an observation that has passed the last route."""
        if self.unmatched.to == DROP:  # What another destination has does not count as dropped.
            return not destinations
        return self.unmatched.to not in destinations

    def _routes_of_gap(self, matching: tuple[int, ...], size_bytes: int, age_s: float) -> tuple[Route, ...]:
        """The routes to each store that a reading of the series could reach, whatever its value.

        Other destinations would take a gap record for a reading.
        """
        routes = []
        for number in matching:
            route = self.routes[number]
            if not _problem_of_bounds(route, size_bytes, age_s):
                routes.append(route)
                if not route.where and not route.goes_on:
                    break
        else:
            routes.append(self.unmatched)
        by_destination = {route.to: route for route in reversed(routes) if route.to in self._gap_destinations}
        return tuple(by_destination.values())

    def _matching(self, kind: str, device: str) -> Iterator[int]:
        for number, route in enumerate(self.routes):
            if _has_names(route, kind, device):
                yield number


CACHED_MAX = 10_000


def _named(routes: tuple[Route, ...]) -> tuple[Route, ...]:
    """Give each route a unique name: the second route to `archive` becomes `archive-2`."""
    explicit_names = [route.name for route in routes if route.name]
    taken = dict.fromkeys((UNMATCHED, DEAD_LETTER, *explicit_names))
    named_routes = []
    for route in routes:
        name = route.name or _unused_name(route.to, taken)
        taken[name] = None
        named_routes.append(msgspec.structs.replace(route, name=name))
    return tuple(named_routes)


def _unused_name(destination: str, taken: Collection[str]) -> str:
    name = destination
    number = 1
    while name in taken:
        number += 1
        name = f"{destination}-{number}"
    return name


def _has_names(route: Route, kind: str, device: str) -> bool:
    return _has_kind(route, kind) and _fits(route.device, device)


def _has_kind(route: Route, kind: str) -> bool:
    """Whether a route matches a kind's stored name, or its full one."""
    if _fits(route.kind, kind):
        return True
    full_name = noted_full_name(kind)
    return bool(full_name) and _fits(route.kind, full_name)


def _fits(names: Names, name: str) -> bool:
    globs = (names,) if isinstance(names, str) else names
    return not globs or any(fnmatchcase(name, glob) for glob in globs)


def _is_number(value: object) -> TypeGuard[float]:
    if isinstance(value, float):
        return not isnan(value)
    return isinstance(value, int) and not isinstance(value, bool)


def _problem_of_values(route: Route, observation: Observation, size_bytes: int, age_s: float) -> str:
    """Describe the first failed condition on size, age or value; empty if all hold."""
    return _problem_of_bounds(route, size_bytes, age_s) or _problem_of_fields(route, observation)


def _problem_of_bounds(route: Route, size_bytes: int, age_s: float) -> str:
    if route.size_min_bytes is not None and size_bytes < route.size_min_bytes:
        return f"it has {size_bytes} bytes, less than {route.size_min_bytes}"
    if route.size_max_bytes is not None and size_bytes > route.size_max_bytes:
        return f"it has {size_bytes} bytes, more than {route.size_max_bytes}"
    if route.age_min_s is not None and age_s < route.age_min_s:
        return f"it is {age_s:.1f} s old, less than {route.age_min_s:g} s"
    if route.age_max_s is not None and age_s > route.age_max_s:
        return f"it is {age_s:.1f} s old, more than {route.age_max_s:g} s"
    return ""


def _problem_of_fields(route: Route, observation: Observation) -> str:
    if route.where:
        reading = condition_fields(observation.kind, observation.payload)
        for field, condition in route.where.items():
            if field not in reading:
                return f"it has no field {field}"
            problem = condition.problem(reading[field])
            if problem:
                return f"its {field}, {reading[field]}, {problem}"
    return ""
