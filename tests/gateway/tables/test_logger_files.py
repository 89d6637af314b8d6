"""Types, shapes and warnings of tables as loggers write them."""

import pytest

from gateway.tables.options import TableOptions
from gateway.tables.parsing.times import time_parser
from gateway.tables.schema_saving import common_schema
from gateway.tables.series import layouts_of
from tests.gateway.tables.layouts import layout_of

OPTIONS = TableOptions()


def table(path, header, rows, start_s=1_700_000_000):
    path.write_text(header + "\n" + "".join(f"{start_s + n},{row}\n" for n, row in enumerate(rows)))
    return path


@pytest.mark.parametrize("units", ["", "\nTS,V,m,,,m\n,Smp,Smp,Smp,Smp,Smp"])
def test_a_column_that_starts_late_gets_the_type_of_its_values(tmp_path, units):
    rows = ["1,NAN,,,NAN"] * 1100 + ["1,29.8,open,41000012E3,NAN"]
    path = table(tmp_path / "a.csv", "time,battery,level,door,seen,spare" + units, rows)
    schema = common_schema({path: layout_of(path, OPTIONS)}, OPTIONS)
    assert [column.type for column in schema.columns[2:]] == ["number", "text", "text", "number"]
    assert [column.name for column in schema.columns if column.role == "reading"] == [
        "battery",
        "level",
        "spare",
    ]


def test_a_column_gets_its_type_from_the_middle_of_another_file(tmp_path):
    one = table(tmp_path / "a.csv", "time,level,door", ["1,"] * 3)
    other = table(tmp_path / "b.csv", "time,level,door", ["1,", "1,open", "1,"], 1_700_000_100)
    assert all(layout.columns[2].text for layout in layouts_of([one, other], OPTIONS))


def test_exif_times_are_detected(tmp_path):
    (path := tmp_path / "a.csv").write_text("ds,y\n2017:12:25 07:30:07,9.5\n")
    assert time_parser(layout_of(path, OPTIONS).time_format)("2017:12:25 07:30:07") == 1_514_187_007


@pytest.mark.parametrize(("column", "shape"), [("Sensor Value", "events"), ("rssi", "readings")])
def test_telemetry_is_a_log_but_a_radio_link_is_not(tmp_path, column, shape):
    path = table(tmp_path / "a.csv", f"time,Receiver,Transmitter,Latitude,{column}", ["north,fish,34.1,7"])
    assert layout_of(path, OPTIONS).shape == shape


def test_a_lasting_state_does_not_mix_series(tmp_path):
    rows = [f"{400 * (n < 20) + n % 2}.5,{int(n < 20)}" for n in range(40)]
    assert not layout_of(table(tmp_path / "a.csv", "time,light,occupancy", rows), OPTIONS).diagnostics


def test_a_schema_settles_the_lines_above_the_header(tmp_path):
    path = table(tmp_path / "a.csv", "Alarm at 85 Celsius\ntime,value", [1, 2, 3])
    layout = layout_of(path, OPTIONS)
    assert [diagnostic.code for diagnostic in layout.diagnostics] == ["data-skipped"]
    assert not layout_of(path, TableOptions(schema=common_schema({path: layout}, OPTIONS).toml())).diagnostics
