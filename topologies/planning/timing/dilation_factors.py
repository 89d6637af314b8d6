"""The dilation factors with which a plan can run on Mininet."""

from __future__ import annotations

from topologies.spec.model import Spec
from underlay.errors import InputError
from underlay.kernel.cgroups import SHARE_MIN
from underlay.plan import Plan

FACTORS = (1, 2, 3, 4, 6, 8, 12, 16, 24, 32, 48, 64)
"""What `auto` chooses from."""


def allowed_factors(spec: Spec, plan: Plan) -> tuple[float, ...]:
    """The factors to choose from, in ascending order. Raises InputError if the spec's is impossible."""
    dilation = spec.fabric.dilation
    shares = plan.cpu_shares()
    # Dilation divides each CPU share, and the smallest must stay at or above the kernel's minimum.
    factor_max = max(1, min(shares, default=1.0) / SHARE_MIN)
    if dilation == "auto":
        programs = (program for device in plan.devices.values() for program in device.programs)
        if spec.fabric.enforcer == "netem" or any(program.dilated is None for program in programs):
            return (1,)
        return tuple(factor for factor in FACTORS if factor <= factor_max)
    if dilation > 1 and spec.fabric.enforcer == "netem":
        raise InputError("netem runs only in real time", key="fabric.dilation", hint='use enforcer = "ether"')
    if dilation > factor_max:
        problem = f"a cpu_share of {min(shares):g} would be below the kernel's minimum, {SHARE_MIN:g}"
        raise InputError(problem, key="fabric.dilation", hint=f"use at most {factor_max:g}")
    return (dilation,)
