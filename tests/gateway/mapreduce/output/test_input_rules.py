"""Every reading of the input is compared with all others, whatever the splits and the way of reading."""

from collections import Counter
from random import Random

import duckdb
import pytest
from msgspec.structs import replace

from gateway.imports.client.checking import InputFiles
from gateway.mapreduce import JobFailed, JobSource
from gateway.mapreduce.compute import findings, input_size
from gateway.mapreduce.compute.examination import examine
from gateway.mapreduce.compute.map_attempt import MapAttempt
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.inputs.splits import split_files
from gateway.mapreduce.jobs import ready_made
from gateway.mapreduce.loading.job_input import expected_input
from gateway.mapreduce.model.job import with_table
from gateway.mapreduce.output.diagnosis import diagnose
from gateway.tables.options import TableOptions
from gateway.tables.schema_saving import schemas_of
from tests.gateway.mapreduce.scene import IMPORT, Scene, observations
from tests.gateway.tables.layouts import layout_of
from underlay.errors import InputError

pytestmark = pytest.mark.integration

START_S = 1_717_200_000
HEADER = "device,kind,t_event,value\n"
MEAN = 'Observations("t").key("device").aggregate(m=Mean())'
CLEAN = [f"d{n % 4},t,{START_S + n // 4},{n % 7}" for n in range(3000)]


def job(query=MEAN, **parameters):
    return JobSource("j", "j.py", f"{IMPORT}job = {query}", parameters)


def write(path, rows, header=HEADER):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(header + "\n".join(rows) + "\n")
    return path


def warnings(source, *paths):
    return diagnose(source, paths, run_local(source, paths, split_bytes=9000))


@pytest.mark.parametrize("seed", range(3))
def test_counts_are_those_of_a_plain_comparison_of_all_rows(seed, tmp_path, monkeypatch):
    monkeypatch.setattr(findings, "_POINTS_MAX", 100)
    monkeypatch.setattr(input_size, "COLUMNAR_BYTES_MIN", 0)
    rng = Random(seed)
    values = {"1": 1, "1.0": 1, "-0.0": 0, "0": 0, "-1": -1, "-2": -2, "2.5": 2.5, "": None}
    rows = [
        (rng.choice("abc"), rng.choice("tth"), START_S + rng.randrange(300), rng.choice(list(values)))
        for _ in range(900)
    ]
    path = write(tmp_path / "a.csv", [",".join(map(str, row)) for row in rows])
    readings = Counter((d, t, values[v]) for d, kind, t, v in rows if kind == "t" and v)
    expected = (
        readings.total() - len(readings),
        len(readings) - len({reading[:2] for reading in readings}),
        sum(kind == "t" and not v for _, kind, _, v in rows),
        sum(kind != "t" for _, kind, _, _ in rows),
    )
    by_rows = job(MEAN.replace(".key", ".where(bool).key"))
    split_bytes = (1 << 20, 4000, 7000)[seed]
    results = [run_local(variant, [path], split_bytes=split_bytes) for variant in (job(), by_rows)]
    assert results[0].digest == results[1].digest
    splits = split_files([path], 3000, expected_input(job()))
    rng.shuffle(splits)
    for examined in (*(result.findings for result in results), examine(job(), splits)):
        assert (
            examined.repeated,
            examined.conflicting,
            examined.tally.empty,
            examined.tally.unselected,
        ) == expected
        assert examined.examples == results[0].findings.examples


def test_readings_in_order_are_not_compared(tmp_path, monkeypatch):
    monkeypatch.delattr(findings.InputProfile, "_compare")
    assert not warnings(
        job(), write(tmp_path / "a.csv", CLEAN[:1000]), write(tmp_path / "b.csv", CLEAN[1000:])
    )


def test_events_may_share_an_instant_but_copies_in_another_file_are_left_out(tmp_path):
    source = with_table(job(), TableOptions(shape="events"))
    rows = [f"a,t,{START_S},{cells}" for cells in ("1,owl", "1,owl", "2,tit")]
    paths = [write(tmp_path / f"{n}.csv", rows, HEADER[:-1] + ",bird\n") for n in (0, 2)]
    assert not warnings(source, paths[0])
    (warning,) = warnings(source, *paths)
    assert warning.message == "left out the copies in 3 rows of 2.csv"


def test_two_values_at_one_instant_in_distant_splits_stop_the_job(tmp_path):
    rows = [f"{row},p{n}" for n, row in enumerate(CLEAN)] + [f"d1,t,{START_S + 1},99,outside"]
    path = write(tmp_path / "a.csv", rows, "device,kind,t_event,value,probe\n")
    with pytest.raises(InputError) as caught:
        warnings(job(), path)
    for part in (
        f"a.csv line 7: 'd1,t,{START_S + 1},5,p5'",
        f"a.csv line 3002: 'd1,t,{START_S + 1},99,outside'",
        "--columns device=device+probe",
        "--set input.same_instant=keep",
    ):
        assert part in str(caught.value)
    assert warnings(job(**{"input.same_instant": "keep"}), path)[-1].code == "conflicting-readings"
    assert not warnings(job(MEAN.replace('"device"', '"device", "probe"')), path)


def test_a_job_that_ran_elsewhere_is_checked_across_folders(tmp_path):
    paths = [write(tmp_path / "x/a.csv", CLEAN), write(tmp_path / "y/a.csv", [f"d3,t,{START_S + 700},99"])]
    result = replace(run_local(job(), paths), findings=None)
    with pytest.raises(InputError, match="the folders 'x' and 'y'"):
        diagnose(job(), paths, result)


@pytest.mark.parametrize(
    ("row", "code", "text"),
    [
        (CLEAN[0], "copies-dropped", "the copies in 1 row "),
        (f"d0,t,{START_S + 900},", "rows-unused", "no value in 1 of 3,001"),
        (f"d0,h,{START_S},1", "rows-unused", "1 row of other kinds"),
    ],
)
def test_one_odd_row_at_the_end_is_reported(row, code, text, tmp_path):
    (warning,) = warnings(job(), write(tmp_path / "a.csv", [*CLEAN, row]))
    assert warning.code == code
    assert text in warning.message


@pytest.mark.parametrize(("time", "when"), [("1970-01-01", "in 1970"), ("2106-02-07", "after 2099")])
def test_a_clock_that_was_not_set_is_said(time, when, tmp_path):
    rows = [f"d{n},t,2024-06-01T00:00:00Z,1" for n in range(2000)] + [f"a,t,{time}T00:00:05Z,1"]
    assert f"1 of 2,001 times are {when}" in warnings(job(), write(tmp_path / "a.csv", rows))[-1].message


@pytest.mark.parametrize("query", [MEAN, MEAN.replace(".key", ".where(bool).key")])
def test_a_bad_record_that_is_alone_in_its_split_is_skipped(query, tmp_path):
    paths = [write(tmp_path / "dead.csv", ["b,t,5,ERR"]), write(tmp_path / "good.csv", ["a,t,5,20"])]
    engine = Scene()
    submitted = engine.submit(job(query), *paths)
    engine.finished(submitted)
    result = run_local(job(query), paths)
    assert (dict(result.rows()), result.bad_records) == ({("a",): {"m": 20}}, 1)
    assert (engine.result(submitted).digest, engine.state(submitted).bad_records) == (result.digest, 1)
    with pytest.raises(JobFailed, match="no other gives any output"):
        run_local(job(query), paths[:1])


def test_a_bad_record_that_is_alone_in_the_splits_of_the_store_is_skipped():
    engine, stored = Scene(), observations(9, devices=4, each=1)
    engine.store(stored)
    text = f"Job(lambda r: [(0, 1 // (r.device != {stored[0].id.device!r}))], lambda key, ones: sum(ones))"
    state = engine.finished(submitted := engine.submit(job(text)))
    assert (state.bad_records, dict(engine.result(submitted).rows())) == (1, {0: 3})
    fetched = state.result(engine.result(submitted).parts)  # as a client builds it
    assert (fetched.bad_records, dict(fetched.rows())) == (1, {0: 3})


def test_a_bad_record_is_no_second_value(tmp_path):
    result = run_local(job(), [write(tmp_path / "a.csv", [*CLEAN, f"d0,t,{START_S},ERR"])])
    assert (result.bad_records, result.findings.conflicting) == (1, 0)


def test_damage_deep_in_a_parquet_file_is_named(tmp_path):
    path = tmp_path / "a.parquet"
    with duckdb.connect() as database:
        database.execute(f"""
            copy (select 'a' device, 't' kind, {START_S} + i t_event, i / 7 "value" from range(40000) r(i))
            to '{path}' (row_group_size 4096)
        """)
        ((at,),) = database.execute(
            f"select max(data_page_offset) from parquet_metadata('{path}')"
        ).fetchall()
    with path.open("r+b") as file:
        file.seek(at)
        file.write(b"\xff" * 64)
    with pytest.raises(JobFailed, match="is not readable Parquet"):
        run_local(job(), [path])


def test_partitions_of_a_folder_become_columns(tmp_path):
    with duckdb.connect() as database:
        database.execute(f"""
            copy (from values ('a b', {START_S}, 4.0), ('c', {START_S}, 24.0) t(station, time, temperature))
            to '{tmp_path / "data"}' (format parquet, partition_by station)
        """)
    (tmp_path / "data/_SUCCESS").touch()
    rows = run_local(ready_made("hourly"), [tmp_path / "data"]).table().rows
    assert [(row[0], row[4]) for row in rows] == [("a b", 4), ("c", 24)]


def test_rows_that_nothing_separates_all_count_with_a_warning(tmp_path):
    path = write(
        tmp_path / "a.csv", [f"a,t,{START_S},1,7", f"a,t,{START_S},3,8"], HEADER[:-1] + ",sequence\n"
    )
    assert dict(run_local(job(), [path]).rows()) == {("a",): {"m": 2}}
    assert "No column separates the rows" in warnings(job(), path)[-1].hint


@pytest.mark.parametrize(
    ("heading", "cells", "columns"),
    [("payload", "{0}", {}), ("x,y", "-{0},{0}", {"rssi": "x", "snr": "y"})],
)
def test_a_measurement_is_not_proposed_as_part_of_a_device(heading, cells, columns, tmp_path):
    rows = [f"a,{START_S + max(n, 1)},{cells.format(n + 0.5)}" for n in range(200)]
    path = write(tmp_path / "a.csv", rows, f"device,t_event,{heading}\n")
    diagnostics = InputFiles([path], TableOptions(columns=columns), keep_conflicts=False).diagnostics(
        len(rows)
    )
    assert any("No column separates the rows" in diagnostic.hint for diagnostic in diagnostics)


@pytest.mark.parametrize("cells", [("air", "soil"), ("10", "20")])
def test_a_job_that_separates_the_series_itself_keeps_the_files_devices(cells, tmp_path):
    rows = [f"a,t,{START_S + n},{value},{cell}" for n in range(3) for value, cell in enumerate(cells)]
    path = write(tmp_path / "a.csv", rows, HEADER[:-1] + ",depth\n")
    by_depth = run_local(job(MEAN.replace('"device"', '"device", "depth"')), [path])
    assert [(key[0], row["m"]) for key, row in by_depth.rows()] == [("a", 0), ("a", 1)]
    assert dict(run_local(job(**{"input.same_instant": "keep"}), [path]).rows()) == {("a",): {"m": 0.5}}


def test_leaving_out_empty_values_keeps_the_path_by_column(tmp_path, monkeypatch):
    path = write(tmp_path / "a.csv", [*CLEAN, f"x,t,{START_S},", f"x,h,{START_S},"])
    monkeypatch.setattr(input_size, "COLUMNAR_BYTES_MIN", 0)
    monkeypatch.delattr(MapAttempt, "_by_records")
    assert run_local(ready_made("devices"), [path]).table().rows == (("t", 3000, 4),)


def test_with_a_saved_schema_a_second_sensor_is_an_error_and_no_new_device(tmp_path):
    header = "device,time,lage,t\n"
    path = write(tmp_path / "a.csv", [f"a,{START_S + n},air,{n}.5" for n in range(4)], header)
    ((schema, _),) = schemas_of({path: layout_of(path, TableOptions())}, TableOptions())
    write(path, [f"a,{START_S + n // 2},{('air', 'soil')[n % 2]},{n}.5" for n in range(4)], header)
    with pytest.raises(InputError, match=r"The rows differ in 'lage'.*in the schema"):
        warnings(with_table(job(), TableOptions(schema=schema.toml())), path)
