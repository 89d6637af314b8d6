"""Runs the writers of several gateways on one store, command by command."""

from collections import Counter
from itertools import pairwise
from random import Random
from types import SimpleNamespace

import msgspec

from edge.observation import Observation, ObservationId, series_prefix
from gateway.delivery.destinations.store import StoreDestination
from gateway.imports.server import undo
from gateway.imports.server.blocks import request_problem
from gateway.imports.server.undo_safety import begin_with_permit
from gateway.imports.server.writer import ImportWriter
from gateway.observations.validation import UNNUMBERED
from gateway.storage.import_records.catalogue import ImportDescription, ImportedSource
from gateway.storage.import_records.readings import Import
from gateway.storage.large_observations import Manifest, stored_fingerprint
from gateway.storage.packing.merging import merge_blocks
from gateway.storage.packing.moving import pack_window
from gateway.storage.retention.census import Census, reading_bytes
from gateway.storage.retention.limits import Retention
from gateway.storage.retention.recording import Recorder
from gateway.storage.retention.slot_access import SlotAccess, Sweep
from gateway.storage.retention.sweeper import count_and_delete
from gateway.storage.script import run_script
from gateway.storage.series import codec
from gateway.storage.series.block import Block
from gateway.storage.series.keys import end_of
from kv.slots import slot_of
from tests.gateway.scripted_tier import ScriptedTier

NOW_S = 1_800_000_000.0
DESCRIPTION = ImportDescription(
    readings=0, sources=(ImportedSource(schema="", devices=("a", "b"), kinds=()),)
).encode()


def reading(value, t_event=60.0, device="a"):
    return Observation(
        ObservationId(device, UNNUMBERED), "level", t_event, 0.5, msgspec.msgpack.encode(value)
    )


PHOTOGRAPH = reading(b"x" * 62_000, 5.0)


def block_of(*observations):
    return Block.of({one.key(): one for one in observations}, stored_s=0)


def as_blocks(*observations):
    """A valid request with readings of one series."""
    request = codec.encode_blocks(block_of(*observations))
    assert not request_problem(request)
    return request


class Gateways:
    """Each task is a gateway of its own, and is repeated until it succeeds. This is also their context."""

    now, unix_now, device = 0.0, NOW_S, "north"

    def __init__(self, seed=0, crash_ratio=0.0, packs=False):
        self.tier, self.rng, self.crash_ratio = ScriptedTier(), Random(seed), crash_ratio
        self.recorder, self.census = Recorder(enabled=True), Census(self.tier.directory)
        self.commands, self.answers, self.packs = [], [], packs

    def tell(self, message):
        self.tier.on_message(self, "", message)

    def send(self, on_answer, answer):
        on_answer(answer)

    def run(self, steps=100_000):
        """Execute commands in a random order. Those of a crashed task may still be executed later."""
        calls = self.tier.calls
        for _ in range(steps):
            if not calls:
                break
            calls.rotate(self.rng.randrange(len(calls)) if self.rng.random() < 0.3 else 1)
            self.commands.append(calls[0][1][0])
            if self.rng.random() < self.crash_ratio:
                if self.rng.random() < 0.5:
                    self.tier.call(self, calls[0][1], lambda *_: None)
                self.tier.fail()
            else:
                self.tier.step()
        return self

    def import_(self, import_id, rows, *, resume=True, measure=False):
        def on_answer(answer):
            self.answers.append(answer)
            if answer.problem and resume:
                self.import_(import_id, rows)

        if import_id:
            identity = self.rng.randbytes(8)
            self.tier.result(begin_with_permit(import_id, DESCRIPTION, NOW_S, new_identity=identity))
        request = Import(0, rows if isinstance(rows, dict) else tuple(rows), measure, import_id)
        ImportWriter(self.tier, self.recorder, lambda *_: None, on_answer, request, pack=self.packs).run(self)
        return self

    def pack(self, device="a"):
        """One attempt, which is not repeated."""
        series = series_prefix(device, "level")

        def script():
            slot = SlotAccess(Sweep(NOW_S, self.rng, clocks=()), "g1", slot_of(series))
            yield from pack_window(slot, series, end_of(series), (yield (b"BH.REVISION", series), ""))
            yield from merge_blocks(slot, series)

        run_script(self, self.tier, script(), lambda *_: None)
        return self

    def live(self, *observations):
        def finish(ctx, outcome, problem):
            if outcome != "written":
                self.live(*observations)

        entries = tuple(SimpleNamespace(key=one.key(), device=one.id.device) for one in observations)
        destination = StoreDestination(self.tier, self.recorder, lambda *_: None, takes_imports=True)
        destination.write(self, entries, [one.encode() for one in observations], finish)
        return self

    def undo(self, import_id):
        def done(ctx, progress):
            if progress is None or (isinstance(progress, undo.UndoProgress) and progress.state != "undone"):
                self.undo(import_id)

        run_script(self, self.tier, undo.undo_some(import_id, store=None), done)
        return self

    def sweep(self, keep_bytes=10**9):
        sweep = Sweep(NOW_S, self.rng, clocks=())
        left = self.tier.result(count_and_delete(self.census, Retention(keep_bytes=keep_bytes), sweep))
        return reading_bytes(left).total()

    def size_bytes(self, pattern):
        return sum(len(key) + len(value) for key, value in self.tier.items(pattern).items())

    def entries(self):
        """Loose and packed. No writer may store a key twice, or let blocks overlap."""
        blocks = [codec.decode_block(*item) for item in self.tier.items(b"packed:*").items()]
        assert all(one.key(-1) < following.key(0) for one, following in pairwise(blocks))
        entries = self.tier.items(b"obs:*")
        for block in blocks:
            assert not block.has(entries).any()
            entries |= block.entries()
        return entries

    def assert_holds(self, *observations):
        values = self.entries().values()
        assert Counter(map(stored_fingerprint, values)) == Counter(one.fingerprint() for one in observations)
        for manifest in filter(None, map(Manifest.parse, values)):
            assert all(self.tier.do(b"MGET", *manifest.chunk_keys()))
            assert self.tier.do(b"TTL", manifest.chunk_keys()[-1]) == -1


def overtakings(prepare, slow, fast, packs=False):
    """For each command of one task, the outcome if another task runs completely before it."""
    for steps in range(100):
        gateways = Gateways(packs=packs)
        prepare(gateways).run()
        slow(gateways).run(steps)
        held = list(gateways.tier.calls)
        gateways.tier.calls.clear()
        fast(gateways).run()
        gateways.tier.calls += held
        gateways.run()
        yield gateways
        if not held:
            return
