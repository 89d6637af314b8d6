"""Remembers the senders that a service refused for their token, so that its owner can find them.

Anybody can add to this list, and everybody with the read token sees it. So it is bounded, and it has
nothing of what a sender gave as its password.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Literal, NamedTuple

import msgspec

from underlay.kernel.dilation import unix_s
from underlay.support.notices import NoticeLimit

SENDERS_MAX = 100
SHOWN_S = 86_400.0
"""A sender that has not tried again for this long is no longer listed."""
_NAME_LENGTH_MAX = 120
_TOKEN_DIGITS = re.compile(r"(?<=birdhouse_)[0-9a-f]{16,}")
"""A misconfigured sender may have a generated token in its topic or its client identifier."""


class Sender(NamedTuple):
    """A port's client. Behind a proxy all have one address, and only `name` tells them apart."""

    protocol: str
    address: str
    name: str
    """The path of its request, or its MQTT client identifier."""


class RefusedSender(msgspec.Struct, frozen=True):
    """A sender whose last attempt had no token, or a wrong one."""

    protocol: str
    address: str
    name: str
    """The path of its request, or its MQTT client identifier."""
    reason: Literal["no token", "wrong token"]
    attempts: int
    at: float
    """The Unix time of the last attempt."""


class RefusedSenders:
    """All ports of a gateway share one object, on one event loop."""

    def __init__(self, unix_now: Callable[[], float] = unix_s) -> None:
        self._unix_now = unix_now
        self._senders: dict[Sender, RefusedSender] = {}
        self._notices = NoticeLimit()

    def add(self, sender: Sender, *, has_token: bool) -> None:
        """Count a refusal. A sender's first one is also logged."""
        sender = _as_shown(sender)
        earlier = self._senders.pop(sender, None)
        refused = RefusedSender(
            *sender,
            reason="wrong token" if has_token else "no token",
            attempts=earlier.attempts + 1 if earlier else 1,
            at=self._unix_now(),
        )
        if len(self._senders) >= SENDERS_MAX:
            # Senders with one attempt go first. A client that takes a random identifier for each
            # connection would otherwise displace all others.
            del self._senders[min(self._senders, key=lambda other: self._senders[other].attempts > 1)]
        self._senders[sender] = refused
        if earlier is None:
            self._log(refused)

    def remove(self, sender: Sender) -> None:
        """Forget a sender that has now been accepted."""
        if self._senders:
            self._senders.pop(_as_shown(sender), None)

    def recent(self) -> list[RefusedSender]:
        """The senders of the last `SHOWN_S`, sorted by protocol, address and name."""
        since_s = self._unix_now() - SHOWN_S
        return [refused for _, refused in sorted(self._senders.items()) if refused.at > since_s]

    def _log(self, refused: RefusedSender) -> None:
        line = f"{refused.protocol}: refused {refused.address} {refused.name!r}: {refused.reason}"
        if self._notices.admits(line, refused.at):
            with suppress(OSError):  # The log may be on a full disk.
                print(line, file=sys.stderr, flush=True)


def _as_shown(sender: Sender) -> Sender:
    return sender._replace(name=_TOKEN_DIGITS.sub("***", sender.name)[:_NAME_LENGTH_MAX])
