"""A reading has its own time, or the refusal names a setting that gives it one."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.observations.formats.decoder import Decoder
from gateway.observations.formats.malformed import Malformed
from gateway.observations.formats.source import READY_MADE, Source
from gateway.observations.formats.timestamps import DAY_S, UnplacedTime
from tests.gateway.observations.formats.decoding import NOON, OWN, ZIGBEE

ARRIVAL, SOURCE = NOON + 600, "in/shed"
LOCAL, OLD_LOCAL, OLD_S = "2024-07-01 14:00:00", "2024-06-01 14:00:00", NOON - 30 * DAY_S


def decode(message, topic=SOURCE, **settings):
    source = Source(topic.replace("shed", "+"), **settings)
    if settings:
        source.check("source")
    body = message if isinstance(message, bytes) else json.dumps(message).encode()
    return Decoder([source]).by_topic(topic, body, ARRIVAL, ARRIVAL)


def times(message, topic=SOURCE, **settings):
    return [round(observation.t_event) for observation in decode(message, topic, **settings)]


@given(
    st.lists(st.sampled_from([60, 1200, DAY_S, 9 * DAY_S, 90 * DAY_S]), min_size=1, max_size=3),
    st.sampled_from(["ts", "created_at"]),
    st.sampled_from([{}, {"sensor": "a"}]),
)
def test_an_item_has_the_same_time_alone_as_in_any_list_that_is_accepted(ages_s, name, label):
    items = [label | {name: NOON - age_s, "x": 1} for age_s in ages_s]
    try:
        together = times({"timestamp": NOON, "log": items})
    except UnplacedTime:
        assert name == "created_at"
        assert max(ages_s) >= DAY_S
    else:
        assert together == [times({"timestamp": NOON, "log": [item]})[0] for item in items]
    named = times({"timestamp": NOON, "log": items}, time=f"log.{name}")
    assert named == [NOON - age_s for age_s in ages_s]


@pytest.mark.parametrize(
    ("inner", "expected"),
    [
        ({"log": [{"created_at": NOON - 1800, "x": 1}]}, [NOON - 1800]),
        ({"log": [{"created_at": NOON - 9 * DAY_S, "x": 1}]}, [NOON - 9 * DAY_S]),
        ({"log": [{"id": id_, "created_at": NOON - 60, "x": 1} for id_ in "ab"]}, [NOON - 60] * 2),
        ({"data": {"created_at": NOON - 1800, "x": 1}}, [NOON - 1800]),
    ],
)
def test_a_recent_creation_time_dates_its_readings(inner, expected):
    assert times({"timestamp": NOON} | inner) == expected


@pytest.mark.parametrize("count", [1, 2])
def test_items_that_were_created_months_ago_need_a_choice(count):
    with pytest.raises(UnplacedTime, match=r"log\.created_at is days before ts.*`time`"):
        decode({"ts": NOON, "log": [{"created_at": NOON - 90 * DAY_S, "x": 1}] * count})


@pytest.mark.parametrize("settings", [{}, {"time": "samples.timestamp.value"}])
def test_wrapped_times_give_one_series(settings):
    samples = [{"timestamp": {"value": NOON - age_s}, "co2": {"value": 570}} for age_s in (1800, 900)]
    observations = decode({"timestamp": NOON, "samples": samples}, **settings)
    assert [(row.kind, row.t_event) for row in observations] == [
        ("samples.co2.value", NOON - 1800),
        ("samples.co2.value", NOON - 900),
    ]


def test_time_names_a_field_of_each_item():
    log = [{"when": NOON - 60, "ts": OLD_S, "x": 1}, {"when": NOON - 30, "x": 2}]
    message = {"battery": 97, "log": [log[0] | {"ts": None}, log[1]]}
    assert [(row.kind, row.t_event) for row in decode(message, time="log.when")] == [
        ("battery", ARRIVAL),
        ("log.x", NOON - 60),
        ("log.x", NOON - 30),
    ]
    assert times(log, OWN, time="when") == [NOON - 60, NOON - 30]
    assert times({"log": log}, time="log.when", fields={"x": "log.0.x"}) == [NOON - 60]
    assert times({"object": {"log": log[1:]}}, format="chirpstack", time="object.log.when") == [NOON - 30]
    with pytest.raises(Malformed, match=r"log\.2 has no time in log\.when"):
        decode({"log": [*log, {"x": 3}]}, time="log.when")


@pytest.mark.parametrize(
    ("topic", "message", "settings", "expected"),
    [
        (OWN, {"time": OLD_LOCAL, "level": 6}, {}, [OLD_S]),
        (OWN, b"time=2024-06-01+14:00:00&level=6", {}, [OLD_S]),
        (OWN, [{"time": LOCAL, "level": 6}], {}, [NOON]),
        (OWN, [{"time": OLD_LOCAL, "level": 6}, {"time": LOCAL, "level": 7}], {}, [OLD_S, NOON]),
        (SOURCE, {"time": OLD_LOCAL, "x": 6}, {"event": True}, [OLD_S]),
        (SOURCE, {"data": {"time": OLD_LOCAL, "x": 6}}, {"fields": {"x": "data.x"}}, [OLD_S]),
        (SOURCE, [{"time": LOCAL, "x": 6}], {}, [NOON]),
        (SOURCE, {"updates": [{"created_at": LOCAL, "x": 6}]}, {}, [NOON]),
        (SOURCE, {"ts": ARRIVAL, "log": [{"time": LOCAL, "x": 6}] * 2}, {}, [NOON] * 2),
        (SOURCE, {"Time": OLD_LOCAL, "Switch1": "ON"}, {"format": "tasmota"}, [OLD_S]),
    ],
)
def test_a_backlog_in_local_time_is_refused_and_both_remedies_work(topic, message, settings, expected):
    with pytest.raises(UnplacedTime, match=r'`timezone`.*time = "arrival"'):
        decode(message, topic, **settings)
    assert times(message, topic, timezone="Europe/Berlin", **settings) == expected
    assert set(times(message, topic, time="arrival", **settings)) == {ARRIVAL}


@pytest.mark.parametrize("topic", [OWN, SOURCE])
@pytest.mark.parametrize(
    ("message", "problem"),
    [
        ({"date": "2024-06-01", "level": 6}, 'set time = "date"'),
        ([{"time": "01/07/2024 11:00", "level": 6}], "not ISO 8601"),
    ],
)
def test_a_backlog_with_other_dates_is_refused(topic, message, problem):
    with pytest.raises(UnplacedTime, match=problem):
        decode(message, topic)


@pytest.mark.parametrize("topic", [OWN, SOURCE])
@pytest.mark.parametrize(
    "time",
    [LOCAL, "2024-06-30", "1970-01-01 00:00:09.2020", "2000-01-01T00:00", "2036-02-07 06:28", "14:00", 12],
)
def test_a_current_local_time_and_an_unset_clock_keep_the_arrival(topic, time):
    assert set(times({"time": time, "level": 6}, topic)) == {ARRIVAL}


def test_a_date_that_describes_the_device_is_no_backlog():
    message = {"x": 1, "firmware": {"date": OLD_LOCAL, "version": "v1"}}
    assert set(times(message)) == set(times(message, OWN)) == {ARRIVAL}


def test_arrival_ignores_times_with_a_zone_too():
    for topic in OWN, SOURCE:
        assert times({"ts": NOON, "level": 1}, topic, time="arrival") == [ARRIVAL]
    assert times({"last_seen": NOON, "x": 1}, format="zigbee2mqtt", time="arrival") == [ARRIVAL]
    assert times({"arrival": NOON, "x": 1}, time="arrival") == [NOON]


def test_a_backlog_inside_an_object_is_not_one_reading():
    with pytest.raises(Malformed, match="send that list alone"):
        decode({"ts": NOON, "log": [{"ts": OLD_S, "level": 1}]}, OWN)


@pytest.mark.parametrize(
    ("arrivals_s", "end_s"),
    [((0, 90, 95, 600), 90), ((3600, 3600, 3600, 3600), 0.001)],
    ids=["live", "backlog"],
)
def test_last_seen_does_not_date_a_later_change(arrivals_s, end_s):
    decoder = Decoder(READY_MADE)
    sent = [(True, NOON), (False, NOON), (False, NOON), (True, NOON + 600)]  # The third is a retry.
    dated = []
    for (occupancy, last_seen), arrival_s in zip(sent, arrivals_s, strict=True):
        body = json.dumps({"occupancy": occupancy, "battery": 97, "last_seen": last_seen}).encode()
        dated.append([row.t_event for row in decoder.by_topic(ZIGBEE, body, 0, NOON + arrival_s)])
    assert dated == [[NOON, NOON], [NOON + end_s, NOON], [NOON + end_s, NOON], [NOON + 600] * 2]
