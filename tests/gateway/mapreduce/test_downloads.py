"""Which rows are downloads of one log, and the question about downloads that agree only in part."""

from pathlib import Path
from random import Random

import pytest

from gateway.imports.client.checking import InputFiles
from gateway.mapreduce import JobSource
from gateway.mapreduce.api.job_runs import run, source_of
from gateway.mapreduce.executors.local import run_local
from gateway.tables.ambiguity import Ambiguous
from gateway.tables.options import TableOptions
from tests.gateway.imports.client.pipeline import read_and_sort
from tests.gateway.mapreduce.downloads import MAPPER, SUM, job, json_lines, sql, table, write
from underlay.errors import InputError

pytestmark = pytest.mark.integration

ROWS = "select count(*) from source"
GATES = {"north.csv": (0, 3, 5, 9, 12, 14, 20, 23), "south.csv": (0, 4, 5, 9, 13, 14, 22, 23)}


@pytest.fixture(autouse=True)
def _in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def log(text):
    """Write a table from rows such as `10:4`, which has the hour 10 and 4 mm of rain."""
    rows = (row.split(":") for row in text.split())
    return write({"a.csv": table("rain", *(f"{int(hour):02},{rain}" for hour, rain in rows))})


def gates(header="site,rain", cells="park,1"):
    return write({name: table(header, *(f"{n:02},{cells}" for n in hours)) for name, hours in GATES.items()})


def imported(paths, options=None, *, keep_conflicts=False):
    """The number of readings that an import would store."""
    inputs = InputFiles(paths, options or TableOptions(), keep_conflicts=keep_conflicts)
    _, readings = read_and_sort(inputs, Path())
    list(inputs.diagnostics(1))
    return sum(part.count_readings() for part in readings.ordered(distinct=True))


def answers(count):
    """The result of each answer to the question that `count` raises without parameters."""
    with pytest.raises(Ambiguous) as caught:
        count({})
    return [count(choice.parameters) for choice in caught.value.choices]


@pytest.mark.parametrize(
    ("rows", "count"),
    [
        pytest.param("3:4 2:2 1:1 4:3 3:4 2:2", 4, id="newest first"),
        pytest.param("3:4 2:2 1:1 5:6 4:3 3:4", 5, id="newest first with one shared instant"),
        pytest.param("1:5 2:5 1:5 2:5 1:5 2:5", 2, id="a constant table three times"),
        pytest.param("1:1 2:2 3:3 2:2 3:3 4:4 3:3 4:4 5:5", 5, id="a sliding window"),
        pytest.param("1:1 2:2 2:2 1:1 2:2 2:2", 3, id="two tips in both downloads"),
        pytest.param(" ".join(f"{n}:10" for n in sorted([*range(20), 9])), 21, id="equal neighbours"),
        pytest.param("1:1 2:2 4:4 3:3 5:5", 5, id="a late row"),
        pytest.param("1:1 2:2 3:3 1:4 2:5 3:6", 6, id="no equal row"),
    ],
)
def test_rows_that_count(rows, count):
    paths = log(rows)
    assert job("count", {}, paths) == sql(ROWS, paths) == imported(paths) == count


@pytest.mark.parametrize(
    ("rows", "once", "every"),
    [
        pytest.param("1:1 2:2 4:4 1:1 2:2 3:3 4:4", 4, 7, id="a download that fills a gap"),
        pytest.param("1:2 2:2 3:2 2:2 4:2", 4, 5, id="a late tip"),
        pytest.param("1:1 2:2 1:1 2:2 2:2", 3, 5, id="a download that ends between two tips"),
        pytest.param("1:1 2:1 3:2 4:3 1:1 2:4 3:5 4:6", 7, 8, id="a clock that was reset"),
    ],
)
def test_downloads_of_one_file_that_agree_in_part_are_a_question(rows, once, every):
    paths = log(rows)
    assert answers(lambda parameters: job("count", parameters, paths)) == [once, every]
    assert answers(lambda parameters: sql(ROWS, paths, parameters))[1] == every
    with pytest.raises(Ambiguous, match="step back"):
        imported(paths)
    assert imported(paths, keep_conflicts=True) == once


@pytest.mark.parametrize("times", [range(12), [f"10:{n:02}:00" for n in range(12)]], ids=["seconds", "clock"])
def test_times_without_dates_make_no_downloads(times):
    paths = write(
        {"a_2025-03-01.csv": "time,load\n" + "".join(f"{time},{n}.5\n" for n, time in enumerate(times)) * 3}
    )
    assert job("count", {}, paths) == sql(ROWS, paths) == 36


@pytest.mark.parametrize("is_sorted", [False, True], ids=["shuffled", "sorted by value"])
@pytest.mark.sweep(3)
def test_a_table_in_another_order_keeps_its_equal_rows(seed, is_sorted):
    rng = Random(seed)
    rows = [f"{rng.randrange(24):02},{rng.randrange(3)}" for _ in range(300)]
    if is_sorted:
        rows.sort(key=lambda row: (row[-1], row))
    paths = write({"a.csv": table("rain", *rows)})
    assert job("count", {}, paths) == sql(ROWS, paths) == 300


@pytest.mark.parametrize("values", ["5555", "5556"], ids=["equal", "partly equal"])
def test_the_hour_that_local_times_have_twice_is_a_question_about_the_zone(values):
    times = ["02:00", "02:30", "02:00", "02:30"]
    rows = ["01:30,1", *map(",".join, zip(times, values, strict=True)), "03:00,1"]
    paths = write({"a.csv": "time,rain\n" + "".join(f"2025-10-26 {row}\n" for row in rows)})
    with pytest.raises(Ambiguous, match="--timezone"):
        job("resample", SUM, paths)
    outcome = run(source_of("count", {}, TableOptions(timezone="Europe/Berlin")), "local", paths)
    assert outcome.result.records == 6


def test_an_appended_event_log_may_have_a_further_column():
    songs = [(10 + n, {"Common name": "Wren", "Confidence": n / 8}) for n in range(4)]
    paths = write(
        {"a.jsonl": json_lines(*songs[:3], *((hour, row | {"note": "x"}) for hour, row in songs[1:]))}
    )
    assert job("count", {}, paths) == 4


@pytest.mark.parametrize(
    ("header", "cells"),
    [("site,rain", "park,1"), ("site,Common name,Confidence", "park,Wren,0.5")],
    ids=["readings", "events"],
)
def test_each_answer_about_two_files_of_one_site_gives_its_result(header, cells):
    paths = gates(header, cells)
    assert answers(lambda parameters: job("count", parameters, paths)) == [11, 16]
    assert answers(lambda parameters: sql(ROWS, paths, parameters)) == [11, 16]
    with pytest.raises(Ambiguous, match="agree only in part") as caught:
        imported(paths)
    choices = caught.value.choices
    assert [imported(paths, one.options, keep_conflicts=bool(one.switches)) for one in choices] == [11, 16]


def test_sums_and_mappers_take_both_answers():
    paths = gates()

    def mapped(parameters):
        return dict(run_local(JobSource("j", "j.py", MAPPER.text, parameters), paths).rows())["rain"]

    def sums(parameters):
        return [
            row[-1]
            for row in run(source_of("resample", SUM | parameters), "local", paths).result.table().rows
        ]

    assert answers(mapped) == [11, 16]
    assert answers(sums) == [[11], [8, 8]]
    by_file = "select sum(rain) from source where filename = 'south.csv'"
    assert answers(lambda parameters: sql(by_file, paths, parameters)) == [3, 8]


def test_extremes_need_no_answer():
    paths = gates()
    assert sql("select max(rain) from source", paths) == sql("select distinct rain from source", paths) == 1
    text = "from gateway.mapreduce import *\njob = Observations().aggregate(top=Max())"
    assert [row["top"] for _, row in run_local(JobSource("j", "j.py", text), paths).rows()] == [1]


def test_an_import_is_not_offered_a_device_that_the_table_refuses():
    with pytest.raises(Ambiguous, match="one file in the order of time") as caught:
        imported(gates("device,rain"))
    assert [choice.switches for choice in caught.value.choices] == [("keep_conflicts",)]


def test_an_import_that_replaces_is_not_offered_to_keep_conflicts():
    with pytest.raises(InputError, match="a file of its own") as caught:
        InputFiles(gates(), TableOptions(), keep_conflicts=False, replaces=True)
    assert not isinstance(caught.value, Ambiguous)


def test_a_corrected_export_without_a_device_column_does_not_count_twice_unasked():
    days = {"may.csv": range(1, 21), "june.csv": range(11, 29)}
    texts = {name: "".join(f"2025-05-{day:02},{day}\n" for day in own) for name, own in days.items()}
    texts["june.csv"] = texts["june.csv"].replace(",15\n", ",16\n")
    paths = write({name: f"time,rain\n{text}" for name, text in texts.items()})
    for count in (lambda: sql("select sum(rain) from source", paths), lambda: imported(paths)):
        with pytest.raises(Ambiguous, match="overlap, but have no device column"):
            count()
