"""Per-device backoff for observations from a dissemination.

Suppose that the spool is full and refuses cam1's #5, then drains a little and accepts #6. The retry of #5
would be stored after #6. So after one refusal, all of a device's observations are refused until the retry
time, and `edge.queues.delivery_queue` retries them in order. Evicting a device risks only that order.
"""

from __future__ import annotations

from underlay.support.bounded import BoundedMap

DEVICES_MAX = 1000
WAIT_S_MIN = 0.001
"""The delay given to a retry that is early by a rounding error."""


class Backoff:
    """The devices that must wait. Times are on the gateway's clock."""

    def __init__(self) -> None:
        self._until_s = BoundedMap[str, tuple[float, str]](DEVICES_MAX)
        """By device: the end of the backoff and the id of the refused observation."""

    def wait_s(self, device: str, now: float) -> float:
        """Return the device's remaining backoff, or 0."""
        until_s, _ = self._until_s.get(device, (now, ""))
        if until_s > now:
            return max(WAIT_S_MIN, until_s - now)
        return 0.0

    def block(self, device: str, id_: str, until_s: float) -> bool:
        """Start a backoff. Return False if the same observation caused the previous one."""
        _, previous_id = self._until_s.get(device, (0.0, ""))
        self._until_s.put(device, (until_s, id_))
        return previous_id != id_

    def unblock(self, device: str) -> None:
        """End the device's backoff."""
        self._until_s.pop(device, None)
