"""Compares stored figures with today's, where some of the stored ones are known to be wrong.

The releases computed the figures in `CORRECTED` wrongly for some runs: they counted a different population or
a different window of time. Such a figure may change its value. Its key must stay, and so must the keys and
the kinds of value below it.
"""

from math import isclose

from tests.compat.interface import keys

CORRECTED = frozenset({
    # Verdicts, and the counts of runs that have each.
    "verdict", "sentence", "safe", "degraded", "failed", "failures", "passed", "promises_kept", "worst",
    # Intervals.
    "low", "high",
    # Availability and the age of information.
    "availability", "storage_availability", "tier_unavailable_s", "unavailable_s", "unavailable_max_s",
    "longest_s", "age", "age_mean_s", "age_peak_s", "age_share_above",
    # Outages, and who survived them.
    "effects", "lost_in_outages", "survivability", "reachable", "survivors", "survivors_delivery_ratio",
    "survivors_reachable_ratio",
    # The chart's windows, which were not whole periods of the sensors.
    "at_faults",
    # A sentence that said "cost" without a repetition of the run.
    "why_harmless",
    # Requests to caches.
    "cache", "cache_hit_ratio", "origin_load_reduction",
    # Utilisation and energy.
    "link_utilisation_max", "device_utilisation_max", "lifetime_s", "energy", "energy_mean_j", "energy_jain",
    "battery_energy_mean_j", "battery_energy_jain",
})  # fmt: skip


def changed(then, now, path=""):
    """Where a JSON document differs from the released one, as sentences. New keys are no difference."""
    if isinstance(then, dict) and isinstance(now, dict):
        found = [f"gone: {path}.{key}" for key in then if key not in now]
        for key in (key for key in then if key in now):
            found += (_reshaped if key in CORRECTED else changed)(then[key], now[key], f"{path}.{key}")
        return found
    if isinstance(then, list) and isinstance(now, list) and len(then) == len(now):
        return [text for n, item in enumerate(then) for text in changed(item, now[n], f"{path}[{n}]")]
    numbers = all(type(value) in (int, float) for value in (then, now))
    same = isclose(then, now, rel_tol=1e-6) if numbers else then == now
    return [] if same else [f"{path} was {then!r} and is {now!r}"]


def _reshaped(then, now, path):
    """The keys that are gone and the values of another kind. Null and an empty list fit every shape."""
    if isinstance(then, dict) and isinstance(now, dict):
        found = [f"gone: {path}.{key}" for key in then if key not in now]
        return found + [
            text for key in then if key in now for text in _reshaped(then[key], now[key], f"{path}.{key}")
        ]
    if isinstance(then, list) and isinstance(now, list):
        return _reshaped(then[0], now[0], f"{path}[]") if then and now else []
    if then is None or now is None or list(keys(path, then)) == list(keys(path, now)):
        return []
    return [f"{path} was {then!r} and is {now!r}"]
