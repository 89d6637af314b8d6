"""Explains a question's result with the ledger's reason for the worst run of each choice.

A *choice* is one of the alternatives that the question compares. A *case* is a set of changes to the spec
under which all choices are compared; the base case, `AS_WRITTEN`, has none (see `plan`).
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from topologies.ranking.contenders import Contender, Criterion, RunRow
from topologies.reporting.answer.main_reasons import main_limit
from topologies.reporting.answer.phrases import sentence
from topologies.spec.tables.question import QuestionSettings
from topologies.studies.questions.findings import criterion, deciding_names
from topologies.studies.questions.plan import AS_WRITTEN
from topologies.studies.questions.wording import Cases, Line, joined, sections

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


def explained(question: QuestionSettings, cases: Cases) -> Iterator[Line]:
    """The answer and its cases, with the main reason after the line that introduces its case.

    The main reason is that of the weakest choice, in the first case that has a reason.
    """
    reasons = {case: list(_clauses(question.in_case(case), choices)) for case, choices in cases.items()}
    is_explained = False
    for line, names in sections(question, cases):
        yield line
        cases_with_reason = [name for name in names if reasons[name]]
        if cases_with_reason and not is_explained:
            is_explained = True
            case = cases_with_reason[0]
            main_reason = reasons[case].pop(0)
            yield "Why", _in_case(case, main_reason, named=len(names) > 1)
    more = [_in_case(case, clause, named=case != AS_WRITTEN) for case in cases for clause in reasons[case]]
    if more:
        yield "More reasons", "\n".join(more)


def _in_case(case: str, clause: str, *, named: bool) -> str:
    if case == AS_WRITTEN:
        if named:
            clause = f"in this setup, {clause}"
        return sentence(clause)
    return f"With {case}, {clause}." if named else f"In that case, {clause}."


def _clauses(question: QuestionSettings, choices: Sequence[Contender]) -> Iterator[str]:
    for figure in deciding_names(question):
        stem, _, _ = figure.partition("_of_")
        if stem in _EXPLAINED:
            rate_column, reason_column = _EXPLAINED[stem]
            yield from _shortfalls(choices, rate_column, reason_column)
            break
    if question.answer_kind != "bottleneck":
        limits = {choice.name: main_limit(choice.runs) for choice in choices}
        for limit in dict.fromkeys(filter(None, limits.values())):
            names = [name for name in limits if limits[name] == limit]
            whose = f"for {joined(names)}, " if len(names) < len(choices) else ""
            yield f"{whose}the bottleneck is {limit}"


def _shortfalls(choices: Sequence[Contender], column: str, reason_column: str) -> Iterator[str]:
    """Say why the worst run of each choice stayed below 100 %, the weakest choice first."""
    rate = criterion(column)
    word = "available" if column.endswith("availability") else "on time"
    for choice in sorted(choices, key=lambda choice: choice.mean(rate) or 0.0):
        measured = choice.having(rate)
        if not measured:
            continue
        run, value = _worst_run(choice, choices, rate)
        reason = run.row.get(reason_column)
        if reason and rate.differs([1.0, value]):
            subject = "the worst run" if len(measured) > 1 else "the run"
            if len(choices) > 1:
                subject += f" of {choice.name}"
            yield f"{subject} was {rate.format(value)} {word}: {reason}"


def _worst_run(choice: Contender, choices: Sequence[Contender], rate: Criterion) -> tuple[RunRow, float]:
    """The choice's run with the lowest rate, and that rate.

    Of equally bad runs, the one in which other choices did best shows this choice's own weakness.
    """
    best_by_seed: dict[int, float] = {}
    for other in choices:
        for run, value in other.having(rate):
            best_by_seed[run.seed] = max(value, best_by_seed.get(run.seed, value))

    def worst_first(measurement: tuple[RunRow, float]) -> tuple[float, float]:
        run, value = measurement
        return value, -best_by_seed[run.seed]

    return min(choice.having(rate), key=worst_first)
