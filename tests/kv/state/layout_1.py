"""Records as release 0.1.0 stored them."""

from kv.operations import Operation

ONE = b"\0\0\0\0\0\0\0\x01"
SLOT = b"\x1d\xcd"
"""The slot of the key `k`."""
IN_SESSION = Operation((b"APPEND", b"k", b"w"), session=1, sequence=1)
LAYOUT_1 = {
    b"m": b"\x01\x92\x03\x00",  # revision 3
    b"s" + SLOT + b"kk": b"\x01\x93\x02\x00\xc4\x02vw",
    b"s" + SLOT + b"k{k}2": b"\x01\x93\x03\x00\xc4\x01x",
    b"s" + SLOT + b"ok" + ONE: b"\x01\x93\x01\x00\xc4\x01v",
    b"s" + SLOT + b"s" + ONE: b"\x01\x95\x01\x00\x02\xa0\xa0",  # operation 1 returned 2
}
