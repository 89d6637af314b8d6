"""Recognises repeated observations and reused ids in bounded memory."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Container

from edge.intervals import Intervals
from edge.observation import Observation, ObservationId

DEVICES_MAX = 10_000


class SeenIds:
    """The sequence numbers seen so far, by device.

    Above `GAPS_MAX` gaps in a device's numbers, the oldest gap counts as seen. Above `DEVICES_MAX` devices,
    the least recently seen one is forgotten and its ids count as new again. This loses no data, because the
    sink does its own deduplication.
    """

    def __init__(self) -> None:
        self._of_device: OrderedDict[str, Intervals] = OrderedDict()

    def add(self, id: ObservationId) -> bool:  # noqa: A002
        """Record an id and return whether it is new."""
        held = self._of_device.get(id.device)
        if held is None:
            held = self._of_device[id.device] = Intervals()
        self._of_device.move_to_end(id.device)
        if len(self._of_device) > DEVICES_MAX:
            self._of_device.popitem(last=False)
        if id.sequence in held:
            return False
        held.add(id.sequence)
        held.fill_gaps()
        return True


class Receipts:
    """Chooses the receipt for a delivery: the id that the sink's `Kept` or `Busy` carries.

    An observation and its retries use the observation id. Different contents under the same id get their own
    receipt, so that the reply for one reading never acknowledges another. The last `ids_max` ids are
    remembered, because a reply may come late or twice.
    """

    def __init__(self, ids_max: int = 4096) -> None:
        self._ids_max = ids_max
        self._fingerprints: OrderedDict[str, bytes] = OrderedDict()

    def of(self, observation: Observation, unanswered: Container[str]) -> str:
        """The receipt for an observation, given the receipts that still wait for an answer."""
        id_text, fingerprint = str(observation.id), observation.fingerprint()
        if id_text not in unanswered:
            self._fingerprints.setdefault(id_text, fingerprint)
            if len(self._fingerprints) > self._ids_max:
                self._fingerprints.popitem(last=False)
        return id_text if self._fingerprints.get(id_text) == fingerprint else f"{id_text}/{fingerprint.hex()}"
