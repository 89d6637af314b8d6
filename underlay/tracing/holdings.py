"""How a node tells the simulation which observations it holds, and which it drops.

A node cannot record what a crash takes from it. So the simulation asks each `Holder` when its process stops,
when its disk is wiped, and when the run ends. A real process cannot be asked, so Mininet has no such records.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple

from underlay.node import Context
from underlay.tracing.drops import DropReason
from underlay.tracing.trace import Event

Content = str | bytes
"""The id of an observation, or bytes that contain at least the beginning of encoded observations."""


class Holding(NamedTuple):
    """Observations that a node can still pass on."""

    contents: Iterable[Content]
    to: str = ""
    """The only subscriber that can get them, if there is one."""
    not_to: tuple[str, ...] = ()
    """Subscribers that cannot get them."""


class ObservationsHeld(Event, frozen=True, omit_defaults=True, tag="observations-held"):
    """When the simulation ended, the record's node held these observations, which some subscriber lacked."""

    ids: tuple[str, ...]
    on_disk: bool = False
    to: str = ""
    not_to: tuple[str, ...] = ()


class Holder:
    """A node that keeps observations between its handlers. These methods must not change it."""

    def in_memory(self) -> Iterable[Holding]:
        return ()

    def remnants(self) -> Iterable[Content]:
        """What is no held copy, but may yet lead to an arrival, such as the first parts of a picture."""
        return ()

    def on_disk(self, items: Mapping[bytes, bytes]) -> Iterable[Holding]:
        """The observations in `items`, the committed contents of its store. The node may have crashed."""
        return (Holding(items.values()),)


def record_drop(ctx: Context, reason: DropReason, contents: Iterable[Content], to: str = "") -> None:
    """Record that a simulated node drops these observations, except those that all subscribers have."""
    record = getattr(ctx, "record_drop", None)
    if record:
        record(reason, contents, to)


def undelivered_test(ctx: Context) -> Callable[[bytes], bool] | None:
    """Return a function that tests whether an encoded observation needs `record_drop`.

    It saves time in a node that drops very many. Outside the simulation the result is None. No real node
    knows what was delivered, so the test must not affect a protocol.
    """
    get_test = getattr(ctx, "undelivered_test", None)
    return get_test() if get_test else None


def record_unsent(ctx: Context, content: Content, sent_to: Iterable[str]) -> None:
    """Record a drop for each subscriber that a broker does not know, and so does not serve."""
    subscribers_except = getattr(ctx, "subscribers_except", None)
    if subscribers_except:
        for device in subscribers_except(sent_to):
            record_drop(ctx, "no-subscriber", (content,), device)
