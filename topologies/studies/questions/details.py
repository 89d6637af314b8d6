"""The lines that only `--details` shows: the other figures, and how sure the answer is."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from topologies.formats import percent
from topologies.ranking.contenders import Contender
from topologies.ranking.elimination import ranking
from topologies.reporting.answer.phrases import lead_in_words, sentence
from topologies.spec.tables.question import QuestionSettings
from topologies.statistics.estimates import unseen_share
from topologies.studies.questions.findings import criteria, deciding
from topologies.studies.questions.wording import Line, values


def lines(question: QuestionSettings, choices: Sequence[Contender]) -> Iterator[Line]:
    others = [figure for name, figure in criteria(question).items() if name not in question.figures]
    if others:
        yield "Also", "\n".join(sentence(f"{figure.noun}: {values(choices, figure)}") for figure in others)
    yield "Confidence", " ".join(_confidence(question, choices))


def _confidence(question: QuestionSettings, choices: Sequence[Contender]) -> Iterator[str]:
    seeds = max(len(choice.runs) for choice in choices)
    if seeds == 1:
        yield "Single run. Use --seeds 10 for confidence intervals."
    elif question.yes_if:
        yield f"One counterexample gives a no. A yes means only that {seeds} runs found none."
    else:
        steps = ranking(choices, deciding(question, choices, ranking_only=True)).steps
        # Describe the steps that had a rival, and the last step even if it was a tie.
        for step in steps:
            if step.rival or step is steps[-1]:
                lead = lead_in_words(step, step.rival or step.best[-1])
                if lead:
                    yield f"In {step.criterion.noun}, {lead}."
        if any(step.criterion.share and step.best[-1].mean == 1 for step in steps):
            unseen = percent(round(unseen_share(seeds), 2))
            yield f"A problem in up to {unseen} of all seeds could go unnoticed."
        yield f"Means of {seeds} seeds, with 95 % confidence intervals."
