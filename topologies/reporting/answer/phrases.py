"""Lists, ranges and sentences.

A contender is an architecture, a combination of swept settings, or both (see `ranking`). `field` is the
list of those that compete.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Hashable, Mapping, Sequence
from statistics import mode
from typing import TypeVar

from topologies.ranking.contenders import (
    MADE,
    ONGOING,
    SCHEDULED,
    SURVIVORS,
    Contender,
    Criterion,
    Rank,
    RunRow,
    ranked,
    runs_of,
    swept_keys,
)
from topologies.ranking.elimination import Standing
from topologies.ranking.ties import paired
from topologies.reporting.answer import clients
from topologies.reporting.swept_keys import settings_words
from topologies.statistics.differences import in_words, points
from underlay.wording import listed

_Finding = TypeVar("_Finding", bound=Hashable)
_RATE_UNITS = {
    SCHEDULED: "on time",
    MADE: "on time",
    SURVIVORS: "on time among survivors",
    ONGOING: "on time after faults began",
    clients.SUCCESS: "of calls answered",
}


def in_some(names: Sequence[str], everybody: Sequence[Contender]) -> str:
    """A phrase such as ` in star and gossip`. Empty if it would name every contender."""
    return f" in {listed(names, 3)}" if len(names) < len(everybody) else ""


def merged(findings: Mapping[str, _Finding], everybody: Sequence[Contender]) -> list[tuple[_Finding, str]]:
    """Each distinct finding, with the phrase of `in_some` for the contenders that have it."""
    names: dict[_Finding, list[str]] = {}
    for name, finding in findings.items():
        names.setdefault(finding, []).append(name)
    return [(finding, in_some(its_names, everybody)) for finding, its_names in names.items()]


def rate_unit(rate: Criterion) -> str:
    """The words that follow a percentage."""
    return _RATE_UNITS[rate]


def amount_of(amount: str, figure: Criterion) -> str:
    """Say what an amount measures: `80 % on time`, or `storage unavailability 3 s`."""
    return f"{amount} {rate_unit(figure)}" if figure in _RATE_UNITS else f"{figure.noun} {amount}"


def span(values: Sequence[float], figure: Criterion) -> str:
    """Format the range of the values, such as `74 %` or `74 % to 80 %`."""
    lowest = figure.format(min(values))
    highest = figure.format(max(values))
    return lowest if lowest == highest else f"{lowest} to {highest}"


def means(field: Sequence[Contender], figure: Criterion) -> str:
    return span([rank.mean for rank in ranked(field, figure)], figure)


def mean_with_kind(rank: Rank, figure: Criterion) -> str:
    """Format a mean. If the contenders have different worst kinds, name this one's: `6 % (photograph)`."""
    amount = figure.format(rank.mean)
    if figure.kinds and not figure.kind:
        return f"{amount} ({rank.contender.worst_of(figure).kind})"
    return amount


def mean_of_each(field: Sequence[Contender], figure: Criterion) -> list[str]:
    """The distinct means and who has them, the best first: `100 % in star and gossip`, `80 % in caching`."""
    names: dict[str, list[str]] = {}
    for rank in ranked(field, figure):
        names.setdefault(mean_with_kind(rank, figure), []).append(rank.name)
    return [f"{amount} in {listed(its_names, len(its_names))}" for amount, its_names in names.items()]


def worst_kind_note(contender: Contender, worst: Criterion | None) -> str:
    """The rate of the contender's worst kind, such as ` (photograph 6 %)`. Empty if it is the pooled one."""
    if worst is None or worst.pooled is None:
        return ""
    amount = means([contender], worst)
    if amount == means([contender], worst.pooled):
        return ""
    return f" ({contender.worst_of(worst).kind} {amount})"


def names_by_rates(
    field: Sequence[Contender], rate: Criterion, worst: Criterion | None
) -> dict[tuple[str, str], list[str]]:
    """Who has each distinct rate and `worst_kind_note`, the best first."""
    names: dict[tuple[str, str], list[str]] = {}
    for contender, _ in ranked(field, worst or rate):
        rates = (means([contender], rate), worst_kind_note(contender, worst))
        names.setdefault(rates, []).append(contender.name)
    return names


def rates_of(field: Sequence[Contender], rate: Criterion, unit: str, worst: Criterion | None = None) -> str:
    """The rate that all have, or else that of each: `100 % on time in star, 98 % in gossip`.

    Many settings of a sweep get a range, because a sentence names only a few.
    """
    names = names_by_rates(field, rate, worst)
    if len(names) > 1 and len(field) > 3 and swept_keys(runs_of(field)):
        return f"{means(field, rate)} {unit}"
    parts: list[str] = []
    for (amount, note), its_names in names.items():
        where = f" in {listed(its_names, len(its_names))}" if len(names) > 1 else ""
        parts.append(f"{amount}{where}{note}" if parts else f"{amount} {unit}{where}{note}")
    return ", ".join(parts)


def sentence(clause: str) -> str:
    """Capitalize a clause and add a full stop. A leading spec key or setting keeps its case.

    >>> sentence("star wins"), sentence("hosts=3 wins")
    ('Star wins.', 'hosts=3 wins.')
    """
    initial = clause[0]
    begins_with_plain_word = re.match(r"[a-z-]+([ ,:]|\. |$)", clause)
    if begins_with_plain_word:
        initial = initial.upper()
    return f"{initial}{clause[1:]}."


def because(text: str, causes: Sequence[str]) -> str:
    """Append the most common cause, if any is known."""
    known_causes = [cause for cause in causes if cause]
    return f"{text}: {mode(known_causes)}" if known_causes else text


def noun_of(criterion: Criterion, rate: Criterion) -> str:
    """What a sentence calls a criterion. `rate` is the one that ranks the contenders."""
    if criterion is rate and rate is not clients.SUCCESS:
        return "on-time rate"
    return criterion.noun


def in_contenders(some: Sequence[Contender], field: Sequence[Contender]) -> str:
    return in_some([contender.name for contender in some], field)


def delivery_verb(field: Sequence[Contender]) -> str:
    """What the contenders did with the observations that count as arrived."""
    shares = [
        run.row["finished_ratio"] / run.row["delivery_ratio_ever"] if run.row.get("finished_ratio") else 0.0
        for contender in field
        for run in contender.runs
        if run.row.get("delivery_ratio_ever")
    ]
    if not any(shares):
        return "delivered"
    return "finished" if min(shares) > 1 - 1e-3 else "delivered or finished"


def naming_in_words(runs: Sequence[RunRow], without: Sequence[str] = ()) -> Callable[[RunRow], str]:
    """Like `contenders.naming`, for sentences: `star with MTBF 20 s`. It ignores the keys in `without`."""
    keys = [key for key in swept_keys(runs) if key not in (*without, "architectures")]
    several_architectures = len({run.name for run in runs}) > 1

    def name(run: RunRow) -> str:
        settings = settings_words({key: run.settings.get(key) for key in keys})
        if settings and several_architectures:
            return f"{run.name} with {settings}"
        return settings or run.name

    return name


def lead_in_words(standing: Standing, other: Rank) -> str | None:
    """The best contender's lead over `other`, with its confidence interval. None if there is no interval."""
    criterion = standing.criterion
    best = standing.best[0]

    def signed(amount: float) -> str:
        sign = "-" if amount < 0 else ""
        return sign + criterion.format(abs(amount))

    lead = paired(best, other, criterion)
    if other is best or lead is None or lead.pairs == 1:
        return None
    return in_words(lead, best.name, other.name, points if criterion.share else signed)
