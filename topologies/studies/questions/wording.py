"""Puts a question's findings into sentences and a table."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from topologies.formats import percent
from topologies.reporting.answer.contenders import (
    SCHEDULED,
    SURVIVORS,
    Contender,
    Criterion,
    Rank,
    main_limit,
    main_reason,
    main_storage_reason,
)
from topologies.reporting.answer.contest import listed, span
from topologies.reporting.answer.sentences import BROKEN_PROMISES
from topologies.spec.question import CASES_MAX, QuestionSettings
from topologies.statistics.differences import in_words, points
from topologies.statistics.estimates import unseen_share
from topologies.studies.questions.findings import Ranking, Step, Tally, criteria, ranking, tally
from topologies.studies.questions.plan import AS_WRITTEN

Cases = Mapping[str, Sequence[Contender]]
"""The choices with their runs, by case."""
Line = tuple[str, str]
"""A heading such as `Answer`, and its sentences."""
_DELIVERY = {
    "scheduled_ratio": SCHEDULED,
    "delivery_ratio": SCHEDULED,
    "delivery_ratio_ever": SCHEDULED,
    "undelivered": SCHEDULED,
    "survivors_delivery_ratio": SURVIVORS,
}
"""A question that one of these figures decides is told the reasons for the misses of this share."""


def lines(question: QuestionSettings, cases: Cases) -> list[Line]:
    """The answer, how sure it is, its reasons, and the cases in which it changes."""
    answer, *others = (_yes_or_no if question.yes_if else _best)(question, cases)
    deciding = [*question.figures, *(name for conditions in question.yes_if.values() for name in conditions)]
    delivery = next((_DELIVERY[name] for name in deciding if name in _DELIVERY), None)
    reasons = list(_reasons(cases[AS_WRITTEN], delivery))
    known = {main_limit(each.runs).partition(",")[0] for each in cases[AS_WRITTEN]}
    for case, choices in cases.items():
        limits = [(each.name, text) for each in choices if (text := main_limit(each.runs))]
        if new := [(name, text) for name, text in limits if text.partition(",")[0] not in known]:
            name, text = new[-1]
            reasons.append(f"At its limit in {name}, with {case}: {text}.")
    shown = [
        f"{noun[0].upper()}{noun[1:]}: {_means(cases[AS_WRITTEN], figure)}."
        for name, figure in criteria(question).items()
        if name not in question.figures and (noun := figure.noun)
    ]
    return [
        answer,
        *[("Also", " ".join(shown))] * bool(shown),
        *others[:1],
        *[("Why", " ".join(reasons))] * bool(reasons),
        *others[1:],
        *_broken(cases),
    ]


def rankings(question: QuestionSettings, cases: Cases) -> dict[str, Ranking]:
    deciding = [figure for name, figure in criteria(question).items() if name in question.figures]
    return {name: ranking(choices, deciding) for name, choices in cases.items()}


def table(question: QuestionSettings, cases: Cases) -> list[list[str]]:
    """Rows of cells. Each figure that decides has a row for each case. `*` marks whom it keeps."""
    base, found = cases[AS_WRITTEN], rankings(question, cases)
    tested = {name for conditions in question.yes_if.values() for name in conditions}
    rows = [["", *(f"{each.name}  " for each in base)]]
    for name, figure in criteria(question).items():
        if name not in question.figures and name not in tested:
            continue
        rows.append([figure.noun])
        for case, choices in cases.items():
            steps = [step for step in found[case].steps if step.figure.noun == figure.noun and step.worse]
            marked = {rank.name for step in steps for rank in (*step.best, *step.open)}
            cells = (_cell(each, figure) + (" *" if each.name in marked else "  ") for each in choices)
            rows.append([f"  {case}", *cells])
    return rows


def _cell(choice: Contender, figure: Criterion) -> str:
    mean = choice.mean(figure)
    return "-" if mean is None else figure.format(mean)


def _means(choices: Sequence[Contender], figure: Criterion) -> str:
    cells = {
        each.name: _cell(each, figure)
        + f" (only {runs} of {len(each.runs)} runs have it)" * (runs < len(each.runs))
        for each in choices
        if (runs := len(each.having(figure)))
    }
    if len(set(cells.values())) == 1 and len(cells) == len(choices):
        return min(cells.values()) + " in each" * (len(choices) > 1)
    return ", ".join(f"{name} {cell}" for name, cell in cells.items()) or "not measured"


def _best(question: QuestionSettings, cases: Cases) -> Iterator[Line]:
    found = rankings(question, cases)
    base = found.pop(AS_WRITTEN)
    yield "Answer", _sentences(base)
    yield "How sure", _certainty(base, max(len(each.runs) for each in cases[AS_WRITTEN]))
    headings = {case: _heading(base, each) for case, each in found.items()}
    for heading in ("Turns round", "Changes", "Undecided"):
        for case in (case for case in found if headings[case] == heading):
            yield heading, f"With {case}: {_sentences(found[case], base)}"
    for case in (case for case in found if not headings[case]):
        first = found[case].steps[0].figure
        yield (
            "Same winner" if len(base.leaders) == 1 else "Same answer",
            f"With {case}. In {first.noun}: {_means(cases[case], first)}.",
        )
    if base.is_open and found:
        yield "Turns round", "That cannot be said while the answer itself is in doubt; give more --seeds."
    elif base.unmeasured and found:
        yield "Turns round", "That cannot be said while the answer itself is not measured."
    elif "Turns round" not in headings.values() and "Undecided" in headings.values():
        yield "Turns round", "Perhaps in an undecided case."
    elif "Turns round" not in headings.values():
        yield "Turns round", "In none of these cases." if found else "No other case was tried."


def _heading(base: Ranking, other: Ranking) -> str:
    """The answer turns round if no former leader is left, or if a draw of all choices comes or goes."""
    if not base.is_open and not set(base.leaders) & set(other.leaders):
        return "Turns round"
    if other.is_open or other.unmeasured:
        return "Undecided"
    if base.is_draw != other.is_draw and not (base.is_open or base.unmeasured):
        return "Turns round"
    return "Changes" if list(map(_outcome, other.steps)) != list(map(_outcome, base.steps)) else ""


def _outcome(step: Step) -> tuple[str, set[str], bool]:
    return step.figure.noun, {rank.name for rank in step.best}, bool(step.open)


def _sentences(found: Ranking, base: Ranking | None = None) -> str:
    """Figures whose outcome is the same as in `base` are left out, except the last, which decides."""
    names = listed(found.leaders, CASES_MAX)
    if found.is_open:
        said = [f"The seeds do not decide between {names}."]
    elif len(found.leaders) > 1:
        said = [
            f"Nothing here decides between {names}." if found.unmeasured else f"It is a draw between {names}."
        ]
    else:
        said = [
            f"The best is {names}." if found.steps and found.steps[-1].rival else f"There is only {names}."
        ]
    narrowed = False
    known = [_outcome(step) for step in base.steps] if base else []
    shown = [step for step in found.steps if _outcome(step) not in known]
    for step in found.steps:
        if step in shown or step is found.steps[-1]:
            among = "Among the leaders, in" if narrowed else "In"
            said.append(f"{among} {step.figure.noun}, {_clause(step)}.")
        narrowed |= bool(step.rival)
    for noun in found.unmeasured:
        whose = listed(found.lacking, CASES_MAX) if found.lacking else "all"
        said.append(
            f"They cannot be compared in {noun}, which is not measured in every run of {whose}; "
            "docs/reference/figures.md says when a figure is empty."
        )
    return " ".join(said)


def _clause(step: Step) -> str:
    names, several = _names(step.best), len(step.best) > 1
    amount = span([rank.mean for rank in step.best], step.figure)
    if not step.rival:
        return f"{names} {'are alike, with' if several else 'has'} {amount}"
    others = ", ".join(f"{rank.name} {step.figure.format(rank.mean)}" for rank in (*step.open, *step.worse))
    text = f"{names} {'lead' if several else 'leads'} with {amount} ({others})"
    lag = {rank.name: abs(rank.mean - step.best[0].mean) for rank in (*step.open, *step.worse)}
    steady = [rank for rank in step.worse if any(lag[rank.name] < lag[each.name] for each in step.open)]
    return (
        f"{text}; {_names(steady)}, though nearer, is certain to trail, as it varies less" if steady else text
    )


def _certainty(found: Ranking, seeds: int) -> str:
    if seeds == 1:
        return "This is one seed, which cannot tell chance from design; give --seeds N."
    said = [_lead(step) for step in found.steps if step.lead and (step.rival or found.is_draw)]
    for step in found.steps[:-1]:
        if step.figure.share and len(step.best) > 1 and all(rank.mean == 1 for rank in step.best):
            missed = percent(round(unseen_share(seeds), 2))
            doubt = f"trouble in up to {missed} of all seeds could be missed"
            said.append(f"A perfect {step.figure.noun} is no proof: {doubt}.")
    having = {step.figure.noun: len(step.best[0].contender.having(step.figure)) for step in found.steps}
    said += [
        f"Only {runs} runs of each have a value for {noun}." for noun, runs in having.items() if runs < seeds
    ]
    return " ".join([*said, f"Means of {seeds} seeds; intervals have 95 % confidence."])


def _lead(step: Step) -> str:
    def signed(amount: float) -> str:
        return "-" * (amount < 0) + step.figure.format(abs(amount))

    assert step.lead is not None
    a, b = step.best[0].name, (step.rival or step.best[-1]).name
    show = points if step.figure.share else signed
    words = in_words(step.lead, a, b, show)
    if not step.rival and step.lead.conclusion == "undecided":
        possible = f"a difference of up to {show(step.lead.bound)} is possible"
        words = f"the means of {a} and {b} are alike, but {possible}"
    return f"In {step.figure.noun}, {words}."


def _yes_or_no(question: QuestionSettings, cases: Cases) -> Iterator[Line]:
    found = {
        case: {
            asked: {each.name: tally(each, conditions) for each in choices}
            for asked, conditions in question.yes_if.items()
        }
        for case, choices in cases.items()
    }
    base = found.pop(AS_WRITTEN)
    yield "Answer", "\n".join(f"{asked} {_votes(tallies)}" for asked, tallies in base.items())
    seeds = max(len(each.runs) for each in cases[AS_WRITTEN])
    runs = "the one run" if seeds == 1 else f"any of {seeds} runs"
    sure = f"One run is enough for a no. A yes means no exception in {runs}, and is no proof."
    tallied = (
        each for answers in (base, *found.values()) for one in answers.values() for each in one.values()
    )
    if any(each.word == "unknown" for each in tallied):
        sure += (
            " Unknown means that a run could not measure it, as when nothing arrived or no store was left."
        )
    yield "How sure", sure
    same, turned = [], False
    for case, answers in found.items():
        changed = [
            f"{asked} {_votes(differing)}"
            for asked, tallies in answers.items()
            if (
                differing := {
                    name: each for name, each in tallies.items() if each.word != base[asked][name].word
                }
            )
        ]
        turns = any(
            {each.word, base[asked][name].word} == {"yes", "no"}
            for asked, tallies in answers.items()
            for name, each in tallies.items()
        )
        turned |= turns
        if changed:
            yield "Turns round" if turns else "Changes", f"With {case}: {' '.join(changed)}"
        else:
            same.append(case)
    if same:
        yield "Same answer", f"With {'; with '.join(same)}."
    if not turned:
        yield "Turns round", "In none of these cases." if found else "No other case was tried."


def _votes(tallies: Mapping[str, Tally]) -> str:
    parts = []
    for word in ("yes", "no", "unknown"):
        names = [
            f"{name} (in {each.failed} of {sum(each)} runs, else yes)" if each.failed and each.met else name
            for name, each in tallies.items()
            if each.word == word
        ]
        if names:
            parts.append(f"{word.capitalize()} for {listed(names, CASES_MAX)}.")
    return " ".join(parts)


def _reasons(choices: Sequence[Contender], delivery: Criterion | None) -> Iterator[str]:
    """What `birdhouse why` says about the runs. Choices with the same reason share a sentence."""

    def of_misses(choice: Contender) -> str:
        return _of_misses(choice, choices, delivery) if delivery else ""

    for opening, reason_of in (
        ("Survivors' misses in" if delivery is SURVIVORS else "Misses in", of_misses),
        ("Delays in storage in", lambda choice: main_storage_reason(choice.runs)),
        ("At its limit in", lambda choice: main_limit(choice.runs)),
    ):
        sharing: dict[str, list[str]] = {}
        for each in choices:
            sharing.setdefault(reason_of(each), []).append(each.name)
        yield from (f"{opening} {listed(names)}: {text}." for text, names in sharing.items() if text)


def _of_misses(choice: Contender, choices: Sequence[Contender], delivery: Criterion) -> str:
    """The seeds in which a choice fell behind explain the difference. The others hit every choice."""
    share = choice.mean(delivery)
    if share is None or not delivery.differs([1.0, share]):
        return ""
    best: dict[int, float] = {}
    for run, value in (found for each in choices for found in each.having(delivery)):
        best[run.seed] = max(value, best.get(run.seed, 0.0))
    runs = [run for run, _ in choice.having(delivery)]
    if delivery.differs([share, max(each.mean(delivery) or 0.0 for each in choices)]):
        runs = [
            run for run, value in choice.having(delivery) if delivery.differs([value, best[run.seed]])
        ] or runs
    return main_reason(runs, of_survivors=delivery is SURVIVORS)


def _broken(cases: Cases) -> Iterator[Line]:
    """A broken promise is a bug of the protocol, so it is said whichever figures the question has."""
    for case, choices in cases.items():
        for each in choices:
            if rows := [run.row for run in each.runs if run.row.get("verdict") == "broken"]:
                what = [text for key, text in BROKEN_PROMISES.items() if any(row.get(key) for row in rows)]
                yield (
                    "Broken",
                    f"{each.name} broke a promise in {len(rows)} runs of {case!r}: {'; '.join(what)}.",
                )


def _names(ranks: Sequence[Rank]) -> str:
    return listed([rank.name for rank in ranks], CASES_MAX)
