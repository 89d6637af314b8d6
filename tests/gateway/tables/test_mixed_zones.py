"""A time without a zone among times with an offset raises a question, wherever it is."""

import gzip
import json
from datetime import UTC, datetime
from pathlib import Path

import duckdb
import pytest
import xlsxwriter

from gateway.tables.ambiguity import Ambiguous
from gateway.tables.columns.views import Wanted
from gateway.tables.options import TableOptions
from gateway.tables.selection import layouts_for

START_S = 1_747_180_800
ROWS = 1400


@pytest.fixture(autouse=True)
def _in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def times(usual, odd, odd_row=1200, count=ROWS, form="%FT%T"):
    moments = (datetime.fromtimestamp(START_S + 60 * n, UTC) for n in range(count))
    return [moment.strftime(form) + (odd if n == odd_row else usual) for n, moment in enumerate(moments)]


def written(cells, header="time,level\n", row="{time},{level}\n", name="t.csv", encoding="utf-8"):
    rows = (row.format(time=cell, level=n % 7 - 3) for n, cell in enumerate(cells))
    Path(name).write_bytes((header + "".join(rows)).encode(encoding))
    return Path(name)


def offered_zones(*paths, **options):
    try:
        layouts_for(paths, TableOptions(**options))
    except Ambiguous as stop:
        return [choice.options.timezone for choice in stop.choices]
    return []


def packed(cells):
    Path("t.csv.gz").write_bytes(gzip.compress(written(cells).read_bytes()))
    return Path("t.csv.gz")


def parquet(cells):
    written(cells)
    duckdb.sql("copy (from read_csv('t.csv', types = {'time': 'varchar'})) to 't.parquet'")
    return Path("t.parquet")


def workbook(cells):
    with xlsxwriter.Workbook("t.xlsx") as book:
        sheet = book.add_worksheet()
        for n, row in enumerate([("time", "level"), *((cell, 1) for cell in cells)]):
            sheet.write_row(n, 0, row)
    return Path("t.xlsx")


def json_list(cells):
    Path("t.json").write_text(json.dumps([{"time": cell, "level": 1} for cell in cells]))
    return Path("t.json")


FORMS = {
    "CSV": written,
    "time last": lambda cells: written(cells, "level,time\n", "{level},{time}\n"),
    "date and time": lambda cells: written([cell.replace("T", ",") for cell in cells], "date,time,level\n"),
    "blanks": lambda cells: written(cells, "time level\n", "{time}  {level}\n"),
    "quoted": lambda cells: written(cells, "note,time,level\r\n", '"a, b","{time}",{level}\r\n'),
    "notes of two lines": lambda cells: written(cells, "time,level,note\n", '{time},{level},"a\nb"\n'),
    "carriage returns": lambda cells: written(cells, "time,level\r", "{time},{level}\r"),
    "UTF-16": lambda cells: written(cells, encoding="utf-16"),
    "later header": lambda cells: written(
        cells[1100:], written(cells[:1100]).read_text() + "level,time\n", "{level},{time}\n"
    ),
    "JSON lines": lambda cells: written(cells, "", '{{"a": {{"time": "{time}"}}, "level": {level}}}\n'),
    "JSON": json_list,
    "gzip": packed,
    "Parquet": parquet,
    "workbook": workbook,
}


@pytest.mark.parametrize("write", FORMS.values(), ids=FORMS)
def test_every_format_is_searched(write):
    assert offered_zones(write(times("+02:00", ""))) == ["UTC+02:00", "UTC"]
    assert offered_zones(write(times("", "+02:00"))) == ["UTC+02:00", "UTC"]
    assert offered_zones(write(times("+02:00", "+01:00"))) == []


@pytest.mark.parametrize("odd_row", [0, 31_234, 59_999])
@pytest.mark.parametrize(("usual", "odd"), [("-05", ""), ("", "-05")])
def test_the_place_in_a_large_file_does_not_matter(usual, odd, odd_row):
    path = written(times(usual, odd, odd_row, count=60_000))
    path.write_bytes(path.read_bytes().rstrip())
    assert offered_zones(path) == ["UTC-05:00", "UTC"]


@pytest.mark.parametrize("zone", ["+0100", ".25+01:00", " CET", " Africa/Lagos"])
def test_every_notation_of_a_zone_is_found(zone):
    assert offered_zones(written(times("", zone, form="%d.%m.%Y %T"))) == ["UTC+01:00", "UTC"]


def test_summer_time_counts_after_a_winter_in_utc():
    cells = times("+00:00", "")
    cells[1300] = cells[1300].replace("+00", "+01")
    assert offered_zones(written(cells)) == ["UTC+01:00", "UTC"]


@pytest.mark.parametrize("zone", ["Z", "+00:00"])
def test_among_times_in_utc_it_is_an_assumption(zone):
    (layout,) = layouts_for([written(times(zone, ""))], TableOptions())
    assert [diagnostic.code for diagnostic in layout.diagnostics] == ["utc-assumed"]


@pytest.mark.parametrize(
    ("header", "row"),
    [
        pytest.param("time,level,local time\n", "{time},{level},2025-05-14 10:00\n", id="another column"),
        pytest.param("2025-05-14 10:00,export\n\ntime,level\n", "{time},{level}\n", id="a title"),
        pytest.param("time,level\n2025-05-13T23:59\n", "{time},{level}\n", id="a row cut in its time"),
    ],
)
def test_other_times_without_a_zone_raise_no_question(header, row):
    assert offered_zones(written(times("+02:00", "+02:00"), header, row)) == []


def test_only_the_file_with_both_kinds_of_time_is_named():
    paths = [written(times("+02:00", odd), name=f"{n}.csv") for n, odd in enumerate(["+02:00", "", "+02:00"])]
    with pytest.raises(Ambiguous) as stop:
        layouts_for(paths, TableOptions())
    assert stop.value.file == "1.csv"


def test_a_stated_zone_or_a_job_without_times_needs_no_answer():
    path = written(times("+02:00", ""))
    assert offered_zones(path, timezone="Europe/Berlin") == []
    assert layouts_for([path], TableOptions(), wanted=Wanted(time=False))
