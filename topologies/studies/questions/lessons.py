"""Lessons: questions with their own networks, which a bundled question asks instead of its usual cases.

A case changes one spec and keeps its choices. A lesson is a whole spec in `examples/lessons/`, so it can add
the loser's remedy as a choice, and `compare` can run it. Its `note` states what its result depends on.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from topologies.bundled import examples_folder
from topologies.ranking.contenders import Contender
from topologies.reporting.answer.phrases import sentence
from topologies.results import Comparison
from topologies.studies.questions.findings import PROJECTED, deciding
from topologies.studies.questions.plan import QuestionPlan, plan_question
from topologies.studies.questions.wording import values

LESSONS = {
    "architecture": (
        "on-batteries",
        "over-cellular",
        "hub-fails",
        "lossy-line",
        "many-viewers",
        "lost-devices",
        "herd",
        "busy-mesh",
    )
}
"""The names of the lessons, by bundled question."""
SEEDS_BESIDE_LESSONS = 3
"""The seeds of the question's own network. Only its cases need more, and they do not run with lessons."""
_TEXTBOOK = ("star", "caching", "gossip")


class Lesson(NamedTuple):
    """A lesson with its finished runs."""

    name: str
    plan: QuestionPlan
    choices: Sequence[Contender]
    comparison: Comparison

    @property
    def title(self) -> str:
        """What the lesson teaches, which is the first sentence of its background."""
        first, _, _ = self.plan.settings.background.partition(". ")
        return first.removesuffix(".") + "."


def lesson_file(name: str) -> Path:
    return examples_folder() / "lessons" / f"{name}.toml"


def plan_lesson(name: str, seeds: int | None) -> QuestionPlan:
    """Plan a lesson's runs, whose folders get its name."""
    plan = plan_question(lesson_file(name), seeds=seeds, cases=[])
    plan.runs = [replace(run, settings={"case": name}) for run in plan.runs]
    return plan


def split(comparison: Comparison, plans: Sequence[QuestionPlan]) -> Iterator[Comparison]:
    """Each plan's part of a comparison that ran the plans in this order."""
    start = 0
    for plan in plans:
        part = Comparison(comparison.folder)
        part.cases = comparison.cases[start : start + len(plan.runs)]
        start += len(plan.runs)
        yield part


def result(lesson: Lesson) -> str:
    """The situation, and for the unchanged architectures the first figure, battery life and monthly data."""
    plan, choices = lesson.plan, lesson.choices
    textbook = [choice for choice in choices if choice.name in _TEXTBOOK]
    sentences = [f"{plan.about}."]
    for position, figure in enumerate(deciding(plan.settings)):
        if position == 0 or figure.column in PROJECTED:
            sentences.append(sentence(f"{figure.noun}: {values(textbook, figure, among=choices)}"))
    return " ".join(sentences)


def rows(lesson: Lesson) -> Iterator[list[str]]:
    """A lesson's part of the table: a row for each choice, and a column for each figure."""
    figures = deciding(lesson.plan.settings)
    yield [""]
    yield [lesson.name, *(figure.noun for figure in figures)]
    for choice in lesson.choices:
        yield [f"  {choice.name}", *(values([choice], figure) for figure in figures)]
