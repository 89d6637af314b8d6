"""Prepares the report's outcomes and reasons from the runs' ledgers. Counts are means over the seeds."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from statistics import fmean
from typing import NamedTuple

from msgspec.structs import replace

from topologies.explaining.replay_commands import of_reason, replay_command
from topologies.formats import count, percent
from topologies.metrics.impact.fault_costs import FaultCost
from topologies.metrics.ledger.totals import FATE_WORDS, FATES, Fates, Limit, Reason
from topologies.metrics.summary import Summary
from topologies.reporting.answer.main_reasons import VARYING
from topologies.reporting.grouping import architectures
from topologies.reporting.rows import PARTIAL
from topologies.reporting.verdicts import limit_text

REASONS_MAX = 5
MAIN_REASONS_MAX = 3

WeightedReason = tuple[Reason, float]
"""A reason in one run, and that run's share of the mean."""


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
    """The amount as a share of the scheduled observations."""
    text: str
    fates: str
    evidence: str
    """Whether the reason was recorded or inferred."""
    replay: str = ""
    """The command that shows an example. Empty if the row has several runs."""


class FaultRow(NamedTuple):
    name: str
    outcome: str


class Account(NamedTuple):
    """The ledger of one architecture."""

    architecture: str
    fates: list[FateRow]
    reasons: list[ReasonRow]
    main_reasons: list[ReasonRow]
    """The most frequent reasons in the network, and the most frequent one in storage."""
    unknown: str
    """The share of the scheduled observations that were missed for an unknown reason."""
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


def fault_rows(summaries: Sequence[Summary]) -> dict[str, list[FaultRow]]:
    """The rows of each architecture that has any. A run needs no sensors for them."""
    rows = {name: _fault_rows(runs) for name, runs in architectures(summaries).items()}
    return {name: own_rows for name, own_rows in rows.items() if own_rows}


def _fault_rows(runs: Sequence[Summary]) -> list[FaultRow]:
    """A row for each fault table in the runs of one architecture."""
    by_table: dict[tuple[str, str], list[tuple[FaultCost, float]]] = {}
    for run in runs:
        for cost in run.fault_costs:
            by_table.setdefault((cost.table, cost.kind), []).append((cost, run.survivors.weight))
    return [_fault_row(costs) for costs in by_table.values()]


def _fault_row(weighted: Sequence[tuple[FaultCost, float]]) -> FaultRow:
    """If the runs differ, the row has the mean number of misses and the account of the worst run."""
    costs = [cost for cost, _ in weighted]
    worst = max(
        costs, key=lambda cost: (cost.missed_at_most, cost.not_stored, not cost.why_harmless, cost.count)
    )
    name = worst.name
    if any(cost.label != worst.label for cost in costs):
        name = replace(worst, label=worst.kind).name
    if all(cost.outcome == worst.outcome for cost in costs):
        return FaultRow(name, worst.outcome)
    if worst.why_harmless:
        return FaultRow(name, f"no blame in any run; in one of them: {worst.outcome}")
    outcome = f"in the worst of {len(costs)} runs: {worst.outcome}"
    if worst.missed_at_most:
        weights = [weight for _, weight in weighted]
        least = count(round(fmean([cost.missed for cost in costs], weights), 9))
        most = count(round(fmean([cost.missed_at_most for cost in costs], weights), 9))
        mean = least if least == most else f"{least} to {most}"
        outcome = f"{mean} missed on average; {outcome}"
    return FaultRow(name, outcome)


def _account(name: str, runs: Sequence[Summary]) -> Account:
    ledgers = [run.ledger for run in runs]
    weights = [run.survivors.weight for run in runs]
    fates = [_fate_row("", [ledger.fates for ledger in ledgers], weights)]
    kinds = sorted({kind for ledger in ledgers for kind in ledger.by_kind})
    if len(kinds) > 1:
        for kind in kinds:
            of_kind = [ledger.by_kind.get(kind, Fates()) for ledger in ledgers]
            fates.append(_fate_row(kind, of_kind, weights))
    scheduled = fmean([ledger.fates.scheduled for ledger in ledgers], weights)
    in_network = _reason_rows([ledger.reasons for ledger in ledgers], weights, scheduled)
    in_storage = _reason_rows([ledger.storage_reasons for ledger in ledgers], weights, scheduled)
    return Account(
        architecture=name,
        fates=fates,
        reasons=in_network + in_storage,
        main_reasons=in_network[:MAIN_REASONS_MAX] + in_storage[:1],
        unknown=percent(fmean([ledger.unknown for ledger in ledgers], weights) / scheduled),
        limits=_busiest_resources(runs),
        schedule_known=all(ledger.schedule_known for ledger in ledgers),
    )


def _busiest_resources(runs: Sequence[Summary]) -> list[str]:
    limits = [limit for run in runs for limit in run.ledger.limits]
    busiest: dict[str, Limit] = {}
    for limit in sorted(limits, key=lambda limit: -limit.utilisation):
        busiest.setdefault(limit.resource, limit)
    return [limit_text(limit) for limit in busiest.values()]


def _fate_row(kind: str, fates: Sequence[Fates], weights: Sequence[float]) -> FateRow:
    def mean(field: str) -> str:
        return count(round(fmean([getattr(counts, field) for counts in fates], weights), 9))

    known = [
        (counts.ratio, weight)
        for counts, weight in zip(fates, weights, strict=True)
        if counts.ratio is not None
    ]
    share = "–"
    if known:
        share = percent(fmean([ratio for ratio, _ in known], [weight for _, weight in known]))
        if len(known) < len(fates):
            share += PARTIAL
    return FateRow(kind, mean("scheduled"), [mean(fate) for fate in FATES], share)


def _reason_rows(
    by_run: Sequence[Sequence[Reason]], weights: Sequence[float], scheduled: float
) -> list[ReasonRow]:
    """A row for each reason, the most frequent first. The rarest share one row."""
    reasons_by_text = _merge_runs(by_run, weights)
    texts = sorted(reasons_by_text, key=lambda text: -_mean_count(reasons_by_text[text]))
    rare_texts: list[str] = []
    # The shared row is made only if it replaces at least two reasons.
    if len(texts) > REASONS_MAX + 1:
        rare_texts = texts[REASONS_MAX:]
        texts = texts[:REASONS_MAX]
    rows = []
    for text in texts:
        reasons = reasons_by_text[text]
        row = _reason_row(text, reasons, scheduled)
        if len(by_run) == 1:
            example, _ = reasons[0]
            row = row._replace(replay=replay_command("RUN", *of_reason(example)))
        rows.append(row)
    if rare_texts:
        others = [reason for text in rare_texts for reason in reasons_by_text[text]]
        shared_row = _reason_row(f"{len(rare_texts)} other reasons", others, scheduled)
        rows.append(shared_row._replace(evidence=""))
    return rows


def _merge_runs(
    by_run: Sequence[Sequence[Reason]], weights: Sequence[float]
) -> dict[str, list[WeightedReason]]:
    """Collect the reasons of one group from all runs under a common text."""
    groups: dict[str, list[WeightedReason]] = {}
    for reasons, weight in zip(by_run, weights, strict=True):
        for reason in reasons:
            groups.setdefault(reason.group or reason.text, []).append((reason, weight / sum(weights)))
    by_text: dict[str, list[WeightedReason]] = {}
    for group in groups.values():  # two groups can have the same words
        text = _common_text([reason for reason, _ in group])
        by_text.setdefault(text, []).extend(group)
    return by_text


def _mean_count(reasons: Sequence[WeightedReason]) -> float:
    return round(sum(reason.count * weight for reason, weight in reasons), 9)


def _reason_row(text: str, reasons: Sequence[WeightedReason], scheduled: float) -> ReasonRow:
    fates: Counter[str] = Counter()
    for reason, _ in reasons:
        fates += Counter(reason.fates)
    amount = _mean_count(reasons)
    return ReasonRow(
        amount=count(amount),
        share=percent(amount / scheduled),
        text=text,
        fates=", ".join(FATE_WORDS[fate] for fate, _ in fates.most_common()),
        evidence="recorded" if all(reason.recorded for reason, _ in reasons) else "inferred",
    )


def _common_text(reasons: Sequence[Reason]) -> str:
    text = max(reasons, key=lambda reason: reason.count).text
    return text if all(reason.text == text for reason in reasons) else f"{text} {VARYING}"
