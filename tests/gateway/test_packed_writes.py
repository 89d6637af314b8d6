"""Live writes, imports and undos give the same entries whether or when readings are packed."""

from dataclasses import replace
from itertools import permutations
from random import Random

import msgspec
import numpy as np
import pytest

from edge.observation import Observation, ObservationId
from gateway.delivery import device_write
from gateway.imports.server import planning as import_planning
from gateway.imports.server import storing as import_storing
from gateway.imports.server.blocks import request_problem
from gateway.imports.server.undo import undo_some
from gateway.observations.readings import Notes, with_notes
from gateway.observations.validation import UNNUMBERED
from gateway.storage.import_records.readings import ImportCounts, Imported
from gateway.storage.large_observations import stored_time_s
from gateway.storage.series import DamagedBlock, codec
from gateway.storage.series.block import Coded
from gateway.storage.series.keys import BlockKey
from gateway.storage.series.shapes import Shape
from tests.gateway.interleaving import NOW_S, Gateways, as_blocks, block_of, overtakings, reading

FIRST = reading({"value": 1}, NOW_S)
COPY = msgspec.structs.replace(FIRST, payload=with_notes(FIRST.payload, Notes(copy=1)))
SERIES = [reading(n, 60.0 * n) for n in range(12)]


@pytest.mark.parametrize(
    "second",
    [FIRST, COPY, reading(2, NOW_S), reading(b"x" * 40_000, NOW_S), reading(b"x" * 62_000, NOW_S)],
    ids=["retry", "copy", "conflict", "object", "chunks"],
)
def test_a_packer_at_any_step_of_a_live_write_changes_no_entry(second):
    expected = Gateways().live(FIRST).run().live(second).run().entries()
    assert len(expected) == len({FIRST, second})
    for order in permutations([Gateways.pack, lambda gateways: gateways.live(second)]):
        for gateways in overtakings(lambda gateways: gateways.live(FIRST), *order):
            assert gateways.entries() == expected
            assert gateways.pack().run().live(second).live(FIRST).run().entries() == expected


@pytest.mark.parametrize("request_", [as_blocks(FIRST), [Imported(FIRST)]], ids=["block", "row"])
def test_a_live_reading_at_any_step_of_a_packing_import_is_kept_once(request_):
    tasks = lambda gateways: gateways.import_("1", request_), lambda gateways: gateways.live(FIRST)
    for order in permutations(tasks):
        for gateways in overtakings(lambda gateways: gateways, *order, packs=True):
            gateways.assert_holds(FIRST)
            gateways.undo("1").run().assert_holds(FIRST)


@pytest.mark.parametrize(
    ("task", "left_by_first", "left_by_both"),
    [
        (lambda gateways: gateways.undo("1"), [], []),
        (lambda gateways: gateways.import_("2", as_blocks(FIRST)), [FIRST], []),
        (lambda gateways: gateways.live(FIRST), [FIRST], [FIRST]),
    ],
    ids=["undo", "import", "live"],
)
def test_a_packer_hands_claims_over_at_any_step(task, left_by_first, left_by_both):
    def prepare(gateways):
        return gateways.import_("1", as_blocks(reading(1), FIRST)).import_("2", [])

    for order in permutations([Gateways.pack, task]):
        for gateways in overtakings(prepare, *order):
            if not left_by_first:
                gateways.assert_holds()
            assert not gateways.pack().run().tier.items(b"provenance:*")
            gateways.undo("1").run().assert_holds(*left_by_first)
            gateways.undo("2").run().assert_holds(*left_by_both)


def test_a_block_that_is_rewritten_at_any_step_of_an_undo_is_still_undone():
    def prepare(gateways):
        return gateways.import_("1", as_blocks(*SERIES))

    tasks = lambda gateways: gateways.undo("1"), lambda gateways: gateways.live(SERIES[3])
    for gateways in overtakings(prepare, *tasks, packs=True):
        gateways.assert_holds(SERIES[3])


@pytest.mark.parametrize("packs", [False, True])
@pytest.mark.parametrize("packs_later", [False, True])
def test_an_undo_keeps_what_a_client_wrote_over_an_imported_reading(packs, packs_later):
    gateways = Gateways(packs=packs).import_("1", as_blocks(*SERIES)).run()
    gateways.tier.do(b"SET", reading(99).key(), reading(99).encode())
    if packs_later:
        gateways.pack().run()
    gateways.undo("1").run().assert_holds(reading(99))


@pytest.mark.sweep(3)
def test_blocks_give_the_entries_counts_and_sizes_of_loose_rows(seed, monkeypatch):
    monkeypatch.setattr(codec, "ROWS_MAX", 4)
    monkeypatch.setattr(import_storing, "BATCH_READINGS_MAX", 2)
    rng, loose, packed = Random(seed), Gateways(), Gateways()
    for number in range(8):
        times_s = [second + rng.choice((0.0, 0.0, 0.0001)) for second in rng.sample(range(30), 12)]
        live, *rows = (reading(rng.choice((1, 1, 1.0, 2, {"value": 2}, "on")), at_s) for at_s in times_s)
        packed.packs = rng.random() < 0.8
        for gateways, request in ((loose, list(map(Imported, rows))), (packed, as_blocks(*rows))):
            gateways.live(live).run().import_("", request, measure=True).run()
            gateways.import_(str(number), request).run()
            if number % 3 == 2:
                gateways.answers.append(gateways.tier.result(undo_some(str(number - 2), store=None)))
        assert packed.entries() == loose.entries()
    assert packed.answers == loose.answers


def test_importing_a_block_twice_and_undoing_it_handles_no_row_and_writes_no_claim(monkeypatch):
    monkeypatch.delattr(import_planning, "Item")
    request = as_blocks(*(reading(n, 60.0 * n) for n in range(2000)))
    gateways = Gateways(packs=True).import_("1", request).run().import_("2", request).run()
    assert [answer.body for answer in gateways.answers] == [ImportCounts(2000, 0), ImportCounts(0, 2000)]
    assert gateways.size_bytes(b"*{a}*") < 500
    assert [gateways.tier.result(undo_some(import_id, store=None)).removed for import_id in "12"] == [0, 2000]
    assert not gateways.tier.items(b"*{a}*")


def test_a_batch_over_too_many_blocks_is_divided(monkeypatch):
    monkeypatch.setattr(codec, "ROWS_MAX", 1)
    monkeypatch.setattr(device_write, "_REWRITTEN_BYTES_MAX", 1)
    gateways = Gateways(packs=True).import_("1", as_blocks(*SERIES)).run()
    gateways.import_("2", map(Imported, SERIES[1:])).live(*SERIES[2:]).run()
    gateways.undo("1").run().assert_holds(*SERIES[1:])
    gateways.undo("2").run().assert_holds(*SERIES[2:])


def test_a_reading_of_too_many_imports_is_permanent(monkeypatch):
    monkeypatch.setattr("gateway.storage.series.provenance.IMPORTS_MAX", 2)
    gateways = Gateways(packs=True)
    for count in (3, 2, 1):
        gateways.import_(str(count), as_blocks(*SERIES[:count])).run()
    gateways.undo("1").undo("2").undo("3").run().assert_holds(SERIES[0])


def test_a_damaged_block_fails_imports_and_undos_but_not_live_readings():
    gateways = Gateways(packs=True).import_("1", as_blocks(*SERIES)).run().live(FIRST).run().pack().run()
    key = min(gateways.tier.items(b"packed:*"))
    gateways.tier.do(b"SET", key, b"other")
    gateways.import_("2", as_blocks(*SERIES), resume=False).run()
    assert key.decode() in gateways.answers[-1].problem
    with pytest.raises(DamagedBlock):
        gateways.tier.result(undo_some("1", store=None))
    gateways.live(reading(99), FIRST).run().tier.do(b"DEL", key)
    gateways.undo("1").run().assert_holds(reading(99), FIRST)


@pytest.mark.parametrize(
    ("columns", "problem"),
    [
        ({"device": "a/b"}, "invalid device"),
        ({"kind": "Level"}, "invalid kind"),
        ({"t_event": np.array([1, np.nan, 3])}, "its time"),
        ({"t_event": np.array([1, 1.0001, 3])}, "not distinct"),
        ({"t_event": np.array([1, 4.0, 3])}, "in order"),
        ({"t_gen": np.array([1, np.inf, 3])}, "t_gen"),
        ({"sequence": np.array([1, -1, 3])}, "sequence -1"),
        ({"number": np.array([1, 2.5, 3])}, "does not fit"),
        ({"number": np.array([1, np.nan, 3])}, "does not fit"),
        ({"suffix": Coded.repeated(b":ff", 3)}, "usual key"),
        ({"shape": Coded.repeated(Shape(b"\1"), 3)}, "not split"),
        ({"shape": Coded.repeated(Shape(b"x" * 5000), 3)}, "at most 4096"),
        ({"imports": Coded([()], np.array([0, 1, 0]))}, "damaged"),
    ],
)
def test_an_invalid_block_is_refused(columns, problem):
    assert problem in request_problem(codec.encode_blocks(replace(block_of(*SERIES[:3]), **columns)))


@pytest.mark.parametrize(
    ("rows", "problem"), [(0, "damaged"), (2, "damaged"), (13, "damaged"), (10**12, "at most")]
)
def test_a_block_must_have_the_rows_that_its_key_states(rows, problem):
    ((key, value),) = as_blocks(*SERIES).items()
    assert problem in request_problem(
        {msgspec.structs.replace(BlockKey.parse(key), rows=rows).encode(): value}
    )


@pytest.mark.parametrize("packs", [False, True])
def test_a_photograph_imported_beside_another_reading_is_found_when_it_comes_live(packs):
    other, photograph = reading(1), reading(b"x" * 62_000)
    gateways = Gateways(packs=packs).live(other).run().import_("x", [Imported(photograph)]).run()
    gateways.live(photograph).run().assert_holds(other, photograph)
    gateways.undo("x").run().assert_holds(other, photograph)


@pytest.mark.parametrize("sequence", [UNNUMBERED, 7], ids=["unnumbered", "numbered"])
@pytest.mark.parametrize("value", [5, b"x" * 62_000], ids=["number", "chunks"])
@pytest.mark.parametrize("first", ["live", "import"])
@pytest.mark.parametrize("packs", [False, True], ids=["loose", "packed"])
def test_equal_values_within_a_millisecond_are_each_stored_once(sequence, value, first, packs):
    times_s = [NOW_S + offset_s for offset_s in (0.0001, 0.0002, 0.0, 0.0004)]
    samples = [msgspec.structs.replace(reading(value, at), id=ObservationId("a", sequence)) for at in times_s]
    gateways = Gateways()
    steps = {"live": gateways.live, "import": lambda sample: gateways.import_("1", [Imported(sample)])}
    for sample in samples:
        steps[first](sample).run()
    if packs:
        gateways.pack().run()
    entries = gateways.entries()
    assert sorted(map(stored_time_s, entries.values())) == sorted(times_s)

    for step in steps.values():
        for sample in reversed(samples):
            step(sample).run()
    assert gateways.undo("1").run().entries() == entries
    gateways.assert_holds(*samples)


@pytest.mark.parametrize("packs", [False, True], ids=["loose", "packed"])
def test_a_retry_finds_the_alternate_key_that_an_earlier_release_chose(packs):
    usual, beside, lost = (
        Observation(ObservationId("a", 7), "level", 60.0 + offset_s, 0.5, bytes([value]))
        for value, offset_s in ((5, 0.0), (6, 0.0002), (6, 0.0004))
    )
    gateways = Gateways()
    gateways.tier.do(b"SET", usual.key(), usual.encode())
    gateways.tier.do(b"SET", usual.key() + b":816dcb9fb86a765d6e8cde57", beside.encode())
    if packs:
        gateways.pack().run()
    gateways.live(lost, beside, usual).run().assert_holds(usual, beside, lost)
