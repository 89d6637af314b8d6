"""Validates a client's JSON and recognises its retries, for a live sink that has no gateway."""

from __future__ import annotations

from math import inf

from msgspec.structs import replace

from edge.observation import Observation
from gateway.duplicates import Duplicates
from gateway.formats.decoder import Decoder
from gateway.formats.documents import Malformed
from gateway.formats.source import is_json
from gateway.messages import Undated
from gateway.validation import Limits, validation_error

_LIMITS = Limits(future_s_max=inf)


class SinkDecoder(Decoder):
    """Rejects invalid observations, and gives an undated retry the time of its first arrival."""

    def __init__(self) -> None:
        super().__init__()
        self._duplicates = Duplicates()

    def by_topic(self, topic: str, body: bytes, now: float, unix_now: float) -> list[Observation]:
        found = super().by_topic(topic, body, now, unix_now)
        if found and is_json(body):
            problems = [validation_error(each, len(each.payload), now, _LIMITS) for each in found]
            if all(problems):
                raise Malformed(problems[0])
            found = [each for each, problem in zip(found, problems, strict=True) if not problem]
        return [self._dated(each) if type(each) is Undated else each for each in found]

    def _dated(self, observation: Observation) -> Observation:
        """A retry still goes to the sink, which acknowledges it only when the first copy is durable."""
        if (first_s := self._duplicates.first_arrival_s(observation)) is not None:
            return replace(observation, t_event=first_s)
        self._duplicates.add(observation, observation.fingerprint(), undated=True)
        return observation
