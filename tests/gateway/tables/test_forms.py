"""Every ordinary form of a table gives the same readings, or an error that names the cause."""

import bz2
import csv
import gzip
import io
import lzma
from datetime import UTC, datetime
from pathlib import Path
from zoneinfo import ZoneInfo

import pytest
from hypothesis import HealthCheck, Phase, given, settings
from hypothesis import strategies as st

from gateway.tables.detecting.detection import sniff
from gateway.tables.opening.blocks import blocks, parts
from gateway.tables.options import TableOptions
from gateway.tables.parsing.error_codes import GENERAL_CODES
from gateway.tables.parsing.rows import Reading, readings
from tests.gateway.tables.diagnosed import text_of
from tests.gateway.tables.forms import (
    HEADER,
    NAMES,
    PLAIN,
    RIGHT,
    T,
    json_lines,
    json_list,
    parquet,
    workbook,
    zipped,
)
from tests.gateway.tables.round_trip import checked_layouts
from underlay.errors import InputError


@pytest.fixture(autouse=True)
def in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def read(data, part_bytes=1 << 20, **options):
    """The readings, followed by the rows that were left out."""
    path, bad = Path("garden.CSV"), []
    path.write_bytes(data if isinstance(data, bytes) else data.encode())
    (layout,) = checked_layouts([path], TableOptions(**options), missed="leave")
    all_blocks = (
        block for part in parts(path, layout, part_bytes) for block in blocks(path, layout, *part, part_bytes)
    )
    rows = readings(layout, all_blocks, Reading, lambda *why: bad.append(why))
    return [(row.device, row.kind, row.t_event, row.value) for row in rows] + bad


names = st.text("aöя屋 ,;\t\"'\n", max_size=5).map("x{}z".format)
values = st.integers(-(10**6), 10**6).map(lambda n: n / 100).filter(lambda value: value not in GENERAL_CODES)
tables = st.lists(
    st.tuples(names, st.sampled_from("th"), st.integers(T, T + 10**6), values), min_size=1, max_size=8
)
packings = st.sampled_from([bytes, bytes, bytes, gzip.compress, bz2.compress, lzma.compress, zipped])
clocks = st.sampled_from(
    ["%Y-%m-%dT%H:%M:%SZ", "%d.%m.%Y %H:%M:%S", "%m/%d/%y %I:%M:%S %p", "%a, %d %b %Y %T %z", 1, 10**3, 10**6]
)
patient = settings(deadline=None, suppress_health_check=list(HealthCheck))


@settings(patient, max_examples=200)
@given(tables, packings, clocks, st.integers(1, 300), st.data())
@pytest.mark.slow
def test_a_table_survives_any_form_of_text_and_any_division(rows, pack, clock, part_bytes, data):
    def choose(*choices):
        return data.draw(st.sampled_from(choices))

    end, decimal, order = choose("\n", "\r\n"), choose(".", ","), data.draw(st.permutations(range(4)))
    text = io.StringIO()
    writer = csv.writer(
        text, delimiter=choose(*",;\t|"), lineterminator=end, quoting=choose(csv.QUOTE_MINIMAL, csv.QUOTE_ALL)
    )
    writer.writerows(choose([], [["My garden"], []], [["Exported", "2024-07-01", "", ""]]))
    writer.writerow(choose(str, str.upper, " {} ".format)(NAMES[at]) for at in order)
    for device, kind, time_s, value in rows:
        time = (
            time_s * clock if isinstance(clock, int) else datetime.fromtimestamp(time_s, UTC).strftime(clock)
        )
        cells = [device, kind, time, str(value).replace(".", decimal)]
        writer.writerows([[cells[at] for at in order], *choose([], [[]], [[""] * 4])])
    assert (
        read(pack(text.getvalue().encode(choose("utf-8", "utf-8-sig", "utf-16", "utf-16-be"))), part_bytes)
        == rows
    )


@pytest.mark.parametrize("write", [workbook, parquet, json_list, json_lines])
@settings(patient, max_examples=5, phases=[Phase.generate])
@given(rows=tables, pack=packings)
def test_a_table_survives_any_file_format(write, rows, pack):
    assert read(pack(write(rows)), 250) == rows


@pytest.mark.parametrize(
    "text",
    [
        PLAIN.replace("\n", "\r"),
        PLAIN.replace(",", " , "),
        PLAIN.replace(",", "   "),
        PLAIN.replace("ö", "o\u0308"),
        PLAIN.replace("5\n", "5,,\n"),
        PLAIN.replace("5\n", "5 °C\n").replace("-", "−"),
        PLAIN.replace("roof", f"# restart\n{HEADER}roof"),
        "sep=;\n" + PLAIN.replace(",", ";"),
        PLAIN.replace(HEADER, "Sensor ID,Metric,Timestamp,Reading\n"),
    ],
)
def test_untidy_text(text):
    assert read(text) == RIGHT


@pytest.mark.parametrize(
    ("name", "encoding"),
    [
        ("Größe", "cp1252"),
        ("Łódź", "cp1250"),
        ("Крыша", "cp1251"),
        ("屋顶", "gbk"),
        ("屋根センサー", "cp932"),
        ("지붕", "cp949"),
        ("Küche", "mac_roman"),
    ],
)
def test_a_code_page_is_a_reported_guess_even_if_it_shows_late_and_the_option_overrides_it(name, encoding):
    text = HEADER + f"{'a' * 300},t,1,1\n" * 1000 + f"{name},t,1,1\n"
    assert read(text.encode(encoding), encoding=encoding)[-1][0] == name
    warning = text_of(sniff(Path("garden.CSV"), TableOptions()), "encoding-guessed")
    assert (f"{encoding}, as in {name!r}" in warning) == (encoding in ("cp1252", "cp932"))


@pytest.mark.parametrize(
    "time",
    [
        "2024-06-15 15:30+02:00",
        "2024/6/15 13:30",
        "15/06/2024 13.30.00",
        "June 15th, 2024 at 1:30 PM",
        "15-Jun-24 15:30 CEST",
        "2024年6月15日 13:30",
        "20240615133000",
        "45458.5625",
        f"{T}000000000",
    ],
)
def test_times(time):
    assert read(f"Time;T\n{time};1\n") == [("garden", "t", T, 1)]


@pytest.mark.parametrize("step_s", [600, -600, 3600, -3600])
def test_the_repeated_hour_of_local_time_is_resolved_by_row_order(step_s):
    times = [1_729_990_800 + n * step_s for n in range(-9, 9)]
    rows = [(device, "t", time_s, 1) for device in "ab" for time_s in times]
    zone = ZoneInfo("Europe/Berlin")
    text = HEADER + "".join(f"{row[0]},t,{datetime.fromtimestamp(row[2], zone):%F %T},1\n" for row in rows)
    assert read(text, 50, timezone=zone.key) == rows


def test_a_late_row_settles_the_order_of_day_and_month():
    rows = read("time,t\n" + "06/01/2024 13:30,1\n" * 1500 + "06/15/2024 13:30,1\n")
    assert rows[0][2] == T - 14 * 86_400


def test_a_late_decimal_comma_is_no_thousands_separator():
    assert read("time;rain\n" + "1;0\n" * 1500 + "1;1,234\n")[-1][3] == 1.234


def test_a_wide_table_has_a_kind_in_each_column():
    text = "Datum;Uhrzeit;Temp (°C);Druck [hPa];Notiz;;\n15.06.2024;13:30;-200,0;1.013,5;ok;;\n"
    assert read(text) == [("garden", "temp", T, -200), ("garden", "druck", T, 1013.5)]
    assert read(text, columns="a=Temp,pressure=4", missing=(-200,), device="d") == [
        ("d", "pressure", T, 1013.5)
    ]


def test_columns_have_numbers_if_there_is_no_header():
    assert read(PLAIN.removeprefix(HEADER), columns="device=1,kind=2,t_event=3,value=4") == RIGHT


@pytest.mark.parametrize(
    ("row", "why"),
    [
        ('"a,t,1,1', "quote is not closed"),
        ("a,t,1,1,5", "5 columns"),
        ("a,t", "2 columns"),
        ("a,t,nan,1", "Unix seconds"),
        (f"a,t,{T}000,1", "Unix seconds"),
    ],
)
def test_a_bad_row_is_reported_and_spoils_no_other(row, why):
    *good, (line, reason) = read(PLAIN.replace("roof", f'{row}\n"roof"'))
    assert (good, line) == (RIGHT, 3)
    assert why in reason


@pytest.mark.parametrize(
    ("data", "options", "cause"),
    [
        ("time,t\n01/02/2024,1\n", {}, "1 February 2024 or 2 January 2024"),
        ("time\tt\n1\t1,234\n", {}, r"1234 or 1\.234.*\n.*decimal='\.'"),
        ("time,t\n1.71846E+09,1\n1.71846E+09,2\n", {}, "rounded the times"),
        ("time,t\n13:30,1\n", {}, "neither the times nor the file.s name have a date"),
        ("time,level\n1,0.5m\n2,50cm\n", {"shape": "readings"}, "mix the units 'cm', 'm'"),
        ("a,b\n1,2\n", {}, "no column of times"),
        (PLAIN.removeprefix(HEADER), {}, "no header"),
        (PLAIN, {"columns": "value=valeu"}, "did you mean 'value'"),
        (PLAIN, {"columns": "devise=device"}, "did you mean device"),
        (PLAIN, {"timezone": "Europe/Berln"}, "did you mean 'Europe/Berlin'"),
        (PLAIN, {"encoding": "hex"}, "unknown encoding"),
        (gzip.compress(PLAIN.encode(), mtime=0)[:-12], {}, "cannot be read"),
        (b"PAR1 and no more", {}, "not readable Parquet"),
        (b"\x89PNG\r\n\x1a\n\0\0\0\r", {}, "is not CSV"),
        ('[{"time":1,"t":1},\n{"time":]', {}, "line 2 is not valid JSON"),
        ('// log\n{"time":1,"t":1}', {}, "comments"),
        ("", {}, "is empty"),
    ],
)
def test_an_error_names_the_file_and_the_cause(data, options, cause):
    with pytest.raises(InputError, match=rf"garden\.CSV: .*{cause}"):
        read(data, **options)


@pytest.mark.parametrize("hours", [(1, 2), (2, 1)])
def test_times_of_day_get_the_date_in_each_files_name(hours):
    days = {
        Path("2022-01-01.csv"): "2022-01-01",
        Path("a_20220102.csv"): "2022-01-02",
        Path("b.csv"): "1900-01-01",
    }
    for path in days:
        path.write_text("time,t\n" + "".join(f"0{hour}:00,5\n" for hour in hours))
    layouts = checked_layouts(list(days), TableOptions(time_format="%H:%M"))
    for (path, day), layout in zip(days.items(), layouts, strict=True):
        times_s = [row.t_event for row in readings(layout, blocks(path, layout), Reading, print)]
        assert times_s == [datetime.fromisoformat(f"{day}T0{hour}:00Z").timestamp() for hour in hours]
        assert any("1900" in note.message for note in layout.diagnostics) == (path.stem == "b")


@pytest.mark.parametrize(
    ("header", "second_day", "time"),
    [("taken,time", 2, 0), ("taken,time", 1, 1), ("uploaded,time", 2, 1), ("taken,t_event", 2, 1)],
)
def test_changing_timestamps_win_over_a_duration_called_time(header, second_day, time):
    path = Path("visits.csv")
    path.write_text(f"{header},mass\n2025-03-01 21:10:00,3.5,7\n2025-03-0{second_day} 21:10:00,12.5,8\n")
    assert sniff(path, TableOptions()).time == (time,)
    assert sniff(path, TableOptions(time_format="s")).time == (1,)
