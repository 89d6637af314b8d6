"""Quantiles are exact. The sketch of in-network aggregation is within its relative error."""

from functools import reduce

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.mapreduce.aggregates import Quantile, Unsuitable, ordered
from gateway.mapreduce.aggregates.quantile_sketch import QuantileSketch
from gateway.mapreduce.compute import input_size
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.model import grouping
from gateway.mapreduce.model.job import JobSource


def clustered(n):
    """A narrow cluster that consists mostly of repeated values, among scattered ones."""
    rng = np.random.default_rng(1)
    cluster = rng.normal(1013.3, 1e-6, n // 10)
    return rng.permutation(np.r_[rng.normal(0, 1000, n), cluster, rng.choice(cluster[:4], 2 * n)])


@pytest.mark.parametrize("memory_points", [5000, 1 << 20], ids=["on disk", "in memory"])
def test_clustered_values_are_exact(memory_points, monkeypatch):
    monkeypatch.setattr(ordered, "MEMORY_POINTS_MAX", memory_points)
    values = clustered(70_000)
    state = reduce(Quantile(0).add_many, np.array_split(values, 50), Quantile(0).zero())
    shares = np.linspace(0, 1, 41)
    assert [Quantile(q).finish(state) for q in shares] == np.quantile(values, shares, method="lower").tolist()


@given(
    st.lists(
        st.lists(st.floats(1, 1.1) | st.floats(-1e308, 1e308, allow_subnormal=False), min_size=1), min_size=1
    ),
    st.floats(0, 1),
    st.sampled_from([1e-20, 0.01, 0.3, 0.99]),
    st.integers(2, 12),
)
def test_estimates_are_bounded_and_independent_of_splits(parts, q, error, exact_max):
    quantile = QuantileSketch(Quantile(q, error), exact_max)
    values = sorted(value for part in parts for value in part)
    packed = [quantile.pack(reduce(quantile.add, part, quantile.zero())) for part in parts]
    merged = reduce(quantile.merge, map(quantile.unpack, packed))
    assert quantile.pack(merged) == quantile.pack(quantile.add_many(quantile.zero(), np.array(values)))
    found, exact = quantile.finish(merged), np.quantile(values, q, method="lower")
    assert values[0] <= found <= values[-1]
    assert found == pytest.approx(exact, rel=error + 1e-15, abs=0)


@pytest.mark.parametrize("value", ["1", None, float("nan"), 10**400], ids=lambda value: type(value).__name__)
def test_add_many_rejects_what_add_rejects(value):
    with pytest.raises(Unsuitable):
        Quantile(0.5).add_many(Quantile(0.5).zero(), np.array([1.0, value]))


@pytest.mark.integration
@pytest.mark.parametrize("columnar_bytes", [0, 1 << 30], ids=["by columns", "by rows"])
def test_a_state_beyond_the_size_limit_travels_in_pieces(tmp_path, monkeypatch, columnar_bytes):
    monkeypatch.setattr(input_size, "COLUMNAR_BYTES_MIN", columnar_bytes)
    monkeypatch.setattr(ordered, "BLOCK_POINTS", 10)
    monkeypatch.setattr(grouping, "STATES_BYTES_MAX", 200)
    path, values = tmp_path / "a.csv", clustered(100)
    lines = (f"a,pressure,{n},{value}\n" for n, value in enumerate(values))
    path.write_text("device,kind,t_event,value\n" + "".join(lines))
    job = "job = Observations().aggregate(n=Count(), p=Quantile(0.6, exact_max=4))"
    source = JobSource("j", "j.py", f"from gateway.mapreduce import *\n{job}")
    ((_, row),) = run_local(source, [path], split_bytes=5000).rows()
    assert row == {"n": len(values), "p": np.quantile(values, 0.6, method="lower")}
