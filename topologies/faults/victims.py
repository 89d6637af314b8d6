"""Chooses the devices that `--kill K` crashes.

They crash together, a quarter into the counted period, and stay down. The spec's own faults are dropped.
Its cascades stay.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Sequence
from itertools import combinations, cycle, islice
from math import comb
from pathlib import Path
from typing import NamedTuple

import msgspec

from topologies.network.topology import Topology
from topologies.spec.model import FaultSettings, Spec
from underlay.errors import InputError
from underlay.network import seeded
from underlay.tracing.trace import read_trace

STRATA_MAX = 32


class FailureSet(NamedTuple):
    victims: tuple[str, ...]
    weight: float = 1.0
    """The share of all sets that this run stands for, scaled to a mean of 1."""


def crashing(spec: Spec, victims: Sequence[str]) -> Spec:
    """The spec with its faults replaced by crashes of `victims`."""
    faults = tuple(FaultSettings(at_s=kill_time_s(spec), kind="crash", device=victim) for victim in victims)
    return msgspec.structs.replace(spec, fault=faults, random_fault=())


def kill_time_s(spec: Spec) -> float:
    first_s, last_s = spec.counted_s
    return round(first_s + (last_s - first_s) / 4, 3)


def candidates(topology: Topology) -> list[str]:
    """The devices that may crash: all except sinks and storage hosts."""
    spared = {*topology.sinks, *topology.storage}
    return [device for device in topology.roles if device not in spared]


def failure_sets(
    topology: Topology, k: int, runs: int, seed: int, among: Sequence[str] = ()
) -> list[FailureSet]:
    """One set of `k` victims for each run. Their weighted mean is unbiased for the mean over all sets.

    If there are at most `runs` sets, all are used. Otherwise they are stratified by the critical devices
    that they contain, and every stratum is sampled (Cochran, Sampling Techniques, chapter 5).
    `among` replaces the usual candidates.
    """
    devices = tuple(among or candidates(topology))
    total = comb(len(devices), k)
    if total <= runs:
        return every_set(list(combinations(devices, k)), runs)
    # Allow about two runs for each stratum, and never more strata than runs.
    strata_max = min(max(2, runs // 2), runs, STRATA_MAX)
    all_sets = _Stratum(failed=(), free=devices, draws=k)
    strata = _stratify(all_sets, _critical(topology, devices), strata_max)
    rng = seeded(seed, "kill", k)
    chosen_sets = []
    run_counts = _allocate([stratum.size for stratum in strata], runs)
    for stratum, count in zip(strata, run_counts, strict=True):
        weight = runs * stratum.size / (total * count)
        drawn: dict[tuple[str, ...], None] = {}
        while len(drawn) < count:
            others = sorted(rng.sample(stratum.free, stratum.draws))
            drawn[(*stratum.failed, *others)] = None
        chosen_sets += [FailureSet(victims, weight) for victims in drawn]
    rng.shuffle(chosen_sets)  # so that the runs before an interrupt are not all of one stratum
    return chosen_sets


def check_kill(kill: int | None, topology: Topology) -> None:
    """Raises InputError unless the network has `kill` devices that may crash."""
    most = len(candidates(topology))
    if kill is not None and not 1 <= kill <= most:
        hint = f"use 1 to {most}; sinks and storage hosts are never killed"
        raise InputError(f"cannot kill {kill} devices", key="--kill", hint=hint)


def bytes_sent(trace: Path) -> Counter[str]:
    """The bytes that each device put on the air in a run."""
    sent: Counter[str] = Counter()
    for record in read_trace(trace):
        if record["event"] == "link-usage" and record["bytes_on_air"]:
            sent[record["source"]] += record["bytes_on_air"]
    return sent


def busiest_first(topology: Topology, *runs: Counter[str]) -> list[str]:
    """All candidates, by their share of the `bytes_sent`, summed over runs without failures.

    Shares give each architecture the same weight, however much it sends.
    """
    shares: defaultdict[str, float] = defaultdict(float)
    for sent in runs:
        total = sent.total()
        for device, size_bytes in sent.items():
            shares[device] += size_bytes / total
    return sorted(candidates(topology), key=lambda device: (-shares[device], device))


class _Stratum(NamedTuple):
    """All victim sets that contain every device in `failed`, plus `draws` devices chosen from `free`."""

    failed: tuple[str, ...]
    free: tuple[str, ...]
    draws: int

    @property
    def size(self) -> int:
        return comb(len(self.free), self.draws)


def every_set(sets: Sequence[tuple[str, ...]], runs: int) -> list[FailureSet]:
    """Repeat the sets in turn until there are `runs`. A set that runs more often weighs less each time."""
    rounds, extra = divmod(runs, len(sets))
    weighted_sets: list[FailureSet] = []
    for index, victims in enumerate(sets):
        repetitions = rounds + 1 if index < extra else rounds
        weighted_sets.append(FailureSet(victims, weight=runs / len(sets) / repetitions))
    return list(islice(cycle(weighted_sets), runs))


def _critical(topology: Topology, devices: Sequence[str]) -> list[str]:
    """The hub, the sinks' other neighbours, single points of failure and relays, in this order."""
    roles = topology.roles
    neighbours = topology.network.neighbours()
    ranked = (
        *(name for name in roles if roles[name] == "hub"),
        *(name for sink in topology.sinks for name in neighbours[sink]),
        *topology.single_points_of_failure(),
        *(name for name in roles if roles[name] == "relay"),
    )
    allowed = set(devices)
    return [name for name in dict.fromkeys(ranked) if name in allowed]


def _stratify(everything: _Stratum, critical: Sequence[str], most: int) -> list[_Stratum]:
    """Split the strata by one critical device after another, the largest first, until there are `most`."""
    strata = [everything]
    for device in critical:
        for stratum in sorted(strata, key=lambda stratum: -stratum.size):
            if len(strata) == most:
                return strata
            if stratum.size > 1:
                others = tuple(name for name in stratum.free if name != device)
                strata.remove(stratum)
                device_fails = _Stratum((*stratum.failed, device), others, stratum.draws - 1)
                device_survives = _Stratum(stratum.failed, others, stratum.draws)
                strata += [device_fails, device_survives]
    return strata


def _allocate(sizes: Sequence[int], runs: int) -> list[int]:
    """Divide the runs among the strata: one each, then always to the stratum with the most sets per run."""
    total = sum(sizes)
    shares = [size / total for size in sizes]
    counts = [1] * len(sizes)
    for _ in range(runs - len(sizes)):
        least_sampled = max(range(len(sizes)), key=lambda n: shares[n] / counts[n])
        counts[least_sampled] += 1
    return counts
