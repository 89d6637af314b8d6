"""Random numbers that depend only on a key, so that one draw more or less does not shift the others.

With a stream of random numbers, one extra retry gives every later packet another number, and two runs that
differ in one collision soon differ in everything. Here the key names the decision, such as the run, the
sender, the packet and the attempt. That attempt gets the same number whatever happened before it, on either
fabric.
"""

from __future__ import annotations

from hashlib import blake2b

_EMPTY_HASH = blake2b(digest_size=6)
"""48 bits. Copying a hash is faster than making one."""


def draw(*key: str | int) -> float:
    """A uniform number in [0, 1), the same in every process."""
    hashed = _EMPTY_HASH.copy()
    hashed.update(repr(key).encode())
    return int.from_bytes(hashed.digest()) / (1 << 48)
