"""The router's state for one client connection."""

from __future__ import annotations

import hmac

from kv.redis.messages import Advertised, Opened
from kv.redis.transactions import PendingTransaction
from underlay.security.credentials import Role


class Client:
    """A client's identity and connection options."""

    def __init__(self, opened: Opened, now_s: float) -> None:
        self.number = opened.connection
        self.peer = opened.peer
        self.here = opened.here
        """The local address of the connection."""
        self.advertised: Advertised = opened.advertised
        self.idle_s = opened.idle_s
        self._password = opened.password
        self._credentials = opened.credentials
        self.token_hint = opened.token_hint
        self.is_open = opened.password is None and opened.credentials is None
        """The port has no access control."""
        self.is_stranger = opened.credentials is not None and not opened.trusted
        """Whether the binding still treats the client as unauthenticated, until it gets `Authenticated`."""
        self._trusted = opened.trusted
        self.opened_s = now_s
        self.library = self.library_version = b""
        self.ending = False
        """Close the connection after the pending replies."""
        self.reset()

    def authenticate(self, user: bytes, token: bytes) -> bool:
        """Set the client's role from a token, and return whether the token is valid.

        A wrong token removes the current role, even that of a trusted client.
        """
        if self.is_open:
            return user == b"default"
        self.role = None
        if self._credentials is not None:
            role = self._credentials.role_of(token)
            # The user name must be "default" or the name of the token's role.
            if role and user in (b"default", role.encode()):
                self.role = role
        elif self._password:
            password_matches = hmac.compare_digest(token, self._password)
            if password_matches and user == b"default":
                self.role = Role.ADMIN
        return self.role is not None

    def reset(self) -> None:
        """Restore the options of a new connection."""
        self.role = Role.ADMIN if self._trusted else None
        self.version = 2
        """The version of RESP."""
        self.name = b""
        self.readonly = False
        """Local replicas may answer with stale data."""
        self.asking = False
        """The next command follows an ASK."""
        self.transaction = PendingTransaction()
