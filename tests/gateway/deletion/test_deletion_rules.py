"""One short test for each rule by which a deletion removes the selected readings, and no others."""

import pytest
from msgspec.structs import replace

from gateway.deletion import scripts
from gateway.deletion.messages import Selection
from tests.gateway.interleaving import NOW_S, Gateways, as_blocks, reading

SERIES = [reading(1, at_s) for at_s in (60.0, 60.25, 60.5, 60.75)]


def preview(gateways, selection):
    """The first part, or None."""
    return gateways.tier.result(scripts.preview_page(selection, NOW_S)).part


def delete(gateways, part):
    while part and part.first:
        part = replace(part, first=gateways.tier.result(scripts.delete_some(part)).next)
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


def test_a_part_with_more_chunks_than_one_transaction_deletes_is_deleted_to_its_end(monkeypatch):
    gateways = Gateways().live(reading(b"x" * 62_000, 1.0)).live(reading(b"y" * 62_000, 2.0)).run()
    part = preview(gateways, Selection("a"))
    monkeypatch.setattr(scripts, "DELETED_KEYS", 2)
    delete(gateways, part).assert_holds()
    assert not gateways.tier.items(b"chunk:*")
