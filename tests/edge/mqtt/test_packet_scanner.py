"""The scanner of the broker's proxy."""

from hypothesis import given
from hypothesis import strategies as st

from edge.mqtt.packet_scanner import PacketScanner

LENGTHS = {0: b"\0", 2: b"\2", 127: b"\x7f", 128: b"\x80\1", 20_000: b"\xa0\x9c\1"}


@given(st.lists(st.tuples(st.integers(1, 14), st.sampled_from(list(LENGTHS)))), st.data())
def test_packets_are_found_however_the_stream_is_cut(packets, data):
    stream, expected = b"", []
    for kind, size in packets:
        body = b"\x40" * size  # it looks like PUBACKs
        stream += bytes([kind << 4]) + LENGTHS[size] + body
        expected.append((len(stream) - 1, (kind, 0, size, body)))
    scanner, at, scanned = PacketScanner(), 0, []
    while at < len(stream):
        end = at + data.draw(st.sampled_from([1, 2, 3, 130, 30_000]))
        scanned += [(at + last_at, packet) for last_at, packet in scanner.ending_in(stream[at:end])]
        at = end
    assert scanned == expected
