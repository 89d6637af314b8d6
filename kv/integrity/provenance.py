"""Whether a replica's state is only a copy of another's, and so no evidence of its own.

A leader with wrong data may send a snapshot before it is found. Two of three replicas then agree, and the
only correct one would be rebuilt from them. So a replica that has installed a snapshot does not count towards
a majority until a comparison has confirmed its state.
"""

from __future__ import annotations

from kv.records import ChecksummedStore
from underlay.node import Context

_CONFIRMED = b"pg"
"""The record of the last confirmed `Replication.generation`."""


def is_copy(ctx: Context, generation: int) -> bool:
    return ChecksummedStore(ctx.store).get(_CONFIRMED) != generation.to_bytes(4)


def confirm(ctx: Context, generation: int) -> None:
    if is_copy(ctx, generation):
        ChecksummedStore(ctx.store).put(_CONFIRMED, generation.to_bytes(4))


def confirm_if_unknown(ctx: Context, generation: int) -> None:
    """Trust an empty disk, and one of an earlier release."""
    if ChecksummedStore(ctx.store).get(_CONFIRMED) is None:
        confirm(ctx, generation)
