"""Which observations are one record."""

import pytest
from msgspec.msgpack import encode

import birdhouse
from edge.observation import Observation, ObservationId
from gateway.observations.readings import Notes, event_payload, with_notes
from gateway.observations.validation import UNNUMBERED
from gateway.storage.identity import content_of, is_imported_as, own_keys, says_the_same

TIME = "2025-06-01T22:10:00Z"


def observed(payload):
    data = payload if isinstance(payload, bytes) else encode(payload)
    return Observation(ObservationId("barn", UNNUMBERED), "pass", 1748815800.0, 0.0, data)


def exported(start):
    return with_notes(encode({"value": 1, "_start": start}), Notes(bookkeeping=("_start",)))


@pytest.mark.parametrize(
    ("one", "other", "same"),
    [
        (20, {"value": 20.0}, True),
        (exported("May"), exported("June"), True),
        ({"bat": "a", "time": TIME}, event_payload({"bat": "a", "feeder": "barn", "note": None}), True),
        ({"bat": "a"}, event_payload({"bat": "a", "time": "2.6.2025 0:10"}, {"time": TIME}), True),
        ({"call": {"sure": True}}, event_payload({"call.sure": "true"}), True),
        ({"value": 1100, "Unit": "W"}, {"pass": 1.1, "unit": "kW"}, True),
        ({"from": "barn"}, {"to": "barn"}, False),
        ({"tag": "007"}, {"tag": 7}, False),
        ({"bat": "a", "calls": 0}, {"bat": "a"}, False),
        ({"value": 1, "unit": "W"}, {"value": 1, "unit": "kW"}, False),
    ],
)
def test_only_typed_fields_tell_records_apart(one, other, same):
    one, other = observed(one), observed(other)
    assert says_the_same(one, other) == (content_of(one) == content_of(other)) == same


def test_a_row_is_found_as_release_0_3_0_stored_it():
    assert says_the_same(observed(exported("June")), observed({"value": 1, "_start": "May"}))
    assert own_keys(observed(exported("May")), 1)[1].endswith(b":685160badb926b88b10b231a")


@pytest.mark.integration
def test_a_detector_with_leading_zeros_is_a_name_but_matches_its_released_import(tmp_path):
    path = tmp_path / "visits.csv"
    rows = [f"{feeder},2022-03-13T04:00:00Z,visit,Wren,0.5\n" for feeder in ("002", "2")]
    path.write_text("feeder,Timestamp,kind,Species,Confidence\n" + "".join(rows))
    visits = birdhouse.Observations(columns=["feeder"])
    job = visits.map(lambda r: [(r.fields["feeder"], 1)], lambda _, ones: sum(ones))
    assert [row["key"] for row in birdhouse.query(job, path).rows] == ["002", "2"]

    row, released = (
        Observation(
            ObservationId("002", 0), "visit", 5.0, 5.0, event_payload({"feeder": cell, "Species": "Wren"})
        )
        for cell in ("002", 2)
    )
    assert is_imported_as(row, released)
    assert own_keys(released, 1)[-1] in own_keys(row, 1)
