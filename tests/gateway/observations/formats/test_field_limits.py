"""A message with too many fields, or too long a name, is refused before its fields are examined."""

import json
from unittest.mock import patch

import cbor2
import msgspec
import pytest

from edge.observation import Observation, ObservationId
from gateway.ingest.cbor import cbor_to_json
from gateway.observations.formats import objects
from gateway.observations.formats.decoder import JSON, SENML_JSON, Decoder
from gateway.observations.formats.documents import FIELDS_MAX, MESSAGE_FIELDS_MAX, NAME_LENGTH_MAX
from gateway.observations.formats.malformed import Malformed
from tests.gateway.observations.formats.decoding import NOON, OWN, TASMOTA, ZIGBEE, decode

FULL = {f"k{n}": n for n in range(FIELDS_MAX)}
OVER = FULL | {"value": 1}
DOCUMENT = {"device": "shed", "kind": "level", "sequence": 1, "payload": OVER}
SENML = [OVER | {"n": "shed/level", "v": 1}]
FORM = "&".join(f"{name}=1" for name in OVER).encode()


@pytest.mark.parametrize(
    ("topic", "message"),
    [
        *((OWN, message) for message in (OVER, {"a": [OVER]}, DOCUMENT, SENML, FORM)),
        *(("home/a/b", message) for message in (OVER, FORM)),
        (ZIGBEE, OVER),
        ("packs/a", SENML),
    ],
    ids=range(9),
)
def test_every_topic_has_the_limit(topic, message):
    with (
        patch.object(objects, "scalar", side_effect=AssertionError),
        pytest.raises(Malformed, match="1000 fields"),
    ):
        decode(topic, message)


@pytest.mark.parametrize(
    ("media_type", "message"), [(JSON, DOCUMENT), (SENML_JSON, SENML)], ids=["JSON", "SenML"]
)
def test_every_media_type_with_fields_has_the_limit(media_type, message):
    with pytest.raises(Malformed, match="1000 fields"):
        Decoder().by_media_type(media_type, json.dumps(message).encode(), NOON, NOON)


def test_the_fields_of_all_objects_count_together():
    assert len(decode(OWN, FULL)) == 1
    with pytest.raises(Malformed, match=f"more than {MESSAGE_FIELDS_MAX} fields"):
        decode(OWN, [FULL] * (MESSAGE_FIELDS_MAX // FIELDS_MAX + 1))


LONG = "x" * (NAME_LENGTH_MAX + 1)
HALF = "x" * (NAME_LENGTH_MAX // 2)
LONG_NAMES = {
    "a field": (OWN, {LONG: {"a": 1}}),
    "two names together": (OWN, {HALF: [{HALF: 1}]}),
    "a form": (OWN, f"{LONG}=1".encode()),
    "a payload": (OWN, DOCUMENT | {"payload": {LONG: 1}}),
    "msgpack": (
        OWN,
        Observation(ObservationId("shed", 1), "level", 0, 0, msgspec.msgpack.encode({LONG: 1})).encode(),
    ),
    "a source's field": (ZIGBEE, {LONG: {"a": 1}}),
    "a topic": (f"zigbee2mqtt/{LONG}", {"a": 1}),
    "an own topic": (f"birdhouse/{LONG}/level", 1),
    "a device from a field": ("uplink", {"ids": {"name": LONG}, "at": NOON, "a": 1}),
    "a kind from a label": ("home/a/b", {"probes": [{"name": LONG, "a": 1}]}),
    "a unit": (TASMOTA, {"Probe": {"Pressure": 1}, "PressureUnit": LONG}),
    "SenML's base name": (OWN, [{"bn": LONG, "v": 1}]),
}


@pytest.mark.parametrize(("topic", "message"), LONG_NAMES.values(), ids=LONG_NAMES)
def test_a_long_name_is_refused_with_the_limit(topic, message):
    with pytest.raises(Malformed, match=f"(limit is|<=) {NAME_LENGTH_MAX}"):
        decode(topic, message)


def test_a_name_may_reach_the_limit_and_a_text_may_exceed_it():
    for topic in OWN, ZIGBEE:
        assert decode(topic, {LONG[1:]: 1, "note": LONG})


def test_deep_nesting_is_refused():
    with pytest.raises(Malformed, match="32 levels"):
        decode(OWN, b"[" * 33 + b"]" * 33)


def test_references_do_not_multiply_the_cost_of_cbor():
    cycle = []
    cycle.append(cycle)
    with pytest.raises(Malformed, match="32 levels"):
        decode("packs/a", cbor2.dumps([{0: "a", 2: 1, 99: cycle}], value_sharing=True))
    with pytest.raises(Malformed, match="32 levels"):
        cbor_to_json(cbor2.dumps(cycle, value_sharing=True))
    pack = [{0: "a", 3: "x" * 30_000}] * 1000
    with pytest.raises(Malformed, match="shared values"):
        decode("packs/a", cbor2.dumps(pack, value_sharing=True))


def test_choosing_the_value_compares_each_name_a_bounded_number_of_times():
    comparisons = []

    class Name(str):
        __slots__ = ()
        __hash__ = str.__hash__

        def __eq__(self, other):
            comparisons.append(other)
            return super().__eq__(other)

    reader = objects.ObjectReader("shed", "level", objects.Source(), NOON)
    reader.of_json({Name(name): value for name, value in FULL.items()})
    assert 0 < len(comparisons) < 50 * FIELDS_MAX
