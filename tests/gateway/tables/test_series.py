"""Known series come back from any layout, or an error names the cause. Another number never does."""

import json
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from gateway.tables.opening.blocks import blocks, parts
from gateway.tables.options import TableOptions
from gateway.tables.parsing.rows import Reading, readings
from gateway.tables.series import layouts_of, summary
from gateway.tables.survey import survey
from tests.gateway.tables.diagnosed import text_of
from tests.gateway.tables.forms import T
from tests.gateway.tables.round_trip import checked_layouts
from underlay.errors import InputError

NOON = "2024-06-15T13:30Z"


def written(folder, files):
    for name, text in files.items():
        Path(folder, name).parent.mkdir(parents=True, exist_ok=True)
        Path(folder, name).write_text(text)
    return [Path(folder, name) for name in files]


def read(files, part_bytes=1 << 20, **options):
    """Device, kind, seconds after `T` and value of each reading, followed by the lines that were left out."""
    records, bad = [], []
    with TemporaryDirectory() as folder:
        paths = written(folder, files if isinstance(files, dict) else {"a.csv": files})
        for path, layout in zip(
            paths, checked_layouts(paths, TableOptions(**options), "temperature"), strict=True
        ):
            data = (
                block for part in parts(path, layout, part_bytes) for block in blocks(path, layout, *part)
            )
            records += readings(layout, data, Reading, lambda line, _: bad.append(line))
    return [(row.device, row.kind, row.t_event - T, row.value) for row in records] + bad


def csv(header, rows):
    return "".join(",".join(map(str, row)) + "\n" for row in [header.split(","), *rows])


def by_site(rows, name, header, cells):
    sites = sorted({row[0] for row in rows})
    return {
        name.format(site): csv(header(site), [cells(*row) for row in rows if row[0] == site])
        for site in sites
    }


def fahrenheit(celsius):
    return round(celsius * 1.8 + 32, 2)


def uplink(site, probe, time_s, value):
    ids = {"device_id": probe, "application_ids": {"application_id": site}}
    message = {"decoded_payload": {"temperature": value}, "f_cnt": time_s % 7}
    return json.dumps({"result": {"end_device_ids": ids, "received_at": time_s, "uplink_message": message}})


LAYOUTS = {
    "two tags": lambda rows: csv("station,sensor,time,temperature", rows),
    "unknown tags": lambda rows: csv("ort,lage,time,temperature", rows),
    "long": lambda rows: csv("device,lage,t_event,value,kind", [(*row, "temperature") for row in rows]),
    "wide": lambda rows: csv("station,lage,time,temperature,state", [(*row, 1) for row in rows]),
    "numeric id": lambda rows: csv("id,time,temperature", [(int(s + p, 36), t, v) for s, p, t, v in rows]),
    "nested": lambda rows: {"a.jsonl": "\n".join(uplink(*row) for row in rows)},
    "folders": lambda rows: by_site(rows, "{}/a.csv", lambda _: "sensor,time,temperature", lambda *r: r[1:]),
    "units by file": lambda rows: by_site(
        rows,
        "{}.csv",
        lambda site: f"sensor,time,Temperature (°{'F' if site == 'north' else 'C'})",
        lambda s, p, t, v: (p, t, fahrenheit(v) if s == "north" else v),
    ),
    "units by row": lambda rows: csv(
        "station,sensor,time,value,unit",
        [(s, p, t, *((fahrenheit(v), "°F") if t % 120 else (v, "Cel"))) for s, p, t, v in rows],
    ),
    "two headers": lambda rows: (
        csv("station,sensor,time,temperature", rows[:3])
        + csv("temperature,time,sensor,station", [row[::-1] for row in rows[3:]])
    ),
}


@pytest.mark.parametrize("layout", LAYOUTS)
@settings(deadline=None, max_examples=8, suppress_health_check=list(HealthCheck))
@given(st.integers(2, 5), st.integers(30, 500), st.data())
def test_known_series_come_back(layout, steps, part_bytes, data):
    keys = [(s, p, T + 60 * n) for s in ("north", "south") for p in ("air", "soil") for n in range(steps)]
    tenths = st.lists(st.integers(-400, 900), min_size=len(keys), max_size=len(keys), unique=True)
    rows = [(*key, value / 10) for key, value in zip(keys, data.draw(tenths), strict=True)]
    expected, actual = {}, {}
    for site, probe, time_s, value in rows:
        expected.setdefault((site, probe), []).append((time_s - T, value))
    for device, kind, time_s, value in read(LAYOUTS[layout](data.draw(st.permutations(rows))), part_bytes):
        if kind == "temperature":
            actual.setdefault(device, []).append((time_s, value))
    assert sorted(map(sorted, actual.values())) == sorted(expected.values())


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        (
            f"board,sensor_id,time,t\ne,,{T},1\nw,,{T + 1},2\ne,,{T + 2},3\n",
            [("e", 0, 1), ("w", 1, 2), ("e", 2, 3)],
        ),
        ({"x/a.csv": f"time,t\n{T},1\n", "y/a.csv": f"time,t\n{T},2\n"}, [("x/a", 0, 1), ("y/a", 0, 2)]),
        ({f"{n}.csv": f"device,time,t\nd,{T},1\n" for n in "ab"}, [("d", 0, 1)] * 2),
        (f"time,t,h\n{T},ERR,\n{T + 1},ERR,\n{T + 2},3,\n", [("a", 0, "ERR"), ("a", 1, "ERR"), ("a", 2, 3)]),
        (f'time,t,samples\n{T},1,"101,104,103"\n', [("a", 0, 1)]),
        ("ID;MESS_DATUM;T\n;2024061513;1\n", [("a", -1800, 1)]),
        ("date,hour,t\n2024-06-15,9,1\n", [("a", -16_200, 1)]),
        (f"time,t\n{T}000,1\n{T}000,1\n{T},2\n", [("a", 0, 1), ("a", 0, 1), 4]),
        (f"time t volt\n{T} 1 \n{T} 1 2\n{T} 1 2\n", [*[("a", 0, 1), ("a", 0, 2)] * 2, 2]),
        (f"TIMESTAMP,RECORD,T\nTS,RN,Deg C\n,,Avg\n{NOON},0,1\n{NOON},1,1\n", [("a", 0, 1)] * 2),
        (
            f",result,_time,_value\n,,{NOON},1\n\n#group,a,a,a,a\n,result,_time,floor,_value\n,,{NOON},x,1\n",
            [("a", 0, 1)] * 2,
        ),
        (json.dumps({"time": {"0": T * 1000}, "t": {"0": 1}}), [("a", 0, 1)]),
        (json.dumps({"t": {f"{T}000": 1}}), [("a", 0, 1)]),
        (
            json.dumps({"time": NOON, "deviceInfo": {"devEui": "0a"}, "fCnt": 5, "object": {"t": 1}}),
            [("0a", 0, 1)],
        ),
    ],
)
def test_known_answers(files, expected):
    assert [row if isinstance(row, int) else (row[0], *row[2:]) for row in read(files)] == expected


def test_local_times_that_were_sorted_keep_the_repeated_hour_apart():
    text = csv("time,t", [(f"2024-10-27 02:{minute}0", 1) for minute in "0033"])
    times = [row[2] for row in read(text, timezone="Europe/Berlin")]
    assert [time - times[0] for time in times] == [0, 3600, 1800, 5400]


def test_a_unit_that_changes_far_into_a_file_is_converted():
    rows = [(T + n, 68 if n == 20_000 else 20, "°F" if n == 20_000 else "°C") for n in range(20_001)]
    assert {row[3] for row in read(csv("time,temperature,unit", rows))} == {20}


DEPTHS = csv("device,time,depth,temperature", [("d", T + n // 2, 10 + n % 2, n) for n in range(6)])


@pytest.mark.parametrize(
    ("files", "options", "cause"),
    [
        (DEPTHS, {}, r"(?s)several values .*device=device\+depth"),
        (DEPTHS.replace("depth", "sensor"), {"columns": "device=device"}, r"device=device\+sensor"),
        (f"time,value,unit\n{T},1,W\n{T + 1},1,kWh\n", {}, "in W and in kWh"),
        (f"time,t,h,unit\n{T},1,2,°C\n{T + 1},1,2,°F\n", {}, "several value columns"),
        ({f"{n}.csv": f"time,t\n{T},{n}\n" for n in "12"}, {"device": "d"}, "leave out --device"),
        (f"device,time,t\nd,{T},1\ntime,t,h\n{T},1,2\n", {}, "line 3 starts another table"),
    ],
)
def test_an_error_names_the_cause(files, options, cause):
    with pytest.raises(InputError, match=cause):
        read(files, **options)


def test_a_row_counter_that_restarts_is_no_device():
    assert {row[0] for row in read(csv("id,time,t", [(n % 30, T + n, n) for n in range(90)]))} == {"a"}


def test_columns_and_repeated_rows_are_reported(tmp_path):
    (path,) = written(tmp_path, {"a.csv": csv("#,time,t", [(1, T, 5), (2, T, 5), (3, T, 6)])})
    (layout,) = layouts_of([path], TableOptions())
    assert summary([layout]) == "device is 'a'; time from 'time'; value from 't'; not used: '#'"
    repeated, conflicting = survey(layout, blocks(path, layout)).duplicates()
    assert (repeated.code, conflicting.code) == ("duplicate-readings", "conflicting-readings")
    assert repeated.message.startswith("1 repeated reading ")
    assert conflicting.message.startswith("1 reading ")


def layout_from(tmp_path, text):
    return layouts_of(written(tmp_path, {"a.csv": text}), TableOptions())[0]


def notes(tmp_path, text, code):
    return text_of(layout_from(tmp_path, text), code)


@pytest.mark.parametrize("labels", [(111, 222), ("north", "south")])
def test_an_identifier_separates_series_that_share_no_instant(labels):
    rows = [(T + 60 * n + side, labels[side], 10 * side + n / 4) for n in range(6) for side in (0, 1)]
    assert len({row[0] for row in read(csv("time,feed_id,temperature", rows))}) == 2
    smooth = [(time, label, (time - T) / 60) for time, label, _ in rows]
    assert len({row[0] for row in read(csv("time,itemid,temperature", smooth))}) == 2


@pytest.mark.parametrize(
    ("text", "code", "note"),
    [
        (f"Time,T,T\n{NOON},1,2\n", "column-guessed", "column 3 is 't_2'"),
        (f",Temp,Hi\nTime,Out,Temp\n{NOON},1,2\n", "data-skipped", "line 1, ',Temp,Hi', is not used"),
        (f'time,lat,t,d\n{NOON},40.77,"+0200,5","+0100,1"\n', "ambiguous-number", "'40.77' has a point"),
    ],
)
def test_doubtful_headings_and_numbers_are_reported(tmp_path, text, code, note):
    assert note in notes(tmp_path, text, code)


def test_a_time_stamp_beats_its_date_and_units_need_no_known_heading():
    assert read(csv("date,when,t", [("2024-06-15", NOON, 1)] * 2)) == [("a", "t", 0, 1)] * 2
    assert read(csv("date,updated,t", [("2024-06-14", NOON, 1)] * 2))[0][2] == -37.5 * 3600
    assert [row[3] for row in read(f"time,e,eenheid\n{T},2,kWh\n{T + 1},2400,Wh\n")] == [2, 2.4]


def test_a_plain_payload_is_the_value():
    lines = [
        {"topic": name, "qos": 0, "payload": n % 2 + 5, "timestamp": T + n} for n, name in enumerate("xyxy")
    ]
    for text in ("\n".join(map(json.dumps, lines)), csv(",".join(lines[0]), [row.values() for row in lines])):
        assert {(row[0], row[3]) for row in read(text)} == {("x", 5), ("y", 6)}


@pytest.mark.parametrize("marker", ["***", "NA"])
def test_a_measurement_with_a_marker_is_not_offered_as_the_device(marker):
    cells = {10200: [30, 31, marker, 30, 31, 30], 10300: [50, 51, 50, 51, 50, 51]}
    rows = [(wmo, T + 60 * n, cells[wmo][n], wmo / 1000 + n) for wmo in cells for n in range(6)]
    with pytest.raises(InputError, match="device=wmo") as raised:
        read(csv("wmo,time,DIR,temperature", rows))
    assert "device=DIR" not in str(raised.value)
