"""A batch over the limit is refused before its items are decoded, in every encoding."""

import json

import cbor2
import msgspec
import pytest

from gateway.ingest import cbor
from gateway.observations.formats import decoder, objects
from gateway.observations.formats.documents import BATCH_MAX
from gateway.observations.formats.malformed import Malformed

COUNT, TOPIC = 3 * BATCH_MAX, "birdhouse/pond/level"
TIMED = [{"time": 1_780_000_000 + n, "level": 1.5} for n in range(COUNT)]
DOCUMENTS = [{"device": "pond", "kind": "level", "sequence": n, "payload": 1} for n in range(COUNT)]
SENML = [{"n": "pond/level", "t": 1_780_000_000 + n, "v": 1} for n in range(COUNT)]
REFUSAL = f"the batch has {COUNT} observations and the limit is {BATCH_MAX}"


def fail(*arguments):
    raise AssertionError("the whole message is read")


def test_json_is_refused_without_being_parsed_into_objects(monkeypatch):
    monkeypatch.setattr(decoder, "parse_message", fail)
    monkeypatch.setattr(decoder, "from_json", fail)
    for batch in TIMED, DOCUMENTS, SENML:
        body = json.dumps(batch).encode()
        with pytest.raises(Malformed, match=REFUSAL):
            decoder.Decoder().by_topic(TOPIC, body, 0, 0)
        for media_type in decoder.JSON, decoder.SENML_JSON:
            with pytest.raises(Malformed, match=REFUSAL):
                decoder.Decoder().by_media_type(media_type, body, 0, 0)


def test_only_the_first_item_of_a_batch_with_a_failed_reading_is_searched_for_its_time(monkeypatch):
    searched = []
    monkeypatch.setattr(objects.ObjectReader, "_of_object", fail)
    monkeypatch.setattr(objects, "has_date", lambda item: searched.append(item) or True)
    written = [{"time": "2026-06-01T12:00:00+02:00", "level": 1.5}] * COUNT
    for batch in TIMED, written:
        with pytest.raises(Malformed, match=REFUSAL):
            decoder.Decoder().by_topic(TOPIC, json.dumps(batch).replace("1.5", "nan", 1).encode(), 0, 0)
    assert len(searched) == 2


def test_items_may_write_their_times_in_different_ways():
    batch = [*TIMED[2:], {"measured_at": 1_780_000_000}, {"time": "Mon, 1 Jun 2026 12:00:00 GMT"}]
    with pytest.raises(Malformed, match=REFUSAL):
        decoder.Decoder().by_topic(TOPIC, json.dumps(batch).encode(), 0, 0)


def test_cbor_is_refused_without_being_converted():
    for batch in TIMED, DOCUMENTS, SENML, [{0: "level", 2: 1}] * COUNT:
        without_length = b"\x9f" + b"".join(map(cbor2.dumps, batch)) + b"\xff"
        for body in cbor2.dumps(batch), without_length:
            with pytest.raises(Malformed, match=REFUSAL):
                cbor.cbor_to_json(body, TOPIC)
    with pytest.raises(Malformed, match="the limit is 65536"):
        cbor.cbor_to_json(cbor2.dumps({"history": TIMED * 10}), "garden/pond")


def test_msgpack_is_refused_by_its_header():
    with pytest.raises(Malformed, match="the batch has 70000 observations"):
        decoder.Decoder().by_topic(TOPIC, msgspec.msgpack.encode([[]] * 70_000), 0, 0)


def test_a_long_list_that_is_no_batch_is_one_value():
    untimed = [
        0.5,
        {"x": 1},
        {"time": None},
        {"time": 12},
        {"time": "1970-01-01T00:00:05Z"},
        {"time": "soon"},
    ]
    for samples in [*TIMED, 0.5], *([item] * COUNT for item in untimed):
        for body in json.dumps(samples).encode(), cbor.cbor_to_json(cbor2.dumps(samples), TOPIC):
            (observation,) = decoder.Decoder().by_topic(TOPIC, body, 0, 0)
            assert msgspec.msgpack.decode(observation.payload) == samples


def test_an_item_without_a_time_does_not_make_a_batch_one_value():
    with pytest.raises(Malformed, match="the batch has 3001 observations"):
        decoder.Decoder().by_topic(TOPIC, json.dumps([*TIMED, {"time": 12}]).encode(), 0, 0)
