"""Quantiles are exact for few distinct values, and close in rank for many."""

from functools import reduce

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.mapreduce.aggregates import Quantile, Unsuitable
from gateway.mapreduce.aggregates.quantile import EXACT_MAX
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.model.job import JobSource
from gateway.mapreduce.output.diagnosis import diagnose

N = 100_000
SHAPES = {
    "around zero": lambda rng: rng.normal(0, 1, N),
    "narrow with a large offset": lambda rng: rng.normal(1e9, 0.1, N),
    "outliers": lambda rng: np.r_[rng.normal(1013, 3, N), 10 ** rng.uniform(-30, 30, 1000)],
    "mostly zero": lambda rng: np.r_[np.zeros(N), rng.exponential(1, N)],
    "a repeated value among others": lambda rng: np.r_[np.full(N, 20.1), rng.normal(20, 3, N)],
    "heavy tails": lambda rng: rng.standard_cauchy(N),
}


def results(values):
    """Yield each quantile's rank error and the reported bound, which is 0 for an exact result."""
    values, state = np.sort(values), Quantile(0).add_many(Quantile(0).zero(), values)
    for q in np.linspace(0, 1, 101):
        found = Quantile(q).finish(state)
        rank = int(q * (len(values) - 1))
        error = max(0, values.searchsorted(found) - rank, rank + 1 - values.searchsorted(found, "right"))
        yield error / len(values), Quantile(q).rank_error(state)


def test_results_are_exact_up_to_the_limit():
    values = np.random.default_rng(1).normal(1013, 3, EXACT_MAX + 1)
    assert set(results(values[1:].repeat(2))) == {(0, 0)}
    assert any(bound for _, bound in results(values))


@pytest.mark.parametrize("shape", SHAPES)
def test_rank_error_is_small(shape):
    for error, bound in results(SHAPES[shape](np.random.default_rng(1))):
        assert error <= min(bound, 0.0002)


@pytest.mark.parametrize("decimals", [7, 15])
def test_rank_error_is_small_in_a_cluster_among_scattered_values(decimals):
    rng = np.random.default_rng(1)
    for error, bound in results(np.r_[rng.normal(1013.3, 1e-4, N), rng.normal(0, 1000, N)].round(decimals)):
        assert error <= min(bound, 0.02)


@given(
    st.lists(
        st.lists(st.floats(1, 1.1) | st.floats(-1e308, 1e308, allow_subnormal=False), min_size=1), min_size=1
    ),
    st.floats(0, 1),
    st.sampled_from([1e-20, 0.01, 0.3, 0.99]),
    st.integers(2, 12),
)
def test_estimates_are_bounded_and_independent_of_splits(parts, q, error, exact_max):
    quantile = Quantile(q, error, exact_max=exact_max)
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


@pytest.mark.parametrize(("exact_max", "is_noted"), [(100, False), (10, True)])
def test_only_an_estimate_gets_a_note(tmp_path, exact_max, is_noted):
    path = tmp_path / "a.csv"
    path.write_text(
        "device,time,pressure\n" + "".join(f"a,{1_700_000_000 + n},1013.{n:02}\n" for n in range(100))
    )
    job = f"job = Observations().key('device').aggregate(p=Quantile(0.6, exact_max={exact_max}))"
    source = JobSource("j", "j.py", f"from gateway.mapreduce import *\n{job}")
    found = diagnose(source, [path], run_local(source, [path]))
    assert any(each.code == "approximate-result" for each in found) == is_noted
