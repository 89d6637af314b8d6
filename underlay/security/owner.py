"""The owner rule: on loopback, the user who runs `up` or `kv serve` needs no token, and neither does root.

`birdhouse serve` has no such rule. It is often behind a proxy or a tunnel, which connects as the owner on
behalf of anybody.

Only Linux can name the user behind a socket. Elsewhere nobody is the owner, and every client needs a token.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from ipaddress import ip_address
from typing import TYPE_CHECKING

from underlay.kernel.system import LINUX
from underlay.kernel.users import is_owner

if TYPE_CHECKING:
    from underlay.kernel.sock_diag import LocalUsers

Endpoint = tuple[str, int]
"""An IP address and a port."""


def is_loopback(host: str) -> bool:
    """Whether `host` is a loopback address. A name is not."""
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return False


def from_owner(client: Endpoint, server: Endpoint) -> bool:
    """Whether the owner made this TCP connection over IPv4 loopback."""
    if not is_loopback(client[0]):
        return False
    return is_owner(find_user(lambda users: users.uid(client, server)))


def find_user(query: Callable[[LocalUsers], int | None]) -> int | None:
    """Ask the kernel for the user of a socket. Return None if the system cannot tell."""
    users = open_users()
    if users is None:
        return None
    with closing(users):
        try:
            return query(users)
        except OSError:  # IPv6
            return None


def open_users() -> LocalUsers | None:
    """Open a channel for such queries. Return None if the system has none."""
    if not LINUX:
        return None
    from underlay.kernel.sock_diag import LocalUsers

    try:
        return LocalUsers()
    except OSError:  # a sandbox that forbids netlink
        return None
