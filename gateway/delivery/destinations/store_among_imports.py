"""Writes live readings to a store that may also have imported and packed readings.

A *packed* reading is a row of a compressed block, and has no key of its own in the store
(`gateway.storage.series`). A reading's *usual key* is `Observation.key()`. If that holds a different reading,
it gets another key.

Usually a batch is newer than all packed blocks and all claims (the records of which readings an import
brought). It then costs one read, one more read for each kind, and the write (`_append`). Readings that
are not current also need a search for earlier copies (`_are_unused`).

Otherwise its readings may already be stored. `_merge` looks at every key that they could have, and makes the
readings that it finds permanent, so that undoing an import does not delete them.
"""

from __future__ import annotations

from bisect import bisect_right
from itertools import chain

from msgspec.structs import replace

from edge.observation import Observation
from gateway.delivery.device_write import DeviceWrite, TooManyBlocks, are_outside_blocks
from gateway.observations.readings import state_of
from gateway.storage.identity import content_of, is_imported_as, is_stored_as, live_keys, repeats
from gateway.storage.instants import delay_ms, next_key, read_instant
from gateway.storage.large_observations import stored_alternate_keys, stored_observation, stored_time_s
from gateway.storage.retention import claims
from gateway.storage.retention.recording import Recorder
from gateway.storage.script import ROUTE_BY_KEY, Script
from gateway.storage.series import DamagedBlock
from gateway.storage.series.ends import time_ms
from gateway.storage.series.reader import SeriesReader
from kv.limits import INLINE_BYTES_MAX
from kv.transactions import Transaction
from underlay.node import Context

CURRENT_S = 60.0
"""A reading this close to the current time counts as new if its usual key is free."""
_EXTRA_READS_MAX = 3
"""Reads of `_are_unused` beyond one for each kind. A batch that needs more goes to `_merge`."""

_Items = list[tuple[bytes, bytes]]


def write_live(ctx: Context, recorder: Recorder, device: str, items: _Items) -> Script[list[bytes]]:
    """Store observations or manifests, which come with their usual keys. Return the keys that hold them."""
    appended = yield from _append(ctx, recorder, device, items)
    if appended:
        return [key for key, _ in items]
    try:
        return (yield from _merge(ctx, recorder, device, items, has_blocks=True))
    except (DamagedBlock, TooManyBlocks):
        if len(items) == 1:  # a damaged block must not hold up the device
            return (yield from _merge(ctx, recorder, device, items, has_blocks=False))
    # The batch's blocks are damaged or too many, so write its readings one at a time.
    keys = []
    for item in items:
        keys += yield from write_live(ctx, recorder, device, [item])
    return keys


def _append(ctx: Context, recorder: Recorder, device: str, items: _Items) -> Script[bool]:
    """Try the usual case, in which all readings are new. Return whether they were written."""
    values = dict(items)
    keys = list(values)
    has_repeated_key = len(keys) < len(items)
    is_large = len(values[keys[0]]) > INLINE_BYTES_MAX
    if has_repeated_key or is_large or any(map(_is_moved, values.values())):
        return False
    revision, may_be_claimed = yield from claims.reach(device, keys)
    reader = SeriesReader(revision)
    if may_be_claimed:
        return False
    outside_blocks = yield from are_outside_blocks(reader, keys)
    if not outside_blocks:
        return False
    unix_now = ctx.unix_now
    not_current = [key for key in keys if abs(time_ms(key) / 1000 - unix_now) > CURRENT_S]
    unused = yield from _are_unused(not_current)
    if not unused:
        return False
    insertion = recorder.insertion(ctx, values)
    write = Transaction((insertion,), watched_ranges=tuple(reader.block_ranges))
    outcomes = yield write.command(keys[0]), ROUTE_BY_KEY
    return outcomes is not None and all(written for written, _ in outcomes)


def _are_unused(usual_keys: list[bytes]) -> Script[bool]:
    """Whether a few reads prove that no stored key starts with one of these keys.

    All keys that a reading can have start with its usual key. Other readings lie between the keys if the
    batch has several kinds, or if requests have overtaken each other. Each read skips one run of those.
    """
    keys = sorted(usual_keys)
    if not keys:
        return True
    for _ in range(len(claims.by_series(keys)) + _EXTRA_READS_MAX):
        _, stored, _, _ = yield (b"BH.RANGE", keys[0], keys[-1] + b"\xff", b"1"), ROUTE_BY_KEY
        if not stored:
            return True
        passed_count = bisect_right(keys, stored[0])
        if stored[0].startswith(keys[passed_count - 1]):
            return False
        del keys[:passed_count]
    return False


def _merge(
    ctx: Context, recorder: Recorder, device: str, items: _Items, *, has_blocks: bool
) -> Script[list[bytes]]:
    """Store the readings that are new, and return the key of each reading. A conflict makes it start over."""
    first_key, _ = items[0]
    readings = [stored_observation(value) for _, value in items]
    candidates = [
        [key, *(live_keys(reading) if reading else stored_alternate_keys(key, value))]
        for (key, value), reading in zip(items, readings, strict=True)
    ]
    while True:
        revision = yield (b"BH.REVISION", first_key), ROUTE_BY_KEY
        write = DeviceWrite(ctx, recorder, device, SeriesReader(revision, has_blocks=has_blocks))
        stored = yield from write.read([*chain(*candidates), *map(next_key, filter(None, readings))])
        taken = dict(stored)
        places: list[bytes] = []
        known: dict[bytes, bytes] = {}
        for (_, value), reading, keys in zip(items, readings, candidates, strict=True):
            place = _place_of(value, keys, taken)
            if reading and place not in taken and has_blocks:
                equal = yield from write.read((yield from _keys_at_other_time(reading, stored)))
                known |= equal
                taken |= equal
                place = max(equal, default=place)
            places.append(place)
            # Later readings of this batch must see this key as taken.
            taken.setdefault(place, value)
        known |= {key: stored[key] for key in places if key in stored}
        yield from write.add({key: taken[key] for key in places if key not in known}, known)
        committed = yield from write.commit()
        if committed:
            return places


def _place_of(value: bytes, keys: list[bytes], taken: dict[bytes, bytes]) -> bytes:
    """Return the key that already holds a reading, or else a free key for it.

    The other keys are checked even if the usual key is free, because that key may have been deleted since.
    """
    usual_key, *other_keys = keys
    if usual_key in taken and is_stored_as(value, taken[usual_key]):
        return usual_key
    for key in other_keys:
        # These keys have a hash of the content, but not always of the exact time.
        if key in taken and stored_time_s(taken[key]) == stored_time_s(value):
            return key
    return next((key for key in keys if key not in taken), keys[-1])


def _is_moved(value: bytes) -> bool:
    reading = stored_observation(value)
    return reading is not None and delay_ms(reading) > 0


def _keys_at_other_time(reading: Observation, stored: dict[bytes, bytes]) -> Script[list[bytes]]:
    """The keys that hold a reading with another time than it has now (`gateway.storage.instants`)."""
    if delay_ms(reading):
        original = replace(reading, t_event=reading.t_gen)
        instant = yield from read_instant(original)
        if state_of(reading.kind, reading.payload) is None:  # It only follows a return.
            return [key for key, row in instant.items() if repeats(original, row)][:1]
        # It is the nth return of its instant, so an import has it if that has n repeated rows there.
        rows = {key: row for key, row in instant.items() if key.startswith(original.key())}
        if len(rows) - len(set(map(content_of, rows.values()))) >= delay_ms(reading):
            return [key for key, row in rows.items() if is_imported_as(row, original)]
    elif reading.key() in stored:
        follower = stored_observation(stored.get(next_key(reading)))
        if follower and follower.t_gen != follower.t_event:
            instant = yield from read_instant(reading)
            return [key for key, row in instant.items() if repeats(reading, row)][:1]
    return []
