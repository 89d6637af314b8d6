"""Spreads a question's runs over the devices that its faults can hit, with the sets and weights of `--kill`.

A fault with `count` normally draws its victims from the seed, so a few seeds may never hit the hub.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import islice, permutations
from math import comb, perm
from typing import NamedTuple

from msgspec.structs import replace

from topologies.faults.victims import candidates, every_set, failure_sets
from topologies.network.topology import Topology
from topologies.spec.model import FaultSettings, Spec
from underlay.errors import InputError
from underlay.faults import KINDS
from underlay.network import seeded


class Victims(NamedTuple):
    """The devices that fail in one run."""

    devices: tuple[str, ...] = ()
    weight: float = 1.0
    exact: bool = False
    """Whether the runs together cover every possibility."""


def with_victims(spec: Spec, topology: Topology, seeds: Sequence[int]) -> Iterator[tuple[Spec, Victims]]:
    """For each seed, the spec with its victims named. Two faults never share one. Raises InputError."""
    picking_faults = [fault for fault in spec.fault if _picks_devices(fault)]
    if not picking_faults:
        yield from ((spec, Victims()) for _ in seeds)
        return
    pool = _pool(picking_faults, topology)
    count = sum(fault.count or 0 for fault in picking_faults)
    if count > len(pool):
        raise InputError(f"cannot pick {count} of {len(pool)} devices", key="fault", hint="lower `count`")
    if len(picking_faults) > 1 and perm(len(pool), count) <= len(seeds):
        # With several faults, it matters which device fails first.
        exact = True
        samples = every_set(list(permutations(pool, count)), len(seeds))
    else:
        covers_all_sets = comb(len(pool), count) <= len(seeds)
        exact = len(picking_faults) == 1 and covers_all_sets
        samples = failure_sets(topology, count, len(seeds), spec.seed, pool)
    victims_by_run = [Victims(sample.victims, sample.weight, exact) for sample in samples]
    for seed, victims in zip(seeds, victims_by_run, strict=True):
        order = list(victims.devices)
        # A sampled set does not say which fault gets which victim, so shuffle it.
        if not victims.exact:
            order = seeded(seed, "victim-order").sample(victims.devices, count)
        yield _with_named_devices(spec, order), victims


def _pool(faults: Sequence[FaultSettings], topology: Topology) -> Sequence[str]:
    """The devices from which these faults pick. Raises InputError unless they are the same for all."""
    patterns = faults[0].devices
    if any(fault.devices != patterns for fault in faults):
        hint = "give them the same `devices`, or set question.average_victims = false"
        raise InputError("the faults with `count` pick from different devices", key="fault", hint=hint)
    if patterns is None:
        return candidates(topology)
    return topology.devices(patterns, "fault.devices")


def _with_named_devices(spec: Spec, victims: Sequence[str]) -> Spec:
    """Give each fault that picks devices the next `count` victims."""
    remaining = iter(victims)
    faults = []
    for fault in spec.fault:
        if _picks_devices(fault):
            faults.append(replace(fault, devices=tuple(islice(remaining, fault.count)), count=None))
        else:
            faults.append(fault)
    return replace(spec, fault=tuple(faults))


def _picks_devices(fault: FaultSettings) -> bool:
    """Whether the fault picks random devices exactly once.

    This excludes a fault that can repeat, which picks again each time, and a fault that picks links or sites.
    """
    can_repeat = bool(fault.every_s or fault.when or fault.after)
    if not fault.count or can_repeat or fault.site:
        return False
    return KINDS[fault.kind].takes != "between"
