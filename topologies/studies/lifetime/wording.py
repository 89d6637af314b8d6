"""The answer to a lifetime study and its warnings, for both the terminal and the report."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import groupby
from math import hypot

from topologies.formats import percent
from topologies.running.grid import Condition
from topologies.statistics.differences import in_words, points
from topologies.studies.lifetime.results import Lead, LifetimeStudy, Outlook
from topologies.studies.lifetime.table import MISS_RATIO, label, missed

POOR_RATIO = 0.25
"""Predictions are poor if this share of them is missed."""


def answer(study: LifetimeStudy) -> list[str]:
    """Whole sentences. The first says who wins and why, and names a kind of data that fares otherwise."""
    first, *rest = _overall(study)
    gaps = [
        (each.healthy_ratio - ratio, kind, n)
        for n, group in enumerate(by_setting(study))
        for each in group
        for kind, ratio in each.healthy_by_kind.items()
        if max(each.healthy_by_kind.values()) - min(each.healthy_by_kind.values()) > MISS_RATIO
    ]
    if gaps:
        _, kind, n = max(gaps)
        shares = [
            f"{label(each)} {percent(each.healthy_by_kind[kind])}"
            for each in by_setting(study)[n]
            if kind in each.healthy_by_kind
        ]
        first = f"{first[:-1]}; kinds of data differ: for {kind} data with nobody down, {', '.join(shares)}."
    return [first, *rest]


def _overall(study: LifetimeStudy) -> list[str]:
    groups = by_setting(study)
    if len(groups) == 1:
        return [*_one_setting(study, groups[0]), *_disks(study.outlooks)]
    bests = [_best(group) for group in groups]
    low, *_, high = sorted(bests, key=lambda each: each.delivery_ratio.mean)
    keys = " and ".join(study.sweep)
    ends = [f"{each.delivery_ratio} for {label(each)}" for each in (low, high)]
    first = f"{'The best delivery' if study.leads else 'Delivery'} on time goes from {' to '.join(ends)}"
    if study.leads:
        winners = {lead.best for lead in study.leads}
        clear = all(lead.delivery.conclusion == "better" for lead in study.leads)
        if clear and len(winners) == 1:
            first += f"; {high.architecture} is the best at every setting of {keys}"
        else:
            first += f"; no architecture is clearly the best at every setting of {keys}"
    rest = [f"At {circumstances(group[0])}: {_one_setting(study, group)[0]}" for group in groups if group[1:]]
    return [f"{first}.", *_disks(study.outlooks), *rest]


def warnings(study: LifetimeStudy) -> Iterator[str]:
    """What makes the study less trustworthy than its table looks."""
    shares = [(each, found.mean) for each in study.outlooks if (found := missed(each))]
    if poor := [(each, share) for each, share in shares if share >= POOR_RATIO]:
        worst, share = max(poor, key=lambda pair: pair[1])
        others = f" ({len(poor) - 1} more missed at least {100 * POOR_RATIO:g} %)" * (len(poor) > 1)
        advice = "A longer duration_s or more lifetime.states narrows the intervals."
        if worst.observations and 1 / worst.observations > MISS_RATIO / 5:
            advice = f"A short run counts only {worst.observations} observations. {advice}"
        yield (
            f"WARNING: the predictions are poor. For {label(worst)}, {100 * share:.0f} % of them are over "
            f"{100 * MISS_RATIO:g} points off{others}. The means are corrected and their intervals allow for "
            f"it, but the curves over the years are unreliable. {advice}"
        )


def comparisons(study: LifetimeStudy) -> list[str]:
    """One sentence for each lead."""
    return [
        f"{Condition(lead.best, lead.settings, None).label()} against {lead.other}: "
        f"over the years, {_lead(lead)}; "
        f"with nobody down, {in_words(lead.healthy, lead.best, lead.other, more='more lifetime.states')}."
        for lead in study.leads
    ]


def by_setting(study: LifetimeStudy) -> list[list[Outlook]]:
    return [list(group) for _, group in groupby(study.outlooks, lambda outlook: outlook.settings)]


def circumstances(outlook: Outlook) -> str:
    return ", ".join(Condition("", outlook.settings, None).circumstances())


def _one_setting(study: LifetimeStudy, group: Sequence[Outlook]) -> list[str]:
    best = _best(group)
    years = best.years or study.settings.years
    span = "one year" if years == 1 else f"{years:g} years"
    first = f"Over {span}, {best.architecture} delivers {best.delivery_ratio} on time"
    leads = [lead for lead in study.leads if lead.settings == best.settings]
    if not leads:  # one architecture, or a study that stored no paired differences
        level = [
            each.architecture
            for each in group
            if each is not best and each.delivery_ratio.high >= best.delivery_ratio.low
        ]
        unclear = f" Its lead over {' and '.join(level)} is within the margin of error." * bool(level)
        return [f"{first}.{unclear}", _losses(best)]
    # The nearest architecture that is clearly worse says more than one that is level.
    main = next((lead for lead in leads if lead.delivery.conclusion == "better"), leads[0])
    if main is not leads[0]:
        first += f", not clearly more than {' and '.join(lead.other for lead in leads[: leads.index(main)])}"
    rest = [f"Also, {_lead(lead)}{_origin(lead)}." for lead in leads if lead is not main]
    return [f"{first}; {_lead(main)}{_origin(main)}.", *rest, _losses(best)]


def _lead(lead: Lead) -> str:
    return in_words(lead.delivery, lead.best, lead.other, more="more lifetime.states and histories")


def _origin(lead: Lead) -> str:
    """How much of a lead is there before anything has failed."""
    total, healthy = lead.delivery, lead.healthy
    if total.conclusion != "better":
        return ""
    gap = f"with nobody down the gap is {points(healthy.mean) if healthy.mean else 'zero'}"
    if healthy.basis == "sample":
        gap += f" ({100 * healthy.low:.1f} to {100 * healthy.high:.1f})"
    # Age adds to the lead if the rest of it exceeds what the two samples leave open.
    age = total.mean - healthy.mean > hypot(total.mean - total.low, healthy.high - healthy.mean)
    cause = {
        (True, False): "that comes from the links, and no part from age is shown",
        (True, True): "that comes from both the links and age",
        (False, True): "that comes from age",
        (False, False): "the runs cannot tell whether that comes from the links or from age",
    }[healthy.conclusion == "better", age]
    return f"; {cause}: {gap}"


def _losses(outlook: Outlook) -> str:
    links, age = 1 - outlook.healthy_ratio, outlook.healthy_ratio - outlook.delivery_ratio.mean
    text = f"With nobody down, {outlook.architecture} misses {points(links) if links else 'nothing'}"
    margin = (outlook.healthy.high - outlook.healthy.low) / 2 if outlook.healthy else 0.0
    if age <= hypot(margin, outlook.sampling_margin):
        return f"{text}; what failures and flat batteries add is within the margin of error."
    return f"{text}; failures and flat batteries cost {points(age)} more."


def _disks(outlooks: Sequence[Outlook]) -> list[str]:
    worst = max(outlooks, key=lambda each: (each.majority_loss or each.data_loss).mean)
    alike = all(
        (each.majority_loss, each.data_loss) == (worst.majority_loss, worst.data_loss) for each in outlooks
    )
    where = "" if alike else f" is highest for {label(worst)}, where it"
    if worst.majority_loss is None:
        return [f"The chance of losing all disks of some stored data{where} is {worst.data_loss}."]
    return [
        f"The chance of losing a majority of a group's disks, which ends the store's promises,{where} is "
        f"{worst.majority_loss}; that of losing all of them is {worst.data_loss}."
    ]


def _best(group: Sequence[Outlook]) -> Outlook:
    return max(group, key=lambda outlook: outlook.delivery_ratio.mean)
