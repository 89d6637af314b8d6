"""Readings with one time are stored once, whichever simulated gateways get them and their retries."""

from itertools import count
from random import Random

import msgspec
import pytest

from edge.observation import Observation, ObservationId, series_prefix
from gateway.messages import Offered, Withdrawn
from gateway.observations.readings import json_value
from gateway.observations.validation import UNNUMBERED
from tests.gateway.alert_site import Site
from tests.gateway.scene import ToGateway

SERIES = series_prefix("cellar", "leak")
TIME_S = 1.0
GATEWAYS = pytest.mark.parametrize("gateways", ["a", "ab"], ids=["one gateway", "a cluster"])


class Sensor:
    """Sends through the gateways in turn. Its clock stands still."""

    def __init__(self, gateways):
        self.site = Site(*gateways, report_silence=False, routes=())
        self._gateways, self._tokens = gateways, count()

    def send(self, *values, wait=True, leaves=False):
        readings = tuple(reading(value) for value in values)
        self.offer(readings, wait=wait, leaves=leaves)

    def offer(self, readings, *, wait=True, leaves=False, is_ordered=False):
        token = next(self._tokens)
        endpoint = f"{self._gateways[token % len(self._gateways)]}/endpoint"
        self.site.world.inject(endpoint, ToGateway(Offered(token, "http", readings, is_ordered=is_ordered)))
        if leaves:
            self.site.world.inject(endpoint, ToGateway(Withdrawn(token)))
        if wait:
            self.site.run(0.3)
            assert {decision.outcome for decision in self.site.world.node(endpoint).decisions[token]} <= {
                "kept",
                "duplicate",
            }

    def stored(self):
        """The milliseconds after the sensor's time, and the values."""
        self.site.run(0.5)
        _, _, values, _ = self.site.do(b"BH.RANGE", SERIES, SERIES + b"\xff", b"1000")
        rows = sorted(map(Observation.decode, values), key=lambda row: (row.t_event, row.t_gen))
        return [(round((row.t_event - TIME_S) * 1000), json_value(row.payload)) for row in rows]


def reading(value, delay_ms=0, order_ms=0):
    times_s = TIME_S + delay_ms / 1000, TIME_S + order_ms / 1000
    return Observation(ObservationId("cellar", UNNUMBERED), "leak", *times_s, msgspec.msgpack.encode(value))


@GATEWAYS
@pytest.mark.sweep(3)
def test_measurements_are_stored_once_however_they_are_resent(gateways, seed):
    sensor, rng, values = Sensor(gateways), Random(seed), [20.5, 20.7, 20.9, 21.1]
    for _ in range(12):
        sensor.send(*rng.choices(values, k=rng.randint(1, 3)), wait=rng.random() < 0.5)
    sensor.send(*values)
    assert sorted(sensor.stored()) == [(0, value) for value in values]


@GATEWAYS
def test_a_state_returns_after_acknowledgements_and_its_retry_counts_once(gateways):
    sensor = Sensor(gateways)
    for value in (True, False, True, True, False):
        sensor.send(value)
    assert sensor.stored() == [(0, True), (0, False), (1, True), (2, False)]


@GATEWAYS
def test_states_in_flight_do_not_return(gateways):
    sensor = Sensor(gateways)
    for value in (True, False) * 3:
        sensor.send(value, wait=False)
    assert sorted(sensor.stored()) == [(0, False), (0, True)]


@GATEWAYS
def test_a_sender_that_has_left_was_not_acknowledged(gateways):
    sensor = Sensor(gateways)
    for leaves in (True, False):
        for value in (True, False):
            sensor.send(value, leaves=leaves)
    assert sorted(sensor.stored()) == [(0, False), (0, True)]
    sensor.send(True)
    assert sensor.stored()[-1] == (1, True)


@GATEWAYS
def test_a_measurement_after_a_return_is_the_latest_and_counts_once(gateways):
    sensor = Sensor(gateways)
    for value in (0, 1, 0):
        sensor.send(value)
    sensor.send(45, leaves=True)
    for value in (46, 45, 1, 46):
        sensor.send(value)
    sensor.offer((reading(45),), is_ordered=True)  # at a gateway that knows nothing of the run
    rows = sensor.stored()
    assert rows[:3] == [(0, 0), (0, 1), (1, 0)]
    assert sorted(value for _, value in rows[3:]) == [45, 46]


def test_a_measurement_that_0_11_0_dated_later_is_not_stored_again():
    sensor = Sensor("a")
    moved = reading(5), reading(6, order_ms=1), reading(5, 1, order_ms=2), reading(7, 2, order_ms=3)
    sensor.offer(moved, is_ordered=True)
    for value in (5, 6, 5, 7, 8):
        sensor.send(value)
    assert sorted(sensor.stored()) == [(0, 5), (0, 6), (0, 8), (1, 5), (2, 7)]


def test_an_equal_measurement_of_the_next_millisecond_is_another_reading():
    sensor = Sensor("a")
    sensor.offer((reading(5), reading(7, 1, order_ms=1)))
    sensor.send(7)
    assert sensor.stored() == [(0, 5), (0, 7), (1, 7)]
