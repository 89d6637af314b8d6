"""The project's sample tables, varied in the ways in which people and loggers save them.

A variation changes a `Sheet`. Each one is applied alone to a few samples, and then in seeded combinations.
"""

import csv
import io
import json
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from functools import partial
from random import Random

from tests.compat.comparison.cases import SEED, Case
from tests.matrix import tables as matrix
from tests.releases import REPOSITORY

READERS = ("data look", "import", "job with times", "job without times", "job that counts rows")
ROWS_MAX = 24
SAMPLES_PER_VARIATION = 3
COMBINATIONS = 80


@dataclass
class Sheet:
    """A table, and how to save it. A time is a `datetime`, a value a float, and any other cell a text."""

    headings: list[str]
    rows: list[list]
    time_at: int
    values_at: list[int]
    time_format: str = "%Y-%m-%d %H:%M:%S"
    above: list[list] = field(default_factory=list)
    below_headings: list[list] = field(default_factory=list)
    footer: list[list] = field(default_factory=list)
    separator: str = ","
    decimal: str = "."
    quoting: int = csv.QUOTE_MINIMAL
    line_end: str = "\n"
    has_last_line_end: bool = True
    has_cut_line: bool = False
    padding_bytes: int = 0
    encoding: str = "utf-8"
    is_json: bool = False
    options: dict[str, str] = field(default_factory=dict)
    """The `TableOptions` that its reader is given."""

    def content(self) -> bytes:
        return self._unpadded() + bytes(self.padding_bytes)

    def _unpadded(self) -> bytes:
        text = io.StringIO()
        if self.is_json:
            for row in (*self.rows, *self.footer):
                cells = [cell if isinstance(cell, float) else self._text(cell) or None for cell in row]
                print(json.dumps(dict(zip(self.headings, cells, strict=False))), file=text)
        else:
            writer = csv.writer(
                text, delimiter=self.separator, quoting=self.quoting, lineterminator=self.line_end
            )
            for row in (*self.above, self.headings, *self.below_headings, *self.rows, *self.footer):
                writer.writerow(map(self._text, row))
        if self.has_cut_line:
            return text.getvalue()[:-4].encode(self.encoding)
        if self.has_last_line_end:
            return text.getvalue().encode(self.encoding)
        return text.getvalue().rstrip("\r\n").encode(self.encoding)

    def _text(self, cell) -> str:
        if isinstance(cell, float):
            return f"{cell:g}".replace(".", self.decimal)
        if isinstance(cell, datetime):
            return cell.strftime(self.time_format.replace("%s", str(int(cell.timestamp()))))
        return cell


def cases() -> Iterator[Case]:
    for sample, names in _recipes():
        sheet = SAMPLES[sample]()
        random = Random(f"{SEED} {sample} {names}")
        for name in names:
            (VARIATIONS | SINGLE_VARIATIONS)[name](sheet, random)
        for reader in READERS:
            yield Case(
                reader, frozenset([f"sample: {sample}", *names]), sheet.content(), {"options": sheet.options}
            )


def _recipes() -> Iterator[tuple[str, list[str]]]:
    """A sample and the names of its variations, in the order of `VARIATIONS`."""
    for sample in SAMPLES:
        yield sample, []
    for name in VARIATIONS:
        for sample in Random(f"{SEED} {name}").sample(list(SAMPLES), SAMPLES_PER_VARIATION):
            yield sample, [name]
    for name in SINGLE_VARIATIONS:
        yield "nursery", [name]
    random = Random(SEED)
    for _ in range(COMBINATIONS):
        # Two variations of one family, such as two separators, would undo each other.
        families = random.sample(list(FAMILIES), random.choice([2, 3]))
        chosen = [f"{family}: {random.choice(list(FAMILIES[family]))}" for family in families]
        yield random.choice(list(SAMPLES)), [name for name in VARIATIONS if name in chosen]


# Samples


def _of_file(path, time_heading, time_format, value_headings, separator=",", decimal=".", only=()):
    """A sample file. With `only`, it has just these columns."""
    with (REPOSITORY / path).open(encoding="utf-8", newline="") as file:
        records = list(csv.DictReader(file, delimiter=separator))[:ROWS_MAX]
    for record in records:
        if time_format == "%s":
            record[time_heading] = datetime.fromtimestamp(int(record[time_heading]), UTC)
        else:
            record[time_heading] = datetime.strptime(record[time_heading], time_format).replace(tzinfo=UTC)
        for heading in value_headings:
            if record[heading]:
                record[heading] = float(record[heading].replace(decimal, "."))
    sheet = _of_records(records, list(only or records[0]), time_heading, value_headings)
    sheet.time_format, sheet.separator, sheet.decimal = time_format, separator, decimal
    return sheet


def _of_matrix(shape):
    table = matrix.generate(shape, 2024, Random(SEED))
    records, value_headings = [], set()
    for row in table.rows[:ROWS_MAX]:
        record = {table.time_heading: datetime.fromtimestamp(row.time_s, UTC)}
        for heading, cell in row.cells.items():
            if isinstance(cell, int | float):
                value_headings.add(heading)
                record[heading] = float(cell)
            else:
                record[heading] = cell or ""
        records.append(record)
    return _of_records(records, list(records[0]), table.time_heading, value_headings)


def _of_records(records, headings, time_heading, value_headings):
    rows = [[record[heading] for heading in headings] for record in records]
    values_at = [at for at, heading in enumerate(headings) if heading in value_headings]
    return Sheet(headings, rows, headings.index(time_heading), values_at)


_ISO = "%Y-%m-%dT%H:%M:%SZ"
_NURSERY = partial(_of_file, "tests/topologies/laws/inputs/nursery.csv", "time", _ISO)
SAMPLES = {
    "garden": partial(
        _of_file,
        "examples/garden.csv",
        "Time",
        "%d.%m.%Y %H:%M",
        ["Temperature (°C)", "Humidity (%)"],
        ";",
        ",",
    ),
    "readings": partial(_of_file, "tests/compat/inputs/readings.csv", "t_event", "%s", ["value"]),
    "one series": partial(
        _of_file, "tests/compat/inputs/readings.csv", "t_event", "%s", ["value"], only=["t_event", "value"]
    ),
    "visits": partial(_of_file, "tests/compat/inputs/visits.csv", "time", _ISO, []),
    "nursery": partial(_NURSERY, ["CO2 (ppm)", "Pressure (hPa)"]),
    **{shape: partial(_of_matrix, shape) for shape in matrix.SHAPES},
}


# Variations


def _set(**settings):
    def vary(sheet, _random):
        for name, value in settings.items():
            setattr(sheet, name, value)

    return vary


def _summary_row(sheet, statistic=sum):
    """A row that has only a statistic of each column of values."""
    row = [""] * len(sheet.headings)
    for at in sheet.values_at:
        numbers = [row[at] for row in sheet.rows if at < len(row) and isinstance(row[at], float)]
        row[at] = float(round(statistic(numbers or [0]), 2))
    return row


def _mean(numbers):
    return sum(numbers) / len(numbers)


def _summaries(*rows, after_blank_line=False):
    """A footer with a row for each label and statistic."""

    def vary(sheet, _random):
        if after_blank_line:
            sheet.footer.append([])
        for label, statistic in rows:
            row = _summary_row(sheet, statistic)
            row[0] = label
            sheet.footer.append(row)

    return vary


def _subtotal(sheet, _random):
    row = _summary_row(sheet)
    row[0] = "Subtotal"
    sheet.rows.insert(len(sheet.rows) // 2, row)


def _blank_row(sheet, _random):
    sheet.footer.append([""] * len(sheet.headings))


def _time_cells(text, rows):
    """Replace the time in a slice of the rows."""

    def vary(sheet, _random):
        for row in sheet.rows[rows]:
            row[sheet.time_at] = text

    return vary


def _value_cell(text):
    def vary(sheet, random):
        random.choice(sheet.rows)[random.choice(sheet.values_at or [-1])] = text

    return vary


def _empty_column(sheet, _random):
    for row in sheet.rows:
        row[(sheet.values_at or [-1])[-1]] = ""


def _units_in_cells(sheet, _random):
    for row in sheet.rows:
        for at in sheet.values_at[:1]:
            if row[at] != "":
                row[at] = f"{row[at]} °C"


def _unit_row(sheet, _random):
    sheet.below_headings = [["mm" if at in sheet.values_at else "" for at in range(len(sheet.headings))]]


def _time_heading(heading):
    def vary(sheet, _random):
        sheet.headings[sheet.time_at] = heading

    return vary


def _value_heading(heading):
    def vary(sheet, _random):
        sheet.headings[(sheet.values_at or [-1])[0]] = heading

    return vary


def _extra_column(heading, cell_of):
    def vary(sheet, _random):
        sheet.headings.append(heading)
        for number, row in enumerate(sheet.rows):
            row.append(cell_of(number))

    return vary


def _second_channel(time_heading, value_heading, delay):
    """Replace the columns with two pairs of a time and a value."""

    def vary(sheet, _random):
        sheet.headings = [time_heading.format(1), value_heading.format(1)]
        sheet.headings += [time_heading.format(2), value_heading.format(2)]
        times = [row[sheet.time_at] for row in sheet.rows]
        sheet.rows = [[time, n + 0.5, time + delay, n + 100.5] for n, time in enumerate(times)]
        sheet.time_at, sheet.values_at = 0, [1, 3]

    return vary


def _one_time_without_offset(sheet, _random):
    sheet.time_format = "%Y-%m-%dT%H:%M:%S+02:00"
    last_row = sheet.rows[-1]
    last_row[sheet.time_at] = f"{last_row[sheet.time_at]:%Y-%m-%dT%H:%M:%S}"


def _late_time_without_offset(sheet, random):
    start = sheet.rows[0][sheet.time_at]
    sheet.headings, sheet.time_at, sheet.values_at = ["time", "level"], 0, [1]
    sheet.rows = [[start + timedelta(seconds=61 * n), n % 7 + 0.5] for n in range(1100)]
    _one_time_without_offset(sheet, random)


def _channels_under_letters(sheet, random):
    _second_channel("", "", timedelta(minutes=5))(sheet, random)
    sheet.headings = ["time_a", "rain", "time_b", "wind"]


def _cut_in_middle_row(sheet, _random):
    start = sheet.rows[0][sheet.time_at]
    sheet.headings, sheet.time_at, sheet.values_at = ["time", "temperature", "humidity"], 0, [1, 2]
    sheet.rows = [[start + timedelta(minutes=n), f"{20 + n / 2:.1f}", 50.0] for n in range(ROWS_MAX)]
    sheet.rows[5][1:] = ["2"]


def _cut_in_number(sheet, _random):
    sheet.rows[-1][sheet.values_at[0] :] = [2.0]
    sheet.has_last_line_end = False


def _date_and_time(sheet, _random):
    sheet.headings[sheet.time_at] = "Date"
    sheet.headings.append("Time")
    sheet.time_format = "%Y-%m-%d"
    for row in sheet.rows:
        time = row[sheet.time_at]
        row.append(f"{time:%H:%M:%S}" if isinstance(time, datetime) else "")


def _without_times(sheet, _random):
    sheet.headings[sheet.time_at] = "plot"
    for number, row in enumerate(sheet.rows):
        row[sheet.time_at] = "ABC"[number % 3]


def _depths_as_headings(sheet, random):
    _without_times(sheet, random)
    for number, at in enumerate(sheet.values_at, 1):
        sheet.headings[at] = f"{number / 2} m"


def _reverse(sheet, _random):
    sheet.rows.reverse()


def _repeat_row(sheet, _random):
    sheet.rows.append(list(sheet.rows[-1]))


def _append_download(sheet, _random):
    sheet.rows += map(list, sheet.rows[len(sheet.rows) // 2 :])


def _keep_rows(count):
    def vary(sheet, _random):
        del sheet.rows[count:]

    return vary


def _insert_row(row_of):
    def vary(sheet, _random):
        sheet.rows.insert(len(sheet.rows) // 2, row_of(sheet))

    return vary


def _cut_last_row(sheet, _random):
    sheet.rows[-1].pop()
    sheet.has_last_line_end = False


FAMILIES = {
    "heading": {
        "Timestamp": _time_heading("Timestamp"),
        "created_at": _time_heading("created_at"),
        "interval end": _time_heading("Interval End"),
        "time with a zone": _time_heading("Date Time (UTC)"),
        "none for the time": _time_heading(""),
        "unit in brackets": _value_heading("Temperature [°F]"),
        "unit as a suffix": _value_heading("temp_f"),
        "total": _value_heading("Total"),
        "unit and phase": _value_heading("Energy Wh (C)"),
    },
    "time format": {
        "offset": _set(time_format="%Y-%m-%dT%H:%M:%S+02:00"),
        "milliseconds": _set(time_format="%s000"),
        "American": _set(time_format="%m/%d/%Y %I:%M %p"),
        "month's name": _set(time_format="%d %b %Y %H:%M"),
        "only dates": _set(time_format="%Y-%m-%d"),
    },
    "missing time": {
        "first row": _time_cells("", slice(1)),
        "second row": _time_cells("", slice(1, 2)),
        "last row": _time_cells("", slice(-1, None)),
        "last two rows": _time_cells("", slice(-2, None)),
        "every other row": _time_cells("", slice(1, None, 2)),
        "NA": _time_cells("NA", slice(2, 3)),
        "text": _time_cells("unknown", slice(2, 3)),
        "clock never set": _time_cells(datetime.fromtimestamp(0, UTC), slice(1)),
    },
    "value": {
        **{
            text or "empty": _value_cell(text)
            for text in ("", "NaN", "-", "-9999", "-127", "999", "#DIV/0!", "<0.5")
        },
        "empty column": _empty_column,
        "units in the cells": _units_in_cells,
    },
    "column": {
        "row numbers": _extra_column("No.", lambda number: str(number + 1)),
        "notes": _extra_column("Notes", lambda number: "" if number % 5 else "checked, total ok"),
        "constant": _extra_column("site", lambda _: "north"),
        "serial number": _extra_column("Contador", lambda _: "000001234567890"),
        "zone": _extra_column("timezone", lambda _: "America/Denver"),
        "trailing separator": _extra_column("", lambda _: ""),
        "date and time": _date_and_time,
        "no times": _without_times,
        "depths and no times": _depths_as_headings,
    },
    "rows": {
        "newest first": _reverse,
        "repeated": _repeat_row,
        "appended download": _append_download,
        "only one": _keep_rows(1),
        "blank line": _insert_row(lambda _: []),
        "headings again": _insert_row(lambda sheet: list(sheet.headings)),
        "logger's message": _insert_row(lambda _: ["Logger restarted"]),
        "subtotal": _subtotal,
        "last one cut off": _cut_last_row,
    },
    "footer": {
        "total": _summaries(("Total", sum)),
        "average after a blank line": _summaries(("Average", _mean), after_blank_line=True),
        "three statistics": _summaries(("Min", min), ("Max", max), ("Mean", _mean)),
        "label in German": _summaries(("Summe", sum)),
        "unlabelled sum": _summaries(("", sum)),
        "unlabelled mean after a blank line": _summaries(("", _mean), after_blank_line=True),
        "unlabelled extremes": _summaries(("", min), ("", max)),
        "text": _set(footer=[[], ["Exported by LogView 2.1"]]),
        "row count": _set(footer=[["Rows:", "24"]]),
        "only separators": _blank_row,
    },
    "top": {
        "title": _set(above=[["Garden log"]]),
        "settings": _set(above=[["Serial", "20417"], ["Interval", "600"], []]),
        "comment": _set(above=[["# exported 2025-06-01"]]),
        "row of units": _unit_row,
    },
    "file": {
        "semicolons": _set(separator=";", decimal=","),
        "tabs": _set(separator="\t"),
        "bars": _set(separator="|"),
        "all quoted": _set(quoting=csv.QUOTE_ALL),
        "Excel's UTF-8": _set(encoding="utf-8-sig", line_end="\r\n"),
        "Windows-1252": _set(encoding="cp1252", line_end="\r\n"),
        "UTF-16": _set(encoding="utf-16", separator="\t"),
        "padded": _set(padding_bytes=4096),
        "JSON lines": _set(is_json=True),
        "cut JSON lines": _set(is_json=True, has_cut_line=True),
    },
    "option": {
        "timezone": _set(options={"timezone": "Europe/Berlin"}),
        "events": _set(options={"shape": "events"}),
        "device": _set(options={"device": "pond"}),
    },
}
"""The families that need whole rows come before `rows`, because variations are applied in this order."""
VARIATIONS = {f"{family}: {name}": vary for family in FAMILIES for name, vary in FAMILIES[family].items()}
SINGLE_VARIATIONS = {
    "channels: equal headings": _second_channel("Time", "Value", timedelta()),
    "channels: equal headings and own times": _second_channel("Time", "Value", timedelta(minutes=5)),
    "channels: own times": _second_channel("time{}", "level{}", timedelta(minutes=5)),
    "channels: own times under letters": _channels_under_letters,
    "offset: missing in a late row": _late_time_without_offset,
    "cut: number in a middle row": _cut_in_middle_row,
    "offset: missing in one row": _one_time_without_offset,
    "end: within a number": _cut_in_number,
}
"""These need a time in each row and two columns of values, so they are applied alone, to one sample."""
