"""Known formats, other partial schemas, and headers of two rows. The tables imitate published exports."""

from datetime import UTC, datetime
from pathlib import Path

import pytest

from gateway.tables.ambiguity import Ambiguous
from gateway.tables.columns.views import Wanted
from gateway.tables.detecting.known_formats import known_formats
from gateway.tables.opening.blocks import blocks
from gateway.tables.options import TableOptions
from gateway.tables.parsing.rows import Reading, readings
from gateway.tables.schema_saving import common_schema, for_later_files
from gateway.tables.selection import layouts_for
from gateway.tables.series import layouts_of, summary
from tests.gateway.tables.round_trip import checked_layouts
from underlay.errors import InputError

AT = "2025-05-14 10:00:00"
FILE = "oak_20250514_095957"
HOBO = (
    '"Plot Title: 7"\n#,"Date Time, GMT+02:00","Rain, mm (LGR S/N: 1, LBL: a (b))",Stopped (LGR S/N: 1)\n'
    "1,05/14/25 12:00:00 PM,2,"
)
IBUTTON = "1-Wire/iButton Part Number: DS1923\n\nDate/Time,Unit,Value\n5/14/25 10:00:00 AM,{},2"
INFLUX = "#default,_result,,,,,,,\n,result,table,_start,_time,_value,_field,_measurement,{}\n"
INFLUX_ROW = f",,0,2025-05-01T00:00:00Z,{AT},2,level,garden,tank\n"
SONGS = "Start (s),End (s),Common name,Confidence"
EXPORTS = [  # the format, a table with the value 2 at `AT`, and its device, kind, unit and bookkeeping
    ("HOBOware", HOBO, (FILE, "rain", "mm", ["#"])),
    ("HOBOware", f"Date Time;RH (%) LGR S/N: 1,  #1;End Of File LGR S/N: 1\n{AT};2;", (FILE, "rh", "%", [])),
    (
        "HOBOconnect",
        f"#,Date-Time (UTC),Ch: 2 - RH Max : Max (%),Button Up\n1,{AT},2,",
        (FILE, "rh_max", "%", ["#"]),
    ),
    ("iButton", IBUTTON.format("F"), (FILE, "temperature", "", [])),
    ("iButton", IBUTTON.format("%RH"), (FILE, "humidity", "", [])),
    (
        "Campbell TOA5",
        f"TOA5,mast,CR1000\nTIMESTAMP,RECORD,Ts\nTS,RN,C\n,,Smp\n{AT},7,2",
        (FILE, "ts", "C", ["RECORD"]),
    ),
    (
        "Movebank",
        f"event-id,timestamp,height-above-ellipsoid,tag-local-identifier,individual-local-identifier\n9,{AT},2,5,07",
        ("07", "height-above-ellipsoid", "", []),
    ),
    ("BirdNET-Analyzer", f"{SONGS}\n3.0,6.0,Wren,2", (FILE, "confidence", "", [])),
    (
        "BirdNET-Analyzer",
        "Selection,Begin Time (s),Common Name,Confidence,Begin Path,File Offset (s)\n"
        "1,960,Wren,2,C:\\20200101_000000 a\\14_01_20250514_095900.WAV,60",
        (FILE, "confidence", "", ["Selection", "Begin Time (s)"]),
    ),
    (
        "BirdNET-Pi",
        "Date;Time;Sci_Name;Com_Name;Confidence\n2025/05/14;10:00:00;Pica pica;Elster;2",
        (FILE, "confidence", "", []),
    ),
    (
        "Camtrap DP observations",
        f"scientificName,deploymentID,eventStart,observationType,count\nPica,1e3,{AT},animal,2",
        ("1e3", "count", "", []),
    ),
    (
        "Camtrap DP media",
        f"mediaID,deploymentID,timestamp,fileMediatype\n2,1e3,{AT},image/jpeg",
        ("1e3", "event", "", []),
    ),
    (
        "Home Assistant",
        f"entity_id,state,last_changed,temperature\nsensor.a,2,{AT},",
        ("sensor.a", "state", "", []),
    ),
    (
        "InfluxDB 2",
        INFLUX.format("host") + INFLUX_ROW,
        ("garden/tank", "level", "", ["", "result", "table", "_start"]),
    ),
    ("InfluxDB 2", f"table,_time,device,level\n0,{AT},tank,2", ("tank", "level", "", ["table"])),
    ("InfluxDB 1", "name,tags,time,mean\ncpu,host=a,1747216800000000000,2", ("cpu/host=a", "mean", "", [])),
    ("InfluxDB 1", "name,time,mean\ncpu,1747216800000000000,2", ("cpu", "mean", "", [])),
]


@pytest.fixture(autouse=True)
def _folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def written(text, name=FILE):
    path = Path(f"{name}.csv")
    path.write_text(text + "\n")
    return path


def records(*paths, **options):
    rows = []
    for path, layout in zip(paths, checked_layouts(paths, TableOptions(**options)), strict=True):
        rows += readings(layout, blocks(path, layout), Reading, lambda _, why: pytest.fail(why))
    return rows


def read(*paths, **options):
    return [
        (row.device, row.kind, f"{datetime.fromtimestamp(row.t_event, UTC):%F %T}", float(row.value))
        for row in records(*paths, **options)
    ]


def remembered(text, **options):
    path, table = written(text), TableOptions(**options)
    return for_later_files(common_schema({path: layouts_of([path], table)[0]}, table)).toml()


@pytest.mark.parametrize(("name", "text", "meaning"), EXPORTS, ids=[export[0] for export in EXPORTS])
def test_an_export_is_recognised_and_remembered(name, text, meaning):
    device, kind, unit, bookkeeping = meaning
    path, schema = written(text), remembered(text)
    assert read(path) == [(device, kind, AT, 2)]
    assert records(path, schema=schema) == records(path)
    for options in (TableOptions(), TableOptions(schema=schema)):
        (layout,) = layouts_of([path], options)
        assert f"format: {name}" in summary([layout])
        assert (layout.value.unit, [layout.names[at] for at in layout.bookkeeping]) == (unit, bookkeeping)


def test_each_shipped_format_has_an_example():
    assert sorted(schema.name for schema in known_formats()) == sorted(name for name, _, _ in EXPORTS)


@pytest.mark.parametrize(
    ("text", "options", "expected"),
    [
        (HOBO, {"kind": "wet", "device": "a"}, ("a", "wet", AT, 2)),
        (HOBO, {"columns": "wet=Rain"}, (FILE, "wet", AT, 2)),
        (HOBO, {"columns": "row=#"}, (FILE, "row", AT, 1)),
        (IBUTTON.format("C"), {"kind": "soil"}, (FILE, "soil", AT, 2)),
        (
            INFLUX.format("host") + INFLUX_ROW,
            {"columns": "device=host,kind=_measurement"},
            ("tank", "garden", AT, 2),
        ),
        (
            f"{SONGS},heard\n9,12,Wren,2,{AT}",
            {"columns": "t_event=heard,value=Confidence"},
            (FILE, "confidence", AT, 2),
        ),
    ],
)
def test_options_override_a_format(text, options, expected):
    assert read(written(text), **options) == [expected]
    assert read(written(text), schema=remembered(text, **options)) == [expected]


def test_a_remembered_kind_belongs_to_its_column():
    text = f"time,a,b\n{AT},1,2"
    schema = remembered(text, columns="value=a", kind="rain")
    assert [read(written(text), schema=schema, columns=f"value={name}")[0][1] for name in "ab"] == [
        "rain",
        "b",
    ]


def test_ibuttons_with_one_header_have_their_own_kinds():
    paths = written(IBUTTON.format("C"), "a"), written(IBUTTON.format("%RH"), "b")
    assert [row.kind for row in records(*paths)] == ["temperature", "humidity"]


def test_a_tag_that_varies_within_a_device_is_a_question():
    header = INFLUX.format("device")
    schema = remembered(header + INFLUX_ROW)
    rows = [f",,0,{AT},2025-05-14T1{n}:00Z,2,level,{name},tank" for n, name in enumerate("aabb")]
    path = written(header + "\n".join(rows))
    for options in ({}, {"schema": schema}):
        with pytest.raises(Ambiguous) as raised:
            read(path, **options)
        parsed = records(path, columns=raised.value.choices[0].options.columns, **options)
        assert [row.device for row in parsed] == ["tank/a", "tank/a", "tank/b", "tank/b"]


def test_each_file_starts_at_the_time_in_its_name_and_runs_through_a_clock_change():
    paths = [
        written(f"{SONGS}\n3600,3603,Wren,1", name) for name in ("20250330_013000", "2025-03-31T01-30-00")
    ]
    rows = read(*paths, timezone="Europe/Berlin")
    assert [time for _, _, time, _ in rows] == ["2025-03-30 01:30:00", "2025-03-31 00:30:00"]


def test_any_table_can_take_its_time_from_its_name():
    options = {"columns": "t_event=after", "time_format": "name"}
    assert read(written("after,x\n3,2"), **options) == [(FILE, "x", AT, 2)]
    with pytest.raises(InputError, match=r"oak\.csv: its name has no date and time"):
        read(written("after,x\n3,2", "oak"), **options)


def test_a_schema_without_a_time_serves_only_jobs_that_need_none():
    path, untimed = written(f"{SONGS}\n3,6,Wren,1", "songs"), Wanted(time=False)
    (detected,) = layouts_for([path], TableOptions(), wanted=untimed)
    options = TableOptions(schema=common_schema({path: detected}, TableOptions()).toml())
    (layout,) = layouts_for([path], options, wanted=untimed)
    assert (layout.time, layout.fields, layout.columns) == ((), detected.fields, detected.columns)
    with pytest.raises(InputError, match="no column with the role t_event"):
        layouts_for([path], options)


def test_a_later_file_keeps_the_meaning_and_may_change_its_syntax_and_columns():
    first = "time,nest,T,junk,gone\n05/14/2025 10:00,a,1.5,1,x"
    schema = remembered(first, columns="device=nest,egg=T", timezone="+02:00", missing=("-9",))
    later = written("Week 2\nnest;junk;T;rh;time\nb;1;2,5;60;06/01/2025 12:00\nb;1;-9;;06/01/2025 13:00")
    at = "2025-06-01 10:00:00"
    assert read(later, schema=schema) == [("b", "egg", at, 2.5), ("b", "rh", at, 60)]
    with pytest.raises(InputError, match="--time-format"):
        read(written("time,nest,T\n01/06/2025,a,1\n13/06/2025,a,1"), schema=schema)
    with pytest.raises(InputError, match="missing column 'nest'"):
        read(written("time,T\n06/13/2025,1"), schema=schema)


@pytest.mark.parametrize(("rows", "unit"), [(f"{AT},1", "°F"), (f"{AT},1 °C", "°C"), (f",°C\n{AT},1", "°C")])
def test_the_unit_in_a_later_file_wins(rows, unit):
    schema = remembered(f"time,t\n,°F\n{AT},1")
    assert layouts_of([written(f"time,t\n{rows}")], TableOptions(schema=schema))[0].value.unit == unit


@pytest.mark.parametrize(
    ("keys", "heading", "problem"),
    [("partial = true", "(", "not a regular expression"), ("format = 'text'", "a", "need `partial = true`")],
)
def test_a_bad_pattern_is_refused(keys, heading, problem):
    column = f"{{ heading = '{heading}', pattern = true, role = 'other' }}"
    with pytest.raises(InputError, match=problem):
        read(written(HOBO), schema=f"version = 1\nshape = 'events'\n{keys}\ncolumns = [{column}]")


@pytest.mark.parametrize(
    "header",
    [
        "time,a,,b,\n,temp,rh,temp,rh",
        ",a,,b,\ntime,temp,rh,temp,rh",
        ",a,a,b,b\n,temp,rh,temp,rh\ntime,,,,",
        "station,a,a,b,b\nvariable,temp,rh,temp,rh\ntime,,,,",
    ],
)
def test_two_header_rows_are_joined(header):
    expected = [(FILE, kind, AT, n) for n, kind in enumerate(["a_temp", "a_rh", "b_temp", "b_rh"])]
    assert read(written(f"{header}\n{AT},0,1,2,3")) == expected


@pytest.mark.parametrize("sign", "/-.")
def test_one_date_with_the_year_at_either_end_is_a_question(sign):
    path = written("time,t\n22/08/04 10:00,1\n22/08/04 11:00,1".replace("/", sign))
    with pytest.raises(Ambiguous) as raised:
        read(path)
    times = [read(path, time_format=choice.options.time_format)[0][2] for choice in raised.value.choices]
    assert times == ["2004-08-22 10:00:00", "2022-08-04 10:00:00"]


@pytest.mark.parametrize(
    ("zone", "hour"), [("PDT", 3), ("PST", 2), ("PST/PDT", 3), ("Pacific Standard Time", 3), ("GMT/BST", 11)]
)
def test_hoboconnect_names_its_zone(zone, hour):
    path = written(f"#,Date-Time ({zone}),RH (%)\n1,05/14/2025 {hour:02}:00:00,2")
    assert read(path) == read(path, timezone=f"{hour - 10:+03}:00") == [(FILE, "rh", AT, 2)]


def test_a_name_of_several_zones_is_a_question():
    path = written("#,Date-Time (Mountain Standard Time),RH (%)\n1,05/14/2025 04:00:00,2")
    with pytest.raises(Ambiguous) as raised:
        read(path)
    times = [read(path, timezone=choice.options.timezone)[0][2] for choice in raised.value.choices]
    assert times == [AT, "2025-05-14 11:00:00"]


def test_files_that_differ_in_measurement_are_a_question():
    text = INFLUX.format("device") + INFLUX_ROW
    later = text.replace(AT, "2025-05-15 10:00:00")
    assert len(read(written(text, "a"), written(later, "b"))) == 2
    paths = written(text, "a"), written(later.replace("garden", "roof"), "b")
    with pytest.raises(Ambiguous) as raised:
        read(*paths)
    results = [records(*paths, columns=choice.options.columns) for choice in raised.value.choices]
    assert [row.device for rows in results for row in rows] == ["tank/garden", "tank/roof", "tank", "tank"]


@pytest.mark.parametrize(
    ("header", "row"),
    [
        ("timestamp,individual-local-identifier,speed", f"{AT},7,2"),
        ("#,Date-Time (Pacific Standard Time),Ch: 2 - RH (%)", f"1,{AT},2"),
        ("Date/Time,Unit,Value", f"{AT},C,2"),
    ],
)
def test_the_case_of_the_headings_does_not_matter(header, row):
    assert read(written(f"{header.upper()}\n{row}")) == read(written(f"{header}\n{row}"))


def test_the_order_of_the_tags_does_not_rename_a_device():
    path = written(f"host,_measurement,_time,_field,_value\ntank,garden,{AT},level,2")
    assert read(path) == [("garden/tank", "level", AT, 2)]


@pytest.mark.parametrize("text", [HOBO, IBUTTON.format("C")], ids=["HOBOware", "iButton"])
def test_an_export_without_rows_does_not_stop_the_others(text):
    paths = [written(text.rpartition("\n")[0], "empty"), written(text)]
    empty, filled = layouts_of(paths, TableOptions())
    assert filled.format_name
    assert not list(blocks(paths[0], empty))
