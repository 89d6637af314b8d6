"""Files with one header share their detection, but never a notation that one of them contradicts."""

import json
import subprocess
import sys
from datetime import UTC, datetime
from pathlib import Path
from unittest.mock import Mock

import pytest

from gateway.tables.columns.views import Wanted, view
from gateway.tables.detecting import detection
from gateway.tables.opening.blocks import blocks
from gateway.tables.options import TableOptions
from gateway.tables.parsing.rows import Reading, readings
from gateway.tables.parsing.times import day_order
from gateway.tables.schema_saving import common_schema
from gateway.tables.series import layouts_of
from tests.gateway.tables.forms import T
from tests.gateway.tables.layouts import layout_of
from underlay.errors import InputError

DAY_S = 86_400


@pytest.fixture(autouse=True)
def in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def read(files, **options):
    paths, records = [Path(f"{n}.csv") for n in range(len(files))], []
    for path, data in zip(paths, files, strict=True):
        path.write_bytes(data if isinstance(data, bytes) else data.encode())
    for path, layout in zip(paths, layouts_of(paths, TableOptions(**options)), strict=True):
        records += readings(layout, blocks(path, layout), Reading, lambda _, why: pytest.fail(why))
    return records


def detected(name="0.csv", **options):
    return layouts_of([Path(name)], TableOptions(**options))[0]


def log(time=T, value=1):
    return f"time;t\n{time};{value}\n"


def test_few_of_many_daily_files_are_examined(monkeypatch):
    monkeypatch.setattr(detection, "first_rows", examined := Mock(wraps=detection.first_rows))
    rows = read([f"Export {day}\n" + log(f"6/{day}/2024 13:30", f"{day},5") for day in range(1, 31)])
    expected = [(str(n), T + (n - 14) * DAY_S, n + 1.5) for n in range(30)]
    assert [(row.device, row.t_event, row.value) for row in rows] == expected
    assert examined.call_count == 3  # ambiguous dates, 6/6, and clear dates


@pytest.mark.parametrize("odd", ["06/15/2024 13:30", "2024-06-15 13:30", f"{T}000", "20240615133000"])
@pytest.mark.parametrize("usual", ["15/06/2024 13:30", T])
def test_one_file_may_have_other_times(usual, odd):
    assert [row.t_event for row in read([log(usual), log(usual), log(odd), log(usual)])] == [T] * 4


@pytest.mark.parametrize(
    ("cells", "values"),
    [
        (["1", "1.234", "1.234", "1.5"], [1, 1.234, 1.234, 1.5]),
        (["1,5", "1,5", "1,234.5"], [1.5, 1.5, 1234.5]),
        (["1 °C", "1 °C", "50 °F"], [1, 1, 10]),
        (["ERR", "2", "3"], ["ERR", 2, 3]),
    ],
)
def test_numbers_across_files(cells, values):
    assert [row.value for row in read([log(value=cell) for cell in cells])] == values


@pytest.mark.parametrize(
    "files",
    [
        [log("15/06/2024"), log("06/15/2024"), log("01/06/2024")],
        [log("01/01/2024"), log("02/02/2024"), log("01/06/2024")],
        [log(value="1.5"), log(value="1,5"), log(value="1.234")],
    ],
)
def test_an_ambiguous_file_is_an_error_unless_the_others_settle_it(files):
    with pytest.raises(InputError, match=r"2\.csv: .* can be"):
        read(files)


def test_a_name_is_the_same_in_all_files_and_encodings():
    files = [("Köln", "cp1252"), ("Köln Tromsø", "cp1252"), ("Köln", "utf-8"), ("Köln", "utf-16")]
    rows = read(
        [
            ("device,time,t\n" + "".join(f"{name},{T},1\n" for name in names.split())).encode(code)
            for names, code in files
        ]
    )
    assert {row.device for row in rows} == {"Köln", "Tromsø"}


def test_later_headers_and_repeated_hours_belong_to_one_file():
    usual = "time,a,b\n2024-10-20 02:30,1,2\n2024-10-20 02:31,1,2\n"
    odd = "time,a,b\n2024-10-27 02:30,1,2\ntime,b,a\n2024-10-27 02:30,2,1\n"
    rows = read([usual, odd, "time,a,b\n", "BOX7\n"], timezone="Europe/Berlin")
    assert {(row.kind, row.value) for row in rows} == {("a", 1), ("b", 2)}
    assert rows[-1].t_event - rows[-3].t_event == 3600


@pytest.mark.parametrize(
    ("late", "kind"), [({"u": 7}, "u"), ({"at": {"y": 7}}, "at.y"), ({"t": {"z": 7}}, "t.z")]
)
def test_a_json_key_that_appears_once_and_late_is_read(late, kind):
    rows = [{"time": T + n, "t": 1, "at": {"x": 1}, "note": "x" * 9000} for n in range(90)]
    rows[70] |= late
    assert [row.kind for row in read(["\n".join(map(json.dumps, rows))]) if row.value == 7] == [kind]


@pytest.mark.parametrize("options", [{}, {"header_line": 2}])
def test_a_line_of_json_above_the_header_is_a_title(options):
    text = f'{{"site": "a", "date": "b", "kind": "c"}}\ntime,pdr\n{T},0.5\n'
    assert [row.value for row in read([text], **options)] == [0.5]


def test_a_fraction_keeps_its_meaning_beside_files_with_another_decimal_sign():
    assert [row.value for row in read([log(value="1.5"), log(value="1,234")])] == [1.5, 1.234]
    assert [
        diagnostic.code
        for diagnostic in layouts_of([Path("0.csv"), Path("1.csv")], TableOptions())[1].diagnostics
    ] == ["ambiguous-number"]


def test_a_buoy_has_its_time_in_five_columns_above_a_line_of_units():
    text = "#YY MM DD hh mm WVHT VIS TIDE\n#yr mo dy hr mn m nmi ft\n" + "2024 06 15 13 30 1.5 MM MM\n" * 2
    assert [(row.kind, row.t_event, row.value) for row in read([text])] == [("wvht", T, 1.5)] * 2
    assert [diagnostic.code for diagnostic in detected().diagnostics] == ["utc-assumed"]


def test_a_minimum_is_no_minute():
    rows = read(["year,month,day,hour,min,max\n2024,6,15,13,3,9\n"])
    assert [(row.kind, row.t_event) for row in rows] == [("min", T - 1800), ("max", T - 1800)]


def test_row_names_need_no_heading():
    rows = read(['"date","t"\n"1","2024-06-15 13:30",5\n', '"date","t"\n"2024-06-15 13:30",6\n'])
    assert [(row.kind, row.t_event, row.value) for row in rows] == [("t", T, 5), ("t", T, 6)]


def test_a_decimal_comma_is_not_taken_for_row_names():
    Path("0.csv").write_text(f"id,time,t\n1,{T},21,5\n")
    assert detected().names == ("id", "time", "t")


@pytest.mark.parametrize(
    ("header", "shape"),
    [
        ("Date_Time.Captured,Species,Number.of.Animals", "events"),
        ("detection_timestamp_utc,animal_id,length", "events"),
        ("timestamp,common_name,cv_confidence", "events"),
        ("time,Event,Left_X_Count", "events"),
        ("time,event,packet_count", "readings"),
        ("time,species,Project.ID", "events"),
        ("time,animal_id,temperature", "readings"),
        ("time,species,detection_limit", "readings"),
    ],
)
def test_headings_show_the_shape(header, shape):
    Path("0.csv").write_text(f"{header}\n{T},x,1\n")
    assert detected().shape == shape


def test_a_stated_time_is_not_ambiguous():
    Path("0.csv").write_text(f"time,a,since,b\n{T},1,2020-01-01,2\n")
    assert [diagnostic.code for diagnostic in detected().diagnostics] == ["ambiguous-time"]
    assert not detected(columns="t_event=time").diagnostics


@pytest.mark.integration
def test_parquet_states_its_zone_and_which_digits_are_text():
    script = """import polars as pl
time = pl.Series([1_718_000_000_000], dtype=pl.Datetime("ms", "Asia/Tokyo"))
pl.DataFrame({"time": time, "plot": ["1"], "Poland": [1], "t": ["1.5"]}).write_parquet("0.parquet")"""
    subprocess.run([sys.executable, "-c", script], check=True)  # Polars starts threads, and other tests fork
    layout = detected("0.parquet")
    assert (layout.timezone, [column.text for column in layout.columns[1:]]) == (
        "Asia/Tokyo",
        [True, False, False],
    )
    assert detected("0.parquet", timezone="UTC").timezone == "UTC"


@pytest.mark.parametrize(("last", "expected"), [("wet", "text"), ("", "mixed")])
def test_the_schema_of_a_log_allows_late_text_in_an_empty_column(last, expected):
    Path("0.csv").write_text("time,species,confidence,note\n" + f"{T},a,1,\n" * 1000 + f"{T},a,1,{last}\n")
    assert common_schema({Path("0.csv"): detected()}, TableOptions()).columns[-1].type == expected


def dated(cells):
    return "time;t\n" + "".join(f"{cell};1\n" for cell in cells)


@pytest.mark.parametrize("rows_per_file", [2, 80])
@pytest.mark.parametrize(
    "date",
    ["%y-%m-%d", "%y/%m/%d", "%y.%m.%d", "%d-%m-%y", "%d.%m.%y", "%d/%m/%y", "%m/%d/%y", "%m-%d-%y", ""],
)
def test_the_rows_of_all_files_show_where_a_short_year_is(date, rows_per_file):
    times_s = [T + n * DAY_S // 2 for n in range(-13, 7)]
    cells = [
        datetime.fromtimestamp(time_s, UTC).strftime(f"{date} %H:%M" if date else "%y%m%d%H%M")
        for time_s in times_s
    ]
    files = [dated(cells[n : n + rows_per_file]) for n in range(0, len(cells), rows_per_file)]
    assert [row.t_event for row in read(files)] == times_s


@pytest.mark.parametrize(
    ("cells", "form"),
    [
        (["13.03.24"], "dmy"),
        (["13/03/24"], "dmy"),
        (["3/13/24"], "mdy"),
        (["98-08-04"], "ymd"),
        (["22-08-04 23:58", "22-08-04 23:59", "22-08-05 00:00"], "ymd"),
        (["16/01/01 00:00", "22/08/04 10:00", "22/08/05 10:00", "22/08/06 10:00"], "ymd"),
        (["27.02.24", "31.02.24", "28.02.24"], "dmy"),
        (["31.12.20", "31.12.21", "31.12.22"], "dmy"),
        ([f"15/{month:02}/{year}" for year in (20, 21, 22) for month in range(1, 13)], "dmy"),
        ([f"{day:02}/03/{year} 10:00" for day in range(1, 31) for year in (20, 21, 22)], "dmy"),
        ([f"190313{hour:02}30" for hour in range(24)], "%y%m%d%H%M"),
        ([1704061210, 1704061220, 1704061230], "s"),
    ],
)
def test_short_years(cells, form):
    Path("0.csv").write_text(dated(cells))
    assert detected().time_format == form


@pytest.mark.parametrize("sign", "/-.")
def test_one_short_date_follows_the_name_or_states_the_convention(sign):
    for name in ("0.csv", "2022-08-24.csv"):
        Path(name).write_text(dated(["22/08/24 09:01".replace("/", sign)]))
    assumed = detected(timezone="UTC")
    assert assumed.time_format == "dmy"
    assert "a date in 2024" in assumed.diagnostics[0].message
    named = layout_of(Path("2022-08-24.csv"), TableOptions(timezone="UTC"))
    assert (named.time_format, named.diagnostics) == ("ymd", ())


def test_a_year_in_the_future_is_not_assumed(monkeypatch):
    monkeypatch.setattr("gateway.tables.parsing.short_years._today", datetime(2025, 1, 1, tzinfo=UTC).date)
    with pytest.raises(InputError, match="24 August 2030 or 30 August 2024"):
        read([dated(["24/08/30 10:00"])])


def test_dates_that_may_be_daily_or_yearly_are_an_error():
    with pytest.raises(InputError, match=r"22 August 2004 or 4 August 2022"):
        read([dated(["22/08/04", "22/08/05"])])


@pytest.mark.parametrize(
    "head",
    [
        "# Weather, New York, hourly\nwhen,t",
        "# Weather at the airport, hourly\nwhen,t",
        "# station, date\ntime,t",
        "when,t\n# checked, cleaned, sorted",
        "# time,t\nUTC,degC",
        "Logger,north\n# time,t",
    ],
)
def test_a_comment_is_not_the_header(head):
    assert [(row.kind, row.t_event) for row in read([head + "\n2024-06-15T13:30Z,1" * 2])] == [("t", T)] * 2


def test_a_comment_does_not_choose_the_separator():
    assert [row.value for row in read([f"# Weather, hourly\ntime t\n{T} 5\n"])] == [5]


def test_hobo_headings_give_kinds_and_units_and_name_their_columns():
    sensors = [
        f'"{label} (LGR S/N: {n}, LBL: Plot (7) a)"'
        for n, label in enumerate(["RH, %", "Temp, °C", "Temp, °C", "Rain, mm"])
    ]
    Path("0.csv").write_text(f"Plot Title: 7,,,,,\n#,Date Time,{','.join(sensors)}\n1,{T},1,2,3,4\n")
    layout = detected()
    assert {field.name: field.unit for field in layout.fields} == {
        "rh": "%",
        "temp": "°C",
        "temp_2": "°C",
        "rain": "mm",
    }
    for n, kind in enumerate(["rh,_%", "temp,_°c", "temp,_°c_2", "rain,_mm"]):
        assert view(layout, Wanted(columns=(kind,))).named[0].at == n + 2


@pytest.mark.parametrize(
    ("cells", "order"),
    [
        (["08.04.2021 23:45", "09.04.2021 00:00"], "dmy"),
        (["01.04.2021", "01.05.2021"], "dmy"),
        (["04.08.2021 23:45", "04.09.2021 00:00"], ""),
        (["04.08.2021", "04.13.2021"], "mdy"),
    ],
)
def test_dotted_dates_are_day_first_only_without_evidence_against_it(cells, order):
    assert day_order(cells)[0] == order
