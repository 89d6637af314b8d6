"""The dashboard's data, `device list`, alerts, metrics and jobs agree on a reading's value and unit."""

from __future__ import annotations

import json
import re
from unittest.mock import Mock

import msgspec
import pytest

from birdhouse.cli.service import device as device_commands
from gateway.delivery.destinations.webhook_messages import message_of
from gateway.devices.registry import Registry
from gateway.ingest.http.endpoints.health import reading_metrics
from gateway.ingest.http.views.state import device_document
from gateway.mapreduce import JobSource
from gateway.mapreduce.compute.requests import MapRequest, ReduceRequest
from gateway.mapreduce.compute.scratch import MemoryScratch
from gateway.mapreduce.compute.tasks import map_task, reduce_task
from gateway.mapreduce.inputs.split_file import framed
from gateway.mapreduce.output.results import Result
from gateway.observations.formats.decoder import Decoder

NOW_S = 1_750_000_100.0
TIME = {"time": 1_750_000_000}
JOB = JobSource(
    "j", "j.py", 'from gateway.mapreduce import *\njob = Observations().key("value").aggregate(n=Count())'
)
SHAPES = [
    ("battery", 55, 55, "", "55"),
    ("battery", 0, 0, "", "0"),
    ("battery", TIME | {"battery": 55}, 55, "", "55"),
    ("battery", {"rssi": -70, "battery": "55"}, 55, "", "55"),
    ("battery", {"percent": 55}, 55, "%", "55 %"),
    ("battery", {"percent": 55, "battery": 3.712}, 3.712, "", "3.712"),
    ("battery", TIME | {"value": 3712, "unit": "mV"}, 3712, "mV", "3712 mV"),
    ("battery", [{"n": "battery", "u": "V", "v": 3.71234}], 3.71234, "V", "3.71234 V"),
    ("battery", {"values": {"battery": 55, "rssi": -70}}, 55, "", "55"),
    ("battery_low", True, True, "", "true"),
    ("battery_state", "charging", "charging", "", "charging"),
    ("temperature", TIME | {"temperature": 8.56}, 8.56, "", "8.56"),
    ("temperature", {"battery": 90, "temp_f": 113}, 45, "°C", "45 °C"),
    ("temperature", {"sequence": 1, "payload": {"h": 2155, "u": "Cel"}}, 21.55, "°C", "21.55 °C"),
    ("pressure", {"pressure": 1013.25, "unit": "hPa"}, 1013.25, "hPa", "1013.25 hPa"),
    ("energy", 12_345_678_901.0, 12_345_678_901, "", "12345678901"),
    ("tilt", {"x": 1.5, "y": 2}, None, "", ""),
    ("tilt", {"rssi": -70, "x": 1.5}, 1.5, "", "1.5 (x)"),
    ("battery", TIME | {"battery": None, "rssi": -70}, None, "", ""),
]


def value_of_a_job(observation):
    scratch = MemoryScratch()
    with scratch.writing("in") as file:
        file.write(framed(observation.encode()))
    mapped = map_task(MapRequest(JOB, "in", "m"), scratch)
    runs = tuple(f"m.{part}" for part in range(len(mapped.sizes)))
    reduce_task(ReduceRequest(JOB, runs, "r"), scratch)
    rows, _size_bytes = scratch.piece("r", 0, 1 << 20)
    (((value,), _count),) = Result(("value",), 0.0, (rows,)).rows()
    return value


def device_list(document, capsys):
    answers = {"/api/v1/device-tokens": {}, "/api/v1/devices": [document]}
    client = Mock(request=lambda _method, path, **_: msgspec.json.encode(answers[path]))
    device_commands.list_.__wrapped__(Mock(client=lambda: client))
    return capsys.readouterr().out.rpartition(" ago")[2].strip()


@pytest.mark.parametrize(("kind", "message", "value", "unit", "text"), SHAPES, ids=str)
def test_all_show_the_same(kind, message, value, unit, text, capsys):
    (observation,) = Decoder().by_topic(f"birdhouse/nest/{kind}", json.dumps(message).encode(), NOW_S, NOW_S)
    registry = Registry()
    registry.kept(observation, 50, NOW_S, NOW_S)
    states = registry.states(NOW_S)

    assert value_of_a_job(observation) == value

    document = device_document(states[0])
    (latest,) = document["latest"]
    assert (latest["main_value"], latest["unit"], latest["text"]) == (value, unit, text)

    # With several candidates there is no value, so an alert lists them.
    alert_text = "x 1.5, y 2" if message == {"x": 1.5, "y": 2} else text
    assert message_of(observation)["message"] == f"nest: {kind} {alert_text}".strip()

    samples = re.findall(r'reading_value\{.*unit="(.*)"} (\S+)', "\n".join(reading_metrics(states, NOW_S)))
    numbers = [(unit, value)] if isinstance(value, int | float) else []
    assert [(label, float(number)) for label, number in samples] == numbers

    if kind.startswith("battery"):
        listed = (text or "-") if kind == "battery" else f"{text} ({kind})"
        assert device_list(document, capsys) == listed
