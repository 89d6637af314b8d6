"""The parameters of medium access."""

from __future__ import annotations

from typing import Literal

import msgspec

from underlay.links.spec import LinkSpec

AccessKind = Literal["queue", "aloha", "csma"]
Region = Literal["EU868", "EU433", "IN865", "AS923", "US915", "AU915"]

_DATA_SHARE_MIN = 0.1
"""The minimum fraction of a frame exchange that is spent on data. It bounds the net rate of a `Csma`."""
DB_PER_FACTOR = 2.5
"""Each step of the spreading factor lowers the least signal-to-noise ratio by this much."""


def symbol_s(spreading_factor: int, bandwidth_khz: int = 125) -> float:
    """The duration of a LoRa symbol."""
    return (1 << spreading_factor) / (bandwidth_khz * 1e3)


def lorawan_factor(profile: str) -> int | None:
    """The spreading factor of a LoRaWAN profile; None for other profiles."""
    family, _, factor = profile.partition("-sf")
    return int(factor) if family == "lorawan" else None


class Csma(msgspec.Struct, frozen=True, cache_hash=True, kw_only=True):
    """The timing of a standard that listens before it talks."""

    freezes: bool
    """Whether the back-off pauses while the medium is busy (802.11), or ends with one check (802.15.4)."""
    slot_s: float
    window_min: int
    """A back-off is fewer slots than the window, which doubles up to `window_max`."""
    window_max: int
    spacing_s: float
    """Silence after an exchange: DIFS, or LIFS."""
    turnaround_s: float
    """From receiving to sending: SIFS, or aTurnaroundTime."""
    ack_s: float
    ack_timeout_s: float
    """From the end of a frame."""
    preamble_s: float = 0.0
    retries: int
    """With 0, frames are not acknowledged."""

    @property
    def overhead_s(self) -> float:
        """The mean time that a lone sender spends on an acknowledged frame, apart from its bytes."""
        backoff_s = (self.window_min - 1) / 2 * self.slot_s
        return backoff_s + self.preamble_s + self.turnaround_s + self.ack_s + self.spacing_s

    def byte_s(self, spec: LinkSpec, rate_ratio: float = 1.0) -> float:
        """The airtime per byte at which a lone sender of full frames reaches the spec's net rate."""
        exchange_s = spec.frame_bytes * 8e-3 / spec.rate_kbps / rate_ratio
        data_s_min = self.overhead_s * _DATA_SHARE_MIN / (1.0 - _DATA_SHARE_MIN)
        data_s = max(exchange_s - self.overhead_s, data_s_min)
        return data_s / spec.frame_bytes

    def net_rate_kbps(self, frame_bytes: int, byte_s: float) -> float:
        """The inverse of `byte_s`. `frame_bytes` is the size of a full frame with its headers."""
        return frame_bytes * 8e-3 / (frame_bytes * byte_s + self.overhead_s)


STANDARDS = {
    "802.15.4": Csma(
        freezes=False, slot_s=320e-6, window_min=8, window_max=32, spacing_s=640e-6, turnaround_s=192e-6,
        ack_s=352e-6, ack_timeout_s=864e-6, retries=3,
    ),
    "802.11b": Csma(
        freezes=True, slot_s=20e-6, window_min=32, window_max=1024, spacing_s=50e-6, turnaround_s=10e-6,
        ack_s=304e-6, ack_timeout_s=314e-6, preamble_s=192e-6, retries=6,
    ),
    "802.11a": Csma(
        freezes=True, slot_s=9e-6, window_min=16, window_max=1024, spacing_s=34e-6, turnaround_s=16e-6,
        ack_s=28e-6, ack_timeout_s=44e-6, preamble_s=20e-6, retries=6,
    ),
}  # fmt: skip
"""The constants of IEEE Std 802.15.4 at 2.4 GHz and of IEEE Std 802.11. 802.11g has the timing of 802.11a."""


class Spreading(msgspec.Struct, frozen=True):
    """A LoRa spreading factor, with the rate and framing that it gives."""

    factor: int
    spec: LinkSpec


SILENCE_JITTER_RATIO = 0.1
"""The largest random extension of a wait for the duty cycle, as a share of the pause. It is an assumption.

Without this jitter, two busy senders that collided once would collide for ever.
"""


class Access(msgspec.Struct, frozen=True, kw_only=True):
    """How the members of a channel contend for it."""

    csma: Csma | None = None
    """None is ALOHA."""
    capture_db: float | None = None
    """A frame survives an overlap if it is this much stronger. With None, neither survives."""
    spreading_factor: int | None = None
    """The channel's default spreading factor, if it is a LoRa channel."""
    spreading: tuple[tuple[str, Spreading], ...] = ()
    """The devices that send and are addressed at another spreading factor."""
    class_a: tuple[str, ...] = ()
    """The LoRaWAN devices that receive only in the windows after they have sent."""
    frequencies: int = 1
    """The number of frequencies. Each frame uses a random one, and receivers listen on all."""
    deaf_backoff: bool = False
    """Whether a radio misses the frames that begin while it backs off or waits for an acknowledgement."""
    sends_all_fragments: bool = False
    """Whether a sender goes on with a packet after it has given up on one of its fragments."""
    sensing_hops: int = 1
    """How many hops away a radio senses a sender. It is 1 where a signal model or measurements decide."""
    pause_jitter_ratio: float = SILENCE_JITTER_RATIO
    """A sender that waits for the duty cycle's pause waits up to this share of it longer."""
