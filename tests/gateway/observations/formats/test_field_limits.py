"""A message with too many fields is refused before any of them is examined."""

import json
from unittest.mock import patch

import pytest

from gateway.observations.formats import objects
from gateway.observations.formats.decoder import JSON, SENML_JSON, Decoder
from gateway.observations.formats.documents import FIELDS_MAX, MESSAGE_FIELDS_MAX, Malformed
from tests.gateway.observations.formats.decoding import NOON, OWN, ZIGBEE, decode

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
