"""Which digests the leader counts, and when they are enough to end a comparison early."""

from types import SimpleNamespace

import pytest

from kv.integrity.comparison import Collection
from kv.integrity.messages import DigestProgress, Point

POINT = Point("1", 7)


def collected(digests, copies=""):
    collection = Collection(POINT, ("a", "b", "c"), now_s=0.0, patience_s=5.0)
    for member, digest in digests.items():
        collection.on_progress(member, DigestProgress(POINT, digest, is_copy=member in copies), 0.0)
    return collection


@pytest.mark.parametrize(
    ("digests", "copies", "is_unanimous"),
    [
        pytest.param({"a": b"1", "b": b"1"}, "b", False, id="a replica and its copy"),
        pytest.param({"a": b"1", "b": b"1"}, "", True, id="a majority"),
        pytest.param({"a": b"1"}, "", False, id="a minority"),
        pytest.param({"a": b"1", "b": b"2"}, "", False, id="different digests"),
        pytest.param({"a": b"1", "b": b"1", "c": b""}, "", False, id="a member is still computing"),
    ],
)
def test_unanimity_needs_an_independent_majority(digests, copies, is_unanimous):
    assert collected(digests, copies).is_unanimous == is_unanimous


@pytest.mark.parametrize(("sender", "point"), [("c", Point("1", 6)), ("c", Point("0", 7)), ("d", POINT)])
def test_a_digest_of_another_point_or_a_former_member_outvotes_nobody(sender, point):
    collection = collected({"a": b"1", "b": b"2"})
    collection.on_progress(sender, DigestProgress(point, b"1", is_copy=False), 0.0)
    result = collection.result(SimpleNamespace(now=1.0, unix_now=1.0))
    assert result.comparison.verdicts == {"a": "disputed", "b": "disputed"}


@pytest.mark.parametrize(
    ("digest", "disputed", "confirms"), [(b"2", False, False), (b"1", True, False), (b"1", False, True)]
)
def test_only_equal_digests_under_an_undisputed_leader_confirm_a_state(digest, disputed, confirms):
    result = collected({"a": b"1", "b": digest}).result(
        SimpleNamespace(now=1.0, unix_now=1.0), disputed=disputed
    )
    assert result.confirms == confirms


def test_a_member_is_awaited_as_long_as_it_reports_progress():
    collection = collected({"a": b"1"})
    collection.on_progress("b", DigestProgress(POINT, b"", is_copy=False), 4.0)
    assert [collection.awaited(now_s) for now_s in (4.0, 8.0, 10.0)] == [["b", "c"], ["b"], []]
