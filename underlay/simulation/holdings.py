"""Asks simulated nodes which observations they hold (`underlay.tracing.holdings`), and records the answers.

In gossip, every node holds every observation. To keep the trace small, only those are recorded that some
subscriber still lacks. While there are none, no node is asked.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import lru_cache
from typing import Any, Protocol

from underlay.node import Node
from underlay.plan import Plan
from underlay.simulation.disk import Disk
from underlay.tracing.drops import DropReason, ObservationsDropped
from underlay.tracing.holdings import Content, Holder, Holding, ObservationsHeld
from underlay.tracing.trace import Event

_SEARCHED_MAX = 1 << 13
_SEARCHED_BYTES_MAX = 1100
"""Many nodes hold the same reading or chunk, so the search results for such short data are cached."""


class _Endpoint(Protocol):
    name: str
    disk: Disk

    def emit(self, event: Event) -> None: ...


class HoldingsRecorder:
    """Records who holds or drops undelivered observations.

    It does nothing for a plan without `subscribers`.
    """

    def __init__(self, plan: Plan) -> None:
        self._find: Callable[[bytes], tuple[str, ...]] = plan.find_observations or (lambda _: ())
        self._find_cached = lru_cache(_SEARCHED_MAX)(self._find)
        # A set of subscribers is a bit mask. All devices of one subscriber have the same bit.
        self._bits: dict[str, int] = {}
        for index, devices in enumerate(plan.subscribers):
            for device in devices:
                self._bits[device] = 1 << index
        self._everyone = (1 << len(plan.subscribers)) - 1
        self._lacking: dict[str, int] = {}
        """By observation: a bit for each subscriber that lacks it."""
        self._holders: dict[_Endpoint, Holder] = {}
        """The latest node of each endpoint. After a crash, it is still needed to interpret the disk."""
        self._running: set[_Endpoint] = set()
        self._subscribers = plan.subscribers
        self._tags: dict[type, object] = {}

    def on_event(self, device: str, event: Any) -> None:
        """Track which observations were generated and delivered.

        Events are recognized by their tags, because their classes are in a higher layer.
        """
        kind = type(event)
        tag = self._tags.get(kind)
        if tag is None:
            tag = self._tags[kind] = kind.__struct_config__.tag
        if tag == "generated":
            lacking = self._everyone
        elif tag == "delivered" and self._lacking:
            lacking = self._lacking.pop(event.id, 0)
        elif tag == "finished":
            self._lacking.pop(event.id, 0)
            return
        else:
            return
        # This device has the observation now, so its subscriber does not lack it.
        lacking = lacking & ~self._bits.get(device, 0)
        if lacking:
            self._lacking[event.id] = lacking

    def on_start(self, endpoint: _Endpoint, node: Node) -> None:
        if isinstance(node, Holder):
            self._holders[endpoint] = node
            self._running.add(endpoint)

    def on_stop(self, endpoint: _Endpoint) -> None:
        """Record as dropped the observations that a stopping node has only in memory."""
        if self._lacking and endpoint in self._running:
            saved_ids: set[str] = set()
            for ids, _ in self._undelivered(self._on_disk(endpoint)):
                saved_ids.update(ids)
            for ids, holding in self._undelivered(self._holders[endpoint].in_memory()):
                if not holding.not_to:
                    lost_ids = [observation for observation in ids if observation not in saved_ids]
                    self.on_drop(endpoint, "crash", lost_ids, holding.to)
        self._running.discard(endpoint)

    def check_disk(self, endpoint: _Endpoint) -> None:
        """Record what a stopped node will not find on its disk. Call this before the disk is read again."""
        if self._lacking and endpoint in self._holders and endpoint.disk.unreadable:
            for holding in self._on_disk(endpoint):
                if not holding.not_to:
                    self.on_drop(endpoint, "disk-lost", holding.contents, holding.to)

    def on_drop(self, endpoint: _Endpoint, reason: DropReason, contents: Iterable[Content], to: str) -> None:
        if not self._lacking:
            return
        ids = self._ids(contents)
        if ids:
            endpoint.emit(ObservationsDropped(ids, reason, to=to))

    def is_undelivered(self, data: bytes) -> bool:
        """Whether the start of `data` contains an observation that a subscriber lacks."""
        ids = self._find_cached(data[:_SEARCHED_BYTES_MAX])
        return not self._lacking.keys().isdisjoint(ids)

    def subscribers_except(self, devices: Iterable[str]) -> list[str]:
        """Return the first device of each subscriber that includes none of `devices`."""
        remaining_bits = self._everyone
        for device in devices:
            remaining_bits &= ~self._bits.get(device, 0)
        if not remaining_bits:
            return []
        return [
            members[0] for index, members in enumerate(self._subscribers) if remaining_bits & (1 << index)
        ]

    def contents(self) -> Iterator[Content]:
        """What all nodes hold now, whole or in part, in memory and on disk."""
        for endpoint, holder in self._holders.items():
            if endpoint in self._running:
                yield from holder.remnants()
                for holding in holder.in_memory():
                    yield from holding.contents
            for holding in self._on_disk(endpoint):
                yield from holding.contents

    def finish(self) -> None:
        """Record what each node holds at the end of the run."""
        if not self._lacking:
            return
        for endpoint, holder in self._holders.items():
            if endpoint in self._running:
                self._record_held(endpoint, holder.in_memory(), on_disk=False)
            elif endpoint.disk.unreadable:
                self.check_disk(endpoint)
                continue
            self._record_held(endpoint, self._on_disk(endpoint), on_disk=True)

    def _record_held(self, endpoint: _Endpoint, holdings: Iterable[Holding], *, on_disk: bool) -> None:
        for ids, holding in self._undelivered(holdings):
            endpoint.emit(ObservationsHeld(ids, on_disk, holding.to, holding.not_to))

    def _on_disk(self, endpoint: _Endpoint) -> Iterable[Holding]:
        if endpoint.disk.damaged(endpoint.name):
            return ()
        return self._holders[endpoint].on_disk(endpoint.disk.durable(endpoint.name))

    def _undelivered(self, holdings: Iterable[Holding]) -> Iterator[tuple[tuple[str, ...], Holding]]:
        for holding in holdings:
            ids = self._ids(holding.contents)
            if ids:
                yield ids, holding

    def _ids(self, contents: Iterable[Content]) -> tuple[str, ...]:
        """The sorted ids of the undelivered observations. Each content is an id, or bytes to search."""
        ids: list[str] = []
        for content in contents:
            if isinstance(content, str):
                ids.append(content)
            elif len(content) <= _SEARCHED_BYTES_MAX:
                ids += self._find_cached(content)
            else:
                ids += self._find(content)
        return tuple(sorted(self._lacking.keys() & ids))
