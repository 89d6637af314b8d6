"""Keeps the session on the user's broker subscribed to the current filters, and recognises copies.

A broker may send a copy of a message for each filter that matches. One wider filter would avoid that, but
`+/+/air` and `zigbee2mqtt/#` only fit into `+/#`, which fills our queue with all of the broker's traffic, or
is refused. So we subscribe to both, and the later one *yields* to the earlier: its message is a copy if the
earlier filter matches too. It waits for the earlier one's SUBACK, so that it never yields to a refused one.

Each message carries its subscription's identifier (MQTT 5, 3.8.2.1.2), which is a hash of the filter and of
those to which it yields. So a message that was queued before the sources changed is judged by the rule of
its own time, on any gateway. Only a broker without identifiers gets wider filters.

MQTT cannot list a session's subscriptions, so the session's record does (`mqtt_claim`). Former filters are
removed after the new ones are in place, since a gap would lose messages.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from zlib import crc32

import msgspec

from edge.mqtt.messages import CLIENT, REFUSED, Received, Subscribe, Subscribed, Unsubscribe, topic_matches
from edge.star import FILTER
from gateway.formats.decoder import MALFORMED_TOPICS, subscriptions
from gateway.formats.filters import disjoint, filters_matching, overlap, without_covered
from gateway.formats.source import Source
from underlay.node import Context

_IDENTIFIER_MAX = 2**28 - 1
_FORMER_MAX = 100
_SEARCHES_MAX = 100
"""For how many topics a connection looks for subscriptions that the record lacks."""


class Subscription(msgspec.Struct, frozen=True, array_like=True):
    filter: str
    yields_to: tuple[str, ...] = ()

    @property
    def identifier(self) -> int:
        return crc32(msgspec.msgpack.encode(self)) % _IDENTIFIER_MAX + 1


class Subscriptions:
    """The subscriptions of one connection. `recorded` are those of earlier connections, oldest first."""

    def __init__(self, broker: str, sources: Sequence[Source], recorded: Sequence[Subscription] = ()) -> None:
        self._broker = broker
        self._sources = sources
        self._filters = without_covered([FILTER, *(source.filter for source in sources), *MALFORMED_TOPICS])
        recent = recorded[-len(self._filters) - _FORMER_MAX :]
        self._known = {subscription.identifier: subscription for subscription in recent}
        self._has_identifiers = False
        self._unsent: list[str] = []
        self._granted: dict[str, bool] = {}
        self._searched: set[str] = set()
        self.has_unrecorded = False

    @property
    def answered(self) -> bool:
        """Whether the broker has granted or refused every filter."""
        return len(self._granted) == len(self._filters)

    @property
    def refused(self) -> list[str]:
        return [filter_ for filter_, granted in self._granted.items() if not granted]

    @property
    def any_granted(self) -> bool:
        return any(self._granted.values())

    def to_record(self) -> tuple[Subscription, ...]:
        self.has_unrecorded = False
        return tuple(self._known.values())

    def on_connected(self, ctx: Context, *, has_identifiers: bool) -> None:
        """Subscribe on every connection, because a session can be present without its subscriptions."""
        self._has_identifiers = has_identifiers
        if not has_identifiers:
            self._filters = disjoint(self._filters)
        self._unsent = list(self._filters)
        self._subscribe(ctx)

    def on_subscribed(self, ctx: Context, message: Subscribed) -> None:
        self._granted[message.filter] = message.reason_code < REFUSED
        if self._unsent:
            self._subscribe(ctx)

    def is_copy(self, message: Received) -> bool:
        """Whether another subscription delivers this message too."""
        for identifier in message.subscriptions:
            subscription = self._known.get(identifier)
            if not subscription or not any(topic_matches(f, message.topic) for f in subscription.yields_to):
                return False
        return bool(message.subscriptions)

    def remove_unknown(self, ctx: Context, message: Received) -> None:
        """End the subscription that brought this message, if the record lacks it.

        That happens after a restore, and with a session of release 0.3.0. We cannot know its filter, so we
        remove all that match the topic.
        """
        is_known = any(identifier in self._known for identifier in message.subscriptions)
        if is_known or not self._has_identifiers or self._unsent:
            return
        if message.topic not in self._searched and len(self._searched) < _SEARCHES_MAX:
            self._searched.add(message.topic)
            self._unsubscribe(ctx, filters_matching(message.topic))

    def _subscribe(self, ctx: Context) -> None:
        for filter_ in list(self._unsent):
            earlier = self._filters[: self._filters.index(filter_)]
            overlapping = [other for other in earlier if overlap(other, filter_)]
            if any(other not in self._granted for other in overlapping):
                continue
            self._unsent.remove(filter_)
            granted = tuple(other for other in overlapping if self._granted[other])
            subscription = Subscription(filter_, yields_to=granted)
            self._known.pop(subscription.identifier, None)  # It becomes the newest.
            self._known[subscription.identifier] = subscription
            self.has_unrecorded = True
            identifier = subscription.identifier if self._has_identifiers else 0
            ctx.send(CLIENT, Subscribe(self._broker, filter_, qos=1, identifier=identifier))
        if not self._unsent:
            recorded = [subscription.filter for subscription in self._known.values()]
            widened = subscriptions(self._sources)  # as release 0.3.0 made them, without a record
            self._unsubscribe(ctx, [*recorded, *widened])

    def _unsubscribe(self, ctx: Context, filters: Iterable[str]) -> None:
        unwanted = tuple(filter_ for filter_ in dict.fromkeys(filters) if filter_ not in self._filters)
        if unwanted:
            ctx.send(CLIENT, Unsubscribe(self._broker, unwanted))
