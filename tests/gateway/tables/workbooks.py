"""Writes workbooks and daily files of rain gauges."""

from datetime import UTC, datetime, timedelta
from pathlib import Path

import xlsxwriter

HEADINGS = ["time", "rain"]
NOTES = [["Rain in the garden"], ["Read by", "Ann"]]
START = datetime(2025, 3, 1, tzinfo=UTC)


def rows(hours, offset=0):
    """A row for each hour since `START`. Its value is the hour, plus `offset`."""
    return [[f"{START + timedelta(hours=hour):%Y-%m-%dT%H:%MZ}", hour + offset] for hour in hours]


def table(hours, offset=0, headings=HEADINGS):
    return [headings, *rows(hours, offset)]


def of_box(cells):
    return [["device", *cells[0]], *(["box", *row] for row in cells[1:])]


def workbook(sheets, name="rain.xlsx"):
    with xlsxwriter.Workbook(name) as book:
        for title, cells in sheets.items():
            sheet = book.add_worksheet(title)
            for number, row in enumerate(cells):
                sheet.write_row(number, 0, row)
    return name


def csv_file(name, cells):
    path = Path(name)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("".join(",".join(map(str, row)) + "\n" for row in cells))
    return name


def day_file(day, name="meter/2025-03-{day:02}.csv", offset=0):
    """Four readings of a day in March."""
    return csv_file(name.format(day=day), table(range(24 * day - 24, 24 * day, 6), offset))
