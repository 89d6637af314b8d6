"""Checks what the users of the network noticed: stale answers, silence, and missed deadlines."""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Sequence
from math import inf

import numpy as np

from topologies.metrics.checks.blame import Blame
from topologies.metrics.delivery import Pairs
from topologies.metrics.outages import Outage
from topologies.metrics.tier import UNAVAILABLE_AFTER_S, unavailable_periods, union
from topologies.metrics.trace_data import TraceData
from topologies.metrics.verdict import EVIDENCE_MAX, Check, Evidence

ON_TIME_RATIO_MIN = 0.95
STORAGE = "storage"
Periods = dict[str, list[tuple[float, float]]]
"""Start and end times by subject."""


def stale(trace: TraceData, blame: Blame) -> Check:
    """A cache serves nothing beyond Max-Age, unless `stale_on_error` lets it and it declares so."""
    if not trace.answers:
        return Check("not applicable", "No cache answered a request.")
    hidden = [each for each in trace.overdue if each["outcome"] != "stale"]
    shown = tuple(
        Evidence(
            each["resource"],
            expired_s := round(max(0.0, each["t"] - each["age_s"] + each["max_age_s"]), 6),
            each["t"],
            f"{each['device']} served it {each['age_s']:.1f} s old, with Max-Age {each['max_age_s']:g} s",
            blame.during(expired_s, each["t"], blame.edge, each["resource"].partition("/")[0]),
        )
        for each in (hidden or trace.overdue)[:EVIDENCE_MAX]
    )
    count = len(trace.overdue)
    sentence = f"Caches served {count or 'none'} of {len(trace.answers)} answers beyond Max-Age"
    if hidden:
        return Check("broken", f"{sentence}, {len(hidden)} of them as fresh.", count, shown)
    if count:
        return Check("degraded", f"{sentence}, as stale_on_error allows.", count, shown)
    return Check("passed", f"{sentence}.", 0)


def unavailability(trace: TraceData, to_sink: Pairs, outages: Sequence[Outage]) -> Periods:
    """When storage kept writes waiting, and when a source was down or had data of which none arrived."""
    manifest = trace.manifest
    noticed_s = min(manifest.deadline_s, max(UNAVAILABLE_AFTER_S, manifest.deadline_s / 10))
    periods: Periods = defaultdict(list)
    heard_s: defaultdict[str, list[float]] = defaultdict(list)
    for row in np.argsort(to_sink.arrived_s[:, 0]):
        heard_s[to_sink.made[row].source].append(float(to_sink.arrived_s[row, 0]))
    for made in to_sink.made:
        arrivals_s = heard_s[made.source]
        next_s = arrivals_s[bisect_left(arrivals_s, made.t_s, hi=len(arrivals_s) - 1)]
        end_s = manifest.stop_s if next_s == inf else next_s
        if end_s - made.t_s > noticed_s:
            periods[made.source].append((made.t_s, end_s))
    sources = {*manifest.birdhouses, *heard_s}
    for outage in outages:
        if outage.kind in ("crash", "pause") and outage.subject in sources:
            periods[outage.subject].append(
                (max(outage.start_s, manifest.warmup_s), outage.until(manifest.stop_s))
            )
    periods[STORAGE] += unavailable_periods(trace)
    return {subject: merged for subject, each in sorted(periods.items()) if (merged := union(each))}


def unavailable(periods: Periods, deadline_s: float, blame: Blame) -> Check:
    """Counts the periods that exceed the deadline. The evidence lists the longest, even if none does."""
    ranked = sorted(
        (
            (end_s - start_s, name, start_s, end_s)
            for name, each in periods.items()
            for start_s, end_s in each
        ),
        reverse=True,
    )
    if not ranked:
        return Check("passed", "Nothing was unavailable.", 0)
    shown = tuple(
        Evidence(
            name,
            round(start_s, 6),
            round(end_s, 6),
            f"unavailable for {lasted_s:.1f} s",
            blame.during(start_s - UNAVAILABLE_AFTER_S, end_s, blame.storage)
            if name == STORAGE
            else blame.during(start_s, end_s, blame.edge, name),
        )
        for lasted_s, name, start_s, end_s in ranked[:EVIDENCE_MAX]
    )
    too_long = [name for lasted_s, name, _, _ in ranked if lasted_s > deadline_s]
    longest_s, name, *_ = ranked[0]
    others = len(set(too_long) or periods) - 1
    subject = "Storage" if name == STORAGE else f"Source {name}"
    what = f"and {others} more were unavailable for up to" if others else "was unavailable for"
    limit = f"{'beyond' if too_long else 'within'} the deadline of {deadline_s:g} s"
    sentence = f"{subject} {what} {longest_s:.1f} s, {limit}."
    return Check("degraded" if too_long else "passed", sentence, len(too_long), shown)


def missed_deadline(trace: TraceData, pairs: Pairs, blame: Blame) -> Check:
    """Counts the pairs that were late or never arrived. The evidence is spread evenly over them."""
    if not pairs.expected:
        return Check("unknown", "No observation was made in the counted time.")
    rows, columns = np.nonzero(~pairs.on_time & ~np.isnan(pairs.arrived_s))
    ratio = (pairs.expected - len(rows)) / pairs.expected
    sentence = f"{pairs.expected - len(rows)} of {pairs.expected} deliveries were on time."
    if ratio >= ON_TIME_RATIO_MIN:
        return Check("passed", sentence, len(rows))
    ids = {made: id_ for id_, made in trace.made.items()}
    shown = []
    for n in range(0, len(rows), -(-len(rows) // EVIDENCE_MAX)):
        made, arrived_s = pairs.made[rows[n]], float(pairs.arrived_s[rows[n], columns[n]])
        receiver, due_s = pairs.subscribers[columns[n]], round(made.t_s + pairs.deadline_s, 6)
        if arrived_s < inf:
            detail = f"reached {receiver} after {arrived_s - made.t_s:.1f} s"
            blamed = blame.during(made.t_s, due_s, blame.edge, made.source)
        elif receiver == trace.manifest.sink and ids[made] in trace.dead_letters:
            detail = f"the gateway refused it: {trace.dead_letters[ids[made]]}"
            blamed = blame.wrong_clocks(made.t_s, made.source)
        else:
            detail, blamed = f"never reached {receiver}", blame.on_the_way(made.t_s, due_s, made.source)
        shown.append(Evidence(ids[made], made.t_s, due_s, detail, blamed))
    return Check("degraded", f"Only {sentence}", len(rows), tuple(shown))


def reordered(to_sink: Pairs) -> int:
    """Count the observations that arrived after a later one of the same sensor."""
    first_s: dict[tuple[str, str], float] = {}
    count = 0
    for made, arrived_s in zip(reversed(to_sink.made), to_sink.arrived_s[::-1, 0].tolist(), strict=True):
        later_s = first_s.get((made.source, made.kind), inf)
        count += later_s < arrived_s < inf
        first_s[made.source, made.kind] = min(later_s, arrived_s)
    return count
