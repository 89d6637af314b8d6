"""The part of a keyspace that must be the same on all replicas at one log position (`kv.integrity`).

It is the revision, the lead of log time, each live key with its revision, deadline and value, and each live
session's sequence number. The rest may differ between correct replicas, or follows from this part:

- Older versions and tombstones are compacted at different times after an upgrade of the layout.
- Expired keys and sessions are deleted in batches, which they share with the remains of dropped slots.
- A session's outcome may be an error in the words of another release, or say whether more is left to compact.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

from kv.machine.keyspace import Keyspace
from kv.machine.records import SESSION, decode_session
from kv.machine.sessions import SESSION_TTL_MS
from kv.slots import SLOTS
from kv.state.machine import Fact
from underlay.store import prefix_end

_SESSION_SLOT = slice(1, 3)


def facts(frozen: Keyspace, includes: Callable[[int], bool]) -> Iterator[Fact]:
    """The facts of the included slots."""
    now_ms = frozen.now_ms
    yield (frozen.revision,)
    if frozen.lead_ms:  # Earlier releases have no such fact.
        yield (frozen.lead_ms,)
    for slot, key, version in frozen.walk(0, b"", SLOTS - 1):
        if includes(slot) and version.is_live(now_ms):
            yield slot, key, version.revision, version.expires_ms, version.value
        else:
            yield ()
    for record, data in frozen.records.scan(SESSION, prefix_end(SESSION)):
        slot = int.from_bytes(record[_SESSION_SLOT])
        session = decode_session(data)
        # The sessions of commands without keys are under a number above all slots.
        is_included = slot >= SLOTS or includes(slot)
        if is_included and frozen.running_ms < session.time_ms + SESSION_TTL_MS:
            yield record[len(SESSION) :], session.sequence
        else:
            yield ()
