"""Event logs, the types of columns, and columns that a job names by their headings."""

import pytest

from gateway.mapreduce.api import job_runs
from gateway.mapreduce.executors.local import run_local
from gateway.tables.options import TableOptions
from tests.gateway.tables.layouts import layout_of

pytestmark = pytest.mark.integration

SONGS = """Time,Station,Common name,Confidence,Pitch [kHz],file
2025-04-01T05:00Z,07,wren,0.5,6,a.wav
2025-04-01T05:00Z,07,wren,1,8,a.wav
2025-04-01T05:00Z,07,robin,0.25,,b.wav
2025-04-02T05:00Z,07,,,,b.wav
"""
DAY = "2025-04-01T00:00:00Z"
BY_NAME = [(None, 1), ("robin", 1), ("wren", 2)]


@pytest.fixture
def log(tmp_path):
    (path := tmp_path / "log.csv").write_text(SONGS)
    return path


def write(path, header, *rows):
    path.write_text(f"time,{header}\n" + "".join(f"{1743483600 + n},{row}\n" for n, row in enumerate(rows)))
    return path


def rows_of(job, *paths, shape="", **parameters):
    if not job.isidentifier():
        (file := paths[0].with_name("job.py")).write_text(f"from birdhouse import *\njob = {job}")
        job = str(file)
    source = job_runs.source_of(job, parameters, TableOptions(shape=shape))
    return list(run_local(source, paths).table().rows)


@pytest.mark.parametrize("shape", ["", "readings"])
def test_rows_at_one_instant_are_counted_without_a_warning(log, shape):
    source = job_runs.source_of("count", {"by": "Common name"}, TableOptions(shape=shape))
    outcome = job_runs.run(source, "local", [log])
    assert list(outcome.result.table().rows) == BY_NAME
    assert not outcome.diagnostics


@pytest.mark.parametrize("shape", ["events", "readings"])
@pytest.mark.parametrize(
    ("job", "parameters", "expected"),
    [
        ("count", {}, [("07", 4)]),
        ("count", {"by": "kind"}, [("confidence", 3), ("pitch", 2)]),
        ("count", {"by": "", "sum": "Pitch [kHz]"}, [(4, 14)]),
        ("count", {"by": "Station, file"}, [("07", "a.wav", 2), ("07", "b.wav", 2)]),
        ("count", {"by": "Time", "window": "1d", "until": "2025-04-02"}, [("2025-04-01T05:00Z", DAY, 3)]),
        (
            "hourly",
            {"kind": "Pitch [kHz]", "by": "common_name", "window": "1d"},
            [("wren", "Pitch [kHz]", DAY, 2, 7, 6, 8)],
        ),
        ("Observations().key('Common name').aggregate(n=Count())", {}, BY_NAME),
        ("Observations().key('Station').value('Confidence').aggregate(last=Last())", {}, [("07", 1)]),
        ("Job(lambda r: [(r.fields['Common name'], 1)], lambda k, v: sum(v), records='rows')", {}, BY_NAME),
        (
            "lambda by='': Job(lambda r: [(r.fields[by], 1)], lambda k, v: sum(v), records='rows')",
            {"by": "Common name"},
            BY_NAME,
        ),
    ],
)
def test_the_result_does_not_depend_on_the_shape(log, shape, job, parameters, expected):
    assert rows_of(job, log, shape=shape, **parameters) == expected


@pytest.mark.parametrize("job", ["hourly", "percentiles", "resample"])
def test_a_column_gives_the_same_figures_as_a_value_and_as_a_kind(log, job):
    as_value, as_kind = (
        rows_of(job, log, by="Common name", **{how: "Confidence"}) for how in ("value", "kind")
    )
    assert [row[:2] for row in as_value] == [("robin", "event"), ("wren", "event")]
    assert [row[2:] for row in as_value] == [row[2:] for row in as_kind]


@pytest.mark.parametrize(
    ("heading", "cells"),
    [
        ("who", ["4100001234", "4100001235", "41000012E3"]),
        ("tagID", [*["4100001234"] * 1500, "0300001234", "41000012E3"]),
        ("plot", ["007", "7", "12"]),
        ("card", ["89490200001234567890", "1"]),
        ("channels", ["100,200,300", "1,22,333", "5,5,5"]),
        ("room", ["12", "attic", "cellar", "hall"]),
        ("sex", ["unknown"]),
    ],
)
def test_names_stay_as_they_are_written(log, heading, cells):
    write(log, f"weight,{heading}", *(f'11.5,"{cell}"' for cell in cells))
    assert rows_of("count", log, by=heading) == [(cell, cells.count(cell)) for cell in sorted(set(cells))]


@pytest.mark.parametrize("query", ["Observations('vane')", "Observations().value('vane')"])
def test_padded_measurements_are_numbers(log, query):
    assert rows_of(f"{query}.aggregate(sum=Sum())", write(log, "wind,vane", "1,045", "1,180")) == [(225,)]


def test_a_column_in_two_units_is_not_added_up_as_it_is(tmp_path):
    paths = [write(tmp_path / f"{unit}.csv", f"Energy ({unit})", "1000") for unit in ("kWh", "Wh")]
    assert rows_of("Observations('Energy').aggregate(sum=Sum())", *paths) == [(1001,)]
    assert rows_of("count", *paths, sum="Energy") == [("Wh", 1, 1), ("kWh", 1, 1000)]


@pytest.mark.parametrize(
    ("header", "row", "shape", "device"),
    [
        ("box,tag", "oak,0300001234", "events", 1),
        ("animal_id,logger_id,species,lat", "0620000514,2200,finch,50.6", "events", 2),
        ("deploymentID,observationType,scientificName,count", "d1,animal,Anas,2", "events", 1),
        ("animal_id,logger_id,lat", "06200004E4,GR10,53.8", "events", 2),
        ("animal_id,lat", "06200004E4,53.8", "readings", -1),
        ("species,diameter", "oak,31.5", "readings", -1),
        ("species,value", "NO2,31.5", "readings", -1),
    ],
)
def test_detects_the_shape_and_the_device(log, header, row, shape, device):
    layout = layout_of(write(log, header, row), TableOptions())
    assert (layout.shape, layout.device) == (shape, device)


def test_time_ms_is_the_time_unless_it_counts_from_a_start(log):
    log.write_text("uptime_ms,time_ms,rssi\n5000,1743483600000,-100\n")
    layout = layout_of(log, TableOptions())
    assert (layout.time, layout.time_format) == ((1,), "ms")
