"""Validates, deduplicates, routes and spools one observation. `replies` decides when to reply.

A *spool* is the durable queue of one destination. A *dead letter* is input that is rejected permanently, and
recorded with the reason (`dead_letters`).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

import msgspec

from edge.observation import Observation
from gateway.delivery.condition_changes import ConditionChanges
from gateway.delivery.confirmation import Admission
from gateway.delivery.dead_letters import DeadLetterRouter, as_problem
from gateway.delivery.destinations.upstream import HOPS_MAX
from gateway.delivery.destinations.webhook_messages import is_notice, unjudged_text
from gateway.delivery.device_queue import Entry
from gateway.delivery.routing.names import DROP, STORE
from gateway.delivery.routing.routes import Counts, Route, Table
from gateway.delivery.routing.verdicts import ReadingJudge
from gateway.delivery.spool import Refusal
from gateway.delivery.writer import Writer
from gateway.devices.registry import Registry
from gateway.devices.values import has_value
from gateway.events import (
    DroppedOldest,
    LimitedRouteMatched,
    RoutedElsewhere,
    Spooled,
)
from gateway.messages import (
    DeadLetter,
    Decision,
    Undated,
)
from gateway.observations.duplicates import Duplicates
from gateway.observations.times import gateway_time, on_gateway_clock
from gateway.observations.validation import KIND, Limits, validation_error
from underlay.node import Context

_REUSED = "this sequence number was used before: the device restarted, or two devices share its name"


class Admitter:
    """Decides on each incoming observation. Its methods write to the node's store in the calling handler.

    Args:
        on_abandoned: takes the destination, an entry that `drop-oldest` has removed, and the reason.
        audited: trace what enters the store's spool, and what a rate limit applies to.
    """

    def __init__(
        self,
        limits: Limits,
        table: Table,
        writers: Mapping[str, Writer],
        counters: Mapping[str, Counts],
        registry: Registry,
        dead: DeadLetterRouter,
        changes: ConditionChanges,
        on_abandoned: Callable[[Context, str, Entry, str], None],
        *,
        acknowledge_stored: bool,
        audited: bool,
    ) -> None:
        self._limits = limits
        self._table = table
        self._writers = writers
        self._counters = counters
        self._registry = registry
        self._dead = dead
        self._changes = changes
        self._on_abandoned = on_abandoned
        self._acknowledge_stored = acknowledge_stored
        self._audited = audited
        self._duplicates = Duplicates()

    def admit(
        self,
        ctx: Context,
        endpoint: str,
        observation: Observation,
        hops: int = 0,
        *,
        may_drop_surplus: bool = False,
    ) -> Admission:
        """Decide on one observation, and spool it or record a dead letter.

        Args:
            hops: the number of gateways it has passed.
            may_drop_surplus: a refusal would block other devices, so a flood's surplus is dead-lettered.
        """
        observation_id = str(observation.id)
        device = observation.id.device
        data = observation.encode()
        now = ctx.now
        made_s = on_gateway_clock(observation.t_gen, now, ctx.unix_now)
        problem = self._validate(observation, len(data), made_s, now, hops)
        if problem:
            return self._reject(ctx, endpoint, observation, problem)

        fingerprint = observation.exact_fingerprint()
        undated = isinstance(observation, Undated)
        is_spooled = any(writer.spool.holds(fingerprint) for writer in self._writers.values())
        is_retry = is_spooled or self._duplicates.has(observation, fingerprint, undated=undated)
        routes = self._table.match(observation, len(data), now - made_s)
        if is_retry:
            routes = self._routes_of_retry(routes, fingerprint)
        if self._audited:
            self._trace_rate_limits(ctx, observation_id, routes)

        # Check all routes first, so that a refused observation is in none of their spools.
        refused = self._refusal(ctx, routes, device, len(data), now)
        if refused:
            route_name, refusal = refused
            if may_drop_surplus and refusal.others_fit:
                return self._reject(ctx, endpoint, observation, refusal.reason)
            self._counters[route_name].refused += 1
            return Admission(Decision(observation_id, "busy", refusal.reason, refusal.retry_after_s))
        for route in routes:
            self._counters[route.name].matched += 1
            if route.to != DROP:
                self._spool(ctx, route, observation, data, fingerprint, now, hops)
        if is_retry:
            self._registry.repeated(observation, now)
            return Admission(Decision(observation_id, "duplicate"), fingerprint)

        doubt = (
            self._alert(ctx, observation, fingerprint, len(data), now - made_s) if self._table.alerts else ""
        )
        for_tier = STORE in [route.to for route in routes]
        if not hops and not for_tier:
            ctx.emit(RoutedElsewhere(observation_id, tuple(route.to for route in routes)))
        self._duplicates.add(observation, fingerprint, undated=undated)
        reused = self._registry.kept(observation, len(data), now, made_s, for_tier=for_tier)
        if doubt:
            self._registry.unjudged(observation, now, doubt)
        reason = _REUSED if reused else ""
        return Admission(Decision(observation_id, "kept", reason), fingerprint)

    def note_null(self, ctx: Context, null: Observation) -> bool:
        """Count a skipped null as a failed reading, if its series has numbers. True if it counts."""
        if not self._registry.skipped_null(null, ctx.now):
            return False
        age_s = ctx.now - on_gateway_clock(null.t_gen, ctx.now, ctx.unix_now)
        doubt = self._alert(ctx, null, null.exact_fingerprint(), len(null.encode()), age_s)
        if doubt:
            self._registry.unjudged(null, ctx.now, doubt)
        return True

    def routes(self, ctx: Context, blank: Observation, payload_bytes: int) -> tuple[Route, ...]:
        """The routes of an observation whose payload has not arrived yet."""
        age_s = ctx.now - on_gateway_clock(blank.t_gen, ctx.now, ctx.unix_now)
        return self._table.match(blank, len(blank.encode()) + payload_bytes, age_s)

    def may_divert(self, device: str) -> bool:
        """Whether a route may keep some of a device's observations from the store."""
        return self._table.may_divert(device)

    def delay(self, ctx: Context, blank: Observation, payload_bytes: int) -> str:
        """Why such an observation would have to wait now, or an empty string."""
        routes = self.routes(ctx, blank, payload_bytes)
        refused = self._refusal(ctx, routes, blank.id.device, payload_bytes, ctx.now)
        return refused[1].reason if refused else ""

    def spool_alert(self, ctx: Context, route: Route, alert: Observation) -> None:
        """Spool an alert, or drop it if there is no room: a dead webhook must not stall ingest."""
        if is_notice(alert):  # It must not use up the rate or the share that the route has for real alerts.
            route = next(notices for notices in self._table.notices if notices.to == route.to)
        data = alert.encode()
        self._counters[route.name].matched += 1
        if self._refusal(ctx, (route,), alert.id.device, len(data), ctx.now):
            self._counters[route.name].dropped += 1
        else:
            self._spool(ctx, route, alert, data, alert.exact_fingerprint(), ctx.now)

    def _alert(
        self, ctx: Context, observation: Observation, fingerprint: bytes, size_bytes: int, age_s: float
    ) -> str:
        """Give a new reading to the alerts, before the registry has it. Return why one cannot judge it."""
        for route in self._table.match_alerts(observation, size_bytes, age_s):
            self.spool_alert(ctx, route, observation)
        routes = self._table.conditional_alerts(observation, size_bytes, age_s)
        if not routes:
            return ""
        device, kind = observation.id.device, observation.kind
        previous = self._registry.entry(device, kind)
        judge = ReadingJudge(
            observation,
            previous.latest.payload if previous else b"",
            has_failed=not has_value(observation),
            was_unjudged=self._registry.problems.is_unjudged(device, kind),
        )
        doubt = ""
        for route in routes:
            verdict = judge.verdict(route)
            if verdict is None:
                continue
            is_queued = self._changes.add(ctx, route, observation, fingerprint, verdict)
            if route.on_change and not is_queued:
                self._counters[route.name].dropped += 1
            if verdict.doubt and not doubt:
                doubt = f"an alert {unjudged_text(route.condition_text, verdict.doubt)}"
        return doubt

    def _validate(
        self, observation: Observation, size: int, made_s: float, now: float, hops: int
    ) -> str | None:
        """Say why an observation is invalid, if it is. `made_s` is its `t_gen` on the gateway's clock."""
        dated = msgspec.structs.replace(observation, t_gen=made_s)
        problem = validation_error(dated, size, now, self._limits)
        if not problem and hops > HOPS_MAX:
            return f"forwarded through {hops} gateways: their routes form a loop"
        return problem

    def _routes_of_retry(self, routes: tuple[Route, ...], fingerprint: bytes) -> tuple[Route, ...]:
        """Return the routes that a retry takes again: at most the route to the store.

        If acknowledgements wait for the store, a retry must reach it, since the first copy may have been
        deleted.
        """
        if not self._acknowledge_stored or self._writers[STORE].spool.holds(fingerprint):
            return ()
        return tuple(route for route in routes if route.to == STORE)

    def _trace_rate_limits(self, ctx: Context, observation_id: str, routes: tuple[Route, ...]) -> None:
        for route in routes:
            if route.rate_limit_per_s is not None:
                ctx.emit(LimitedRouteMatched(observation_id, self._table.routes.index(route)))

    def _reject(self, ctx: Context, endpoint: str, observation: Observation, reason: str) -> Admission:
        at = gateway_time(ctx.now, ctx.unix_now)
        device = observation.id.device
        letter = DeadLetter(at, endpoint, str(observation.id), reason, observation.encode(), device=device)
        admission = self._dead.admit(ctx, letter)
        if admission.decision.outcome == "dead-letter":
            kind = observation.kind if KIND.match(observation.kind) else ""
            self._registry.refused(device, ctx.now)
            self._registry.add_problem(device, as_problem(letter, kind, "refused"))
        return admission

    def _refusal(
        self, ctx: Context, routes: tuple[Route, ...], device: str, size_bytes: int, now: float
    ) -> tuple[str, Refusal] | None:
        """Return the first route that refuses, and why. An observation must fit on all of its routes."""
        for route in routes:
            if route.to != DROP:
                spool = self._writers[route.to].spool
                refusal = spool.refusal(
                    device, size_bytes, now, route.name, len(self._registry), ctx.room_bytes
                )
                if refusal:
                    return route.name, refusal
        return None

    def _spool(
        self,
        ctx: Context,
        route: Route,
        observation: Observation,
        data: bytes,
        fingerprint: bytes,
        now: float,
        hops: int = 0,
    ) -> None:
        spool = self._writers[route.to].spool
        if route.to == STORE and self._audited:
            ctx.emit(Spooled(str(observation.id)))
        dropped = spool.add(ctx.store, observation, data, now, route.name, hops, fingerprint)
        for entry in dropped:
            self._counters[entry.route].dropped += 1
            ctx.emit(DroppedOldest(entry.id, entry.route, route.to))
            self._on_abandoned(ctx, route.to, entry, "dropped from a full spool by drop-oldest")
