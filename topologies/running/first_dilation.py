"""Estimates the dilation factor that a run needs on an idle machine, from a simulation of its beginning.

The estimate is rough, and decides no result. Validity is measured by the link probes and during the run.
"""

from __future__ import annotations

import os
from bisect import bisect_right
from collections import Counter
from collections.abc import Iterable, Sequence
from contextlib import suppress
from io import BytesIO
from statistics import median
from time import process_time
from typing import NamedTuple

import msgspec

from topologies.planning.experiment import Experiment
from topologies.planning.plan import build_plan
from topologies.planning.timing.dilation_factors import allowed_factors, at_least
from topologies.running.parallel import worker_count
from topologies.running.time_budget import PlannedRun, TimeBudget
from underlay.plan import Plan
from underlay.tracing.message_log import Contents
from underlay.tracing.trace import Record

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
BURST_CPU_S_MIN = 0.01
"""Less work than this cannot saturate a node for a span of `underlay.hosting.host_time`."""
BURST_RATIO = 0.4
BURST_S = 0.005
"""A dilated burst may take this share of its latency (fitted to `make parity`), or the tolerated delay."""
PREVIEW_CPU_S = 0.4
PREVIEW_S_MIN = 2.0
"""The preview simulation runs for `PREVIEW_CPU_S`, and at least `PREVIEW_S_MIN` beyond the warm-up."""


class Load(NamedTuple):
    """The work of one second of the experiment."""

    messages: int
    frames: int
    devices: int
    burst_factor: float = 1.0
    """The factor at which the work for one observation, call or request does not delay it."""

    @property
    def cores(self) -> float:
        """The estimated CPU seconds."""
        return self.messages * MESSAGE_CPU_S + self.frames * FRAME_CPU_S + self.devices * DEVICE_CPU_S

    def share(self, cores: int) -> float:
        """The estimated use of these cores in real time, or of the ether's single one if that is larger."""
        return max(self.frames * FRAME_CPU_S, self.cores / cores)


def budget_for(experiments: Iterable[Experiment]) -> TimeBudget:
    """The time budget for emulating these experiments in this order. Raises InputError."""
    loads: dict[tuple[str, str], Load] = {}
    return TimeBudget(planned_run(experiment, loads) for experiment in experiments)


def planned_run(experiment: Experiment, loads: dict[tuple[str, str], Load] | None = None) -> PlannedRun:
    """The run with the factor to start with. `loads` lets the seeds of a spec share one simulation."""
    spec = experiment.spec
    plan = build_plan(experiment)
    factors = allowed_factors(spec, plan)
    run = PlannedRun(experiment.name, plan.duration_s, factors)
    if len(factors) == 1:
        return run
    if loads is None:
        loads = {}
    key = experiment.name, repr(msgspec.structs.replace(spec, seed=0))
    if key not in loads:
        loads[key] = _typical_load_in_child(plan, *spec.counted_s)
    load = loads[key]
    share = load.share(worker_count())
    wanted = load.burst_factor
    why = "so that bursts of messages do not delay the data"
    if share > REAL_TIME_RATIO and share / LOAD_RATIO > wanted:
        wanted = share / LOAD_RATIO
        why = f"for about {load.messages:,} messages and {load.frames:,} frames a second"
    first = at_least(wanted, factors)
    return run._replace(factors=factors[factors.index(first) :], why=why)


def has_fixed_factor(experiment: Experiment) -> bool:
    return len(allowed_factors(experiment.spec, build_plan(experiment))) == 1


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

    log = BytesIO()
    preview = msgspec.structs.replace(plan, usage_grid=None, describe_message=lambda _: Contents())
    world = World(preview, message_file=log, messages_from_s=warmup_s)
    cpu_deadline_s = process_time() + PREVIEW_CPU_S
    while world.now < stop_s:
        is_long_enough = world.now >= warmup_s + PREVIEW_S_MIN
        if is_long_enough and process_time() >= cpu_deadline_s:
            break
        world.run_until(min(plan.duration_s, world.now + 1.0))
    world.finish()
    messages: Counter[float] = Counter()
    frames: Counter[float] = Counter()
    records = [record for record in world.records() if record["t"] > warmup_s]
    for record in records:
        if record["event"] == "messages-sent":
            messages[record["t"]] += record["count"]
        elif record["event"] == "link-usage":
            frames[record["t"]] += record.get("frames", 0)
    burst_factor = _burst_factor(records, _arrivals_s(log.getvalue(), plan), world.now)
    return Load(_typical_rate(messages, plan), _typical_rate(frames, plan), len(plan.devices), burst_factor)


def _arrivals_s(log: bytes, plan: Plan) -> list[float]:
    """When messages arrived, except at devices whose speed is part of the experiment."""
    limited = {device.name for device in plan.network.devices if device.cpu_share}
    for name, device_plan in plan.devices.items():
        if any(node.runs_user_code for node in device_plan.nodes):
            limited.add(name)
    records = map(msgspec.json.decode, log.splitlines())
    return [
        record["t"] for record in records if record["event"] == "received" and record["device"] not in limited
    ]


def _burst_factor(records: Sequence[Record], arrivals_s: Sequence[float], end_s: float) -> float:
    """Predict host delay, over the same intervals as the validity check.

    A low mean load is not enough. A photograph in 100 blocks, or a reading that 100 devices repeat, causes
    all its messages while it is under way. If handling them takes longer than the links do, the machine
    decides the latency.
    """
    from underlay.emulation.verify.intervals import EVENTS, intervals

    by_event = {event: [record for record in records if record["event"] == event] for event in EVENTS}
    factor = 1.0
    for _kind, transfers in intervals(by_event, end_s):
        latency_s = median(transfer.to_s - transfer.from_s for transfer in transfers)
        work_s = MESSAGE_CPU_S * median(
            bisect_right(arrivals_s, transfer.to_s) - bisect_right(arrivals_s, transfer.from_s)
            for transfer in transfers
        )
        if work_s > max(BURST_CPU_S_MIN, latency_s):
            factor = max(factor, work_s / max(BURST_S, BURST_RATIO * latency_s))
    return factor


def _typical_rate(counts: Counter[float], plan: Plan) -> int:
    """The median count per second. Short peaks, as after an outage, fit in the reserve of `LOAD_RATIO`."""
    return round(median(counts.values() or [0]) / plan.usage_interval_s)
