"""The dilation factors with which a plan can run on Mininet."""

from __future__ import annotations

from topologies.spec.model import Spec
from underlay.errors import InputError
from underlay.kernel.cgroups import SHARE_MIN
from underlay.plan import Plan

FACTORS = (1, 2, 3, 4, 6, 8, 12, 16, 24, 32, 48, 64)
"""What `auto` chooses from."""
SETUP_S = 8.0
"""The usual time to build a network and probe its links, at any factor."""


def allowed_factors(spec: Spec, plan: Plan) -> tuple[float, ...]:
    """The factors to choose from, in ascending order. Raises InputError if the spec's is impossible."""
    dilation = spec.fabric.dilation
    if dilation == "auto":
        return _automatic_factors(spec, plan)
    if dilation > 1 and spec.fabric.enforcer == "netem":
        raise InputError("netem runs only in real time", key="fabric.dilation", hint='use enforcer = "ether"')
    factor_max = _factor_max(plan)
    if dilation > factor_max:
        shares = plan.cpu_shares()
        problem = f"a cpu_share of {min(shares):g} would be below the kernel's minimum, {SHARE_MIN:g}"
        raise InputError(problem, key="fabric.dilation", hint=f"use at most {factor_max:g}")
    return (dilation,)


def at_least(wanted: float, factors: tuple[float, ...]) -> float:
    """The first of `factors` that reaches `wanted`, or else the last."""
    for factor in factors:
        if factor >= wanted:
            return factor
    return factors[-1]


def larger_factor(spec: Spec, plan: Plan, used: float, needed: float) -> float | None:
    """The factor to recommend after a late run, or None if `auto` has none above `used`."""
    larger = tuple(factor for factor in _automatic_factors(spec, plan) if factor > used)
    return at_least(needed, larger) if larger else None


def has_own_clocks(plan: Plan) -> bool:
    """Whether a user's program runs, whose timers dilation cannot slow down."""
    return any(program.dilated is None for device in plan.devices.values() for program in device.programs)


def _automatic_factors(spec: Spec, plan: Plan) -> tuple[float, ...]:
    if spec.fabric.enforcer == "netem" or plan.plain or has_own_clocks(plan):
        return (1,)
    factor_max = _factor_max(plan)
    return tuple(factor for factor in FACTORS if factor <= factor_max)


def _factor_max(plan: Plan) -> float:
    """Dilation divides each CPU share, and the smallest must stay at or above the kernel's minimum."""
    return max(1, min(plan.cpu_shares(), default=1.0) / SHARE_MIN)
