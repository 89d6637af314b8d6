"""Deletes keys for `birdhouse kv delete`. A large observation takes its chunks with it.

Its key holds only a manifest, so deleting that key alone would free no space.
"""

from __future__ import annotations

from gateway.large_observations import Manifest
from kv.client.tcp_client import Store, value_of
from kv.service.connection import DEADLINE_S, Connection, Where
from kv.service.data import use_explained

_OBSERVATIONS = (b"obs:{", b"dead:{")


def delete_with_chunks(where: Where, *keys: bytes, deadline_s: float = DEADLINE_S) -> int:
    """Delete the keys one by one and return how many existed. Raises as `kv.service.delete` does."""

    async def call(client: Connection) -> int:
        existed = 0
        for key in keys:
            chunk_keys = await _own_chunks(client.store, key)
            if value_of(await client.store.do((b"DEL", key, *chunk_keys))):
                existed += 1
        return existed

    return use_explained(where, call, deadline_s)


async def _own_chunks(store: Store, key: bytes) -> tuple[bytes, ...]:
    """The chunks that only this key uses. Equal rows of an imported file share theirs."""
    if not key.startswith(_OBSERVATIONS):
        return ()
    manifest = Manifest.parse(await store.get(key))
    if manifest is None:
        return ()
    usual_key = manifest.observation.key()
    if not key.startswith(usual_key):  # a user's copy of a manifest
        return ()
    async for page in store.pages(usual_key, usual_key + b";"):
        for other_key, value in page.items:
            other = Manifest.parse(value)
            if other_key != key and other is not None and other.fingerprint == manifest.fingerprint:
                return ()
    return manifest.chunk_keys()
