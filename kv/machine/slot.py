"""What a command works on: the current values of the keys in one hash slot."""

from __future__ import annotations

from collections.abc import Sequence

from kv.machine import refunds
from kv.machine.keyspace import Keyspace
from kv.machine.progress import Write
from kv.machine.records import Value, Version


class Slot:
    """Reads and writes the keys of one slot.

    In a transaction, a command gets the subclass `Draft`, which holds the writes back. So a command on keys
    reads and writes them only through these methods, and takes just the time from `space`. Commands that a
    transaction cannot hold, such as SCAN and BH.GETAT, use `space` freely.
    """

    __slots__ = ("number", "space")

    def __init__(self, space: Keyspace, number: int) -> None:
        self.space = space
        self.number = number

    @property
    def revision(self) -> int:
        """The newest revision. After a `put`, it is the revision of that write."""
        return self.space.revision

    def get(self, key: bytes) -> Version | None:
        """The newest version, or None if the key is absent, deleted or expired."""
        version = self.space.present(self.number, key)
        if version is not None and version.is_live(self.space.now_ms):
            return version
        return None

    def put(self, key: bytes, value: Value | None, expires_ms: int = 0) -> None:
        """Write a key at the operation's revision; None deletes it."""
        self.space.put(self.number, key, value, expires_ms)

    def put_all(self, writes: Sequence[Write]) -> None:
        """Make these the command's only writes. They may be applied after it returns."""
        self.space.put_all(self.number, writes)

    def remove(self, key: bytes) -> bool:
        """Delete a key and return whether it existed."""
        if self.get(key) is None:
            self.forget(key)
            return False
        self.put(key, None)
        return True

    def forget(self, key: bytes) -> None:
        """Discard what release 0.6.0 would have set aside of an expired key."""
        refunds.on_deletion(self.space, self.number.to_bytes(2) + key)
