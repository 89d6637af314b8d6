"""A deletion removes exactly what it has previewed, whatever else happens to the store."""

from itertools import permutations
from random import Random

import pytest
from msgspec.structs import replace

from gateway.storage.deletion import scripts
from gateway.storage.deletion.messages import DIGEST_BYTES, Selection
from gateway.storage.import_records.readings import Imported
from gateway.storage.script import run_script
from gateway.storage.series import codec
from tests.gateway.interleaving import NOW_S, PHOTOGRAPH, Gateways, as_blocks, overtakings, reading

DEVICE = Selection("a")
SERIES = [reading(n, 60.0 * n) for n in range(6)]


def previewing(selection, parts):
    while (page := (yield from scripts.preview_page(selection, NOW_S))).next:
        parts += filter(None, [page.part])
        selection = replace(selection, start=page.next)
    return parts


def preview(gateways, selection=DEVICE):
    return gateways.tier.result(previewing(selection, []))


def count(parts):
    return sum(len(part.digests) for part in parts) // DIGEST_BYTES


def deleting(parts):
    deleted = 0
    for part in parts:
        first = part.first
        while first:
            progress = yield from scripts.delete_some(replace(part, first=first))
            first, deleted = progress.next, deleted + progress.deleted
    return deleted


def delete(gateways, parts):
    """Start a deletion, which begins again after a crash."""

    def done(ctx, deleted):
        if deleted is None:
            delete(gateways, parts)

    run_script(gateways, gateways.tier, deleting(parts), done)
    return gateways


@pytest.mark.sweep(2, cost=5)
def test_a_random_history_matches_the_model(seed, monkeypatch):
    monkeypatch.setattr(codec, "ROWS_MAX", 2)
    monkeypatch.setattr(scripts, "REPLACED_BLOCKS_MAX", 2)
    monkeypatch.setattr(scripts, "DELETED_KEYS", 3)
    gateways, rng, model = Gateways(seed, crash_ratio=0.01), Random(seed), set()
    pool = [
        replace(reading(value, float(at_s), device), kind=kind)
        for device, kind in (("a", "level"), ("a", "level-2"), ("b", "level"))
        for at_s in range(6)
        for value in (1, 2.5, -0.0, "on", b"x" * 62_000)
    ]
    for number in range(12):
        kind, since_s, until_s = map(rng.choice, [(None, "level"), (None, 2, 3), (None, 3, 4)])
        selected = {
            one
            for one in model
            if one.id.device == "a"
            and kind in (None, one.kind)
            and (since_s or 0) <= one.t_event < (until_s or 9)
        }
        parts = preview(gateways, Selection("a", kind, since_s, until_s))
        assert count(parts) == len(selected)

        arriving = [one for one in rng.sample(pool, 14) if one not in selected]
        gateways.packs = rng.random() < 0.5
        gateways.import_(str(number), [Imported(one) for one in arriving[3:]])
        for one in arriving[:3]:
            gateways.live(one)
        gateways.pack().run(rng.choice((0, 20, 100_000)))
        delete(gateways, parts).pack().run()
        model = (model - selected).union(arriving)
        gateways.assert_holds(*model)
    parts = preview(gateways) + preview(gateways, Selection("b"))
    assert gateways.tier.result(deleting(parts)) == len(model)
    assert not gateways.tier.items(b"chunk:*")
    assert gateways.sweep() == 0


def evict_all(gateways):
    gateways.sweep(keep_bytes=1)
    return gateways


@pytest.mark.parametrize("packs", [False, True])
@pytest.mark.parametrize(
    ("other", "left"),
    [
        (Gateways.pack, SERIES[:2]),
        (lambda gateways: gateways.live(SERIES[0]), SERIES[:2]),
        (lambda gateways: gateways.undo("1"), []),
        (evict_all, []),
    ],
    ids=["packer", "retry", "undo", "retention"],
)
def test_another_task_at_any_step_brings_nothing_back(other, left, packs):
    def deletion(gateways):
        return delete(gateways, preview(gateways, Selection("a", since_s=120)))

    for order in permutations([deletion, other]):
        for gateways in overtakings(lambda store: store.import_("1", as_blocks(*SERIES)), *order, packs):
            gateways.assert_holds(*left)


def test_a_packer_at_any_step_of_a_preview_changes_no_count():
    parts = []

    def start(gateways):
        parts.clear()
        run_script(gateways, gateways.tier, previewing(DEVICE, parts), lambda *_: None)
        return gateways

    for _ in overtakings(lambda gateways: gateways.live(*SERIES), start, Gateways.pack):
        assert count(parts) == len(SERIES)


@pytest.mark.parametrize("packs", [False, True])
def test_a_corrected_value_at_a_previewed_key_is_kept(packs):
    gateways = Gateways(packs=packs).import_("1", as_blocks(reading(1))).run()
    parts = preview(gateways)
    gateways.undo("1").run().import_("2", as_blocks(reading(2))).run()
    delete(gateways, parts).run().assert_holds(reading(2))


def test_a_later_copy_of_a_photograph_keeps_the_shared_chunks():
    gateways = Gateways().live(PHOTOGRAPH).run()
    parts = preview(gateways)
    gateways.import_("1", [Imported(PHOTOGRAPH, copy=1)]).run()
    delete(gateways, parts).run().assert_holds(PHOTOGRAPH)


def test_an_overwritten_row_goes_with_its_key_and_a_users_keys_stay():
    gateways = Gateways(packs=True).import_("1", as_blocks(*SERIES)).run()
    own = {b"obs:{a}:a note": b"1", b"obs:{a}:level:note": b"2"}
    for key, value in (*own.items(), (reading(99).key(), reading(99).encode())):
        gateways.tier.do(b"SET", key, value)
    assert gateways.tier.result(deleting(preview(gateways))) == len(SERIES)
    assert gateways.entries() == own
