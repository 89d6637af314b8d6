"""Adds the requests of HTTP and CoAP to the runs (`gateway.observations.returns`) as they are acknowledged.

Requests have no order among each other, and a sender may have several in flight. So a request is dated on
arrival, but counts for later ones only once its sender can get the acknowledgement.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from edge.observation import Observation
from gateway.delivery.confirmation import SLOW, Respond
from gateway.delivery.shared_runs import SharedRuns
from gateway.delivery.spool import RETRY_AFTER_S
from gateway.messages import Decision
from gateway.observations.recent_runs import RecentRuns
from gateway.observations.returns import put_in_order, timed_readings
from underlay.node import Address, Context

Request = tuple[Address, int]
"""An endpoint and its token."""


class RequestRuns:
    """Uses `shared` in a cluster, where `Confirmations` dates the requests, and otherwise its own memory."""

    def __init__(self, shared: SharedRuns | None) -> None:
        self.shared = shared
        self._recent = RecentRuns()
        self._waiting: dict[Request, Sequence[Observation]] = {}

    def begin(self, request: Request, message: Sequence[Observation], now: float) -> Sequence[Observation]:
        """Return the observations to admit."""
        self._waiting[request] = message
        return message if self.shared else put_in_order(message, self._recent.of(message, now))

    def withdraw(self, request: Request) -> None:
        """The sender has left without an answer, and may retry."""
        self._waiting.pop(request, None)

    def finish(
        self,
        ctx: Context,
        request: Request,
        admitted: Sequence[Observation],
        decisions: tuple[Decision, ...],
        respond: Respond,
    ) -> None:
        """Add a request to the runs, unless it will be retried. Then respond."""
        message = self._waiting.pop(request, None)
        if message is None or any(decision.outcome == "busy" for decision in decisions):
            respond(ctx, decisions)
            return
        # What was not a return on arrival must not become one because another request has overtaken it.
        has_return = not {each.t_event for each in admitted} <= {each.t_event for each in message}
        valid = [each for each, made in zip(message, decisions, strict=True) if made.outcome != "dead-letter"]
        if not self.shared:
            self._recent.add(valid, ctx.now, may_return=has_return)
            respond(ctx, decisions)
            return
        by_device: dict[str, list[Observation]] = {}
        for (device, _), positions in timed_readings(valid).items():
            by_device.setdefault(device, []).extend(valid[position] for position in positions)
        results: list[bool] = []

        def on_added(ctx: Context, readings: list[Observation] | None) -> None:
            results.append(readings is not None)
            if len(results) == len(by_device):
                respond(ctx, decisions if all(results) else tuple(map(_as_busy, decisions)))

        for readings in by_device.values():
            self.shared.add(ctx, readings, on_added, may_return=has_return)
        if not by_device:
            respond(ctx, decisions)


def _as_busy(decision: Decision) -> Decision:
    return replace(decision, outcome="busy", reason=SLOW, retry_after_s=RETRY_AFTER_S)
