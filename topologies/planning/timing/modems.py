"""Decides whether each sleeper switches its cellular modem off (docs/compare/energy.md#devices-that-sleep).

A modem in standby stays registered. It connects quickly, but pays for a tail after each connection and draws
`sleep_ma` all day. One that is switched off pays neither, but must attach to the network at each wake-up,
while the board waits. The choice assumes that every observation is sent. A protocol that sends less connects
less often, so its device also gets the interval above which it switches off (`edge.sleeping.cycle`).

A mean period is not enough to choose, because wake-ups that follow each other closely share a tail or an
attach. So both modes are priced over a sample of the device's own schedule. The sample ignores the run's
length, season and faults. Otherwise a longer run, or one without a fault, would describe another device.

A cellular radio's *tail* is the time for which it stays connected after its last packet.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import pairwise, product
from math import ceil, inf
from typing import NamedTuple

from msgspec.structs import replace

from edge.sensors.sensor import SensorConfig, Sensors
from topologies.deadlines import Deadlines
from topologies.network.topology import Topology
from topologies.planning.airtime import airtime_s, observation_bytes
from topologies.planning.sensing.timers import batch_period_s
from topologies.planning.timing.pace import paces
from underlay.network import Device
from underlay.paths.hops import Hop, hops_of
from underlay.paths.routes import Router
from underlay.power.energy import FittedRadio, Power
from underlay.power.sleep import Sleep
from underlay.power.sun import DAY_S

_SAMPLE_CONNECTIONS = 300
_ROUND_TRIPS = 3
"""To open a connection, have the data confirmed, and close it."""


class _Sample(NamedTuple):
    """A stretch of a sleeper's normal operation."""

    duration_s: float
    due_s: Sequence[float] = ()
    """When it has a reason to connect."""
    sending_s: float = 0.0
    """The mean length of a connection."""
    medium: str = ""
    """The link or channel on which its data leaves."""


def with_modem_modes(
    topology: Topology,
    sources: Mapping[str, Sequence[SensorConfig]],
    deadlines: Deadlines,
    *,
    stay_attached: bool = False,
    may_withhold: bool = False,
) -> Topology:
    """The topology in which every modem is either in standby or switched off.

    With `stay_attached`, a modem that carries the data is switched off only if the spec says so.
    With `may_withhold`, the protocol need not send every observation.
    """
    network = topology.network
    names = [device.name for device in network.devices if _may_switch_off(device)]
    if not names:
        return topology
    pace = paces(network, names, topology.sinks)
    hops = hops_of(network)
    router = Router(network)
    devices = {device.name: device for device in network.devices}
    for name in names:
        device = devices[name]
        assert device.power is not None
        route = [hops[pair] for pair in router.pairs(name, topology.sink)]
        by_day = sources.get(name, ())
        by_night = [sensor for sensor in by_day if sensor.daylight is None]
        samples = [_sample(device, by_day, route, pace[name].round_trip_s)]
        if len(by_night) < len(by_day):  # Over a year, days and nights are about equally long.
            samples.append(_sample(device, by_night, route, pace[name].round_trip_s))
        deadline_s = min((deadlines.of(sensor.kind) for sensor in by_day), default=deadlines.run_s)
        allowed = _attached_if_too_slow(device.power, deadline_s)
        power = _cheapest(allowed, samples, stay_attached=stay_attached)
        if may_withhold:
            power = _with_break_even(allowed, power, samples[0])
        devices[name] = replace(device, power=power, connect_s=power.connect_s)
    return replace(topology, network=replace(network, devices=tuple(devices.values())))


def _may_switch_off(device: Device) -> bool:
    return device.power is not None and any(fitted.modem in ("auto", "off") for fitted in device.power.radios)


def _attached_if_too_slow(power: Power, deadline_s: float) -> Power:
    """Keep an automatic modem in standby if attaching alone would make every observation of a kind late."""
    radios = []
    for fitted in power.radios:
        is_too_slow = fitted.modem == "auto" and power.board.boot_s + fitted.radio.attach_s >= deadline_s
        radios.append(replace(fitted, modem="standby") if is_too_slow else fitted)
    return replace(power, radios=tuple(radios))


def _cheapest(power: Power, samples: Sequence[_Sample], *, stay_attached: bool) -> Power:
    """Choose the modem modes with the lowest mean current, preferring standby in a tie.

    A device's modems attach at the same time, so all combinations of their modes are compared.
    """
    modes_by_radio = [_modes(fitted, stay_attached=stay_attached) for fitted in power.radios]
    candidates = [replace(power, radios=radios) for radios in product(*modes_by_radio)]
    return min(candidates, key=lambda candidate: sum(_mean_ma(candidate, sample) for sample in samples))


def _with_break_even(stated: Power, chosen: Power, sample: _Sample) -> Power:
    """Give the automatic modems in standby the time between connections at which both modes cost the same."""
    automatic = {fitted.name for fitted in stated.radios if fitted.modem == "auto" and not fitted.spare}
    modems = [fitted for fitted in chosen.radios if fitted.name in automatic and fitted.modem == "standby"]
    saved_ma = sum(fitted.radio.sleep_ma - fitted.radio.off_ma for fitted in modems)
    if saved_ma <= 0:
        return chosen
    off = replace(chosen, radios=tuple(_switched_off(r) if r in modems else r for r in chosen.radios))
    # Price one connection in a day. Each further second without one saves `saved_ma`.
    day = sample._replace(duration_s=DAY_S, due_s=(0.0,))
    break_even_s = DAY_S * (1 + (_mean_ma(off, day) - _mean_ma(chosen, day)) / saved_ma)
    # Connections that share a tail need no attach.
    above_s = round(max(break_even_s, off.connect_s + max(fitted.radio.tail_s for fitted in modems)), 3)
    radios = tuple(replace(r, off_above_s=above_s) if r in modems else r for r in chosen.radios)
    return replace(chosen, radios=radios)


def _modes(fitted: FittedRadio, *, stay_attached: bool) -> list[FittedRadio]:
    if fitted.modem == "auto" and stay_attached and not fitted.spare:
        return [replace(fitted, modem="standby")]
    if fitted.modem == "auto":
        return [replace(fitted, modem="standby"), _switched_off(fitted)]
    if fitted.modem == "off":
        return [_switched_off(fitted)]
    return [fitted]


def _switched_off(fitted: FittedRadio) -> FittedRadio:
    """Describe a modem that is switched off during sleep.

    For the fabrics and the meter it is like Wi-Fi: it joins at each wake-up, and listens until sleep.
    """
    radio = fitted.radio
    radio = replace(
        radio,
        connect_s=radio.attach_s,
        connect_ma=radio.attach_ma,
        listen_ma=radio.tail_ma,
        listen_ratio=1.0,
        tail_s=0.0,
        sleep_ma=radio.off_ma,
    )
    return replace(fitted, radio=radio, modem="off")


def _mean_ma(power: Power, sample: _Sample) -> float:
    """The mean current, without the sensors and the airtime, which cost the same in both modes."""
    wakeup_length_s = power.connect_s + sample.sending_s
    wakeups_s = list(_wakeups_s(sample.due_s, wakeup_length_s))
    awake_s = len(wakeups_s) * wakeup_length_s
    charge_mas = (power.board.awake_ma - power.board.sleep_ma) * awake_s
    for fitted in power.radios:
        radio = fitted.radio
        connections = 0
        on_s = 0.0
        on_ma = radio.tail_ma
        # A radio without a tail connects at every wake-up. One with a tail reconnects only after a gap that
        # outlasts it. A spare connects only if the data leaves on it.
        is_used = sample.medium in fitted.media
        if not radio.tail_s and (is_used or not fitted.spare):
            connections = len(wakeups_s)
            on_s = connections * sample.sending_s * radio.listen_ratio
            on_ma = radio.listen_ma
        elif is_used:
            connected_s = sample.sending_s + radio.tail_s
            gaps_s = [later_s - earlier_s for earlier_s, later_s in pairwise([*wakeups_s, inf])]
            connections = sum(1 for gap_s in gaps_s if gap_s > connected_s)
            on_s = sum(min(gap_s, connected_s) for gap_s in gaps_s)
        connect_s = connections * radio.connect_s
        idle_s = max(0.0, sample.duration_s - connect_s - on_s)
        charge_mas += radio.connect_ma * connect_s + on_ma * on_s + radio.sleep_ma * idle_s
    return charge_mas / sample.duration_s


def _wakeups_s(due_s: Sequence[float], awake_s: float) -> Iterator[float]:
    """Yield the wake-up times. Work that becomes due while the device is awake needs no wake-up."""
    awake_until_s = -inf
    for t_s in due_s:
        if t_s >= awake_until_s:
            awake_until_s = t_s + awake_s
            yield t_s


def _sample(
    device: Device, sensors: Sequence[SensorConfig], route: Sequence[Hop], round_trip_s: float
) -> _Sample:
    sleep = device.sleep
    assert sleep is not None
    if not sensors or not route:
        return _Sample(duration_s=1.0)
    urgent = [sensor for sensor in sensors if sleep.batch_size == 1 or sensor.kind in sleep.wake_on]
    queued_s = _queued_s(sleep, [sensor for sensor in sensors if sensor not in urgent])
    duration_s = _SAMPLE_CONNECTIONS * min(queued_s, batch_period_s(urgent, 1))
    due_s = []
    # Each urgent observation needs a connection. Between two of them, the queue needs one every `queued_s`.
    for start_s, stop_s in pairwise([*_observed_s(device.name, urgent, duration_s), duration_s]):
        due_s.append(start_s)
        due_s += [start_s + n * queued_s for n in range(1, ceil((stop_s - start_s) / queued_s))]
    uplink = route[0]
    load_ratio = sum(
        airtime_s(uplink.spec, observation_bytes(sensor)) / sensor.period_s for sensor in sensors
    )
    sending_s = _ROUND_TRIPS * round_trip_s + load_ratio * duration_s / len(due_s)
    return _Sample(duration_s, due_s, sending_s, uplink.medium.name)


def _queued_s(sleep: Sleep, sensors: Sequence[SensorConfig]) -> float:
    """The time between the connections that the batch or the schedule makes for these sensors."""
    period_s = batch_period_s(sensors, 1)
    batch_full_s = batch_period_s(sensors, sleep.batch_size)
    scheduled_s = sleep.interval_s or inf
    return max(period_s, min(batch_full_s, scheduled_s))


def _observed_s(device: str, sensors: Sequence[SensorConfig], duration_s: float) -> list[float]:
    """The sample's start, and the times at which the sensors then observe in constant daylight."""
    first_s = min((sensor.start_s for sensor in sensors), default=0.0)
    shifted = tuple(
        replace(sensor, start_s=sensor.start_s - first_s, stop_s=duration_s, daylight=None)
        for sensor in sensors
    )
    # Sensors that are read together give one time.
    return sorted({0.0, *(round(due_s, 6) for due_s, _ in Sensors(shifted).schedule(device))})
