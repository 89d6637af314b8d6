"""Tracks the transmissions on a channel: which devices sense them, and where they collide.

A frame is compared with each interferer separately, as in Bor et al., MSWiM 2016. Without a signal model, all
signals in range are equally strong. There is no propagation delay.
"""

from __future__ import annotations

from collections import deque

import msgspec

from underlay.radio.access_rules import DB_PER_FACTOR, Access, symbol_s
from underlay.radio.coverage import Coverage

REJECTION_DB = {
    7: {8: -8, 9: -9, 10: -9, 11: -9, 12: -9},
    8: {7: -11, 9: -11, 10: -12, 11: -13, 12: -13},
    9: {7: -15, 8: -13, 10: -13, 11: -14, 12: -15},
    10: {7: -19, 8: -18, 9: -17, 11: -17, 12: -18},
    11: {7: -22, 8: -22, 9: -21, 10: -20, 12: -20},
    12: {7: -25, 8: -25, 9: -25, 10: -24, 11: -23},
}
"""The minimum signal-to-interference ratio, by the spreading factors of the frame and of the interferer.

These are the thresholds of the FLoRa simulator, after the measurements of Croce et al., 2018.
"""
_SPARE_SYMBOLS = 3
"""A LoRa receiver needs only the last 5 of the preamble's 8 symbols."""
_MEMORY_S = 1e-3
"""How long an ended transmission is kept for carrier sense. It exceeds every interframe space."""


class Transmission(msgspec.Struct, eq=False):
    """One frame on the air."""

    sender: str
    reach: frozenset[str]
    """The sender's bystanders, and its neighbours that were not cut off when it began."""
    start_s: float
    end_s: float
    reserved_s: float = 0.0
    """When the medium becomes free: the end of the expected acknowledgement, or `end_s` without one."""
    factor: int | None = None
    """LoRa's spreading factor."""
    overlaps: list[Transmission] = []
    frequency: int = 0
    """The index of the frame's frequency. A transmitting radio cannot receive on any frequency."""


class Air:
    """The current and recent transmissions of one channel.

    Call `begin` at or before a frame's start. At the frame's end, check `collides` and then call `end`.
    """

    def __init__(self, access: Access, coverage: Coverage | None = None) -> None:
        self._access = access
        self._coverage = coverage
        self._running: dict[Transmission, None] = {}
        self.recent: deque[Transmission] = deque()
        """The running transmissions and the latest others, in the order of `begin`."""

    def begin(self, frame: Transmission) -> None:
        for other in self._running:
            # Two frames can interfere only if some device hears both, or one sender hears the other.
            if (
                not frame.reach.isdisjoint(other.reach)
                or other.sender in frame.reach
                or frame.sender in other.reach
            ):
                other.overlaps.append(frame)
                frame.overlaps.append(other)
        self._running[frame] = None
        self.recent.append(frame)

    def end(self, frame: Transmission) -> None:
        del self._running[frame]
        # Break the reference cycles, because the ether runs without garbage collection.
        frame.overlaps.clear()
        while self.recent and self.recent[0].reserved_s + _MEMORY_S <= frame.end_s:
            self.recent.popleft()

    def senses(self, device: str, frame: Transmission) -> bool:
        """Whether the frame is the device's own or audible there."""
        if device not in frame.reach:
            return device == frame.sender
        return self._coverage is None or self._coverage.model.audible(self._despread_dbm(frame, device))

    def occupied(self, hearers: list[str], now_s: float) -> list[str]:
        """The hearers that miss a frame which begins now, because they have locked on to a weaker one."""
        return []

    def noise_loss_ratio(self, frame: Transmission, hearer: str) -> float:
        """The probability that the frame is too weak, even without an overlap."""
        if hearer not in frame.reach:
            return 1.0
        if not self._coverage:
            return 0.0
        if (frame.sender, hearer) in self._coverage.unheard:
            return 1.0
        return self._coverage.model.loss_ratio(self._despread_dbm(frame, hearer))

    def collides(self, frame: Transmission, hearer: str) -> bool:
        """Whether another transmission destroys the frame at `hearer`. A radio that sends hears nothing."""
        needed_from_s = frame.start_s
        if frame.factor and self._access.capture_db is not None:
            needed_from_s += _SPARE_SYMBOLS * symbol_s(frame.factor)
            if needed_from_s >= frame.end_s:  # The spec has made the channel faster than LoRa is.
                needed_from_s = frame.start_s
        for other in frame.overlaps:
            overlaps_needed_part = max(other.start_s, needed_from_s) < min(other.end_s, frame.end_s)
            if not overlaps_needed_part:
                continue
            if other.sender == hearer:
                return True
            if hearer in other.reach and self._drowns(other, frame, hearer):
                return True
        return False

    def _drowns(self, other: Transmission, frame: Transmission, hearer: str) -> bool:
        if other.frequency != frame.frequency:
            return False
        least_db = self._access.capture_db
        if frame.factor and other.factor and frame.factor != other.factor:
            least_db = REJECTION_DB[frame.factor][other.factor]
        # Without a capture threshold, any audible overlap destroys the frame.
        if least_db is None:
            return self.senses(hearer, other)
        return self._signal_dbm(frame, hearer) - self._signal_dbm(other, hearer) < least_db

    def _signal_dbm(self, frame: Transmission, hearer: str) -> float:
        if not self._coverage:
            return 0.0
        return self._coverage.signal_dbm(frame.sender, hearer, frame.start_s)

    def _despread_dbm(self, frame: Transmission, hearer: str) -> float:
        """The signal strength, adjusted for the gain of the frame's spreading factor over the channel's."""
        steps = (frame.factor or 0) - (self._access.spreading_factor or 0)
        return self._signal_dbm(frame, hearer) + steps * DB_PER_FACTOR
