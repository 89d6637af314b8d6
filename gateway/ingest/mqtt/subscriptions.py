"""Keeps the session on the user's broker subscribed to the current filters, and recognises copies.

A broker may send a copy of a message for each filter that matches. One wider filter would avoid that, but
`+/+/air` and `zigbee2mqtt/#` only fit into `+/#`, which fills our queue with all of the broker's traffic, or
is refused. So we subscribe to both, and the later one *yields* to the earlier: its message is a copy if the
earlier filter matches too.

Each message carries its subscription's identifier (MQTT 5, 3.8.2.1.2), which is a hash of `Subscription`. So
a message that was queued before the sources changed is judged by the rule of its own time, on any gateway.
MQTT cannot list a session's subscriptions, so the session's record does (`claim`). Only a broker without
identifiers gets wider filters.

No packet can replace one filter by another. Between two packets, a message would count twice or not at all.
So each connection takes three steps:

1. One packet gives all current and former filters a *joint* identifier. A message that matches n of them now
   arrives n times. The first delivery with that identifier counts, and the next n - 1 equal ones are copies.
   Counting them keeps equal readings apart.
2. Each granted filter gets its own identifier, from the last to the first. A message still arrives n times,
   and keeps a joint delivery until the filter to which the others yield has had its turn.
3. The former filters are removed. They yield to the current ones by now, so nothing is missed.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from zlib import crc32

import msgspec

from edge.mqtt.messages import (
    CLIENT,
    REFUSED,
    Connected,
    Received,
    Subscribe,
    Subscribed,
    Unsubscribe,
    subscription_identifier,
    topic_matches,
)
from edge.star.topics import FILTER
from gateway.observations.formats.filters import disjoint, filters_matching, overlap, without_covered
from gateway.observations.formats.source import MALFORMED_TOPICS, Source, subscriptions
from underlay.node import Context
from underlay.support.bounded import BoundedMap

_JOINT_MESSAGES_MAX = 1000
_FORMER_MAX = 100
_SEARCHES_MAX = 100
"""The maximum number of topics per connection for which `remove_unknown` unsubscribes."""


class Subscription(msgspec.Struct, frozen=True, array_like=True):
    filters: tuple[str, ...]
    """One filter, or several if they share a joint identifier."""
    sources_hash: int
    yields_to: tuple[str, ...] = ()
    is_former: bool = False


class Subscriptions:
    """The subscriptions of one connection. `recorded` are those of earlier connections, oldest first."""

    def __init__(self, broker: str, sources: Sequence[Source], recorded: Sequence[Subscription] = ()) -> None:
        self._broker = broker
        self._sources = sources
        self._filters = without_covered([FILTER, *(source.filter for source in sources), *MALFORMED_TOPICS])
        self._sources_hash = subscription_identifier(sources)
        remembered_max = 2 * len(self._filters) + _FORMER_MAX
        recent = recorded[-remembered_max:]
        self._known = {subscription_identifier(subscription): subscription for subscription in recent}
        self._has_identifiers = False
        self._requested = self._filters
        self._granted: dict[str, bool] = {}
        self._copies_due = BoundedMap[tuple[str, int, bool], int](_JOINT_MESSAGES_MAX)
        """How many more copies are expected, by a message's topic, checksum and retain flag."""
        self._searched: set[str] = set()
        self.has_unrecorded = False

    @property
    def answered(self) -> bool:
        """Whether the broker has granted or refused every filter."""
        return len(self._granted) == len(self._requested)

    @property
    def refused(self) -> list[str]:
        return [filter_ for filter_ in self._filters if not self._granted[filter_]]

    @property
    def any_granted(self) -> bool:
        return len(self.refused) < len(self._filters)

    def to_record(self) -> tuple[Subscription, ...]:
        self.has_unrecorded = False
        return tuple(self._known.values())

    def on_connected(self, ctx: Context, message: Connected) -> None:
        """Subscribe on every connection, because a session can be present without its subscriptions."""
        self._has_identifiers = message.subscription_identifiers
        if self._has_identifiers:
            present = self._present_filters() if message.session_present else ()
            self._requested = tuple(dict.fromkeys((*self._filters, *present)))
            self._subscribe(ctx, Subscription(self._requested, self._sources_hash))
            return
        self._requested = self._filters = disjoint(self._filters)
        for filter_ in self._filters:
            self._subscribe(ctx, Subscription((filter_,), self._sources_hash))
        self._remove_former(ctx)

    def on_subscribed(self, ctx: Context, message: Subscribed) -> None:
        """Record the broker's answer for one filter. After the last answer, perform steps 2 and 3."""
        self._granted[message.filter] = message.reason_code < REFUSED
        if not self.answered or not self._has_identifiers:
            return
        earlier = [filter_ for filter_ in self._requested if self._granted[filter_]]
        while earlier:
            filter_ = earlier.pop()
            subscription = Subscription(
                filters=(filter_,),
                sources_hash=self._sources_hash,
                yields_to=tuple(other for other in earlier if overlap(other, filter_)),
                is_former=filter_ not in self._filters,
            )
            self._subscribe(ctx, subscription)
        self._remove_former(ctx)

    def is_copy(self, message: Received) -> bool:
        """Whether another subscription delivers this message too. Call it once for each delivery."""
        # One delivery may name several subscriptions. It is a copy only if it is one for all of them.
        verdicts = [self._is_copy_for(identifier, message) for identifier in message.subscriptions]
        return bool(verdicts) and all(verdicts)

    def is_outdated(self, message: Received) -> bool:
        """Whether the message was queued for other sources than the current ones."""
        if not self._has_identifiers:
            return not _matching(self._filters, message)
        known = [self._known[number] for number in message.subscriptions if number in self._known]
        return all(subscription.sources_hash != self._sources_hash for subscription in known)

    def remove_unknown(self, ctx: Context, message: Received) -> None:
        """End the subscription that brought this message, if the record lacks it.

        That happens after a restore, and with a session of release 0.3.0. We cannot know its filter, so we
        remove all that match the topic.
        """
        is_known = any(identifier in self._known for identifier in message.subscriptions)
        if is_known or not self._has_identifiers or not self.answered:
            return
        if message.topic not in self._searched and len(self._searched) < _SEARCHES_MAX:
            self._searched.add(message.topic)
            self._unsubscribe(ctx, filters_matching(message.topic))

    def _is_copy_for(self, identifier: int, message: Received) -> bool:
        subscription = self._known.get(identifier)
        if not subscription:
            return False
        contents = message.topic, crc32(message.payload), message.retain
        copies_due = self._copies_due.get(contents, 0)
        if copies_due:
            self._copies_due.put(contents, copies_due - 1)
        if len(subscription.filters) == 1:
            return bool(_matching(subscription.yields_to, message))
        # With a joint identifier, the first delivery counts, and each other matching filter adds a copy.
        granted = [filter_ for filter_ in subscription.filters if self._granted.get(filter_, True)]
        copies = len(_matching(granted, message)) - 1
        if 0 < copies_due <= copies:
            return True
        if copies > 0:
            self._copies_due.put(contents, copies)
        return False

    def _present_filters(self) -> Sequence[str]:
        """The filters that the previous connection left in the session."""
        if not self._known:
            return subscriptions(self._sources)  # as release 0.3.0 made them, without a record
        return [filter_ for filter_, newest in self._by_filter().items() if not newest.is_former]

    def _by_filter(self) -> dict[str, Subscription]:
        """The newest subscription of each filter."""
        newest: dict[str, Subscription] = {}
        for subscription in self._known.values():
            for filter_ in subscription.filters:
                newest[filter_] = subscription
        return newest

    def _subscribe(self, ctx: Context, subscription: Subscription) -> None:
        identifier = subscription_identifier(subscription)
        self._known.pop(identifier, None)  # It becomes the newest.
        self._known[identifier] = subscription
        self.has_unrecorded = True
        request = Subscribe(
            broker=self._broker,
            filter=subscription.filters[0],
            qos=1,
            identifier=identifier if self._has_identifiers else 0,
            more_filters=subscription.filters[1:],
        )
        ctx.send(CLIENT, request)

    def _remove_former(self, ctx: Context) -> None:
        self._unsubscribe(ctx, [*self._by_filter(), *subscriptions(self._sources)])

    def _unsubscribe(self, ctx: Context, filters: Iterable[str]) -> None:
        unwanted = tuple(filter_ for filter_ in dict.fromkeys(filters) if filter_ not in self._filters)
        if unwanted:
            ctx.send(CLIENT, Unsubscribe(self._broker, unwanted))


def _matching(filters: Iterable[str], message: Received) -> list[str]:
    return [filter_ for filter_ in filters if topic_matches(filter_, message.topic)]
