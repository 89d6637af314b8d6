"""The sheets of a workbook are read like the files of a folder."""

import pickle
from pathlib import Path

import pytest

from birdhouse import TableOptions
from gateway.mapreduce.api.job_runs import run, source_of
from gateway.sql.job_sql import run_sql
from gateway.tables.ambiguity import Ambiguous
from gateway.tables.opening.locations import input_path, pinned_name
from gateway.tables.opening.sheet_paths import sheet_of, sheet_path
from tests.gateway.tables.workbooks import HEADINGS, NOTES, of_box, rows, table, workbook
from tests.launcher import invoke
from underlay.errors import InputError

pytestmark = pytest.mark.smoke

SUMS = "select device, sum(value) from readings group by 1 order by 1"
MONTHS = {"May": table([1, 2]), "June": table([3, 4])}
TEMPERATURES = table([1, 2], 20, ["time", "temperature"])


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def sql(query, **options):
    return list(map(tuple, run_sql(query, ["rain.xlsx"], TableOptions(**options)).result.table().rows))


def job(name, parameters=None, **options):
    return run(source_of(name, parameters, TableOptions(**options)), "local", ["rain.xlsx"])


def gauge(wet_hour):
    return [HEADINGS, *([time, int(hour in wet_hour)] for time, hour in rows(range(100)))]


@pytest.mark.parametrize(
    ("sheets", "sums"),
    [
        (MONTHS, {"rain": 10}),
        ({"About": NOTES, **MONTHS, "July": [HEADINGS], "Sheet5": []}, {"rain": 10}),
        ({"About": NOTES, "May": table([1, 2])}, {"rain": 3}),
        ({"April": [HEADINGS], "May": table([1, 2])}, {"rain": 3}),
        ({"May": table([1, 2]), "June": [["June"], [], *(row[::-1] for row in table([3, 4]))]}, {"rain": 10}),
        ({"May": table([1, 2, 3]), "June": table([2, 3, 4])}, {"rain": 10}),
        ({"May": table([1, 4]), "Forgotten": table([2, 3])}, {"rain": 10}),
        ({"North": table([1, 2]), "South": table([1, 2], 10)}, {"rain/North": 3, "rain/South": 23}),
        ({"North": table([1, 3, 5]), "South": table([2, 4, 6])}, {"rain/North": 9, "rain/South": 12}),
        ({"North": gauge([7, 8]), "South": gauge([9])}, {"rain/North": 2, "rain/South": 1}),
        ({name: of_box(cells) for name, cells in MONTHS.items()}, {"box": 10}),
        ({"A": of_box(table([1, 2])), "B": of_box(table([1, 2], 10))}, {"A/box": 3, "B/box": 23}),
    ],
    ids=[
        "months",
        "months beside notes and empty sheets",
        "one sheet beside notes",
        "the first sheet has no rows",
        "a title and another order of columns",
        "overlapping rows count once",
        "a sheet fills a gap",
        "loggers with the same times",
        "loggers with their own clocks",
        "gauges that agree on dry days",
        "months with a device column",
        "loggers with one name",
    ],
)
def test_sheets_with_the_same_headings_are_read_together(sheets, sums):
    workbook(sheets)
    assert dict(sql(SUMS)) == sums
    assert sql("select sum(rain) from source") == [(sum(sums.values()),)]
    counted = job("count", {"sum": "rain"}).result.table().rows
    assert {row[0]: row[-1] for row in counted} == sums


@pytest.mark.parametrize(
    "command", [["data", "look"], ["import", "--dry-run"], ["job", "sql", SUMS, "--input"]]
)
def test_each_command_names_the_sheets(command):
    output = invoke([*command, workbook(MONTHS)]).output
    assert "the sheets 'May', 'June' are read together" in " ".join(output.split())


def test_a_sheet_that_is_left_out_is_named():
    workbook({"About": NOTES, **MONTHS})
    (warning,) = job("count").diagnostics
    assert warning.code == "data-skipped"
    assert "but not 'About'" in warning.message


def test_sheets_without_times_are_counted_together():
    birds = [["species", "nests"], ["wren", 2], ["robin", 3]]
    workbook({"Oak": birds, "Ash": birds})
    assert sql("select sum(nests) from source") == [(10,)]


BIRDS = [["species", "nests"], ["wren", 2], ["robin", 3]]
TREES = [["tree", "height"], ["oak", 20], ["ash", 15.5], ["elm", 9]]


@pytest.mark.parametrize("others", [{}, {"More birds": BIRDS}])
def test_different_tables_without_times_are_a_question(others):
    workbook({"Birds": BIRDS, "About": NOTES, "Trees": TREES, **others})
    count = "select count(*) from source"
    with pytest.raises(Ambiguous) as question:
        sql(count)
    answers = [sql(count, sheet=choice.options.sheet) for choice in question.value.choices[:2]]
    assert answers == [[(2 + 2 * len(others),)], [(3,)]]
    result = invoke(["job", "run", "count", "--input", "rain.xlsx"])
    assert result.exit_code == 2
    assert "--sheet Trees" in result.output


@pytest.mark.parametrize(("column", "total"), [("nests", 5), ("height", 44.5)])
def test_a_job_takes_the_only_table_without_times_that_has_its_column(column, total):
    workbook({"Birds": BIRDS, "Trees": TREES})
    (row,) = job("count", {"sum": column}).result.table().rows
    assert row[-1] == total


@pytest.mark.parametrize(
    "notes",
    [
        NOTES,
        [["column", "meaning"], ["species", "English name"], ["nests", "occupied nests"]],
        [["key", "entry"], ["site", "Oak wood"], ["observer", "Ann"], ["year", 2024], ["plots", 4]],
        [],
    ],
)
def test_a_table_without_times_beside_notes_needs_no_question(notes):
    workbook({"Birds": BIRDS, "About": notes})
    assert sql("select sum(nests) from source") == [(5,)]


def test_different_tables_are_a_question():
    workbook({**MONTHS, "Air": TEMPERATURES})
    with pytest.raises(Ambiguous) as question:
        sql(SUMS)
    answers = [sql(SUMS, sheet=choice.options.sheet) for choice in question.value.choices]
    assert answers == [[("rain", 10)], [("rain", 43)], [("rain", 53)]]
    assert sql(SUMS, sheet="*") == [("rain", 53)]
    assert invoke(["import", "--dry-run", "rain.xlsx"]).exit_code == 2


@pytest.mark.parametrize(
    ("parameters", "mean"), [({}, 21.5), ({"kind": "rain"}, 2.5), ({"value": "rain"}, 2.5)]
)
def test_a_job_takes_the_only_table_that_has_its_values(parameters, mean):
    workbook({**MONTHS, "Air": TEMPERATURES})
    (row,) = job("hourly", {"window": "1d", **parameters}).result.table().rows
    assert row[4] == mean


def test_an_unknown_sheet_is_an_error():
    workbook(MONTHS)
    with pytest.raises(InputError, match="Jnue"):
        sql(SUMS, sheet="May/Jnue")


def test_a_stated_device_does_not_mix_loggers():
    workbook({"North": table([1, 2]), "South": table([1, 2], 10)})
    with pytest.raises(InputError, match=r"differ from those of rain.xlsx\[North\]"):
        sql(SUMS, device="box")


def test_a_saved_schema_reads_sheets_that_are_added_later():
    assert invoke(["data", "look", workbook(MONTHS), "--save-schema", "rain.toml"]).exit_code == 0
    workbook({"About": NOTES, **MONTHS, "July": table([5])})
    assert sql(SUMS, schema="rain.toml") == [("rain", 15)]


@pytest.mark.parametrize("name", ["/data/rain.xlsx", "s3://birds/rain.xlsx#size:9,etag:a"])
def test_a_sheet_stays_itself_in_another_process(name):
    book = input_path(name)
    may = sheet_path(book, "May")
    assert len({book, may, sheet_path(book, "June")}) == 3
    for copy in (input_path(pinned_name(may)), pickle.loads(pickle.dumps(may)), may.absolute()):
        assert (copy, sheet_of(copy), isinstance(copy, type(book))) == (may, "May", True)
    assert may.parent == Path(book).parent
