"""Attributes diagnostics to the choices and cases of which they are true."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from msgspec.structs import replace

from topologies.checks.diagnose import diagnose
from topologies.reporting.diagnostics import diagnostics_of
from topologies.reporting.shown_runs import shown_runs
from topologies.results import Comparison
from topologies.studies.questions.plan import AS_WRITTEN, QuestionPlan
from underlay.diagnostics import Diagnostic, grouped


def before_runs(plan: QuestionPlan) -> Iterator[Diagnostic]:
    return _attributed(plan, lambda runs: diagnose(plan.runs[runs[0]].experiment))


def after_runs(plan: QuestionPlan, comparison: Comparison) -> Iterator[Diagnostic]:
    """Without the problems that `before_runs` reported."""
    shown = shown_runs([run.folder for run in comparison.runs])

    def new(runs: Sequence[int]) -> Iterator[Diagnostic]:
        known = {each.problem for each in diagnose(plan.runs[runs[0]].experiment)}
        return (each for each in diagnostics_of([shown[n] for n in runs]) if each.problem not in known)

    return _attributed(plan, new)


def _attributed(
    plan: QuestionPlan, of_runs: Callable[[Sequence[int]], Iterable[Diagnostic]]
) -> Iterator[Diagnostic]:
    """A further case reports only what the same choice does not have as written."""
    base = {choice: list(of_runs(runs)) for choice, runs in plan.cells[AS_WRITTEN].items()}
    yield from _with_choices(base)
    known = {(choice, each.statement) for choice, found in base.items() for each in found}
    for case, cells in plan.cells.items():
        if case != AS_WRITTEN:
            new = {
                choice: [each for each in of_runs(runs) if (choice, each.statement) not in known]
                for choice, runs in cells.items()
            }
            yield from (replace(each, cases=(case,)) for each in _with_choices(new))


def _with_choices(found: Mapping[str, Sequence[Diagnostic]]) -> Iterator[Diagnostic]:
    """Each statement once. It names its choices, unless all have it."""
    alike: dict[tuple[str, ...], dict[str, Diagnostic]] = {}
    for choice, diagnostics in found.items():
        for each in diagnostics:
            alike.setdefault(each.statement, {})[choice] = each
    for by_choice in alike.values():
        named = tuple(by_choice) if len(by_choice) < len(found) else ()
        yield from grouped(replace(each, choices=named) for each in by_choice.values())
