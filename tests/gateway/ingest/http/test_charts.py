"""A chart accounts for every reading, however the series is stored."""

import asyncio
import random
import time
from fractions import Fraction
from itertools import groupby, pairwise
from math import inf, nan
from types import SimpleNamespace
from unittest.mock import Mock

import httpx
import pytest
from msgspec.msgpack import decode, encode

from edge.observation import Observation, ObservationId
from gateway.ingest.http.app import make_app
from gateway.ingest.http.clients.supervisor_client import NetworkInfo, SupervisorClient
from gateway.ingest.http.views import chart_builder
from gateway.observations.readings import GAP_PAYLOAD
from gateway.observations.validation import UNNUMBERED
from gateway.storage.large_observations import stored_value
from gateway.storage.series.codec import encode_blocks
from gateway.storage.series.reader import read_page
from tests.gateway.storage.series.samples import MAY_S, Store, block_of, random_entries

PATH = "/api/v1/devices/cam/temperature/chart"


def entries_of(values, step_s=60.0):
    rows = [
        Observation(ObservationId("cam", n), "temperature", MAY_S + n * step_s, 0.0, encode(value))
        for n, value in enumerate(values)
    ]
    return {row.key(): stored_value(row.encode()) for row in rows}


def app_of(ask):
    return make_app(
        SimpleNamespace(ask=ask, unix_now=time.time), SupervisorClient(NetworkInfo(), None), None, token="t"
    )


def get(stored, on_request=lambda: None, **query):
    store = Store()
    for key, value in stored.items():
        store.do(b"SET", key, value)

    async def ask(question):
        script = read_page(question.start, question.end, has_blocks=True, block_reads=question.block_reads)
        return store.run(script, on_request)

    async def request():
        async with httpx.AsyncClient(transport=httpx.ASGITransport(app_of(ask))) as http:
            return await http.get(
                f"http://localhost{PATH}", params=query, headers={"Authorization": "Bearer t"}
            )

    return asyncio.run(request())


def chart_of(entries, **query):
    """The answer must be the same loose, packed, and mixed with some keys in both forms."""
    items = list(entries.items())
    mixed = encode_blocks(block_of(dict(items[::2]))) | dict(items[1::2] + items[::10])
    answer = get(entries, **query)
    assert answer.text == get(encode_blocks(block_of(entries)), **query).text == get(mixed, **query).text
    return answer.json()


def test_a_chart_needs_little_more_than_one_request_for_each_block(monkeypatch):
    monkeypatch.setattr("gateway.storage.series.codec.ROWS_MAX", 2)
    monkeypatch.setattr("kv.machine.reading.RANGE_BYTES_MAX", 1)  # a noisy block fills a reply
    entries, on_request = entries_of(range(66)), Mock()
    assert get(encode_blocks(block_of(entries)), on_request).json() == chart_of(entries)
    assert on_request.call_count == 33 + 3, "search for loose keys once for many blocks"


def test_each_interval_has_the_exact_minimum_mean_and_maximum(monkeypatch):
    monkeypatch.setattr(chart_builder, "_BATCH_ROWS", 500)
    rng = random.Random(1)
    values = [rng.gauss(10, 5) for _ in range(2920)]
    values[1234] = 80
    values[9:13] = 1.7e308, 1.7e308, -1.7e308, 5e-324
    rows = [(MAY_S + n * 10_800, value) for n, value in enumerate(values)]
    expected = []
    for _, day in groupby(rows, lambda row: row[0] // 86_400):
        times_s, some = zip(*day, strict=True)
        mean = float(sum(map(Fraction, some)) / len(some))
        expected.append([times_s[0], times_s[-1], len(some), min(some), mean, max(some), some[-1]])
    chart = chart_of(entries_of(values, step_s=10_800.0))
    assert [list(interval.values()) for interval in chart["intervals"]] == expected
    assert chart["points"] == [[day[0], day[4]] for day in expected]
    assert (chart["sampled"], chart["interval_s"], chart["omitted"]) == (True, 86_400, 0)


def test_odd_payloads_and_times_give_one_answer():
    entries = random_entries(random.Random(1), 600)
    chart = chart_of(entries)
    assert 0 < chart["omitted"] == len(entries) - len(chart["points"]) < 400


def test_units_are_converted_before_they_are_averaged():
    chart = chart_of(entries_of([{"temp_f": 212}, {"h": 2000, "u": "Cel"}] * 4, step_s=0.0))
    (interval,) = chart["intervals"]
    assert (chart["unit"], interval["min"], interval["mean"], interval["max"]) == ("°C", 20, 60, 100)
    assert [value for _, value in chart["points"]] == [100, 20] * 4


def test_other_units_and_unclear_fields_are_counted_but_not_charted():
    chart = chart_of(entries_of([{"value": 900, "unit": "mV"}, {"x": 1, "y": 2}, {"temp_f": 70}] * 3))
    assert (chart["unit"], chart["omitted"], [value for _, value in chart["points"]]) == ("°F", 6, [70] * 3)


def values_of(chart):
    return [value for _, value in chart["points"]]


def test_a_bare_number_does_not_remove_the_unit():
    chart = chart_of(entries_of([{"value": 20, "unit": "C"}, 21, {"temp_f": 212}]))
    assert (chart["unit"], chart["without_unit"], values_of(chart)) == ("°C", 1, [20, 21, 100])
    assert chart_of(entries_of([20, 21]))["without_unit"] == 0


@pytest.mark.parametrize(
    ("sent", "values", "states"),
    [
        (["open", "Closed", "open"], [1, 0, 1], {"closed": 0, "open": 1}),
        (["online", "offline"], [1, 0], {"offline": 0, "online": 1}),
        ([True, False, None], [1, 0], {"off": 0, "on": 1}),
        (["idle", "off", "heat"], [3, 0, 2], {"off": 0, "heat": 2, "idle": 3}),
        ([20, "unavailable", "on"], [20, 1], {}),
        ([f"line {n}" for n in range(200)], [], {}),
    ],
    ids=["words", "availability", "booleans", "other words", "words among numbers", "free text"],
)
def test_states(sent, values, states):
    chart = chart_of(entries_of({"value": value} for value in sent * 3))
    assert values_of(chart) == values * 3
    assert {state["name"]: state["value"] for state in chart["states"]} == states
    assert chart["omitted"] == 3 * (len(sent) - len(values))


@pytest.mark.parametrize("sent", [[False, True, False], [True, False, True], [False, False, True, False]])
def test_the_last_of_several_readings_with_one_time_is_the_state_that_holds(sent):
    chart = chart_of(entries_of(({"value": value} for value in sent), step_s=0.0))
    (interval,) = chart["intervals"]
    assert (values_of(chart), interval["last"]) == (sent, sent[-1])


@pytest.mark.parametrize("sent", [[True, False, True], [False, True, False], [False, True, True, False]])
def test_readings_of_one_time_are_drawn_in_their_order_of_arrival_not_of_keys(sent):
    entries = {}
    for position, value in enumerate(sent):
        payload = encode({"value": value, "rssi": position})
        row = Observation(
            ObservationId("cam", UNNUMBERED), "temperature", MAY_S, MAY_S + position / 1000, payload
        )
        entries[row.key() + (b":%024x" % (9 - position) if position else b"")] = row.encode()
    chart = chart_of(dict(sorted(entries.items())))
    assert (values_of(chart), chart["intervals"][0]["last"]) == (sent, sent[-1])


@pytest.mark.parametrize(
    ("field", "values", "unit"),
    [
        ("", [], ""),
        ("x", [0, 1, 2, 3], ""),
        ("y", [7] * 4, ""),
        ("inner.temp_f", [70] * 4, "°F"),
        ("door", [1] * 4, ""),
        ("absent", [], ""),
    ],
)
def test_an_object_with_several_numbers_is_charted_by_field(field, values, unit):
    sent = [{"x": n, "y": 7, "inner": {"temp_f": 70}, "door": "open", "log": "x" * 99} for n in range(4)]
    chart = chart_of(entries_of(sent), field=field)
    assert (values_of(chart), chart["unit"], chart["omitted"]) == (values, unit, 4 - len(values))
    assert chart["fields"] == ["door", "inner.temp_f", "x", "y"]


@pytest.mark.parametrize("sent", [{"x": True, "y": False}, {"x": "open", "y": "closed"}])
def test_neither_of_two_states_is_taken_for_the_value(sent):
    entries = entries_of([sent] * 3)
    assert [values_of(chart_of(entries, field=field)) for field in ("", "x", "y")] == [[], [1] * 3, [0] * 3]


@pytest.mark.parametrize("valid", [20, {"value": 20, "unit": "C"}, {"value": "open"}, True])
@pytest.mark.parametrize(
    "failed",
    [
        None,
        {"value": None},
        decode(GAP_PAYLOAD),
        {"temperature": None, "rssi": -70},
        {"value": nan},
        nan,
        {"value": "NaN"},
    ],
    ids=["null", "null value", "gap record", "beside another field", "NaN value", "NaN", "NaN as text"],
)
def test_a_line_breaks_at_the_first_of_each_run_of_failed_readings(valid, failed):
    chart = chart_of(entries_of([failed, valid, valid, failed, failed, valid, failed]))
    assert [time_s - MAY_S for time_s, _ in chart["points"]] == [60, 120, 300]
    assert chart["breaks"] == [[0, MAY_S], [2, MAY_S + 180], [3, MAY_S + 360]]
    assert "$gap" not in chart["fields"]


@pytest.mark.parametrize(
    ("field", "between", "is_break"),
    [
        ("", {"value": "unavailable"}, True),
        ("", {"value": "the sensor does not answer on the bus"}, True),
        ("", {"value": 900, "unit": "mV"}, True),
        ("", {"value": inf}, True),
        ("", {"value": 21, "x": None}, False),
        ("", {"uptime": 5, "x": 1, "y": 2}, False),
        ("x", {"value": 21, "x": None}, True),
        ("x", decode(GAP_PAYLOAD), True),
        ("x", {"value": None, "x": 1}, False),
        ("x", {"y": 2}, False),
    ],
)
def test_only_a_reading_about_the_charted_field_breaks_its_line(field, between, is_break):
    valid = {"value": 20, "unit": "C", "x": 1}
    chart = chart_of(entries_of([valid, between, valid]), field=field)
    assert chart["breaks"] == ([[1, MAY_S + 60]] if is_break else [])


@pytest.mark.parametrize("points_max", [0, 10], ids=["intervals", "points"])
@pytest.mark.parametrize(("sent", "index"), [([True, None], 1), ([None, True], 0)])
def test_the_stored_order_says_whether_a_failure_ends_a_state_of_its_time(
    monkeypatch, points_max, sent, index
):
    monkeypatch.setattr(chart_builder, "POINTS_MAX", points_max)
    assert chart_of(entries_of(sent, step_s=0.0))["breaks"] == [[index, MAY_S]]


@pytest.mark.parametrize("seed", range(3))
def test_a_reduced_line_crosses_no_failed_reading_and_breaks_nowhere_else(monkeypatch, seed):
    monkeypatch.setattr(chart_builder, "_BATCH_ROWS", 500)
    rng = random.Random(seed)
    values = []
    while len(values) < 2500:
        values += [1.5] * rng.randint(1, 60) + [None] * rng.choice([1, 2, 30])
    failures_s = [MAY_S + 60 * n for n, value in enumerate(values) if value is None]
    chart = chart_of(entries_of(values))
    assert chart["sampled"]
    breaks = dict(chart["breaks"])
    ends_s = [-inf, *(interval["last_s"] for interval in chart["intervals"]), inf]
    for index, (previous_s, next_s) in enumerate(pairwise(ends_s)):
        crossed_s = [time_s for time_s in failures_s if previous_s < time_s < next_s]
        assert (index in breaks) == bool(crossed_s)
        if crossed_s:
            assert previous_s <= breaks[index] <= crossed_s[0]


def test_a_stated_unit_belongs_only_to_the_value():
    entries = entries_of([{"value": 20, "unit": "C", "rssi": -70}] * 3)
    assert [chart_of(entries, field=field)["unit"] for field in ("", "value", "rssi")] == ["°C", "°C", ""]


def test_the_number_of_units_is_bounded():
    assert get(entries_of({"value": 1, "unit": f"u{n}"} for n in range(101))).status_code == 422


def test_a_large_observation_needs_no_chunks():
    chart = get(entries_of([bytes(70_000), 5])).json()
    assert (chart["points"], chart["omitted"]) == ([[MAY_S + 60, 5]], 1)


def test_a_damaged_block_is_an_error():
    answer = get(dict.fromkeys(encode_blocks(block_of(entries_of([1]))), b"x"))
    assert answer.status_code == 503
    assert "packed:obs:{cam}" in answer.json()["problem"]


def test_the_read_ends_when_its_client_leaves():
    async def leave():
        asked, answer = asyncio.Event(), asyncio.Future()

        async def ask(_):
            asked.set()
            await answer

        async def receive():
            await asked.wait()
            return {"type": "http.disconnect"}

        headers = [(b"authorization", b"Bearer t"), (b"host", b"localhost")]
        scope = {"type": "http", "method": "GET", "path": PATH, "query_string": b"", "headers": headers}
        await asyncio.wait_for(app_of(ask)(scope, receive, asyncio.Queue().put), 60)
        assert answer.cancelled()

    asyncio.run(leave())
