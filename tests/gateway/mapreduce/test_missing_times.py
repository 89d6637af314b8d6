"""A job that needs no times skips the rows that lack one, however many, and reads a table without any."""

import pytest

from gateway.mapreduce.compute import input_size
from gateway.tables.options import TableOptions
from tests.gateway.mapreduce.table_jobs import run, totals
from tests.gateway.tables.layouts import layout_of
from underlay.errors import InputError

pytestmark = pytest.mark.integration

HEADER = "time,device,species,usage\n"
TIMED = "2025-05-13T00:00Z,barn,wren,1\n2025-05-13T01:00Z,barn,wren,2\n2025-05-13T02:00Z,barn,owl,4\n"
COUNT = ("count", {"sum": "usage", "by": ""})
SUM = ("Observations().value('usage').key('device').aggregate(n=Count(), sum=Sum())", {})


@pytest.fixture(params=["rows", "columns"])
def reader(request, monkeypatch):
    if request.param == "columns":
        monkeypatch.setattr(input_size, "COLUMNAR_BYTES_MIN", 0)


def files(folder, *texts):
    paths = [folder / f"part{n}.csv" for n in range(len(texts))]
    for path, text in zip(paths, texts, strict=True):
        path.write_text(text)
    return paths


def warnings(outcome):
    return [found.code for found in outcome.diagnostics if found.severity == "warning"]


@pytest.mark.usefixtures("reader")
@pytest.mark.parametrize("job", [COUNT, SUM])
@pytest.mark.parametrize(
    "footer",
    [",barn,month so far,7\n,barn,normal for May,80\n", ",barn,,2.3\n", ",barn,,7\n", "NA,barn,owl,8\n"],
)
def test_a_row_without_a_time_is_skipped_with_a_warning(tmp_path, job, footer):
    outcome = run(*job, files(tmp_path, HEADER + TIMED + footer))
    assert totals(outcome) == [(3, 7)]
    assert (outcome.result.bad_records, warnings(outcome)) == (footer.count("\n"), ["bad-records"])
    assert outcome.result.bad[0].error.endswith("part0.csv line 5: the row has no time")


@pytest.mark.usefixtures("reader")
@pytest.mark.parametrize("is_first", [False, True])
def test_any_number_of_rows_without_a_time_does_not_stop_a_job_that_needs_none(tmp_path, is_first):
    untimed = "NA,barn,wren,10\n" * 1500
    paths = files(tmp_path, HEADER + (untimed + TIMED if is_first else TIMED + untimed))
    outcome = run(*COUNT, paths)
    assert (totals(outcome), outcome.result.bad_records) == ([(3, 7)], 1500)


def test_the_warning_counts_the_rows_without_a_time_and_says_how_to_include_them(tmp_path):
    paths = files(tmp_path, HEADER + TIMED * 10 + "05-1,barn,wren,1\n" * 3 + ",barn,wren,1\n" * 50)
    (warning,) = [found for found in run(*COUNT, paths).diagnostics if found.code == "bad-records"]
    assert warning.message.startswith("skipped 53 records (50 of them have no time)")
    assert "t_event=none" in warning.hint


def test_other_bad_rows_keep_their_limit(tmp_path):
    paths = files(tmp_path, HEADER + TIMED * 400 + ",barn,wren,1\n" * 50 + "05-1,barn,wren,1\n" * 101)
    with pytest.raises(InputError, match="'05-1'"):
        run(*COUNT, paths)


@pytest.mark.usefixtures("reader")
@pytest.mark.parametrize(("job", "missing"), [(COUNT, ""), (SUM, "NA")])
def test_the_rows_of_a_file_without_any_time_count_and_are_neither_copies_nor_conflicts(
    tmp_path, job, missing
):
    untimed = "".join(f"{missing},barn,wren,{usage}\n" for usage in (10, 10, 30))
    outcome = run(*job, files(tmp_path, HEADER + untimed, HEADER + TIMED))
    assert (totals(outcome), warnings(outcome)) == ([(6, 57)], [])


def test_a_table_without_a_column_of_times_is_read_without_its_total(tmp_path):
    assert totals(run(*COUNT, files(tmp_path, "species,usage\nwren,1\nowl,2\nwren,4\nTotal,7\n"))) == [(3, 7)]


@pytest.mark.usefixtures("reader")
def test_lines_that_are_not_data_stay_out_of_a_file_without_any_time(tmp_path):
    lines = [
        *(",,,kWh\n", ",,,\n", "-,-,-,-\n", ",Exported by the station,,\n", "NA,barn,wren\n"),
        *(",Total,,15\n", "NA,barn,Mean,3.75\n"),
    ]
    untimed = HEADER + "NA,barn,owl,8\n" * 20 + "".join(lines)
    assert totals(run(*COUNT, files(tmp_path, untimed, HEADER + TIMED))) == [(23, 167)]


@pytest.mark.parametrize("missing", ["NA,NA", ",22"])
def test_a_job_with_windows_skips_the_rows_of_a_file_without_times(tmp_path, missing):
    header = "site,date,hour,species\n"
    untimed = header + f"lake,{missing},wren\n" * 9
    paths = files(tmp_path, untimed, header + "wood,20230603,21,owl\nwood,20230603,22,owl\n")
    outcome = run("count", {"window": "1h"}, paths)
    assert (totals(outcome), outcome.result.bad_records) == ([(1,), (1,)], 9)
    assert any("part0.csv line 2" in found.message for found in outcome.diagnostics)
    assert totals(run("count", {"by": ""}, paths)) == [(11,)]


def test_a_job_with_windows_refuses_an_input_without_any_time(tmp_path):
    with pytest.raises(InputError, match="'NA'"):
        run("count", {"window": "1h"}, files(tmp_path, HEADER + "NA,barn,wren,1\n"))


def test_the_format_comes_from_the_first_times_that_are_written(tmp_path):
    (path,) = files(tmp_path, HEADER + "NA,barn,wren,1\n" * 1200 + "05/13/2025 06:00,barn,owl,2\n")
    assert layout_of(path, TableOptions()).time_format == "mdy"
