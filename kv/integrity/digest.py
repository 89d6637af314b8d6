"""The SHA-256 of a machine's `contents`, computed in steps from a frozen state.

It reads the stored records each time. A running hash of the writes would be cheaper, but it would miss what
was changed on the disk, and what earlier releases wrote.
"""

from __future__ import annotations

from collections.abc import Iterator
from hashlib import sha256

import msgspec

from kv.machine import Reference
from kv.objects.blob_store import BlobStore
from kv.records import ChecksummedStore
from kv.state.machine import Fact
from kv.steps import STEP_WORK, WORK_BYTES
from underlay.store import Store

METHOD = 1
"""Increase this when the same state gets another digest. Replicas with different methods are not compared."""

_FACT_WORK = 4
_OBJECT_WORK_BYTES = WORK_BYTES // 4
"""A large object is seldom in a cache, so its bytes count more."""

_encode = msgspec.msgpack.Encoder().encode


class Digest:
    """Consumes the facts of one state."""

    def __init__(self, facts: Iterator[Fact]) -> None:
        self.value = b""
        """Empty until the last step."""
        self._facts = facts
        self._hash = sha256()

    def step(self, store: Store) -> int:
        """Hash the next facts and return the work done. Raises `Damaged`."""
        work = 0
        try:
            for fact in self._facts:
                work += _FACT_WORK
                if fact:
                    data = _encode(fact)
                    self._hash.update(data)
                    work += len(data) // WORK_BYTES
                    if type(fact[-1]) is Reference:
                        work += self._verify(store, fact[-1])
                if work >= STEP_WORK:
                    return work
        except msgspec.DecodeError:  # A record with a valid checksum has been overwritten with nonsense.
            self._hash.update(b"unreadable")
        self.value = self._hash.digest()
        return work

    def _verify(self, store: Store, reference: Reference) -> int:
        """Change the hash if a large object has the wrong content. A replica may lack one for a while."""
        blobs = BlobStore(ChecksummedStore(store))
        if reference.digest in blobs:
            stored_digest = sha256(blobs.read(reference.digest)).digest()
            if stored_digest != reference.digest:
                self._hash.update(stored_digest)
        return reference.size_bytes // _OBJECT_WORK_BYTES
