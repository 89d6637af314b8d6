"""A time that is spread over several columns gives the same readings as one in a single column."""

from datetime import UTC, datetime

import pytest

from gateway.tables.columns.views import Wanted
from gateway.tables.opening.blocks import blocks
from gateway.tables.options import TableOptions
from gateway.tables.parsing.rows import Reading, readings
from gateway.tables.parsing.times import moment_of
from gateway.tables.selection import layouts_for

# The first rows show neither the order of day and month, nor whether the months' names are short.
MOMENTS = [datetime(2005, 5, day, day + 7, tzinfo=UTC) for day in range(1, 13)]
MOMENTS.append(datetime(2005, 6, 24, 15, tzinfo=UTC))


def read(tmp_path, lines, *, needs_time=True, **options):
    """The times of the readings, and the codes of the diagnostics."""
    path = tmp_path / "log.csv"
    path.write_text(f"{lines[0]},temperature\n" + "".join(f"{line},3.5\n" for line in lines[1:]))
    (layout,) = layouts_for([path], TableOptions(**options), wanted=Wanted(time=needs_time))
    rows = readings(layout, blocks(path, layout), Reading, lambda *why: pytest.fail(str(why)))
    moments = [datetime.fromtimestamp(row.t_event, UTC) for row in rows if row.kind == "temperature"]
    return moments, [diagnostic.code for diagnostic in layout.diagnostics]


def table(headings, pattern):
    return [headings, *(f"{moment:{pattern}}" for moment in MOMENTS)]


@pytest.mark.parametrize("year", ["%Y", "%y", ""])
@pytest.mark.parametrize("month", ["%-m", "%b", "%B"])
@pytest.mark.parametrize(
    ("headings", "pattern"),
    [
        ("Date,Time", "%-d,%H:%M:%S"),
        ("Day,Time", "%d,%H:%M"),
        ("Time,Date", "%I:%M %p,%-d"),
        ("Date,Time,Half", "%-d,%I:%M,%p"),
        ("Day,Date,Time", "%a,%-d,%H:%M:%S.000"),
        ("Date,Hour", "%-d,%-H"),
        ("Date,Hour,Minute", "%-d,%-H,%-M"),
    ],
)
def test_parts_are_joined(tmp_path, year, month, headings, pattern):
    if year:
        headings, pattern = f"{headings},Year", f"{pattern},{year}"
    moments, codes = read(tmp_path, table(f"Month,{headings}", f"{month},{pattern}"))
    assert moments == [moment.replace(year=2005 if year else 1900) for moment in MOMENTS]
    assert ("year-guessed" in codes) == (not year)


@pytest.mark.parametrize(
    "options",
    [
        {"time_format": "%b %d %H:%M from 2005-05"},
        {"time_format": "%b %d %H:%M from 2005-05", "columns": "t_event=Month+Date+Time"},
    ],
)
def test_the_year_can_be_stated(tmp_path, options):
    moments, codes = read(tmp_path, table("Month,Date,Time", "%b,%d,%H:%M"), **options)
    assert moments == MOMENTS
    assert "year-guessed" not in codes


@pytest.mark.parametrize("heading", ["Date", "Day"])
@pytest.mark.parametrize("date", ["%F", "%Y%m%d", "%d.%m.%Y"])
@pytest.mark.parametrize("time", [{}, {"Hour": "%-H"}, {"Time": "%H:%M"}])
@pytest.mark.parametrize(
    "others", [{"Month": "%-m"}, {"Month": "%Y-%m"}, {"mm": "3"}, {"Year": "%Y", "Month": "%m"}]
)
def test_a_whole_date_is_not_joined_to_its_month(tmp_path, heading, date, time, others):
    expected = MOMENTS if time else [moment.replace(hour=0) for moment in MOMENTS]
    for columns in ({heading: date} | time | others, others | time | {heading: date}):
        assert read(tmp_path, table(",".join(columns), ",".join(columns.values())))[0] == expected


@pytest.mark.parametrize(
    ("headings", "pattern"),
    [("Date", "%-d"), ("Year,Date", "%Y,%-d"), ("Month,Date", "%-m,%-d")],
)
def test_millimetres_of_rain_do_not_change_the_times(tmp_path, headings, pattern):
    without_rain, _ = read(tmp_path, table(headings, pattern))
    assert read(tmp_path, table(f"mm,{headings}", f"3,{pattern}"))[0] == without_rain


def test_parts_may_be_floats(tmp_path):
    assert read(tmp_path, table("Year,Month,Date,Hour", "%Y.0,%-m.0,%-d.0,%-H.0"))[0] == MOMENTS


def test_a_stated_format_of_one_column_holds(tmp_path):
    moments, _ = read(tmp_path, ["Month,Date", "Jun,14"], time_format="%d from 2005-06")
    assert moments == [datetime(2005, 6, 14, tzinfo=UTC)]


@pytest.mark.parametrize("needs_time", [True, False])
@pytest.mark.parametrize(("row", "day"), [("Feb,29,10:00", "1904-02-29"), ("Feb,28,24:00", "1900-03-01")])
def test_a_leap_day_gets_a_leap_year(tmp_path, needs_time, row, day):
    moments, codes = read(tmp_path, ["Month,Date,Time", row, "Mar,2,10:00"], needs_time=needs_time)
    assert [f"{moment:%F}" for moment in moments] == [day, f"{day[:4]}-03-02"]
    assert ("year-guessed" in codes) == needs_time


def test_all_files_get_the_same_year(tmp_path):
    for month in ("Jan", "Feb"):
        (tmp_path / f"{month}.csv").write_text(f"Month,Date,temperature\n{month},29,3.5\n")
    layouts = layouts_for(sorted(tmp_path.iterdir()), TableOptions())
    assert [moment_of("Jan 29", layout.time_format).year for layout in layouts] == [1904, 1904]


@pytest.mark.parametrize(
    ("cell", "pattern"),
    [
        ("12/31  24:00:00", "%m/%d %H:%M:%S from 2024-01"),
        ("31 24:00", "%d %H:%M from 2024-12"),
        ("24 12 31 24", "%y %m %d %H"),
        ("2024 366 2400", "%Y %j %H%M"),
        ("24:00", "%H:%M on 2024-12-31"),
    ],
)
def test_hour_24_ends_the_day(cell, pattern):
    assert moment_of(cell, pattern).isoformat() == "2025-01-01T00:00:00"


@pytest.mark.parametrize("cell", ["24:00:01", "24:30:00", "25:00:00"])
def test_no_time_follows_the_end_of_the_day(cell):
    with pytest.raises(ValueError, match=cell):
        moment_of(cell, "%H:%M:%S")


@pytest.mark.parametrize(
    ("headings", "cells"), [("MM,Month", "5,Mai"), ("Month,MM", "May,5"), ("Mo,Month", "5,May")]
)
def test_a_second_column_of_months_changes_nothing(tmp_path, headings, cells):
    moments, _ = read(tmp_path, [f"YYYY,{headings},DD,hh,mm", f"2005,{cells},14,10,30"])
    assert moments == [datetime(2005, 5, 14, 10, 30, tzinfo=UTC)]


@pytest.mark.parametrize("time", ["Hour", "Time"])
@pytest.mark.parametrize(("heading", "value"), [("mm", 0), ("mm", 2.5), ("mm", 13), ("DD", 270)])
def test_a_measurement_before_the_date_is_no_part_of_it(tmp_path, time, heading, value):
    hour = {"Hour": "10", "Time": "10:00"}[time]
    lines = [f"{heading},Year,Month,Day,{time}", f"3,2005,5,14,{hour}", f"{value},2005,5,15,{hour}"]
    assert read(tmp_path, lines)[0] == [datetime(2005, 5, day, 10, tzinfo=UTC) for day in (14, 15)]
