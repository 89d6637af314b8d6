"""The routing section of a spec, and its validation."""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from typing import Annotated

import msgspec

from gateway.delivery.routing.names import DEAD_LETTER, DROP, STORE, UNMATCHED
from gateway.delivery.routing.routes import TABLE, Route, Table
from gateway.delivery.routing.targets import (
    Destination,
    Topic,
    UpstreamGateway,
    Webhook,
    check_target,
    place_of,
)
from gateway.observations.formats.filters import overlap
from gateway.observations.formats.source import READY_MADE, Source
from underlay.errors import InputError, unknown

RESERVED = (STORE, DROP, TABLE)
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_-]{0,62}\Z", re.ASCII)


class Routing(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """Where a gateway's observations come from and where they go."""

    route: tuple[Route, ...] = ()
    """The first matching route wins, unless it sets `continue`."""
    destination: dict[str, Destination] = {}
    """Destinations by name, in addition to `store` and `drop`."""
    unmatched: str = STORE
    """The destination of observations that match no route, or only routes with `continue`."""
    dead_letter: str = TABLE
    """Where dead letters go: `table` (the gateway keeps 1000), a destination, or `drop`."""
    source: tuple[Source, ...] = ()
    """Mappings for the messages of your own devices. The first one whose topic matches applies."""
    spool_bytes: Annotated[int, msgspec.Meta(ge=4 << 20)] | None = None
    """The size of each destination's spool. Default: 64 MiB."""
    spool_observations: Annotated[int, msgspec.Meta(ge=1000)] | None = None
    """The most observations in each destination's spool. Default: 200,000."""
    writes_max: Annotated[int, msgspec.Meta(ge=1, le=1024)] | None = None
    """Concurrent writes to the store, each of another device. Default: 32."""
    batch_observations: Annotated[int, msgspec.Meta(ge=1, le=1000)] | None = None
    """The most observations in one write to the store, within 16 KiB. Default: 32, or 128 in a service."""

    @property
    def table(self) -> Table:
        """The compiled routes."""
        gateways = [name for name, target in self.destination.items() if isinstance(target, UpstreamGateway)]
        return Table(self.route, self.unmatched, self.dead_letter, self.webhooks, gateways)

    @property
    def webhooks(self) -> dict[str, Webhook]:
        """The destinations that are webhooks."""
        return {
            name: destination
            for name, destination in self.destination.items()
            if isinstance(destination, Webhook)
        }

    def publishes_to(self, filter_: str) -> bool:
        """Whether an MQTT destination can publish under this topic filter."""
        for destination in self.destination.values():
            if isinstance(destination, Topic) and overlap(filter_, _as_filter(destination.topic)):
                return True
        return False

    def check(self, key: str) -> None:
        """Raise InputError for an invalid setting. `key` is this section's path in the spec."""
        for number, source in enumerate(self.source):
            source.check(f"{key}.source[{number}]")
        self._check_destinations(key)
        self._check_routes(key)
        self._check_fallbacks(key)
        self._check_reachable(key)

    def _check_destinations(self, key: str) -> None:
        places: dict[str, str] = {}
        for name, destination in self.destination.items():
            if name in RESERVED or not _NAME.match(name):
                raise InputError(
                    f"invalid destination name {name!r}",
                    key=f"{key}.destination",
                    hint=f"use letters, digits, - and _; {', '.join(RESERVED)} are reserved",
                )
            check_target(destination, f"{key}.destination.{name}")
            place = place_of(destination)
            if place is None:
                continue
            if place in places:
                raise InputError(
                    f"{places[place]} already writes to {place!r}",
                    key=f"{key}.destination.{name}",
                    hint="give each destination its own file or folder",
                )
            places[place] = name

    def _check_routes(self, key: str) -> None:
        names: dict[str, None] = {}
        for number, route in enumerate(self.route):
            route_key = f"{key}.route[{number}]"
            self._check_name(route.to, f"{route_key}.to")
            _check_terms(route, route_key)
            if route.on_change:
                self._check_on_change(route, f"{route_key}.on_change")
            if not route.name:
                continue
            is_taken = route.name in (*names, UNMATCHED, DEAD_LETTER)
            if is_taken or not _NAME.match(route.name):
                raise InputError(
                    f"invalid or duplicate route name {route.name!r}",
                    key=f"{route_key}.name",
                    hint=f"use letters, digits, - and _; {UNMATCHED} and {DEAD_LETTER} are reserved",
                )
            names[route.name] = None

    def _check_on_change(self, route: Route, key: str) -> None:
        if route.to not in self.webhooks:
            raise InputError(
                f"applies only to webhooks, and {route.to} is not one", key=key, hint="remove it"
            )
        if not route.where:
            hint = "add one, such as `where = { celsius = { above = 30 } }`"
            raise InputError("requires a condition", key=key, hint=hint)

    def _check_fallbacks(self, key: str) -> None:
        """Check the destinations of unmatched observations and of dead letters."""
        self._check_name(self.unmatched, f"{key}.unmatched")
        self._check_name(self.dead_letter, f"{key}.dead_letter", (TABLE, DROP))
        for setting, name in (("unmatched", self.unmatched), ("dead_letter", self.dead_letter)):
            if name in self.webhooks:
                hint = "choose a destination that keeps data; only a route can lead to a webhook"
                raise InputError(f"{name} is a webhook", key=f"{key}.{setting}", hint=hint)

    def _check_reachable(self, key: str) -> None:
        # Only the first unreachable route is reported.
        for later, earlier in self.table.shadowed():
            raise InputError(
                f"the route to {later.to} is unreachable: an earlier one to {earlier.to} matches everything",
                key=f"{key}.route",
                hint="put the most specific route first, or set `continue = true`",
            )

    def _check_name(self, name: str, key: str, built_in: tuple[str, ...] = (STORE, DROP)) -> None:
        known = (*built_in, *self.destination)
        if name not in known:
            raise unknown("destination", name, known, key)


def _as_filter(template: str) -> str:
    """Replace each topic level that has a placeholder with the wildcard `+`."""
    levels = ["+" if "{" in level else level for level in template.split("/")]
    return "/".join(levels)


def _check_terms(route: Route, key: str) -> None:
    """Reject inconsistent rate and spool settings."""
    settings = {
        "rate_limit_per_s": route.rate_limit_per_s is not None,
        "rate_burst": route.rate_burst is not None,
        "priority": route.priority != 0,
        "overflow": route.overflow != "spool",
        "spool_max_observations": route.spool_max_observations is not None,
    }
    for setting, is_set in settings.items():
        if is_set and route.to == DROP:
            raise InputError(
                f"has no effect on a route to {DROP!r}", key=f"{key}.{setting}", hint="remove it"
            )
    if route.rate_burst is not None and route.rate_limit_per_s is None:
        raise InputError(
            "requires a rate limit", key=f"{key}.rate_burst", hint="set rate_limit_per_s, or remove it"
        )
    if route.overflow == "drop-oldest" and route.spool_max_observations is None:
        raise InputError(
            "is required when overflow is drop-oldest",
            key=f"{key}.spool_max_observations",
            hint="for example 1000; above this limit, acknowledged observations are dropped",
        )


def live_sources(own: Sequence[Source], routings: Collection[Routing]) -> tuple[Source, ...]:
    """Return the user's sources, then the built-in ones.

    A built-in source is left out if it would receive the messages that a gateway publishes.
    """
    sources = list(own)
    for source in READY_MADE:
        receives_own_messages = any(routing.publishes_to(source.filter) for routing in routings)
        if not receives_own_messages:
            sources.append(source)
    return tuple(sources)
