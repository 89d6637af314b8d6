"""Guards the speed of `hourly` on the benchmark's files, by counting the rows that leave DuckDB."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from bench.mapreduce_commands import CASES, write_file
from gateway.mapreduce import JobSource
from gateway.mapreduce.compute import map_attempt, tasks
from gateway.mapreduce.compute.scratch import DiskScratch
from gateway.mapreduce.duplicates.planning import plan_job
from gateway.mapreduce.jobs import ready_made

ROWS = 600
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
    monkeypatch.setattr(map_attempt, "COLUMNAR_BYTES_MIN", 0)
    for name in ("aggregated", "states_of"):
        monkeypatch.setattr(map_attempt, name, Mock(wraps=getattr(map_attempt, name)))

    order = tasks.MapRequest(source, split, "m", fingerprints=True)
    assert tasks.map_with_retries(order, DiskScratch(tmp_path / "scratch", isolated=False)).records == ROWS

    in_batches = sum(len(call.args[0]) for call in map_attempt.aggregated.call_args_list)
    in_duckdb = sum(call.args[0].figures["readings"].sum() for call in map_attempt.states_of.call_args_list)
    assert in_batches + in_duckdb == ROWS, "rows went to the slow row reader: handle them in `Readings`"
    assert in_batches == batch_rows, "rows left DuckDB: see which groups `columnar.summary` finds clean"
