"""A column that a job does not use never stops it, drops a row or changes a value."""

from itertools import cycle, product
from random import Random

import pytest

from gateway.mapreduce import JobFailed
from gateway.mapreduce.compute import input_size
from gateway.sql import job_sql
from gateway.tables.ambiguity import Ambiguous
from gateway.tables.options import TableOptions
from tests.gateway.mapreduce.table_jobs import run, totals
from topologies.rules import check_codes
from underlay.errors import InputError

pytestmark = pytest.mark.integration

# Each table has two files of four rows. A bar separates a column's headings in the two files.
TIMES = [f"2025-{month}-13T0{hour}:00Z" for month in ("05", "06") for hour in range(4)]
USAGE = ["1", "2", "3", "4", "5", "6", "7", "8"]
PARTLY_IN_WH = ["1", "2", "3", "4", "5000", "6000", "7000", "8000"]
TABLES = {
    "wide": {"usage": USAGE},
    "long": {"kind": ["usage"], "value": USAGE},
    "units in headings": {"usage (kWh)|usage (Wh)": PARTLY_IN_WH},
    "units in a column": {"usage": PARTLY_IN_WH, "Unit": ["kWh"] * 4 + ["Wh"] * 4},
}
HEADINGS = [
    *("Sequence", "seq", "t_gen", "Cost", "Remark", "No.", "Species", "status", "wind_direction", "Updated"),
    *("flow (L/s)|flow (kg/h)", "Temp (°C)|Temp (°F)", "note|comment"),
]
CELLS = [
    ["1 of 3", "2 of 3"],
    ["1", "2", ""],
    [""],
    ["0.5", "-", "ERR", "-999"],
    ['"1,234"', '"2,345"'],
    ['"101,104,103"'],
    ['"fog, ""thick"""', "yes"],
    ["03/04/2025", "05/04/2025"],
    ["007", "1e999", "9" * 30],
]
JOBS = [
    ("resample", {"kind": "usage", "how": "sum", "window": "1y"}),
    ("resample", {"value": "usage", "how": "sum", "window": "1y"}),
    ("Observations('usage').value(lambda record: record.value + 0).aggregate(n=Count(), sum=Sum())", {}),
    ("count", {"sum": "usage"}),
]


def written(folder, columns):
    paths = [folder / "may.csv", folder / "june.csv"]
    rows = list(zip(TIMES, cycle(["barn"]), *(cycle(cells) for _, cells in columns), strict=False))
    for n, path in enumerate(paths):
        header = ["time", "device", *(heading.split("|")[-n] for heading, _ in columns)]
        path.write_text("".join(",".join(row) + "\n" for row in (header, *rows[4 * n : 4 * n + 4])))
    return paths


@pytest.fixture(params=["rows", "columns"])
def reader(request, monkeypatch):
    if request.param == "columns":
        monkeypatch.setattr(input_size, "COLUMNAR_BYTES_MIN", 0)


@pytest.mark.parametrize("heading", HEADINGS)
def test_an_unused_column_changes_nothing(tmp_path, monkeypatch, heading):
    random = Random(heading)
    for cells in random.sample(CELLS, 4):
        table = random.choice(list(TABLES.values()))
        job = random.choice(JOBS)
        monkeypatch.setattr(input_size, "COLUMNAR_BYTES_MIN", random.choice([0, 1 << 30]))
        columns = list(table.items())
        name = heading
        if "Unit" in table and "(" not in heading:  # without a unit of its own, `Unit` may describe it
            name = "|".join(f"{part} (EUR)" for part in heading.split("|"))
        columns.insert(random.randint(0, len(columns)), (name, cells))
        assert totals(run(*job, written(tmp_path, columns))) == [(8, 36)], (columns, job)


@pytest.mark.usefixtures("reader")
def test_a_named_column_is_converted(tmp_path):
    for table in ("units in headings", "units in a column"):
        paths = written(tmp_path, [*TABLES[table].items(), ("Cost (EUR)", ["0.5"])])
        assert totals(run(*JOBS[1], paths)) == [(8, 36)]
        assert totals(run("count", {"sum": "Cost"}, paths)) == [(8, 4)]


@pytest.mark.parametrize(
    ("table", "problem", "options"),
    [
        ("units in headings", r'columns=\["usage"\]', ""),
        ("units in a column", "value=usage", "table=TableOptions(columns='value=usage')"),
    ],
)
def test_a_function_gets_a_column_with_several_units_only_converted(tmp_path, table, problem, options):
    job = "Observations(records='rows', {}).value(lambda r: r.fields['usage']).aggregate(n=Count(), s=Sum())"
    paths = written(tmp_path, [*TABLES[table].items(), ("Cost (EUR)", ["0.5"])])
    with pytest.raises(JobFailed, match=problem):
        run(job.format(""), {}, paths)
    assert totals(run(job.format(f"columns=['usage'], units='convert', {options}"), {}, paths)) == [(8, 36)]


@pytest.mark.usefixtures("reader")
@pytest.mark.parametrize("heading", ["state", "value", "state|other", "value (W)|value (kW)"])
def test_a_named_column_beside_the_value_is_converted(tmp_path, heading):
    for units in ([], [("Unit", ["W"])]):
        paths = written(tmp_path, [(heading, ["1"]), *units, *TABLES["units in headings"].items()])
        assert sum(total for _, total in totals(run(*JOBS[1], paths))) == 36


@pytest.mark.parametrize("order", ["Cost Unit Usage", "Usage Unit Cost", "Unit Cost Usage"])
def test_asks_which_of_two_columns_has_the_units(tmp_path, order):
    cells = {"Cost": ["500"], "Unit": ["kWh", "Wh"], "Usage": ["2.5", "3000"]}
    paths = written(tmp_path, [(heading, cells[heading]) for heading in order.split()])
    sums = {"Usage": {"Usage": 22, "Cost": 12010}, "Cost": {"Usage": 4000, "Cost": 2002}}
    for key, column in product(["kind", "value"], sums):
        job = ("resample", {key: column, "how": "sum", "window": "1y"})
        with pytest.raises(Ambiguous) as raised:
            run(*job, paths)
        options = {choice.description: choice.options for choice in raised.value.choices}
        for described, expected in sums[column].items():
            table = options[f"they are the units of {described!r}"]
            assert totals(run(*job, paths, table=table)) == [(8, expected)], (job, table)
    assert totals(run("count", {}, paths)) == [(8,)]


@pytest.mark.parametrize("place", [0, 2])
def test_if_only_files_differ_the_column_before_the_units_asks_and_others_warn(tmp_path, place):
    columns = list(TABLES["units in a column"].items())
    columns.insert(place, ("Cost", ["0.5"]))
    paths = written(tmp_path, columns)
    with pytest.raises(Ambiguous, match="value=usage"):
        run(*JOBS[1], paths)
    outcome = run("count", {"sum": "Cost"}, paths)
    assert totals(outcome) == [(8, 4)]
    notes = [found for found in outcome.diagnostics if "several units" in found.message]
    assert {(note.severity, note.message[-6:]) for note in notes} == {("warning", "'Cost'")}


def test_devices_with_their_own_files_may_differ_in_unit(tmp_path):
    may, june = written(tmp_path, [*TABLES["units in a column"].items(), ("Cost", ["0.5"])])
    june.write_text(june.read_text().replace("barn", "shed"))
    assert totals(run(*JOBS[0], [may, june])) == [(4, 10), (4, 26000)]


@pytest.mark.usefixtures("reader")
@pytest.mark.parametrize(
    ("cells", "units", "expected"),
    [
        (["1", "11"], ["m³", "kWh"], {"m³": 4, "kWh": 44}),
        (["1", "2000"], ["kWh", "Wh"], {"kWh": 12}),
    ],
)
def test_a_sum_has_the_unit_of_its_key(tmp_path, cells, units, expected):
    paths = written(tmp_path, [("usage", cells), ("Unit", units), ("Remark", [""])])
    for readings in ("Observations().value('usage')", "Observations('usage')"):
        result = run(f"{readings}.key('Unit').aggregate(sum=Sum())", {}, paths).result
        assert {key[0]: row["sum"] for key, row in result.rows()} == expected


def test_a_dash_is_no_unit(tmp_path):
    paths = written(tmp_path, [("usage", ["2", "-"]), ("Unit", ["kWh", "-"])])
    assert totals(run(*JOBS[0], paths)) == [(4, 8)]


def test_only_a_used_column_is_checked(tmp_path):
    paths = written(tmp_path, [("usage", USAGE), ("seq", ["1", "2", "3", ""])])
    assert totals(run(*JOBS[0], paths)) == [(8, 36)]
    assert run("gaps", {}, paths).result.bad_records == 2
    assert totals(job_sql.run_sql("select sum(value) from readings", paths, TableOptions())) == [(36,)]
    with pytest.raises(InputError, match="can be 1234"):
        run(*JOBS[0], written(tmp_path, [("usage", ['"1,234"'])]))
    with pytest.raises(InputError, match="cannot convert"):
        run(*JOBS[1], written(tmp_path, [("usage", USAGE), ("Unit", ["m³", "kWh"])]))


def test_compact_dates_reach_back_before_1900(tmp_path):
    (path := tmp_path / "t.csv").write_text("date,usage\n18991230,1\n18991231,3\n19000101,5\n")
    assert totals(run(*JOBS[0], [path])) == [(2, 4), (1, 5)]


def test_a_job_for_lines_is_told_how_to_read_a_table(tmp_path):
    with pytest.raises(JobFailed, match=r"record\.fields"):
        run("wordcount", {}, written(tmp_path, [("usage", USAGE)]))


def test_a_table_without_times_has_no_implausible_ones(tmp_path):
    (boxes := tmp_path / "boxes.csv").write_text("device,habitat\nbarn,wood\nshed,field\n")
    outcome = run("count", {}, [boxes, *written(tmp_path, [("usage", USAGE)])])
    assert "implausible-times" not in {diagnostic.code for diagnostic in outcome.diagnostics}


@pytest.mark.parametrize(
    ("parameters", "text"),
    [({"how": "integral", "until": "2025-06-16"}, "last value held"), ({"how": "increase"}, "restart")],
)
def test_a_held_value_and_a_restart_are_notes(tmp_path, parameters, text):
    _, june = written(tmp_path, [("usage", ["100", "105", "2", "7"])])
    outcome = run("resample", parameters | {"window": "1d"}, [june])
    assert [found.severity for found in outcome.diagnostics if text in found.message] == ["note"]


def test_the_codes_of_removed_warnings_can_be_ignored():
    check_codes(["single-device", "text-as-boolean"], "ignore")
