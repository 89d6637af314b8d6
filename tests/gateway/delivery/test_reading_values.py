"""Routes and metrics see the value that a job sees."""

from __future__ import annotations

import msgspec
import pytest

from edge.observation import Observation, ObservationId
from gateway.delivery.routing.routes import Condition, Route, Table
from gateway.ingest.http.endpoints.health import reading_metrics
from gateway.mapreduce import Record
from gateway.messages import DeviceState, Latest


@pytest.mark.parametrize(
    ("kind", "reading", "field", "matches"),
    [
        ("temperature", 45, "celsius", True),
        ("temperature", 45, "temperature", True),
        ("temperature", {"temperature": 45}, "celsius", True),
        ("temperature", {"battery": 90, "temperature": 20}, "celsius", False),
        ("temperature", {"battery": 90, "temperature": 20}, "battery", True),
        ("temperature", {"h": 4500, "u": "Cel"}, "value", True),
        ("temperature", {"temp_f": 113}, "celsius", True),
        ("temperature", {"value": 45, "unit": "°F"}, "celsius", False),
        ("temperature", {"value": "hot"}, "celsius", False),
        ("humidity", 45, "celsius", False),
        ("humidity", 45, "percent", True),
        ("battery", {"value": 3700, "unit": "mV"}, "percent", False),
    ],
)
def test_a_condition_sees_the_value_of_a_job(kind, reading, field, matches):
    observation = Observation(ObservationId("nest", 1), kind, 0.0, 0.0, msgspec.msgpack.encode(reading))

    def takes(where):
        return Table((Route("alarms", where=where),)).match(observation, 50, 0.0)[0].to == "alarms"

    assert takes({field: Condition(above=30)}) == matches
    assert takes({"value": Condition(equals=Record.of(observation).value)})


def test_metrics_have_numbers_and_ages_even_with_a_clock_that_is_ahead():
    now = 1.8e9
    series = (
        ("temperature", now - 60, msgspec.msgpack.encode({"rssi": -70, "celsius": 4.5})),
        ("species", now + 7200, msgspec.msgpack.encode({"value": "robin"})),
        ("photograph", now - 90, b""),
    )
    latest = tuple(Latest("", kind, at, at, now - 10, 0, b"", payload) for kind, at, payload in series)
    lines = reading_metrics([DeviceState("nest", 0, 0, 0, now, 0.0, latest)], now)
    assert [line for line in lines if not line.startswith("#")] == [
        'birdhouse_reading_value{device="nest",kind="temperature",unit="°C"} 4.5',
        'birdhouse_reading_age_seconds{device="nest",kind="temperature"} 60.0',
        'birdhouse_reading_age_seconds{device="nest",kind="species"} 10.0',
        'birdhouse_reading_age_seconds{device="nest",kind="photograph"} 90.0',
    ]


def test_a_picture_meets_no_condition_on_a_value():
    picture = Observation(ObservationId("nest", 1), "photograph", 0.0, 0.0, b"\xff\xd8\xff\xe0")
    table = Table((Route("alarms", where={"value": Condition(above=30)}),))
    assert [route.to for route in table.match(picture, 50, 0.0)] == ["store"]
