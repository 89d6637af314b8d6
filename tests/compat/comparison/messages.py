"""Messages as devices send them, under the gateway's own topics and under `[[gateway.source]]` tables.

Every body is sent by every route. The bodies that combine several variations are a seeded sample.
"""

import json
from collections.abc import Iterator
from itertools import product
from random import Random
from urllib.parse import quote, urlencode

from tests.compat.comparison.cases import SEED, Case

COMBINATIONS = 300
UNIX_S = 1_750_000_000
_Body = tuple[list[str], str | bytes]
"""The traits and the content."""


def _source(**settings):
    return {"topic": "garden/shed", "source": {"topic": "garden/+", **settings}}


def _built_in(topic):
    return {"topic": topic, "source": None}


_FIELDS = {"temperature": "temperature", "status": "status"}
_NESTED_FIELDS = {"temperature": "data.temperature", "level": "data.level"}
ROUTES = {
    "own topic, temperature": _built_in("birdhouse/shed/temperature"),
    "own topic, level": _built_in("birdhouse/shed/level"),
    "own topic, status": _built_in("birdhouse/shed/status"),
    "source": _source(),
    "source with fields": _source(fields=_FIELDS),
    "source with nested fields": _source(fields=_NESTED_FIELDS),
    "source with nested fields and timezone": _source(fields=_NESTED_FIELDS, timezone="Europe/Berlin"),
    "source with units": _source(units={"temperature": "°F"}),
    "source with kind temperature": _source(kind="temperature"),
    "source with kind status": _source(kind="status"),
    "source with device": _source(device="{id}"),
    "source with time": _source(time="time"),
    "source with timezone": _source(timezone="Europe/Berlin"),
    "source with fields and timezone": _source(fields=_FIELDS, timezone="Europe/Berlin"),
    "source with event": _source(event=True),
    "source with event and fields": _source(event=True, fields=_FIELDS),
    "Tasmota": _built_in("tele/shed/SENSOR"),
    "Zigbee2MQTT": _built_in("zigbee2mqtt/shed"),
    "ESPHome": _built_in("shed/sensor/status/state"),
}

OBJECTS = {
    "one number": {"temperature": 21.5},
    "several fields": {"id": "n7", "temperature": 21.5, "level": 3, "status": "ok"},
    "value and unit": {"value": 70.7, "unit": "°F"},
    "unit in the name": {"temp_f": 70.7, "battery": 97},
    "numbers as text": {"temperature": "21.50", "level": "007"},
    "failed reading": {"temperature": None, "level": 3},
    "states": {"status": "ON", "open": True},
    "only text": {"status": "door open"},
    "credential": {"api_key": "K3Y", "temperature": 21.5},
    "nested credential": {"wifi": {"rssi": -60, "password": "K3Y"}, "temperature": 21.5},
    "words like credentials": {"transaction_code": "TX-1", "pass": "FAIL", "temperature": 21.5},
    "password in a URL": {"stream": "rtsp://admin:K3Y@cam/h264", "temperature": 21.5},
    "pressed key": {"key": "blue", "level": 3},
    "wrapped": {"data": {"temperature": 21.5, "level": 3}},
    "two sensors": {"inside": {"temperature": 21.5}, "outside": {"temperature": 9}},
    "list": {"temperature": [21.5, 21.75]},
}
_SENT = {"timestamp": "2025-06-15T15:06:40Z"}
SINGLE_OBJECTS = {
    "two candidates": {"interval": 60, "mm": 0.2},
    "one candidate": {"id": 7, "rssi": -70, "cm": 41},
    "text after a status": {"battery": 97, "state": "open"},
    "unit in the plural": {"temperature": 63.7, "temp_units": "F"},
    "one recent item": _SENT | {"log": [{"created_at": UNIX_S - 600, "level": 3}]},
    "two recent items": _SENT | {"log": [{"created_at": UNIX_S - n, "level": 3} for n in (600, 300)]},
    "wrapped times": _SENT
    | {"log": [{"ts": {"value": UNIX_S - n}, "co2": {"value": n}} for n in (600, 300)]},
    "local items": {"log": [{"time": f"2025-06-15 16:{n}:00", "level": n} for n in (10, 20)]},
    "old local time": {"time": "2025-03-01T11:00:00", "temperature": 6},
    "unset local time": {"time": "2000-01-01T00:00:09", "temperature": 6},
}
"""These are sent only as JSON, and are not combined with times."""


def _uplink(decoded):
    return {
        "end_device_ids": {"device_id": "bed", "application_ids": {"application_id": "garden"}},
        "received_at": "2025-06-15T15:06:40.123456789Z",
        "uplink_message": {
            "f_port": 2,
            "f_cnt": 17,
            "frm_payload": "AQI=",
            "decoded_payload": decoded,
            "rx_metadata": [{"time": "2025-06-15T15:06:39Z", "timestamp": 2463457000, "rssi": -35}],
            "settings": {"data_rate": {"lora": {"spreading_factor": 7}}, "timestamp": 2463457000},
        },
    }


_LOCAL = {"Time": "2025-06-15T17:06:40"}
_UPLINKS = _built_in("v3/garden@ttn/devices/bed/up")
_SHELLY = {"topic": "plug/events/rpc", "source": {"topic": "+/events/rpc"}}
_SHELLY_STATUS = {"topic": "plug/status/switch:0", "source": {"topic": "+/status/+"}}
_SWITCH = {"id": 0, "output": True, "apower": 8.9, "aenergy": {"total": 6.5, "minute_ts": UNIX_S}}
PLATFORMS = {
    "ESPHome number": (_built_in("porch/sensor/temperature/state"), "21.5"),
    "ESPHome failure": (_built_in("porch/sensor/temperature/state"), "nan"),
    "ESPHome text": (_built_in("porch/sensor/version/state"), "2025.5.2 (Jun  1 2025, 10:00:00)"),
    "ESPHome text like a form": (_built_in("porch/sensor/seat/state"), "row=2&place=5"),
    "ESPHome binary sensor": (_built_in("porch/binary_sensor/motion/state"), "ON"),
    "ESPHome switch": (_built_in("porch/switch/lamp/state"), "OFF"),
    "Tasmota climate": (
        ROUTES["Tasmota"],
        _LOCAL
        | {"BME280": {"Temperature": 70.7, "Pressure": 1009.1}, "PressureUnit": "hPa", "TempUnit": "F"},
    ),
    "Tasmota energy": (
        ROUTES["Tasmota"],
        _LOCAL | {"ENERGY": {"TotalStartTime": "2023-01-01T10:00:00", "Total": 3.2, "Power": [5, 0]}},
    ),
    "Tasmota unset clock": (ROUTES["Tasmota"], {"Time": "1970-01-01T00:00:09", "Switch1": "ON"}),
    "Tasmota offset": (ROUTES["Tasmota"], {"Time": "2025-06-15T17:06:40+02:00", "Switch1": "ON"}),
    "Zigbee2MQTT climate": (ROUTES["Zigbee2MQTT"], {"temperature": 21.5, "humidity": 40, "voltage": 3005}),
    "Zigbee2MQTT pressure": (ROUTES["Zigbee2MQTT"], {"pressure": 101.3}),
    "Zigbee2MQTT motion": (
        ROUTES["Zigbee2MQTT"],
        {"occupancy": True, "last_seen": "2025-06-15T15:06:40.250Z"},
    ),
    "Zigbee2MQTT lamp": (
        ROUTES["Zigbee2MQTT"],
        {"state": "ON", "color": {"x": 0.4, "y": 0.3}, "level_config": {}, "update": {"state": "idle"}},
    ),
    "Shelly notification": (
        _SHELLY,
        {"src": "plug", "method": "NotifyStatus", "params": {"ts": UNIX_S + 0.25, "switch:0": _SWITCH}},
    ),
    "Shelly full status": (
        _SHELLY,
        {"params": {"ts": UNIX_S, "ble": {}, "sys": {"time": "17:06", "unixtime": UNIX_S, "uptime": 9}}},
    ),
    "Shelly button": (
        _SHELLY,
        {"params": {"ts": UNIX_S, "events": [{"id": 0, "event": "single_push", "ts": UNIX_S}]}},
    ),
    "Shelly status": (_SHELLY_STATUS, _SWITCH),
    "Shelly thermometer": (ROUTES["own topic, temperature"], {"id": 0, "tC": 21.5, "tF": 70.7}),
    "Shelly first generation": (
        {"topic": "shellies/ht/sensor/humidity", "source": {"topic": "shellies/+/sensor/+"}},
        "40.5",
    ),
    "The Things Stack climate": (_UPLINKS, _uplink({"TempC_SHT": 21.5, "Hum_SHT": 40, "BatV": 3.05})),
    "The Things Stack items": (
        _UPLINKS,
        _uplink({"messages": [{"measurementId": 4097, "measurementValue": 21.5, "type": "Air Temperature"}]}),
    ),
    "The Things Stack history": (_UPLINKS, _uplink({"history": [{"timestamp": UNIX_S - 600, "level": 3}]})),
    "The Things Stack without fields": (_UPLINKS, _uplink({})),
}
"""Ordinary messages, each with its route. No entry of `intended` covers them unless it names one."""
TIME_NAMES = (
    "time", "timestamp", "ts", "Time", "date", "datetime", "epoch", "time_utc", "measured_at", "created_at",
    "createdAt", "updated_at", "received_at", "last_changed", "last_seen", "uptime",
)  # fmt: skip
TIME_VALUES = {
    "seconds": UNIX_S,
    "milliseconds": UNIX_S * 1000,
    "ISO": "2025-06-15T15:06:40Z",
    "offset": "2025-06-15T17:06:40+02:00",
    "no zone": "2025-06-15 17:06:40",
    "years ago": "2021-03-01T08:00:00Z",
    "date": "2025-06-15",
    "RFC 2822": "Sun, 15 Jun 2025 15:06:40 GMT",
    "clock never set": 12,
    "empty": "",
}
TIME_PLACES = {
    "top": (),
    "meta": ("meta",),
    "data": ("data",),
    "device": ("device",),
    "two deep": ("info", "firmware"),
}
"""The objects that enclose a time."""

TEXTS = {
    "number": ("21.5", "-3", "+7", "1e3", "007", ".5", " 21.5\r\n", "21.5\0", "\ufeff21.5", '"21.5"'),
    "odd number": ("21,5", "21.5 °C", "21.5C", "45%", "0x1F", "1 234", "21.5,40", "21.5;40", "1.2.3"),
    "failure": ("nan", "NaN", "inf", "ovf", "null", "None", "unavailable", "unknown", "-", "N/A", ""),
    "state": ("ON", "off", "true", "open", "door open", "geöffnet", "OK!", "12:30", "2025-06-15T15:06:40Z"),
    "text with an equals sign": (
        "mode=auto", "x=3", "a = 3", "error: code=5", "Error code=5", "aGVsbG8=", "dGVzdA==", "=", "1+1=2",
        "https://example.org/?a=1", "level=3,5", "status=ok", "mode=auto&fan=low", "rssi=-70 dBm",
    ),
    "other notation": (
        "temperature=21.5 level=3", "temperature=21.5,level=3", "temperature=21.5;level=3",
        "temperature=21.5\nlevel=3", "temperature:21.5", "air,site=shed temperature=21.5 1750000000",
        "<t>21.5</t>", "R&D", b"\xb0C", b"\x01\x02",
    ),
    "handmade form": (
        "temperature=21.5&", "&temperature=21.5", "?temperature=21.5", "temperature=21.5&&level=3",
        "temperature=21.5\r\n", "temperature=21.5&level=3\0", "temperature= 21.5&level= 3",
        "temperature=21.5&level=", "temperature=nan&level=3", "temperature=21.5&flag",
        "temperature=21.5&temperature=22", "temperature=21.5&status=a=b", "temperature=21.5&amp;level=3",
        "temperature=21.5&air pressure=1009", "temperature=21.5&t/1=3", "value=21.5", "value=on",
        "ID=shed&PASSWORD=secret&dateutc=now&tempf=70.7", "field1=21.5&field2=40&key=K3Y",
        "PASSKEY=A1&dateutc=2025-06-15+15:06:40&tempf=70.7&model=GW1000",
    ),
    "handmade JSON": (
        "{}", "[]", "[21.5, 22]", '{"temperature":nan}', '{"temperature":21.5,}', "{'temperature': 21.5}",
        '{"temperature":21.5}\0', '{"temperature":21.5', "[INFO] started",
    ),
    "SenML": (
        '[{"n":"temperature","u":"Cel","v":21.5}]',
        '[{"bn":"shed/","bt":1750000000,"n":"level","v":3},{"n":"level","t":60,"v":4}]',
    ),
    "document": ('{"device":"shed","kind":"level","t_event":1750000000,"payload":3}',),
}  # fmt: skip


def cases() -> Iterator[Case]:
    for traits, body in _bodies():
        content = body if isinstance(body, bytes) else body.encode()
        for route, settings in ROUTES.items():
            yield Case("message", frozenset([*traits, f"route: {route}"]), content, settings)
    for name, (settings, message) in PLATFORMS.items():
        text = message if isinstance(message, str) else json.dumps(message)
        yield Case("message", frozenset([f"platform: {name}"]), text.encode(), settings)


def _bodies() -> Iterator[_Body]:
    for family, texts in TEXTS.items():
        for text in texts:
            yield [f"text: {family}"], text
    for name, message in SINGLE_OBJECTS.items():
        yield [f"object: {name}"], json.dumps(message)
    for fields, encoding in product(OBJECTS, ENCODINGS):
        yield _body(fields, encoding)
    for name, place, value in product(TIME_NAMES, TIME_PLACES, ("seconds", "years ago", "no zone")):
        yield _body("several fields", "JSON", (name, place, value))
    # A time beside nested values, alone or with a time of the whole message.
    for name, value in product(TIME_NAMES, ("years ago", "no zone")):
        yield _body("wrapped", "JSON", (name, "data", value))
        yield _body("wrapped", "JSON", (name, "data", value), ("timestamp", "top", "seconds"))
    for value, encoding in product(TIME_VALUES, ENCODINGS):
        yield _body("several fields", encoding, ("time", "top", value))
    random = Random(SEED)
    for _ in range(COMBINATIONS):
        times = [
            (random.choice(TIME_NAMES), random.choice(list(TIME_PLACES)), random.choice(list(TIME_VALUES)))
            for _ in range(random.choice([1, 2]))
        ]
        yield _body(random.choice(list(OBJECTS)), random.choice(list(ENCODINGS)), *times)


def _body(fields: str, encoding: str, *times: tuple[str, str, str]) -> _Body:
    """One of `OBJECTS`, with times that each have a name, a place and a value."""
    message = json.loads(json.dumps(OBJECTS[fields]))
    traits = [f"fields: {fields}", f"encoding: {encoding}"]
    for name, place, value in times:
        inner = message
        for key in TIME_PLACES[place]:
            inner = inner.setdefault(key, {})
        inner[name] = TIME_VALUES[value]
        depth = "nested" if TIME_PLACES[place] else "top"
        traits += [f"{depth} time: {name}", f"time place: {place}", f"time value: {value}"]
    return traits, ENCODINGS[encoding](message)


def _pairs(value, name="") -> list[tuple[str, str]]:
    """The fields of a form, with nested names as PHP and jQuery write them: `data[level]`."""
    if isinstance(value, dict):
        return [pair for key in value for pair in _pairs(value[key], f"{name}[{key}]" if name else key)]
    if isinstance(value, list):
        return [pair for item in value for pair in _pairs(item, f"{name}[]")]
    return [(name, "" if value is None else str(value))]


ENCODINGS = {
    "JSON": json.dumps,
    "JSON batch": lambda message: json.dumps([message, message]),
    "form": lambda message: urlencode(_pairs(message)),
    "form with %20": lambda message: urlencode(_pairs(message), quote_via=quote),
    "form without escapes": lambda message: "&".join(map("=".join, _pairs(message))),
    "form with JSON": lambda message: urlencode({"data": json.dumps(message)}),
}
