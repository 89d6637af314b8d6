"""Loopback addresses that no other test has at the same time, in whichever process it runs."""

from __future__ import annotations

import os
from collections.abc import Iterable
from itertools import cycle

from underlay.hosting.loopback import loopback_addresses

_NET = f"127.{1 + os.getpid() % 250}.{1 + os.getpid() // 250 % 250}"
_FIRSTS = cycle(range(1, 241, 10))


def own_addresses(devices: Iterable[str]) -> dict[str, str]:
    """Of ten devices at most; used again after 24 calls."""
    addresses = loopback_addresses(devices, f"{_NET}.{next(_FIRSTS)}")
    assert len(addresses) <= 10
    return addresses
