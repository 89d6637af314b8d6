"""The view of one hash slot that commands get. All changes go through `kv.machine.keyspace`."""

from __future__ import annotations

from typing import Protocol

import msgspec


class Reference(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """Refers to a large value that is stored outside the log (`kv.objects`)."""

    digest: bytes
    """SHA-256 of the content, 32 bytes."""
    size_bytes: int

    def encode(self) -> bytes:
        """Encode as an argument of `@SET`: the digest, then the size in 8 bytes."""
        return self.digest + self.size_bytes.to_bytes(8, "big")

    @classmethod
    def decode(cls, data: bytes) -> Reference:
        return cls(data[:32], int.from_bytes(data[32:], "big"))


REFERENCE_BYTES = 32 + 8

Value = bytes | Reference


class Version(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A key's value from one revision on; None is a tombstone."""

    revision: int
    expires_ms: int
    """Log time in milliseconds at which the key is deleted; 0: never."""
    value: Value | None
    previous: int | None = None
    """Revision of the version that this one replaced, or 0. None after a blind write, and in layout 1."""

    def is_live(self, now_ms: int) -> bool:
        """False also for a key that has expired with too many others to be deleted at once."""
        return self.value is not None and not 0 < self.expires_ms <= now_ms


class Versions(Protocol):
    """What a slot needs from its keyspace."""

    now_ms: int

    def present(self, slot: int, key: bytes) -> Version | None:
        """The key's newest version, unless it is deleted."""


class Slot:
    """The keys of one slot."""

    __slots__ = ("_versions", "number")

    def __init__(self, number: int, versions: Versions) -> None:
        self.number = number
        self._versions = versions

    def get(self, key: bytes) -> Version | None:
        """The newest version, or None if the key is absent, deleted or expired."""
        version = self._versions.present(self.number, key)
        return version if version is not None and version.is_live(self._versions.now_ms) else None
