"""Guards the speed of ready-made jobs, by counting the rows that leave DuckDB."""

from dataclasses import replace
from math import inf
from random import Random
from unittest.mock import Mock

import pytest

from bench.mapreduce_commands import CASES, write_file
from gateway.mapreduce import JobSource
from gateway.mapreduce.compute import input_size, map_attempt, tasks
from gateway.mapreduce.compute.requests import MapRequest
from gateway.mapreduce.compute.scratch import DiskScratch
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.jobs import ready_made
from gateway.mapreduce.model.job import TABLE_PARAMETER
from gateway.mapreduce.planning import plan_job

ROWS = 600
TIMES_S = range(1_700_000_000, 1_700_030_000, 300)
SUMMARIZED = ["plain", "iso", "nanoseconds", "quoted", "wide", "gzip", "jsonl", "decimals", "parquet"]


@pytest.mark.parametrize(
    ("case", "parameters", "batch_rows"),
    [
        *(pytest.param(case, {}, 0, id=case) for case in SUMMARIZED),
        pytest.param("plain", {"kind": "Temperature"}, 0, id="a kind in another spelling"),
        pytest.param("plain", {"value": "temperature"}, ROWS, id="a kind as a field"),
        pytest.param("units", {}, ROWS, id="converted units"),
    ],
)
def test_no_clean_row_falls_back_to_python(case, parameters, batch_rows, tmp_path, monkeypatch):
    path = tmp_path / f"readings.{CASES[case].suffix}"
    write_file(replace(CASES[case], devices=2, step_s=60), ROWS, path)
    source = JobSource("hourly", "hourly.py", ready_made("hourly").text, parameters)
    (split,) = plan_job(source, [path]).splits()
    monkeypatch.setattr(input_size, "COLUMNAR_BYTES_MIN", 0)
    for name in ("aggregated", "states_of"):
        monkeypatch.setattr(map_attempt, name, Mock(wraps=getattr(map_attempt, name)))

    order = MapRequest(source, split, "m", fingerprints=True)
    assert tasks.map_with_retries(order, DiskScratch(tmp_path / "scratch", isolated=False)).records == ROWS

    in_batches = sum(len(call.args[0]) for call in map_attempt.aggregated.call_args_list)
    in_duckdb = sum(call.args[0].figures["readings"].sum() for call in map_attempt.states_of.call_args_list)
    assert in_batches + in_duckdb == ROWS, "rows went to the slow row reader: handle them in `Readings`"
    assert in_batches == batch_rows, "rows left DuckDB: see which groups `columnar.summary` finds clean"


def wide_table(cell):
    return ["time,temperature,b,c", *(f"{time_s},{cell()},{cell()},{cell()}" for time_s in TIMES_S)]


def long_table(cell):
    return ["time,device,temperature", *(f"{time_s},cam1,{cell()}" for time_s in TIMES_S)]


def table_of_states(cell):
    """Most states are text, so the reader keeps markers as words."""
    lines = ["time,device,kind,value"]
    for time_s in TIMES_S:
        lines += [f"{time_s},cam1,door,open", f"{time_s},cam1,lamp,on", f"{time_s},cam1,temperature,{cell()}"]
    return lines


@pytest.mark.parametrize(
    ("table", "selection"),
    [
        pytest.param(wide_table, {}, id="wide"),
        pytest.param(wide_table, {"value": "b"}, id="one column of a wide table"),
        pytest.param(long_table, {}, id="long"),
        pytest.param(table_of_states, {"kind": "temperature"}, id="among states"),
        pytest.param(table_of_states, {"value": "temperature"}, id="a kind as a field"),
    ],
)
@pytest.mark.parametrize("how", ["mean", "time_weighted_mean"])
@pytest.mark.integration
def test_no_missing_value_falls_back_to_python(table, selection, how, tmp_path, monkeypatch):
    rng = Random(1)

    def cell():
        return rng.choice(["", "NA", "unavailable", -999]) if rng.random() < 0.3 else rng.randrange(300) / 10

    path = tmp_path / "readings.csv"
    path.write_text("\n".join(table(cell)) + "\n")
    parameters = {"how": how, **selection, TABLE_PARAMETER: '{"missing": ["-999"]}'}
    source = JobSource("resample", "resample.py", ready_made("resample").text, parameters)
    monkeypatch.setattr(input_size, "COLUMNAR_BYTES_MIN", inf)
    by_rows = run_local(source, [path])

    monkeypatch.setattr(input_size, "COLUMNAR_BYTES_MIN", 0)
    monkeypatch.delattr(map_attempt.MapAttempt, "_by_records")
    monkeypatch.delattr(map_attempt.MapAttempt, "_take_single")
    by_columns = run_local(source, [path])

    for part in ("digest", "records", "counters", "facts", "findings"):
        assert getattr(by_columns, part) == getattr(by_rows, part), part
