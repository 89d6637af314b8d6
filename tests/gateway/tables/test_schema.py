"""A schema replaces every guess, and a file that differs from it is one error."""

from pathlib import Path

import pytest

from gateway.tables.opening.blocks import blocks
from gateway.tables.options import TableOptions
from gateway.tables.parsing.rows import Reading, readings
from gateway.tables.schema import read_schema
from gateway.tables.schema_saving import common_schema
from gateway.tables.series import layouts_of
from tests.gateway.tables.forms import T
from tests.gateway.tables.round_trip import checked_layouts
from underlay.errors import InputError

LOG = "time;t\n15/06/2024 13:30;1,5\n"
UNITS = f"device,kind,time,value,unit\na,t,{T},0,°C\nb,t,{T},50,°F\n"


@pytest.fixture(autouse=True)
def in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def written(name, data):
    Path(name).write_bytes(data if isinstance(data, bytes) else data.encode())
    return Path(name)


def saved(*files, **given):
    paths, options = [written(f"old{n}.csv", data) for n, data in enumerate(files)], TableOptions(**given)
    return common_schema(dict(zip(paths, checked_layouts(paths, options), strict=True)), options).toml()


def read(schema, data):
    (layout,) = layouts_of([path := written("new.csv", data)], TableOptions(schema=schema))
    rows = readings(layout, blocks(path, layout), Reading, lambda *_: None)
    return [(row.device, row.kind, row.t_event - T, row.value) for row in rows]


def test_a_schema_settles_what_a_file_leaves_ambiguous_in_any_order_of_columns():
    assert read(saved(LOG), "t;time;\n1.234;01/06/2024 13:30;\n") == [("new", "t", -14 * 86_400, 1234)]


def test_a_schema_can_be_written_by_hand():
    schema = """version = 1
        format = "text"
        shape = "events"
        time_format = "s"
        kind = "visit"
        columns = [
          { heading = "a", role = "device", type = "text", part = 2 },
          { heading = "b", role = "device", type = "text", part = 1 },
          { heading = "value", role = "t_event", type = "number" },
          { heading = "time", role = "value", type = "text" },
        ]"""
    assert read(schema, f"a,b,value,time\nx,y,{T},12\n") == [("y/x", "visit", 0, "12")]


def test_repeated_hours_are_found_in_each_file():
    first, second = read(saved(LOG, timezone="Europe/Berlin"), "time;t\n" + "27/10/2024 02:30;1\n" * 2)
    assert second[2] - first[2] == 3600


def test_the_unit_of_the_result_does_not_depend_on_the_files():
    assert read(saved(UNITS), UNITS.replace("0,°C", "32,°F")) == [("a", "t", 0, 0), ("b", "t", 0, 10)]


@pytest.mark.parametrize(
    "log", ["BOX1\n00A1 01/18/25 10:00:00\n", f"time,species,confidence,ring\n{T},wren,0.5,007\n"]
)
def test_event_logs_keep_their_fields(log):
    assert 'shape = "events"' in saved(log)


@pytest.mark.parametrize(
    ("old", "new", "cause"),
    [
        (LOG, LOG.replace(";t", ";u"), "missing column 't'; unexpected column 'u'"),
        (LOG, LOG.replace(";", "|"), "check separator"),
        (LOG, LOG + "time;t;u\n15/06/2024 13:31;1;2\n", "line 3 has other columns"),
        (LOG, LOG.replace(",", "."), "'1.5' has the decimal sign"),
        (LOG, LOG + "06/15/2024 13:30;1\n" * 2, "does not fit time_format"),
        (LOG, "time;t\n" + "06/01/2024;1\n" * 3 + "06/15/2024;1\n", "is mdy, not dmy"),
        (LOG, LOG.replace("1,5", "open"), "text such as 'open'"),
        (LOG, LOG.encode("utf-16"), "encoding is utf-16"),
        (LOG, '{"time": 1, "t": 1}', "format is json"),
        (UNITS.encode("cp1252"), UNITS, "encoding is utf-8"),
        (UNITS, UNITS.replace("°F", "K"), "t is in K"),
        (f"time,t\n{T}000,1\n", f"time,t\n{T},1\n", "does not fit time_format 'ms'"),
        (f"time,t\n{T},1 °C\n", f"time,t\n{T},1 °F\n", "is in °F, not in °C"),
        (f"time,t\ns,°C\n{T},1\n", f"time,t\ns,°F\n{T},1\n", "is in °F, not in °C"),
    ],
)
def test_a_file_that_differs_is_an_error(old, new, cause):
    with pytest.raises(InputError, match=rf"^new\.csv: does not match the schema: .*{cause}"):
        read(saved(old), new)


@pytest.mark.parametrize(
    ("old", "new", "cause"),
    [
        ("version = 1", "version = 2", "version: must be the number 1"),
        ("timezone", "timzone", "did you mean 'timezone'"),
        ('"UTC"', '"Mars"', "timezone: "),
        ('"reading"', '"measure"', r"columns\[1\].role: must be one of"),
        ('"t_event"', '"other"', "no column has the role t_event"),
        ("]", "", "not valid TOML"),
    ],
)
def test_an_error_in_a_schema_names_its_key(old, new, cause):
    written("s.toml", saved(LOG).replace(old, new))
    with pytest.raises(InputError, match=rf"^s\.toml: .*{cause}"):
        read_schema("s.toml")


def test_a_schema_is_saved_only_if_it_fits_all_files():
    text = f"device,time,t\nKöln,{T},1\n"
    assert "cp1252" in saved(text.replace("ö", "o"), text.encode("cp1252"))
    with pytest.raises(InputError, match=r"not saved: old1\.csv.*decimal sign"):
        saved(LOG, LOG.replace(",", "."))
