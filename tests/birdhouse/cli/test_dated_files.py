"""Files whose names differ only in a date, and which continue each other, are one device."""

import gzip
from pathlib import Path

import pytest

from birdhouse import TableOptions
from gateway.mapreduce.api.job_runs import run, source_of
from gateway.mapreduce.output.copies import COUNT_ALL, COUNT_ONCE
from gateway.sql.job_sql import run_sql
from gateway.tables.ambiguity import Ambiguous
from gateway.tables.checking.time_spans import span_of
from tests.gateway.tables.layouts import layout_of
from tests.gateway.tables.workbooks import csv_file, day_file, table
from tests.launcher import invoke

pytestmark = pytest.mark.smoke


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def counts(**options):
    outcome = run_sql("select device, count(*) from readings group by 1", ["."], TableOptions(**options))
    return dict(map(tuple, outcome.result.table().rows))


def test_a_counter_increases_across_midnight():
    files = [day_file(day) for day in (1, 2, 3)]
    outcome = run(source_of("resample", {"how": "increase", "window": "1d"}), "local", files)
    increases = [(row[0], row[4]) for row in outcome.result.table().rows]
    assert increases == [("meter", 24), ("meter", 24), ("meter", 18)]


@pytest.mark.parametrize(
    ("names", "device"),
    [
        ("pond_2025-03-01.csv pond_2025-03-02.csv", "pond"),
        ("pond_2025-03-01.csv pond.csv", "pond"),
        ("20250301T0000_pond.csv 20250302T0015_pond.csv", "pond"),
        ("pond-01.03.2025-air.csv pond-02.03.2025-air.csv", "pond-air"),
        ("pond_Feb2025.csv pond_March2025.csv", "pond"),
        ("LOG250301.CSV LOG250302.CSV", "LOG"),
        ("box_2001_2025-03-01.csv box_2001_2025-03-02.csv", "box_2001"),
        ("pond/2025/03/01.csv pond/2025/03/02.csv", "pond"),
        ("pond/2025-03-01/air.csv pond/2025-03-02/air.csv", "air"),
    ],
)
def test_the_device_has_the_name_without_the_date(names, device):
    for day, name in enumerate(names.split(), 1):
        day_file(day, name)
    assert counts() == {device: 8}


@pytest.mark.parametrize(
    ("names", "days"),
    [
        (["logger_20240101", "logger_20240102"], [1, 1]),
        (["box_2001", "box_2002"], [1, 2]),
        (["north_2025-03-01", "south_2025-03-02"], [1, 2]),
        (["pond_2025-03-01"], [1]),
    ],
    ids=["serial numbers overlap", "numbers that are not the year", "other names", "one file"],
)
def test_other_files_keep_their_names(names, days):
    for number, (name, day) in enumerate(zip(names, days, strict=True)):
        day_file(day, f"{name}.csv", offset=100 * number)
    assert counts() == dict.fromkeys(names, 4)


@pytest.mark.parametrize(("name", "suffix"), [("2025-03-{day:02}", ""), ("log_2025-03-{day:02}", "/log")])
def test_each_folder_is_a_logger(name, suffix):
    for offset, folder in enumerate(("north", "south")):
        for day in (1, 2):
            day_file(day, f"{folder}/{name}.csv", offset)
    assert counts() == {f"north{suffix}": 8, f"south{suffix}": 8}


def test_the_reading_at_midnight_counts_once_whatever_the_order_and_packing():
    csv_file("pond_2025-03-01.csv", table([24, 12, 0]))
    second = Path(csv_file("second", table([24, 36, 48])))
    Path("pond_2025-03-02.csv.gz").write_bytes(gzip.compress(second.read_bytes()))
    second.unlink()
    csv_file("pond_2025-03-03.csv", table([]))
    assert counts() == {"pond": 5}


@pytest.mark.parametrize(
    ("options", "devices"), [([], {"meter": 8}), (["--device", "{file}"], {"2025-03-01": 4, "2025-03-02": 4})]
)
def test_a_saved_schema_gives_the_same_devices(options, devices):
    day_file(1)
    day_file(2)
    assert invoke(["data", "look", "meter", *options, "--save-schema", ".meter.toml"]).exit_code == 0
    assert counts(schema=".meter.toml") == devices


@pytest.mark.parametrize("hours", [1, 5, 40_000])
def test_the_span_of_a_file_reaches_its_last_whole_row(hours):
    path = Path(csv_file("log.csv", [*table(range(hours)), ["2031-0"]]))
    first_s, last_s = span_of(path, layout_of(path, TableOptions()))
    assert last_s - first_s == 3600 * (hours - 1)


def downloads(folders, *, corrected=0):
    """Three files of one name. The third repeats the second, and continues it."""
    last = table(range(50, 150))
    last[30][-1] += corrected
    for folder, cells in zip(folders.split(), (table(range(50)), table(range(50, 100)), last), strict=True):
        csv_file(f"{folder}/pond.csv", cells)


def test_downloads_that_agree_are_one_device():
    downloads("2025_03 2025_04 2025_05")
    assert counts() == {"pond": 150}
    outcome = run(source_of("count", {}), "local", ["."])
    assert list(map(tuple, outcome.result.table().rows)) == [("pond", 150)]
    assert counts(device="{file}") == {"2025_03/pond": 50, "2025_04/pond": 50, "2025_05/pond": 100}


@pytest.mark.parametrize(
    ("folders", "corrected", "choices"),
    [("2025_03 2025_04 2025_05", 7, [COUNT_ONCE, COUNT_ALL]), ("a b c", 0, ["pond", "{file}"])],
    ids=["corrected", "undated"],
)
def test_doubtful_downloads_stop_even_a_result_by_device(folders, corrected, choices):
    downloads(folders, corrected=corrected)
    for compute in (counts, lambda: run(source_of("count", {}), "local", ["."])):
        with pytest.raises(Ambiguous) as raised:
            compute()
        assert [choice.options.device or choice for choice in raised.value.choices] == choices


@pytest.mark.parametrize("folders", [("siteA", "siteB"), ("2025-03-01", "2025-03-02")])
def test_files_of_one_name_with_other_values_stay_apart(folders):
    for offset, folder in enumerate(folders):
        day_file(1, f"{folder}/log.csv", offset=100 * offset)
    assert counts() == {f"{folder}/log": 4 for folder in folders}
