"""Draws the failures of a `[[random_fault]]`: an alternating renewal process for each target.

With a beta factor, each group has one more process, for its common causes. Every process has its own random
stream, so adding or removing a target changes no other.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from math import inf
from random import Random
from typing import NamedTuple

from topologies.build.timeline.targets import Target, Targets
from topologies.spec.faults import RandomFault
from topologies.spec.profiles import device_profile, disk_of
from underlay.errors import InputError
from underlay.faults import LoseDisk, inverse_of
from underlay.lifetimes import WEAR_OUT_SHAPE, Lifetime, bathtub

_HOUR_S = 3600.0


class Occurrence(NamedTuple):
    """Targets that fail together."""

    start_s: float
    end_s: float
    targets: Sequence[Target]


class _Law(NamedTuple):
    lifetime_s: Lifetime
    mttr_s: float | None


def draw(
    table: RandomFault, targets: Sequence[Target], known: Targets, rng: Callable[..., Random], until_s: float
) -> Iterator[Occurrence]:
    """The failures that begin before `until_s`. `rng` returns the table's random stream of a name."""
    if table.law == "disk" and table.kind in ("crash", "fail-disk"):  # The replacement is empty.
        targets = [each._replace(verbs=(*each.verbs, LoseDisk(each.name))) for each in targets]
    beta = table.beta or 0.0
    site_of = {device: site for site, members in known.sites.items() for device in members}
    groups: dict[tuple[str, str], tuple[_Law, list[Target]]] = {}
    for target in targets:
        profile, law = _law_of(table, target, known)
        group: str | None = ""
        if table.beta_group == "site":
            group = next((site_of[device] for device in target.devices if device in site_of), None)
        if beta and group is not None:
            groups.setdefault((group, profile), (law, []))[1].append(target)
            law = _Law(law.lifetime_s.thinned(1 - beta), law.mttr_s)
        yield from _renewals(table, law, [target], rng(target.name), until_s)
    for names, (law, members) in groups.items():
        common = _Law(law.lifetime_s.thinned(beta), law.mttr_s)
        yield from _renewals(table, common, members, rng("common", *names), until_s)


def _renewals(
    table: RandomFault, law: _Law, targets: Sequence[Target], rng: Random, until_s: float
) -> Iterator[Occurrence]:
    lasts = any(inverse_of(verb) is not None for verb in targets[0].verbs)
    if table.mttr_s and not lasts:
        raise InputError(f"{table.kind} has no end", key="mttr_s", hint="remove the key")
    end_s, age_s, speedup = table.from_s, table.age_s or 0.0, table.speedup or 1.0
    while (start_s := end_s + law.lifetime_s.sample(rng, age_s) / speedup) < until_s:
        end_s, age_s = start_s, 0.0
        if lasts:
            end_s += table.for_s or (rng.expovariate(1.0 / law.mttr_s) if law.mttr_s else inf)
        yield Occurrence(round(start_s, 3), round(end_s, 3), targets)


def _law_of(table: RandomFault, target: Target, known: Targets) -> tuple[str, _Law]:
    """The title of the profile that gives the law, if any, and the law."""
    if table.law is None:
        lifetime_s = bathtub(
            table.mtbf_s,
            shape=table.shape or 1.0,
            infant_ratio=table.infant_ratio or 0.0,
            infancy=table.infancy_s or 1.0,
            wear_out=table.wear_out_s,
            wear_out_shape=table.wear_out_shape or WEAR_OUT_SHAPE,
        )
        return "", _Law(lifetime_s, table.mttr_s)
    if len(target.devices) != 1:
        raise InputError(f"the profiles have no law for {table.kind}", key="law", hint="give `mtbf_s`")
    device = known.devices[target.devices[0]]
    profile = disk_of(device) if table.law == "disk" else device_profile(device.profile)
    lifetime_h = profile.lifetime_h
    if table.law == "disk" and table.kind == "rot-disk":
        lifetime_h = bathtub(disk_of(device).sector_mtbf_h)
    mttr_s = table.mttr_s or profile.mttr_h * _HOUR_S / (table.speedup or 1.0)
    return profile.title, _Law(lifetime_h.stretched(_HOUR_S), mttr_s)
