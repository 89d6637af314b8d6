"""Keeps a state that returns within one tick of its sender's clock.

A leak sensor with a clock of whole seconds says wet, dry and wet again, all with the same time. The third
message equals the first, so it would count as a retry (`duplicates`), and the sensor would stay dry. But a
sender does not retry what was acknowledged. So the third is new if the other two were acknowledged.

A *run* is the acknowledged values of one series at one instant. From the first state that returns, each
change is dated one millisecond after the one before it, and only its `t_gen` keeps the sender's time. It thus
gets a key of its own, and everything that sorts by time sees the order of arrival. All other readings keep
their time, and `t_gen` orders them. Once a run has a measurement, nothing in it returns.

A message that begins with the values with which a run ends repeats those. Only the first time in a message
can continue a run: a backlog that is sent again starts afresh, and so gets the same times again.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from hashlib import blake2b
from itertools import groupby, pairwise

import msgspec
from msgspec.structs import replace

from edge.observation import Observation
from gateway.observations.readings import JPEG_START, is_event, state_of
from gateway.observations.validation import UNNUMBERED

_HASH_BYTES = 8
_VALUES_MAX = 32
"""How many values of a run are remembered, unless its last message alone has more."""


class Run(msgspec.Struct, array_like=True, frozen=True):
    t_event: float
    hashes: bytes = b""
    """Of its payloads, the latest last."""
    delay_ms: int = 0
    """Of its latest value."""
    values: int = 0
    """How many values it has had."""
    state: str | None = ""
    """The latest, or None once the run has a measurement."""


Series = tuple[str, str]
"""A device and a kind."""
Runs = tuple[Run, ...]
"""The first and last run of a series' previous message. A retry continues the first of them."""


def timed_readings(message: Iterable[Observation]) -> dict[Series, list[int]]:
    """The positions of the readings that only time and value identify, without events and pictures."""
    positions: dict[Series, list[int]] = {}
    for position, observation in enumerate(message):
        if type(observation) is not Observation or observation.id.sequence != UNNUMBERED:
            continue
        if not (is_event(observation.payload) or observation.payload.startswith(JPEG_START)):
            positions.setdefault((observation.id.device, observation.kind), []).append(position)
    return positions


def put_in_order(
    message: Sequence[Observation], runs: dict[Series, Runs], *, may_return: bool = True
) -> list[Observation]:
    """Return the dated readings of a message, and replace the `runs` of its series by those that follow."""
    ordered = list(message)
    for series, positions in timed_readings(message).items():
        instants = [list(group) for _, group in groupby(positions, lambda at: message[at].t_event)]
        earlier = runs.get(series, ())
        later: list[Run] = []
        for instant in instants:
            if len(instant) > 1 or instant in (instants[0], instants[-1]):  # Others need no run.
                t_event = message[instant[0]].t_event
                run = next((run for run in earlier if run.t_event == t_event), Run(t_event))
                later[1:] = [_continue(run, ordered, instant, may_return=may_return)]
                earlier = ()
        runs[series] = tuple(later)
    return ordered


def _continue(run: Run, message: list[Observation], positions: list[int], *, may_return: bool) -> Run:
    """Date the readings of one instant in place, and return the run that has them."""
    changes = [
        (payload, list(equal)) for payload, equal in groupby(positions, lambda at: message[at].payload)
    ]
    hashes = [blake2b(payload, digest_size=_HASH_BYTES).digest() for payload, _ in changes]
    known = [run.hashes[start : start + _HASH_BYTES] for start in range(0, len(run.hashes), _HASH_BYTES)]
    overlaps = (size for size in range(len(hashes), 0, -1) if known[-size:] == hashes[:size])
    repeated = next(overlaps, 0)
    states = [state_of(message[positions[0]].kind, payload) for payload, _ in changes]
    # If the payload changes and the state does not, another field is a measurement.
    sequence = [run.state, *states[repeated:]]
    are_states = None not in sequence and all(old != new for old, new in pairwise(sequence))
    delay_ms, values = run.delay_ms, run.values
    state = run.state if are_states else None
    for number, (value, (_, equal)) in enumerate(zip(hashes, changes, strict=True)):
        followers = 0  # how many values of the run came after this one
        if number < repeated:
            followers = repeated - 1 - number
        elif value in known and not (are_states and may_return):
            followers = known[::-1].index(value)
        else:
            if are_states:
                state = states[number]
            if delay_ms or value in known:
                delay_ms += 1
            known.append(value)
            values += 1
        for at in equal:
            if delay_ms > followers:
                message[at] = replace(message[at], t_event=run.t_event + (delay_ms - followers) / 1000)
            else:
                message[at] = replace(message[at], t_gen=message[at].t_gen + (values - 1 - followers) / 1000)
    return Run(run.t_event, b"".join(known[-max(_VALUES_MAX, len(hashes)) :]), delay_ms, values, state)
