"""Feeds a trace to the energy meters and to the counters of data volume."""

from __future__ import annotations

from typing import Any

import msgspec

from topologies.manifest import DeviceInfo, Manifest
from topologies.metrics.records import reads
from topologies.metrics.records.volumes import Volumes
from underlay.faults import AnyFault
from underlay.faults.state import NetworkState
from underlay.power.energy import Board, FittedRadio, Power
from underlay.power.energy_meter import DEVICE_EVENTS, DeviceMeter, add_airtime
from underlay.support.accumulators import Tally
from underlay.tracing.trace import Record

_UNNAMED_RADIO = ""


class EnergyRecords:
    """A meter for each device that has a radio or a battery."""

    def __init__(self, manifest: Manifest) -> None:
        self.meters: dict[str, DeviceMeter] = {}
        for device in manifest.devices:
            power = _power_of(device)
            if power:
                self.meters[device.name] = DeviceMeter(power)
        self.volumes = Volumes(manifest)
        self.interval_ends_s: list[float] = []
        self._single_radio = {d.name for d in manifest.devices if d.radio and not d.power}
        self._radio_media = {medium for meter in self.meters.values() for medium in meter.wireless_media}
        """The links and channels whose traffic costs energy or counts as data volume."""
        self._airtime_s: dict[tuple[str, str], Tally] = {}
        """The airtime of each sender that other devices overhear, by (channel, sender)."""
        self._interval_s = (0.0, 0.0)
        self._state = NetworkState()

    @reads(*DEVICE_EVENTS)
    def _on_device_event(self, record: Record) -> None:
        meter = self.meters.get(record["device"])
        if meter:
            meter.on_event(record)

    @reads("fault-applied")
    def _on_fault(self, record: Record) -> None:
        device = record["fault"].get("device")
        if device in self.meters and not record.get("warning"):
            fault: Any = msgspec.convert(record["fault"], AnyFault)
            self._state.apply(fault, record.get("number"), record.get("ends"))
            self.meters[device].set_powered(record["t"], self._state.powered(device))

    @reads("usage-interval")
    def _on_interval(self, record: Record) -> None:
        self._interval_s = record["start_s"], record["t"]
        self.interval_ends_s += self._interval_s

    @reads("overheard")
    def _on_overheard(self, record: Record) -> None:
        channel = record["link"]
        self._attach(channel, *record["hearers"])
        airtime_s = self._airtime_s[channel, record["source"]] = Tally()
        for hearer in record["hearers"]:
            self.volumes.on_heard(channel, record["source"], hearer)
            if hearer not in self.meters:
                continue
            radio = self.meters[hearer].radio_on.get(channel)
            if radio:
                radio.overheard_s.append(airtime_s)

    @reads("link-usage")
    def _on_usage(self, record: Record) -> None:
        t_s = record["t"]
        medium = record["link"]
        source = record["source"]
        if self._single_radio:
            self._attach(medium, source, record["target"])
        elif medium not in self._radio_media:
            return
        over_s = self._covered_s(t_s)
        add_airtime(self.meters, record, over_s)
        if record["airtime_s"]:
            overheard_s = self._airtime_s.get((medium, source))
            if overheard_s:
                overheard_s.add(t_s, record["airtime_s"], over_s)
        self.volumes.on_link_usage(record, over_s)

    @reads("access-usage")
    def _on_access_usage(self, record: Record) -> None:
        self.volumes.on_access_usage(record, self._covered_s(record["t"]))

    def _covered_s(self, t_s: float) -> float:
        """The length of the interval that a usage record sums up."""
        start_s, end_s = self._interval_s
        return end_s - start_s if t_s == end_s else 1.0

    def _attach(self, medium: str, *devices: str) -> None:
        """Assign the medium to the devices' only radio. Older manifests have one radio for all links."""
        for name in devices:
            if name in self._single_radio:
                meter = self.meters[name]
                meter.radio_on[medium] = meter.radios[_UNNAMED_RADIO]


def _power_of(device: DeviceInfo) -> Power | None:
    if device.power or device.radio is None:
        return device.power
    return Power(Board(volts=device.radio.volts), (FittedRadio(_UNNAMED_RADIO, device.radio, ()),))
