"""A column of values says what `decode_reading` says about each payload."""

import random
from math import isnan

import pytest
from msgspec.msgpack import encode

from edge.observation import Observation, ObservationId
from gateway.observations.readings import decode_reading, event_payload, is_unclear
from gateway.storage.series.block import Block
from gateway.storage.series.values import value_column, value_of
from tests.gateway.storage.series.samples import MAY_S, ODD_NUMBERS, random_payload

USUAL = [
    lambda n: n,
    lambda n: {"celsius": n},
    lambda n: {"h": n, "u": "Cel"},
    lambda n: {"unit": "W", "value": n, "$copy": 1},
    lambda n: {"temp": n, "battery": 80},
]
OTHERS = [
    lambda n: {"x": n, "y": 5},
    lambda n: {"battery": n, "temperature": 3},
    lambda n: {"h": 7, "u": "Cel", "value": n},
    lambda n: {"$copy": n, "x": 3},
    lambda n: {"value": None, "x": n},
    lambda n: [n, 2, 3, 4, 5, 6],
]


def column_of(kind, payloads):
    rows = [
        Observation(ObservationId("cam", n), kind, MAY_S, 0.0, payload) for n, payload in enumerate(payloads)
    ]
    return value_column(Block.of({row.key(): row for row in rows}, MAY_S), kind)


@pytest.mark.parametrize("kind", ["temperature", "motion", "level"])
def test_example_and_value_give_each_reading(kind):
    rng = random.Random(1)
    numbers = [*ODD_NUMBERS, 0.0, 10**9 - 1, 10**9, 2e12, 2**53, 2157]
    payloads = [encode(form(number)) for form in USUAL + OTHERS for number in numbers]
    payloads += [random_payload(rng) for _ in range(300)] + [event_payload({"a": 3})] * 3
    payloads += [b"\x81\xd9\x01aa"] * 3  # the name has the bytes of the number
    examples, values = column_of(kind, payloads)
    for payload, example, value in zip(payloads, examples.cells(), values.tolist(), strict=True):
        if isnan(value):
            assert example == payload
            continue
        reading, expected = decode_reading(kind, example), decode_reading(kind, payload)
        typed = type(value_of(reading))(value)
        if isinstance(reading, dict):
            assert is_unclear(kind, reading) == is_unclear(kind, expected)
            typed = reading | {"value" if "value" in reading else next(iter(reading)): typed}
        assert repr(typed) == repr(expected)


@pytest.mark.parametrize("form", USUAL)
def test_usual_payloads_need_one_example(form):
    examples, _ = column_of("temperature", [encode(form(n)) for n in range(300)])
    assert examples.values == [encode(form(0))]
