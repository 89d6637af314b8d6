"""Error codes, placeholder rows and loggers' notations give the same readings on every route."""

from contextlib import nullcontext

import pytest

from gateway.imports.client.checking import InputFiles
from gateway.mapreduce.compute import input_size
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.jobs import ready_made
from gateway.mapreduce.output.diagnosis import diagnose
from gateway.sql.job_sql import run_sql
from gateway.tables.ambiguity import Ambiguous
from gateway.tables.opening.blocks import blocks
from gateway.tables.options import TableOptions
from gateway.tables.parsing.rows import Reading, readings
from gateway.tables.schema_saving import common_schema, for_later_files
from tests.gateway.imports.client.pipeline import read_and_sort
from tests.gateway.tables.layouts import layout_of

pytestmark = pytest.mark.integration

AT = "2025-07-14T13:05:00Z"
AT_S = 1_752_498_300
HOBO = f'#,Date Time,"Rain, mm (LGR S/N: 1)"\n1,{AT},2\n2,2025-07-15T00:00Z,-888.888\n'
CAMTRAP = "deploymentID,eventStart,observationLevel,observationType,scientificName,count\n"
SONGS = "Start (s),End (s),Common name,Confidence\n0,3,nocall,1\n"
TABLES = {  # each has one reading, 2 at `AT`: its kind, the number of rows, and the table
    "an error code": ("rain", 2, HOBO),
    "a unit after a comma": ("light", 1, f'#,Date-Time (UTC),"Light , lux"\n1,{AT},2\n'),
    "a placeholder": ("confidence", 1, f"{SONGS}0,3,Wren,2\n"),
    "a pair of zones": ("level", 1, "Date Time (Est/Edt),level\n2025-07-14 09:05,2\n"),
    "only media": ("count", 1, f"{CAMTRAP}a,{AT},media,animal,fox,2\n"),
    "a comma in the time": ("temperature", 1, "Date/Time,Unit,Value\n7/14/25, 1:05:00 PM,C,2\n"),
    "and a final separator": ("temperature", 1, "Date/Time,Unit,Value,\n7/14/25, 1:05:00 PM,C,2,"),
    "unpadded": ("level", 1, "Date,level\n7/14/2025 13:5,2\n"),
    "unpadded and apart": ("level", 1, "Date,Time,level\n7/14/2025,13:5:0,2\n"),
    "underlined": ("level", 1, f"time,level\n----,-----\n{AT},2\n"),
    "an account": ("load", 1, f"Account No.,load,time\n1234.0,2,{AT}\n"),
    "a console": (
        "rain_rate",
        1,
        "                Rain  Wind\n  Date    Time  Rate   Dir\n------------\n14/07/25 1:05p     2    NW\n",
    ),
}


@pytest.fixture
def path(tmp_path):
    return tmp_path / "oak_20250714_130500.csv"


def warnings(path, kind):
    job = ready_made("hourly", {"kind": kind})
    return str(list(diagnose(job, [path], run_local(job, [path]))))


def read(path, options):
    layout = layout_of(path, options)
    rows = readings(layout, blocks(path, layout), Reading, lambda _, why: pytest.fail(why))
    return [(row.kind, row.t_event, row.value) for row in rows]


@pytest.mark.parametrize(("kind", "row_count", "text"), TABLES.values(), ids=TABLES)
def test_all_routes_find_the_one_reading(path, kind, row_count, text, monkeypatch):
    path.write_text(text)
    schema = common_schema({path: layout_of(path, TableOptions())}, TableOptions())
    for stated in ("", schema.toml(), for_later_files(schema).toml()):
        assert read(path, TableOptions(schema=stated)) == [(kind, AT_S, 2)]
    query = "select sum(value), (select count(*) from source) from readings"
    assert run_sql(query, [path], TableOptions()).result.table().rows == ((2, row_count),)
    monkeypatch.setattr(input_size, "COLUMNAR_BYTES_MIN", 0)
    (row,) = run_local(ready_made("hourly", {"kind": kind}), [path]).table().rows
    assert row[-4:] == (1, 2, 2, 2)


@pytest.mark.parametrize("name", ["a placeholder", "a comma in the time"])
def test_an_import_finds_the_one_reading(path, name):
    path.write_text(TABLES[name][-1])
    _, imported = read_and_sort(
        InputFiles([path], TableOptions(timezone="UTC"), keep_conflicts=False), path.parent
    )
    assert sum(part.count_readings() for part in imported.ordered()) == 1


def test_the_users_missing_values_add_to_the_formats(path):
    path.write_text(HOBO)
    assert read(path, TableOptions(missing=("2",))) == []


def test_placeholders_are_skipped_without_times(tmp_path):
    path = tmp_path / "oak.csv"
    path.write_text(f"{SONGS}0,3,Wren,1\n")
    assert run_local(ready_made("count", {"by": "Common name"}), [path]).table().rows == (("Wren", 1),)


@pytest.mark.parametrize(
    ("kind", "other", "asks"),
    [("temperature", 19, True), ("temperature", 80, False), ("humidity", 19, False)],
)
def test_85_is_suspect_only_among_much_lower_temperatures(path, kind, other, asks):
    path.write_text(f"time,{kind}\n{AT_S},{other}\n{AT_S + 1},85\n")
    with pytest.raises(Ambiguous, match="85 in 'temperature'") if asks else nullcontext():
        assert "85 in" not in warnings(path, kind)


def test_a_row_number_is_not_offered_as_the_device(path):
    rows = "".join(f"{n},{AT_S + n // 2},{n}.5\n" for n in range(8))
    path.write_text(f"Datapoint,time,temperature\n{rows}")
    assert "too coarse" in warnings(path, "temperature")
