"""Decides when a device may send its next frame. There is one class for each medium access method.

Each `wait` is a generator that yields the times at which to resume it. It returns True when the transmission
should begin, or False if the device gives up. `random(n)` is the attempt's nth random number.
"""

from __future__ import annotations

from collections.abc import Callable, Generator

import msgspec

from underlay.access.air import Air, Transmission
from underlay.radio.access_rules import Csma

Wait = Generator[float, None, bool]
Draws = Callable[[int], float]

ASSESSMENT_S = 128e-6
"""A clear channel assessment of 802.15.4 takes 8 symbols."""
ASSESSMENTS_MAX = 5
"""macMaxCSMABackoffs + 1."""
_ROUNDING_S = 1e-7


class Aloha:
    """Sends at once."""

    def wait(self, device: str, now_s: float, attempt: int, random: Draws) -> Wait:
        yield now_s
        return True

    def on_carrier(self, frame: Transmission) -> None:
        """Do nothing, because ALOHA has no carrier sense."""


class UnslottedCsma:
    """IEEE 802.15.4: backs off and then checks that the medium is clear.

    The radio senses nothing during the turnaround from receiving to sending.
    """

    def __init__(self, csma: Csma, air: Air) -> None:
        self._csma = csma
        self._air = air
        self._windows = [min(csma.window_min << busy, csma.window_max) for busy in range(ASSESSMENTS_MAX)]
        """The window doubles with each assessment that found the medium busy."""

    def wait(self, device: str, now_s: float, attempt: int, random: Draws) -> Wait:
        csma = self._csma
        for frame in self._air.recent:
            if frame.sender == device:  # Assessment and turnaround count towards the spacing.
                now_s = max(now_s, frame.reserved_s + csma.spacing_s - ASSESSMENT_S - csma.turnaround_s)
        for busy_assessments, window in enumerate(self._windows):
            now_s += int(random(busy_assessments) * window) * csma.slot_s + ASSESSMENT_S
            yield now_s
            if self._is_clear(device, now_s):
                yield now_s + csma.turnaround_s
                return True
        return False

    def on_carrier(self, frame: Transmission) -> None:
        """A carrier does not pause the back-off."""

    def _is_clear(self, device: str, now_s: float) -> bool:
        """Whether the medium was idle during the assessment, and the device owes no acknowledgement."""
        since_s = now_s - ASSESSMENT_S
        for frame in self._air.recent:
            if frame.end_s <= since_s:
                continue
            if frame.sender == device or (frame.start_s < now_s and self._air.senses(device, frame)):
                return False
        return True


class _Countdown(msgspec.Struct):
    from_s: float
    slots: int


class Dcf:
    """IEEE 802.11 without RTS/CTS: counts down idle slots. Devices that finish in the same slot collide.

    Whoever senses a unicast also waits for its acknowledgement, by the NAV or by EIFS.
    """

    def __init__(self, csma: Csma, air: Air) -> None:
        self._csma = csma
        self._air = air
        self._counting: dict[str, _Countdown] = {}

    def wait(self, device: str, now_s: float, attempt: int, random: Draws) -> Wait:
        csma = self._csma
        window = min(csma.window_min << attempt, csma.window_max)
        idle_s = now_s
        for frame in self._air.recent:
            if frame.reserved_s > idle_s and self._air.senses(device, frame):
                idle_s = frame.reserved_s
        slots = int(random(0) * window)
        countdown = _Countdown(from_s=idle_s + csma.spacing_s, slots=slots)
        self._counting[device] = countdown
        try:
            while True:
                # `on_carrier` may have postponed the countdown during the last wait.
                due_s = countdown.from_s + countdown.slots * csma.slot_s
                if due_s <= now_s:
                    break
                now_s = due_s
                yield now_s
        finally:
            del self._counting[device]
        return True

    def on_carrier(self, frame: Transmission) -> None:
        """Freeze the countdown of each device that senses the frame. Sensing takes one slot.

        A countdown is stored as a start time and a number of slots. Freezing subtracts the slots that have
        passed and moves the start to after the frame. `wait` wakes at the old end time, finds the new one,
        and sleeps again. A device whose countdown ends before it can sense the frame transmits, and collides.
        """
        slot_s = self._csma.slot_s
        resume_s = frame.reserved_s + self._csma.spacing_s
        noticed_s = frame.start_s + slot_s - _ROUNDING_S
        for device, countdown in self._counting.items():
            if countdown.from_s < resume_s - _ROUNDING_S and self._air.senses(device, frame):
                slots_passed = int((noticed_s - countdown.from_s) // slot_s)
                if slots_passed < countdown.slots or device == frame.sender:
                    countdown.slots -= min(max(slots_passed, 0), countdown.slots)
                    countdown.from_s = resume_s


def backoff_of(csma: Csma | None, air: Air) -> Aloha | UnslottedCsma | Dcf:
    if csma is None:
        return Aloha()
    if csma.freezes:
        return Dcf(csma, air)
    return UnslottedCsma(csma, air)
