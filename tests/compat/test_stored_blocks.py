"""A block of version 1 stays readable. Never record these bytes again: add a version instead.

Only decoding is pinned, because another zlib may compress differently.
"""

import msgspec

from edge.observation import Observation, ObservationId
from gateway.storage.series.codec import decode_block
from gateway.storage.series.keys import UNDATED, BlockKey

KEY = (
    b"packed:obs:{pond}:level:0001714557720.000:0000000000 "
    b"0001714557600.000:0000000007 4 377 -1 de7cf47e0a30a3c3"
)
VALUE = bytes.fromhex(
    "9a01c46d789c9bbaa4203f2f65694e6a596ace94c9471896a6e5e427961c6100321767e68119ec4d4bcb12734a53a152ec4b"
    "4af3324b16e64e3ec27b50212fbf4421b738bd2031397bc111864947188eb05a19241a264d9e30718581a19171625272ca24"
    "386b451a10180001003b25316893cf0000018f3398c10093c40c789c6360d8750c00023e0181c40c789c6360b87a19000281"
    "01a9c40c789c6360606404000007000303930098c40c789c635815c6000002ae0101c40c789c635815ca000002ac0100c40c"
    "789c635815ca000002ac0100c40c789c635815ca000002ac0100c40c789c635815ca000002ac0100c40c789c635815ca0000"
    "02ac0100c40c789c635815ca000002ac0100c40c789c63a86768000002010100ff930795c40c789c6360f8f0170002e101ee"
    "c40c789c6360387e1c000259018fc40c789c6360101707000049002fc40c789c636058b1020001fc0151c40c789c63606061"
    "01000010000900930091c40c789c636062620200001000070093cd086692c40c789c63d0cee30500016e00a7c40c789c63f8"
    "fd8a010004c901e602930091c40c789c636062640000000c00040093ce66321c0094c40c789c63606451040000300027c40c"
    "789c63b0b0f00300016a00bfc40c789c63484961000001f800c9c40c789c6338738601000400019900930091c40c789c6360"
    "626206000011000800"
)
ROWS = [  # t_event, t_gen, sequence, payload, the key's suffix
    (1714557600.0, 0.0, 7, msgspec.msgpack.encode(21.5), b""),
    (1714557600.0, 1 / 3, 7, msgspec.msgpack.encode(-300), b":0a1b"),
    (1714557660.125, 2.0, 9_999_999_999, msgspec.msgpack.encode({"value": 0.07, "unit": "m"}), b""),
    (1714557720.0, -0.0, 0, b"\xc1 not msgpack", b""),
]
STORED_S = [1714560000, UNDATED, 1714560001, 1714550000]
IMPORTS = [(), ("0123abcd",), ("0123abcd", "ffff0000"), ()]


def expected_entries():
    entries = {}
    for t_event, t_gen, sequence, payload, suffix in ROWS:
        observation = Observation(ObservationId("pond", sequence), "level", t_event, t_gen, payload)
        entries[observation.key() + suffix] = observation.encode()
    return entries


def test_a_stored_block_keeps_its_meaning():
    block, summary, entries = decode_block(KEY, VALUE), BlockKey.parse(KEY), expected_entries()
    assert block.entries() == entries
    assert (block.stored_s.tolist(), block.imports.cells()) == (STORED_S, IMPORTS)
    assert (summary.first, summary.last, summary.earliest_stored_s) == (min(entries), max(entries), UNDATED)
    assert summary.size_bytes == sum(len(key) + len(value) for key, value in entries.items())
