"""The trace's record of contention."""

from __future__ import annotations

from underlay.trace import Event


class AccessUsage(Event, frozen=True, tag="access-usage"):
    """One sender's frames on a channel with collisions, since its previous record. A fragment is a frame."""

    channel: str
    source: str
    transmissions: int = 0
    """Retries included, acknowledgements not."""
    collisions: int = 0
    """Transmissions that an overlap destroyed at one or more addressees."""
    retries: int = 0
    abandoned: int = 0
    """Packets given up because the medium stayed busy or no acknowledgement came."""
    airtime_s: float = 0.0
    """Acknowledgements included."""
    packets: int = 0
    """IP packets that were delivered or lost, which a capture holds once each."""
    packet_bytes: int = 0
    """Their size with the channel's framing, without retries."""
    sending_s: float = 0.0
    """The time that those packets took, from the first back-off to the last acknowledgement."""
