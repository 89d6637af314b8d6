"""DuckDB and the row reader give the same records, bad rows and results."""

import json
from collections import Counter
from datetime import UTC, datetime, timedelta
from itertools import product
from math import inf, isnan
from random import Random

import pytest
from msgspec.structs import replace

from gateway.mapreduce import JobSource
from gateway.mapreduce.columnar import cells
from gateway.mapreduce.columnar.scan import BatchSpec, scan
from gateway.mapreduce.compute import input_size, left_out, map_attempt, tasks
from gateway.mapreduce.compute.files import records_of_file
from gateway.mapreduce.compute.requests import MapRequest, ReduceRequest
from gateway.mapreduce.compute.scratch import DiskScratch
from gateway.mapreduce.inputs.splits import BadFile, FileGroup, FileSplit, Selection
from gateway.tables.database import connect
from gateway.tables.layout import Field, Layout
from gateway.tables.opening.blocks import parts
from gateway.tables.parsing.missing_times import NO_TIME
from tests.gateway.mapreduce.columnar.dirty_tables import ROWS, dirty_files
from tests.gateway.mapreduce.scene import IMPORT

CASES = 12
"""Tables for each seed of a sweep."""
NUMERIC = "s=Sum(), m=Mean(), v=Variance(), mm=MinMax(), q=Quantile(0.5), h=Histogram([0, 2])"
OTHERS = 'n=Count(), a=First(), z=Last(), d=Distinct(), t=("x", TopK(3)), g=("sequence", Gaps())'
QUERIES = [
    f'Observations().key("device").window("1h").aggregate({NUMERIC}, {OTHERS}',
    f'Observations("[tx]*").key("kind", "device").window("2h", "45min").aggregate({NUMERIC}',
    f'Observations("*", "cam[01]*", since=9).key("t_gen").window(0.1).aggregate({OTHERS}',
    'Observations().window("1h", timezone="Asia/Kolkata").aggregate(n=("value", Count()), x=Max()',
    'Observations().key("Tag", "x", "unit").window("1d").aggregate(n=Count()',
]
SERIES = 'Observations().key("device", "kind")'
HELD = "m=TimeWeightedMean(), c=Coverage(), i=Increase()"
QUERIES_OF_GAPS = [
    f'{SERIES}.window("1h").aggregate({HELD}, n=("value", Count()), rows=Count(), x=("x", Sum()), a=First()',
    f'{SERIES}.value("x").window("1h", gap_max=900).aggregate({HELD}, lo=Min(), d=("device", Distinct())',
    f'{SERIES}.window("2h").aggregate(on=TimeOn(on="1,2"), v=("t_event", Integral()), z=Last()',
    f'{SERIES}.window("30min").where(has_reading).aggregate({HELD}, rows=Count()',
    f'{SERIES}.window("1h").aggregate(m=TimeWeightedMean(), z=Last()',
]
FIELDS = ("value", "x", "unit", "Tag")
TIME_AND_VALUE = Layout(separator=";", names=("t", "v"), time=(0,), fields=(Field("value", 1),))


@pytest.fixture(scope="module")
def database():
    with connect() as connection:
        yield connection


def divided(files, size_bytes):
    return [
        FileSplit(file.path, *part, layout=file.layout)
        for file in files
        for part in parts(file.file, file.layout, size_bytes)
    ]


def whole(path, layout):
    return FileSplit(str(path), 0, path.stat().st_size, layout=layout)


def described(file, record):
    """As text, so that 1 differs from 1.0, and 0.0 from -0.0."""
    head = file, record.device, record.kind, record.t_event, record.t_gen, record.sequence
    return repr((*head, record.value, *map(record.fields.get, FIELDS)))


def described_batch(batch):
    def texts(column):
        return [column.values[code] if code >= 0 else None for code in column.codes]

    def values(column):
        cells = zip(column.numbers.tolist(), column.whole, texts(column.texts), strict=True)
        return [
            text if isnan(number) else int(number) if is_int else number for number, is_int, text in cells
        ]

    columns = [batch.file.tolist(), texts(batch.device), texts(batch.kind)]
    columns += [array.tolist() for array in (batch.t_event, batch.t_gen, batch.sequence)]
    return map(repr, zip(*columns, *map(values, (batch.value, *batch.fields.values())), strict=True))


def compare(database, splits, selection=None, budget_bytes=1 << 24):
    """Assert that both readers agree, and return the share of the records that DuckDB took."""
    selection = selection or Selection()
    expected, expected_bad, taken, others, bad = Counter(), [], Counter(), Counter(), []
    for n, split in enumerate(splits):
        records = records_of_file(split, selection, lambda *why: expected_bad.append(why))
        expected.update(described(n, record) for record in records)
    takes = selection.takes()
    for piece in scan(
        database, splits, BatchSpec(selection, FIELDS), lambda *why: bad.append(why), budget_bytes
    ):
        taken.update(described_batch(piece.batch))
        others.update(described(n, record) for n, record in piece.others if takes(record))
    assert list(taken + others - expected) == list(expected - taken - others) == []
    assert bad == expected_bad
    return taken.total() / expected.total()


@pytest.mark.sweep(1)
@pytest.mark.parametrize("case", range(CASES))
def test_dirty_tables_give_the_records_and_bad_rows_of_the_row_reader(
    seed, case, database, tmp_path, monkeypatch
):
    if case % 3 == 0:
        monkeypatch.setattr(cells, "_SEPARATE_COLUMNS_MAX", 1)  # as if the table were very wide
    seed = CASES * seed + case
    rng = Random(f"splits {seed}")
    splits = divided(dirty_files(seed, tmp_path, database, damage=True), rng.choice([2500, 1 << 20]))
    selection = rng.choice([Selection(), Selection("t", "*[012]", 9, 1_730_000_000)])
    assert compare(database, splits, selection, rng.choice([1, 1 << 24])) > 0.4


@pytest.mark.parametrize("kind", ["*", "t", "T"])
def test_aliases_give_the_records_of_the_row_reader(kind, database, tmp_path):
    path = tmp_path / "a.csv"
    rows = product(["T", "t", "X", "other"], ["1", "2.5", "", "word", 2**60])
    path.write_text("".join(f"{n + 1};{value};{name}\n" for n, (name, value) in enumerate(rows)) * 2)
    aliases = {"kind_aliases": {"T": "t", "other": "T"}, "value_aliases": {"X": ("x",), "T": ("Tag",)}}
    layout = replace(TIME_AND_VALUE, names=("t", "v", "k"), kind=2, **aliases)
    assert compare(database, [whole(path, layout)], Selection(kind)) == 4 / 5


def outcome(query, splits, folder):
    """The result's bytes, the number of records, the watermark and the bad records."""
    folder.mkdir()
    imports = f"import dataclasses\nfrom gateway.mapreduce.model.query import has_reading\n{IMPORT}"
    text = f"{imports}job = dataclasses.replace({query}, reduces=1), bad_records_max=1000)"
    source, scratch = JobSource("j", "j.py", text), DiskScratch(folder, isolated=False)
    maps = [
        tasks.map_with_retries(MapRequest(source, split, f"m{n}"), scratch) for n, split in enumerate(splits)
    ]
    assert [task.failure for task in maps if task.failure] == []
    watermark_s = max(task.watermark_s for task in maps)
    runs = tuple(f"m{n}.0" for n in range(len(maps)))
    reduced = tasks.reduce_task(ReduceRequest(source, runs, "r", watermark_s), scratch)
    assert not reduced.failure
    bad = [bad.error for task in maps for bad in task.bad]
    bad.sort(key=lambda error: error.endswith(NO_TIME))  # each task lists these last
    without_time = sum(task.facts.rows_without_time for task in maps if task.facts)
    assert len(bad) == sum(task.bad_count for task in maps) + without_time
    return (folder / "r").read_bytes(), sum(task.records for task in maps), watermark_s, bad


@pytest.mark.sweep(1)
@pytest.mark.parametrize("case", range(CASES))
def test_a_job_has_the_same_result_on_both_paths_for_any_splits(seed, case, database, tmp_path, monkeypatch):
    seed = 100_000 + CASES * seed + case  # other tables than above
    files, query = dirty_files(seed, tmp_path, database, damage=False), QUERIES[seed % len(QUERIES)]
    assert batch_rows_with_same_result(query, files, seed, tmp_path, monkeypatch) > ROWS // 5


@pytest.mark.sweep(1)
@pytest.mark.parametrize("case", range(2 * len(QUERIES_OF_GAPS)))
def test_missing_values_give_the_same_result_on_both_paths(seed, case, database, tmp_path, monkeypatch):
    seed = 200_000 + 2 * len(QUERIES_OF_GAPS) * seed + case
    files = dirty_files(seed, tmp_path, database, damage=False, gaps=True)
    query = QUERIES_OF_GAPS[case % len(QUERIES_OF_GAPS)]
    assert batch_rows_with_same_result(query, files, seed, tmp_path, monkeypatch) > ROWS // 5


def batch_rows_with_same_result(query, files, seed, tmp_path, monkeypatch):
    """Assert that a job has the same outcome on both paths, and return the number of rows in batches."""
    monkeypatch.setattr(left_out, "SAMPLES_MAX", 1000)
    monkeypatch.setattr(input_size, "COLUMNAR_BYTES_MIN", inf)
    expected = outcome(query, files, tmp_path / "rows")

    taken, aggregated = [], map_attempt.aggregated

    def counting(batch, *more):
        taken.append(len(batch))
        return aggregated(batch, *more)

    monkeypatch.setattr(map_attempt, "aggregated", counting)
    monkeypatch.setattr(input_size, "COLUMNAR_BYTES_MIN", 0)
    monkeypatch.delattr(map_attempt.MapAttempt, "_by_records")
    first, *others = files
    if others:
        splits = [FileGroup(first.path, 0, first.end, layout=first.layout, others=tuple(others))]
    else:
        splits = divided(files, Random(seed).randrange(2000, 9000))
    assert outcome(query, splits, tmp_path / "columns") == expected
    return sum(taken)


@pytest.mark.parametrize("decimal", ".,")
def test_every_short_spelling_of_a_number_means_the_same(decimal, database, tmp_path):
    """This fails if a release of DuckDB casts more text to a double."""
    cells = ["".join(signs) for size in range(5) for signs in product("01.,-+e_ ", repeat=size)]
    cells += [form.format(chr(n)) for n in range(1, 128) if n != ord('"') for form in ("{}1", "1{}", "0{}1")]
    cells += ["1_0.0_1", "1e1_0", "1.0_e1", "nan(1)", "Infinity", "1e400", "0." + "3" * 400, "9" * 30]
    path = tmp_path / "a.csv"
    path.write_text("".join(f"1;{cell}\n{cell};1\n" for cell in cells))
    assert compare(database, [whole(path, replace(TIME_AND_VALUE, decimal=decimal))]) > 0.9


def test_damaged_lines_among_plain_ones_keep_their_numbers(database, tmp_path):
    path = tmp_path / "a.csv"
    damaged = [b"", b"1", b"1;2;3", b"1;2;", b"x;2", b"1;\0", b"1\r;2", b"t;v", b"1;inf", b"# note"]
    path.write_bytes(b"".join(b"1;2\r\n" * 20 + line + b"\n" for line in damaged))
    assert 0.9 < compare(database, divided([whole(path, TIME_AND_VALUE)], 500)) < 1


@pytest.mark.parametrize("zone", ["Europe/Berlin", "Australia/Lord_Howe"])
@pytest.mark.parametrize(
    ("pattern", "form", "is_fast"),
    [
        ("%F %T,%f", "iso", True),
        ("%FT%T.%f789+05:45", "iso", True),
        ("%F %H:30", "iso", True),
        ("%F", "iso", True),
        ("%-d/%-m/%Y %-I:%M %p", "dmy", True),
        ("%d.%m.%Y %T.%f789", "dmy", False),
        ("%FT%H+02:%M", "iso", False),
        ("%F %T", "%Y-%m-%d %H:%S:%M", False),
    ],
)
def test_times_are_the_same_while_clocks_change(pattern, form, is_fast, zone, database, tmp_path):
    days = [(2024, 3, 31), (2024, 4, 7), (2024, 10, 27), (1931, 1, 1), (2999, 1, 1)]
    times = [
        datetime(*day, tzinfo=UTC) + timedelta(seconds=n * 297.123457) for day in days for n in range(50)
    ]
    path = tmp_path / "a.csv"
    path.write_text("".join(f"{time:{pattern}};1\n" for time in times))
    layout = replace(TIME_AND_VALUE, time_format=form, timezone=zone, second_pass=((70, 130),))
    assert (compare(database, [whole(path, layout)]) > 0.7) == is_fast


@pytest.mark.parametrize("type_", ["timestamp", "timestamptz", "timestamp_ns"])
@pytest.mark.parametrize("zone", ["", "Europe/Berlin"])
def test_the_time_stamps_of_parquet_are_the_same(type_, zone, database, tmp_path):
    path = tmp_path / "a.parquet"
    time = f"make_timestamp_ns(1729990000000000000 + nullif(i, 7) * 97123457999)::{type_}"
    database.sql(f"select {time}, i / 7 from range(99) r(i)").write_parquet(str(path))
    layout = replace(TIME_AND_VALUE, container="parquet", separator=",", time_format="iso", timezone=zone)
    assert compare(database, [whole(path, layout)]) == 1


@pytest.mark.parametrize("cell", ["a", "a,b", '"', "[1]", "{}", "é", "a\nb", True, None, 1e22, 10**30, [1]])
def test_a_cell_of_json_lines_keeps_its_text_and_its_line(cell, tmp_path):
    path = tmp_path / "a.jsonl"
    path.write_text(json.dumps({"v": cell, "t": 1}) + '\n{"t": 2.5}\n')
    layout = Layout(
        "jsonl", names=("t", "v"), time=(0,), fields=(Field("value", 1, numeric=False, text=True),)
    )
    rows = [(row.sequence, row.value) for row in records_of_file(whole(path, layout), Selection())]
    assert rows == [(0, cell and str(cell)), (1, None)]


@pytest.mark.parametrize(
    ("text", "names"),
    [("1\n\n2\n \n3\n", ("t",)), ("1;2\n" * 9 + "2;" + "x" * 5_000_000 + "\n3;4\n", ("t", "v"))],
    ids=["blank lines in one column", "a row longer than DuckDB's buffer"],
)
def test_extreme_widths(text, names, database, tmp_path):
    path = tmp_path / "a.csv"
    path.write_text(text)
    assert compare(database, [whole(path, replace(TIME_AND_VALUE, names=names, fields=()))]) > 0.5


def test_the_budget_bounds_a_batch(database, tmp_path):
    path = tmp_path / "a.csv"
    path.write_text("1729990000;21.5\n" * 100_000)
    sizes = [
        len(chunk.batch)
        for chunk in scan(database, [whole(path, TIME_AND_VALUE)], BatchSpec(), print, 1 << 20)
    ]
    assert sum(sizes) == 100_000
    assert max(sizes) < 40_000


def test_only_damage_is_blamed_on_the_file(database, tmp_path):
    path = tmp_path / "a.parquet"
    database.sql("select i, i / 7 from range(200000) r(i)").write_parquet(str(path))
    splits = [whole(path, replace(TIME_AND_VALUE, container="parquet", separator=","))]
    with pytest.raises(MemoryError), connect(memory_mb=2) as small:
        list(scan(small, splits, BatchSpec(), print, 1 << 26))
    with path.open("r+b") as file:
        file.write(b"PAR1" + b"\xff" * 99)
    with pytest.raises(BadFile, match="is not readable Parquet"):
        list(scan(database, splits, BatchSpec(), print, 1 << 26))
