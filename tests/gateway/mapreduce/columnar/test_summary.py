"""Rows that stay in DuckDB give the results, bad rows and findings of the row reader."""

from math import inf, ldexp
from random import Random

import pytest
from msgspec.structs import replace

from gateway.mapreduce import JobSource
from gateway.mapreduce.columnar import summary
from gateway.mapreduce.compute import examination, findings, input_size, map_attempt, tasks
from gateway.mapreduce.compute.requests import MapRequest, ReduceRequest
from gateway.mapreduce.compute.scratch import DiskScratch
from gateway.mapreduce.inputs.splits import FileGroup, FileSplit
from gateway.tables.database import connect
from gateway.tables.layout import Field, Layout
from tests.gateway.mapreduce.columnar.dirty_tables import NUMBERS, dirty_files
from tests.gateway.mapreduce.scene import IMPORT

CASES = 18
HOURLY = 'Observations().key("device").window("1h")'
QUERIES = [
    HOURLY,
    'Observations("t").key("kind", "device").window("2h", "45min")',
    'Observations("*", "*[01]*", since=1711850000, until=1729999000).window("30min").where(has_reading)',
    'Observations().key("kind").window("1h", timezone="Asia/Kolkata")',
    'Observations().key("device").window("1d", timezone="Europe/Berlin")',
]
LAYOUT = Layout(names=("d", "t", "v"), device=0, time=(1,), fields=(Field("value", 2),), kind_name="t")
START_S = 1_729_987_200


@pytest.fixture
def compare(tmp_path, monkeypatch):
    """Asserts that both paths agree. Returns the records that stayed in DuckDB, and the splits read again."""
    stayed, read_again = [], []
    states_of, write_profiles = map_attempt.states_of, examination._write_profiles

    def counted(groups, *arguments):
        stayed.append(groups.figures["readings"].sum())
        return states_of(groups, *arguments)

    def noted(source, splits, folder):
        read_again.extend(splits)
        write_profiles(source, splits, folder)

    def run(splits, query=HOURLY, budget_bytes=1 << 24):
        monkeypatch.setattr(input_size, "COLUMNAR_BYTES_MIN", inf)
        expected = outcome(query, splits, tmp_path / "rows", budget_bytes)
        monkeypatch.setattr(input_size, "COLUMNAR_BYTES_MIN", 0)
        monkeypatch.delattr(map_attempt.MapAttempt, "_by_records")
        assert outcome(query, splits, tmp_path / "columns", budget_bytes) == expected
        return sum(stayed), read_again

    monkeypatch.setattr(map_attempt, "states_of", counted)
    monkeypatch.setattr(examination, "_write_profiles", noted)
    monkeypatch.setattr(findings, "_SPANS_MAX", 5)
    return run


@pytest.fixture
def _any_groups_pay(monkeypatch):
    monkeypatch.setattr(summary, "GROUP_ROWS_MIN", 0)
    monkeypatch.setattr(summary, "CLEAN_SHARE_MIN", 0)


def outcome(query, splits, folder, budget_bytes):
    text = f"""{IMPORT}
from dataclasses import replace
from gateway.mapreduce.model.query import has_reading, reading
job = {query}.aggregate(rows=Count(), n=(reading, Count()), s=Sum(), m=Mean(), e=MinMax(), reduces=1)
job = replace(job, bad_records_max=1000)
"""
    source, scratch = JobSource("j", "j.py", text), DiskScratch(folder, isolated=False)
    orders = [
        MapRequest(source, split, f"m{n}", budget_bytes=budget_bytes, fingerprints=True)
        for n, split in enumerate(splits)
    ]
    maps = [tasks.map_with_retries(order, scratch) for order in orders]
    assert [task.failure for task in maps if task.failure] == []
    runs = tuple(f"m{n}.0" for n in range(len(maps)))
    assert not tasks.reduce_task(ReduceRequest(source, runs, "r", inf), scratch).failure
    reports = [
        (task.records, task.watermark_s, task.bad_count, [bad.error for bad in task.bad]) for task in maps
    ]
    return (folder / "r").read_bytes(), reports, examination.findings_in(folder, splits, source)


def table(path, rows, layout=LAYOUT):
    path.write_text("".join(";".join(map(str, row)) + "\n" for row in rows))
    return FileSplit(str(path), 0, path.stat().st_size, layout=replace(layout, separator=";"))


def hours(*numbers):
    """Ten rows for each hour."""
    return [["a", START_S + 3600 * hour + 300.25 * n, n / 10] for hour in numbers for n in range(10)]


def group(files):
    first, *others = files
    return FileGroup(first.path, first.start, first.end, layout=first.layout, others=tuple(others))


@pytest.mark.integration
@pytest.mark.sweep(1)
@pytest.mark.usefixtures("_any_groups_pay")
@pytest.mark.parametrize("case", range(CASES))
def test_dirty_tables(seed, case, compare, tmp_path):
    seed = 200_000 + CASES * seed + case
    with connect() as database:
        files = dirty_files(seed, tmp_path, database, damage=True)
    fields = files[0].layout.fields or (Field("value", 6),)
    files = [replace(file, layout=replace(file.layout, units={}, fields=fields)) for file in files]
    compare(Random(seed).choice([files, [group(files)]]), QUERIES[seed % len(QUERIES)])


@pytest.mark.parametrize(
    ("row", "stayed"),
    [
        pytest.param(["a", START_S + 3500, ""], 51, id="an empty cell"),
        pytest.param(["a", START_S + 3500, "NA"], 51, id="a missing value"),
        pytest.param(["a", START_S + 3500, -999], 51, id="a sentinel"),
        pytest.param(["a", 5, 1], 51, id="an odd year"),
        pytest.param(["a", "x", 1], 50, id="a bad time"),
        pytest.param(["a"], 50, id="a short row"),
        pytest.param(["a", START_S + 3500, "1_0"], 40, id="a bad value"),
        pytest.param(["a", START_S, 0], 40, id="a copy"),
        pytest.param(["a", START_S + 9 * 300.25, 7], 40, id="a conflict"),
    ],
)
def test_an_odd_row_affects_only_its_group(row, stayed, compare, tmp_path):
    dirty = table(tmp_path / "a.csv", [*hours(-2, -1, 0), row, *hours(1, 2)])
    newest_first = table(tmp_path / "b.csv", hours(-3, 3)[::-1])
    assert compare([dirty, newest_first]) == (stayed + 20, [])


@pytest.mark.integration
@pytest.mark.parametrize(
    ("rows", "read_again"),
    [
        pytest.param(hours(30), [1, 2], id="in another summary"),
        pytest.param(hours(30)[:1], [1], id="of a group's first row"),
        pytest.param(hours(30)[-1:], [1], id="of a group's last row"),
        pytest.param([*hours(5), *([" a", *row[1:]] for row in hours(5))], [2], id="in another spelling"),
    ],
)
def test_only_splits_that_may_hide_a_copy_are_read_again(rows, read_again, compare, tmp_path):
    tables = [hours(0, 1, 50), hours(2, 30, 31), rows]
    assert (
        compare([table(tmp_path / f"{n}.csv", content) for n, content in enumerate(tables)])[1] == read_again
    )


@pytest.mark.usefixtures("_any_groups_pay")
@pytest.mark.parametrize("decimal", ".,")
def test_numbers_of_any_size_and_spelling(decimal, compare, tmp_path):
    rng = Random(1)
    cells = [[cell] for cell in NUMBERS] + [[2**52 + 1, 2**52 + 2, -(2**52)]]
    cells += [
        [str(ldexp(rng.uniform(-1, 1), n)).replace(".", decimal) for _ in range(9)] for n in range(-70, 70)
    ]
    rows = [[device, START_S + n, cell] for device, own in enumerate(cells) for n, cell in enumerate(own)]
    stayed, _ = compare([table(tmp_path / "a.csv", rows, replace(LAYOUT, decimal=decimal, missing=("2",)))])
    assert stayed > len(rows) / 2


@pytest.mark.parametrize("clock", ["{}", "{}:07", "{}:07.25"])
def test_local_times_stay_except_in_the_repeated_hour(clock, compare, tmp_path):
    rows = [["a", f"2024-10-27 0{hour}:{clock.format(n)}", n] for hour in (0, 1, 2, 3) for n in range(10, 20)]
    layout = replace(LAYOUT, time_format="iso", timezone="Europe/Berlin", second_pass=((26, 30),))
    assert compare([table(tmp_path / "a.csv", rows, layout)]) == (30, [])


@pytest.mark.parametrize(
    "query",
    [
        f'Observations(since={START_S + 1000}, until={START_S + 15_000}).window("1h")',
        'Observations().window("1h", timezone="Asia/Kolkata")',
    ],
)
@pytest.mark.usefixtures("_any_groups_pay")
def test_a_group_across_a_bound_or_a_window_is_divided(query, compare, tmp_path, monkeypatch):
    monkeypatch.setattr(summary, "_interval_s", lambda _: 3600)
    compare([table(tmp_path / "a.csv", hours(*range(-1, 6)))], query)


def test_summaries_resume_after_a_file_in_random_order(compare, tmp_path, monkeypatch):
    monkeypatch.setattr(summary, "_TRIAL_ROWS", 20)
    tables = [hours(3 * n, 3 * n + 1, 3 * n + 2) for n in range(4)]
    Random(1).shuffle(tables[0])
    files = [table(tmp_path / f"{n}.csv", rows) for n, rows in enumerate(tables)]
    assert compare([group(files)], budget_bytes=100) == (60, [])
