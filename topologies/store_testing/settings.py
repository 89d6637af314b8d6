"""What the user chooses for a test."""

from __future__ import annotations

import msgspec


class Settings(msgspec.Struct, frozen=True, kw_only=True):
    """The flags of `birdhouse kv test`."""

    command: tuple[str, ...]
    stages: tuple[str, ...] = ()
    """The stages to run. If empty, all stages that kill no process."""
    node_count: int
    seed: int
    link: str
    duration_s: float
    """The length of each stage is a multiple of it."""
    patience_s: float
    """How long a store may take to start, or to work again after a fault."""
    duplicates: bool = False
    """Whether `lossy` also duplicates messages between nodes."""
    require_failover: bool = False
    """Whether a store fails if the majority accepts no write while a node is cut off."""

    @property
    def nodes(self) -> tuple[str, ...]:
        return tuple(f"n{number}" for number in range(1, self.node_count + 1))
