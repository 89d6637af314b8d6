"""Explains the delays of `unconfirmed`, whose only own delay is the spreading of its sends."""

from __future__ import annotations

from collections.abc import Iterator

from topologies.metrics.ledger.architectures.base import Architecture, Wait
from topologies.metrics.ledger.causes import DelayClaim, Finding


class Unconfirmed(Architecture):
    """Each reading is sent once, and nobody answers."""

    patience_s = 0.0
    relayed = answered = False

    def claims(self, wait: Wait) -> Iterator[DelayClaim]:
        yield DelayClaim(self.options.get("spread_s", 0.0), Finding("spread", wait.case.source))
