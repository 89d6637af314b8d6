"""Holds back acknowledgements until the store has the observations.

A gateway's spool is one copy on one machine. If that machine may be destroyed, the sender must keep its copy
until a majority of replicas has the observation. That includes a retry of one that is only spooled.

A reply that cannot wait any longer says `busy`. Its observations stay in the spool, because their write may
already be under way. The store recognises the sender's retry by its key, whichever gateway it comes through.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import cache, partial
from typing import NamedTuple

from msgspec.structs import replace

from edge.observation import DEAD_LETTERS, Observation, ObservationId
from gateway.delivery.shared_runs import SharedRuns
from gateway.delivery.spool import RETRY_AFTER_S, Spool
from gateway.delivery.undated import SharedDates, needs_shared_date
from gateway.messages import Decision, Unidentified
from gateway.observations.returns import timed_readings
from gateway.observations.validation import KIND, NAME, UNNUMBERED
from underlay.node import Context, Timer

WAIT_S, WAIT_S_MAX = 10.0, 600.0
"""The shortest and longest time that a reply waits for the store, while the store has a majority."""
STORE_BYTES_PER_S_MIN = 100_000
"""The wait grows with the spool at this rate, so that a camera need not send its photograph again."""
CHECK_S = 0.25
CHECK: Timer = "confirmations"
SLOW = "the store has not confirmed the observation in time"


class Admission(NamedTuple):
    """A decision, and the fingerprint under which its observation or dead letter may be spooled."""

    decision: Decision
    fingerprint: bytes = b""


Ingest = Callable[[Context, Observation], Admission]
Respond = Callable[[Context, tuple[Decision, ...]], None]


@dataclass(eq=False)
class _Request:
    respond: Respond
    started_s: float
    unsettled: dict[int, ObservationId]
    """The observations that still wait. All three dicts are keyed by the position in the request."""
    decisions: dict[int, Decision] = field(default_factory=dict)
    fingerprints: dict[int, bytes] = field(default_factory=dict)
    wait_s: float = WAIT_S


class Confirmations:
    """The requests that wait until their observations have moved from `spool` to the store.

    Args:
        outage: returns why a device's observations cannot be stored now, or an empty string.
        peers: the devices of the other gateways.
    """

    def __init__(
        self,
        spool: Spool,
        dates: SharedDates,
        runs: SharedRuns,
        outage: Callable[[str], str],
        peers: Sequence[str],
    ) -> None:
        self._spool = spool
        self._dates = dates
        self._runs = runs
        self._outage = outage
        self._peers = peers
        self._requests: dict[_Request, None] = {}
        self._waiting: dict[bytes, dict[tuple[_Request, int], None]] = {}
        """Requests and positions, by fingerprint."""

    @property
    def shared_runs(self) -> SharedRuns | None:
        """None unless the gateway has peers."""
        return self._runs if self._peers else None

    def submit(
        self,
        ctx: Context,
        observations: Sequence[Observation],
        ingest: Ingest,
        respond: Respond,
        *,
        shares_runs: bool = False,
    ) -> None:
        """Pass the observations to `ingest`, and call `respond` once, when each is stored or refused.

        With `shares_runs`, they are one message, and the states that return in it are not dated yet.
        """
        if not observations:
            respond(ctx, ())
            return
        request = self._open(ctx, [observation.id for observation in observations], respond)
        devices = dict.fromkeys(observation.id.device for observation in observations)
        outages = {device: self._outage(device) for device in devices}
        shared = _valid_timed_readings(observations) if shares_runs else set()
        states: dict[str, list[int]] = {}
        for position, observation in enumerate(observations):
            problem = outages[observation.id.device]
            if problem:
                self._refuse(ctx, request, position, problem)
            elif position in shared:
                states.setdefault(observation.id.device, []).append(position)
            elif needs_shared_date(observation):
                self._dates.agree(ctx, observation, partial(self._on_dated, ingest, request, position))
            else:
                admission = ingest(ctx, self._distinct(ctx, observation))
                self._await(ctx, request, position, admission)
        for positions in states.values():
            readings = [observations[position] for position in positions]
            self._runs.date(ctx, readings, partial(self._on_ordered, ingest, request, positions))

    def submit_letter(self, ctx: Context, admit: Callable[[Context], Admission], respond: Respond) -> None:
        """Like `submit`, for the dead letter of input that could not be decoded."""
        request = self._open(ctx, [ObservationId(DEAD_LETTERS, 0)], respond)
        problem = self._outage(DEAD_LETTERS)
        if problem:
            self._refuse(ctx, request, position=0, problem=problem)
        else:
            self._await(ctx, request, position=0, admission=admit(ctx))

    def on_finished(self, ctx: Context, fingerprint: bytes, rejection: str = "") -> None:
        """Answer the requests that wait for an observation.

        The store has the observation, or it has left the spool unwritten for the reason `rejection`.
        """
        for request, position in list(self._waiting.get(fingerprint, ())):
            if rejection:
                self._refuse(ctx, request, position, rejection)
            else:
                self._settle(ctx, request, position)

    def check(self, ctx: Context) -> None:
        """Answer `busy` for observations that are overdue, or whose store group has lost its majority.

        Call when the timer `CHECK` fires.
        """
        outage = cache(self._outage)
        for request in list(self._requests):
            is_overdue = ctx.now >= request.started_s + request.wait_s
            for position, observation_id in list(request.unsettled.items()):
                problem = outage(observation_id.device)
                if problem:
                    self._refuse(ctx, request, position, problem)
                elif is_overdue:
                    self._refuse(ctx, request, position, SLOW)
        if self._requests:
            ctx.set_timer(CHECK, CHECK_S)

    def _distinct(self, ctx: Context, observation: Observation) -> Observation:
        """Give an `Unidentified` observation a sequence number that only this gateway uses.

        Otherwise equal values that reach two gateways in the same millisecond would be stored as one.
        """
        if not isinstance(observation, Unidentified):
            return observation
        # The gateway's position in the order of names is unique among the gateways.
        rank = sum(peer < ctx.device for peer in self._peers)
        return replace(observation, id=ObservationId(observation.id.device, UNNUMBERED - rank))

    def _open(self, ctx: Context, ids: Sequence[ObservationId], respond: Respond) -> _Request:
        if not self._requests:
            ctx.set_timer(CHECK, CHECK_S)
        request = _Request(respond, started_s=ctx.now, unsettled=dict(enumerate(ids)))
        self._requests[request] = None
        return request

    def _on_ordered(
        self,
        ingest: Ingest,
        request: _Request,
        positions: list[int],
        ctx: Context,
        readings: list[Observation] | None,
    ) -> None:
        for number, position in enumerate(positions):
            self._on_dated(ingest, request, position, ctx, readings[number] if readings else None)

    def _on_dated(
        self, ingest: Ingest, request: _Request, position: int, ctx: Context, observation: Observation | None
    ) -> None:
        if position not in request.unsettled:
            return
        if observation is None:
            self._refuse(ctx, request, position, SLOW)
        else:
            self._await(ctx, request, position, ingest(ctx, observation))

    def _await(self, ctx: Context, request: _Request, position: int, admission: Admission) -> None:
        request.decisions[position] = admission.decision
        # Only an observation that is in the spool has a write to wait for.
        if not self._spool.holds(admission.fingerprint):
            self._settle(ctx, request, position)
            return
        request.fingerprints[position] = admission.fingerprint
        request.wait_s = min(WAIT_S_MAX, WAIT_S + self._spool.size_bytes / STORE_BYTES_PER_S_MIN)
        waiters = self._waiting.setdefault(admission.fingerprint, {})
        waiters[request, position] = None

    def _refuse(self, ctx: Context, request: _Request, position: int, problem: str) -> None:
        observation_id = str(request.unsettled[position])
        request.decisions[position] = Decision(observation_id, "busy", problem, RETRY_AFTER_S)
        self._settle(ctx, request, position)

    def _settle(self, ctx: Context, request: _Request, position: int) -> None:
        del request.unsettled[position]
        fingerprint = request.fingerprints.pop(position, None)
        if fingerprint:
            del self._waiting[fingerprint][request, position]
            if not self._waiting[fingerprint]:
                del self._waiting[fingerprint]
        if not request.unsettled:
            del self._requests[request]
            decisions_in_order = tuple(request.decisions[n] for n in range(len(request.decisions)))
            request.respond(ctx, decisions_in_order)


def _valid_timed_readings(message: Sequence[Observation]) -> set[int]:
    """The positions of the timed readings, except those whose names make them dead letters."""
    return {
        position
        for (device, kind), positions in timed_readings(message).items()
        if NAME.match(device) and KIND.match(kind)
        for position in positions
    }
