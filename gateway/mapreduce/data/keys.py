"""An order-preserving encoding of keys, so that workers can sort, merge and group plain bytes.

Types sort as None, bytes, str, tuple, number. As in a dict, 1, 1.0 and True are the same key.

The encoding follows FoundationDB's tuple layer (`design/tuple.md`), except that integers and floats share one
type code and therefore sort by value.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from functools import cache, lru_cache
from math import isfinite
from typing import Any

Key = object
"""None, bool, int, float, str, bytes, or a tuple of these."""

KEY_BYTES_MAX = 4096
"""Size limit of a packed key."""

# A packed value begins with its type code. Bytes, text and tuples end with `_END`.
_END = 0x00
_NONE = 0x01
_BYTES = 0x02
_TEXT = 0x03
_TUPLE = 0x05
_NUMBER = 0x10

# A number is packed as a double, followed by one of these markers.
_SMALL_INTEGER_MARKER = 0x7F
_FLOAT_MARKER = 0x80
_LARGE_INTEGER_MARKER = 0x81  # the exact integer follows

TUPLE_START = bytes([_TUPLE])
TUPLE_END = bytes([_END])
"""A packed tuple is its packed components between these."""
_ESCAPED = b"\x00\xff"
_INTEGER_MAX = 1 << 63
_SIGN_BIT = 1 << 63
_ALL_BITS = 0xFFFF_FFFF_FFFF_FFFF
_UINT64 = struct.Struct(">Q")
_FLOAT = struct.Struct(">d")
_EXACT_MAX = 1 << 53
_TEXT_FIRST = bytes([_TUPLE, _TEXT])


class BadKey(TypeError):
    """A value cannot be used as a key."""


def pack(key: Key) -> bytes:
    """The bytes of a key. Raises BadKey.

    >>> sorted([pack(("cam10", 1)), pack(("cam1", 2)), pack(("cam1", 1.5))]) == [
    ...     pack(("cam1", 1.5)), pack(("cam1", 2)), pack(("cam10", 1))]
    True
    """
    out = bytearray()
    _pack(key, out)
    if len(out) > KEY_BYTES_MAX:
        raise BadKey(f"a key of {len(out)} bytes is too long (the limit is {KEY_BYTES_MAX})")
    return bytes(out)


def pack_all(keys: list[Any]) -> list[bytes]:
    """Like `pack` for each key, but faster. The caller checks the size limit."""
    if set(map(type, keys)) == {str}:
        text = "".join(keys)
        if "\0" not in text and "\1" not in text:
            # Encode all in one call. Each key is `_TEXT` (3), its text and `_END` (0); a 1 separates them.
            joined_keys = "\3" + "\0\1\3".join(keys) + "\0"
            return joined_keys.encode().split(b"\1")
    return list(map(cache(pack), keys))


def unpack(data: bytes) -> Key:
    """Invert `pack`. Whole numbers are returned as integers. Raises ValueError."""
    try:
        key, end = _unpack(data, 0)
    except (IndexError, struct.error, UnicodeDecodeError) as error:
        raise ValueError(f"{data[:40]!r} is not a valid key: {error}") from error
    if end != len(data):
        raise ValueError(f"{data[:40]!r} is not a valid key: {len(data) - end} trailing bytes")
    return key


def caching_unpack() -> Callable[[bytes], Key]:
    """Make an `unpack` that is faster for tuples that begin with text, whose rest tends to repeat."""

    def unpack_one(data: bytes) -> Any:
        head, _, rest = data.partition(b"\0")
        # The shortcut applies only if the first component is text without an escaped zero byte.
        if head[:2] != _TEXT_FIRST or rest[:1] == _ESCAPED[1:]:
            return unpack(data)
        return (head[2:].decode(), *unpack_cached(TUPLE_START + rest))

    unpack_cached = lru_cache(1 << 14)(unpack_one)
    return unpack_one


def _pack(key: Key, out: bytearray) -> None:
    kind = type(key)
    if kind is str:
        out.append(_TEXT)
        try:
            data = key.encode()  # type: ignore[attr-defined]
        except UnicodeEncodeError as error:
            raise BadKey(f"{key!r} is not valid Unicode") from error
        if b"\x00" in data:
            data = data.replace(b"\x00", _ESCAPED)
        out += data
        out.append(_END)
    elif kind is tuple:
        out.append(_TUPLE)
        for part in key:  # type: ignore[attr-defined]
            _pack(part, out)
        out.append(_END)
    elif key is None:
        out.append(_NONE)
    elif isinstance(key, int):
        _pack_number(int(key), out)
    elif isinstance(key, float):
        if not isfinite(key):
            raise BadKey(f"{key} is not a valid key: numbers must be finite")
        if key == int(key) and -_INTEGER_MAX <= key < _INTEGER_MAX:
            _pack_number(int(key), out)
        else:
            _pack_number(float(key), out)
    elif isinstance(key, bytes):
        out.append(_BYTES)
        out += bytes(key).replace(b"\x00", _ESCAPED)
        out.append(_END)
    else:
        raise BadKey(
            f"{key!r} ({kind.__name__}) is not a valid key: use a string, a number, bytes, or a tuple of them"
        )


def _pack_number(number: int | float, out: bytearray) -> None:
    """Append the order-preserving double, a type marker, and for large integers the exact value."""
    if isinstance(number, int) and not -_INTEGER_MAX <= number < _INTEGER_MAX:
        raise BadKey(f"{number} is not a valid key: integers must fit in 64 bits")
    (bits,) = _UINT64.unpack(_FLOAT.pack(number))
    # Invert a negative double, and set the sign bit of any other. The bytes then sort by value.
    is_negative = bits >= _SIGN_BIT
    ordered = bits ^ _ALL_BITS if is_negative else bits | _SIGN_BIT
    out.append(_NUMBER)
    out += _UINT64.pack(ordered)
    if isinstance(number, float):
        out.append(_FLOAT_MARKER)
    elif abs(number) < _EXACT_MAX:
        out.append(_SMALL_INTEGER_MARKER)
    else:  # Several integers share this double. Flipping the sign bit makes their bytes sort by value.
        out.append(_LARGE_INTEGER_MARKER)
        out += _UINT64.pack((number + _INTEGER_MAX) & 0xFFFF_FFFF_FFFF_FFFF)


def _unpack(data: bytes, at: int) -> tuple[Key, int]:
    code = data[at]
    at += 1
    if code == _TEXT:
        raw, at = _until_end(data, at)
        return raw.decode(), at
    if code == _TUPLE:
        parts = []
        while data[at] != _END:
            part, at = _unpack(data, at)
            parts.append(part)
        return tuple(parts), at + 1
    if code == _NUMBER:
        return _unpack_number(data, at)
    if code == _BYTES:
        return _until_end(data, at)
    if code == _NONE:
        return None, at
    raise ValueError(f"unknown key type code {code:#04x}")


def _unpack_number(data: bytes, at: int) -> tuple[Key, int]:
    (ordered,) = _UINT64.unpack_from(data, at)
    is_negative = ordered < _SIGN_BIT
    bits = ordered ^ _ALL_BITS if is_negative else ordered ^ _SIGN_BIT
    (number,) = _FLOAT.unpack(_UINT64.pack(bits))
    marker = data[at + 8]
    at += 9
    if marker == _FLOAT_MARKER:
        return number, at
    if marker == _SMALL_INTEGER_MARKER:
        return int(number), at
    (whole,) = _UINT64.unpack_from(data, at)
    return whole - _INTEGER_MAX, at + 8


def _until_end(data: bytes, at: int) -> tuple[bytes, int]:
    """Return the unescaped bytes up to the terminator, and the position after it."""
    begin = at
    while True:
        at = data.index(b"\x00", at)
        if data[at + 1 : at + 2] != b"\xff":
            return data[begin:at].replace(_ESCAPED, b"\x00"), at + 1
        at += 2
