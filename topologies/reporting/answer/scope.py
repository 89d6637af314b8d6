"""States the limits of a comparison: unequal conditions, excluded or late runs, and too few seeds.

A contender is an architecture, a combination of swept settings, or both (see `ranking`). Victims are the
machines that `--kill` crashes.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from topologies.checks.site_wording import ground_sentences
from topologies.deadlines import Deadlines
from topologies.formats import exact_seconds, run_time, seconds
from topologies.ranking.contenders import (
    Criterion,
    RunRow,
    contenders_of,
    grouped,
    label,
    swept_keys,
)
from topologies.reporting.answer.finishing import unequal_work
from topologies.reporting.answer.main_reasons import VARYING
from topologies.reporting.swept_keys import key_words
from underlay.wording import listed

_THROUGHPUTS = ("client_throughput_per_s", "flow_goodput_kbps")


def objections(runs: Sequence[RunRow]) -> Iterator[str]:
    """Why these runs have no fair winner."""
    keys = swept_keys(runs)
    fault_keys = [key_words(key) for key in keys if key.startswith(("fault", "random_fault"))]
    if runs[0].killed and fault_keys:
        yield f"--kill replaces the spec's faults, so the {listed(fault_keys)} was not tested"
    unequal = unequal_work(runs)
    if unequal:
        yield unequal
    window_keys = _window_keys(runs)
    if window_keys:
        names = listed([key_words(key) for key in window_keys])
        yield f"the settings of the {names} cannot be ranked, because their measurement windows differ"
    seeds = [{run.seed for run in contender.runs} for contender in contenders_of(runs)]
    shared = len(set.intersection(*seeds))
    total = len(set.union(*seeds))
    if shared < total and "seed" not in keys:
        some = f"only {shared}" if shared else "none"
        yield f"{some} of the {total} seeds ran in every case, so differences may be due to chance"


def not_covered(runs: Sequence[RunRow]) -> Iterator[str]:
    """Clauses on what the figures do not reflect: parts of the spec, or the usual protocol of its radio."""
    omissions = [run.row["unmeasured"] for run in runs if run.row.get("unmeasured")]
    if omissions:
        which = f" in {len(omissions)} of {len(runs)} runs" if len(omissions) < len(runs) else ""
        varying = f" {VARYING}" if len(set(omissions)) > 1 else ""
        if all(re.fullmatch(r"(random_fault\[\d+\](, )?)+", omission) for omission in omissions):
            yield f"a random fault never occurred during the measurement{which}"
        else:
            yield f"not measured{which}: {max(omissions, key=len)}{varying}"
    yield from _omitted_architectures(runs)


def assumptions(runs: Sequence[RunRow]) -> Iterator[str]:
    """Clauses on what a reader would otherwise take the result for."""
    if any(run.facts.private_links for run in runs):
        yield "this assumes that some radios do not share the air"
    if any(run.facts.mqtt_over_lorawan for run in runs):
        yield "star is MQTT over TCP, not plain LoRaWAN (-a star-lorawan)"


def _omitted_architectures(runs: Sequence[RunRow]) -> Iterator[str]:
    """A clause if the default architectures were compared on LoRa. All of them acknowledge or repeat."""
    are_default = {run.name for run in runs} == {"star", "caching", "gossip"}
    if are_default and any(run.facts.uses_lora for run in runs):
        yield "LoRa sensors often send each reading once; add unconfirmed to `architectures` to compare that"


def ended_early(runs: Sequence[RunRow]) -> Iterator[str]:
    """A clause if routes were still adapting to a fault when the measurement ended."""
    due_s = [run.row["routes_pending_until_s"] for run in runs if run.row.get("routes_pending_until_s")]
    if not due_s:
        return
    which = f" in {len(due_s)} of {len(runs)} runs" if len(due_s) < len(runs) else ""
    yield (
        f"the measurement ended before routes recovered{which} (due at {run_time(max(due_s), 1)}); "
        "raise duration_s"
    )


def limits(runs: Sequence[RunRow], rate: Criterion) -> Iterator[str]:
    """Clauses that say how far the answer can be trusted."""
    for text in ground_sentences(run.facts.ground for run in runs):
        yield text.removesuffix(".")
    for key in swept_keys(runs):
        if _changes_nothing(key, runs):
            reason = "no figure measures values" if _sets_values(key, runs) else "these runs may not use it"
            yield f"{key} changed no figure; {reason}"
    empty = [run for run in runs if rate.value(run.row) is None]
    if 0 < len(empty) < len(runs):
        yield f"excluded because nothing was observed: {len(empty)} of {len(runs)} runs"
    if runs[0].exact and all(_victims_never_repeat(contender.runs) for contender in contenders_of(runs)):
        yield "each set of victims ran once; packet loss would differ with another seed"
    elif len(runs) > 1 and len({run.seed for run in runs}) == 1:
        victims = " with one set of victims" if runs[0].killed else ""
        yield f"single run{victims}. Use --seeds 10 for confidence intervals"


def _victims_never_repeat(runs: Sequence[RunRow]) -> bool:
    victim_sets = {frozenset(run.killed or ()) for run in runs}
    return len(runs) > 1 and len(victim_sets) == len(runs)


def _changes_nothing(key: str, runs: Sequence[RunRow]) -> bool:
    """Whether runs that differ only in this swept key always have the same figures."""
    other_keys = [other for other in runs[0].settings if other != key]
    for group in grouped(runs, lambda run: f"{run.name} {run.seed} {run.killed} {label(run, other_keys)}"):
        # Blank the run's name, so that only its figures are compared.
        first, *others = ({**run.row, "architecture": ""} for run in group.runs)
        if not others or "bytes_on_air" not in first:  # too little is known
            return False
        if any(row != first for row in others):
            return False
    return True


def _sets_values(key: str, runs: Sequence[RunRow]) -> bool:
    """Whether the key decides which values the sensors report."""
    table, *path = key.split(".")
    if table == "sensor":
        return "range" in path
    has_wrong_values = any(run.row.get("wrong_readings") for run in runs)
    return (
        table in ("fault", "random_fault") and has_wrong_values and path[-1] in ("amount", "mode", "sensor")
    )


def _window_keys(runs: Sequence[RunRow]) -> list[str]:
    """The swept keys that move the measurement window. The deadline does so via the default cool-down."""
    deadline_keys = [key for key in swept_keys(runs) if key.endswith("deadline_s")]
    keys = [
        key for key in swept_keys(runs) if key in ("duration_s", "warmup_s", "cooldown_s", *deadline_keys)
    ]
    if not keys or keys != deadline_keys:
        return keys
    # The deadline moved the window if otherwise equal runs scheduled different numbers of observations.
    counts: dict[str, set[int | None]] = {}
    for run in runs:
        others = [key for key in run.settings if key not in keys]
        case = f"{run.name} {run.seed} {label(run, others)}"
        counts.setdefault(case, set()).add(run.row.get("scheduled"))
    window_moved = any(len(scheduled) > 1 for scheduled in counts.values())
    return keys if window_moved else []


def lateness_clauses(runs: Sequence[RunRow]) -> Iterator[str]:
    """How late the machine was in the runs that count, and what that can distort. `runs` has all runs."""
    late = [run for run in runs if run.tolerated_lateness_s is not None]
    if not late:
        return
    worst = max(late, key=lambda run: run.tolerated_lateness_s or 0.0)
    text = f"this machine was up to {seconds(worst.tolerated_lateness_s or 0.0)} late"
    if any(run.invalid for run in runs):
        text = f"in the runs that count, {text}"
    elif len(late) < len(runs):
        text += f" in {len(late)} of {len(runs)} runs"
    text += f", which is small beside the deadline of {exact_seconds(Deadlines.of_row(worst.row).shortest_s)}"
    text += ". That can distort short latencies"
    if any(run.facts.store_was_hit or run.row.get("tier_unavailable_s") for run in late):
        text += ", and the store's downtime if the nodes were short of CPU"
    if any(run.row.get(name) is not None for run in late for name in _THROUGHPUTS):
        text += ". The throughput is unreliable, because even short delays can lower it"
    yield text
