"""An entry in parts is the same entry, and parts that do not fit are refused."""

from random import Random

import msgspec
import pytest

from edge.caching.log import Entry
from edge.caching.parts import PARTS_MAX, PartialEntry, part_of
from edge.coap.packets import WHOLE_BYTES_MAX
from edge.observation import PAYLOAD_BYTES_MAX
from tests.edge.caching.asking import observed


def entry(size_bytes):
    return Entry(7, 3, observed(5, Random(0).randbytes(size_bytes), "photograph").observation)


@pytest.mark.parametrize(
    ("size_bytes", "parts"), [(0, 1), (1024, 1), (1025, 2), (5000, 5), (PAYLOAD_BYTES_MAX, 2930)]
)
def test_parts_fit_in_a_datagram_and_join_in_any_order(size_bytes, parts):
    whole = entry(size_bytes)
    payloads = [part_of(whole, number) for number in range(parts)]
    assert max(map(len, payloads)) <= WHOLE_BYTES_MAX
    assert part_of(whole, parts) is None
    partial = PartialEntry(payloads[0], b"e")
    for number in reversed(range(1, parts)):
        assert number in partial.missing
        partial.add(number, payloads[number], b"e")
    assert not partial.missing
    assert partial.whole() == whole


@pytest.mark.parametrize(("payload", "etag"), [(b"x", b"other"), (b"", b"e"), (bytes(1025), b"e")], ids=len)
def test_a_part_of_another_entry_is_refused(payload, etag):
    with pytest.raises(msgspec.DecodeError, match="part 1 does not belong to entry 7"):
        PartialEntry(part_of(entry(5000), 0), b"e").add(1, payload, etag)


@pytest.mark.parametrize("parts", [0, PARTS_MAX + 1, "many"])
def test_an_impossible_number_of_parts_is_refused(parts):
    with pytest.raises(msgspec.DecodeError):
        PartialEntry(msgspec.msgpack.encode([7, 3, entry(1).observation, parts]), b"e")
