"""Chooses ports for the servers that tests start.

A port that the kernel picks (port 0) is safe only while its socket stays open, because clients get their
source ports from the same range. A client that retries while its server is down can even get the server's
port and connect to itself. The server then cannot bind for a minute. So these ports lie below that range.
"""

import os
import random
import socket
from itertools import cycle, islice

_FIRST, _END = 10_100, 32_000
"""Browsers refuse the port 10080, and none above it."""
_BLOCK_SIZE = 20


def _own_blocks() -> list[int]:
    """The first port of each block that this process may use. Parallel pytest workers share none."""
    worker = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
    workers = int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))
    blocks = list(range(_FIRST, _END, _BLOCK_SIZE))[worker::workers]
    random.SystemRandom().shuffle(blocks)  # so that two test runs on one machine rarely meet
    return blocks


_blocks = cycle(_own_blocks())


def free_port() -> int:
    """The first of twenty consecutive ports that are free for TCP and UDP. Each call gives other ports."""
    for first in islice(_blocks, 100):
        if all(_is_free(port) for port in range(first, first + _BLOCK_SIZE)):
            return first
    raise AssertionError("no ports are free")


def _is_free(port: int) -> bool:
    for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
        with socket.socket(type=kind) as probe:
            try:
                probe.bind(("", port))
            except OSError:
                return False
    return True
