"""Resumes a network from a `Checkpoint`. Three rules keep old and new data apart:

- Clocks never go back. They include the time for which the network was down.
- Sensors pause while the network is down and never reuse a sequence number, even if the spec changes them.
- Every start has its own random streams, because nodes draw session and request ids from them.

The second rule protects data. An observation is identified by its device and sequence number, and that is
how duplicates are recognised. Sensors keep no counter on disk: the number follows from the clock and their
schedule. So the checkpoint holds the old schedule (`Numbering`), from which the next start computes the first
unused number. It then gives the new schedule the offset that makes it continue from there. For example, a
sensor with a period of 1 s has used the numbers below 100 after 100 s. Resumed with a period of 10 s, it
would count from 10 and repeat 90 ids, so it gets the offset 90.

A checkpoint's clock may be too late but never too early. That skips some numbers, which is harmless.
"""

from __future__ import annotations

import msgspec
from msgspec.structs import replace

from edge.sensors.sensor import SensorConfig, Sensors
from topologies.planning.experiment import Experiment
from topologies.spec.layout import HUB
from underlay.clock import DeviceClock
from underlay.errors import InputError
from underlay.network import seeded
from underlay.plan import Plan


class Numbering(msgspec.Struct, frozen=True):
    """How a device numbers its observations. A device that no longer has sensors keeps only its offset."""

    offset: int = 0
    sensors: tuple[SensorConfig, ...] = ()
    clock: DeviceClock = DeviceClock()

    def next_at(self, device: str, clock_s: float) -> int:
        """The first sequence number that is unused when the network's clock reads `clock_s`."""
        return self.offset + Sensors(self.sensors).count_before(device, self.clock.read(clock_s))


class Checkpoint(msgspec.Struct, frozen=True):
    """The state needed to resume a network. `topologies.running.live_networks.data_folder` stores it."""

    placement: dict[str, str | int]
    """The settings that decide which disk holds which data. They cannot change between starts."""
    starts: int
    unix_s: float
    """When the checkpoint was taken."""
    clock_s: float
    """An upper bound of the network's clock at that time."""
    downtime_s: float
    """The part of `clock_s` for which the network was down."""
    numbering: dict[str, Numbering]
    brokers: tuple[str, ...] = ()
    """The devices with the star's brokers. Empty in older checkpoints."""


def resume(experiment: Experiment, last: Checkpoint | None, unix_s: float) -> tuple[Experiment, Checkpoint]:
    """The experiment with sensors that continue after `last`, and the checkpoint of this start.

    Raises InputError if the experiment would look for the data in other places.
    """
    placement = _placement(experiment)
    if last is None:
        last = Checkpoint(placement, starts=0, unix_s=unix_s, clock_s=0.0, downtime_s=0.0, numbering={})
    elif experiment.brokers:
        last = _with_brokers(last, experiment)
        if len(last.brokers) > 1:
            experiment = replace(experiment, former_standby=last.brokers[1])
    for key, stored_value in last.placement.items():
        if placement.get(key) != stored_value:
            raise InputError(
                f"the data was stored with {stored_value!r}, and now it is {placement.get(key)!r}",
                key=key,
                hint=f"use {stored_value!r} again, or another folder",
            )
    pause_s = max(0.0, unix_s - last.unix_s)
    clock_s = last.clock_s + pause_s
    downtime_s = last.downtime_s + pause_s
    numbering = {name: Numbering(old.next_at(name, last.clock_s)) for name, old in last.numbering.items()}
    clocks = {device.name: device.clock for device in experiment.topology.network.devices}
    sources = {}
    for name, sensors in experiment.sources.items():
        delayed = [replace(sensor, start_s=sensor.start_s + downtime_s) for sensor in sensors]
        # JSON has no infinity, and numbers do not depend on stop_s.
        stored_sensors = tuple(replace(sensor, stop_s=0.0) for sensor in delayed)
        new = Numbering(offset=0, sensors=stored_sensors, clock=clocks[name])
        if last.starts:
            # Choose the offset at which the new schedule continues with the first unused number.
            first_unused = numbering.get(name, Numbering()).offset
            new = replace(new, offset=first_unused - new.next_at(name, clock_s))
        numbering[name] = new
        sources[name] = tuple(replace(sensor, sequence_offset=new.offset) for sensor in delayed)
    checkpoint = Checkpoint(
        placement, last.starts + 1, unix_s, clock_s, downtime_s, numbering, experiment.brokers
    )
    return replace(experiment, resumed_sources=sources), checkpoint


def resumed_plan(plan: Plan, start: Checkpoint) -> Plan:
    """The plan with the clocks and the seed of this start."""
    if start.starts == 1:
        return plan
    devices = tuple(
        replace(device, clock=replace(device.clock, start_s=start.clock_s)) for device in plan.network.devices
    )
    seed = seeded(plan.seed, "start", start.starts).getrandbits(53)
    return replace(plan, seed=seed, network=replace(plan.network, devices=devices))


def _with_brokers(last: Checkpoint, experiment: Experiment) -> Checkpoint:
    """Complete an older checkpoint. Its broker was on the hub, and any standby on the first relay."""
    if last.brokers:
        return last
    topology = experiment.topology
    placement = last.placement | {"star.broker": HUB}
    return replace(last, placement=placement, brokers=(topology.hub, *topology.relays[:1]))


def _placement(experiment: Experiment) -> dict[str, str | int]:
    if experiment.spec.is_plain:
        return {"architecture": experiment.architecture}
    storage = experiment.spec.storage
    keys = ["kind"]
    if storage.kind != "sink":
        keys += ["hosts", "replicas", "gateways"]
    if storage.kind == "sharded":
        keys.append("groups")
    architecture = experiment.protocol.name if experiment.protocol else experiment.architecture
    placement: dict[str, str | int] = {"architecture": architecture, "sink": experiment.topology.sink}
    for key in keys:
        placement[f"storage.{key}"] = getattr(storage, key)
    if experiment.brokers:
        broker = experiment.brokers[0]
        placement["star.broker"] = HUB if broker == experiment.topology.hub else broker
    return placement
