"""All executors agree with DuckDB over 200,000 rows with gaps, ties, duplicates and names in four scripts."""

import csv
from math import fsum
from random import Random

import duckdb
import pytest

from gateway.mapreduce import JobSource
from gateway.mapreduce.engine.coordinator import CoordinatorConfig
from gateway.mapreduce.executors.local import run_local
from tests.gateway.mapreduce.dask_runs import run_on_dask
from tests.gateway.mapreduce.scene import IMPORT, Scene
from underlay.faults import Crash

pytestmark = pytest.mark.integration

ROWS = 200_000
NAMES = ("Küche", 'roof, "north"', "подвал", "温室", "حديقة")
EVERY_ROW = {"input.same_instant": "keep"}
"""As in DuckDB. Among so many late rows with ties, a few look like a corrected download."""
TYPED = JobSource(
    "typed",
    "typed.py",
    IMPORT
    + """
job = Observations().key("device", "kind").window("1d").aggregate(
    rows=Count(), n=("value", Count()), min=Min(), max=Max(), mean=Mean(), variance=Variance(), sum=Sum(),
    median=Quantile(0.5), first=First(), last=Last(),
)""",
    EVERY_ROW,
)
RAW = JobSource(
    "raw",
    "raw.py",
    IMPORT + "job = Job(lambda r: [((r.device, r.kind), r.t_event)], lambda key, times: len(set(times)))",
    EVERY_ROW,
)


@pytest.fixture(scope="module")
def path(tmp_path_factory):
    rng, rows, t_event = Random(12), [], 1_700_000_000
    while len(rows) < ROWS:
        t_event += 200_000 if rng.random() < 1e-4 else rng.choice([0] * 9 + [300])
        value = None if rng.random() < 0.05 else round(rng.gauss(5, 20), rng.choice([0, 2, 14]))
        late_s = 90_000 * (rng.random() < 0.01)
        rows += [(rng.choice(NAMES), rng.choice("th"), t_event - late_s, value)] * rng.choice([1, 1, 1, 2])
    path = tmp_path_factory.mktemp("second") / "readings.csv"
    with path.open("w", encoding="utf-8", newline="") as file:
        csv.writer(file).writerows([("device", "kind", "t_event", "value"), *rows[:ROWS]])
    return path


@pytest.fixture(scope="module")
def typed(path):
    return run_local(TYPED, [path])


def ask_duckdb(path, columns):
    with duckdb.connect() as connection:
        return connection.execute(f"select {columns} from read_csv(?) group by all", [str(path)]).fetchall()


@pytest.mark.slow
def test_typed_aggregates_agree(path, typed):
    expected = ask_duckdb(
        path,
        """(device, kind, t_event // 86400 * 86400), (count(*), count(value), min(value), max(value)),
        (avg(value), var_samp(value), quantile_disc(value, 0.5)),
        list((t_event, value) order by t_event) filter (value is not null)""",
    )
    by_key = dict(typed.rows())
    assert (typed.records, typed.counters, len(by_key)) == (ROWS, {}, len(expected))
    for key, exact, (mean, variance, median), readings in expected:
        row = by_key[key]
        assert (row["rows"], row["n"], row["min"], row["max"]) == exact
        assert (row["mean"], row["variance"]) == pytest.approx((mean, variance), abs=1e-9)
        if readings:
            assert row["median"] == pytest.approx(median, rel=0.0101)
            assert row["sum"] == fsum(value for _, value in readings)
            assert {(readings[0][0], row["first"]), (readings[-1][0], row["last"])} <= set(readings)


def test_raw_functions_agree(path):
    result = run_local(RAW, [path], split_bytes=1 << 20, budget_bytes=1 << 20)
    assert dict(result.rows()) == dict(ask_duckdb(path, "(device, kind), count(distinct t_event)"))


@pytest.mark.timeout(180)
@pytest.mark.slow
def test_dask_gives_the_same_bytes(path, typed):
    assert run_on_dask(TYPED, [path], split_bytes=2 << 20).digest == typed.digest


def test_the_engine_gives_the_same_bytes_after_losing_a_worker(path, typed):
    scene = Scene(config=CoordinatorConfig((), split_bytes=1 << 20))
    job = scene.submit(TYPED, path)
    scene.until(lambda: scene.state(job).maps_done > 0, 60, "the first map")
    assert scene.state(job).state == "running"
    scene.world.apply(Crash("store2"))
    scene.finished(job)
    assert scene.result(job).digest == typed.digest
