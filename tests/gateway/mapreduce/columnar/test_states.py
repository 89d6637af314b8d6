"""Built-in aggregates give the same bytes by column as row by row, however the input is split."""

import sys
from itertools import pairwise
from math import ldexp
from random import Random

import numpy as np
import pytest

from gateway.mapreduce import JobFailed, JobSource, MinMax
from gateway.mapreduce.columnar import grouping, states
from gateway.mapreduce.columnar.batch import Batch, Texts, Values
from gateway.mapreduce.columnar.scan import scan
from gateway.mapreduce.compute import input_size, map_attempt, map_input, map_output, tasks
from gateway.mapreduce.compute.requests import MapRequest, ReduceRequest
from gateway.mapreduce.compute.scratch import DiskScratch, MemoryScratch
from gateway.mapreduce.data import keys
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.inputs.splits import FileSplit
from gateway.mapreduce.loading.job_loading import load
from gateway.tables.layout import Field, Layout
from tests.gateway.mapreduce.scene import IMPORT

pytestmark = pytest.mark.integration

COLUMNAR = 'n=(reading, Count()), s=Sum(), m=Mean(), v=Variance(), mm=MinMax(), lo=Min(), hi=("x", Max())'
LISTED = "q=Quantile(0.5), p=Quantile(0.9), e=Quantile(0.3, exact_max=4), h=Histogram([0, 2.5])"
LISTED += ", w=MeanDirection()"
OF_ANYTHING = 'c=Count(), a=First(), z=Last(), d=Distinct(), t=("x", TopK(3)), g=("sequence", Gaps())'
OF_ATTRIBUTES = 's=("sequence", Sum()), t=("t_event", Mean()), d=("device", Count())'
AGGREGATES = [COLUMNAR, f"{COLUMNAR}, {LISTED}, {OF_ANYTHING}", OF_ANYTHING, COLUMNAR, OF_ATTRIBUTES]
KEYS = ["", '"device"', '"kind", "device"', '"x"', '"t_gen", "sequence"']
WINDOWS = [
    "",
    '.window("1h", lateness="90min")',
    '.window("2h", "45min")',
    ".window(0.3, 0.1)",
    '.window("1h", timezone="Europe/Berlin", fill="linear")',
    '.window("1d", timezone="Asia/Kolkata")',
    '.window("1mo").where(has_reading)',
]
NAMES = ["cam10", " cam1 ", '"a,""b"""', "é", "e\u0301", "庭", "n" * 99, ""]
ODD = ["", "-0", "-0.0", "1", "1.0", "1e3", "NaN", "inf", "on", 2**53 - 1, 2**53 + 1, 2**60, 2.0**60]
ODD += [2**70 + 1, -(2**63) - 1]
NUMBERS = [
    lambda rng: round(rng.uniform(-9, 9), rng.randrange(17)),
    lambda rng: rng.choice([rng.randrange(-3, 3), float(rng.randrange(3)), -0.0]),
    lambda rng: ldexp(rng.uniform(-1, 1), rng.randrange(-190, 190)),
    lambda rng: rng.choice([5e-324, -1e-320, 1e300, -1e300, 0.1, 1.7e308 * rng.random()]),
]
CLOCK_CHANGE_S = 1_729_990_800
LAYOUT = Layout(
    names=tuple("dktsvx"), device=0, kind=1, time=(2,), sequence=3, fields=(Field("value", 4), Field("x", 5))
)
MEAN = 'Observations().key("device").aggregate(m=Mean())'


@pytest.fixture(autouse=True)
def _any_size_counts(monkeypatch):
    monkeypatch.setattr(input_size, "COLUMNAR_BYTES_MIN", 0)
    monkeypatch.setattr(map_attempt, "NOTICE_BYTES_MIN", 0)


def source(query):
    imports = (
        "from dataclasses import replace\nfrom gateway.mapreduce.model.query import has_reading, reading\n"
    )
    return JobSource("j", "j.py", f"{IMPORT}{imports}job = {query}")


def random_lines(rng, number):
    odd = rng.choice([0, 0.05, 0.2])

    def cell(usual, unusual):
        return rng.choice(unusual) if rng.random() < odd else usual

    for n in range(200):
        time_s = CLOCK_CHANGE_S + rng.randrange(-40, 40) * 900 + rng.choice([0, 0, 0, -0.1, 0.1, 0.2])
        cells = [cell(f"cam{n % 3}", NAMES), rng.choice("tth"), cell(time_s, ["x", CLOCK_CHANGE_S])]
        cells += [cell(n // 2, [7, 2**53 + 1]), cell(number(rng), ODD), cell(number(rng), ODD)]
        yield ",".join(map(str, cells)).encode() + b"\n"


def mapped(job, split, name, scratch, **options):
    done = tasks.map_with_retries(MapRequest(job, split, name, **options), scratch)
    assert not done.failure
    return done


def reduced(job, maps, scratch):
    watermark_s, parts = max(task.watermark_s for task in maps), []
    for part in range(load(job).reduces):
        inputs = tuple(f"{task.key}.{part}" for task in maps)
        assert not tasks.reduce_task(ReduceRequest(job, inputs, "r", watermark_s), scratch).failure
        parts.append(scratch.piece("r", 0, 1 << 24)[0])
    return parts, watermark_s, sum(task.records for task in maps), sum(task.bad_count for task in maps)


@pytest.mark.sweep(4)
@pytest.mark.parametrize("case", range(len(AGGREGATES)))
def test_any_mix_of_paths_and_splits_gives_the_bytes_of_the_row_path(case, seed, tmp_path, monkeypatch):
    seed = seed * len(AGGREGATES) + case
    rng, path = Random(seed), tmp_path / "a.csv"
    lines = list(random_lines(rng, NUMBERS[seed % len(NUMBERS)]))
    path.write_bytes(b"".join(lines))
    window, columns = WINDOWS[seed % len(WINDOWS)], AGGREGATES[case]
    query = f"Observations({rng.choice('*t')!r}).key({rng.choice(KEYS)}){window}.aggregate({columns})"
    if "fill" not in window and rng.random() < 0.3:
        query = f"replace({query}, partition=lambda key, reduces: len(repr(key)) % reduces)"
    job = source(query)

    def split(first, end):
        start, stop = (len(b"".join(lines[:n])) for n in (first, end))
        return FileSplit(str(path), start, stop, first + 1, layout=LAYOUT)

    memory = MemoryScratch()
    expected = reduced(job, [mapped(job, split(0, len(lines)), "m", memory)], memory)

    monkeypatch.setattr(states, "_BLOCK_KEYS", rng.choice([2, 7, 512]))
    monkeypatch.setattr(states, "_MERGED_KEYS", rng.choice([1, 9, 8192]))
    monkeypatch.setattr(map_output, "FAN_IN_MAX", rng.choice([2, 64]))
    scratch = DiskScratch(tmp_path / "scratch", isolated=False)
    cuts = [0, *sorted(rng.sample(range(1, len(lines)), 2)), len(lines)]
    shortest, *others = sorted((split(*span) for span in pairwise(cuts)), key=lambda part: part.size)
    with monkeypatch.context() as without_rows:
        without_rows.delattr(map_attempt.MapAttempt, "_by_records")
        budget_bytes = rng.choice([5000, 1 << 20])
        maps = [
            mapped(job, other, f"m{n}", scratch, budget_bytes=budget_bytes) for n, other in enumerate(others)
        ]
    monkeypatch.setitem(sys.modules, "duckdb", None)  # as on a worker where it is not installed
    maps.append(mapped(job, shortest, "rows", scratch))
    assert reduced(job, maps, scratch) == expected


def test_a_large_int_and_its_float_give_the_same_extremes_in_either_order():
    for values in ([2**60, 2.0**60], [2.0**60, 2**60]):
        assert repr(MinMax().add_many(None, values)) == repr((2**60, 2**60))


def test_a_whole_sum_beyond_64_bits_is_a_double(tmp_path):
    result = run_local(source(MEAN.replace("Mean", "Sum")), table(tmp_path, ["a,t,1,1e30\n", "a,t,2,1\n"]))
    assert list(result.rows()) == [(("a",), {"m": 1e30})]


def test_keys_are_packed_and_unpacked_together_as_one_by_one():
    rng = Random(1)
    parts = ["", "a", "庭", "a\0", "\1", 1, 2, 2.5, 1 << 60, None, (1,), ("a", 2)]
    tuples = [tuple(rng.choices(parts, k=rng.randrange(4))) for _ in range(3000)]
    assert list(map(keys.caching_unpack(), map(keys.pack, tuples))) == tuples
    for key in tuples:
        assert keys.pack_all(list(key)) == list(map(keys.pack, key))


def table(tmp_path, rows):
    path = tmp_path / "a.csv"
    path.write_text("device,kind,t_event,value\n" + "".join(rows))
    return [path]


@pytest.mark.parametrize(
    ("query", "reason"),
    [
        (MEAN, ""),
        (MEAN.replace('"device"', "str"), "the key is a function"),
        (MEAN.replace(".key", ".where(bool).key"), "the job filters with a function"),
        (MEAN.replace("Mean()", 'type("Own", (Mean,), {})()'), "the job has an aggregate of its own"),
    ],
)
def test_a_job_that_needs_the_row_path_is_reported(query, reason, tmp_path):
    result = run_local(source(query), table(tmp_path, ["a,t,1,2\n"] * 50))
    assert result.facts.slow_reads == ({reason: 50} if reason else {})


def test_a_column_of_text_fails_with_the_first_record(tmp_path):
    with pytest.raises(JobFailed, match=r"'on' is not a number.*line 2 "):
        run_local(source(MEAN), table(tmp_path, ["a,t,1,on\n"] * 200))


def test_rows_without_fields_count_as_readings(tmp_path):
    (path := tmp_path / "a.csv").write_text("a,1\na,2\n")
    split = FileSplit(str(path), 0, 8, layout=Layout(names=("d", "t"), device=0, time=(1,), kind_name="k"))
    job = source("Observations().where(has_reading).aggregate(n=(reading, Count()), m=Mean())")
    by_rows, by_columns = (
        reduced(job, [mapped(job, split, "m", scratch)], scratch)
        for scratch in (MemoryScratch(), DiskScratch(tmp_path / "scratch", isolated=False))
    )
    assert any(by_rows[0])
    assert by_columns == by_rows


def test_many_keys_fit_in_little_memory(tmp_path):
    paths = table(tmp_path, (f"d{n},t,1,{n}.5\n" for n in range(60_000)))
    result = run_local(source(f"replace({MEAN}, memory_mb=16)"), paths)
    assert dict(result.rows()) == {(f"d{n}",): {"m": n + 0.5} for n in range(60_000)}
    assert not result.facts.slow_reads


def test_a_batch_with_too_many_groups_for_the_budget_is_divided():
    numbers = np.arange(70_000)  # more codes than 16 bits hold
    names, times_s = Texts(["a"], numbers * 0), numbers * 1.0
    batch = Batch(
        names, names, times_s, times_s, numbers, Values.of([1.5]).take(names.codes), {}, numbers, numbers
    )
    job = load(source('Observations().key("sequence").aggregate(m=Mean())'))
    sizes = [len(run.keys) for run in grouping.aggregated(batch, job.does, 1 << 20)]
    assert len(sizes) > 1
    assert sum(sizes) == len(batch)


def test_the_row_path_starts_again_if_duckdb_runs_out_of_memory(tmp_path, monkeypatch):
    def exhausting(database, *arguments, **options):
        yield from scan(database, *arguments, **options)
        database.execute("SET memory_limit = '8MB'; CREATE TABLE large AS FROM range(100_000_000)")

    monkeypatch.setattr(map_input, "scan", exhausting)
    result = run_local(source(MEAN.replace("Mean", "Sum")), table(tmp_path, ["a,t,1,2\n", "a,t,2,3\n"]))
    assert list(result.rows()) == [(("a",), {"m": 5})]
    assert result.facts.slow_reads == {"memory_mb = 512 is too little for whole columns": 2}


def test_memory_mb_stops_a_runaway_function_beside_duckdb(tmp_path):
    job = source(f"replace({MEAN}, memory_mb=64, partition=lambda *_: len(bytes(600 << 20)) * 0)")
    with pytest.raises(JobFailed, match="memory_mb is used up, in the partition"):
        run_local(job, table(tmp_path, ["a,t,1,2\n"]))
