"""Chooses how much slower than real time an emulation runs, and repeats one that falls behind.

A larger factor gives the machine more time, but the user waits. A late attempt stops early, so too small a
factor costs less than too large a one. `auto` therefore starts in real time unless the estimated work rules
that out. The estimate is rough, and decides no result. Validity is measured by the link probes and during the
run, and a run that is late starts again with a larger factor.
"""

from __future__ import annotations

import os
import shutil
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from statistics import median
from time import process_time
from typing import NamedTuple

import msgspec

from topologies.formats import seconds
from topologies.manifest import EmulationValidity
from topologies.planning.timing.dilation_factors import allowed_factors
from topologies.rules import runs as rules
from topologies.running.parallel import worker_count
from topologies.spec.model import Spec
from underlay.diagnostics import Diagnostic
from underlay.plan import Plan

STEP_MAX = 4
"""Late frames and wake-ups multiply the factor by at most this, before it is rounded up.

Overload makes queues grow without limit, so an attempt's lateness overstates what the next one needs.
"""
MARGIN = 1.5
"""The factor is this much larger than lateness alone requires, because lateness varies."""
MESSAGE_CPU_S = 500e-6
FRAME_CPU_S = 80e-6
DEVICE_CPU_S = 700e-6
"""CPU seconds per message (both ends), per frame (in the ether), and per second of an idle device.

`bench.dilation` prints the measured cost of its runs beside this estimate.
"""
REAL_TIME_RATIO = 0.65
"""Real time is tried up to this `Load.share`. `bench.dilation calibrate` prints it beside the validity."""
LOAD_RATIO = 0.3
"""The share of the cores that a dilated run may take. Work comes in bursts, so more would queue up."""
PREVIEW_CPU_S = 0.4
PREVIEW_S_MIN = 2.0
"""The preview simulation runs for `PREVIEW_CPU_S`, and at least `PREVIEW_S_MIN` beyond the warm-up."""
_REAL_TIME = rules.NOT_DILATED(
    "this machine fell behind, and `auto` does not dilate your programs, whose timers run in real time",
    "If they have no timers, or multiply them by BIRDHOUSE_DILATION, try --dilation 4.",
)


class Attempts(NamedTuple):
    """The outcome of the last attempt at a run."""

    validity: EmulationValidity
    factor: float = 1.0
    set_aside: tuple[str, ...] = ()
    """Why each earlier attempt was discarded."""
    diagnostics: tuple[Diagnostic, ...] = ()


class Load(NamedTuple):
    """The work of one second of the experiment."""

    messages: int
    frames: int
    devices: int

    @property
    def cores(self) -> float:
        """The estimated CPU seconds."""
        return self.messages * MESSAGE_CPU_S + self.frames * FRAME_CPU_S + self.devices * DEVICE_CPU_S

    def share(self, cores: int) -> float:
        """The estimated use of these cores in real time, or of the ether's single one if that is larger."""
        return max(self.frames * FRAME_CPU_S, self.cores / cores)


Attempt = Callable[[float, bool], EmulationValidity]
"""Runs with a factor. If the second argument is true, it stops as soon as it cannot become valid."""


def emulate(
    spec: Spec, plan: Plan, folder: Path, attempt: Attempt, say: Callable[[str], None], *, repeat: bool
) -> Attempts:
    """Make attempts into `folder` until one is not late, or no larger factor is left. Raises InputError."""
    factors = allowed_factors(spec, plan)
    factor, why = _first(spec, plan, factors)
    earlier_paths = set(folder.iterdir())
    set_aside: list[str] = []
    while True:
        if factor > 1:
            notice = f"dilation {factor:g}: the run will take {seconds(factor * plan.duration_s)}"
            say(f"{notice} ({why})" if why else notice)
        may_repeat = repeat and factor < factors[-1]
        validity = attempt(factor, may_repeat)
        if not (may_repeat and validity.machine_was_late):
            if validity.machine_was_late and spec.fabric.dilation == "auto" and _has_own_clocks(plan):
                return Attempts(validity, factor, tuple(set_aside), (_REAL_TIME,))
            return Attempts(validity, factor, tuple(set_aside))
        set_aside.append(f"at dilation {factor:g}, {validity.reason}")
        # Remove what the discarded attempt wrote.
        for path in sorted(set(folder.iterdir()) - earlier_paths):
            if path.is_dir():
                shutil.rmtree(path)
            else:
                path.unlink()
        # Raise the factor in proportion to the lateness, but at least double it.
        step = min(STEP_MAX, max(2.0, MARGIN * validity.health.get("late_ratio", 1.0)))
        # The host's delay needs no cap: it is at most the whole latency, which is ten times its limit.
        step = max(step, validity.health.get("host_delay_ratio", 0.0))
        factor = _at_least(step * factor, factors)
        why = f"starting again, because {set_aside[-1]}"


def _has_own_clocks(plan: Plan) -> bool:
    return any(program.dilated is None for device in plan.devices.values() for program in device.programs)


def _first(spec: Spec, plan: Plan, factors: tuple[float, ...]) -> tuple[float, str]:
    """The factor to start with, and the reason."""
    if len(factors) == 1:
        return factors[0], ""
    load = _typical_load_in_child(plan, *spec.counted_s)
    share = load.share(worker_count())
    if share <= REAL_TIME_RATIO:
        return factors[0], ""
    why = f"for about {load.messages:,} messages and {load.frames:,} frames a second"
    return _at_least(share / LOAD_RATIO, factors), why


def _typical_load_in_child(plan: Plan, warmup_s: float, stop_s: float) -> Load:
    """Run `typical_load` in a child, so that the heap which the devices inherit stays compact.

    If the simulation fails, the load is that of the idle devices. The emulation will then show the error.
    """
    from underlay.kernel.processes import die_with_parent, fork, wait_for_exit  # needs Linux

    reading, writing = os.pipe()

    def simulate() -> None:
        die_with_parent()
        with suppress(Exception, KeyboardInterrupt):
            os.write(writing, msgspec.json.encode(typical_load(plan, warmup_s, stop_s)))

    with open(reading, "rb") as pipe:
        # Close this process's writing end after the fork, so that the read ends when the child exits.
        with open(writing, "wb"):
            pid = fork(simulate)
        data = pipe.read()
    wait_for_exit(pid)
    if data:
        return msgspec.json.decode(data, type=Load)
    return Load(messages=0, frames=0, devices=len(plan.devices))


def typical_load(plan: Plan, warmup_s: float, stop_s: float) -> Load:
    """A typical second of the measurement window, in a simulation of the run's beginning."""
    from underlay.simulation import World

    world = World(msgspec.structs.replace(plan, usage_grid=None))
    cpu_deadline_s = process_time() + PREVIEW_CPU_S
    while world.now < stop_s:
        is_long_enough = world.now >= warmup_s + PREVIEW_S_MIN
        if is_long_enough and process_time() >= cpu_deadline_s:
            break
        world.run_until(min(plan.duration_s, world.now + 1.0))
    world.finish()
    messages: Counter[float] = Counter()
    frames: Counter[float] = Counter()
    for record in world.records():
        if record["t"] <= warmup_s:
            continue
        if record["event"] == "messages-sent":
            messages[record["t"]] += record["count"]
        elif record["event"] == "link-usage":
            frames[record["t"]] += record.get("frames", 0)
    return Load(_typical_rate(messages, plan), _typical_rate(frames, plan), len(plan.devices))


def _typical_rate(counts: Counter[float], plan: Plan) -> int:
    """The median count per second. Short peaks, as after an outage, fit in the reserve of `LOAD_RATIO`."""
    return round(median(counts.values() or [0]) / plan.usage_interval_s)


def _at_least(wanted: float, factors: tuple[float, ...]) -> float:
    """The first of `factors` that reaches `wanted`, or else the last."""
    for factor in factors:
        if factor >= wanted:
            return factor
    return factors[-1]
