"""`birdhouse.query` takes jobs, SQL and DataFrames, and its results keep their types."""

import subprocess
import sys
import threading
from datetime import UTC, date, datetime

import pytest

import birdhouse
from birdhouse import Count, InputError, Last, Observations
from gateway.mapreduce.api.job_runs import source_of
from gateway.mapreduce.loading.job_input import expected_input
from gateway.mapreduce.loading.job_loading import load
from gateway.mapreduce.model.query import ATTRIBUTES, TIMED

# Its own process keeps the libraries' threads out of the other tests, which fork.
SCRIPT = """
import birdhouse, duckdb, pandas as pd, polars as pl
from birdhouse import Observations, Sum

print("started")
duckdb.sql("select sum(range) from range(500000)").fetchall()
times = pd.date_range("2024-10-26", periods=49, freq="h", tz="Europe/Berlin")
frame = pd.DataFrame({"device": pd.Categorical(["007"] * 49), "temperature": [None, *range(48)]}, times)
result = birdhouse.query("hourly", frame, parameters={"window": "1d"})
found, expected = result.to_pandas().set_index("window"), frame.temperature.resample("D")
assert list(found.device) == ["007", "007"] and list(found.n) == [23, 25]
pd.testing.assert_series_equal(found["mean"], expected.mean(), check_names=False, check_freq=False)
assert result.to_polars().schema["window"] == pl.Datetime("us", "Europe/Berlin")

days = result.to_polars().select(time="window", Bird=pl.lit("wren"), value=pl.Series([2.0, float("nan")]))
column = "Bird"
job = Observations().key(bird=lambda r: pl.DataFrame({"a": [r.fields[column]]}).unique().item())
assert birdhouse.query(job.aggregate(sum=Sum()), days).rows == [{"bird": "wren", "sum": 2.0}]

counts = birdhouse.query("select unnest([1, null]) as n")
assert (counts.to_pandas().n.dtype, counts.to_polars()["n"].dtype) == ("Int64", pl.Int64)

try:
    birdhouse.query("hourly", pd.DataFrame({"time": ["01/02/2024 10:00"], "temperature": [1]}))
except birdhouse.InputError as error:
    print(error.file, "time_format='dmy'" in str(error))
"""


@pytest.mark.integration
def test_a_script_without_a_main_guard_runs_jobs_over_frames(tmp_path):
    (tmp_path / "script.py").write_text(SCRIPT)
    done = subprocess.run(
        [sys.executable, tmp_path / "script.py"], capture_output=True, text=True, check=False
    )
    assert (done.returncode, done.stdout) == (0, "started\nDataFrame True\n"), done.stderr


def test_a_result_has_typed_rows_and_an_escaped_view(tmp_path):
    result = birdhouse.query("""select '<b>' as "<i>", to_timestamp(0) as t, date '2024-01-02' as d""")
    assert result.rows == [{"<i>": "<b>", "t": datetime.fromtimestamp(0, UTC), "d": date(2024, 1, 2)}]
    assert all(escaped in result._repr_html_() for escaped in ("&lt;b&gt;", "&lt;i&gt;"))
    result.save(tmp_path / "a.csv")
    assert (tmp_path / "a.csv").read_text() == "<i>,t,d\n<b>,1970-01-01T00:00:00Z,2024-01-02\n"


def test_a_job_object_keeps_the_getters_of_the_fast_path():
    grouping = load(source_of(Observations().key("device").aggregate(last=Last()))).operator
    assert (grouping.key_parts[0], grouping.columns[0].value) == (ATTRIBUTES["device"], TIMED)


def test_a_job_object_mentions_the_same_columns_as_its_file(tmp_path):
    text = "Observations().where(lambda r: r.fields.get('ok') and r.kind)"
    text += ".key(k=lambda r: r.fields['A b'].lower()).aggregate(n=Count())"
    (tmp_path / "job.py").write_text(f"from birdhouse import Count, Observations\njob = {text}")
    in_script = eval(text, {"__name__": "__main__", "Count": Count, "Observations": Observations})
    for job in (in_script, tmp_path / "job.py"):
        assert set(expected_input(source_of(job)).wanted.mentions) == {"ok", "A b"}


@pytest.mark.parametrize(
    ("job", "data", "problem"),
    [
        (Observations(), "a.csv", "the Job that .aggregate"),
        ("hourly", [{"a": 1}], "type dict"),
        ("hourly", [], "nothing to read"),
        (Observations().where(threading.Lock().acquire).aggregate(n=Count()), "a.csv", "cannot be sent"),
    ],
)
def test_bad_arguments_are_named(job, data, problem):
    with pytest.raises(InputError, match=problem):
        birdhouse.query(job, data)
