"""Answers `why` for a run, a device or an observation, from the run's ledger.

The ledger (`topologies.metrics.ledger`) gives each *pair* of an observation and a subscriber a *fate*, such
as on time, late or lost. A pair that is not on time is a *miss*, and its *finding* says why.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from math import inf
from pathlib import Path

from msgspec.structs import replace

from topologies.explaining.replay_commands import code_to_replay, during, replay_command
from topologies.explaining.why import Why
from topologies.formats import per_second, percent, run_time, seconds
from topologies.metrics.checks import coverage
from topologies.metrics.checks.airtime import over_budget
from topologies.metrics.checks.clients import stall_evidence
from topologies.metrics.checks.flows import blocked_flows, flow_loss
from topologies.metrics.checks.service import describe, ran_ahead
from topologies.metrics.checks.viewers import viewers_unanswered
from topologies.metrics.clients.totals import Clients, StoreUse
from topologies.metrics.failures.bad_sensors import bad_sensors
from topologies.metrics.failures.outages import Outage
from topologies.metrics.impact.fault_costs import fault_costs
from topologies.metrics.ledger.accounts import Miss
from topologies.metrics.ledger.analysis import DeliveryAnalysis
from topologies.metrics.ledger.causes import Finding
from topologies.metrics.ledger.profile_loss import assumed_loss
from topologies.metrics.ledger.reasons import clause, faults_of, ranked_faults, reasons
from topologies.metrics.ledger.totals import FATE_WORDS, Fates, Reason
from topologies.metrics.network.flows import flow_results
from topologies.metrics.records.trace_data import TraceData
from topologies.metrics.timeliness.viewers import viewing
from topologies.rules import runs as rules
from underlay.diagnostics import Diagnostic, visible
from underlay.errors import InputError
from underlay.support.garbage_collection import rare_collections
from underlay.support.intervals import length, within
from underlay.wording import with_article

EVENTS_MAX = 8


@rare_collections()
def why(folder: Path, subject: str | None = None, *, test: bool = False, trust: bool = False) -> Why:
    """Explain a run, or only `subject`: a device or an observation's id. Raises InputError."""
    analysis = DeliveryAnalysis(TraceData.of(folder))
    manifest = analysis.trace.manifest
    if manifest.is_plain:
        problem = "a plain network has no readings whose delivery could be explained"
        raise InputError(
            problem, file=folder, hint="`birdhouse report` shows what each fault did to the figures"
        )
    use = StoreUse(analysis)
    device, observation_id = _parse_subject(analysis, subject)
    is_source = device in analysis.trace.counted.sources
    misses, in_storage, by_kind = _selected(analysis, device, observation_id)
    code = code_to_replay(folder, manifest)
    flags = ("--trust",) if code and trust else ()
    events: list[str] = []
    replays: list[str] = []
    if observation_id:
        events = list(_story(analysis, observation_id, misses))
        # For a miss, the replay command is printed with its reason instead.
        if events and not misses and not in_storage:
            replays = [""] * len(events)
            replays[-1] = replay_command(str(folder), "--observation", observation_id, *flags)
    elif not is_source:
        stalls = dict([*_client_events(analysis, use), *_stalls(analysis)])
        events = list(stalls)
        replays = [
            replay_command(str(folder), *during(*period), *flags) for period in stalls.values() if period
        ]
    result = Why(
        run=str(folder),
        subject=observation_id or device,
        answer="",
        window_s=(manifest.warmup_s, manifest.stop_s),
        deadline_s=manifest.deadline_s,
        kind_deadlines_s=manifest.kind_deadlines_s,
        fates=Fates.sum(by_kind.values()),
        by_kind=by_kind,
        reasons=reasons(misses),
        storage_reasons=reasons(in_storage),
        limits=() if observation_id else analysis.accounts.resources.limits(device),
        events=tuple(events),
        replays=tuple(replays),
        replay_executes=code,
        trusted=trust,
        bad_sensors=bad_sensors(analysis.trace, observation_id or device),
        fault_costs=() if subject else fault_costs(analysis, use),
    )
    diagnostics = list(_diagnostics(analysis))
    if not subject:
        diagnostics += assumed_loss(manifest, analysis.ledger)
    if test:
        from topologies.explaining.repeats import repeats

        suspects = list(ranked_faults([*misses, *in_storage]))
        if not subject:
            suspects += (outage for blamed in analysis.blamed_misses for outage in blamed.candidates)
            suspects += _store_faults(analysis, use)
        counted_subject = result.subject if is_source else ""
        repeated, notes = repeats(
            folder, analysis, list(dict.fromkeys(suspects)), counted_subject, trust=trust
        )
        result = replace(result, repeats=repeated)
        diagnostics += notes
    answer = _answer(analysis, use.clients, result) + refutation(result)
    if not observation_id:
        answer = " ".join([answer, *result.bypass, *_blocked_flows(analysis, device)])
    shown = visible(diagnostics, manifest.ignore)
    return replace(result, answer=answer, diagnostics=shown, notes=tuple(map(str, shown)))


def _parse_subject(analysis: DeliveryAnalysis, subject: str | None) -> tuple[str, str]:
    """Return the device and the observation's id. Each is empty if the subject does not name one."""
    if not subject:
        return "", ""
    device = analysis.trace.manifest.device_named(subject.rsplit(":", 1)[0], "DEVICE")
    if ":" not in subject:
        return device, ""
    return device, f"{device}:{_number_of(analysis, device, subject)}"


def _selected(
    analysis: DeliveryAnalysis, device: str, observation_id: str
) -> tuple[list[Miss], list[Miss], dict[str, Fates]]:
    """The subject's misses in the network and in storage, and its fates by kind."""
    accounts = analysis.accounts
    if observation_id or device in analysis.trace.counted.sources:
        subject = observation_id or device
        misses = [miss for miss in accounts.misses if subject in (miss.id, miss.source)]
        in_storage = [miss for miss in analysis.storage_misses if subject in (miss.id, miss.source)]
        if observation_id:
            ids = [observation_id]
        else:
            ids = [candidate for candidate in accounts.ids if candidate.rpartition(":")[0] == device]
        return misses, in_storage, accounts.of(ids)
    misses = list(accounts.misses)
    in_storage = list(analysis.storage_misses)
    if device:
        misses = [miss for miss in misses if _involves(miss, device)]
        in_storage = [miss for miss in in_storage if _involves(miss, device)]
    return misses, in_storage, accounts.by("kind")


def _store_faults(analysis: DeliveryAnalysis, use: StoreUse) -> Iterator[Outage]:
    for period in analysis.stalls.periods:
        yield from faults_of(analysis.storage.of_stall(*period))
    if use.clients:
        yield from analysis.outages


def refutation(result: Why) -> str:
    """A sentence saying that `--test` contradicts the main reason, or an empty string.

    The test contradicts it if removing the blamed faults recovers less than half of the reason's misses.
    """
    if not result.reasons or len(result.repeats) < 2:
        return ""
    main = result.reasons[0]
    if not main.faults:
        return ""
    # Use the repetition without exactly the blamed fault, or else the last one, which has no faults.
    matching_repeats = [repeat for repeat in result.repeats if (repeat.without,) == main.faults]
    repeat = matching_repeats[0] if matching_repeats else result.repeats[-1]
    gain = repeat.on_time - result.repeats[0].on_time
    if 2 * gain >= main.count:
        return ""
    more = f"only {gain:,} more are" if gain > 0 else "no more are"
    return f" But the test shows that there is another cause too: without {repeat.without}, {more} on time."


def _answer(analysis: DeliveryAnalysis, clients: Clients | None, result: Why) -> str:
    if clients and not analysis.trace.manifest.has_sensors:
        return client_answer(clients)
    delivery = _delivery_answer(analysis, result)
    if not result.subject:
        delivery = " ".join([*_overloads(analysis), delivery])
        viewers = viewing(analysis.trace)
        if viewers and viewers.requests:
            delivery += f" {viewers_unanswered(viewers).sentence}"
        omitted = coverage.not_measured(analysis.trace.schedule, is_recovering=analysis.is_recovering)
        if omitted:
            delivery += f" Not measured: {omitted}."
    if clients and not result.subject:
        return f"{delivery} {client_answer(clients)}"
    return delivery


def _blocked_flows(analysis: DeliveryAnalysis, device: str) -> list[str]:
    """The sentences on the flows that a NAT blocked: all of them, or those that start or end at `device`."""
    flows = flow_results(analysis.trace)
    if flows is None:
        return []
    return blocked_flows(flow for flow in flows.each if not device or device in (flow.source, flow.target))


def _overloads(analysis: DeliveryAnalysis) -> Iterator[str]:
    """Why a longer run would deliver less."""
    overspending = analysis.accounts.resources.overspending()
    if overspending:
        yield over_budget(overspending, analysis.trace.manifest).sentence
    elif analysis.growing_backlog:
        yield coverage.overloaded(analysis.growing_backlog).sentence


def _delivery_answer(analysis: DeliveryAnalysis, result: Why) -> str:
    if ":" in result.subject:
        return _observation_answer(result)
    if result.subject and result.subject not in analysis.trace.counted.sources:
        return _forwarder_answer(result)
    if analysis.trace.manifest.has_sensors:
        return _sources_answer(analysis, result)
    flows = flow_results(analysis.trace)
    if flows:
        return flow_loss(flows).sentence
    return "The spec has no sensors, so there is no delivery to explain."


def _main_reason(result: Why) -> Reason | None:
    """The reason with the most misses, in the network or in storage."""
    candidates = (*result.reasons[:1], *result.storage_reasons[:1])
    return max(candidates, key=lambda reason: reason.count, default=None)


def _observation_answer(result: Why) -> str:
    subscribers = result.fates.scheduled
    if not subscribers:
        return f"{result.subject} was due outside the measurement window, so no figure includes it."
    main = _main_reason(result)
    if main is None:
        return f"{result.subject} was on time."
    text = " or ".join(FATE_WORDS[fate] for fate in main.fates)
    if subscribers > 1:
        text += f" for {main.count} of {subscribers} subscribers"
    text += f", because {main.text}"
    if main.afterwards:
        text += f"; after the deadline, {main.afterwards}"
    return f"{result.subject}: {text}."


def _forwarder_answer(result: Why) -> str:
    """The answer for a device without sensors, which can only hold up the observations of others."""
    device = with_article(result.subject)
    main = _main_reason(result)
    if main is None:
        return f"No delivery was late or missing because of {device}."
    held_up_count = sum(reason.count for reason in (*result.reasons, *result.storage_reasons))
    return f"{held_up_count:,} deliveries were held up at {device}. Main reason: {main.text}."


def _sources_answer(analysis: DeliveryAnalysis, result: Why) -> str:
    """The answer for the whole run, or for one device with sensors."""
    fates = result.fates
    subject = result.subject
    if not fates.scheduled:
        return "No observation was due in the measurement window."
    whose = f" from {subject}" if subject else ""
    share = percent(fates.ratio or 0.0)
    sentences = [f"{fates.on_time:,} of {fates.scheduled:,} deliveries{whose} were on time ({share})."]
    if result.reasons:
        missed = fates.scheduled - fates.on_time
        first = result.reasons[0]
        which = "Reason" if first.count == missed else f"Main reason ({first.count:,} of the misses)"
        sentences.append(f"{which}: {first.text}.")
    if result.storage_reasons:
        sentences.append(_storage_answer(result.storage_reasons))
    elif not subject:
        stalled_s = length(within(analysis.stalls.periods, *result.window_s))
        if stalled_s:
            because = f": {analysis.ledger.stall_reason}" if analysis.ledger.stall_reason else ""
            sentences.append(f"Storage was unavailable for {seconds(stalled_s)}{because}.")
    return " ".join(sentences)


def _storage_answer(storage_reasons: Sequence[Reason]) -> str:
    lost = sum(reason.fates.get("lost_in_storage", 0) for reason in storage_reasons)
    counts = {
        "lost in storage": lost,
        "not stored in time": sum(reason.count for reason in storage_reasons) - lost,
    }
    phrases: list[str] = []
    for fate, count in counts.items():
        if count:
            verb = "was" if count == 1 else "were"
            phrases.append(f"{count:,} {verb} {fate}")
    harm = " and ".join(phrases)
    because = "mostly because" if len(storage_reasons) > 1 else "because"
    return f"Of the observations, {harm}, {because} {storage_reasons[0].text}."


def client_answer(clients: Clients, *, said: str = "") -> str:
    """Summarise the clients' results. Facts that are already in `said`, the preceding text, are omitted."""
    if clients.availability is None:
        return "No client made a call in the measurement window."
    sentences = [
        f"{clients.answered:,} of {clients.calls:,} client calls were answered, "
        f"{per_second(clients.throughput_per_s or 0.0)}."
    ]
    if clients.reason not in said:
        sentences.append(f"Calls stalled because {clients.reason}.")
    if clients.shed:
        sentences.append(f"{clients.shed:,} were shed, because client.outstanding_max calls were in flight.")
    if clients.availability < 1 and "available to clients" not in said:
        sentences.append(f"The store was available to clients {percent(clients.availability)} of the time.")
    if clients.limit:
        sentences.append(f"Bottleneck: {clients.limit}.")
    if clients.stale_reads:
        sentences.append(f"{clients.stale_reads:,} of {clients.reads:,} reads were stale (client.read_from).")
    return " ".join(sentences)


def _client_events(analysis: DeliveryAnalysis, use: StoreUse) -> list[tuple[str, tuple[float, float]]]:
    """The changes and the clients' longest stalls, each with its period."""
    end_s = analysis.trace.manifest.duration_s
    changes = use.changes.each if use.changes else ()
    events = [(str(change), (change.at_s, min(change.end_s, end_s))) for change in changes]
    for stall in stall_evidence(use)[:EVENTS_MAX]:
        faults = f" ({'; '.join(stall.blame)})" if stall.blame else ""
        events.append((f"{run_time(stall.start_s, 2)}: {stall.detail}{faults}", (stall.start_s, stall.end_s)))
    return sorted(events, key=lambda event: event[1])


def _diagnostics(analysis: DeliveryAnalysis) -> Iterator[Diagnostic]:
    yield from analysis.trace.manifest.validity_diagnostics()
    yield from analysis.trace.programs.diagnostics()
    if not analysis.trace.complete:
        yield rules.TRUNCATED_TRACE("the trace ends before the run did")
    yield from (rules.UNCERTAIN_REASON(text) for text in _uncertainties(analysis))


def _uncertainties(analysis: DeliveryAnalysis) -> Iterator[str]:
    trace = analysis.trace
    if not trace.counted.schedule_known and trace.manifest.has_sensors:
        yield "the run's schedule is unknown, so only generated observations are counted"
    if trace.schedule.architecture == "protocol":
        all_recorded = all(reason.recorded for reason in analysis.ledger.reasons)
        if not all_recorded:
            yield "what your protocol did is inferred from its messages"
    early = ran_ahead(trace)
    if early:
        yield early


def _stalls(analysis: DeliveryAnalysis) -> Iterator[tuple[str, tuple[float, float] | None]]:
    """Describe the longest storage stalls, as (line of text, period)."""
    manifest = analysis.trace.manifest
    counted = [
        period for period in analysis.stalls.periods if within([period], manifest.warmup_s, manifest.stop_s)
    ]
    longest = sorted(counted, key=_duration_s, reverse=True)[:EVENTS_MAX]
    for start_s, end_s in sorted(longest):
        lasted = "until the end" if end_s >= manifest.duration_s else f"for {seconds(end_s - start_s)}"
        finding = analysis.storage.of_stall(start_s, end_s)
        text = f"{run_time(start_s, 2)}: storage stalled {lasted}"
        if finding.faults:
            labels = "; ".join(fault.label for fault in finding.faults[:3])
            text += f" ({labels})"
        yield f"{text}: {clause([finding])}", (start_s, end_s)
    if len(counted) > len(longest):
        yield f"and {len(counted) - len(longest)} shorter stalls", None


def _duration_s(period: tuple[float, float]) -> float:
    start_s, end_s = period
    return end_s - start_s


def _story(analysis: DeliveryAnalysis, observation_id: str, misses: Sequence[Miss]) -> Iterator[str]:
    """What happened to one observation, in order of time. The middle of a long history is omitted."""
    trace = analysis.trace
    steps = [
        *_generation(trace, observation_id),
        *_copies(trace, observation_id),
        *_hops(trace, observation_id),
        *_endings(trace, observation_id),
        *_connections(trace, observation_id),
    ]
    lines = [f"{run_time(t_s, 3)}: {what}" for t_s, what in sorted(steps, key=lambda step: step[0])]
    if len(lines) > 2 * EVENTS_MAX:
        lines = [*lines[:EVENTS_MAX], "...", *lines[-EVENTS_MAX:]]
    yield from lines
    yield from [describe(miss, trace) for miss in misses if miss.arrived_s == inf][:EVENTS_MAX]


def _generation(trace: TraceData, observation_id: str) -> Iterator[tuple[float, str]]:
    source, _, number = observation_id.rpartition(":")
    due_s = -inf
    if trace.counted.schedule_known:
        due_s, kind = trace.schedule.due[source][int(number)]
        yield due_s, f"{kind} due on {source}"
    observation = trace.made.get(observation_id)
    if observation:
        generated_s = observation.t_s
        if 0 < due_s - generated_s < 1e-3:  # rounding must not put it before it was due
            generated_s = due_s
        yield generated_s, f"generated, {observation.size_bytes:,} bytes"


def _copies(trace: TraceData, observation_id: str) -> Iterator[tuple[float, str]]:
    qos = trace.schedule.options.get("qos")
    if qos is None:
        copied = "copied to"
    elif qos == 0:
        copied = "sent to the broker on"
    else:
        copied = "acknowledged by the broker on"
    for t_s, device in trace.sightings.copies.get(observation_id, ()):
        yield t_s, f"{copied} {device}"


def _hops(trace: TraceData, observation_id: str) -> Iterator[tuple[float, str]]:
    """Arrivals on the route, and the first and last attempt on each hop that failed."""
    track = trace.sightings.tracks.get(observation_id)
    if not track:
        return
    for device, hop in track.came.items():
        if device not in trace.arrived.get(observation_id, {}):
            yield track.reached_s[device], f"arrived at {device} from {hop.sender}"
    for device, senders in track.unanswered.items():
        for sender, first_s, last_s in senders.values():
            yield first_s, f"{sender} sent it to {device} without success"
            if last_s > first_s:
                yield last_s, f"{sender} last sent it to {device} without success"


def _endings(trace: TraceData, observation_id: str) -> Iterator[tuple[float, str]]:
    """Where copies were dropped, delivered or stored."""
    for drop in trace.copies.drops.get(observation_id, ()):
        place = f"{drop.device} → {drop.peer}" if drop.peer else drop.device
        yield drop.t_s, f"a copy was dropped on {place} ({drop.detail or drop.reason})"
    arrivals_s = trace.arrived.get(observation_id, {})
    if observation_id in trace.worked_s:
        yield trace.worked_s[observation_id], "processed by its worker"
    if observation_id in trace.finished:
        place, finished_s = trace.finished[observation_id]
        yield finished_s, f"finished on {place}"
        arrivals_s = {device: t_s for device, t_s in arrivals_s.items() if t_s < finished_s}
        if sink_s := trace.reached_sink_s(observation_id):
            arrivals_s[trace.manifest.sink] = sink_s
    for device, t_s in arrivals_s.items():
        yield t_s, f"reached {device}"
    if observation_id in trace.stored:
        yield trace.stored[observation_id], "stored"


def _connections(trace: TraceData, observation_id: str) -> Iterator[tuple[float, str]]:
    """The attempts of a sleeping source to send an observation."""
    observation = trace.made.get(observation_id)
    if observation is None:
        return
    arrived_s = trace.arrived.get(observation_id, {}).get(trace.manifest.sink, inf)
    for connection in trace.sleep.connections.get(observation.source, ()):
        # This attempt and its back-off were over before the observation existed.
        if connection.slept_s + connection.backoff_s < observation.t_s:
            continue
        if observation.t_s <= connection.woke_s < arrived_s:
            yield connection.woke_s, f"{observation.source} woke ({connection.cause})"
        # Later attempts matter only if this one failed before the observation arrived.
        if not connection.backoff_s or connection.slept_s > arrived_s:
            return
        yield (
            connection.slept_s,
            f"{observation.source} gave up, and slept for {seconds(connection.backoff_s)}",
        )


def _number_of(analysis: DeliveryAnalysis, device: str, subject: str) -> int:
    trace = analysis.trace
    _, _, text = subject.rpartition(":")
    scheduled = len(trace.schedule.due.get(device, ())) if trace.counted.schedule_known else 0
    if text.isascii() and text.isdecimal() and len(text) < 20:
        number = int(text)
        if number < scheduled or f"{device}:{number}" in trace.made:
            return number
    hint = f"use {device}:0 to {device}:{scheduled - 1}" if scheduled else "name one that the trace has"
    raise InputError(f"there is no observation {subject!r}", key="OBSERVATION", hint=hint)


def _involves(miss: Miss, device: str) -> bool:
    def names(finding: Finding | None) -> bool:
        if finding is None:
            return False
        faulty = any(device in fault.devices for fault in finding.faults)
        return faulty or device in (finding.place, *finding.devices) or names(finding.behind)

    return miss.place == device or names(miss.finding)
