"""The router's state for one client connection."""

from __future__ import annotations

from kv.redis.messages import Advertised, Opened
from kv.redis.transactions import PendingTransaction


class Client:
    """A client's identity and connection options."""

    def __init__(self, opened: Opened, now_s: float) -> None:
        self.number = opened.connection
        self.peer = opened.peer
        self.here = opened.here
        self.advertised: Advertised = opened.advertised
        self.idle_s = opened.idle_s
        self.password = opened.password
        self._trusted = opened.trusted
        self.opened_s = now_s
        self.library = self.library_version = b""
        self.ending = False
        """Close the connection after the pending replies."""
        self.reset()

    def reset(self) -> None:
        """Restore the options of a new connection."""
        self.authenticated = self._trusted
        self.version = 2
        self.name = b""
        self.readonly = False
        """Local replicas may answer with stale data."""
        self.asking = False
        """The next command follows an ASK."""
        self.transaction = PendingTransaction()
