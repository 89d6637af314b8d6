"""The rows that the terminal and the report show for a lifetime study."""

from __future__ import annotations

from statistics import fmean

from topologies.longterm.results import Estimate, Outlook
from topologies.metrics.comparison import percent
from topologies.metrics.survivability import interval

MISS_RATIO = 0.05
_CAUSES = {
    "board": "broken board",
    "disk": "broken disk",
    "battery": "flat battery",
    "frost": "no charging in frost",
}
_PLURALS = {"board": "boards", "disk": "disks", "battery": "batteries"}


def result_rows(outlook: Outlook) -> dict[str, str]:
    rows = {
        "delivered on time": _with_interval(outlook.delivery_ratio),
        "in one run with nobody down": percent(outlook.healthy_ratio),
        "chance of losing stored data": _with_interval(outlook.data_loss),
    }
    rows |= {f"time down: {_CAUSES[cause]}": percent(ratio) for cause, ratio in outlook.down_ratio.items()}
    return rows | {
        f"new {_PLURALS[kind]} a year": f"{n:,.1f}" for kind, n in outlook.replaced_per_year.items()
    }


def trust_rows(outlook: Outlook) -> dict[str, str]:
    misses = [abs(check.measured - check.predicted) > MISS_RATIO for check in outlook.checks]
    missed = _with_interval(Estimate(fmean(misses), *interval(misses))) if misses else "-"
    return {
        "states in the renewal model": f"{outlook.states:,}",
        "short event runs": f"{outlook.runs:,}",
        f"predictions over {100 * MISS_RATIO:g} points off": missed,
        "margin from sampling states": f"{100 * outlook.sampling_margin:.1f} points",
        "margin from sampling histories": f"{100 * outlook.history_margin:.1f} points",
        "largest ignored rise in power": percent(outlook.power_shift_ratio),
    }


def _with_interval(estimate: Estimate) -> str:
    return f"{100 * estimate.mean:.1f} % ({100 * estimate.low:.1f} to {100 * estimate.high:.1f})"
