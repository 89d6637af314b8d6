"""What a sender did on a channel with collisions: its running counters, and their trace record.

`underlay.access.contention` does the counting. The counters that all channels have are in `link_usage`.
"""

from __future__ import annotations

from dataclasses import dataclass

from msgspec import UNSET, UnsetType

from underlay.tracing.trace import Event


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
    """The time that those packets took, from each frame's back-off to its acknowledgement."""
    rx2_band_s: float | UnsetType = UNSET
    """The part of a LoRaWAN gateway's airtime in the band of RX2, which has its own duty cycle.
    It is omitted if there is none."""
    barred: int | UnsetType = UNSET
    """Downlinks to sleepers that were dropped after the duty cycle kept them out of a receive window.
    It is omitted if there are none."""


@dataclass(slots=True)
class AccessTally:
    """The running counters for one sender's next `AccessUsage`."""

    transmissions: int = 0
    collisions: int = 0
    retries: int = 0
    abandoned: int = 0
    packets: int = 0
    packet_bytes: int = 0
    airtime_s: float = 0.0
    sending_s: float = 0.0
    rx2_band_s: float = 0.0
    barred: int = 0

    def to_usage(self, channel: str, sender: str) -> AccessUsage:
        return AccessUsage(
            channel=channel,
            source=sender,
            transmissions=self.transmissions,
            collisions=self.collisions,
            retries=self.retries,
            abandoned=self.abandoned,
            airtime_s=round(self.airtime_s, 9),
            packets=self.packets,
            packet_bytes=self.packet_bytes,
            sending_s=round(self.sending_s, 6),
            rx2_band_s=round(self.rx2_band_s, 9) or UNSET,
            barred=self.barred or UNSET,
        )
