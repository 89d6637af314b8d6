"""The rules by which a job reads each key that it selects exactly once, and few others."""

from math import inf
from unittest.mock import Mock

import pytest

from edge.observation import DEAD_LETTERS
from gateway.mapreduce import Observations
from gateway.mapreduce.engine import range_planning
from gateway.mapreduce.engine.planning import SlotCounts
from gateway.mapreduce.inputs.key_ranges import KeyRanges
from gateway.mapreduce.inputs.splits import RangeSplit, StoreSplit
from gateway.observations.validation import EVENT_S_MAX
from kv.machine import series
from kv.slots import SLOTS, slot_of
from tests.gateway.scripted_tier import ScriptedTier
from tests.gateway.storage.retention.model import observed
from tests.scripted import ScriptedContext

EVERYTHING = KeyRanges.of([b"*"], -inf, inf)


def tier_with(keys):
    tier = ScriptedTier()
    for key in keys:
        tier.do(b"SET", key, b"v")
    return tier


def pages(tier, ranges, slots=(0, SLOTS - 1), start=b"", limit=100, revision=None):
    for _ in range(100):
        _, keys, values, more, start = tier.do(
            *ranges.command(b"BH.READSERIES", slots, start, limit, revision)
        )
        assert values == [b"v"] * len(keys)
        yield keys
        if not more:
            return
    pytest.fail("the scan does not end")


def read(tier, ranges, **options):
    return sorted(key for page in pages(tier, ranges, **options) for key in page)


@pytest.mark.parametrize(
    ("since_s", "until_s", "inside_s", "outside_s"),
    [
        pytest.param(10, 20, (10, 19.9996), (9.999, 20.001), id="a time that rounds up to until"),
        pytest.param(10.0004, 20.0004, (10.0004, 20.0003), (9.999, 20.001), id="bounds that round down"),
        pytest.param(10.0006, 20.0007, (10.0006, 20.0006), (10, 20.002), id="bounds that round up"),
        pytest.param(0, 0.5, (-0.0, 0.0), (0.501,), id="minus zero"),
        pytest.param(0.5, 100, (0.5, 9, 99), (0.499, 1000), id="different numbers of digits"),
        pytest.param(-inf, inf, (-0.0, EVENT_S_MAX), (), id="no bounds"),
        pytest.param(EVENT_S_MAX, 1e14, (EVENT_S_MAX,), (EVENT_S_MAX - 1,), id="the last time"),
        pytest.param(1e14, inf, (), (0, EVENT_S_MAX), id="after all times"),
        pytest.param(-inf, -5, (), (0.001, 4), id="before all times"),
    ],
)
def test_a_range_covers_its_times_to_the_millisecond(since_s, until_s, inside_s, outside_s):
    def keys(times_s):
        observations = [observed(t_s, kind=kind) for t_s in times_s for kind in ("t", "t2")]
        return sorted(key for reading in observations for key in (reading.key(), reading.alternate_key()))

    assert read(tier_with(keys(inside_s + outside_s)), KeyRanges.of([b"*"], since_s, until_s)) == keys(
        inside_s
    )


def test_the_low_bound_is_inclusive_and_the_high_bound_is_not():
    keys = [b"obs:{a}:t:%d" % suffix for suffix in range(4)]
    assert read(tier_with(keys), KeyRanges((b"*",), low=b"1", high=b"3")) == keys[1:3]


def test_each_pattern_selects_its_series_and_overlapping_ones_repeat_no_key():
    keys = [observed(1, kind=kind).key() for kind in ("a", "t-2", "t2", "t", "tt", "z")]
    ranges = KeyRanges.of([b"*:t:*", b"*:t:*", b"*:z:*", b"*:?2:*", b"*:z*"], -inf, inf)
    assert read(tier_with(keys), ranges) == [keys[2], keys[3], keys[5]]


def test_other_keys_are_skipped_and_hide_no_reading_of_their_slot_or_the_next():
    first, second = "cam1", "d1071"
    assert slot_of(second.encode()) == slot_of(first.encode()) + 1
    keys = [observed(1, device).key() for device in (first, second)]
    others = b"", b"a{cam1}:t:0", b"obs:{cam1}", b"z{cam1}:t:0", observed(1, DEAD_LETTERS).key()
    assert read(tier_with([*keys, *others]), EVERYTHING) == keys


def test_both_ends_of_a_range_of_slots_are_inclusive():
    keys = sorted((observed(1, f"cam{n}").key() for n in range(4)), key=slot_of)
    for last in (1, 2):
        slots = slot_of(keys[1]), slot_of(keys[last])
        assert read(tier_with(keys), EVERYTHING, slots=slots) == sorted(keys[1 : last + 1])


@pytest.mark.parametrize("revision", [0, 1, 2, 3, None])
def test_a_scan_sees_the_keys_of_its_revision(revision):
    first, second = observed(1).key(), observed(2).key()
    tier = tier_with([first, second])
    tier.do(b"DEL", first)
    expected = {0: [], 1: [first], 2: [first, second]}.get(revision, [second])
    assert read(tier, EVERYTHING, revision=revision) == expected


@pytest.mark.parametrize("bound", ["limit", "RANGE_BYTES_MAX", "PAGE_WORK"])
def test_pages_adjoin_whichever_bound_ends_them(monkeypatch, bound):
    keys = [observed(t_s, device).key() for device in ("a", "b") for t_s in range(3)]
    if bound != "limit":
        monkeypatch.setattr(series, bound, 0)
    sent = pages(tier_with(keys), EVERYTHING, limit=1 if bound == "limit" else 100)
    assert sorted(filter(None, sent)) == [[key] for key in keys]


def test_a_page_is_filled_up_to_its_size(monkeypatch):
    keys = [observed(t_s).key() for t_s in range(3)]
    monkeypatch.setattr(series, "RANGE_BYTES_MAX", 2 * len(keys[0] + b"v"))
    assert list(pages(tier_with(keys), EVERYTHING)) == [keys[:2], keys[2:]]


def test_a_key_that_was_deleted_at_the_revision_is_not_read():
    key = observed(1).key()
    tier = tier_with([key])
    tier.do(b"DEL", key)
    tier.do(b"SET", key, b"v")
    assert read(tier, EVERYTHING, revision=2) == []


def test_a_join_reads_the_kinds_and_times_of_both_sides():
    left, right = Observations("a", since=10.0, until=20.0), Observations("b", since=30.0, until=40.0)
    needed = [observed(10, kind="a").key(), observed(39, kind="b").key()]
    others = [observed(t_s, kind=kind).key() for t_s, kind in ((9, "a"), (41, "b"), (15, "c"))]
    for job in (left.join(right), right.join(left)):
        assert read(tier_with(needed + others), job.key_ranges) == needed


# -- splits

COUNTS = {"a": 50, "b": 17, "c": 16, "d": 1, "e": 3}
KEYS = [observed(10 + n, device).key() for device, count in COUNTS.items() for n in range(count)]


@pytest.fixture
def planning(monkeypatch):
    """The count of two groups has begun. Each has two ranges of slots."""
    tier, done = tier_with([*KEYS, observed(1, "unselected").key()]), Mock()
    sizes = {slot_of(device.encode()): count for device, count in (COUNTS | {"unselected": 1}).items()}
    parts = []
    for first in range(0, SLOTS, 4096):
        keys = {slot: count for slot, count in sizes.items() if first <= slot < first + 4096}
        revision = len(KEYS) if first % 8192 else 1  # A group surveyed its second range later.
        parts.append(SlotCounts(revision, ((first, first + 4095),), keys))
    survey = {"g1": parts[:2], "g2": parts[2:]}
    monkeypatch.setattr(range_planning, "survey", lambda ctx, client, then, slots: then(ctx, survey, ""))
    monkeypatch.setattr(range_planning, "KEYS_PER_SPLIT", 16)
    monkeypatch.setattr(range_planning, "split_size", lambda keys, workers: 16)
    ctx = ScriptedContext(Mock(on_message=tier.on_message))
    range_planning.plan_ranges(ctx, tier, 1, done, (), KeyRanges.of([b"*"], 10, inf), count_for_s=5)
    return ctx, tier, done


@pytest.mark.parametrize("pages_in_time", [0, 3, 14, 25, 100])
def test_splits_hold_each_key_once_however_far_the_count_got(planning, pages_in_time):
    ctx, tier, done = planning
    for _ in range(pages_in_time):
        if tier.calls:
            tier.step()
    ctx.now = 5
    for _ in range(len(tier.calls)):
        tier.step()
    done.assert_called_once()
    keys = []
    for split in done.call_args.args[1]:
        for slots in split.slots:
            from_start = read(tier, split.ranges, slots=slots, start=split.start, revision=split.revision)
            keys += [key for key in from_start if not split.end or key < split.end]
    assert sorted(keys) == KEYS


def test_a_full_count_gives_even_splits_and_none_without_selected_keys(planning):
    _, tier, done = planning
    tier.run()
    splits = done.call_args.args[1]
    assert [split.keys for split in splits if split.slots == ((slot_of(b"a"),) * 2,)] == [13, 12, 14, 11]
    assert sum(split.keys for split in splits) == len(KEYS)


def test_a_failed_survey_gives_no_plan(monkeypatch):
    monkeypatch.setattr(
        range_planning, "survey", lambda ctx, client, then, slots: then(ctx, {"g1": []}, "why")
    )
    ctx, done = ScriptedContext(), Mock()
    range_planning.plan_ranges(ctx, ScriptedTier(), 1, done, (), EVERYTHING)
    done.assert_called_once_with(ctx, [], "why")


@pytest.mark.parametrize("failure", [None, "GONE"])
def test_a_failed_count_gives_no_partial_plan(planning, failure):
    _, tier, done = planning
    tier.fail(failure)
    tier.fail(failure)
    done.assert_called_once()
    _, splits, problem = done.call_args.args
    assert (splits, bool(problem)) == ([], True)


@pytest.mark.parametrize("bounds", [(None, b"", b""), (EVERYTHING, b"from", b"to")], ids=["slots", "range"])
def test_a_relocated_split_keeps_its_bounds_and_all_its_slots(bounds):
    old = "g0", (), ((1, 3),), 5, 9
    split = RangeSplit(*old, *bounds) if bounds[0] else StoreSplit(*old)
    places = [StoreSplit(group, (), ((n, n),), 7, 1) for n, group in enumerate(("g1", "g1", "g2"), 1)]
    expected = RangeSplit("g1", (), ((1, 1), (2, 2)), 7, 9, *bounds, elsewhere=(places[2],))
    assert range_planning.relocated(split, places) == expected
