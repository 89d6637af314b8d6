"""A state that returns within one tick of the sender's clock is kept, and a retry still counts once."""

import json
from itertools import groupby

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.observations.duplicates import RETRY_WINDOW_S
from gateway.observations.formats.decoder import Decoder
from gateway.observations.formats.source import READY_MADE, Source
from gateway.observations.readings import json_value

NOON = 1_748_779_200
TOPIC = "birdhouse/sink/leak"
STATES = st.sampled_from(["dry", "damp", "wet"])


def item(value, second=0):
    return {"value": value, "time": NOON + second}


def stored(*messages, topic=TOPIC, sources=(), pause_s=0.1):
    """The milliseconds after noon and the values of the distinct readings, in the order of their times."""
    decoder = Decoder(sources)
    readings = {}
    for number, message in enumerate(messages):
        now = NOON + 5 + number * pause_s
        for observation in decoder.by_topic(topic, json.dumps(message).encode(), now, now):
            readings.setdefault(observation.exact_fingerprint(), observation)
    rows = [(round((each.t_event - NOON) * 1000), json_value(each.payload)) for each in readings.values()]
    rows.sort(key=lambda row: row[0])
    return [
        (ms, value["value"] if isinstance(value, dict) and "value" in value else value) for ms, value in rows
    ]


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ([1, 0, 1], [(0, 1), (0, 0), (1, 1)]),
        ([1, 0, 1, 1], [(0, 1), (0, 0), (1, 1)]),
        ([True, False, True], [(0, True), (0, False), (1, True)]),
        (
            ["up", "down", "up", "stuck", "down"],
            [(0, "up"), (0, "down"), (1, "up"), (2, "stuck"), (3, "down")],
        ),
        ([1, 1, 0, 0], [(0, 1), (0, 0)]),
        ([1, 2, 3], [(0, 1), (0, 2), (0, 3)]),
        ([20.5, 20.7, 20.5, 20.9], [(0, 20.5), (0, 20.7), (0, 20.9)]),
        ([0, 1, 2, 0, 1, 2], [(0, 0), (0, 1), (0, 2)]),
        ([0.2, 0, 1, 0, 0.2], [(0, 0.2), (0, 0), (0, 1)]),
        (["1:30", "1:31", "1:30"], [(0, "1:30"), (0, "1:31")]),
    ],
)
def test_only_a_return_and_the_changes_after_it_are_dated_later(values, expected):
    items = list(map(item, values))
    assert stored(*items) == expected
    assert stored(items) == expected


@pytest.mark.parametrize(
    ("first", "second", "count"),
    [
        ({"value": 1, "battery": 87}, {"value": 0, "battery": 87}, 3),
        ({"state": "open"}, {"state": "closed"}, 3),
        ({"wet": True, "rssi": -70}, {"wet": False, "rssi": -71}, 3),
        ({"value": 1, "unit": "mm"}, {"value": 0, "unit": "mm"}, 2),
        ({"value": 0, "temperature": 20.5}, {"value": 0, "temperature": 20.7}, 2),
        ({"x": 1, "y": 0}, {"x": 0, "y": 1}, 2),
    ],
)
def test_an_object_returns_only_if_its_value_is_a_state_that_changes(first, second, count):
    assert len(stored(*({"time": NOON} | fields for fields in (first, second, first)))) == count


@given(st.lists(st.tuples(st.integers(0, 2), st.integers(2, 5)), min_size=1, max_size=8), st.data())
def test_a_measurement_is_stored_once_at_its_time_in_whatever_order_it_is_resent(readings, data):
    items = [item(value, second) for second, value in readings]
    resent = data.draw(st.lists(st.lists(st.sampled_from(items), min_size=1, max_size=4), max_size=8))
    assert sorted(stored(*items, *resent)) == sorted({(1000 * second, value) for second, value in readings})


def test_the_time_of_generation_orders_values_with_one_time_and_is_the_same_in_a_retry():
    decoder = Decoder()
    made_ms = [
        [round((each.t_gen - NOON) * 1000) for each in decoder.by_topic(TOPIC, body, NOON, NOON)]
        for body in (json.dumps(list(map(item, values))).encode() for values in ([1], [2, 3], [2, 3], [3, 4]))
    ]
    assert made_ms == [[0], [1, 2], [1, 2], [2, 3]]


def test_a_leak_sensor_of_zigbee2mqtt_is_wet_again():
    messages = [{"water_leak": wet, "last_seen": "2025-06-01T14:00:00+02:00"} for wet in (True, False, True)]
    assert [wet for _, wet in stored(*messages, topic="zigbee2mqtt/sink", sources=READY_MADE)] == [
        True,
        False,
        True,
    ]


def test_a_backlog_that_is_sent_again_counts_once():
    backlog = [item(5, second=-1), item(1), item(0), item(1)]
    assert stored(*backlog, *backlog) == stored(*backlog)
    assert stored(*backlog[1:3], *backlog[1:3], pause_s=RETRY_WINDOW_S + 1) == [(0, 1), (0, 0)]


def test_a_sequence_number_identifies_a_retry_after_other_readings():
    messages = [{"sequence": number, "t_event": NOON, "payload": number} for number in (1, 2, 1)]
    assert stored(*messages) == [(0, 1), (0, 2)]


def test_equal_events_are_no_states():
    visits = [{"bird": bird, "time": NOON} for bird in ("tit", "wren", "tit")]
    assert (
        len(stored(*visits, topic="feeder/oak", sources=[Source("feeder/+", event=True, kind="visit")])) == 2
    )


@given(st.lists(st.tuples(st.integers(0, 2), STATES), min_size=1, max_size=12), st.data())
def test_every_change_is_stored_once_in_order_however_often_a_message_is_retried(readings, data):
    readings.sort(key=lambda reading: reading[0])
    items = [item(value, second) for second, value in readings]
    changes = [value for (_, value), _ in groupby(readings)]
    tries = [each for each in items for _ in range(data.draw(st.integers(1, 3)))]
    assert [value for _, value in stored(*tries)] == changes
    assert [value for _, value in stored(items, items, items)] == changes


def test_a_batch_continues_the_message_before_it():
    assert stored(item(1), [item(0), item(1)]) == [(0, 1), (0, 0), (1, 1)]


def test_a_batch_that_reaches_into_the_next_second_is_retried_with_the_same_times():
    batch = [item(1), item("stuck"), item(0, second=1)]
    expected = [(0, 1), (0, 0), (1, 1), (2, "stuck"), (1000, 0)]
    assert stored(item(1), item(0), batch, batch) == expected


def test_a_backlog_in_several_messages_is_sent_again_from_its_start():
    messages = [item(9, second=-1), item(1), item(2)], [item(3), item(4), item(9, second=1)]
    assert stored(*messages, *messages) == stored(*messages)


def test_a_retry_may_be_longer_than_what_a_run_remembers():
    batch = [item(f"mode{value % 70}") for value in range(100)]
    assert len(stored(batch, batch)) == 100


@given(st.lists(STATES, min_size=1, max_size=8), st.data())
def test_the_last_value_is_the_latest_however_the_readings_are_batched(values, data):
    items, batches = list(map(item, values)), []
    while items:
        size = data.draw(st.integers(1, len(items)))
        batches.append(items[:size])
        del items[:size]
    rows = stored(*batches)
    assert rows[-1][1] == values[-1]
    assert stored(*(batch for batch in batches for _ in range(2))) == rows
