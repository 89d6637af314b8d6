"""Groups the findings on single pairs into ranked reasons, and puts them into words.

A *pair* is one observation and one subscriber. A *miss* is a pair that is not on time. Its `Finding` names
the cause (`causes`). For a loss, `Finding.behind` says why the observation was still waiting when it was
lost.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence, Set
from functools import cache, partial
from math import inf

from msgspec.structs import replace

from topologies.metrics.failures.outage_names import (
    describe_outage,
    filled,
    first_load,
    name_outages,
    name_overloads,
)
from topologies.metrics.failures.outages import Outage
from topologies.metrics.ledger.accounts import Miss
from topologies.metrics.ledger.causes import CAUSES, FAULT_CAUSES, FRAME_LOSSES, UNKNOWN, Finding
from topologies.metrics.ledger.resources import ALL_MEMBERS, noun_of
from topologies.metrics.ledger.totals import Reason
from underlay.support.intervals import Period, union, within
from underlay.wording import abridged_list, with_article

LISTED_MAX = 5
"""The maximum number of places, faults and keys that a reason lists."""
_NAMED_MAX = 2
_VARIANT_OF = {"not-sent-on": "held", "hidden-terminals": "collisions", "busy-channel": "collisions"}
"""Causes with the same mechanism form one reason, which is worded after the more frequent."""
_OVERFLOWS = ("link-queue", "receive-buffer", "queue-full", "broker-queue", "evicted")


def reasons(misses: Iterable[Miss]) -> tuple[Reason, ...]:
    """The main reason first. Reasons are ranked by the misses of their root cause, and then by their own.

    One problem often shows as several reasons: a crowded radio loses frames, lets others collide, and so
    fills a send queue. Ranked one by one, all three could fall behind an outage that did far less harm.
    """
    misses = list(misses)
    sources = {miss.source for miss in misses}
    groups = grouped(misses)
    by_root: defaultdict[str, list[Reason]] = defaultdict(list)
    unranked = [_reason(group, members) for group, members in groups.items()]
    for reason in sorted(unranked, key=lambda reason: -reason.count):
        findings = _counted(groups[reason.group])
        root = _most_frequent(_root_causes(findings))
        by_root[_cause_group(root, sources)].append(reason)
    totals = {root: sum(reason.count for reason in related) for root, related in by_root.items()}
    frame_losses = sum(totals.get(cause, 0) for cause in FRAME_LOSSES)

    def harm(root: str) -> tuple[int, int]:
        # All kinds of frame loss are ranked together by their sum, and among themselves by their own count.
        if root in FRAME_LOSSES:
            return frame_losses, totals[root]
        return totals[root], totals[root]

    return tuple(reason for root in sorted(by_root, key=harm, reverse=True) for reason in by_root[root])


def grouped(misses: Sequence[Miss]) -> dict[str, list[Miss]]:
    """The misses of each reason, by `Reason.group`."""
    group_of = cache(partial(_group, sources={miss.source for miss in misses}))
    groups: dict[str, list[Miss]] = {}
    for miss in misses:
        groups.setdefault(group_of(miss.finding), []).append(miss)
    return groups


def ranked_faults(misses: Iterable[Miss]) -> list[Outage]:
    """The blamed faults, sorted by the number of pairs that each harmed, highest first."""
    return _ranked(_counted(misses))


def _ranked(findings: Counter[Finding]) -> list[Outage]:
    counts: Counter[Outage] = Counter()
    for finding, pairs in findings.items():
        for fault in faults_of(finding):
            counts[fault] += pairs
    return [fault for fault, _ in counts.most_common()]


def faults_of(finding: Finding) -> tuple[Outage, ...]:
    faults = finding.faults + finding.rerouted_by
    if finding.behind:
        faults += faults_of(finding.behind)
    return tuple(dict.fromkeys(faults))


def clause(findings: Iterable[Finding]) -> str:
    """Describe findings of one cause in a clause, the most frequent first. A Counter gives them weights."""
    counts = Counter(findings)
    text = _cause_clause(counts)
    rerouting = _rerouting(counts)
    return f"{text} while {_faults(rerouting)}" if rerouting else text


def _rerouting(counts: Counter[Finding]) -> Counter[Outage]:
    """The outages that made the detours necessary, if all findings lie on one."""
    outages = Counter[Outage]()
    for finding, count in counts.most_common():
        if not finding.rerouted_by:
            return Counter()
        outages.update(dict.fromkeys(finding.rerouted_by, count))
    return outages


def _cause_clause(counts: Counter[Finding]) -> str:
    ranked = [finding for finding, _ in counts.most_common()]
    cause = ranked[0].cause
    mechanism = ranked[0].mechanism
    if mechanism:
        return mechanism.clause(_faults(Counter(mechanism.faults)))
    wording = ranked[0].wording
    if cause in ("disk", "processor") and all(finding.faults for finding in ranked):
        cause = "fault"  # It was saturated because a fault had slowed it.
        wording = CAUSES[cause]
    if cause in FAULT_CAUSES:
        faults = Counter[Outage]()
        for finding in ranked:
            faults.update(dict.fromkeys(finding.faults, counts[finding]))
        text = wording.text.format(_faults(faults))
    else:
        text = _at_places(cause, counts)
    if cause == "channel" and all(finding.faults for finding in ranked):
        # The slowed pair may be elsewhere on the channel, so the place alone does not point to it.
        text += f" while {_faults(Counter(_ranked(counts)))}"
    behind = _behind(counts)
    if not behind or cause == "behind-pictures":  # Its own words name the saturated link.
        return text
    if cause == "link-queue":  # The saturated resource names the place.
        text = "the send queue overflowed"
    if cause in (*_OVERFLOWS, "no-session", "connection-lost", "stale-connection"):
        return f"{clause(behind)}, so {text}"
    return f"{text} while {clause(behind)}"


def main_finding(weights: Mapping[Finding, float]) -> Finding:
    """Choose the cause with the highest total weight, and return its finding with the highest weight."""
    by_cause: defaultdict[str, float] = defaultdict(float)
    for finding, weight in weights.items():
        by_cause[finding.cause] += weight
    return max(weights, key=lambda finding: (by_cause[finding.cause], weights[finding]), default=UNKNOWN)


def main_clause(weights: Mapping[Finding, float]) -> str:
    """The words for `main_finding`. Empty if it is unknown."""
    main = main_finding(weights)
    return "" if main == UNKNOWN else clause([main])


def brief(findings: Iterable[Finding]) -> str:
    """A noun phrase for findings with one cause.

    An overflow is named after what caused the backlog, and trouble on a detour after the outage behind it.
    """
    counts = Counter(findings)
    rerouting = _rerouting(counts)
    if rerouting:
        return name_outages([outage for outage, _ in rerouting.most_common()])
    counts = _root_causes(counts)
    first = _most_frequent(counts)
    if first.mechanism:
        return first.mechanism.brief
    if first.cause in FAULT_CAUSES:
        # The user planned the other faults, so a cascade is the news.
        name = name_overloads if any(fault.overload for fault in first.faults) else name_outages
        return first.wording.brief.format(name(_ranked(counts)))
    places = _main_places(counts)
    if len(places) <= 1:
        where = _named(places)
    elif first.cause == "link":
        return f"{len(places)} saturated links"
    elif len(first.devices) == 2:
        where = f"{len(places)} links"
    else:
        where = f"{len(places)} devices"
    return first.wording.brief.format(where)


def _most_frequent(counts: Counter[Finding]) -> Finding:
    finding, _ = counts.most_common(1)[0]
    return finding


def _root_causes(counts: Counter[Finding]) -> Counter[Finding]:
    """For an overflow, why the data was waiting. Otherwise `counts` itself."""
    if _most_frequent(counts).cause in _OVERFLOWS:
        behind = _behind(counts)
        if behind:
            return _root_causes(behind)
    return counts


def _at_places(cause: str, counts: Counter[Finding]) -> str:
    """The words for a cause, with the places where it mostly applied."""
    disk_faults = []
    if cause == "disk-lost":
        disk_faults = [fault for finding, _ in counts.most_common() for fault in finding.faults]
    places = list(dict.fromkeys(fault.subject for fault in disk_faults)) or _main_places(counts)
    template = _most_frequent(counts).wording.text
    if places == [ALL_MEMBERS]:
        template = template.replace("radio channel at {}", noun_of("channel", ALL_MEMBERS))
    elif disk_faults and all(fault.kind == "rot-disk" for fault in disk_faults):
        template = "the disk of {} was damaged"
    return filled(template, _named(places), plural=len(places) > 1)


def _main_places(counts: Counter[Finding]) -> list[str]:
    """The findings' places, most frequent first. Places with under a tenth of the top count are omitted."""
    places = Counter[str]()
    for finding, count in counts.items():
        places[finding.place] += count
    most = max(places.values())
    return [place for place in _in_order(places) if 10 * places[place] >= most]


def _in_order(names: Counter[str]) -> list[str]:
    """The most frequent first. Those with at least two thirds of the top count are sorted by name.

    >>> _in_order(Counter(cam10=31, cam4=30, cam2=29, cam1=3, cam3=9))
    ['cam2', 'cam4', 'cam10', 'cam3', 'cam1']
    """
    level = 2 * max(names.values()) / 3
    return sorted(names, key=lambda name: (-min(names[name], level), _sort_key(name)))


def _sort_key(name: str) -> str:
    # Pad numbers with zeros, so that cam2 sorts before cam10.
    return re.sub(r"\d+", lambda number: number[0].zfill(10), name)


def _behind(counts: Counter[Finding]) -> Counter[Finding]:
    """Why most of these observations were still waiting. Empty if no cause has a majority."""
    behind: defaultdict[str, Counter[Finding]] = defaultdict(Counter)
    for finding, count in counts.items():
        if finding.behind and finding.behind.cause != "unknown":
            behind[finding.behind.cause][finding.behind] += count
    for cause_counts in behind.values():
        if 2 * cause_counts.total() > counts.total():
            return cause_counts
    return Counter()


def _faults(faults: Counter[Outage]) -> str:
    """Faults of the first two kinds, such as `cam1 and cam2 were down and the hub was paused`."""
    kinds: dict[tuple[str, str, str], list[Outage]] = {}
    for fault in faults:
        cause = fault.overload.noun if fault.overload else ""
        kinds.setdefault((fault.kind, fault.detail, cause), []).append(fault)
    clauses = []
    for alike in list(kinds.values())[:2]:
        counts = Counter[str]()
        first = alike[0]
        described = [first] if first.kind == "partition" else alike
        for outage in described:
            counts[outage.subject] += faults[outage]
        subjects = _in_order(counts)
        combined = replace(first, subject=_named(subjects))
        text = describe_outage(combined, plural=len(subjects) > 1)
        clauses.append(f"{text} ({first_load(alike)})" if first.overload else text)
    return " and ".join(clauses)


def _named(places: Sequence[str]) -> str:
    """
    >>> _named(["cam2", "hub", "cam1"]), _named(["hub", "cam2", "cam1", "cam3"])
    ('cam1, cam2 and the hub', 'the hub, cam2 and 2 more')
    >>> _named(["45"])
    'device 45'
    """
    places = [f"device {place}" if place.isdecimal() else place for place in places]
    if len(places) > _NAMED_MAX + 1:
        return abridged_list([with_article(place) for place in places], _NAMED_MAX)
    *first, last = map(with_article, sorted(places, key=_sort_key))
    return f"{', '.join(first)} and {last}" if first else last


def _group(finding: Finding, sources: Set[str]) -> str:
    """The key that groups findings into one reason, such as `air`, `air:detour` or `fault:crash:hub`."""
    return _cause_group(finding, sources) + (":detour" if finding.rerouted_by else "")


def _cause_group(finding: Finding, sources: Set[str]) -> str:
    """The key of a finding's cause.

    Each cause has its own key. Faults are further split by kind and place, where all `sources` count as one
    place. A combination of faults has its own key.
    """
    if finding.cause not in ("fault", "convergence", "not-back", "memory"):
        return _VARIANT_OF.get(finding.cause, finding.cause)
    parts: set[str] = set()
    for outage in finding.faults:
        words = [outage.kind, outage.detail]
        if sources.isdisjoint(outage.devices):
            words.append(outage.subject)
        parts.add(":".join(word for word in words if word))
    return f"{finding.cause}:{'+'.join(sorted(parts))}"


def _counted(misses: Iterable[Miss]) -> Counter[Finding]:
    counts: Counter[Finding] = Counter()
    for miss in misses:
        counts[miss.finding._replace(afterwards=None)] += miss.pairs
    return counts


def _due_after_repair(miss: Miss, in_force: Sequence[Period]) -> bool:
    """Whether a miss was due after its faults had ended, while no other fault of its reason was active.

    `in_force` has the periods of all the reason's faults.
    """
    if miss.finding.cause not in ("fault", "discarded"):
        return False
    faults = faults_of(miss.finding)
    return (
        bool(faults)
        and all(outage.until(inf) < miss.due_s for outage in faults)
        and not within(in_force, miss.due_s, miss.due_s + 1e-9)
    )


def _reason(group: str, misses: Sequence[Miss]) -> Reason:
    fates: Counter[str] = Counter()
    kinds: Counter[str] = Counter()
    places: Counter[str] = Counter()
    waiting_at: Counter[str] = Counter()
    for miss in misses:
        fates[miss.fate] += miss.pairs
        kinds[miss.kind] += miss.pairs
        places[miss.finding.place] += miss.pairs
        if miss.fate == "under_way":
            waiting_at[miss.place] += 1
    counts = _counted(misses)
    findings = [finding for finding, _ in counts.most_common()]
    keys: list[str] = []
    for finding in findings:
        keys += finding.keys
        if finding.behind:
            keys += finding.behind.keys
    blamed = _ranked(counts)
    labels = [fault.label for fault in blamed]
    in_force = union((fault.start_s, fault.until(inf)) for fault in blamed)
    cause, _ = Counter(miss.finding.cause for miss in misses).most_common(1)[0]
    typical = _counted(miss for miss in misses if miss.finding.cause == cause)
    return Reason(
        cause=cause,
        text=clause(typical),
        count=fates.total(),
        fates=dict(fates.most_common()),
        kinds=dict(kinds.most_common()),
        places={place: count for place, count in places.most_common(LISTED_MAX) if place},
        waiting_at=dict(waiting_at.most_common(LISTED_MAX)),
        faults=tuple(labels[:LISTED_MAX]),
        more_faults=max(0, len(labels) - LISTED_MAX),
        after_repair=sum(miss.pairs for miss in misses if _due_after_repair(miss, in_force)),
        keys=tuple(dict.fromkeys(keys))[:LISTED_MAX],
        start_s=misses[0].due_s,
        end_s=misses[-1].due_s,
        example=misses[len(misses) // 2].id,
        group=group,
        brief=brief(typical),
        recorded=all(finding.recorded for finding in findings),
        afterwards=main_clause(
            Counter(miss.finding.afterwards for miss in misses if miss.finding.afterwards)
        ),
    )
