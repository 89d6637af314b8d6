"""The `[expect]` table: conditions on the columns of `summary.csv` (docs/results.md)."""

from __future__ import annotations

import operator
import re
from collections.abc import Callable, Mapping
from math import isfinite
from typing import Any, NamedTuple

from underlay.errors import InputError, nearest

NUMBERS = (
    "observations", "expected", "delivery_ratio", "delivery_ratio_ever", "storage_delivery_ratio",
    "outage_delivery_ratio_min", "undelivered", "latency_p50_s", "latency_p99_s", "age_mean_s", "age_peak_s",
    "age_share_above", "bytes_on_air", "bytes_per_delivered", "control_bytes_per_delivered", "setup_bytes",
    "transmissions_per_delivered", "frames_per_delivered", "redundancy", "byte_redundancy", "last_hop_max",
    "load_max_over_mean", "load_gini", "energy_mean_j", "energy_jain", "battery_energy_mean_j",
    "battery_energy_jain", "lifetime_s", "cache_hit_ratio", "origin_load_reduction", "failed",
    "survivors_delivery_ratio", "recovery_max_s", "recovered", "lost_in_outages", "tier_kept", "tier_lost",
    "tier_latency_p50_s", "tier_latency_p99_s", "tier_unavailable_s", "convergence_t50_s",
    "convergence_t90_s", "convergence_t100_s", "same_set_s", "survivors_reachable_ratio", "tier_held",
    "dead_letters", "lost", "stored_twice", "out_of_order", "stale", "not_linearizable", "unavailable_max_s",
    "link_utilisation_max", "device_utilisation_max",
    "handovers", "link_silence_max_s", "application_pause_max_s", "collisions", "link_retries",
    "not_recovered", "queue_dropped", "reordered", "availability", "storage_availability", "scheduled",
    "scheduled_ratio", "late", "under_way", "lost_on_the_way", "no_path", "never_made", "unknown_ratio",
)  # fmt: skip
BY_KIND = ("delivery_ratio_of_", "scheduled_ratio_of_")
"""These figures end in a kind of observation."""
WORDS = {
    "verdict": ("safe", "degraded", "broken", "not judged"),
    "validity": ("valid", "not verified", "invalid"),
    "fabric": ("simulation", "mininet"),
}
_OPERATORS: dict[str, Callable[[Any, Any], bool]] = {
    "==": operator.eq,
    "!=": operator.ne,
    "<=": operator.le,
    ">=": operator.ge,
    "<": operator.lt,
    ">": operator.gt,
}
_OPERATOR = re.compile("|".join(_OPERATORS))


class Condition(NamedTuple):
    """A comparison with a constant."""

    operator: str
    value: float | str

    def holds(self, actual: float | str | None) -> bool:
        """A figure that could not be computed meets no condition."""
        return actual is not None and _OPERATORS[self.operator](actual, self.value)

    def __str__(self) -> str:
        return f"{self.operator} {self.value}".removesuffix(".0")


def parse_expectations(table: Mapping[str, float | str]) -> dict[str, tuple[Condition, ...]]:
    """The conditions on each figure. Raises InputError.

    >>> [str(each) for each in parse_expectations({"latency_p50_s": "> 0, <= 0.5"})["latency_p50_s"]]
    ['> 0', '<= 0.5']
    """
    for figure in table:
        if figure not in NUMBERS and figure not in WORDS and not figure.startswith(BY_KIND):
            known = [*WORDS, *NUMBERS]
            near = nearest(figure, known)
            hint = f"did you mean {near!r}?" if near else f"one of {', '.join(known)}"
            raise InputError("unknown figure", key=f"expect.{figure}", hint=hint)
    return {
        figure: tuple(_condition(figure, part.strip()) for part in re.split(r",(?=\s*[<>=!])", str(written)))
        for figure, written in table.items()
    }


def _condition(figure: str, text: str) -> Condition:
    def invalid(hint: str) -> InputError:
        return InputError(f"{text!r} is not a valid condition", key=f"expect.{figure}", hint=hint)

    found = _OPERATOR.match(text)
    sign, value = (found[0], text[found.end() :].strip()) if found else ("==", text)
    if figure in WORDS:
        if sign not in ("==", "!=") or value not in WORDS[figure]:
            raise invalid(f"one of {', '.join(WORDS[figure])}, optionally after !=")
        return Condition(sign, value)
    try:
        number = float(value)
    except ValueError:
        raise invalid('use a number or a comparison such as ">= 0.9", with a decimal point') from None
    if not isfinite(number):
        raise invalid("the number must be finite")
    if re.search("_ratio|_share|_utilisation|availability", figure) and not 0 <= number <= 1:
        raise invalid("a ratio lies between 0 and 1")
    return Condition(sign, number)
