"""Prepares the report's section "Why" from the ledgers of the runs. Counts are means over the seeds."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from statistics import fmean
from typing import NamedTuple

from topologies.explaining.moments import of_reason, replay_command
from topologies.formats import count, percent
from topologies.metrics.ledger.totals import FATE_WORDS, FATES, Fates, Limit, Reason
from topologies.metrics.summary import Summary
from topologies.reporting.answer.contenders import VARYING
from topologies.reporting.grouping import architectures
from topologies.reporting.rows import PARTIAL
from topologies.reporting.verdicts import limit_text

REASONS_MAX = 5


class FateRow(NamedTuple):
    kind: str
    """Empty for all kinds together."""
    scheduled: str
    counts: list[str]
    """In the order of `FATES`."""
    share: str


class ReasonRow(NamedTuple):
    amount: str
    share: str
    """Of what was scheduled."""
    text: str
    fates: str
    evidence: str
    """Whether the reason was recorded or inferred."""
    replay: str = ""
    """The command that shows an example. Empty if the row has several runs."""


class Account(NamedTuple):
    """The ledger of one architecture."""

    architecture: str
    fates: list[FateRow]
    reasons: list[ReasonRow]
    unknown: str
    """The share of the schedule whose reason the trace does not tell."""
    limits: list[str]
    """The busiest resource of each kind in any run."""
    schedule_known: bool


def accounts(summaries: Sequence[Summary]) -> list[Account]:
    """One account for each architecture that had anything scheduled."""
    return [
        _account(name, runs)
        for name, runs in architectures(summaries).items()
        if any(run.ledger.fates.scheduled for run in runs)
    ]


def _account(name: str, runs: Sequence[Summary]) -> Account:
    ledgers, weights = [run.ledger for run in runs], [run.survivors.weight for run in runs]
    kinds = sorted({kind for ledger in ledgers for kind in ledger.by_kind})
    fates = [_fate_row("", [ledger.fates for ledger in ledgers], weights)]
    if len(kinds) > 1:
        fates += [
            _fate_row(kind, [each.by_kind.get(kind, Fates()) for each in ledgers], weights) for kind in kinds
        ]
    scheduled = fmean([ledger.fates.scheduled for ledger in ledgers], weights)
    busiest: dict[str, Limit] = {}
    for limit in sorted((each for ledger in ledgers for each in ledger.limits), key=lambda e: -e.utilisation):
        busiest.setdefault(limit.resource, limit)
    return Account(
        name,
        fates,
        _reason_rows([ledger.reasons for ledger in ledgers], weights, scheduled)
        + _reason_rows([ledger.storage_reasons for ledger in ledgers], weights, scheduled),
        percent(fmean([ledger.unknown for ledger in ledgers], weights) / scheduled),
        [limit_text(limit) for limit in busiest.values()],
        all(ledger.schedule_known for ledger in ledgers),
    )


def _fate_row(kind: str, fates: Sequence[Fates], weights: Sequence[float]) -> FateRow:
    def mean(field: str) -> str:
        return count(round(fmean([getattr(each, field) for each in fates], weights), 9))

    known = [
        (each.ratio, weight) for each, weight in zip(fates, weights, strict=True) if each.ratio is not None
    ]
    share = "–"
    if known:
        share = percent(fmean([ratio for ratio, _ in known], [weight for _, weight in known]))
        share += PARTIAL if len(known) < len(fates) else ""
    return FateRow(kind, mean("scheduled"), [mean(fate) for fate in FATES], share)


def _reason_rows(
    by_run: Sequence[Sequence[Reason]], weights: Sequence[float], scheduled: float
) -> list[ReasonRow]:
    """Reasons are merged over the runs by their group. The rarest share one row."""
    groups: dict[str, list[tuple[Reason, float]]] = {}
    for reasons, weight in zip(by_run, weights, strict=True):
        for reason in reasons:
            groups.setdefault(reason.group or reason.text, []).append((reason, weight / sum(weights)))
    merged: dict[str, list[tuple[Reason, float]]] = {}
    for found in groups.values():  # two groups can have the same words
        merged.setdefault(_common_text([reason for reason, _ in found]), []).extend(found)

    def amount(found: Sequence[tuple[Reason, float]]) -> float:
        return round(sum(reason.count * weight for reason, weight in found), 9)

    def row(text: str, found: Sequence[tuple[Reason, float]]) -> ReasonRow:
        fates = sum((Counter(reason.fates) for reason, _ in found), Counter[str]())
        evidence = "recorded" if all(reason.recorded for reason, _ in found) else "inferred"
        words = ", ".join(FATE_WORDS[fate] for fate, _ in fates.most_common())
        replay = replay_command("RUN", *of_reason(found[0][0])) if len(by_run) == 1 else ""
        return ReasonRow(
            count(amount(found)), percent(amount(found) / scheduled), text, words, evidence, replay
        )

    ranked = sorted(merged.items(), key=lambda item: -amount(item[1]))
    if len(ranked) <= REASONS_MAX + 1:
        return [row(*each) for each in ranked]
    rest = [each for _, found in ranked[REASONS_MAX:] for each in found]
    others = row(f"{len(ranked) - REASONS_MAX} other reasons", rest)._replace(evidence="", replay="")
    return [*(row(*each) for each in ranked[:REASONS_MAX]), others]


def _common_text(reasons: Sequence[Reason]) -> str:
    text = max(reasons, key=lambda reason: reason.count).text
    return text if all(reason.text == text for reason in reasons) else f"{text} {VARYING}"
