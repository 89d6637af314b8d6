"""Writes a question's answer from its findings, and says which cases change that answer.

A *choice* is one of the alternatives that the question compares. A *case* is a set of changes to the spec
under which all choices are compared; the base case, `AS_WRITTEN`, has none (see `plan`).
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from itertools import product, zip_longest
from statistics import fmean
from textwrap import wrap
from typing import Literal, NamedTuple

from topologies.ranking.contenders import Contender, Criterion
from topologies.ranking.elimination import Standing
from topologies.reporting.answer.main_reasons import main_limit
from topologies.reporting.answer.phrases import sentence, span
from topologies.spec.tables.question import CASES_MAX, QuestionSettings
from topologies.statistics.differences import points
from topologies.studies.questions import findings
from topologies.studies.questions.findings import TradeOff
from topologies.studies.questions.plan import AS_WRITTEN
from underlay.wording import listed

Cases = Mapping[str, Sequence[Contender]]
"""The choices with their runs, by case."""
Line = tuple[str, str]
"""A heading such as `Answer`, and its sentences."""


class Change(NamedTuple):
    """What a case does to the answer."""

    heading: Literal["Answer flips", "Changes", "Undecided", "Same answer"]
    clause: str = ""


_SAME = Change("Same answer")


class Panel(NamedTuple):
    """One figure of some choices. `hint` says how to read it."""

    figure: Criterion
    choices: Sequence[Contender]
    hint: str = ""


class Claim(NamedTuple):
    """An answer in one case, with the figures on which it rests."""

    title: str
    panels: Sequence[Panel]


def claims(question: QuestionSettings, cases: Cases) -> dict[str, list[Claim]]:
    """What the picture shows, by case."""
    answerer = _answerer(question, cases)
    return {case: list(answerer.claims(case)) for case in cases}


def sections(question: QuestionSettings, cases: Cases) -> Iterator[tuple[Line, list[str]]]:
    """Yield the answer and then the lines about further cases, each with the names of the cases it covers.

    Cases with the same outcome share a line. If the question asks for an effect and has no baseline, the
    cases that change the figures are part of the answer itself.
    """
    answerer = _answerer(question, cases)
    cases_by_change: dict[Change, list[str]] = {}
    for case in cases:
        if case not in (AS_WRITTEN, question.baseline):
            cases_by_change.setdefault(answerer.change(case), []).append(case)
    answer = [answerer.answer()]
    covered = [AS_WRITTEN]
    lines_by_heading: dict[str, list[tuple[str, list[str]]]] = {}
    for change, names in cases_by_change.items():
        ending = f", {change.clause}." if change.clause else "."
        text = f"With {', or '.join(names)}{ending}"
        if isinstance(answerer, _Effect) and not question.baseline and change != _SAME:
            answer.append(text)
            covered += names
        else:
            lines_by_heading.setdefault(change.heading, []).append((text, names))
    yield ("Answer", "\n".join(answer)), covered
    for heading in sorted(lines_by_heading):
        for text, names in lines_by_heading[heading]:
            yield (heading, text), names


def _answerer(question: QuestionSettings, cases: Cases) -> _Choice:
    if question.yes_if:
        return _Conditions(question, cases)
    kinds = {"choice": _Choice, "effect": _Effect, "yes-no": _Proposal, "bottleneck": _Bottleneck}
    return kinds[question.answer_kind](question, cases)


def values(choices: Sequence[Contender], figure: Criterion, among: Sequence[Contender] = ()) -> str:
    """Format the means, as in `74 % for star, 100 % for caching and gossip`.

    If `choices` is a subset, pass all choices as `among`.
    """
    names_by_value: dict[str, list[str]] = {}
    for choice in choices:
        mean = choice.mean(figure)
        runs = len(choice.having(figure))
        partial = f" (in {runs} of {len(choice.runs)} runs)" if runs < len(choice.runs) else ""
        text = "not measured" if mean is None else figure.format(mean) + partial
        names_by_value.setdefault(text, []).append(choice.name)
    # Leave out the names if all choices have the same value.
    if len(names_by_value) == 1 and len(choices) >= len(among):
        (common_value,) = names_by_value
        return f"{common_value} for each" if len(choices) > 1 else common_value
    return ", ".join(f"{text} for {joined(names)}" for text, names in names_by_value.items())


def joined(names: Sequence[str]) -> str:
    return listed(names, CASES_MAX)


def wrapped(text: str, width: int) -> list[str]:
    """Wrap text without breaking a line between a number and its unit."""
    # NUL stands in for the space while the text is wrapped.
    glued = re.sub(r"(?<=\d) (?=(%|m?s|[dkMG]?B|m?J|[µm]?W|days)(?!\w))", "\0", text)
    return [row.replace("\0", " ") for row in wrap(glued, width, break_on_hyphens=False)]


class _Choice:
    """Answers which choice is best. The other kinds of answer are subclasses."""

    def __init__(self, question: QuestionSettings, cases: Cases) -> None:
        self.question = question
        self.cases = cases
        self.base = cases[AS_WRITTEN]
        self.figures = findings.deciding(question, self.base)
        self.rankings = findings.rankings(question, cases)

    def answer(self) -> str:
        ranking = self.rankings[AS_WRITTEN]
        verdict = self.verdict(AS_WRITTEN)
        others = [
            _trade_off(trade_off, ranking.steps) for trade_off in findings.trade_offs(ranking, self.figures)
        ]
        if others:
            verdict += f", but {'; '.join(others)}"
        parts = [verdict, *(_evidence(step, self.base, ranking.leaders) for step in ranking.steps)]
        if ranking.unmeasured:
            whose = joined(ranking.lacking or ["each choice"])
            parts.append(f"{ranking.unmeasured.noun} is not measured in every run of {whose}")
        return " ".join(map(sentence, parts))

    def change(self, case: str) -> Change:
        base, other = self.rankings[AS_WRITTEN], self.rankings[case]
        # The old winner may still win if it is among the leaders of an unsettled ranking.
        if not other.is_settled and set(base.leaders) & set(other.leaders):
            return Change("Undecided", self.verdict(case))
        same_status = base.is_settled == other.is_settled and base.all_fail == other.all_fail
        if base.leaders == other.leaders and same_status:
            return _SAME
        if base.is_settled:
            return Change("Answer flips", self.verdict(case))
        return Change("Changes", self.verdict(case))

    def verdict(self, case: str) -> str:
        ranking = self.rankings[case]
        names = joined(ranking.leaders)
        if ranking.all_fail:
            return "no choice works"
        if ranking.is_open:
            return f"there is no significant difference between {names}"
        if len(ranking.leaders) > 1:
            if ranking.unmeasured:
                return f"there is too little data to rank {names}"
            return f"it is a draw between {names}"
        return f"the best is {names}" if len(self.base) > 1 else f"there is only {names}"

    def claims(self, case: str) -> Iterator[Claim]:
        """Show each figure that ruled a choice out, and the last one tried, for the choices that were left.

        A choice that loses much of the data has little traffic. Its bar of traffic would look like a win.
        """
        ranking = self.rankings[case]
        remaining = self.cases[case]
        figures = findings.deciding(self.question.in_case(case), remaining, ranking_only=True)
        tried = figures[: len(ranking.steps)]
        if ranking.unmeasured:
            tried.append(ranking.unmeasured)
        panels = []
        for figure, step in zip_longest(tried, ranking.steps):
            kept = [rank.name for rank in step.leaders] if step else []
            if len(kept) < len(remaining) or figure is tried[-1]:
                hint = "higher is better" if figure.more_is_better else "lower is better"
                panels.append(Panel(figure, remaining, hint))
            remaining = [choice for choice in remaining if choice.name in kept]
        yield Claim(sentence(self.verdict(case)), panels)


def _evidence(step: Standing, choices: Sequence[Contender], leaders: Sequence[str]) -> str:
    best = span([rank.mean for rank in step.best], step.criterion)
    by_name = values([rank.contender for rank in step.best], step.criterion, choices)
    if not step.rival:
        if len(step.best) < len(choices):  # an earlier figure excluded the others
            best = by_name
        elif len(choices) > 1:
            best += " for each"
        return f"{step.criterion.noun}: {best}"
    names = [rank.name for rank in step.best]
    if len(leaders) > 1 or names != list(leaders):  # the verdict does not say whose value this is
        best = by_name
    rival = values([step.rival.contender], step.criterion, [step.best[0].contender, step.rival.contender])
    return f"{step.criterion.noun}: {best}, against {rival}"


def _trade_off(trade_off: TradeOff, steps: Sequence[Standing]) -> str:
    """Describe what a losing choice does better than the leader.

    Add the figure in which it lost, unless `_evidence` already reports that figure.
    """
    leader = steps[-1].best[0].contender
    gains = [
        f"{figure.noun} ({values([trade_off.choice], figure)}, against {values([leader], figure)})"
        for figure in trade_off.gains
    ]
    text = f"{trade_off.choice.name} is better in {joined(gains)}"
    if any(step.rival and step.rival.name == trade_off.choice.name for step in steps):
        return text
    return f"{text}, with {trade_off.excluded_by.noun} at {values([trade_off.choice], trade_off.excluded_by)}"


class _Proposal(_Choice):
    """Yes or no: does one choice beat the others?"""

    def answer(self) -> str:
        steps_taken = len(self.rankings[AS_WRITTEN].steps)
        used = self.figures[: max(steps_taken, 1)]
        measured = (f"{figure.noun}: {values(self.base, figure)}" for figure in used)
        return " ".join(map(sentence, (self.verdict(AS_WRITTEN), *measured)))

    def change(self, case: str) -> Change:
        before = self.rankings[AS_WRITTEN].is_best(self.question.yes_if_best)
        now = self.rankings[case].is_best(self.question.yes_if_best)
        if now is None:
            return Change("Undecided")
        if now == before:
            return _SAME
        clause = f"the answer is {self.verdict(case)}"
        if before is None:
            return Change("Changes", clause)
        return Change("Answer flips", clause)

    def verdict(self, case: str) -> str:
        words = {True: "yes", False: "no", None: "these runs cannot tell"}
        return words[self.rankings[case].is_best(self.question.yes_if_best)]


class _Conditions(_Choice):
    """Yes or no: do the conditions hold in every run?"""

    def answer(self) -> str:
        lines = []
        for asked in self.question.yes_if:
            sentences = [self._reply(asked, self.base), *map(sentence, self._measured(asked))]
            lines.append(" ".join(sentences))
        return "\n".join(lines)

    def claims(self, case: str) -> Iterator[Claim]:
        choices = self.cases[case]
        for asked, test in self.question.yes_if.items():
            panels = [
                Panel(figure, choices, f"must be {test[name]}".removesuffix(".0"))
                for name, figure in findings.criteria(self.question).items()
                if name in test
            ]
            yield Claim(self._reply(asked, choices), panels)

    def _reply(self, asked: str, choices: Sequence[Contender]) -> str:
        votes = sentence(self._votes(asked, choices))
        # Repeat the condition's question, unless it is the only one and is already the title.
        return votes if list(self.question.yes_if) == [self.question.asks] else f"{asked} {votes}"

    def _measured(self, asked: str) -> Iterator[str]:
        """Describe the tested figures of the choices that fail, or of all choices if none fails."""
        test = self.question.yes_if[asked]
        shown = [choice for choice in self.base if findings.tally(choice, test).failed] or self.base
        for name, figure in findings.criteria(self.question).items():
            if name in test:
                noun = figure.noun
                if any(_varies_by_seed(choice, figure) for choice in shown):
                    noun += ", on average"
                yield f"{noun}: {values(shown, figure, among=self.base)}"

    def change(self, case: str) -> Change:
        clauses = []
        flips = False
        for asked, test in self.question.yes_if.items():
            changed = []
            for before, now in zip(self.base, self.cases[case], strict=True):
                words = {findings.tally(before, test).word, findings.tally(now, test).word}
                if len(words) > 1:
                    changed.append(now)
                if words == {"yes", "no"}:
                    flips = True
            if changed:
                subject = "the answer" if len(self.question.yes_if) == 1 else f'the answer to "{asked}"'
                clauses.append(f"{subject} is {self._votes(asked, changed)}")
        if not clauses:
            return _SAME
        if flips:
            return Change("Answer flips", "; ".join(clauses))
        return Change("Changes", "; ".join(clauses))

    def _votes(self, asked: str, choices: Sequence[Contender]) -> str:
        """Format the answers, as in `yes for star; no for gossip`.

        If a choice with a no met the conditions in some runs, add the number of those runs.
        """
        tallies = {choice.name: findings.tally(choice, self.question.yes_if[asked]) for choice in choices}
        votes = []
        for word in ("yes", "no", "unknown"):
            names = [name for name, tally in tallies.items() if tally.word == word]
            if names:
                votes.append(word + self._whose(names))
        text = "; ".join(votes)
        failing = {name: tally for name, tally in tallies.items() if tally.failed}
        if not any(tally.met for tally in failing.values()):
            return text
        counts = []
        for tally in sorted(dict.fromkeys(failing.values()), reverse=True):
            runs = tally.met + tally.failed + tally.unknown
            how_often = f"in only {tally.met} of {runs} runs" if tally.met else "in no run"
            counts.append(how_often + self._whose([name for name in failing if failing[name] == tally]))
        return f"{text}. It holds {', and '.join(counts)}"

    def _whose(self, names: Sequence[str]) -> str:
        return "" if len(names) == len(self.base) else f" for {joined(names)}"


def _varies_by_seed(choice: Contender, figure: Criterion) -> bool:
    return len({value for _, value in choice.having(figure)}) > 1


class _Effect(_Choice):
    """What happens to the figures? No winner is named."""

    def answer(self) -> str:
        first = self.figures[0]
        parts = [self._effect(figure) for figure in self.figures]
        estimates = list(filter(None, (choice.estimate(first) for choice in self.base)))
        margins = [max(estimate.high - estimate.mean, estimate.mean - estimate.low) for estimate in estimates]
        margin = max(margins, default=0.0)
        if margin and margin > first.negligible(*(estimate.mean for estimate in estimates)):
            amount = points(margin) if first.share else first.format(margin)
            parts[0] += f" (uncertain by up to {amount})"
        return " ".join(map(sentence, parts))

    def change(self, case: str) -> Change:
        # Report the first figure that changes significantly, or else the first that changes at all.
        for significant, figure in product((True, False), self.figures):
            moves = findings.moves(self.base, self.cases[case], figure, significant=significant)
            if moves:
                movements = (
                    f"{direction} to {values(moved, figure, self.base)}" for direction, moved in moves.items()
                )
                clause = f"the {figure.noun} {', and '.join(movements)}"
                if significant:
                    return Change("Changes", clause)
                return Change("Undecided", f"{clause}, but that may be chance")
        return _SAME

    def claims(self, case: str) -> Iterator[Claim]:
        choices = self.cases[case]
        if case == AS_WRITTEN:
            title = self.answer()
        elif case == self.question.baseline:
            title = sentence(f"the {self.figures[0].noun} is {values(choices, self.figures[0])}")
        else:
            title = sentence(self.change(case).clause or "the result is about the same")
        yield Claim(title, [Panel(figure, choices) for figure in self.figures])

    def _effect(self, figure: Criterion) -> str:
        before = {choice.name: choice for choice in self.cases.get(self.question.baseline, ())}
        means = {name: choice.mean(figure) for name, choice in before.items()}
        baseline_means = {name: mean for name, mean in means.items() if mean is not None}
        # Without a baseline for every choice, state the values instead of their changes.
        if len(baseline_means) < len(self.base):
            where = "in this setup, " if len(self.cases) > 1 and figure is self.figures[0] else ""
            return f"{where}the {figure.noun} is {values(self.base, figure)}"
        parts: list[str] = []
        steady = list(self.base)
        for direction, moved in findings.moves(list(before.values()), self.base, figure).items():
            starts = [baseline_means[choice.name] for choice in moved]
            start = "" if figure.differs(starts) else f" from {figure.format(fmean(starts))}"
            parts.append(f"{direction}{start} to {values(moved, figure, self.base)}")
            steady = [choice for choice in steady if choice not in moved]
        if steady:
            parts.append(f"is {values(steady, figure, self.base)}, about as with {self.question.baseline}")
        return f"the {figure.noun} {'; it '.join(parts)}"


class _Bottleneck(_Choice):
    """Which resource is saturated?"""

    def answer(self) -> str:
        figure = self.figures[0]
        measured = f"{figure.noun}: {values(self.base, figure)}"
        return f"{sentence(self.verdict(AS_WRITTEN))} {sentence(measured)}"

    def change(self, case: str) -> Change:
        pairs = zip(self.base, self.cases[case], strict=True)
        moved = [now for before, now in pairs if findings.saturated(before) != findings.saturated(now)]
        if moved:
            return Change("Answer flips", self._limits(moved))
        return _SAME

    def verdict(self, case: str) -> str:
        return self._limits(self.cases[case])

    def claims(self, case: str) -> Iterator[Claim]:
        panels = [Panel(figure, self.cases[case]) for figure in self.figures]
        yield Claim(sentence(self.verdict(case)), panels)

    def _limits(self, choices: Sequence[Contender]) -> str:
        names_by_limit: dict[str, list[str]] = {}
        for choice in choices:
            names_by_limit.setdefault(main_limit(choice.runs), []).append(choice.name)
        clauses = []
        for limit, names in names_by_limit.items():
            whose = "" if len(names) == len(self.base) else f" for {joined(names)}"
            if limit:
                clauses.append(f"the limit{whose} is {limit}")
            else:
                clauses.append(f"no resource is saturated{whose}")
        return "; ".join(clauses)
