"""One short test for each rule by which a deletion removes the selected readings, and no others."""

import pytest
from msgspec.structs import replace

from edge.observation import alternate_key
from gateway.delivery import undated
from gateway.storage.deletion import scripts
from gateway.storage.deletion.messages import Selection
from gateway.storage.large_observations import Manifest
from gateway.storage.script import run_script
from tests.gateway.interleaving import NOW_S, PHOTOGRAPH, Gateways, as_blocks, overtakings, reading

SERIES = [reading(1, at_s) for at_s in (60.0, 60.25, 60.5, 60.75)]


def preview(gateways, selection):
    """The first part, or None."""
    return gateways.tier.result(scripts.preview_page(selection, NOW_S)).part


def deleting(part):
    while part and part.first:
        progress = yield from scripts.delete_some(part)
        part = replace(part, first=progress.next)


def delete(gateways, part):
    gateways.tier.result(deleting(part))
    return gateways


@pytest.mark.parametrize("packs", [False, True])
@pytest.mark.parametrize(
    ("since_s", "until_s", "left"),
    [(None, 0.0, SERIES), (60.5, None, SERIES[:2]), (None, 60.5, SERIES[2:]), (60.25, 60.75, SERIES[::3])],
)
def test_the_bounds_are_exact(since_s, until_s, left, packs):
    gateways = Gateways(packs=packs).import_("1", as_blocks(*SERIES)).run()
    part = preview(gateways, Selection("a", since_s=since_s, until_s=until_s))
    delete(gateways, part).assert_holds(*left)


def test_a_part_that_needs_several_transactions_is_deleted_to_its_last_reading(monkeypatch):
    gateways = Gateways().live(reading(b"x" * 62_000, 1.0)).live(reading(b"y" * 62_000, 2.0)).run()
    part = preview(gateways, Selection("a"))
    monkeypatch.setattr(scripts, "DELETED_KEYS", 2)
    delete(gateways, part).assert_holds()
    assert not gateways.tier.items(b"chunk:*")


@pytest.mark.parametrize("written", [reading(2), PHOTOGRAPH], ids=["correction", "copy of the photograph"])
def test_a_value_that_a_client_writes_at_any_step_is_kept_whole(written):
    """The copy has the photograph's alternate key, so it shares the chunks."""
    parts, left = [], []
    key, value = written.key(), written.encode()
    if written is PHOTOGRAPH:
        key, value = alternate_key(key, written.fingerprint()), Manifest.of(written).encode()

    def prepare(gateways):
        parts[:] = [preview(gateways.live(PHOTOGRAPH).live(reading(1)).run(), Selection("a"))]
        return gateways

    def start(gateways):
        run_script(gateways, gateways.tier, deleting(parts[0]), lambda *_: None)
        return gateways

    def write(gateways):
        if gateways.tier.items(b"chunk:*"):
            gateways.tier.do(b"SET", key, value)
            left.append(written)
        return gateways

    for gateways in overtakings(prepare, start, write):
        gateways.assert_holds(*left)
        left.clear()


def test_a_deleted_photograph_leaves_no_claim_of_its_time():
    gateways = Gateways().live(PHOTOGRAPH).run()
    gateways.tier.result(undated._claim_picture(b"retry:{a}:level", PHOTOGRAPH))
    delete(gateways, preview(gateways, Selection("a")))
    assert not gateways.tier.items(b"retry:*")


def test_the_selected_keys_of_a_spool_are_counted():
    keys = [one.key() for one in (*SERIES, reading(1, 60.5, device="ab"))]
    assert scripts.count_selected(Selection("a", since_s=60.25, until_s=60.75), keys) == 2
