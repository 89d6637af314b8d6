"""Readings that a sensor sent with one time keep their order, by row and by column."""

import numpy as np
import pytest
from msgspec.msgpack import encode

from gateway.mapreduce.aggregates import First, Last
from gateway.mapreduce.data.arrival_order import ordered_s, ordered_times_s
from gateway.mapreduce.data.records import Record
from gateway.mapreduce.model.query import TIMED
from gateway.observations.validation import UNNUMBERED

TIME_S = 1_748_736_000.0


@pytest.mark.parametrize(
    ("sequence", "later_s", "microseconds"),
    [
        pytest.param(UNNUMBERED, 0, 0, id="the first of its time"),
        pytest.param(UNNUMBERED, 0.002, 2, id="the third"),
        pytest.param(UNNUMBERED, -0.001, 0, id="a state that has returned"),
        pytest.param(UNNUMBERED, 0.0024, 0, id="dated by its arrival"),
        pytest.param(UNNUMBERED, 3600, 0, id="generated long after its event"),
        pytest.param(7, 0.002, 0, id="numbered"),
    ],
)
def test_only_a_position_among_equal_times_moves_a_reading(sequence, later_s, microseconds):
    by_row = ordered_s(Record("door", sequence, "contact", TIME_S, TIME_S + later_s, b""))
    (by_column,) = ordered_times_s(np.array([TIME_S]), np.array([TIME_S + later_s]), np.array([sequence]))
    assert by_row == by_column == TIME_S + microseconds / 1e6


@pytest.mark.parametrize(("aggregate", "expected"), [(First(), 31), (Last(), 25)])
def test_first_and_last_follow_the_arrival(aggregate, expected):
    records = [
        Record("pump", UNNUMBERED, "level", TIME_S, TIME_S + position / 1000, encode(value))
        for position, value in enumerate((31, 40, 20, 25))
    ]
    assert aggregate.finish(aggregate.add_many(aggregate.zero(), map(TIMED, records))) == expected
