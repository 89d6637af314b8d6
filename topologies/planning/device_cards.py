"""Reads the facts of the device card (`topologies.cards`) from a built experiment.

It decides no default itself: the values are those that will run. `Topology.stated_keys` says which of them
the spec or a network file gave.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from functools import cached_property
from pathlib import Path

from msgspec.structs import replace

from edge.sensors.datasets import HOUR_S
from edge.sensors.sensor import SensorConfig
from edge.sensors.values import number_in
from edge.uplinks.frames import value_bytes
from topologies.cards import Cards, DeviceFact, group_devices
from topologies.formats import SECONDS_MAX, run_time
from topologies.network.motion.signals import default_gateway_height_m
from topologies.network.power import radio_name
from topologies.network.topology import Topology
from topologies.planning.experiment import Experiment
from topologies.planning.shared_frames import sensors_as_sent
from topologies.spec.options import QUEUE_OPTIONS, OffloadOptions
from topologies.spec.stated import DefaultArchitectures
from underlay.access.transceiver import wait_max_s
from underlay.network import Device
from underlay.power.energy import YEAR_S, FittedRadio, Power, counted_batteries
from underlay.wording import abridged_list, counted, size

_PROTOCOLS = {
    "star": "MQTT over TCP",
    "caching": "CoAP with caches",
    "gossip": "gossip over UDP",
    "unconfirmed": "sends each reading once",
}
_HARDWARE_KEYS = ("profile", "battery_volts", "panel_w", "listen_ratio", "power.", "radio.")
_DEVICE_TOPICS = (
    "board", "battery", "sleep", "awake", "waking", "forwarding", "protocol", "worker", "frames", "messages",
)  # fmt: skip
_EXAMPLE_VALUES = 4
_COULOMBS_PER_MAH = 3.6
_DECIDING_RATIO = 0.1
"""A start can decide a run with this share of the deadline, and a drain with this of the sleep current."""


def cards_of(experiment: Experiment) -> Cards:
    """The cards of the birdhouses, and of other devices with a sensor, a mast, or a battery that matters."""
    topology = experiment.topology
    reader = _FactReader(experiment)
    facts_by_device: dict[str, tuple[DeviceFact, ...]] = {}
    for name, device in topology.by_name.items():
        has_battery = name in reader.on_battery or name in reader.left_out
        if topology.roles[name] == "birdhouse" or name in experiment.sources or has_battery:
            facts_by_device[name] = tuple(reader.facts(device))
    for name, mast in _assumed_masts(topology).items():
        facts_by_device[name] = (*facts_by_device.get(name, ()), mast)
    cards = group_devices(facts_by_device)
    return tuple(replace(card, examples=tuple(_examples(experiment, card.devices[0]))) for card in cards)


def _assumed_masts(topology: Topology) -> dict[str, DeviceFact]:
    """The default heights of the gateways' antennas, on which the range outdoors depends."""
    masts = {}
    for channel in topology.network.channels:
        height_m = channel.signal.gateway_height_m if channel.signal else None
        if height_m is None or height_m != default_gateway_height_m(channel.profile):
            continue
        for name in channel.members:
            if topology.roles[name] != "birdhouse" and "height_m" not in topology.stated_keys.get(name, ()):
                mast = _fact("antenna", f"{height_m:g} m high", "height_m", is_stated=False, decides=True)
                masts[name] = _claiming(mast, "has an antenna {}")
    return masts


class _FactReader:
    """Holds what the facts of all devices need, so that it is computed once."""

    def __init__(self, experiment: Experiment) -> None:
        self._experiment = experiment
        self._topology = experiment.topology
        network = self._topology.network
        self._in_range = {name: list(peers) for name, peers in network.neighbours().items()}
        for channel in network.channels:
            for name, bystanders in channel.bystanders_by_member().items():
                self._in_range[name] += bystanders
        self._role_counts = Counter[str](self._topology.roles.values())
        self._framed = set(experiment.fixed_header_sources)
        self._sent = sensors_as_sent(experiment) if self._framed else {}
        devices = self._topology.by_name
        batteries = {
            name: device.power for name, device in devices.items() if device.power and device.battery_j
        }
        # If one battery matters, each that counts for the shortest life may decide it.
        is_asked = any(self._battery_matters(devices[name]) for name in batteries)
        self.on_battery = counted_batteries(batteries) if is_asked else set()
        self.left_out = batteries.keys() - self.on_battery if is_asked else set()
        self._called = {
            device for sensor, route in experiment.work_routes.items() for device in route if device != sensor
        }
        """The devices that get work or results without having sent anything just before."""
        tracks = self._topology.placement.tracks.values()
        self._routes_change = bool(experiment.faults) or any(track.moves for track in tracks)
        stated_channels = {table.name for table in experiment.spec.channel}
        self._on_open_channels = {
            name
            for channel in network.channels
            if channel.name in stated_channels or channel.signal
            for name in channel.members
        }
        """The members of the channels on which the spec names no neighbours of its own."""
        self._stated_ranges = {
            (sensor.kind, sensor.invented) for sensor in experiment.spec.sensor if sensor.range
        }

    def facts(self, device: Device) -> Iterator[DeviceFact]:
        board = self._fact(device, "board", device.profile, "profile", decides=device.name in self.on_battery)
        yield _claiming(board, "has the board {}")
        if device.power:
            yield from self._energy(device, device.power)
            for fitted in device.power.radios:
                yield from self._radio(device, fitted)
        yield from self._forwarding(device)
        sensors = self._experiment.sources.get(device.name, ())
        if sensors:
            yield from self._protocol(device)
            yield from self._worker(device.name)
            yield from self._frames(device.name, sensors)
        for sensor in sensors:
            facts = self._sensor(sensor)
            is_taken = sensor.kind in _DEVICE_TOPICS
            yield from (replace(fact, topic=f"sensor {fact.topic}") if is_taken else fact for fact in facts)

    def _battery_matters(self, device: Device) -> bool:
        """Most profiles have a battery, but a spec asks about it only with a capacity or with sleep.

        In a long run, any key about the hardware is enough, as for the row "battery life".
        """
        if device.sleep or (device.power and device.power.battery_is_stated):
            return True
        keys = self._topology.stated_keys.get(device.name, ())
        is_long = self._experiment.spec.duration_s > SECONDS_MAX
        return is_long and any(key.startswith(_HARDWARE_KEYS) for key in keys)

    def _fact(self, device: Device, topic: str, text: str, key: str, *, decides: bool = False) -> DeviceFact:
        """A fact that a key of `[[device]]` changes."""
        is_stated = key in self._topology.stated_keys.get(device.name, ())
        return _fact(topic, text, key, is_stated=is_stated, decides=decides)

    def _is_slow(self, start_s: float) -> bool:
        return start_s >= _DECIDING_RATIO * self._experiment.spec.deadlines.shortest_s

    def _adds_to_stated_sleep(self, device: Device, drain_ma: float) -> bool:
        """Whether a drain matters beside the user's sleep current, which may have been meant as the total."""
        power = device.power
        if not (power and device.sleep) or power.unmetered or device.name not in self.on_battery:
            return False
        is_stated = "power.sleep_ma" in self._topology.stated_keys.get(device.name, ())
        return is_stated and drain_ma > _DECIDING_RATIO * power.board.sleep_ma

    def _energy(self, device: Device, power: Power) -> Iterator[DeviceFact]:
        board = power.board
        on_battery = device.name in self.on_battery
        decides_life = on_battery and not power.unmetered
        if on_battery and device.battery_j:
            text = f"{_amount(device.battery_j / _COULOMBS_PER_MAH / board.volts)} mAh"
            is_stated = bool(power.battery_is_stated)
            capacity = _fact("battery", text, "battery_mah", is_stated=is_stated, decides=decides_life)
            yield _claiming(capacity, "has a battery of {}")
            text = f"loses {_amount(100 * power.self_discharge_w * YEAR_S / device.battery_j)} % a year"
            decides = self._adds_to_stated_sleep(device, 1000 * power.self_discharge_w / board.volts)
            discharge = self._fact(device, "battery", text, "power.self_discharge_ratio", decides=decides)
            yield _claiming(discharge, "has a battery that {}")
        if device.name in self.left_out:
            left_out = _fact(
                "battery", "left out of battery life", "battery_mah", is_stated=False, decides=True
            )
            yield _claiming(left_out, "does not count for the shortest battery life")
        if on_battery and power.unmetered:  # A warning says so too.
            key = "power.wakeup_mc" if device.sleep else "power.awake_ma"
            yield DeviceFact("battery", f"no power figures for {' and '.join(power.unmetered)}", key)
        if not device.sleep:
            yield self._fact(device, "sleep", "never sleeps", "sleep", decides=decides_life)
            if on_battery:
                yield self._fact(device, "awake", f"draws {_amount(board.awake_ma)} mA", "power.awake_ma")
            return
        text = f"sleeps at {_amount(board.sleep_ma)} mA"
        yield self._fact(device, "sleep", text, "power.sleep_ma", decides=decides_life)
        is_slow = self._is_slow(board.boot_s)
        yield self._fact(
            device, "waking", f"boots in {_amount(board.boot_s)} s", "power.boot_s", decides=is_slow
        )
        if decides_life:
            text = (
                f"{_amount(power.wakeup_mc)} mC per wake-up"
                if power.wakeup_mc
                else "estimated wake-up charge"
            )
            charge = self._fact(device, "waking", text, "power.wakeup_mc", decides=True)
            yield _claiming(charge, "needs {}" if power.wakeup_mc else "uses an {}")

    def _radio(self, device: Device, fitted: FittedRadio) -> Iterator[DeviceFact]:
        radio = fitted.radio
        stated_keys = self._radio_keys(device, fitted)

        def fact(text: str, key: str, *, decides: bool = False) -> DeviceFact:
            of_radio = _fact(f"radio {fitted.name}", text, key, is_stated=key in stated_keys, decides=decides)
            return _claiming(of_radio, "has a radio that {}")

        on_battery = device.name in self.on_battery
        if on_battery:
            yield fact(f"sends at {_amount(radio.transmit_ma)} mA", "radio.transmit_ma")
        if not device.sleep:
            text = _listening(radio.listen_ratio)
            yield fact(text, "listen_ratio", decides=on_battery and radio.listen_ratio == 1)
            paging_s = wait_max_s(device, fitted)
            if fitted.is_cellular and paging_s and device.name in self._called:
                text = f"waits up to {_amount(paging_s)} s for paging"
                yield fact(text, "listen_ratio", decides=True)
            return
        if fitted.modem:
            text = "is switched off in sleep" if fitted.modem == "off" else "stays attached"
            if fitted.off_above_s:
                text = "switches off if it rarely sends"
            # The other mode would cost much less in sleep, or much less at a wake-up.
            assert device.power
            matters = fitted.modem == "off" or radio.sleep_ma > _DECIDING_RATIO * device.power.board.sleep_ma
            yield fact(text, "radio.modem", decides=on_battery and matters and not fitted.spare)
        if on_battery and radio.sleep_ma:
            key = "radio.off_ma" if fitted.modem == "off" else "radio.sleep_ma"
            text = f"adds {_amount(radio.sleep_ma)} mA in sleep"
            yield fact(text, key, decides=self._adds_to_stated_sleep(device, radio.sleep_ma))
        if radio.connect_s:
            key = "radio.attach_s" if fitted.modem == "off" else "radio.connect_s"
            is_measured = bool(device.power and device.power.wakeup_mc)
            decides = not fitted.spare and (not is_measured or self._is_slow(radio.connect_s))
            yield fact(f"joins in {_amount(radio.connect_s)} s", key, decides=decides)

    def _radio_keys(self, device: Device, fitted: FittedRadio) -> set[str]:
        """The device's stated keys, without those that `radio.of` gives to another radio."""
        keys = set()
        for scoped_key in sorted(self._topology.stated_keys.get(device.name, ())):
            key, _, link = scoped_key.partition(" of ")
            if not link or radio_name(link, device.profile) == fitted.name:
                keys.add(key)
        return keys

    def _forwarding(self, device: Device) -> Iterator[DeviceFact]:
        roles = self._topology.roles
        if roles[device.name] != "birdhouse" or device.sleep:  # A sleeper cannot forward.
            return
        peers = self._in_range[device.name]
        if not any(roles[peer] == "birdhouse" for peer in peers):
            return
        # Forwarding matters on another device's route, which faults and motion may move to any device with
        # two neighbours. Whoever draws the links, or chooses a line or a grid, has asked for it.
        is_asked_for = device.name not in self._on_open_channels
        may_be_needed = device.name in self._on_routes or (self._routes_change and len(peers) > 1)
        text = "forwards for others" if device.forwards else "forwards for nobody"
        fact = self._fact(device, "forwarding", text, "forwards", decides=may_be_needed and not is_asked_for)
        yield _claiming(
            fact, "passes on other devices' data" if device.forwards else "sends only its own data"
        )

    @cached_property
    def _on_routes(self) -> set[str]:
        """The devices on the route of another one to the sink."""
        return set(self._experiment.next_hops.values())

    def _protocol(self, device: Device) -> Iterator[DeviceFact]:
        experiment = self._experiment
        is_stated = not isinstance(experiment.spec.architectures, DefaultArchitectures)
        text = _PROTOCOLS.get(experiment.architecture, experiment.name)
        protocol = _fact("protocol", text, "architectures", is_stated=is_stated, decides=True)
        yield _claiming(protocol, "{}" if experiment.architecture == "unconfirmed" else "uses {}")
        option = QUEUE_OPTIONS.get(experiment.architecture)
        if option:
            text = f"queues up to {size(experiment.queue_bytes(device.name))}"
            is_stated = bool(device.queue_bytes or getattr(experiment.options, option))
            yield _fact("in an outage", text, "queue_bytes", is_stated=is_stated)
        elif experiment.architecture == "unconfirmed":
            yield DeviceFact("in an outage", "loses its readings")

    def _worker(self, name: str) -> Iterator[DeviceFact]:
        experiment = self._experiment
        options = experiment.options
        if not isinstance(options, OffloadOptions):
            return
        worker, receiver = experiment.work_routes[name]
        text = "works for itself" if worker == name else f"served by {worker}"
        table = (
            f"variant.{experiment.name}.options" if experiment.name in experiment.spec.variant else "offload"
        )
        # Of a role with several devices, Birdhouse chooses the nearest.
        is_chosen = worker != options.at and self._role_counts[options.at] > 1
        is_stated = not is_chosen and options.at != OffloadOptions().at
        fact = _fact("worker", text, f"{table}.at", is_stated=is_stated, decides=is_chosen)
        yield _claiming(fact, "{}" if worker == name else "is {}")
        if receiver != options.result_to and self._role_counts[options.result_to] > 1:
            fact = DeviceFact("worker", f"results go to {receiver}", f"{table}.result_to", decides=True)
            yield replace(fact, claim=f"has its results sent to {receiver}")

    def _frames(self, name: str, sensors: tuple[SensorConfig, ...]) -> Iterator[DeviceFact]:
        if name not in self._framed and len(sensors) > 1 and self._experiment.architecture in _PROTOCOLS:
            yield DeviceFact("messages", f"one for each of its {len(sensors)} sensors")
        if name not in self._framed or not all(map(value_bytes, sensors)):
            return
        sizes = [str(value_bytes(frame)) for frame in self._sent[name] if frame]
        text = f"{counted(len(sensors), 'value')} in {counted(len(sizes), 'frame')} of "
        text += f"{abridged_list(sizes, 3)} bytes"
        is_stated = all(sensor.payload_bytes for sensor in sensors)
        frames = _fact("frames", text, "sensor.payload_bytes", is_stated=is_stated, decides=True)
        yield _claiming(frames, "sends {}")

    def _sensor(self, sensor: SensorConfig) -> Iterator[DeviceFact]:
        timing = f"every {run_time(sensor.period_s)}"
        if sensor.is_random:
            timing = f"about {timing}"
        quantity = sensor.invented
        if sensor.log is not None:
            rows = counted(len(sensor.log), "row")
            yield DeviceFact(sensor.kind, f"{rows} of a log, up to {size(sensor.payload_bytes or 0)} each")
        elif sensor.payload_bytes:
            yield DeviceFact(sensor.kind, f"{timing}, {size(sensor.payload_bytes)} of random data")
        elif sensor.series:
            yield DeviceFact(sensor.kind, f"{timing}, one row of {Path(sensor.series.recording.path).name}")
        elif sensor.kind == "photograph":
            is_stated = sensor.pictures != "small"
            text = f"{timing}, {sensor.pictures} pictures"
            yield _fact(sensor.kind, text, "sensor.pictures", is_stated=is_stated)
        elif quantity is None:
            yield DeviceFact(sensor.kind, f"{timing}, bundled data")
        elif quantity.curve == "on-off":
            yield DeviceFact(sensor.kind, f"{timing}, invented states, 0 or 1")
        else:
            span = f"{quantity.low:g} to {quantity.high:g} {quantity.unit}".rstrip()
            values = f"rises by {span} per hour" if quantity.curve == "counter" else f"invented, from {span}"
            is_stated = (sensor.kind, quantity) in self._stated_ranges
            yield _fact(sensor.kind, f"{timing}, {values}", "sensor.range", is_stated=is_stated)
            if quantity.curve == "counter" and not quantity.unit and 0 < quantity.high < 1:
                spec = self._experiment.spec
                stays_at_0 = quantity.high * spec.duration_s * spec.replay_speed / HOUR_S < 1
                text = f"counts {sensor.kind} in whole numbers"
                yield _fact(sensor.kind, text, "sensor.unit", is_stated=False, decides=stays_at_0)


def _fact(topic: str, text: str, key: str, *, is_stated: bool, decides: bool = False) -> DeviceFact:
    if is_stated:
        return DeviceFact(topic, text)
    return DeviceFact(topic, text, default_key=key, decides=decides, claim=text if decides else "")


def _claiming(fact: DeviceFact, predicate: str) -> DeviceFact:
    """Word a deciding fact whose text is no predicate. `{}` stands for that text."""
    return replace(fact, claim=predicate.format(fact.text)) if fact.decides else fact


def _listening(ratio: float) -> str:
    if ratio == 1:
        return "always listens"
    if ratio == 0:
        return "listens only after sending"
    return f"listens {_amount(100 * ratio)} % of the time"


def _amount(value: float) -> str:
    """
    >>> _amount(0.00451234), _amount(2.0), _amount(19_000.2)
    ('0.00451', '2', '19,000')
    """
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def _examples(experiment: Experiment, device: str) -> Iterator[str]:
    for sensor in experiment.sources.get(device, ()):
        if sensor.sends_numbers:
            track = replace(sensor, daylight=None).track(device)  # A short run may have no daylight.
            values = (number_in(track.sample(k, sensor.step_s).payload) for k in range(_EXAMPLE_VALUES))
            yield f"{sensor.kind}: {', '.join(f'{value:g}' for value in values)} {sensor.unit}".rstrip()
