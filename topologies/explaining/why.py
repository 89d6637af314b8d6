"""The answer of `birdhouse why`, as data and as text."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import zip_longest

import msgspec

from topologies.deadlines import Deadlines
from topologies.explaining.replay_commands import of_reason, replay_command, truth_command
from topologies.formats import percent, run_span, run_time
from topologies.metrics.failures.bad_sensors import WrongReadings
from topologies.metrics.impact.fault_costs import FaultCost, bypass_clause, forwarding
from topologies.metrics.ledger.totals import FATE_WORDS, FATES, LIMIT_RATIO, Fates, Limit, Reason
from topologies.notebook_view import Displayed, View
from underlay.diagnostics import Diagnostic, visible
from underlay.wording import abridged_list, counted

REASONS_SHOWN = 6
IDLE_RATIO = 0.5
"""A resource with a lower utilisation is not printed, unless it was saturated in a peak."""


class Repeat(msgspec.Struct, frozen=True):
    """The run again, in the simulation and without some faults."""

    without: str
    on_time: int
    not_stored: int
    """Observations that arrived, and were stored late or not at all."""
    storage_unavailable_s: float
    answered: int | None = None
    """The answered client calls, if there are any."""


class Why(Displayed, msgspec.Struct, frozen=True, kw_only=True):
    """What became of a run's observations, of a device's, or of one. `str` gives the text."""

    run: str
    subject: str = ""
    answer: str
    """The main reason, in one sentence."""
    window_s: tuple[float, float]
    """The measurement window."""
    deadline_s: float
    kind_deadlines_s: dict[str, float] = {}
    """The deadlines that differ from `deadline_s`, by kind."""
    fates: Fates
    by_kind: dict[str, Fates] = {}
    reasons: tuple[Reason, ...] = ()
    storage_reasons: tuple[Reason, ...] = ()
    limits: tuple[Limit, ...] = ()
    events: tuple[str, ...] = ()
    """The history of one observation, or the stalls of storage."""
    replays: tuple[str, ...] = ()
    """For each of the first `events`, the command that shows it, or an empty string."""
    replay_executes: str = ""
    """The user's code that a replay executes with `--trust`, in words. Empty if it needs none."""
    trusted: bool = False
    """Whether the caller gave `trust`. Only then do the commands have `--trust`."""
    notes: tuple[str, ...] = ()
    repeats: tuple[Repeat, ...] = ()
    """With `test`: first the run as it was, then without each suspected fault."""
    diagnostics: tuple[Diagnostic, ...] = ()
    """What limits this explanation. `notes` has their texts."""
    bad_sensors: tuple[WrongReadings, ...] = ()
    """The readings with a wrong value, by sensor and mode."""
    fault_costs: tuple[FaultCost, ...] = ()
    """For a whole run: what each fault table of the spec is blamed for, or why for nothing."""

    @property
    def bypass(self) -> list[str]:
        """The sentence about sensors that began to forward around a fault, if any did."""
        who_forwarded = forwarding(self.fault_costs)
        if not who_forwarded:
            return []
        clause = bypass_clause(who_forwarded)
        return [f"{clause[0].upper()}{clause[1:]}."]

    def __str__(self) -> str:
        return "\n".join(self.lines())

    def lines(self, most: int = REASONS_SHOWN) -> Iterator[str]:
        """The text, with at most `most` reasons of each sort."""
        yield from self._opening()
        for heading, lines in self._sections(most).items():
            yield f"\n{heading}:"
            yield from (f"  {line}" for line in lines)
        yield from (f"\n{line}" for line in self._trust_advice())

    def _view(self) -> View:
        rows = [(heading, "\n".join(lines)) for heading, lines in self._sections(REASONS_SHOWN).items()]
        title = " · ".join(filter(None, (self.run, self.subject)))
        return View(title, self._opening(), rows=rows, notes=list(self._trust_advice()))

    def _opening(self) -> list[str]:
        return [self.answer, *(diagnostic.labelled() for diagnostic in visible(self.diagnostics))]

    def _sections(self, most: int) -> dict[str, list[str]]:
        """The lines under each heading that has any."""
        deliveries_heading = (
            f"Deliveries (deadline {Deadlines(self.deadline_s, self.kind_deadlines_s).text()})"
        )
        kinds = self.by_kind or {"all": self.fates}
        repeats = [
            f"without {repeat.without}: {_change(self.repeats[0], repeat)}" for repeat in self.repeats[1:]
        ]
        faults = [f"{cost.name}: {cost.outcome}" for cost in self.fault_costs]
        if sum(cost.missed for cost in self.fault_costs) > self.fates.scheduled - self.fates.on_time:
            faults.append("a miss with two causes counts for both")
        sections = {
            "Reasons": list(self._reason_lines(self.reasons, most)),
            "Reasons in storage": list(self._reason_lines(self.storage_reasons, most)),
            "Faults": faults,
            "Wrong values": list(self._bad_sensor_lines(most)),
            "What happened": list(self._event_lines()),
            deliveries_heading: [
                f"{name}: {fates_text(fates)}"
                for name, fates in kinds.items()
                if fates.on_time < fates.scheduled
            ],
            "Busiest resources": [limit_line(limit) for limit in self.limits if not _is_idle(limit)],
            "Simulated again, with all other faults unchanged": repeats,
        }
        return {heading: lines for heading, lines in sections.items() if lines}

    def _reason_lines(self, reasons: tuple[Reason, ...], most: int) -> Iterator[str]:
        flags = ("--trust",) if self.replay_executes and self.trusted else ()
        for reason in reasons[:most]:
            yield reason_line(reason)
            yield from (f"  {line}" for line in reason_details(reason))
            yield f"  watch: {replay_command(self.run, *of_reason(reason), *flags)}"
        rest = reasons[most:]
        if rest:
            yield f"and {sum(reason.count for reason in rest):,} for {len(rest)} more reasons (--details)"

    def _bad_sensor_lines(self, most: int) -> Iterator[str]:
        for wrong in self.bad_sensors[:most]:
            yield f"{wrong.label}: {counted(wrong.count, 'reading')}"
        if len(self.bad_sensors) > most:
            yield f"and {len(self.bad_sensors) - most:,} more (--details)"
        if self.bad_sensors:
            yield f"effect: {truth_command(self.run, self.bad_sensors[0].kind)}"

    def _event_lines(self) -> Iterator[str]:
        for event, command in zip_longest(self.events, self.replays):
            yield event
            if command:
                yield f"   watch: {command}"

    def _trust_advice(self) -> Iterator[str]:
        has_commands = self.reasons or self.storage_reasons or self.replays
        if has_commands and self.replay_executes and not self.trusted:
            yield (
                f"To show messages, a replay repeats the run, which executes {self.replay_executes}. "
                "If you trust that code, add --trust to a watch command, or to this one."
            )


def fates_text(fates: Fates) -> str:
    """
    >>> fates_text(Fates(440, on_time=40, never_made=400))
    '440 scheduled = 40 on time + 400 not generated'
    """
    counts = {fate: getattr(fates, fate) for fate in FATES}
    parts = [f"{count:,} {FATE_WORDS[fate]}" for fate, count in counts.items() if count]
    return f"{fates.scheduled:,} scheduled = {' + '.join(parts) or '0'}"


def reason_line(reason: Reason) -> str:
    basis = "recorded" if reason.recorded else "inferred"
    return f"{reason.text} ({basis})"


def reason_details(reason: Reason) -> Iterator[str]:
    fates = ", ".join(f"{count:,} {FATE_WORDS[fate]}" for fate, count in reason.fates.items())
    if reason.end_s > reason.start_s:
        due = run_span(reason.start_s, reason.end_s, 1)
    else:
        due = run_time(reason.start_s, 1)
    yield f"{fates} ({_names(reason.kinds)}, scheduled at {due})"
    if reason.waiting_at:
        yield f"waiting at: {_names(reason.waiting_at)}"
    if reason.faults:
        more = f" and {reason.more_faults:,} more" if reason.more_faults else ""
        yield f"faults: {'; '.join(reason.faults)}{more}"
    if reason.after_repair:
        yield f"{reason.after_repair:,} of them after the fault ended, while the network was recovering"
    if reason.afterwards:
        yield f"after the deadline, {reason.afterwards}"
    if reason.cause == "behind-pictures":
        if "sensor.urgent" in reason.keys:
            yield "to let them overtake, set urgent = true in their [[sensor]]"
        if "tcp.window_segments" in reason.keys:
            yield "an urgent reading still waits in the link's queue; a small tcp.window_segments shortens it"


def limit_line(limit: Limit) -> str:
    text = f"{limit.text}: {percent(limit.utilisation)} busy"
    if limit.utilisation >= LIMIT_RATIO:
        return f"{text}, saturated"
    if limit.peak_utilisation >= LIMIT_RATIO:
        return f"{text}, but {percent(limit.peak_utilisation)} in a peak at {run_time(limit.peak_at_s)}"
    return text


def _is_idle(limit: Limit) -> bool:
    return limit.utilisation < IDLE_RATIO and limit.peak_utilisation < LIMIT_RATIO


def _names(counts: Mapping[str, int]) -> str:
    return abridged_list(list(counts), 3)


def _change(before: Repeat, after: Repeat) -> str:
    changes = []
    if after.on_time != before.on_time:
        changes.append(f"{after.on_time:,} on time instead of {before.on_time:,}")
    if after.on_time < before.on_time:
        changes[0] += " (possibly random: packet losses differ between runs)"
    if after.not_stored != before.not_stored:
        changes.append(f"{after.not_stored:,} lost or late in storage instead of {before.not_stored:,}")
    time_after = run_time(after.storage_unavailable_s, 1)
    time_before = run_time(before.storage_unavailable_s, 1)
    if time_after != time_before:
        changes.append(f"storage unavailable for {time_after} instead of {time_before}")
    if after.answered != before.answered:
        changes.append(f"{after.answered:,} calls answered instead of {before.answered:,}")
    return "; ".join(changes) or "no difference"
