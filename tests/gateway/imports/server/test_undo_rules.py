"""One short test for each rule by which an undo removes the readings of its import, and no others."""

import pytest

from gateway.imports.server import undo
from gateway.storage.import_records.readings import Imported
from gateway.storage.script import run_script
from gateway.storage.series import codec, editing
from kv import history
from tests.gateway.interleaving import PHOTOGRAPH, Gateways, as_blocks, overtakings, reading


@pytest.mark.parametrize("others", [[], [Imported(PHOTOGRAPH)]], ids=["alone", "beside a photograph"])
def test_a_value_that_a_client_writes_at_any_step_of_an_undo_is_kept(others):
    def overwrite(gateways):
        gateways.tier.do(b"SET", reading(2).key(), reading(2).encode())
        return gateways

    rows = [Imported(reading(1)), *others]
    for gateways in overtakings(
        lambda store: store.import_("1", rows), lambda store: store.undo("1"), overwrite
    ):
        gateways.assert_holds(reading(2))


def test_chunks_stay_while_an_equal_row_of_another_import_uses_them():
    gateways = Gateways()
    gateways.import_("1", [Imported(PHOTOGRAPH, 0), Imported(PHOTOGRAPH, 1)]).run()
    gateways.import_("2", [Imported(PHOTOGRAPH)]).run()
    gateways.undo("1").run().assert_holds(PHOTOGRAPH)
    gateways.undo("2").run().assert_holds()
    assert not gateways.tier.items(b"chunk:*")


@pytest.mark.parametrize("packs", [False, True])
def test_an_undo_finds_its_readings_behind_a_page_of_others(packs, monkeypatch):
    monkeypatch.setattr(codec, "ROWS_MAX", 1)
    monkeypatch.setattr(editing, "REPLACED_BLOCKS_MAX", 2)
    monkeypatch.setattr(undo, "_LISTED_CLAIMS", 2)
    gateways, readings = Gateways(packs=packs), [reading(1, 60.0 * n) for n in range(1, 7)]
    for import_id, observation in zip("111212", readings, strict=True):
        gateways.import_(import_id, as_blocks(observation)).run()
    assert gateways.tier.result(undo.undo_some("2", store=None)) == undo.UndoProgress("undone", removed=2)
    gateways.assert_holds(*readings[:3], readings[4])


@pytest.mark.parametrize("packs", [False, True])
def test_a_slow_undo_keeps_what_a_restore_has_brought_back(packs):
    """Another gateway finishes the undo first. The restored reading may also have come live."""
    backup = {}

    def prepare(gateways):
        backup.update(gateways.import_("1", as_blocks(reading(1))).run().tier.items())
        return gateways

    def finish_and_restore(gateways):
        gateways.undo("1").run()
        for key, value in backup.items():
            gateways.tier.do(b"SET", key, value, b"NX")
        gateways.tier.do(b"DEL", history.IDENTITY)
        return gateways

    for gateways in overtakings(prepare, lambda store: store.undo("1"), finish_and_restore, packs):
        gateways.assert_holds(reading(1))


@pytest.mark.parametrize("order", ["12", "21"])
def test_a_live_reading_clears_its_mark_in_every_claim(order):
    gateways = Gateways()
    for import_id in order:
        gateways.tier.do(b"DEL", reading(1).key())
        gateways.import_(import_id, [Imported(reading(1))]).run()
    gateways.live(reading(1)).run()
    gateways.undo("1").run().undo("2").run().assert_holds(reading(1))


def test_a_live_photograph_keeps_the_chunks_of_an_upload_that_is_being_undone():
    def interrupt_upload(gateways):
        gateways.import_("1", [Imported(PHOTOGRAPH)])
        while not gateways.tier.items(b"chunk:*"):
            gateways.run(1)
        gateways.tier.calls.clear()
        return gateways

    tasks = lambda store: store.undo("1"), lambda store: store.live(PHOTOGRAPH)
    for gateways in overtakings(interrupt_upload, *tasks):
        gateways.assert_holds(PHOTOGRAPH)


def test_restores_are_held_back_between_the_requests_of_an_undo(monkeypatch):
    monkeypatch.setattr(undo, "STEPS_MAX", 1)
    tier = Gateways().import_("1", as_blocks(reading(1))).run().tier
    while tier.result(undo.undo_some("1", store=None)).state == "undoing":
        assert tier.do(b"EXISTS", history.HOLDS + b"1")
    assert not tier.do(b"EXISTS", history.HOLDS + b"1")


@pytest.mark.parametrize("packs", [False, True])
def test_an_undo_passes_over_the_keys_of_a_client(packs):
    gateways = Gateways(packs=packs).import_("1", as_blocks(reading(1))).run()
    keys = b"packed:obs:{a}:a", b"provenance:obs:{a}:a"
    for key in keys:
        gateways.tier.do(b"SET", key, b"note")
    assert gateways.tier.result(undo.undo_some("1", store=None)).removed == 1
    assert gateways.tier.do(b"MGET", *keys) == [b"note", b"note"]


@pytest.mark.parametrize("packs", [False, True])
def test_two_undos_count_a_reading_once(packs):
    counts = []

    def count(gateways):
        run_script(
            gateways,
            gateways.tier,
            undo.undo_some("1", store=None),
            lambda _, done: counts.append(done.removed),
        )
        return gateways

    for _ in overtakings(lambda store: store.import_("1", as_blocks(reading(1))), count, count, packs):
        assert sorted(counts) == [0, 1]
        counts.clear()
