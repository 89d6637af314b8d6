"""Checks what the users of the network noticed. All but `stale` and `died` are views of the ledger.

The ledger (`topologies.metrics.ledger`) gives each *pair* of an observation and a subscriber a *fate*, such
as on time, late or lost. A pair that is not on time is a *miss*, and its *finding* says why.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Collection, Iterator, Sequence
from itertools import groupby
from math import ceil, inf
from typing import NamedTuple

from topologies.formats import run_time
from topologies.metrics.checks.blame import Blame, labels
from topologies.metrics.failures.outages import Outage
from topologies.metrics.impact.ongoing import ongoing
from topologies.metrics.ledger.accounts import Accounts, Miss
from topologies.metrics.ledger.analysis import DeliveryAnalysis
from topologies.metrics.ledger.outage_index import stops
from topologies.metrics.ledger.reasons import clause, faults_of, ranked_faults, reasons
from topologies.metrics.ledger.totals import FATE_WORDS, Fates
from topologies.metrics.records.trace_data import TraceData
from topologies.metrics.timeliness.delivery import Pairs
from topologies.metrics.verdict import EVIDENCE_MAX, PERMANENTLY_DOWN, Check, Evidence
from underlay.support.intervals import length, within
from underlay.tracing.trace import NODES, Record
from underlay.wording import abridged_list

ON_TIME_RATIO_MIN = 0.95
"""The minimum on-time rate, overall, for each kind of data, and since an ongoing fault began."""
AVAILABLE_RATIO_MIN = 0.5
STORAGE = "storage"

_NO_ARRIVAL = (inf, "")
"""A time and a source that sort after every real arrival."""


class Gap(NamedTuple):
    """A part of the measurement window in which a source or storage was unavailable."""

    subject: str
    start_s: float
    end_s: float
    too_long: bool
    blame: tuple[str, ...]


def stale(trace: TraceData, blame: Blame) -> Check:
    """Check that no cache serves beyond Max-Age, unless `stale_on_error` lets it and it declares so."""
    if not trace.answers:
        return Check("not applicable", "No cache answered a request.")
    # These answers were too old, but the cache did not declare them stale.
    undeclared = [record for record in trace.overdue if record["outcome"] != "stale"]
    examples = undeclared or trace.overdue
    evidence = tuple(_stale_evidence(record, blame) for record in examples[:EVIDENCE_MAX])
    count = len(trace.overdue)
    sentence = f"Caches served {count or 'none'} of {len(trace.answers)} answers beyond Max-Age"
    if undeclared:
        return Check("broken", f"{sentence}, {len(undeclared)} of them as fresh.", count, evidence)
    if count:
        return Check("degraded", f"{sentence}, as stale_on_error allows.", count, evidence)
    return Check("passed", f"{sentence}.", 0)


def gaps_of(analysis: DeliveryAnalysis, victims: Collection[str]) -> list[Gap]:
    """The periods in which a source or storage was unavailable, longest first.

    A source's gap is `too_long` if its last missed observation was due after the deadline of an earlier
    one. A stall of storage is judged by the shortest deadline.
    """
    gaps = [*_source_gaps(analysis, victims), *_storage_gaps(analysis)]
    return sorted(gaps, key=lambda gap: gap.end_s - gap.start_s, reverse=True)


def _source_gaps(analysis: DeliveryAnalysis, victims: Collection[str]) -> Iterator[Gap]:
    """The gaps of all sources except the victims of `--kill`."""
    accounts = analysis.accounts
    manifest = analysis.trace.manifest
    deadlines = manifest.deadlines
    misses: defaultdict[str, list[Miss]] = defaultdict(list)
    for miss in accounts.misses:
        if miss.receiver in ("", manifest.sink) and miss.id not in accounts.sleep.only_slept:
            misses[miss.source].append(miss)
    for source, periods in accounts.unavailable.items():
        if source in victims or not misses[source]:
            continue
        remaining = deque(misses[source])
        for start_s, end_s in periods:
            inside = []
            while remaining and remaining[0].due_s < end_s:
                inside.append(remaining.popleft())
            too_long = any(inside[-1].due_s - miss.due_s > deadlines.of(miss.kind) for miss in inside)
            yield Gap(source, start_s, end_s, too_long, labels(ranked_faults(inside)))


def _storage_gaps(analysis: DeliveryAnalysis) -> Iterator[Gap]:
    manifest = analysis.trace.manifest
    deadline_s = manifest.deadlines.shortest_s
    for stall_start_s, stall_end_s in analysis.stalls.periods:
        for start_s, end_s in within([(stall_start_s, stall_end_s)], manifest.warmup_s, manifest.stop_s):
            # Count a stall up to one deadline past the measurement window. Every run lasts that long,
            # whatever its cool-down.
            counted_end_s = min(stall_end_s, manifest.stop_s + deadline_s)
            too_long = counted_end_s - stall_start_s > deadline_s
            faults = faults_of(analysis.storage.of_stall(stall_start_s, stall_end_s))
            yield Gap(STORAGE, start_s, end_s, too_long, labels(faults))


def unavailable(gaps: Sequence[Gap], accounts: Accounts, victims: Collection[str]) -> Check:
    """Count the sources, and storage, that were down permanently, most of the time, or for over a deadline.

    The first evidence is about the subject that the sentence names first.
    """
    manifest = accounts.trace.manifest
    counted_s = manifest.stop_s - manifest.warmup_s
    totals_s = _total_lengths_s(gaps)
    dead = {source: outage for source, outage in _dead_for_good(accounts) if source not in victims}
    mostly_down = [
        subject for subject, total_s in totals_s.items() if total_s > (1 - AVAILABLE_RATIO_MIN) * counted_s
    ]
    too_long = list(dict.fromkeys(gap.subject for gap in gaps if gap.too_long))
    failing = dict.fromkeys((*dead, *mostly_down, *too_long))
    subjects = sorted(mostly_down or too_long or totals_s, key=lambda subject: -totals_s[subject])
    # The first subject's gaps come first, and then those of the other failing subjects.
    worst_first = sorted(gaps, key=lambda gap: (gap.subject != subjects[0], gap.subject not in failing))
    evidence = [_gap_evidence(gap) for gap in worst_first[:EVIDENCE_MAX]]
    if dead:
        are_stopped = all(outage.subject == source for source, outage in dead.items())
        sentence = f"{_subjects(list(dead))} permanently {'down' if are_stopped else 'unreachable'}."
        gone = [
            Evidence(source, outage.start_s, manifest.stop_s, PERMANENTLY_DOWN, (outage.label,))
            for source, outage in dead.items()
        ]
        evidence = [*gone, *evidence][:EVIDENCE_MAX]
    elif failing or gaps:
        up_to = "up to " if len(subjects) > 1 else ""
        sentence = (
            f"{_subjects(subjects)} unavailable for {up_to}{run_time(totals_s[subjects[0]], 1)} "
            f"of the measured {run_time(counted_s)}"
        )
        if too_long and not mostly_down:
            sentence += f", in periods over the deadline of {manifest.deadlines.shortest_s:g} s"
        sentence += "."
    else:
        sentence = "Nothing was unavailable."
    return Check("degraded" if failing else "passed", sentence, len(failing), tuple(evidence))


def missed_deadline(accounts: Accounts, outages: Sequence[Outage], victims: Collection[str]) -> Check:
    """Counts the scheduled pairs that are not on time. The evidence is spread evenly over them."""
    by_kind = accounts.by("kind", victims)
    scheduled = sum(fates.scheduled for fates in by_kind.values())
    on_time = sum(fates.on_time for fates in by_kind.values())
    if not scheduled and victims and accounts.ids:
        return Check("not applicable", "--kill left no source alive.")
    if not scheduled:
        return Check("unknown", "No observation was due in the measurement window.")
    if victims:
        among = " between surviving devices, counting those before the crash,"
    else:
        among = ""
    count = on_time
    of_all = f"of {scheduled} scheduled deliveries{among} were on time"
    misses = [miss for miss in accounts.misses if miss.source not in victims and miss.receiver not in victims]
    # Even if the overall rate is high enough, the worst kind of data or the ongoing rate can fail the check.
    if not _too_few(Fates(scheduled, on_time)):
        kind = min(by_kind, key=lambda name: by_kind[name].ratio or 0.0)
        worst = by_kind[kind]
        since_s, recent = ongoing(outages, accounts.trace.manifest.stop_s, accounts.between)
        has_dead = victims or any(_dead_for_good(accounts))  # `unavailable` reports those
        if _too_few(worst):
            count = worst.on_time
            of_all = f"of {worst.scheduled} scheduled deliveries of {kind}{among} were on time"
            misses = [miss for miss in misses if miss.kind == kind]
        elif since_s is not None and recent is not None and not has_dead and _too_few(recent):
            count = recent.on_time
            of_all = f"of {recent.scheduled} scheduled deliveries after {run_time(since_s)} were on time"
            misses = [miss for miss in misses if miss.due_s >= since_s]
        else:
            early = ran_ahead(accounts.trace)
            if early:
                return Check("unknown", early)
            return Check("passed", f"{count} {of_all}.", scheduled - on_time)
    evidence = _sample_of(misses, accounts.trace)
    few = f"Only {count}" if count else "None"
    return Check("degraded", f"{few} {of_all}{_main_cause(misses)}.", scheduled - on_time, evidence)


def ran_ahead(trace: TraceData) -> str:
    """A warning if a fast clock made a source finish its schedule more than a deadline early, else empty."""
    # Compare when each source's last observation was due with when it was generated.
    leads: list[tuple[float, str]] = []
    for source, schedule in trace.schedule.due.items():
        if not schedule:
            continue
        last_due_s, _ = schedule[-1]
        last_made = trace.made.get(f"{source}:{len(schedule) - 1}")
        if last_made:
            leads.append((last_due_s - last_made.t_s, source))
    ahead_s, source = max(leads, default=(0.0, ""))
    if ahead_s <= trace.manifest.deadlines.shortest_s or not trace.counted.schedule_known:
        return ""
    return (
        f"The fast clock of {source} generated its observations up to {ahead_s:.1f} s early, "
        "so they do not cover the end of the measurement window."
    )


def died(trace: TraceData, outages: Sequence[Outage]) -> Check:
    """Counts the processes that ended by themselves. One that a `fail-disk` stopped is a planned fault."""
    ended = [outage for outage in outages if outage.kind == "process-ended"]
    count = len(ended) if trace.deaths else len(trace.ended_processes)  # older traces have only the texts
    if not count:
        return Check("passed", "No process died.", 0)
    evidence = tuple(
        Evidence(
            outage.subject,
            outage.start_s,
            outage.until(trace.manifest.duration_s),
            f"{outage.detail} was dead",
        )
        for outage in ended[:EVIDENCE_MAX]
    )
    names = list(dict.fromkeys(f"{outage.detail} on {outage.subject}" for outage in ended))
    if not names:
        names = list(trace.ended_processes)
    processes = "A process" if count == 1 else f"{count} processes"
    return Check("degraded", f"{processes} died: {abridged_list(names, 2)}.", count, evidence)


def describe(miss: Miss, trace: TraceData) -> str:
    """The fate of a pair and its reason, as a clause."""
    fates = {
        "late": f"reached {miss.receiver} after {run_time(miss.arrived_s - miss.due_s, 1)}",
        "under_way": f"still at {miss.place} en route to {miss.receiver}",
        "no_path": f"no route from {miss.place} to {miss.receiver}",
        "lost": f"lost before reaching {miss.receiver}",
    }
    if trace.is_finishing and trace.reached_sink_s(miss.id) is None:  # It may not have been for the sink.
        place, _ = trace.finished.get(miss.id, ("", 0.0))
        fates = {
            "late": f"finished on {place} after {run_time(miss.arrived_s - miss.due_s, 1)}",
            "under_way": f"still at {miss.place}",
            "no_path": f"no route onwards from {miss.place}",
            "lost": "lost before it was finished or delivered",
        }
    fate = fates.get(miss.fate, FATE_WORDS[miss.fate])
    text = f"{fate}: {clause([miss.finding])}"
    if miss.finding.afterwards:
        text += f"; after the deadline, {clause([miss.finding.afterwards])}"
    return text


def reordered(to_sink: Pairs) -> int:
    """Count the observations that arrived after a later one of the same sensor."""
    # Walk from the newest observation back. `first_s` has each sensor's earliest arrival among the later
    # ones.
    first_s: dict[tuple[str, str], float] = {}
    count = 0
    for made, arrived_s in zip(reversed(to_sink.made), to_sink.arrived_s[::-1, 0].tolist(), strict=True):
        later_s = first_s.get((made.source, made.kind), inf)
        if later_s < arrived_s < inf:
            count += 1
        first_s[made.source, made.kind] = min(later_s, arrived_s)
    return count


def reordered_across(to_sink: Pairs) -> int:
    """Count the observations that arrived after a later one of another device."""
    # Walk backwards in time. Among the observations generated later, `first` is the earliest arrival, and
    # `second` is the earliest arrival from a different device than `first`.
    first = second = _NO_ARRIVAL
    first_s, first_source = first
    count = 0
    rows = zip(reversed(to_sink.made), to_sink.arrived_s[::-1, 0].tolist(), strict=True)
    for _, together in groupby(rows, lambda row: row[0].t_s):
        arrivals = [(arrived_s, made.source) for made, arrived_s in together if arrived_s < inf]
        second_s, _ = second
        for arrived_s, source in arrivals:
            other_device_s = second_s if source == first_source else first_s
            if other_device_s < arrived_s:
                count += 1
        first, *others = sorted([first, second, *arrivals])
        first_s, first_source = first
        second = _NO_ARRIVAL
        for arrived_s, source in others:
            if source != first_source:
                second = (arrived_s, source)
                break
    return count


def _too_few(fates: Fates) -> bool:
    return fates.on_time < round(ON_TIME_RATIO_MIN * fates.scheduled, 9)


def _dead_for_good(accounts: Accounts) -> Iterator[tuple[str, Outage]]:
    """The sources that a permanent fault has stopped or cut off by the end of the measurement window."""
    stop_s = accounts.trace.manifest.stop_s
    for source in accounts.unavailable:
        for outage in accounts.outage_index.at(source).during(stop_s, stop_s):
            if outage.permanent and stops(outage, NODES):
                yield source, outage
    for miss in accounts.misses:
        if miss.fate == "no_path" and miss.receiver == accounts.trace.manifest.sink:
            cut = miss.finding.afterwards or miss.finding
            if cut.faults and cut.faults[0].start_s < stop_s:
                yield miss.source, cut.faults[0]


def _subjects(names: Sequence[str]) -> str:
    first = "Storage" if names[0] == STORAGE else f"Source {names[0]}"
    if len(names) > 1:
        return f"{first} and {len(names) - 1} more were"
    return f"{first} was"


def _total_lengths_s(gaps: Sequence[Gap]) -> dict[str, float]:
    by_subject = defaultdict(list)
    for gap in gaps:
        by_subject[gap.subject].append((gap.start_s, gap.end_s))
    return {subject: length(periods) for subject, periods in by_subject.items()}


def _gap_evidence(gap: Gap) -> Evidence:
    detail = f"unavailable for {run_time(gap.end_s - gap.start_s, 1)}"
    return Evidence(gap.subject, round(gap.start_s, 6), round(gap.end_s, 6), detail, gap.blame)


def _sample_of(misses: Sequence[Miss], trace: TraceData) -> tuple[Evidence, ...]:
    """Evidence of a few evenly spaced misses."""
    step = ceil(len(misses) / EVIDENCE_MAX)
    sample = []
    for miss in misses[::step]:
        end_s = round(miss.due_s + trace.manifest.deadlines.of(miss.kind), 6)
        sample.append(
            Evidence(miss.id, miss.due_s, end_s, describe(miss, trace), labels(faults_of(miss.finding)))
        )
    return tuple(sample)


def _main_cause(misses: Sequence[Miss]) -> str:
    """The end of a sentence about misses: the faults to blame, or else the main reason."""
    main = reasons(misses)[0]
    if not main.faults:
        return f": {main.text}"
    blamed = [outage.label for outage in ranked_faults(misses)]
    blamed.sort(key=lambda label: label not in main.faults)
    return f" ({abridged_list(blamed, 1)})"


def _stale_evidence(record: Record, blame: Blame) -> Evidence:
    resource = record["resource"]
    cache = record["device"]
    served_s = record["t"]
    source = resource.partition("/")[0]
    expired_s = round(max(0.0, served_s - record["age_s"] + record["max_age_s"]), 6)
    detail = f"{cache} served it {record['age_s']:.1f} s old, with Max-Age {record['max_age_s']:g} s"
    blamed = blame.of_stale_answer(source, cache, expired_s, served_s)
    return Evidence(resource, expired_s, served_s, detail, blamed)
