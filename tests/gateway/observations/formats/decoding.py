"""Decodes messages with a source of each kind."""

import json

from gateway.observations.formats.decoder import Decoder
from gateway.observations.formats.source import READY_MADE, Source
from gateway.observations.readings import decode_reading

NOW, NOON = 1_800_000_000.0, 1_719_835_200.0
OWN, TASMOTA, ZIGBEE = "birdhouse/shed/level", "tele/shed/SENSOR", "zigbee2mqtt/shed"
SOURCES = (
    Source("tele/pool/SENSOR", "tasmota", device="pool", fields={"water": "DS18B20.Temperature"}),
    Source("berlin/+", "tasmota", timezone="Europe/Berlin"),
    Source("air/+", fields={"temperature": "bme.t.0"}, units={"temperature": "°F"}),
    Source("uplink", device="lora-{ids.name}", time="at"),
    Source("esp/+/+/state", kind="{2}"),
    Source("home/+/+"),
    Source("packs/+", "senml"),
    *READY_MADE,
)


def decode(topic, message):
    body = message if isinstance(message, bytes) else json.dumps(message).encode()
    return Decoder(SOURCES).by_topic(topic, body, 5.0, NOW)


def values(topic, message):
    return {
        f"{observation.id.device} {observation.kind}": decode_reading(observation.kind, observation.payload)
        for observation in decode(topic, message)
    }
