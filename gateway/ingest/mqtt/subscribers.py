"""Who subscribes to what on the MQTT port. It tells whether a message without a reading reaches anybody.

mosquitto cannot be asked that, so the relays note the subscriptions that pass through them. After a restart,
a stored session is unknown until its client subscribes again. A message for it is then delivered, and is a
dead letter too.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from math import inf

from edge.mqtt.messages import topic_matches
from underlay.support.bounded import BoundedMap

_SESSIONS_MAX = 20_000
_FILTERS_MAX = 1000
"""For each session."""


@dataclass(eq=False)
class Session:
    """The subscriptions of one client, as one of its connections knows them."""

    readable: Sequence[str]
    """The filters of the topics that its token may read."""
    filters: set[str] = field(default_factory=set)
    ends_s: float = inf

    def subscribe(self, filters: Iterable[str]) -> None:
        for filter_ in filters:
            if len(self.filters) < _FILTERS_MAX:
                self.filters.add(filter_)

    def receives(self, topic: str, now: float) -> bool:
        if now >= self.ends_s or not any(topic_matches(_unshared(f), topic) for f in self.filters):
            return False
        return any(topic_matches(filter_, topic) for filter_ in self.readable)


class Subscribers:
    """The sessions of all clients."""

    def __init__(self) -> None:
        self._sessions = BoundedMap[bytes, Session](_SESSIONS_MAX)

    def connect(self, client: bytes, readable: Sequence[str], *, resumes: bool) -> Session:
        """Start a connection. It replaces the client's previous one."""
        session = Session(readable)
        previous = self._sessions.get(client)
        if resumes and previous:
            session.subscribe(previous.filters)
        self._sessions.put(client, session)
        return session

    def disconnect(self, client: bytes, session: Session, now: float, expiry_s: float) -> None:
        """End a connection. Its subscriptions last for another `expiry_s`."""
        session.ends_s = now + expiry_s
        is_over = not expiry_s or not session.filters
        if is_over and self._sessions.get(client) is session:
            self._sessions.pop(client, None)

    def receive(self, topic: str, now: float) -> bool:
        """Whether any client gets the messages of this topic, at once or when it returns."""
        return any(session.receives(topic, now) for session in self._sessions.values())


def _unshared(filter_: str) -> str:
    """Remove the prefix `$share/GROUP/` of a shared subscription."""
    if filter_.startswith("$share/"):
        return filter_.split("/", 2)[-1]
    return filter_
