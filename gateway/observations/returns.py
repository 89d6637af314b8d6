"""Keeps a state that returns within one tick of its sender's clock.

A leak sensor with a clock of whole seconds says wet, dry and wet again, all with the same time. The third
message equals the first, so it would count as a retry (`duplicates`), and the sensor would stay dry. But a
sender that has gone on to another value does not retry the earlier one.

A *run* is the consecutive values of one series that have the same time. From the first value that returns,
each change in a run is dated one millisecond after the reading before it. So it gets a key of its own, and
everything that sorts by time sees the order of arrival.

Values that differ keep their time, so that a retry or an import finds them under the same key. Their order is
in `t_gen`, which is no part of a reading's identity: it is one millisecond later for each change in the run.

Retries get the same times again: a message that begins with the values with which a run ends repeats those.
Only the first time in a message can continue a run. If the message begins earlier, it is a backlog that is
sent again, and its runs start afresh as they did the first time.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from hashlib import blake2b
from itertools import groupby
from operator import attrgetter

import msgspec
from msgspec.structs import replace

from edge.observation import Observation
from gateway.observations.duplicates import RETRY_WINDOW_S
from gateway.observations.readings import JPEG_START, is_event
from gateway.observations.validation import UNNUMBERED
from underlay.support.bounded import BoundedMap

_SERIES_MAX = 10_000
_HASH_BYTES = 8
_VALUES_MAX = 32
"""How many values of a run are remembered, unless its last message alone has more."""

Series = tuple[str, str]
"""A device and a kind."""


class Run(msgspec.Struct, array_like=True, frozen=True):
    t_event: float
    hashes: bytes = b""
    """Of its payloads, the latest last. Neighbours differ."""
    delay_ms: int = 0
    """Of its latest value."""
    values: int = 1
    """How many values it has had."""


Runs = tuple[Run, ...]
"""The first and last run of a series' previous message. A retry continues the first of them."""


class Returns:
    """The runs of a sender that stays with one gateway. `gateway.delivery.shared_runs` serves the others."""

    def __init__(self) -> None:
        self._runs = BoundedMap[Series, tuple[float, Runs]](_SERIES_MAX)

    def in_order(self, message: Sequence[Observation], now: float) -> list[Observation]:
        """Return the observations of one message, with later times where a state has returned."""
        observations = list(message)
        for series, positions in timed_states(message).items():
            heard_s, runs = self._runs.get(series) or (now, ())
            runs = put_in_order(observations, positions, runs if now - heard_s <= RETRY_WINDOW_S else ())
            self._runs.put(series, (now, runs))
        return observations


def timed_states(message: Iterable[Observation]) -> Mapping[Series, list[int]]:
    """The positions of the readings that only time and value identify. Events and pictures are no states."""
    positions: dict[Series, list[int]] = {}
    for position, observation in enumerate(message):
        if type(observation) is not Observation or observation.id.sequence != UNNUMBERED:
            continue
        if not (is_event(observation.payload) or observation.payload.startswith(JPEG_START)):
            positions.setdefault((observation.id.device, observation.kind), []).append(position)
    return positions


def put_in_order(message: list[Observation], positions: list[int], earlier: Runs) -> Runs:
    """Date the readings of one series in place. Return the runs for its next message."""
    runs: list[Run] = []
    dated: list[Observation] = []
    for t_event, readings in groupby((message[position] for position in positions), attrgetter("t_event")):
        run = next((run for run in earlier if run.t_event == t_event), Run(t_event, values=0))
        earlier = ()
        runs[1:] = [_continued(run, list(readings), dated)]
    for position, reading in zip(positions, dated, strict=True):
        message[position] = reading
    return tuple(runs)


def _continued(run: Run, readings: list[Observation], dated: list[Observation]) -> Run:
    """Return the run with these readings, and append them to `dated`."""
    if not run.hashes and len(readings) == 1:
        dated += readings
        return Run(run.t_event, _hash(readings[0].payload))
    changes = [(_hash(payload), list(equal)) for payload, equal in groupby(readings, attrgetter("payload"))]
    hashes = b"".join(value for value, _ in changes)
    repeated = _overlap(run.hashes, hashes)
    known = {run.hashes[start : start + _HASH_BYTES] for start in range(0, len(run.hashes), _HASH_BYTES)}
    delay_ms = run.delay_ms
    for number, (value, equal) in enumerate(changes, start=1):
        if number > repeated and (delay_ms or value in known):
            delay_ms += 1
        known.add(value)
        delay_s = max(0, delay_ms - max(0, repeated - number)) / 1000
        order_s = (run.values - repeated + number - 1) / 1000
        dated += (replace(each, t_event=each.t_event + delay_s, t_gen=each.t_gen + order_s) for each in equal)
    kept_bytes = max(_VALUES_MAX * _HASH_BYTES, len(hashes))
    hashes = (run.hashes + hashes[repeated * _HASH_BYTES :])[-kept_bytes:]
    return Run(run.t_event, hashes, delay_ms, run.values + len(changes) - repeated)


def _overlap(earlier: bytes, later: bytes) -> int:
    """The largest number of hashes with which `earlier` ends and `later` begins."""
    view = memoryview(later)
    sizes = range(min(len(earlier), len(later)), 0, -_HASH_BYTES)
    return next((size for size in sizes if earlier.endswith(view[:size])), 0) // _HASH_BYTES


def _hash(payload: bytes) -> bytes:
    return blake2b(payload, digest_size=_HASH_BYTES).digest()
