"""Puts a question's findings into the kind of answer that it asks for, and says which cases change it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from statistics import fmean
from typing import Literal, NamedTuple

from topologies.reporting.answer.contenders import Contender, Criterion, main_limit
from topologies.reporting.answer.phrases import listed, span
from topologies.spec.question import CASES_MAX, QuestionSettings
from topologies.statistics.differences import points
from topologies.studies.questions import findings
from topologies.studies.questions.findings import Step
from topologies.studies.questions.plan import AS_WRITTEN

Cases = Mapping[str, Sequence[Contender]]
"""The choices with their runs, by case."""
Line = tuple[str, str]
"""A heading such as `Answer`, and its sentences."""


class Change(NamedTuple):
    """What a case does to the answer."""

    heading: Literal["Answer flips", "Changes", "Undecided", "Same answer"]
    clause: str = ""


_SAME = Change("Same answer")


def lines(question: QuestionSettings, cases: Cases) -> Iterator[Line]:
    """The answer, then the further cases. Those with the same outcome share a line."""
    kinds = {"choice": _Choice, "effect": _Effect, "yes-no": _Proposal, "bottleneck": _Bottleneck}
    kind = (_Conditions if question.yes_if else kinds[question.answer_kind])(question, cases)
    yield "Answer", kind.answer()
    sharing: dict[Change, list[str]] = {}
    for case in cases:
        if case not in (AS_WRITTEN, question.baseline):
            sharing.setdefault(kind.change(case), []).append(case)
    for (heading, clause), names in sorted(sharing.items()):
        yield heading, f"With {', or '.join(names)}" + (f": {clause}." if clause else ".")


def values(choices: Sequence[Contender], figure: Criterion) -> str:
    """The means, as in `74 % for star, 100 % for caching and gossip`."""
    sharing: dict[str, list[str]] = {}
    for each in choices:
        mean, runs = each.mean(figure), len(each.having(figure))
        partial = f" (in {runs} of {len(each.runs)} runs)" if runs < len(each.runs) else ""
        text = "not measured" if mean is None else figure.format(mean) + partial
        sharing.setdefault(text, []).append(each.name)
    return ", ".join(f"{text} for {joined(names)}" for text, names in sharing.items())


def joined(names: Sequence[str]) -> str:
    return listed(names, CASES_MAX)


def sentence(clause: str) -> str:
    return f"{clause[:1].upper()}{clause[1:]}."


class _Choice:
    """Which choice is best? The other kinds replace parts of this answer."""

    def __init__(self, question: QuestionSettings, cases: Cases) -> None:
        self.question, self.cases, self.base = question, cases, cases[AS_WRITTEN]
        self.figures = findings.deciding(question)
        self.rankings = findings.rankings(question, cases)

    def answer(self) -> str:
        found = self.rankings[AS_WRITTEN]
        parts = [self.verdict(AS_WRITTEN), *map(_evidence, found.steps)]
        whose = joined(found.lacking or ["each choice"])
        parts += [f"{noun} is not measured in every run of {whose}" for noun in found.unmeasured]
        return " ".join(map(sentence, parts))

    def change(self, case: str) -> Change:
        base, other = self.rankings[AS_WRITTEN], self.rankings[case]
        if not other.is_settled and set(base.leaders) & set(other.leaders):
            return Change("Undecided", self.verdict(case))
        if (base.leaders, base.is_settled, base.all_fail) == (
            other.leaders,
            other.is_settled,
            other.all_fail,
        ):
            return _SAME
        return Change("Answer flips" if base.is_settled else "Changes", self.verdict(case))

    def verdict(self, case: str) -> str:
        found = self.rankings[case]
        names = joined(found.leaders)
        if found.all_fail:
            return "no choice works"
        if found.is_open:
            return f"no significant difference between {names}"
        if len(found.leaders) > 1:
            return f"too little data to rank {names}" if found.unmeasured else f"a draw between {names}"
        return f"the best is {names}" if len(self.base) > 1 else f"there is only {names}"


def _evidence(step: Step) -> str:
    best = span([rank.mean for rank in step.best], step.figure)
    if not step.rival:
        return f"{step.figure.noun}: {best} for each"
    return f"{step.figure.noun}: {best}, against {values([step.rival.contender], step.figure)}"


class _Proposal(_Choice):
    """Yes or no: does one choice beat the others?"""

    def answer(self) -> str:
        used = self.figures[: len(self.rankings[AS_WRITTEN].steps) or 1]
        measured = (f"{figure.noun}: {values(self.base, figure)}" for figure in used)
        return " ".join(map(sentence, (self.verdict(AS_WRITTEN), *measured)))

    def change(self, case: str) -> Change:
        before, now = (self.rankings[each].is_best(self.question.yes_if_best) for each in (AS_WRITTEN, case))
        if now is None:
            return Change("Undecided")
        return (
            _SAME
            if now == before
            else Change("Changes" if before is None else "Answer flips", self.verdict(case))
        )

    def verdict(self, case: str) -> str:
        words = {True: "yes", False: "no", None: "these runs cannot tell"}
        return words[self.rankings[case].is_best(self.question.yes_if_best)]


class _Conditions(_Choice):
    """Yes or no: do the conditions hold in every run?"""

    def answer(self) -> str:
        tests = self.question.yes_if
        if len(tests) == 1 and self.question.asks in tests:
            return sentence(self._votes(self.question.asks, self.base))
        return "\n".join(f"{asked} {sentence(self._votes(asked, self.base))}" for asked in tests)

    def change(self, case: str) -> Change:
        clauses, flips = [], False
        for asked, test in self.question.yes_if.items():
            pairs = zip(self.base, self.cases[case], strict=True)
            words = [
                (now, {findings.tally(each, test).word for each in (before, now)}) for before, now in pairs
            ]
            flips |= any(both == {"yes", "no"} for _, both in words)
            if changed := [now for now, both in words if len(both) > 1]:
                about = f" ({asked})" if len(self.question.yes_if) > 1 else ""
                clauses.append(self._votes(asked, changed) + about)
        return Change("Answer flips" if flips else "Changes", "; ".join(clauses)) if clauses else _SAME

    def _votes(self, asked: str, choices: Sequence[Contender]) -> str:
        voters: dict[str, list[str]] = {"yes": [], "no": [], "unknown": []}
        for each in choices:
            runs = findings.tally(each, self.question.yes_if[asked])
            partly = f" (in {runs.failed} of {sum(runs)} runs)" if runs.failed and runs.met else ""
            voters[runs.word].append(each.name + partly)
        everyone = [each.name for each in self.base]
        return "; ".join(
            word if names == everyone else f"{word} for {joined(names)}"
            for word, names in voters.items()
            if names
        )


class _Effect(_Choice):
    """What happens to the figures? No winner is named."""

    def answer(self) -> str:
        first, parts = self.figures[0], [self._effect(figure) for figure in self.figures]
        estimates = [found for each in self.base if (found := each.estimate(first))]
        margin = max((max(each.high - each.mean, each.mean - each.low) for each in estimates), default=0.0)
        if margin and margin > first.negligible(*(each.mean for each in estimates)):
            parts[0] += f" (uncertain by up to {points(margin) if first.share else first.format(margin)})"
        return " ".join(map(sentence, parts))

    def change(self, case: str) -> Change:
        for figure in self.figures:
            if moves := findings.moves(self.base, self.cases[case], figure, significant=True):
                ways = (f"{way} for {joined([each.name for each in moved])}" for way, moved in moves.items())
                return Change("Changes", f"the {figure.noun} {', and '.join(ways)}")
        if any(findings.moves(self.base, self.cases[case], figure) for figure in self.figures):
            return Change("Undecided", "the means change, but not significantly")
        return _SAME

    def _effect(self, figure: Criterion) -> str:
        before = {each.name: each for each in self.cases.get(self.question.baseline, ())}
        old = {name: mean for name, each in before.items() if (mean := each.mean(figure)) is not None}
        if len(old) < len(self.base):
            return f"the {figure.noun} is {values(self.base, figure)}"
        parts, steady = [], list(self.base)
        for way, moved in findings.moves(list(before.values()), self.base, figure).items():
            starts = [old[each.name] for each in moved]
            start = "" if figure.differs(starts) else f" from {figure.format(fmean(starts))}"
            parts.append(f"{way}{start} to {values(moved, figure)}")
            steady = [each for each in steady if each not in moved]
        if steady:
            parts.append(f"is {values(steady, figure)}, about as with {self.question.baseline}")
        return f"the {figure.noun} {'; it '.join(parts)}"


class _Bottleneck(_Choice):
    """Which resource is saturated?"""

    def answer(self) -> str:
        figure = self.figures[0]
        return (
            f"{sentence(self.verdict(AS_WRITTEN))} {sentence(f'{figure.noun}: {values(self.base, figure)}')}"
        )

    def change(self, case: str) -> Change:
        pairs = zip(self.base, self.cases[case], strict=True)
        if moved := [now for before, now in pairs if findings.saturated(before) != findings.saturated(now)]:
            return Change("Answer flips", self._limits(moved))
        return _SAME

    def verdict(self, case: str) -> str:
        return self._limits(self.cases[case])

    def _limits(self, choices: Sequence[Contender]) -> str:
        sharing: dict[str, list[str]] = {}
        for each in choices:
            sharing.setdefault(main_limit(each.runs) or "no resource is saturated", []).append(each.name)
        return "; ".join(
            text if len(names) == len(self.base) else f"for {joined(names)}, {text}"
            for text, names in sharing.items()
        )
