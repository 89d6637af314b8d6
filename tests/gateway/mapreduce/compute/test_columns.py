"""Reading by column gives the same records and bytes as reading row by row."""

from datetime import UTC, datetime, timedelta
from math import nan
from pathlib import Path
from random import Random

import duckdb
import msgspec
import numpy as np
import pytest

from gateway.mapreduce import JobFailed, JobSource
from gateway.mapreduce.compute import map_attempt, tasks
from gateway.mapreduce.compute.batches import records_by_column
from gateway.mapreduce.compute.conversion import parsed, times_of
from gateway.mapreduce.compute.files import records_of_file
from gateway.mapreduce.compute.map_attempt import MapAttempt
from gateway.mapreduce.compute.scratch import MemoryScratch
from gateway.mapreduce.compute.tokenizer import Tokens
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.model import keys
from gateway.mapreduce.model.counters import SLOW
from gateway.mapreduce.model.inputs import FileSplit, Selection
from gateway.mapreduce.sql import database, export
from tests.gateway.mapreduce.scene import IMPORT
from underlay.data.tables.layout import Field, Layout
from underlay.data.tables.times import time_parser

NUMERIC = "s=Sum(), m=Mean(), v=Variance(), mm=MinMax(), q=Quantile(0.5), h=Histogram([0, 2])"
OTHERS = 'n=Count(), a=First(), z=Last(), d=Distinct(), t=("x", TopK(3)), g=("sequence", Gaps())'
QUERIES = [
    f'Observations().key("device").window("1h").aggregate({NUMERIC}, {OTHERS})',
    f'Observations("[tx]*").key("kind", "device").window("2h", "45min").aggregate({NUMERIC})',
    f'Observations("*", "cam1*", since=9, until=9000).key("t_gen").window(0.1).aggregate({OTHERS})',
    'Observations().window("1h", timezone="Asia/Kolkata").aggregate(n=("value", Count()), x=("x", Max()))',
]
NAMES = ["cam10", " cam1 ", '"cam1"', ' "a;,""b"""', '"two\nlines"', "é", "e\u0301", "庭", "n" * 99, ""]
NUMBERS = [
    "",
    "-0",
    "-0.0",
    "007",
    "1",
    "1.0",
    "1e3",
    "-999",
    "NaN",
    "inf",
    "on",
    '"2.5"',
    " 3",
    "1e-320",
    "1e300",
]
DAMAGE = ["", "a", '"open', 'a"b', '"a"b', "\0", "\udcff", '"\r"', "a;,b"]


def random_split(rng: Random, path: Path) -> FileSplit:
    separator, decimal = rng.choice([",.", ";,", "\t."])
    odd, damaged = rng.choice([0, 0.05, 0.2]), rng.choice([0, 0, 0.03])

    def cell(usual, unusual):
        return str(rng.choice(unusual) if rng.random() < odd else usual).replace(".", decimal)

    lines = []
    for n in range(100):
        cells = [cell(f"cam{n % 3}", NAMES), cell("t", ["h", '"t"'])]
        cells += [cell(rng.randrange(-9, 99) * 150, ["", "7.25", "x", "1e3"]), cell(n, ["", "3.0", "2.5"])]
        cells += [cell(round(rng.uniform(-9, 9), rng.randrange(17)), [*NUMBERS, 2**53 + 1]) for _ in "vx"]
        if rng.random() < damaged:
            cells[rng.randrange(6)] = rng.choice(DAMAGE)
        lines.append(separator.join(cells[: rng.randrange(6)] if rng.random() < damaged else cells))
    data = rng.choice(["\n", "\r\n"]).join(lines).encode(errors="surrogateescape")
    path.write_bytes(data)
    layout = Layout(separator=separator, decimal=decimal, names=tuple("dktsvx"), device=0, kind=1, time=(2,))
    layout = msgspec.structs.replace(
        layout,
        fields=(Field("value", 4), Field("x", 5, numeric=rng.random() < 0.5)),
        wide=rng.random() < 0.3,
        missing=rng.choice([(), ("-999", "2")]),
        sequence=rng.choice([-1, 3]),
        t_gen=rng.choice([-1, 3]),
    )
    return FileSplit(str(path), 0, len(data), layout=layout)


def source(query):
    return JobSource("j", "j.py", f"{IMPORT}job = {query}")


def map_output(query, split, **options):
    scratch = MemoryScratch()
    done = tasks.map_with_retries(tasks.MapRequest(source(query), split, "m", **options), scratch)
    assert not done.failure
    return done.records, done.watermark_s, done.bad_count, [bad.error for bad in done.bad], scratch.files


@pytest.mark.parametrize("seed", range(20))
def test_columns_give_the_bytes_of_rows(seed, tmp_path, monkeypatch):
    split = random_split(Random(seed), tmp_path / "a.csv")
    expected = [map_output(query.replace(".aggregate", ".where(bool).aggregate"), split) for query in QUERIES]
    monkeypatch.delattr(MapAttempt, "_by_records")
    for query, output in zip(QUERIES, expected, strict=True):
        assert map_output(query, split, budget_bytes=5000 if seed % 2 else 1 << 20) == output


@pytest.mark.parametrize("seed", range(40))
def test_mappers_get_the_records_of_the_row_reader(seed, tmp_path):
    split = random_split(Random(seed), tmp_path / "a.csv")

    def read(reader, *options):
        bad = []
        records = reader(split, Selection("[tx]", since_s=0), lambda *why: bad.append(why), *options)
        return [repr((str(r), r.kind, r.t_event, r.t_gen, r.value, r.fields)) for r in records], bad

    assert read(records_by_column, 1 << 16) == read(records_of_file)


PARQUET_TIMES = [
    ("make_timestamp(us)", "iso", ""),
    ("make_timestamp(us)", "iso", "Europe/Berlin"),
    ("make_timestamp(us)::timestamptz", "iso", "Europe/Berlin"),
    ("make_timestamp_ns(us * 1000 + 999)", "iso", ""),
    ("strftime(make_timestamp(us), '%d.%m.%Y %H:%M')", "dmy", "Europe/Berlin"),
    ("us * 1000 + 999", "ns", ""),
    ("us / 1e6", "s", ""),
    ("if(i = 70, null, us // 1000)", "ms", ""),
]
PARQUET_VALUES = [
    "v",
    "v::float",
    "v::decimal(9, 3)",
    "v::int",
    "v::varchar",
    "if(i % 50 = 0, 'nan', v)",
    "v * 1e300",
]


@pytest.mark.parametrize("seed", range(16))
def test_parquet_by_column_gives_the_bytes_of_its_rows(seed, tmp_path, monkeypatch):
    rng, path = Random(seed), tmp_path / "a.parquet"
    time, form, zone = PARQUET_TIMES[seed % len(PARQUET_TIMES)]
    device = rng.choice(["i % 3", "[' cam1', 'cam1', 'a,\"b\"', 'é', '', null][i % 6 + 1]"])
    with duckdb.connect() as connection:
        connection.execute(f"""
            copy (select {device} d, 't' k, {time} t, i // 2 s, {rng.choice(PARQUET_VALUES)} v, i % 4 x from (
                select i, 1729990000000000 + i * 97123457 us, nullif(hash(i, {seed}) % 40, 7) / 7 - 2 v
                from range(200) r(i))) to '{path}'
        """)
    layout = Layout("parquet", names=tuple("dktsvx"), device=0, kind=1, time=(2,), sequence=3)
    layout = msgspec.structs.replace(
        layout,
        fields=(Field("value", 4), Field("x", 5)),
        wide=rng.random() < 0.3,
        missing=rng.choice([(), ("-2", "2")]),
        time_format=form,
        timezone=zone,
        second_pass=((60, 120),),
    )
    split = FileSplit(str(path), 0, path.stat().st_size, layout=layout)
    expected = map_output(QUERIES[0].replace(".aggregate", ".where(bool).aggregate"), split)
    monkeypatch.delattr(MapAttempt, "_by_records")
    assert map_output(QUERIES[0], split) == expected


@pytest.mark.parametrize("sorted_max", [0, 1000])
def test_sql_gets_the_same_rows_by_column(sorted_max, tmp_path, monkeypatch):
    path = tmp_path / "a.csv"
    rows = [f'"d\'{n % 3}",t,{n}.5,{n},{["1", "", "on", "0.1"][n % 4]}\n' for n in range(300)]
    path.write_text("device,kind,t_event,sequence,value\n" + "".join(rows))
    monkeypatch.setattr(database, "SORTED_RECORDS_MAX", sorted_max)

    def result():
        exported = run_local(export.export_source(Selection(since_s=9)), [path], split_bytes=2000)
        return database.run_query("from readings order by all", exported).table()

    by_column = result()
    monkeypatch.setattr(map_attempt, "BatchOperator", Layout)  # which no operator is
    assert by_column == result()
    assert len(by_column.rows) == 291


@pytest.mark.parametrize("digits", [1, 4, 10, 13, 19, 20])
def test_whole_numbers_are_the_times_of_the_row_reader(digits):
    rng, parse = Random(digits), time_parser("ns")
    cells = [b"%0*d" % (digits, rng.randrange(10**digits)) for _ in range(500)]
    for each in (cells, [*cells, b"1" + cells[0]], [*cells, cells[0][1:]]):
        np.testing.assert_array_equal(
            times_of(each, parse, "ns"), [parsed(cell, parse, nan) for cell in each]
        )


def test_keys_are_unpacked_together_as_one_by_one():
    rng = Random(1)
    parts = ["", "a", "a\0", 1, 2, 2.5, 1 << 60, None, (1,), ("a", 2)]
    packed = sorted(keys.pack(tuple(rng.choices(parts, k=rng.randrange(4)))) for _ in range(3000))
    assert keys.unpack_all(packed) == list(map(keys.unpack, packed))


def test_cells_that_collide_in_the_hash_table_stay_apart():
    rng = Random(1)
    cells = [b"sensor-%d" % rng.randrange(40_000) for _ in range(60_000)]
    assert Tokens(b"\n".join(cells), ",", 1).column(0).tolist() == cells


@pytest.mark.parametrize("zone", ["", "Europe/Berlin", "Australia/Lord_Howe"])
@pytest.mark.parametrize(
    "form", ["%FT%TZ", "%F %T.%f", "%FT%H+02:%M", "%-d/%-m/%Y %-I:%M %p", "%F", "%F %H:7%w"]
)
def test_times_are_those_of_the_row_reader_while_clocks_change(form, zone):
    days = [datetime(*day, tzinfo=UTC) for day in ((2024, 3, 31), (2024, 4, 7), (2024, 10, 27), (2999, 1, 1))]
    cells = [f"{day + timedelta(seconds=n * 97.123457):{form}}".encode() for day in days for n in range(150)]
    parse = time_parser("dmy", zone)
    np.testing.assert_array_equal(times_of(cells, parse, "dmy"), [parsed(cell, parse, nan) for cell in cells])


MEAN = 'Observations().key("device").aggregate(m=Mean())'


@pytest.mark.parametrize(
    ("query", "row", "encoding", "reason"),
    [
        (MEAN, '"a, b",t,1,2', "utf-8", ""),
        (MEAN, "Küche,t,1,2", "cp1252", ""),
        (MEAN, "庭,t,1,2", "utf-16", ""),
        (MEAN, "\na,t,,2\na,t,1,error\na,t,1,", "utf-8", ""),
        (MEAN, '5" pipe,t,1,2', "utf-8", "a cell has a quote in the middle"),
        (MEAN.replace('"device"', "str"), "", "utf-8", "the key is a function"),
        (MEAN.replace(".key", ".where(bool).key"), "", "utf-8", "the job filters with a function"),
    ],
)
def test_the_slow_path_is_rare_and_reported(query, row, encoding, reason, tmp_path, monkeypatch):
    monkeypatch.setattr(map_attempt, "NOTICE_BYTES_MIN", 0)
    path = tmp_path / "a.csv"
    path.write_text("device,kind,t_event,value\n" + "a,t,1,2\n" * 50 + row + "\n", encoding)
    result = run_local(source(query), [path])
    assert result.counters == ({SLOW + reason: result.records} if reason else {})


def test_a_column_of_text_fails_with_the_first_record(tmp_path):
    path = tmp_path / "a.csv"
    path.write_text("device,kind,t_event,value\n" + "a,t,1,on\n" * 200)
    with pytest.raises(JobFailed, match=r"'on' is not a number.*line 2 "):
        run_local(source(MEAN), [path])


def test_many_keys_fit_in_little_memory(tmp_path):
    path = tmp_path / "a.csv"
    path.write_text("device,kind,t_event,value\n" + "".join(f"d{n},t,1,{n}.5\n" for n in range(60_000)))
    result = run_local(source(f"__import__('dataclasses').replace({MEAN}, memory_mb=16)"), [path])
    assert dict(result.rows()) == {(f"d{n}",): {"m": n + 0.5} for n in range(60_000)}
