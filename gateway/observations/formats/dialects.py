"""The conventions of plain JSON and of the platforms that devices use: which field is which reading.

Sources: "JSON Status Responses" in Tasmota's manual, "MQTT Topics and Messages" in Zigbee2MQTT's, and "MQTT
Statestream" in Home Assistant's.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from typing import Any

import msgspec

from gateway.meaning import (
    CHIRPSTACK,
    THE_THINGS_NETWORK,
    Platform,
    names_a_source,
    names_a_unit,
)
from gateway.observations.formats.credentials import MASK
from gateway.observations.formats.malformed import Malformed
from gateway.observations.formats.nesting import (
    Fields,
    Path,
    innermost_with_time,
    item_labels,
    label_of,
    object_times,
    objects_of,
    whole,
)
from gateway.observations.formats.reading import Reading
from gateway.observations.formats.timestamps import Envelope, Timestamp
from gateway.observations.formats.values import has_failed
from gateway.tables.parsing.cells import GAP_FIELDS

_BARE_VALUE: Path = ()
"""The path of a message that is only a value, such as `21.5`."""


class Dialect:
    """Plain JSON, in which every field is a reading. The other dialects override what differs."""

    time = ""
    """The field with the time of the readings."""
    local_time = False
    """Whether a time without a zone is the sender's local time instead of UTC."""
    time_is_last_contact = False
    """Whether `time` says when the device was last heard, so that a later change can have the same time."""

    def repaired(self, body: bytes) -> bytes:
        """Correct a sender's known mistakes in JSON."""
        return body

    def is_text(self, kind: str) -> bool:
        """Whether a kind's text stays text, even if it looks like a number or a state."""
        return False

    def unit(self, path: Path, fields: Fields) -> str:
        """A field's unit, if it is known."""
        return ""

    def copied_topic(self, topic: str) -> str:
        """The topic of the JSON object from which a bare value under `topic` may be a copy, if any."""
        return ""

    def own_times(
        self, fields: Fields, envelope: Envelope, stored: Collection[Path]
    ) -> dict[Path, Timestamp]:
        """The time of each `stored` field: that of the innermost object around it with one."""
        times = object_times(fields, envelope, stored, items_form_series=False)
        places = {path: innermost_with_time(path, times) for path in stored}
        return {path: times[place] for path, place in places.items() if place is not None}

    def readings(self, device: str, topic: str, fields: Fields, envelope: Envelope) -> Iterator[Reading]:
        """Yield a message's readings. The value None means that the sensor has none. Raises Malformed."""
        items = {place: item_labels(place, values) for place, values in objects_of(fields).items()}
        times = object_times(fields, envelope, stored=fields, items_form_series=True)
        for path, value in fields.items():
            timed_object = innermost_with_time(path, times)
            unix_s = again_s = None
            if timed_object is not None:
                time_field, unix_s, again_s = times[timed_object]
                if ".".join(path[len(timed_object) :]) == time_field:
                    continue
            labels = items.get(path[:-1])
            if labels:
                # A list item's labels and unit describe its other fields, and are not readings themselves.
                field = path[-1]
                if field not in labels and field != "unit":
                    unit = str(fields.get((*path[:-1], "unit")) or "")
                    yield Reading(device, _labelled_kind(labels, field), value, unit, unix_s, again_s=again_s)
                continue
            kind_path = path
            # A list's items with their own times are one series, so the kind leaves out the item's position.
            if timed_object and timed_object[-1].isdecimal():
                path_of_list = timed_object[:-1]
                path_in_item = path[len(timed_object) :]
                kind_path = path_of_list + path_in_item
            kind = ".".join(kind_path) or topic.rpartition("/")[2]
            yield Reading(device, kind, value, self.unit(path, fields), unix_s, again_s=again_s)

    def labels(self, fields: Fields) -> dict[str, Any]:
        """The fields that may say which sensor has measured, or in which unit."""
        labels: dict[str, Any] = {}
        for path, value in fields.items():
            if path == _BARE_VALUE:
                continue
            name = path[-1]
            label = label_of(name, value)
            if label is None:
                continue
            is_in_list = any(map(str.isdecimal, path))
            if is_in_list:
                continue
            if names_a_source(name) or any(map(names_a_unit, path)):
                labels["_".join(path)] = label
        return labels


class Tasmota(Dialect):
    """`{"Time": ..., "AM2301": {"Temperature": 21.5, "Humidity": 40}, "TempUnit": "C"}`."""

    time = "Time"
    local_time = True

    def unit(self, path: Path, fields: Fields) -> str:
        quantity = _tasmota_quantity(path)
        if quantity in ("Temperature", "DewPoint", "HeatIndex", "OBJTMP", "AMBTMP"):
            if _forwarded(path, fields) and path[0] != "LwReceived":
                return "°C"
            scale = fields.get(("TempUnit",))
            return f"°{scale}" if scale else ""
        if quantity in ("Pressure", "SeaPressure"):
            return str(fields.get((*path[:-1], "PressureUnit")) or fields.get(("PressureUnit",)) or "")
        if path[:1] == ("ENERGY",):
            return _ENERGY_UNITS.get(quantity, "")
        return _TASMOTA_UNITS.get(quantity, "")

    def own_times(
        self, fields: Fields, envelope: Envelope, stored: Collection[Path]
    ) -> dict[Path, Timestamp]:
        return {}  # Tasmota dates only the whole message

    def readings(self, device: str, topic: str, fields: Fields, envelope: Envelope) -> Iterator[Reading]:
        _require_object(fields, "Tasmota")
        for path, value in fields.items():
            is_text = isinstance(value, str) and value not in ("ON", "OFF", MASK) and not has_failed(value)
            is_tag = path[-1] == "UID" and path[0] != "IBEACON"
            # Text is not a reading, except for a state, a failure, a mask and the UID of a scanned tag.
            if path[-1] not in _TASMOTA_LABELS and (is_tag or not is_text):
                owner, kind = self._series(device, path, fields)
                # Tasmota writes null for a sensor that it cannot read. A meter also does for what it lacks.
                is_gap = value is None and path[0] != "ENERGY"
                yield Reading(owner, kind, GAP_FIELDS if is_gap else value, self.unit(path, fields))

    def labels(self, fields: Fields) -> dict[str, Any]:
        return {}  # Tasmota's labels are already part of the device's name

    def _series(self, device: str, path: Path, fields: Fields) -> tuple[str, str]:
        """The device and kind of a field.

        Each sensor is a device of its own, so that no name depends on the other sensors in a message.
        """
        node = _forwarded(path, fields)
        if node:
            node_key = node[-1]
            address = str(fields.get((*node, "Device")) or node_key)
            name = fields.get((*node, "Name"))
            if not name:
                # The key is a name or only the address. Before an address, put the bridge's name.
                name = f"{device}.{address}" if node_key == address else node_key
            kind = ".".join(path[len(node) :])
            endpoint = fields.get((*node, "Endpoint"), 1)
            if endpoint != 1:
                kind += f".{endpoint}"
            return str(name), kind
        if len(path) == 1:
            return device, path[0]
        if path[0] == "ENERGY":
            return device, ".".join(path[1:])
        sensor = path[0]
        serial = fields.get((sensor, "Id")) or fields.get((sensor, "MAC"))
        if serial:
            sensor = re.sub(r"[-_]\d+$", "", sensor) + f"-{serial}"  # probes are renumbered if one fails
        return f"{device}.{sensor}", ".".join(path[1:])


class Zigbee2Mqtt(Dialect):
    """`{"temperature": 21.5, "occupancy": true}` under a friendly name, which may contain slashes."""

    time = "last_seen"
    time_is_last_contact = True

    def is_text(self, kind: str) -> bool:
        return kind == "action" or kind.endswith("_mode")

    def copied_topic(self, topic: str) -> str:
        return topic.rpartition("/")[0]  # `output: attribute_and_json` sends the object, and then each field

    def unit(self, path: Path, fields: Fields) -> str:
        return _ZIGBEE2MQTT_UNITS.get(".".join(path), "")

    def readings(self, device: str, topic: str, fields: Fields, envelope: Envelope) -> Iterator[Reading]:
        # Such a message repeats the field `action` for Home Assistant.
        if topic.endswith("/action") and _BARE_VALUE in fields:
            return
        _require_object(fields, "Zigbee2MQTT", hint=": set its `output` to json")
        measured = {path: value for path, value in fields.items() if path[0] not in ("device", "update")}
        yield from super().readings(device, topic, measured, envelope)


class HomeAssistant(Dialect):
    """A bare state or a JSON object under `<base>/<domain>/<entity>/state`."""

    def repaired(self, body: bytes) -> bytes:
        try:
            if body.startswith((b"[", b'"')):
                msgspec.json.decode(body)
        except (ValueError, msgspec.DecodeError, RecursionError):
            return msgspec.json.encode(body.decode(errors="replace"))  # a state such as `[Live] at the park`
        return body

    def readings(self, device: str, topic: str, fields: Fields, envelope: Envelope) -> Iterator[Reading]:
        last_levels = topic.split("/")[-3:]  # domain, entity and `state`
        domain = last_levels[0]
        prefix = "binary_" if domain == "binary_sensor" else ""  # both domains can have an entity `x_battery`
        if _BARE_VALUE not in fields:
            for reading in super().readings(device, topic, fields, envelope):
                yield reading._replace(kind=prefix + reading.kind)
            return
        state = fields[_BARE_VALUE]
        if state in ("unknown", "unavailable"):
            state = GAP_FIELDS
        # An entity such as `attic_temperature` is split into a device and a kind.
        if domain == "binary_sensor":
            entity = _BINARY_CLASS.fullmatch(device)
            if entity:
                yield Reading(entity["device"], entity["kind"], state)
                return
        if domain.endswith("sensor"):
            entity = _DEVICE_CLASS.fullmatch(device)
            if entity:
                yield Reading(entity["device"], prefix + entity["kind"], state)
                return
        yield Reading(device, domain, state)


class LoRaWan(Dialect):
    """An uplink from a network server. The readings are what its payload formatter has decoded."""

    def __init__(self, platform: Platform) -> None:
        self.time = platform.time
        self._inside = tuple(platform.readings.rstrip(".").split("."))

    def readings(self, device: str, topic: str, fields: Fields, envelope: Envelope) -> Iterator[Reading]:
        decoded = self._decoded(fields)
        payload = fields.get(("data",)) or fields.get(("uplink_message", "frm_payload"))
        named = {path: value for path, value in decoded.items() if path}
        if payload and not named and self._port(fields) != 0:  # port 0 carries only MAC commands
            place = ".".join(self._inside)
            if decoded:
                raise Malformed(f"the uplink's {place} is empty: the payload formatter returned no fields")
            raise Malformed(f"the uplink has no {place}: give the device a payload formatter")
        yield from super().readings(device, topic, named, self._inner(envelope))

    def own_times(
        self, fields: Fields, envelope: Envelope, stored: Collection[Path]
    ) -> dict[Path, Timestamp]:
        # Outside the payload, a `timestamp` is a counter of the radio.
        inner_paths = self._in_payload(dict.fromkeys(stored))
        times = super().own_times(self._decoded(fields), self._inner(envelope), inner_paths)
        return {self._inside + path: timestamp for path, timestamp in times.items()}

    def labels(self, fields: Fields) -> dict[str, Any]:
        return super().labels({("port",): self._port(fields)} | self._decoded(fields))

    def _port(self, fields: Fields) -> Any:
        return fields.get(("uplink_message", "f_port"), fields.get(("fPort",)))

    def _decoded(self, fields: Fields) -> Fields:
        """The fields of the decoded payload, with whole numbers as integers.

        A formatter's numbers are all doubles. The Things Network writes 2 where ChirpStack writes 2.0.
        """
        return {path: whole(value) for path, value in self._in_payload(fields).items()}

    def _inner(self, envelope: Envelope) -> Envelope:
        return envelope._replace(item_times=self._in_payload(envelope.item_times))

    def _in_payload(self, by_path: dict[Path, Any]) -> dict[Path, Any]:
        """The entries that lie in the decoded payload, by their paths from there."""
        depth = len(self._inside)
        return {path[depth:]: value for path, value in by_path.items() if path[:depth] == self._inside}


DIALECTS = {
    "tasmota": Tasmota(),
    "zigbee2mqtt": Zigbee2Mqtt(),
    "home-assistant": HomeAssistant(),
    "the-things-network": LoRaWan(THE_THINGS_NETWORK),
    "chirpstack": LoRaWan(CHIRPSTACK),
}


def _tasmota_quantity(path: Path) -> str:
    """The last key that is not a list index, without a number as in `Temperature2`."""
    for key in reversed(path):
        if not key.isdecimal():
            return key.rstrip("0123456789")
    return ""


def _forwarded(path: Path, fields: Fields) -> Path:
    """The object of the Zigbee or LoRaWAN device for which a Tasmota bridge forwards a field, if any."""
    if len(path) > 2 and path[0] in ("ZbReceived", "ZbInfo", "LwReceived"):
        return path[:2]
    if len(path) > 1 and (path[0], "Device") in fields:
        return path[:1]
    return ()


def _labelled_kind(labels: dict[str, str], field: str) -> str:
    """Build the kind of a list item's field from the item's labels and the field's name."""
    parts = list(labels.values())
    if field not in ("value", "measurementValue"):
        parts.append(field)
    return ".".join(filter(None, parts))


def _require_object(fields: Fields, sender: str, hint: str = "") -> None:
    if _BARE_VALUE in fields:
        raise Malformed(f"expected a JSON object from {sender}, got a single value{hint}")


_TASMOTA_LABELS = ("Id", "Endpoint", "Device", "Node", "Epoch")
_TASMOTA_UNITS = {"Humidity": "%RH", "Illuminance": "lx", "CarbonDioxide": "ppm", "BatteryPercentage": "%"}
_ENERGY_UNITS = {
    **dict.fromkeys(("Total", "Yesterday", "Today", "TotalTariff", "ExportActive"), "kWh"),
    "Power": "W",
    "ApparentPower": "VA",
    "ReactivePower": "var",
    "Voltage": "V",
    "Current": "A",
    "Frequency": "Hz",
}
_ZIGBEE2MQTT_UNITS = {
    **dict.fromkeys(("temperature", "local_temperature", "device_temperature"), "Cel"),
    **dict.fromkeys(("humidity", "battery", "soil_moisture"), "%"),
    "co2": "ppm",
    "power": "W",
    "current": "A",
    "energy": "kWh",
}
"""`voltage` and `pressure` are left out: they are in V or mV, and in hPa or kPa, depending on the device."""
_DEVICE_CLASS = re.compile(
    r"(?P<device>.+)_"
    r"(?P<kind>temperature|humidity|pressure|illuminance|moisture|co2|battery|power|energy|voltage|current)"
)
_BINARY_CLASS = re.compile(r"(?P<device>.+)_(?P<kind>motion|occupancy|contact)")
