"""Explains a question's result with the ledger's reason for the worst run of each choice."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from topologies.reporting.answer.contenders import Contender, main_limit
from topologies.spec.question import QuestionSettings
from topologies.studies.questions.findings import criterion, deciding_names
from topologies.studies.questions.plan import AS_WRITTEN
from topologies.studies.questions.wording import Cases, Line, joined, sentence

_DELIVERY = ("scheduled_ratio", "reason")
_EXPLAINED = {
    "scheduled_ratio": _DELIVERY,
    "delivery_ratio": _DELIVERY,
    "delivery_ratio_ever": _DELIVERY,
    "undelivered": _DELIVERY,
    "crashed": _DELIVERY,
    "survivors_delivery_ratio": ("survivors_delivery_ratio", "survivors_reason"),
    "storage_availability": ("storage_availability", "storage_reason"),
    "client_availability": ("client_availability", "client_reason"),
}
"""By deciding figure: the rate whose shortfall is explained, and the column with its reason."""


def lines(question: QuestionSettings, cases: Cases) -> Iterator[Line]:
    """The first reason is the main one: that of the weakest choice, in the first case that has a reason."""
    found = [
        sentence(clause if case == AS_WRITTEN else f"with {case}, {clause}")
        for case, choices in cases.items()
        for clause in _clauses(question, choices)
    ]
    if found:
        yield "Why", found[0]
    if found[1:]:
        yield "More reasons", "\n".join(found[1:])


def _clauses(question: QuestionSettings, choices: Sequence[Contender]) -> Iterator[str]:
    stems = (name.partition("_of_")[0] for name in deciding_names(question))
    if columns := next((_EXPLAINED[name] for name in stems if name in _EXPLAINED), None):
        yield from _shortfalls(choices, *columns)
    if question.answer_kind != "bottleneck":
        limits = {each.name: limit for each in choices if (limit := main_limit(each.runs))}
        for limit in dict.fromkeys(limits.values()):
            yield f"the bottleneck of {joined([name for name in limits if limits[name] == limit])} is {limit}"


def _shortfalls(choices: Sequence[Contender], column: str, reason: str) -> Iterator[str]:
    rate = criterion(column)
    word = "available" if column.endswith("availability") else "on time"
    measured = [pair for each in choices for pair in each.having(rate)]
    best = {run.seed: value for run, value in sorted(measured, key=lambda pair: pair[1])}
    for each in sorted(choices, key=lambda each: each.mean(rate) or 0.0):
        if runs := each.having(rate):
            # Of equally bad runs, the one in which others did best shows this choice's own weakness.
            run, value = min(runs, key=lambda pair: (pair[1], -best[pair[0].seed]))
            if rate.differs([1.0, value]) and (text := run.row.get(reason)):
                which = f"the worst run of {each.name}" if len(runs) > 1 else each.name
                yield f"in {which} ({rate.format(value)} {word}), {text}"
