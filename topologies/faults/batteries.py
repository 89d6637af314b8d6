"""Drains batteries by the energy of their radios, counted as in `topologies.metrics.energy`."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from math import floor

from topologies.faults.conditions import Handlers, Watch
from underlay.energy import Radio, RadioTime, energy
from underlay.errors import InputError
from underlay.network import Network
from underlay.trace import Record


@dataclass
class Battery:
    """A battery and the radio's times since it was last charged."""

    radio: Radio
    charge_j: float
    counted_until_s: float = 0.0
    on_s: float = 0.0
    transmit_s: float = 0.0
    receive_s: float = 0.0
    powered: bool = True
    empty: bool = False

    def advance(self, t_s: float) -> None:
        if self.powered:
            self.on_s += t_s - self.counted_until_s
        self.counted_until_s = t_s

    @property
    def spent_j(self) -> float:
        return energy(self.radio, RadioTime(self.on_s, self.transmit_s, self.receive_s)).total_j


def batteries_of(network: Network, devices: Collection[str], charge_ratio: float) -> dict[str, Battery]:
    """Leaves out devices on mains power or without a radio. Raises InputError if none is left."""
    found = {
        device.name: Battery(device.radio, charge_ratio * device.battery_j)
        for device in network.devices
        if device.name in devices and device.radio and device.battery_j
    }
    if not found:
        hint = "set battery_j in a [[device]] table, and use a wireless link profile"
        raise InputError("none of these devices has both a battery and a radio", key="devices", hint=hint)
    return found


class BatteryWatch:
    """Applies a `[[cascade]]` with `charge_ratio`, once a second."""

    def __init__(self, charge_ratio: float, watch: Watch) -> None:
        topology = watch.experiment.topology
        self._watch = watch
        self._tier = {*topology.sinks, *topology.storage}
        self._batteries = batteries_of(topology.network, watch.devices, charge_ratio)
        watch.run.at(1.0, self._on_second)

    def handlers(self) -> Handlers:
        return {"link-usage": self._on_usage, "fault-applied": self._on_fault}

    def _on_second(self) -> None:
        """An idle radio has no usage records, but it listens."""
        for device in self._batteries:
            self._check(device)
        self._watch.run.at(floor(self._watch.run.now()) + 1.0, self._on_second)

    def _on_usage(self, record: Record) -> None:
        source, target = record["source"], record["target"]
        if source in self._tier and target in self._tier:
            return
        if source in self._batteries:
            self._batteries[source].transmit_s += record["airtime_s"]
            self._check(source)
        if target in self._batteries:
            self._batteries[target].receive_s += record["received_s"]
            self._check(target)

    def _on_fault(self, record: Record) -> None:
        device, run = record["fault"].get("device"), self._watch.run
        if (battery := self._batteries.get(device)) is None or record.get("warning"):
            return
        if record["fault"]["fault"] == "recharge":
            battery = self._batteries[device] = Battery(battery.radio, battery.charge_j, run.now())
        battery.advance(run.now())
        battery.powered = run.state.powered(device)

    def _check(self, device: str) -> None:
        battery = self._batteries[device]
        battery.advance(self._watch.run.now())
        if not battery.empty and battery.spent_j >= battery.charge_j:
            battery.empty = True
            self._watch.fire(device, f"the radio of {device} used up {battery.charge_j:.4g} J")
