"""The owner rule for node ports without TLS, as under `birdhouse kv serve`: the owner, or the admin token.

Both ends are checked. Any user can bind the address of a host that is down, and would otherwise get that
host's share of the data and answer in its name.

A connection presents the token in its hello. A datagram cannot check its receiver first, so it never
carries the token. Where the system cannot name the user of a socket, it starts with an HMAC instead.
"""

from __future__ import annotations

import hmac
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from underlay.kernel.users import is_owner
from underlay.security.owner import Endpoint, find_user, open_users

_HASH = "sha256"
_HMAC_BYTES = 32


@dataclass(frozen=True)
class NodeAccess:
    """Decides with whom a node or its client talks."""

    folder: Path
    """The store's folder. Its user counts as the owner, so that root can use another user's store."""
    token: str = field(default="", repr=False)
    """Empty: only the owner has access."""

    def admits_client(self, client: Endpoint, server: Endpoint, token: str) -> bool:
        """Whether to serve an accepted connection whose hello has this token."""
        if self.token and hmac.compare_digest(token.encode(), self.token.encode()):
            return True
        return self.is_owner(find_user(lambda users: users.uid(client, server)))

    def trusts_server(self, client: Endpoint, server: Endpoint) -> bool:
        """Whether to use a connection that this process has opened. True if the system cannot name users."""
        if find_user(lambda users: users.uid(client, server)) is None:
            return True
        return self.is_owner(find_user(lambda users: users.server_uid(client, server)))

    def is_owner(self, uid: int | None) -> bool:
        if is_owner(uid):
            return True
        with suppress(OSError):
            return uid == self.folder.stat().st_uid
        return False


class DatagramGuard:
    """Applies a `NodeAccess` to the UDP socket that is bound to `endpoint`. Close it with that socket."""

    def __init__(self, access: NodeAccess, endpoint: Endpoint) -> None:
        self._access = access
        self._endpoint = endpoint
        self._users = open_users()  # It stays open, because opening it costs more than a query.
        self._must_sign = self._user_at(endpoint) is None  # also on Linux without CONFIG_INET_UDP_DIAG

    def seal(self, data: bytes, target: Endpoint) -> bytes:
        """Return the datagram that carries a message."""
        if self._must_sign and self._access.token:
            return self._sign(data, self._endpoint, target) + data
        return data

    def unseal(self, datagram: memoryview, source: Endpoint) -> memoryview | None:
        """Return the message in a datagram, or None if its sender has no access."""
        signature, data = datagram[:_HMAC_BYTES], datagram[_HMAC_BYTES:]
        if self._access.token and hmac.compare_digest(signature, self._sign(data, source, self._endpoint)):
            return data
        # A node does not share its port (SO_REUSEADDR), so whoever has bound `source` is the sender.
        if self._access.is_owner(self._user_at(source)):
            return datagram
        return None

    def close(self) -> None:
        if self._users is not None:
            self._users.close()

    def _user_at(self, source: Endpoint) -> int | None:
        if self._users is not None:
            with suppress(OSError):
                return self._users.bound_uid(source, self._endpoint)
        return None

    def _sign(self, data: bytes | memoryview, source: Endpoint, target: Endpoint) -> bytes:
        return hmac.digest(self._access.token.encode(), f"{source}{target}".encode() + data, _HASH)
