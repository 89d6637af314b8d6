"""Measures one network state in a short simulated run.

A state is a set of devices that are down. It usually lasts hours or days, whereas routes and protocols adapt
in seconds. So the model takes delivery as constant within a state, and measures it after the network has
adapted. This leaves out the moments after a failure, and the backlog that arrives late after a repair.

The run is the spec without its faults and jobs. The state's devices crash after the warm-up. Routes and
protocols then get time to settle, and the spec's counted period follows.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from msgspec.structs import replace

from topologies.manifest import EmulationValidity, FabricChoice
from topologies.metrics.delivery import Pairs
from topologies.metrics.trace_data import TraceData
from topologies.planning.experiment import Experiment, build_experiment
from topologies.planning.plan import build_plan
from topologies.planning.run_schedule import schedule_of
from topologies.running.runner import manifest_of
from topologies.spec.model import FaultSettings, Spec
from topologies.spec.route_repair import repair_s
from underlay.energy import RadioTime, energy
from underlay.errors import InputError
from underlay.simulation import Simulation
from underlay.trace import read_trace

PHASE_ATTEMPTS = 100
"""Phases with which nothing is due in the counted period are drawn again."""


class Measurement(NamedTuple):
    """Figures of the counted period."""

    scheduled: Counter[str]
    """By kind of data."""
    on_time: Counter[str]
    """By device: the observations that reached a sink by their deadline."""
    on_time_by_kind: Counter[str]
    radio_w: dict[str, float]
    written_bytes_per_s: dict[str, float]

    @property
    def ratio(self) -> float:
        return self.on_time.total() / self.scheduled.total()

    @property
    def shares(self) -> dict[str, float]:
        """What each device adds to `ratio`."""
        return {device: count / self.scheduled.total() for device, count in self.on_time.items()}


def state_spec(spec: Spec, down: tuple[str, ...]) -> Spec:
    routes_s = repair_s(spec.route_convergence_s) or 0.0
    settle_s = routes_s + spec.lifetime.settle_s
    return replace(
        spec,
        warmup_s=spec.warmup_s + settle_s,
        duration_s=spec.duration_s + settle_s,
        fault=tuple(FaultSettings(at_s=spec.warmup_s, kind="crash", device=device) for device in down),
        random_fault=(),
        cascade=(),
        job=(),
    )


def measure_state(
    spec: Spec, architecture: str, folder: Path, state: tuple[int, tuple[str, ...]]
) -> Measurement:
    """`state` is a seed and who is down. `folder` is where the spec's file names start from."""
    seed, down = state
    return measure(_rephased(build_experiment(state_spec(spec, down), architecture, folder), seed), seed)


def _rephased(experiment: Experiment, seed: int) -> Experiment:
    """Draw the sensors' phases anew for this seed. Raises InputError.

    A short run counts few observations, and the phases decide how many of each kind. With the same phases in
    every run, one accidental mix of temperatures and photographs would stand for all the years.
    """
    for attempt in range(PHASE_ATTEMPTS):
        spec = replace(experiment.spec, seed=seed + 1_000_003 * attempt)
        found = replace(experiment, resumed_sources=replace(experiment, spec=spec).sources)
        if _scheduled(found):
            return found
    raise InputError("the measurement window has no observations", key="duration_s", hint="raise it")


def _scheduled(experiment: Experiment) -> Counter[str]:
    start_s, stop_s = experiment.spec.counted_s
    due = (each for device in schedule_of(experiment).due.values() for each in device)
    return Counter(kind for due_s, kind in due if start_s <= due_s < stop_s)


def measure(experiment: Experiment, seed: int = 0) -> Measurement:
    """`seed` decides packet loss and the protocols' choices, but not the layout."""
    start_s, stop_s = experiment.spec.counted_s
    transmit, receive, written = (defaultdict[str, float](float) for _ in range(3))
    with TemporaryDirectory(prefix="birdhouse-") as name:
        folder = Path(name)
        Simulation().run(replace(build_plan(experiment), seed=seed), folder)
        chosen = FabricChoice("simulation", "simulation", "simulation", "")
        manifest_of(experiment, chosen, EmulationValidity("valid", "")).write(folder)
        pairs = Pairs.of(TraceData.of(folder), [experiment.topology.sink])
        # The summary's totals include set-up and cool-down, which years of operation do not have.
        for record in read_trace(folder / "trace.jsonl"):
            if not start_s < record["t"] <= stop_s:
                continue
            if record["event"] == "link-usage":
                transmit[record["source"]] += record["airtime_s"]
                receive[record["target"]] += record["received_s"]
            elif record["event"] == "device-usage":
                written[record["device"]] += record.get("written_bytes", 0)
    counted_s, on_time = stop_s - start_s, pairs.where(pairs.on_time[:, 0]).made
    times = {name: RadioTime(counted_s, transmit[name], receive[name]) for name in experiment.topology.roles}
    return Measurement(
        _scheduled(experiment),
        Counter(made.source for made in on_time),
        Counter(made.kind for made in on_time),
        {
            device.name: energy(device.radio, times[device.name]).total_j / counted_s
            for device in experiment.topology.network.devices
            if device.radio
        },
        {device: size / counted_s for device, size in written.items()},
    )
