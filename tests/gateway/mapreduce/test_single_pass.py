"""The pass that examines a text also finds its sentinels and its offset, as passes of their own would."""

from datetime import UTC, datetime, timedelta

import pytest
from msgspec.structs import replace

from gateway.tables.checking import code_verdicts
from gateway.tables.checking.code_verdicts import with_codes
from gateway.tables.detecting.time_zones import zones_in
from gateway.tables.options import TableOptions
from tests.gateway.tables.layouts import layout_of

pytestmark = pytest.mark.integration

ROWS = 9_000
"""Enough for two blocks."""


def examined(folder, last_row, *, encoding="utf-8", line_end="\n"):
    start = datetime(2025, 1, 1, tzinfo=UTC)
    times = [f"{start + timedelta(minutes=n):%Y-%m-%dT%H:%M:%S}" for n in range(ROWS + 1)]
    rows = [f"{time}+02:00,temp,{n % 7}.5," for n, time in enumerate(times[:-1])]
    lines = ["time,kind,value,note", *rows, last_row.format(time=times[-1])]
    path = folder / "a.csv"
    path.write_bytes(line_end.join(lines).encode(encoding))
    return path, layout_of(path, TableOptions())


@pytest.mark.parametrize(
    ("cells", "verdicts"),
    [
        ("temp,-9.99,", []),
        ("temp,-9999,", [("temp", -9999, "dropped")]),
        ('temp,"−9,999.0",', [("temp", -9999, "dropped")]),
        ("temp,-9.999e3,", [("temp", -9999, "dropped")]),
        ("temp,999,", [("temp", 999, "doubtful")]),
        ("temp,-127,", [("temp", -127, "dropped")]),
        ("humidity,85,", []),
    ],
)
@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
def test_sentinels_need_no_second_search(tmp_path, monkeypatch, cells, verdicts, line_end):
    path, layout = examined(tmp_path, "{time}+02:00," + cells, line_end=line_end)
    monkeypatch.delattr(code_verdicts, "suspect_rows")
    assert [code[1:] for code in with_codes(path, layout, may_drop=True).codes] == verdicts


@pytest.mark.parametrize(
    ("cells", "notation", "kind"),
    [
        ("temp,-9999\n", {}, "temp"),
        ('temp,-9999,"two\nlines"', {}, "temp"),
        ("temp,-9999,", {"line_end": "\r"}, "temp"),
        ("temp,-9999,", {"encoding": "utf-16"}, "temp"),
        ("Höhe,-9999,", {"encoding": "cp1252"}, "Höhe"),
    ],
)
def test_a_code_is_found_where_lines_of_bytes_are_no_rows(tmp_path, cells, notation, kind):
    path, layout = examined(tmp_path, "{time}+02:00," + cells, **notation)
    assert with_codes(path, layout, may_drop=True).codes == ((2, kind, -9999, "dropped"),)


@pytest.mark.parametrize(
    ("last_row", "zones"),
    [
        ("{time}+02:00,temp,1,", ["UTC+02:00"]),
        ('"{time}+02:00","temp",1,', ["UTC+02:00"]),
        ("{time}+01:00,temp,1,{time}+02:00", ["UTC+02:00", "UTC+01:00"]),
        ("{time}-02:00,temp,1,", ["UTC+02:00", "UTC-02:00"]),
        ("{time}Z,temp,1\n", ["UTC+02:00", "UTC"]),
    ],
)
def test_one_offset_is_known_only_if_every_time_has_it(tmp_path, last_row, zones):
    path, layout = examined(tmp_path, last_row)
    assert layout.has_one_offset == (len(zones) == 1)
    assert zones_in(path, layout) == zones_in(path, replace(layout, has_one_offset=False)) == zones
