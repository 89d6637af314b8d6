"""Sensors make the same observations whatever happens to their device, and number them without gaps."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import combinations
from statistics import correlation

import pytest
from msgspec.structs import replace

from edge.observation import Observed
from edge.sensors.sensor import SensorConfig, Sensors
from edge.sensors.values import number_in
from tests.scripted import ScriptedContext
from underlay.clock import DeviceClock
from underlay.faults import AnyFault, BadSensor, Crash, Restart
from underlay.faults.kinds import SensorFault
from underlay.messages import Message, Protocol
from underlay.node import Address, Context, Node
from underlay.simulation import Simulation, plan_of

KINDS = ("temperature", "photograph", "motion", "motion-bursts")


class Listener(Node):
    """Stands for a dissemination."""

    protocol = Protocol("listener")

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        """Hears, and says nothing."""


def sensors(
    *periods: tuple[str, float], start_s: float = 0.5, stop_s: float = 60.0
) -> tuple[SensorConfig, ...]:
    return tuple(
        SensorConfig(kind, period_s, start_s, stop_s, index=n, seed=7, replay_speed=60.0)
        for n, (kind, period_s) in enumerate(periods)
    )


def generated(
    configs: Sequence[SensorConfig],
    faults: Sequence[tuple[float, AnyFault]] = (),
    clock: DeviceClock = DeviceClock(),  # noqa: B008 - frozen
) -> list[tuple[int, str, float]]:
    """(number, kind, time on the trace) of all observations of one device in 70 s."""

    def make() -> Node:
        return Sensors(tuple(configs), "listener")

    plan = plan_of(
        {"cam1": {"sensors": make, "listener": Listener}},
        [],
        faults=list(faults),
        clocks={"cam1": clock},
        duration_s=70.0,
    )
    world = Simulation.from_plan(plan)
    world.run_until(70.0)
    return [
        (int(record["id"].partition(":")[2]), record["kind"], record["t"])
        for record in world.records()
        if record["event"] == "generated"
    ]


MIXED = sensors(("temperature", 1.0), ("photograph", 7.0), ("motion", 2.0), ("motion-bursts", 3.0))


def test_observations_of_all_sensors_are_numbered_together_in_the_order_of_time() -> None:
    readings = generated(MIXED)
    assert {kind for _, kind, _ in readings} == set(KINDS)
    in_time = sorted(readings, key=lambda observation: (observation[2], observation[0]))
    assert [number for number, _, _ in in_time] == list(range(len(readings)))


def test_sensors_of_the_same_moment_are_numbered_in_their_order() -> None:
    readings = generated(sensors(("temperature", 1.0), ("humidity", 1.0), stop_s=3.0))
    assert [(number, kind) for number, kind, _ in readings] == [
        (0, "temperature"), (1, "humidity"), (2, "temperature"),
        (3, "humidity"), (4, "temperature"), (5, "humidity"),
    ]  # fmt: skip


@pytest.mark.parametrize(
    "clock", [DeviceClock(), DeviceClock(offset_s=0.2, drift_ppm=300.0)], ids=["true", "drifting"]
)
def test_a_restarted_device_resumes_its_schedule_and_numbers(clock: DeviceClock) -> None:
    whole = generated(MIXED, clock=clock)
    broken = generated(MIXED, [(20.2, Crash("cam1")), (31.7, Restart("cam1"))], clock)
    assert broken == [reading for reading in whole if not 20.2 <= reading[2] < 31.7]
    assert len(broken) < len(whole)


def test_nothing_is_observed_from_the_stop_on() -> None:
    readings = generated(sensors(("temperature", 1.0), stop_s=10.5))
    assert [round(t_s, 6) for _, _, t_s in readings] == [n + 0.5 for n in range(10)]


@pytest.mark.parametrize("jitter_s", [0.1, 1.0])
def test_jitter_is_scheduled_and_survives_restarts(jitter_s: float) -> None:
    configs = tuple(replace(base, jitter_s=jitter_s) for base in sensors(("temperature", 1), ("humidity", 1)))
    readings, due = generated(configs), Sensors(configs).schedule("cam1")
    assert readings == [(n, kind, pytest.approx(due_s, abs=1e-5)) for n, (due_s, kind) in enumerate(due)]
    late_s = [due_s - 0.5 - k for k, due_s in enumerate(s for s, kind in due if kind == "humidity")]
    assert 0 <= min(late_s) < 0.1 * jitter_s < 0.9 * jitter_s < max(late_s) < jitter_s
    for up_s in (20.55, 21.0, 21.45):
        resumed = generated(configs, [(10.0, Crash("cam1")), (up_s, Restart("cam1"))])
        assert [row[:2] for row in resumed] == [row[:2] for row in readings if not 10 <= row[2] < up_s]


def errors(device: str, kind: str, seed: int, fault: BadSensor) -> list[float]:
    """What a fault adds to each of 400 readings."""

    def values(*faults: SensorFault) -> list[float]:
        config = SensorConfig(kind, period_s=1.0, start_s=0.5, stop_s=400.0, index=0, seed=seed)
        ctx = ScriptedContext(Sensors((config,), "listener"), f"{device}/sensors")
        ctx.sensor_faults = faults
        ctx.wait(400.0)
        return [number_in(message.observation.payload) for message in ctx.take(Observed)]

    return [wrong - true for wrong, true in zip(values(SensorFault(fault, 0.0)), values(), strict=True)]


@pytest.mark.parametrize("mode", ["noise", "spikes"])
def test_each_device_kind_and_seed_has_random_errors_of_its_own(mode: str) -> None:
    series = [
        errors(device, kind, seed, BadSensor(device, mode=mode, amount=5.0))
        for device, kind, seed in [
            ("cam1", "temperature", 7),
            ("cam2", "temperature", 7),
            ("cam1", "humidity", 7),
            ("cam1", "temperature", 8),
        ]
    ]
    for one, other in combinations(series, 2):
        # For 400 independent pairs, this is four standard errors.
        assert correlation(one, other) == pytest.approx(0, abs=0.2)
