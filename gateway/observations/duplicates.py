"""Tells a retry from a new observation.

A sender that misses an acknowledgement sends again. Its sequence number cannot identify the retry: a board
that reboots counts from 1, and its new readings would be acknowledged and thrown away. So a retry is an
observation with a known `exact_fingerprint`, a hash of everything but `t_gen`.

Memory is bounded by two generations. When the new one is full, the old one is dropped. A forgotten retry
counts as new, which is harmless: the storage tier recognises it by its key and payload
(`gateway.delivery.destinations.store`). The opposite mistake would lose data.

If the sender gave no time, the gateway fills in the time of arrival, so each retry has another fingerprint.
Such an *undated* observation is a retry if the same number arrived with the same payload within
`RETRY_WINDOW_S`. For example, a board sends #1 = 20 and #2 = 21, reboots, and sends #1 = 19 and #2 = 21. The
changed #1 reveals the reboot and clears the remembered numbers, so the second #2 is kept.
"""

from __future__ import annotations

from typing import NamedTuple

from msgspec.structs import replace

from edge.observation import Observation

GENERATION_SIZE = 100_000
"""Between this many and twice this many of the newest observations are remembered."""
RETRY_WINDOW_S = 600.0
"""How long an undated observation with a known number and the same contents counts as a retry."""


class _Undated(NamedTuple):
    """An observation whose `t_event` the gateway filled in, so that each retry has another."""

    t_event: float
    fingerprint: bytes


class _Generation:
    def __init__(self) -> None:
        self.fingerprints: set[bytes] = set()
        self.undated: dict[tuple[str, str], dict[int, _Undated]] = {}
        """By device and kind, then by sequence number."""


class Duplicates:
    """The observations kept most recently. `undated` means that the sender gave no time."""

    def __init__(self, generation_size: int = GENERATION_SIZE) -> None:
        self._generation_size = generation_size
        self._new = _Generation()
        self._old = _Generation()

    def has(self, observation: Observation, fingerprint: bytes, *, undated: bool) -> bool:
        """Whether this is a retry of an observation that was added."""
        if fingerprint in self._new.fingerprints or fingerprint in self._old.fingerprints:
            return True
        return undated and self.first_arrival_s(observation) is not None

    def first_arrival_s(self, observation: Observation) -> float | None:
        """The `t_event` of the undated observation that this one repeats, if any."""
        earlier = self._same_number(observation)
        if earlier is None or abs(observation.t_event - earlier.t_event) > RETRY_WINDOW_S:
            return None
        # Compare the contents as if both had arrived at the same time.
        is_same = replace(observation, t_event=earlier.t_event).exact_fingerprint() == earlier.fingerprint
        return earlier.t_event if is_same else None

    def add(self, observation: Observation, fingerprint: bytes, *, undated: bool) -> None:
        """Remember a new observation."""
        if len(self._new.fingerprints) >= self._generation_size:
            self._old = self._new
            self._new = _Generation()
        self._new.fingerprints.add(fingerprint)
        if not undated:
            return
        series = observation.id.device, observation.kind
        if self._same_number(observation):
            # The device restarted its numbering: its next readings are new even if they equal earlier ones.
            self._new.undated.pop(series, None)
            self._old.undated.pop(series, None)
        numbers = self._new.undated.setdefault(series, {})
        numbers[observation.id.sequence] = _Undated(observation.t_event, fingerprint)

    def _same_number(self, observation: Observation) -> _Undated | None:
        series = observation.id.device, observation.kind
        number = observation.id.sequence
        return self._new.undated.get(series, {}).get(number) or self._old.undated.get(series, {}).get(number)
