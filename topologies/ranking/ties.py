"""Decides whether one contender's lead over another is real. `contenders` explains the terms.

A lead can fail in two ways. If it is too small to matter, the contenders are *tied*. If it is large enough,
but other seeds might remove it, they are *undecided*. With several seeds, the confidence interval of the
difference decides that. A single seed gives no interval, so its lead must exceed an assumed noise.
Similar means with a very wide interval are undecided too.
"""

from __future__ import annotations

from collections.abc import Sequence
from math import isinf, sqrt

from topologies.figures import Viewers
from topologies.ranking.contenders import ONGOING, Criterion, Rank, sampling_of
from topologies.statistics.differences import Difference, difference, reweighted

WIDE = 5
"""Similar means count as undecided if the interval allows over this many times a negligible difference."""
MISSES_PER_BURST = 5
"""Assumed. Between seeds, rates on a crowded 802.15.4 channel had 4 to 7 times the binomial variance."""
BURST_NOISE_MAX = 0.25
"""Assumed: bursts explain a lead up to this size. A larger one has a cause such as a device out of range."""


def tied(ranks: Sequence[Rank], figure: Criterion) -> list[Rank]:
    """The best contender, and those whose means differ negligibly from its mean."""
    return [rank for rank in ranks if not figure.differs([ranks[0].mean, rank.mean])]


def may_be_chance(a: Rank, b: Rank, figure: Criterion) -> bool:
    """Whether other seeds might remove the difference between the means of A and B."""
    lead = paired(a, b, figure)
    if lead is None:
        return False
    if lead.conclusion == "one seed":
        return within_noise(a, b, figure)
    # If A and B share only some seeds, those may contradict the means.
    a_is_better = (a.mean > b.mean) == figure.more_is_better
    return lead.conclusion != ("better" if a_is_better else "worse")


def may_hide_a_difference(a: Rank, b: Rank, figure: Criterion) -> bool:
    """Whether tied means have so wide an interval that A and B may really be far apart."""
    lead = paired(a, b, figure)
    if lead is None or lead.conclusion != "undecided":
        return False
    return lead.bound > WIDE * figure.negligible(a.mean, b.mean)


def within_noise(a: Rank, b: Rank, figure: Criterion) -> bool:
    """Whether two single runs differ too little to be ranked.

    One seed gives no interval. A lead must exceed the figure's own margin, and a lead in a share also two
    standard errors. Misses are not independent: one unlucky reconnection delays several readings of a
    device. So each burst counts as one trial, which multiplies the binomial variance by the burst's size.
    Viewers' requests count singly, because they come at independent times and are the same in both runs.
    """
    gap = round(abs(a.mean - b.mean), 9)
    if not figure.share:
        return gap < figure.noise * max(a.mean, b.mean)
    counts_requests = figure.column == Viewers.viewer_fresh_ratio.name
    variance = 0.0
    for contender, share in (a, b):
        run = contender.runs[0]
        of_kind = run.facts.scheduled_by_kind.get(contender.worst_of(figure).kind)
        scheduled = of_kind or run.row.get("scheduled")
        if figure.column == ONGOING.column:
            scheduled = run.row.get("ongoing_scheduled") or scheduled
        if counts_requests:
            scheduled = run.row.get("viewer_requests")
        if of_kind and share in (0, 1):
            # One picture of one proves little, but its binomial variance is 0. Use Laplace's estimate.
            variance += (of_kind + 1) / (of_kind + 2) ** 2 / of_kind
        elif scheduled and share < 1:
            variance += share * (1 - share) / scheduled
    if gap <= BURST_NOISE_MAX and not counts_requests:
        variance *= MISSES_PER_BURST
    return gap <= max(figure.noise, 2 * sqrt(variance))


def paired(a: Rank, b: Rank, figure: Criterion) -> Difference | None:
    """A minus B over the seeds that both have. None if there is no such seed, or a mean is infinite."""
    if isinf(a.mean) or isinf(b.mean):
        return None  # an infinite difference has no confidence interval
    others = {run.seed: (run, value) for run, value in b.contender.having(figure)}
    pairs = [(run, value) for run, value in a.contender.having(figure) if run.seed in others]
    if not pairs:
        return None
    runs = [run for run, _ in pairs]
    their_pairs = [others[run.seed] for run in runs]
    their_runs = [run for run, _ in their_pairs]
    ours = [value for _, value in pairs]
    theirs = [value for _, value in their_pairs]
    weights = [run.weight for run in runs]
    their_weights = [run.weight for run in their_runs]
    sampling = sampling_of(runs)
    # If A and B were sampled differently, move the weights into the values so that pairs can be compared.
    if (weights, sampling) != (their_weights, sampling_of(their_runs)):
        ours, theirs = reweighted(ours, weights, theirs, their_weights)
        weights = [1.0] * len(runs)
        sampling = {"exact": False}
    # Times and costs vary so much with the seed that one run of each set does not settle them.
    if not figure.share or len(runs) != len(a.contender.runs):
        sampling["exact"] = False
    return difference(
        ours,
        theirs,
        weights,
        negligible=figure.negligible(a.mean, b.mean),
        share=figure.share,
        lower_is_better=not figure.more_is_better,
        sets=runs[0].row.get("survivors_sets") if figure.share else None,
        **sampling,
    )
