"""A message that is declared as CBOR gives the same readings as its text."""

from datetime import UTC, datetime
from decimal import Decimal

import pytest
from cbor2 import dumps

from gateway.ingest.cbor import cbor_to_json
from gateway.observations.formats.decoder import Decoder
from gateway.observations.formats.malformed import Malformed


def read(body):
    return Decoder(()).by_topic("birdhouse/pond/level", body, 0.0, 1_750_000_000.0)


@pytest.mark.parametrize(
    ("body", "text"),
    [
        (b"\x33", b"-20"),
        (b"\xf9\x3e\x00", b"1.5"),
        (b"\xf9\x7e\x00", b"nan"),
        (dumps("open"), b"open"),
        (
            dumps({"value": Decimal("1.5"), "time": datetime(2025, 1, 1, tzinfo=UTC)}),
            b'{"value": 1.5, "time": 1735689600.0}',
        ),
        pytest.param(dumps([{0: "a/b", 2: 1}]), b'[{"n": "a/b", "v": 1}]', id="SenML"),
        pytest.param(b"21.5", b"21.5", id="text that begins like CBOR"),
        pytest.param(b'{"value": 2}', b'{"value": 2}', id="text that is no CBOR"),
    ],
)
def test_cbor_is_read_like_text(body, text):
    assert read(cbor_to_json(body)) == read(text)


def test_refuses_what_json_cannot_express():
    shared = [0]
    for _ in range(20):
        shared = [shared, shared]
    for body in (dumps(b"raw"), dumps(shared, value_sharing=True)):
        with pytest.raises(Malformed, match=r"CBOR|values"):
            cbor_to_json(body)
