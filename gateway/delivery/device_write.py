"""One attempt to store readings of a device among loose and packed ones, for live senders and imports alike.

A reading is *loose* if it has its own key in the store, and *packed* if it is a row of a compressed block
(`gateway.storage.series`). An *undo* removes the readings of one import. For that, an import lists its loose
keys in *claims*. A key has a *mark* there if only imports brought its reading, and an undo deletes no loose
reading without one (`gateway.storage.retention.claims`).

The writer looks up keys, decides which readings are new, and commits one transaction. That fails if a new key
was taken meanwhile, if a block has changed or appeared where the writer looked, or if an undo has run. The
writer then starts over. So a reading is stored once, wherever a packer moves it in between.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Mapping

from gateway.storage.retention import claims
from gateway.storage.retention.recording import Recorder
from gateway.storage.script import ROUTE_BY_KEY, Script, is_vacant, read_existing
from gateway.storage.series.block import Block, packable
from gateway.storage.series.codec import decode_block
from gateway.storage.series.editing import plan_insertion
from gateway.storage.series.keys import after
from gateway.storage.series.provenance import brought_again, brought_first
from gateway.storage.series.reader import SeriesReader
from kv.limits import COMMAND_BYTES_MAX, INLINE_BYTES_MAX
from kv.operations import Command
from underlay.node import Context

UPLOAD_EXPIRY_S = 600
_REWRITTEN_BYTES_MAX = COMMAND_BYTES_MAX // 4


class TooManyBlocks(Exception):
    """The readings are spread over more blocks than one transaction can rewrite. Take fewer at a time."""


class DeviceWrite:
    """Builds and commits one transaction: call `read`, then `add`, then `commit`.

    Without an `import_id`, no undo can remove the readings. The scripts may raise `DamagedBlock`.
    """

    def __init__(
        self, ctx: Context, recorder: Recorder, device: str, reader: SeriesReader, import_id: str = ""
    ) -> None:
        assert reader.revision is not None
        self.commands: list[Command] = []
        self.watched: list[bytes] = []
        self._ctx = ctx
        self._recorder = recorder
        self._device = device
        self._reader = reader
        self._revision = reader.revision
        self._import_id = import_id
        self._loose: dict[bytes, bytes] = {}
        self._packed: list[Block] = []
        """The rows that `read` has found."""
        self._changed_rows: defaultdict[bytes, list[Block]] = defaultdict(list)
        self._vacant_ranges: list[tuple[bytes, bytes, int]] = []
        self._conflicts_with_undo = False
        """Whether the write relies on stored data, so that its commit makes a concurrent undo start over."""

    def is_vacant(self, keys: list[bytes]) -> Script[bool]:
        """Whether these keys have no loose values, and no block overlaps them."""
        no_loose_values = yield from is_vacant(keys)
        if not no_loose_values:
            return False
        return (yield from are_outside_blocks(self._reader, keys))

    def read(self, keys: list[bytes]) -> Script[dict[bytes, bytes]]:
        """The values of those keys that exist."""
        loose = yield from read_existing(keys)
        self._loose |= loose
        values = dict(loose)
        # Search the blocks for the loose keys too, so that the commit notices if they are packed meanwhile.
        for wanted in claims.by_series(keys).values():
            while wanted:
                stored, end = yield from self._reader.stored_blocks(wanted[0], after(wanted[-1]), limit=1)
                # This read covers the wanted keys below `end`. The others remain for the next pass.
                covered_count = bisect_left(wanted, end)
                for block_key, block_value in stored.items():
                    block = decode_block(block_key, block_value)
                    packed_keys = (key for key in wanted[:covered_count] if key not in loose)
                    rows = block.take(block.has(packed_keys))
                    self._packed.append(rows)
                    values |= rows.entries()
                del wanted[:covered_count]
        return values

    def vacate(self, key: bytes, value: bytes, *, pack: bool) -> bool:
        """Plan to remove what `read` found at a key, so that `add` can store `value` there.

        Return False if that is impossible: only a packed row can replace a packed row.
        """
        if key in self._loose:
            self.commands.append((b"DEL", key))
            self.watched.append(key)
        elif not (pack and packable(key, value)):
            return False
        self._conflicts_with_undo = True
        return True

    def add(
        self, new: Mapping[bytes, bytes], known: Mapping[bytes, bytes], *, pack: bool = False
    ) -> Script[None]:
        """Plan to store the `new` values, and to record that the `known` values have arrived again.

        `known` is a part of what `read` returned.
        """
        for rows in self._packed:
            self.add_known_rows(rows.take(rows.has(known)))
        known = {key: value for key, value in known.items() if key in self._loose}
        if pack:
            new = self._add_packable(new)
        import_claims = []
        if self._import_id:
            marks = dict.fromkeys(known, claims.UNMARKED)
            marks |= {key: claims.mark_of(value) for key, value in new.items()}
            import_claims = claims.new_claims(self._import_id, marks, self._ctx.rng)
            if known:
                self._conflicts_with_undo = True
        else:
            # These readings came live, so an undo must not remove them: take their marks off the claims.
            changed_claims = yield from claims.without_marks({**known, **new}.items())
            for claim in changed_claims:
                self.commands.append(claim.write_command())
                self.watched.append(claim.key)
                self._conflicts_with_undo = True
        if not new and not import_claims:
            return
        match self._recorder.insertion(self._ctx, new, import_claims):
            # A single large value is uploaded first, under a temporary key with a random suffix.
            case (b"SET", key, value, _) if len(value) > INLINE_BYTES_MAX:
                suffix = b":%x" % self._ctx.rng.getrandbits(64)
                self.commands += yield from staged(key, value, suffix)
                self.watched.append(key)
            case insertion:
                self.commands.append(insertion)

    def add_new_rows(self, rows: Block) -> None:
        """Plan to pack rows in a range that has no loose keys."""
        if rows:
            # The byte 0xff extends the range over all keys that start with the last key.
            self._vacant_ranges.append((rows.key(0), rows.key(-1) + b"\xff", self._revision))
            self._pack(rows)

    def add_known_rows(self, rows: Block) -> None:
        """Plan to record that these stored rows have come again."""
        changed = brought_again(rows, self._import_id)
        if changed:
            self._changed_rows[rows.series].append(changed)

    def use_chunks(self, first_key: bytes) -> None:
        """Make the write depend on existing chunks, which retention or an undo may be about to delete."""
        self.watched.append(first_key)
        self._conflicts_with_undo = True

    def commit(self) -> Script[bool]:
        """Execute the planned transaction.

        Return False if the writer must start over. Raises TooManyBlocks.
        """
        rewriting = yield from self._plan_block_rewrites()
        transaction = claims.fenced_write(
            self._device,
            self._revision,
            self.commands + rewriting,
            self.watched,
            ranges=list(dict.fromkeys(self._reader.block_ranges + self._vacant_ranges)),
            stops_undo=self._conflicts_with_undo,
        )
        outcomes = yield transaction, ROUTE_BY_KEY
        # There are no outcomes if something that the transaction watches has changed.
        return outcomes is not None and all(written for written, _ in outcomes)

    def _plan_block_rewrites(self) -> Script[list[Command]]:
        """Return the commands that put the changed rows into their blocks. Raises TooManyBlocks."""
        rewriting: list[Command] = []
        for changes in self._changed_rows.values():
            rows = Block.merged(changes)
            while rows:
                rewritten_bytes = sum(len(command[-1]) for command in rewriting)
                if rewritten_bytes > _REWRITTEN_BYTES_MAX:
                    raise TooManyBlocks
                commands, inserted_count = yield from plan_insertion(self._reader, rows)
                rewriting += commands
                rows = rows.take(slice(inserted_count, None))
        return rewriting

    def _add_packable(self, new: Mapping[bytes, bytes]) -> dict[bytes, bytes]:
        """Plan to pack the values that can be packed, and return the others."""
        self.watched += new
        observations = {}
        for key, value in new.items():
            observation = packable(key, value)
            if observation:
                observations[key] = observation
        for keys in claims.by_series(observations).values():
            self._pack(Block.of({key: observations[key] for key in keys}, stored_s=0))
        return {key: value for key, value in new.items() if key not in observations}

    def _pack(self, rows: Block) -> None:
        stored_s = self._recorder.stored_s(self._ctx)
        self._changed_rows[rows.series].append(brought_first(rows, self._import_id, stored_s))


def are_outside_blocks(reader: SeriesReader, keys: list[bytes]) -> Script[bool]:
    """Whether no block overlaps the range from the first to the last of these keys, in each series.

    The range includes longer keys that start with the last key.
    """
    for sorted_keys in claims.by_series(keys).values():
        blocks, _ = yield from reader.stored_blocks(sorted_keys[0], sorted_keys[-1] + b"\xff", limit=1)
        if blocks:
            return False
    return True


def staged(key: bytes, value: bytes, suffix: bytes = b"") -> Script[list[Command]]:
    """Upload a large value to a key that expires, and return the commands that move it to `key`.

    A transaction would carry the value itself through the store's log.
    """
    temporary = b"upload:" + key + suffix
    yield (b"SET", temporary, value, b"EX", b"%d" % UPLOAD_EXPIRY_S), ROUTE_BY_KEY
    return [(b"RENAME", temporary, key), (b"PERSIST", key)]
