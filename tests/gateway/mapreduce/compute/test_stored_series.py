"""A job over the store warns if messages have put different things into one series, and otherwise not."""

import json

import pytest

from gateway.mapreduce import JobSource
from gateway.mapreduce.compute.requests import MapRequest
from gateway.mapreduce.compute.scratch import MemoryScratch
from gateway.mapreduce.compute.tasks import map_task
from gateway.observations.formats.decoder import Decoder
from tests.gateway.observations.formats.decoding import NOON, NOW, SOURCES

MEAN = 'Observations().key("device", "kind").aggregate(mean=Mean())'
TWO_SENSORS = [{"sensor": "inside", "temperature": 21}, {"sensor": "outside", "temperature": 3}]


def warnings(kind, messages, query=MEAN, devices=1):
    sent = [(f"birdhouse/d{n}/{kind}", message) for n in range(devices) for message in messages]
    return warnings_about(sent, query)


def warnings_about(sent, query):
    scratch, decoder = MemoryScratch(), Decoder(SOURCES)
    with scratch.writing("in") as file:
        for topic, message in sent:
            for observation in decoder.by_topic(topic, json.dumps(message).encode(), 1, NOW):
                file.write(len(data := observation.encode()).to_bytes(4, "big") + data)
    job = JobSource("j", "j.py", f"from gateway.mapreduce import *\njob = {query}")
    mapped = map_task(MapRequest(job, "in", "m"), scratch)
    assert not mapped.failure
    return mapped.facts.suspect_series if mapped.facts else {}


@pytest.mark.parametrize(
    ("kind", "messages", "problem"),
    [
        ("temperature", TWO_SENSORS, "'sensor' = 'inside', 'outside'"),
        ("temperature", [{"tags": {"room": n}, "fields": {"temp": 2}} for n in "ab"], "'room' = 'a', 'b'"),
        ("temperature", [{"ch": 1, "temp": 21}, {"ch": 2, "temp": 20}], "'ch' = 1, 2"),
        ("temperature", [{"slot": n % 2, "temp": n % 2 * 20 + n} for n in range(4)], "'slot' = 0, 1"),
        ("temperature", [{"ts": NOON, "temp": 21}, {"ts": NOON, "temp": 3}], "two values at one instant"),
        ("level", [{"value": 1.2, "unit": "m"}, {"value": 120, "unit": "cm"}], "units 'm', 'cm'"),
        ("level", [1.2, {"value": 120, "unit": "cm"}], "units none, 'cm'"),
        ("temperature", [{"temp": 68, "unit": "F"}, {"temp": 68}], "units '°C', none"),
        ("power", [{"power_kw": 1.5}, {"power_w": 1500}], "fields 'power_kw', 'power_w'"),
        ("temperature", [[20, 21, 22]], "lists"),
        ("rain", [{"interval": 60, "mm": 0.2}], "any of 'interval', 'mm'; choose a field with --set value="),
    ],
)
def test_a_mixed_series_is_named(kind, messages, problem):
    ((warning, readings),) = warnings(kind, messages).items()
    assert warning.startswith(f"the series 'd0', '{kind}'")
    assert problem in warning
    assert readings == len(messages)


@pytest.mark.parametrize(
    "messages",
    [
        [20, {"temperature": 21}, {"temp": None}],
        [{"tempC": 20}, {"temp_f": 68}, {"value": 22, "unit": "C"}],
        [
            {"temp": n, "seq": n, "count": n, "hum": n // 2, "status": "ab"[n % 2], "sensor": "a"}
            for n in range(6)
        ],
        [{"temp": n, "at": f"noon and {n}"} for n in range(40)],
        [{"ts": NOON, "temp": 21}] * 2,
    ],
)
def test_one_sensor_gives_no_warning(messages):
    assert [warning for warning in warnings("temperature", messages) if "have no value" not in warning] == []


@pytest.mark.parametrize("query", [MEAN.replace('"kind"', '"sensor"'), MEAN.replace("Mean", "Count")])
def test_a_job_that_separates_the_sensors_or_uses_no_value_gets_no_warning(query):
    assert warnings("temperature", TWO_SENSORS, query) == {}


@pytest.mark.parametrize(
    ("sent", "problem"),
    [
        ([("home/a/x", body) for body in TWO_SENSORS], "'sensor' = 'outside', '(not stored)'"),
        ([(f"home/a/{n}", {"temperature": 2}) for n in "xyx"], "'topic' = 'home/a/y', 'home/a/x', '(not"),
        (
            [("home/a/x", {"temperature": 2, "probe_units": unit}) for unit in "FC"],
            "'probe_units' = 'C', '(not",
        ),
        ([("home/a/x", body) for body in ({"temperature": 2}, TWO_SENSORS[0])], "'sensor' = 'inside'"),
        ([("home/a/x", body) for body in (TWO_SENSORS[0], {"temperature": 2})], "'sensor' = '(absent)'"),
        ([("home/a/x", TWO_SENSORS[0])] * 3, None),
    ],
)
def test_a_source_keeps_what_tells_sensors_apart(sent, problem):
    reported = warnings_about(sent, MEAN.replace("Observations()", 'Observations("temperature")'))
    assert [problem in warning for warning in reported] == [True] * bool(problem)


def test_many_mixed_series_are_counted_instead_of_named():
    counts = warnings("temperature", TWO_SENSORS, devices=100)
    assert (len(counts), sum(counts.values())) == (6, 200)


def test_records_without_a_value_are_counted():
    assert "have no value" in " ".join(warnings("temperature", [{"value": 1}, {"value": None}]))


def test_a_number_in_quotes_that_was_taken_for_base64_is_named():
    reported = warnings("hpa", [{"sequence": 1, "payload": "1013"}, {"sequence": 2, "payload": 1000}])
    assert "payloads of plain bytes, which" in " ".join(reported)


@pytest.mark.parametrize("query", [MEAN.replace(".agg", '.value("mm").agg'), MEAN.replace("Mean", "Count")])
def test_a_job_that_chooses_among_candidates_or_only_counts_gets_no_warning(query):
    assert warnings("rain", [{"interval": 60, "mm": 0.2}], query) == {}
