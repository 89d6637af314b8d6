"""The record that a replica differed from another without a majority. A restart must not end that."""

from __future__ import annotations

import msgspec

from kv.records import ChecksummedStore
from underlay.node import Context

DISPUTED = b"px"
_DIFFER = "differ; see `birdhouse kv status`"


def refusal(group: str) -> str:
    """The failure with which a disputed group answers."""
    return f"CLUSTERDOWN the replicas of {group} {_DIFFER}"


def is_cause_of(problem: str) -> bool:
    """Whether an error message quotes a `refusal`."""
    return _DIFFER in problem


def disputed_unix_s(ctx: Context) -> float | None:
    """When the unresolved dispute was found, or None. Raises `Damaged`."""
    data = ChecksummedStore(ctx.store).get(DISPUTED)
    return None if data is None else msgspec.msgpack.decode(data, type=float)


def begin(ctx: Context, unix_s: float) -> None:
    ChecksummedStore(ctx.store).put(DISPUTED, msgspec.msgpack.encode(unix_s))


def end(ctx: Context) -> None:
    if disputed_unix_s(ctx) is not None:
        ctx.store.delete(DISPUTED)
