"""A result that fits in a double is right, even if a step towards it does not fit. Any other is infinite."""

import sys
from math import inf, sqrt

import pytest

from gateway.mapreduce.aggregates import (
    Coverage,
    Increase,
    Integral,
    Mean,
    Sum,
    TimeOn,
    TimeWeightedMean,
    Variance,
)
from gateway.mapreduce.compute import input_size
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.model.job import JobSource

LARGEST = sys.float_info.max
LONG_SERIES = [(-2.99e292, 2), (LARGEST, 5)]
"""The difference of its times is no double."""


@pytest.mark.parametrize(
    ("aggregate", "values", "right"),
    [
        (Increase(), LONG_SERIES, 3),
        (TimeWeightedMean(), LONG_SERIES, 2),
        (Coverage(), LONG_SERIES, 1),
        (Coverage(), [(-LARGEST, 1), (0, None), (LARGEST, 1)], 0.5),
        (TimeOn(per=4), [(-LARGEST, 1), (LARGEST, 0)], LARGEST / 2),
        (Integral(per=8), [(-LARGEST, 2), (LARGEST, 0)], LARGEST / 2),
        (Integral(per=1), LONG_SERIES, inf),
        (Increase(), [(0, -2.99e292), (1, LARGEST)], inf),
        (Increase(), [(0, LARGEST), (1, -2.99e292)], -inf),
        (Increase(), [(0, -LARGEST), (1, LARGEST), (2, -LARGEST), (3, 0)], LARGEST),
        (Sum(), [LARGEST, LARGEST, 0.5, -LARGEST, -LARGEST], 0.5),
        (Mean(), [LARGEST, LARGEST], LARGEST),
        (Variance(), [-1e200, 0, 1e200], inf),
        (Variance(deviation=True), [-1e200, 0, 1e200], 1e200),
        (Variance(deviation=True), [-1e-200, 0, 1e-200], 1e-200),
        (Variance(deviation=True), [-LARGEST, 0, LARGEST], LARGEST),
        (Variance(deviation=True), [-LARGEST, LARGEST], inf),
        (Variance(deviation=True), [LARGEST, LARGEST], 0),
        (Variance(deviation=True), [0, 2], sqrt(2)),
    ],
    ids=lambda value: repr(value).replace(repr(LARGEST), "largest"),
)
def test_extreme_numbers_give_the_right_result(aggregate, values, right):
    assert aggregate.finish(aggregate.add_many(aggregate.zero(), values)) == right


def test_coverage_is_complete_although_the_difference_of_the_times_is_rounded():
    assert Coverage().finish(Coverage().add_many(Coverage().zero(), [(0.3, 1), (0.9, 1)])) == 1


@pytest.fixture(params=[0, 1 << 30], ids=["by columns", "by rows"])
def rows_of(request, tmp_path, monkeypatch):
    """Runs a query on (seconds, value) pairs of one device."""
    monkeypatch.setattr(input_size, "COLUMNAR_BYTES_MIN", request.param)

    def run(query, readings):
        path = tmp_path / "a.csv"
        lines = (f"a,level,{1_700_006_400 + time_s},{value!r}\n" for time_s, value in readings)
        path.write_text("device,kind,t_event,value\n" + "".join(lines))
        code = f"from gateway.mapreduce import *\njob = Observations('level').key('device'){query}"
        return [row for _, row in run_local(JobSource("j", "j.py", code), [path]).rows()]

    return run


@pytest.mark.integration
def test_a_job_aggregates_the_largest_doubles(rows_of):
    columns = {
        "Sum()": 0,
        "Mean()": 0,
        "Variance()": inf,
        "Variance(deviation=True)": LARGEST,
        "MinMax()": {"min": -LARGEST, "max": LARGEST},
        "Quantile(1)": LARGEST,
        "Last()": LARGEST,
        "Increase()": inf,
        "TimeWeightedMean()": -LARGEST / 2,
        "Integral()": -LARGEST / 4,
        "TimeOn()": 0.25,
        "Coverage()": 0.5,
    }
    arguments = ", ".join(f"c{number}={column}" for number, column in enumerate(columns))
    (row,) = rows_of(f".window('1h').aggregate({arguments})", [(0, -LARGEST), (900, 0.0), (1800, LARGEST)])
    assert dict(zip(columns, row.values(), strict=True)) == columns


@pytest.mark.integration
def test_a_sum_beyond_the_largest_double_is_infinite_and_its_mean_is_not(rows_of):
    readings = [(time_s, LARGEST) for time_s in range(100)]
    assert rows_of(".aggregate(sum=Sum(), mean=Mean())", readings) == [{"sum": inf, "mean": LARGEST}]


@pytest.mark.integration
def test_a_gap_between_the_largest_doubles_is_filled(rows_of):
    rows = rows_of(".window('1h', fill='linear').aggregate(mean=Mean())", [(0, -LARGEST), (7200, LARGEST)])
    assert [row["mean"] for row in rows] == [-LARGEST, 0, LARGEST]
