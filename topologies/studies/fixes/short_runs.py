"""Chooses how much of the start of a long run must be simulated to show the run's failure."""

from __future__ import annotations

from collections.abc import Iterator
from math import ceil

from topologies.metrics.ledger.totals import Reason
from topologies.metrics.summary import Summary
from topologies.spec.model import Spec
from topologies.studies.fixes.trials import Outcome, shares_of

_WINDOW_SHARES = (1 / 64, 1 / 32, 1 / 16, 1 / 8, 1 / 4)
_SAMPLES_MIN = 200
"""The fewest observations or calls in a short run. With fewer, the screening would mostly rank noise."""
_DEADLINES_MIN = 4
"""The shortest window, as a multiple of the deadline.

In a shorter window, the cool-down would clear a backlog that keeps growing in the whole run.
"""


def short_durations_s(spec: Spec, whole: Summary, figure: str) -> Iterator[int]:
    """The durations that are worth trying, the shortest first."""
    start_s, stop_s = spec.counted_s
    samples = whole.ledger.fates.scheduled
    if whole.clients and figure.startswith("client_"):
        samples = whole.clients.calls
    reason = _main_reason(whole, figure)
    for share in _WINDOW_SHARES:
        window_s = share * (stop_s - start_s)
        if share * samples < _SAMPLES_MIN or window_s < _DEADLINES_MIN * spec.deadlines.longest_s:
            continue
        # The main reason for the failure must begin within the short window.
        if reason is None or reason.start_s < start_s + window_s:
            yield ceil(start_s + window_s + spec.effective_cooldown_s)


def shows_failure(short: Outcome, stop_s: float, whole: Summary, figure: str) -> bool:
    """Whether a run that measures until `stop_s` has all of the failure, or a typical part of it."""
    if not short.kinds.issuperset(whole.ledger.by_kind):  # A night has no photographs.
        return False
    missed_in_short = 1 - short.shares.get(figure, 1)
    missed_in_whole = 1 - shares_of(whole)[figure]
    severity = missed_in_short / missed_in_whole
    reason = _main_reason(whole, figure)
    # A failure that ends within the short run weighs more there, so it has no upper limit.
    if reason and reason.end_s < stop_s:
        return severity >= 1 / 2
    return 1 / 2 <= severity <= 2


def _main_reason(summary: Summary, figure: str) -> Reason | None:
    ledger = summary.ledger
    by_figure = {"scheduled_ratio": ledger.reasons, "stored_in_time_ratio": ledger.storage_reasons}
    reasons = by_figure.get(figure)
    return reasons[0] if reasons else None
