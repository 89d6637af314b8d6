"""Which roles may send each Redis command. A command that no rule names is for the administrator only.

The ingest role may not access keys, because a raw write would skip validation and could overwrite readings.
"""

from __future__ import annotations

from kv.redis.commands import CommandInfo
from underlay.security.credentials import Role

_BEFORE_AUTH = frozenset({b"AUTH", b"HELLO", b"QUIT", b"RESET", b"POST", b"HOST:"})
_ON_CONNECTION = frozenset({b"PING", b"ECHO", b"SELECT", b"CLIENT", b"COMMAND"})
_ON_CLUSTER = frozenset({b"INFO", b"TIME", b"CLUSTER", b"ASKING", b"READONLY", b"READWRITE"})
_TRANSACTIONS = frozenset({b"MULTI", b"EXEC", b"DISCARD", b"WATCH", b"UNWATCH"})
"""Each command of a transaction is checked when it is queued."""


def roles_for(name: bytes, info: CommandInfo) -> tuple[Role | None, ...]:
    """The roles that may send a command. None stands for a client that has not authenticated."""
    if name in _BEFORE_AUTH:
        return (*Role, None)
    if name in _ON_CONNECTION:
        return tuple(Role)
    if "readonly" in info.flags or name in _ON_CLUSTER or name in _TRANSACTIONS:
        return Role.ADMIN, Role.READ
    return (Role.ADMIN,)


def denial(role: Role | None, name: bytes, token_hint: str = "") -> str:
    """The error for a command that the role may not send."""
    if role is None:
        return f"NOAUTH Authentication required.{token_hint}"
    return f"NOPERM the {role} token has no permissions to run the '{name.decode().lower()}' command"
