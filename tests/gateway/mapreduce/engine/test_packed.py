"""A job reads each entry once, whether and whenever it is packed."""

from io import BytesIO
from math import inf
from random import Random
from unittest.mock import Mock

import pytest
from msgspec.msgpack import encode
from msgspec.structs import replace

from edge.observation import Observation, ObservationId
from gateway.mapreduce.compute.scratch import MemoryScratch
from gateway.mapreduce.engine import range_planning
from gateway.mapreduce.engine.planning import SlotCounts
from gateway.mapreduce.engine.split_reader import SplitReader
from gateway.mapreduce.engine.worker import WorkerConfig
from gateway.mapreduce.inputs.key_ranges import KeyRanges
from gateway.mapreduce.inputs.split_file import observations_in
from gateway.mapreduce.inputs.splits import FOLLOWING, RangeSplit
from gateway.mapreduce.model.job import Job
from gateway.storage.series.block import Block
from gateway.storage.series.codec import encode_blocks
from gateway.storage.series.keys import BlockKey
from gateway.tables.checking.dated_gaps import GAP_DELAY_S
from kv.machine import series
from kv.slots import SLOTS, slot_of
from tests.gateway.mapreduce.scene import BY_KIND, Scene, sequential
from tests.gateway.scripted_tier import ScriptedTier
from tests.scripted import ScriptedContext

ALL_SLOTS = ((0, SLOTS - 1),)
EVERYTHING = KeyRanges((b"*",))


def readings(device, kind, times_s):
    return [Observation(ObservationId(device, 0), kind, float(t_s), 0.0, encode(t_s)) for t_s in times_s]


def packing(observations):
    blocks = encode_blocks(Block.of({observation.key(): observation for observation in observations}, 0))
    return [*((b"SET", *item) for item in blocks.items()), (b"DEL", *map(Observation.key, observations))]


def plan(tier, ranges, monkeypatch, between=lambda: None):
    revision, _, slots, counts = tier.do(b"BH.SLOTS", b"0", b"16383")
    survey = {"g1": [SlotCounts(revision, ALL_SLOTS, dict(zip(slots, counts, strict=True)))]}
    monkeypatch.setattr(range_planning, "survey", lambda ctx, client, then, slots: then(ctx, survey, ""))
    done = Mock()
    range_planning.plan_ranges(ScriptedContext(Mock(on_message=tier.on_message)), tier, 1, done, (), ranges)
    while tier.calls:
        between()
        tier.step()
    return done.call_args.args[1]


def read(tier, split, step):
    """The observations of a split, and those that follow it."""
    scratch, done = MemoryScratch(), Mock()
    ctx = ScriptedContext(Mock(on_message=tier.on_message))
    SplitReader(tier, split, {"g1": ["store1/g1"] * 100}, b"", scratch, "s", done).start(ctx)
    while tier.calls:
        step()
    done.assert_called_once_with(ctx, "")
    return [list(observations_in(BytesIO(scratch.files.get(name, b"")))) for name in ("s", "s" + FOLLOWING)]


@pytest.mark.sweep(20)
def test_packing_between_any_two_commands_neither_hides_nor_repeats_a_reading(seed, monkeypatch):
    rng, tier = Random(seed), ScriptedTier()
    monkeypatch.setattr(series, "RANGE_BYTES_MAX", rng.choice((100, 1000, 30_000)))
    monkeypatch.setattr(series, "PAGE_WORK", rng.choice((30, 500)))
    monkeypatch.setattr(range_planning, "KEYS_PER_SPLIT", 40)
    runs = [
        readings(device, kind, range(first_s, first_s + 12))
        for device in ("cam1", "d1071", "z")
        for kind in ("other", "t", "t2")
        for first_s in range(0, rng.choice((12, 60)), 12)
    ]
    stored = [observation for run in runs for observation in run]
    for reading in stored:
        tier.do(b"SET", reading.key(), reading.encode())
    for foreign in (b"packed:obs:{cam1}:t:0000000000030.000", b"a{z}", b"untagged"):
        tier.do(b"SET", foreign, b"v")
    rng.shuffle(runs)

    def pack():
        if runs and rng.random() < 0.4:
            run = runs.pop()
            for command in packing(rng.sample(run, rng.choice((3, 12, 12)))):
                tier.do(*command)
            if rng.random() < 0.3:
                tier.do(b"SET", run[-1].key(), run[-1].encode())

    def step():
        pack()
        if rng.random() < 0.15:
            tier.fail(rng.choice(("COMPACTED", "COMPACTED", "TRYAGAIN", None)))
        else:
            tier.step()

    for _ in range(rng.choice((0, 30, 100))):
        pack()
    since_s, until_s = rng.choice((0, 5, 11, 12)), rng.choice((12, 28, 47, inf))
    ranges = replace(KeyRanges.of([b"*:t*"], since_s, until_s), whole_rows=seed % 3 == 0)
    splits = plan(tier, ranges, monkeypatch, pack)
    read_back = [observation for split in splits for observation in read(tier, split, step)[0]]
    expected = [row for row in stored if row.kind != "other" and since_s <= row.t_event <= until_s]
    assert sorted(read_back, key=Observation.key) == sorted(expected, key=Observation.key)


def test_a_gap_record_stays_in_the_split_of_the_row_before_it(monkeypatch):
    tier = ScriptedTier()
    monkeypatch.setattr(range_planning, "KEYS_PER_SPLIT", 40)
    times_s = [hour * 3600 + n * GAP_DELAY_S for hour in range(1, 100) for n in range(3)]
    for reading in readings("a", "t", times_s):
        tier.do(b"SET", reading.key(), reading.encode())
    splits = plan(tier, replace(EVERYTHING, whole_rows=True), monkeypatch)
    firsts_s = [read(tier, split, tier.step)[0][0].t_event for split in splits]
    assert len(firsts_s) > 2
    assert {time_s % 3600 for time_s in firsts_s} == {0}


def test_a_piece_within_a_block_is_in_key_order_and_sees_one_following_reading():
    tier, stored = ScriptedTier(), readings("a", "t", range(10))
    for command in (*packing(stored[:4] + stored[5:]), (b"SET", stored[4].key(), stored[4].encode())):
        tier.do(*command)
    revision = tier.do(b"BH.SLOTS", b"0", b"0")[0]
    slots = ((slot_of(b"a"),) * 2,)
    split = RangeSplit("g1", (), slots, revision, 5, EVERYTHING, stored[2].key(), stored[7].key())
    assert read(tier, split, tier.step) == [stored[2:7], [stored[7]]]


def test_a_replica_that_takes_over_must_have_the_planned_revision():
    tier, revisions, failures = ScriptedTier(), [], ["COMPACTED", None]

    def step():
        revisions.append(tier.calls[0][1][5])
        tier.fail(failures.pop(0)) if failures else tier.step()

    read(tier, RangeSplit("g1", (), ALL_SLOTS, 0, 0, EVERYTHING), step)
    assert revisions[:3] == [b"0", b"", b"0"]


def test_many_short_series_share_their_commands(monkeypatch):
    tier = ScriptedTier()
    for n in range(1000):
        tier.do(*packing(readings(f"d{n // 2}", f"k{n}", range(3)))[0])
    splits, step = plan(tier, EVERYTHING, monkeypatch), Mock(side_effect=tier.step)
    assert sum(len(read(tier, split, step)[0]) for split in splits) == 3000
    assert step.call_count < 150


@pytest.mark.parametrize(
    ("needs", "until_s", "sizes"),
    [
        ({}, inf, [2_000_000] * 5),
        ({}, 1_000_000, [250_000] * 4),
        ({"whole_pictures": True}, inf, [100_000] * 100),
        ({"whole_rows": True}, inf, [20_000] * 500),
    ],
    ids=["columns", "a period", "user code", "rows"],
)
def test_splits_are_sized_from_the_keys_of_blocks(needs, until_s, sizes, monkeypatch):
    tier = ScriptedTier()
    for first_s in range(0, 10_000_000, 50_000):
        first, last = map(Observation.key, readings("a", "t", (first_s, first_s + 49_999)))
        tier.do(b"SET", BlockKey(b"obs:{a}:t:", first, last, 50_000, 0, 0, b"0").encode(), b"unread")
    ranges = replace(KeyRanges.of([b"*"], 0, until_s - 0.5), **{"whole_pictures": False} | needs)
    assert [split.keys for split in plan(tier, ranges, monkeypatch)] == sizes


@pytest.mark.integration
@pytest.mark.parametrize("is_released_log", [False, True])
def test_readings_are_packed_and_moved_after_planning(is_released_log, tmp_path, monkeypatch):
    if is_released_log:
        monkeypatch.setattr(Job, "key_ranges", b"obs:{*}:*:*")
    scene = Scene(worker=WorkerConfig("", record_cost_s=0.5), ship=True)
    runs = [readings(f"cam{n}", "t", range(30)) for n in range(6)]
    scene.store(stored := [observation for run in runs for observation in run])
    job = scene.submit(BY_KIND)
    scene.run(1.0)
    scene.do(*(command for run in runs for command in packing(run[:25])))
    scene.do((b"BH.MOVE", b"0-16383", b"g2"))
    assert scene.finished(job).records == len(stored)
    assert scene.result(job).data == sequential(BY_KIND, stored, tmp_path).data


def test_a_damaged_block_fails_the_job_and_is_named():
    scene = Scene(hosts=3, groups=1)
    (_, key, _), _ = packing(readings("a", "t", range(3)))
    scene.do((b"SET", key, b"overwritten"))
    state = scene.finished(scene.submit(BY_KIND))
    assert (state.state, key.decode() in state.problem) == ("failed", True)
