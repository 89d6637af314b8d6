"""Recognises repeated observations and reused ids in bounded memory."""

from __future__ import annotations

from collections.abc import Container

from edge.intervals import Intervals
from edge.observation import Observation, ObservationId
from underlay.support.bounded import BoundedMap

DEVICES_MAX = 10_000


class SeenIds:
    """The sequence numbers seen so far, by device.

    Above `GAPS_MAX` gaps in a device's numbers, the oldest gap counts as seen. Above `DEVICES_MAX` devices,
    the least recently seen one is forgotten and its ids count as new again. This loses no data, because the
    sink does its own deduplication.
    """

    def __init__(self) -> None:
        self._of_device = BoundedMap[str, Intervals](DEVICES_MAX)

    def add(self, id: ObservationId) -> bool:  # noqa: A002
        """Record an id and return whether it is new."""
        sequences = self._of_device.get(id.device)
        if sequences is None:
            sequences = Intervals()
        self._of_device.put(id.device, sequences)
        if id.sequence in sequences:
            return False
        sequences.add(id.sequence)
        sequences.fill_gaps()
        return True


class Receipts:
    """Chooses the receipt for a delivery: the id that the sink's `Kept` or `Busy` carries.

    An observation and its retries use the observation id. Different contents under the same id get their own
    receipt, so that the reply for one reading never acknowledges another. The last `ids_max` ids are
    remembered, because a reply may come late or twice.

    For example, a camera restarts and uses `cam1:7` again for a new reading, while the old one still waits
    for the sink. With one receipt for both, the `Kept` of the old reading would also acknowledge the new one
    to the broker, before it is stored. The new reading therefore gets `cam1:7/<fingerprint>`.
    """

    def __init__(self, ids_max: int = 4096) -> None:
        self._fingerprints = BoundedMap[str, bytes](ids_max)

    def of(self, observation: Observation, unanswered: Container[str]) -> str:
        """The receipt for an observation, given the receipts that still wait for an answer."""
        id_text = str(observation.id)
        fingerprint = observation.exact_fingerprint()
        # The first contents get the plain id, unless forgotten contents still await an answer under it.
        if id_text not in unanswered and id_text not in self._fingerprints:
            self._fingerprints.put(id_text, fingerprint)
        if self._fingerprints.get(id_text) == fingerprint:
            return id_text
        return f"{id_text}/{fingerprint.hex()}"
