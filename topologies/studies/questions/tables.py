"""The short and the full table of a question, as rows of cells. `*` marks the leaders of a ranking.

A *choice* is one of the alternatives that the question compares. A *case* is a set of changes to the spec
under which all choices are compared; the base case, `AS_WRITTEN`, has none (see `plan`).
"""

from __future__ import annotations

from collections.abc import Sequence

from topologies.ranking.contenders import Contender, Criterion
from topologies.ranking.elimination import Standing
from topologies.spec.tables.question import QuestionSettings
from topologies.studies.questions.findings import (
    criteria,
    deciding,
    deciding_names,
    moves,
    rankings,
    reported_mean,
)
from topologies.studies.questions.plan import AS_WRITTEN
from topologies.studies.questions.wording import Cases


def table(question: QuestionSettings, cases: Cases, *, short: bool = False) -> list[list[str]]:
    """Build the rows for the deciding figures, with a column for each choice.

    The full table shows every case under all its figures. The short table always shows the base case.
    Another case is only under the figures that decide its ranking or, without a ranking, that it changes.
    """
    steps: dict[str, Sequence[Standing]] = dict.fromkeys(cases, ())
    if question.answer_kind == "choice" or question.yes_if_best:
        steps = {case: ranking.steps for case, ranking in rankings(question, cases).items()}

    def matters(case: str, figure: Criterion) -> bool:
        if steps[case]:
            return _decides(figure, steps[case])
        return case != question.baseline and bool(moves(cases[AS_WRITTEN], cases[case], figure))

    rows = [["", *(f"{choice.name}  " for choice in cases[AS_WRITTEN])]]
    for column, figure_by_case in _deciding_figures(question, cases).items():
        noun = next(iter(figure_by_case.values())).noun
        cells = {
            case: _cells(cases[case], column, figure, steps[case]) for case, figure in figure_by_case.items()
        }
        if short or len(cases) == 1:
            base = cells.pop(AS_WRITTEN, [""] * len(cases[AS_WRITTEN]))
            others = [
                [f"  with {case}", *cells[case]] for case in cells if matters(case, figure_by_case[case])
            ]
            if any(base) or others:
                rows += [[noun, *base], *others]
        else:
            rows.append([noun])
            rows += [[f"  {case}", *cells[case]] for case in cells]
    return rows


def _deciding_figures(question: QuestionSettings, cases: Cases) -> dict[str, dict[str, Criterion]]:
    """By column, the figure in each of the cases that it can decide."""
    by_column: dict[str, dict[str, Criterion]] = {}
    for case in cases:
        asked = question.in_case(case)
        if not asked.yes_if:
            for figure in deciding(asked, cases[case]):
                if figure.kinds:
                    by_column.setdefault(figure.key, {})[case] = figure
        for column, figure in criteria(asked).items():
            if column in deciding_names(asked):
                by_column.setdefault(column, {})[case] = figure
    return by_column


def _decides(figure: Criterion, steps: Sequence[Standing]) -> bool:
    """Whether the figure ruled out a choice, or was the last that the ranking tried."""
    return any(step.criterion.noun == figure.noun for step in steps if step.beaten or step is steps[-1])


def _cells(
    choices: Sequence[Contender], column: str, figure: Criterion, steps: Sequence[Standing]
) -> list[str]:
    leaders = []
    for step in steps:
        if step.criterion.noun == figure.noun and step.beaten:
            leaders += [rank.name for rank in step.leaders]
    cells = []
    for choice in choices:
        mean = choice.mean(figure) if figure.kinds else reported_mean(choice, column)
        text = "-" if mean is None else figure.format(mean)
        mark = "*" if choice.name in leaders else " "
        cells.append(f"{text} {mark}")
    return cells
