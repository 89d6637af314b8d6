"""Replies to the senders of observations: endpoints, disseminations and other gateways.

`admission` decides whether an observation is accepted. This module decides when the sender learns that. An
acknowledgement waits until the gateway's writes are durable. With `acknowledge_stored`, it also waits for the
store; see `gateway.delivery.confirmation`.

Each handler of observations gives `_decide` two functions: `ingest` admits one observation, and `respond`
sends the decisions in the form that the sender understands.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

import msgspec

from edge.observation import Arrived, Observation, Observed
from edge.sink import Busy, Kept, Unreadable
from gateway.delivery.confirmation import Admission, Confirmations, Ingest, Respond
from gateway.delivery.dead_letter_table import sample_text
from gateway.delivery.dead_letters import DeadLetterRouter, as_problem
from gateway.delivery.destinations.parts import Part, PartAssembler
from gateway.delivery.writer import Writer
from gateway.devices.registry import Registry
from gateway.devices.silence import SilenceWatch
from gateway.devices.values import has_value
from gateway.events import SpoolFull
from gateway.ingest.intake.admission import Admitter
from gateway.ingest.intake.backoff import Backoff
from gateway.ingest.intake.request_runs import RequestRuns
from gateway.ingest_log import IngestLog
from gateway.messages import NODE, DeadLetter, Decision, HandedOn, HandOn, Judged, Offered, OfferedLetter
from gateway.observations.returns import timed_readings
from gateway.observations.times import gateway_time
from underlay.messages import Message
from underlay.node import Address, Context


class DurableReply(Message, frozen=True, array_like=True, tag=900):
    """Sent to the node itself once its writes are durable, to release `reply`."""

    transport = "local"
    to: Address
    reply: Kept | Judged | HandedOn


class Replier:
    """Admits what senders bring, and replies to them. `pump` makes the writers deliver their spools."""

    def __init__(
        self,
        *,
        admitter: Admitter,
        registry: Registry,
        confirmations: Confirmations,
        dead_letters: DeadLetterRouter,
        writers: Mapping[str, Writer],
        pump: Callable[[Context], None],
        silence: SilenceWatch | None,
        log: IngestLog,
        acknowledge_stored: bool,
        keep_dead_letters: bool,
    ) -> None:
        self._admitter = admitter
        self._registry = registry
        self._confirmations = confirmations
        self._dead_letters = dead_letters
        self._writers = writers
        self._pump = pump
        self._silence = silence
        self._log = log
        self._acknowledge_stored = acknowledge_stored
        self._keep_dead_letters = keep_dead_letters
        self._parts = PartAssembler()
        self._backoff = Backoff()
        self.runs = RequestRuns(confirmations.shared_runs if acknowledge_stored else None)

    def on_offered(self, ctx: Context, sender: Address, message: Offered) -> None:
        """Reply to an endpoint with a decision for each observation, once the accepted ones are durable."""

        admitted: list[Observation] = []

        def describe(failed: Observation) -> None:
            topic = message.subject.topic
            text = sample_text(topic, message.sample)
            self._registry.problems.describe(failed.id.device, failed.kind, topic, text)

        def ingest(ctx: Context, observation: Observation) -> Admission:
            admitted.append(observation)
            admission = self._admitter.admit(ctx, message.door, observation)
            if message.sample and admission.decision.outcome == "kept" and not has_value(observation):
                describe(observation)
            return admission

        def respond(ctx: Context, decisions: tuple[Decision, ...]) -> None:
            for null in message.nulls:
                # The endpoint has checked only that the sender may write to the devices of its readings.
                is_own = any(each.id.device == null.id.device for each in message.observations)
                if is_own and self._admitter.note_null(ctx, null):
                    describe(null)
            ctx.when_durable(DurableReply(sender, Judged(message.token, decisions)))

        # A topic may name another series than its readings have, as with SenML. Its messages are readable
        # again, but no reading would end its problem.
        named = message.subject.device, message.subject.kind
        if all((observation.id.device, observation.kind) != named for observation in message.observations):
            self._registry.problems.end(*named)
        if message.is_ordered or not timed_readings(message.observations):
            self._decide(ctx, message.door, message.observations, ingest, respond)
        else:
            request = sender, message.token

            def finish(ctx: Context, decisions: tuple[Decision, ...]) -> None:
                self.runs.finish(ctx, request, admitted, decisions, respond)

            observations = self.runs.begin(request, message.observations, ctx.now)
            self._decide(ctx, message.door, observations, ingest, finish, shares_runs=bool(self.runs.shared))
        self._pump(ctx)

    def on_observed(self, ctx: Context, sender: Address, message: Observed) -> None:
        """Reply to a dissemination with `Kept` once the observation is durable, or with `Busy`."""
        device = message.observation.id.device
        _, _, endpoint = sender.rpartition("/")
        wait_s = self._backoff.wait_s(device, ctx.now)
        if wait_s:
            ctx.send(sender, Busy(message.receipt, wait_s))
            return
        refused = False

        def ingest(ctx: Context, observation: Observation) -> Admission:
            must_keep = self._acknowledge_stored or self._keep_dead_letters
            may_drop = Arrived.of(message).may_drop_surplus and not must_keep
            return self._admitter.admit(ctx, endpoint, observation, may_drop_surplus=may_drop)

        def respond(ctx: Context, decisions: tuple[Decision, ...]) -> None:
            nonlocal refused
            (decision,) = decisions
            refused = decision.outcome == "busy"
            if not refused:
                self._backoff.unblock(device)
                ctx.when_durable(DurableReply(sender, Kept(message.receipt)))
                return
            if self._backoff.block(device, decision.id, ctx.now + decision.retry_after_s):
                spooled_bytes = sum(writer.spool.size_bytes for writer in self._writers.values())
                ctx.emit(SpoolFull(decision.id, spooled_bytes))
            ctx.send(sender, Busy(message.receipt, decision.retry_after_s))

        self._decide(ctx, endpoint, (message.observation,), ingest, respond)
        if not refused:
            self._pump(ctx)

    def on_handed_on(self, ctx: Context, sender: Address, received: HandOn | Part) -> None:
        """Accept a forwarded batch up to the first refusal, which preserves its order."""
        if isinstance(received, Part):
            message = self._parts.on_part(ctx, sender, received)
        else:
            message = received
        if message is None:
            return
        last_decision: Decision | None = None

        def ingest(ctx: Context, observation: Observation) -> Admission:
            nonlocal last_decision
            if last_decision and last_decision.outcome == "busy":
                return Admission(msgspec.structs.replace(last_decision, id=str(observation.id)))
            admission = self._admitter.admit(ctx, NODE, observation, message.hops)
            last_decision = admission.decision
            return admission

        def respond(ctx: Context, decisions: tuple[Decision, ...]) -> None:
            ctx.when_durable(DurableReply(sender, HandedOn(message.token, decisions)))

        self._decide(ctx, NODE, message.observations, ingest, respond)
        self._pump(ctx)

    def on_unreadable(self, ctx: Context, sender: Address, message: Unreadable) -> None:
        """Record input that could not be decoded as a dead letter. Only input with an id gets a reply."""

        def respond(ctx: Context, decisions: tuple[Decision, ...]) -> None:
            (decision,) = decisions
            if decision.outcome == "busy":
                self._log.refused(ctx, message.door, message.sender, decision.reason)
                ctx.send(sender, Busy(message.id, decision.retry_after_s))
            else:
                ctx.when_durable(DurableReply(sender, Kept(message.id)))

        if message.id:
            self._admit_letter(ctx, message, respond)
        else:
            letter = _letter(ctx, message)
            self._dead_letters.note(ctx, letter)
            self._count_against_device(ctx, message, letter)

    def on_offered_letter(self, ctx: Context, sender: Address, message: OfferedLetter) -> None:
        """Reply to an endpoint with one decision, once the letter is durable."""

        def respond(ctx: Context, decisions: tuple[Decision, ...]) -> None:
            ctx.when_durable(DurableReply(sender, Judged(message.token, decisions)))

        self._admit_letter(ctx, message.report, respond)

    def _admit_letter(self, ctx: Context, report: Unreadable, respond: Respond) -> None:
        letter = _letter(ctx, report)

        def admit(ctx: Context) -> Admission:
            admission = self._dead_letters.admit(ctx, letter)
            if admission.decision.outcome == "dead-letter":
                self._count_against_device(ctx, report, letter)
            return admission

        if self._acknowledge_stored:
            self._confirmations.submit_letter(ctx, admit, respond)
        else:
            respond(ctx, (admit(ctx).decision,))

    def _count_against_device(self, ctx: Context, report: Unreadable, letter: DeadLetter) -> None:
        if not report.state:
            return
        problem = as_problem(letter, report.kind, report.state)
        self._registry.add_problem(
            report.device, msgspec.structs.replace(problem, is_routine=report.is_routine)
        )
        if report.device in self._registry:
            self._registry.refused(report.device, ctx.now)

    def _decide(
        self,
        ctx: Context,
        endpoint: str,
        observations: Sequence[Observation],
        ingest: Ingest,
        respond: Respond,
        *,
        shares_runs: bool = False,
    ) -> None:
        """Ingest observations and respond: at once, or with `acknowledge_stored` when the store has them."""

        def log_and_respond(ctx: Context, decisions: tuple[Decision, ...]) -> None:
            for decision in decisions:
                if decision.outcome == "busy":
                    device, _, _ = decision.id.rpartition(":")
                    self._log.refused(ctx, endpoint, device, decision.reason)
                    break  # only the first refusal is logged
            if self._silence:
                self._silence.on_decisions(ctx, observations, decisions)
            respond(ctx, decisions)

        if self._acknowledge_stored:
            self._confirmations.submit(ctx, observations, ingest, log_and_respond, shares_runs=shares_runs)
        else:
            log_and_respond(ctx, tuple(ingest(ctx, observation).decision for observation in observations))


def _letter(ctx: Context, report: Unreadable) -> DeadLetter:
    return DeadLetter(
        at=gateway_time(ctx.now, ctx.unix_now),
        door=report.door,
        id="",
        reason=report.reason,
        sample=report.sample,
        sender=report.sender,
        device=report.device,
        topic=report.topic,
    )
