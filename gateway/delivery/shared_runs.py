"""Lets all gateways of a cluster see that a state has returned (`gateway.observations.returns`).

A balancer may send each request of a sensor to another gateway. So the runs of a series are in the store, at
`retry:{device}:kind:runs`, for `RETRY_WINDOW_S`. A gateway reads them before it spools a message, and adds
the message when the store has it, just before the acknowledgement. Messages that two gateways handle at the
same moment have no order, so the write needs no condition.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import NamedTuple

import msgspec

from edge.observation import Observation
from gateway.observations.duplicates import RETRY_WINDOW_S
from gateway.observations.returns import Runs, put_in_order, timed_readings
from gateway.storage.script import ROUTE_BY_KEY, Script, read_existing, run_script
from kv.client import Client
from kv.transactions import Transaction
from underlay.node import Context

_WRITES_MAX = 64
"""In one transaction."""

Ordered = Callable[[Context, list[Observation] | None], None]
"""Takes the readings with their agreed times, or None if the store did not answer."""


class _Request(NamedTuple):
    readings: list[Observation]
    ordered: Ordered
    is_stored: bool = False
    """Whether the readings become part of the runs."""
    may_return: bool = True


class SharedRuns:
    """Handles each device's messages in their order of arrival. `after_batch` is called after each round.

    `readings` are the timed readings that one message has of one device. `ordered` is called once.
    """

    def __init__(self, client: Client[Context], after_batch: Callable[[Context], None]) -> None:
        self._client = client
        self._after_batch = after_batch
        self._queues: dict[str, list[_Request]] = {}

    def date(self, ctx: Context, readings: list[Observation], ordered: Ordered) -> None:
        """Date the readings of a message that has arrived."""
        self._submit(ctx, _Request(readings, ordered))

    def add(self, ctx: Context, readings: list[Observation], ordered: Ordered, *, may_return: bool) -> None:
        """Add the readings of a stored message to the runs."""
        self._submit(ctx, _Request(readings, ordered, is_stored=True, may_return=may_return))

    def _submit(self, ctx: Context, request: _Request) -> None:
        device = request.readings[0].id.device
        queue = self._queues.setdefault(device, [])
        queue.append(request)
        # With a longer queue, a round is already running and will start the next.
        if len(queue) == 1:
            self._start(ctx, device)

    def _start(self, ctx: Context, device: str) -> None:
        requests = list(self._queues[device])
        run_script(ctx, self._client, _order(requests), partial(self._on_ordered, device))

    def _on_ordered(self, device: str, ctx: Context, messages: list[list[Observation]] | None) -> None:
        queue = self._queues.pop(device)
        results = [None] * len(queue) if messages is None else messages
        if len(queue) > len(results):
            self._queues[device] = queue[len(results) :]
            self._start(ctx, device)
        for request, readings in zip(queue, results, strict=False):
            request.ordered(ctx, readings)
        self._after_batch(ctx)


def _order(requests: list[_Request]) -> Script[list[list[Observation]]]:
    """Return the dated readings of each request of one device, and store the runs that have changed."""
    keys = {
        (device, kind): f"retry:{{{device}}}:{kind}:runs".encode()
        for request in requests
        for device, kind in timed_readings(request.readings)
    }
    stored = yield from read_existing(list(keys.values()))
    earlier = {series: _decode(stored.get(key, b"")) for series, key in keys.items()}
    runs = dict(earlier)
    # No message of this round was acknowledged when another arrived, so all are dated by the earlier runs.
    messages = [
        put_in_order(
            request.readings, runs if request.is_stored else dict(earlier), may_return=request.may_return
        )
        for request in requests
    ]
    expiry = (b"EX", b"%d" % RETRY_WINDOW_S)
    writes = [
        (b"SET", key, msgspec.msgpack.encode(runs[series]), *expiry)
        for series, key in keys.items()
        if runs[series] != earlier[series]
    ]
    for first in range(0, len(writes), _WRITES_MAX):
        batch = tuple(writes[first : first + _WRITES_MAX])
        yield Transaction(batch).command(batch[0][1]), ROUTE_BY_KEY
    return messages


def _decode(stored: bytes) -> Runs:
    try:
        runs: Runs = msgspec.msgpack.decode(stored, type=Runs)
    except msgspec.DecodeError:  # There are none, or a Redis client has overwritten them.
        return ()
    return runs
