"""Aggregates summarise values incrementally and in any order.

    mean = Mean()
    state = mean.zero()
    for value in (1, 2.5):
        state = mean.add(state, value)
    mean.finish(state)

States form a commutative monoid. The result and the packed bytes are therefore the same whether a value is
added on a worker, inside the network or at the end. `aggregate` states the laws and `laws` checks them.

- Where is a simple example? `extremes`, `histogram` or `topk`.
- Why do sums not depend on the order? `moments` builds on `exact`.
- How are `quantile` and `time_weighted` exact, whatever the splits? `ordered`.
- How are counters and angles treated? `increase` and `direction`.
- Which results are estimates? `distinct`, and `quantile_sketch` inside the network.
- Which sequence numbers are missing? `gaps`.
- Which window has a time? `windows`.
"""

from gateway.mapreduce.aggregates.aggregate import Aggregate, Unsuitable
from gateway.mapreduce.aggregates.direction import MeanDirection
from gateway.mapreduce.aggregates.distinct import Distinct
from gateway.mapreduce.aggregates.extremes import First, Last, Max, Min, MinMax
from gateway.mapreduce.aggregates.gaps import Gaps
from gateway.mapreduce.aggregates.histogram import Histogram
from gateway.mapreduce.aggregates.increase import Increase
from gateway.mapreduce.aggregates.moments import Count, Mean, Sum, Variance
from gateway.mapreduce.aggregates.quantile import Quantile
from gateway.mapreduce.aggregates.shared_gaps import SharedGaps
from gateway.mapreduce.aggregates.time_weighted import Coverage, Integral, TimeOn, TimeWeightedMean
from gateway.mapreduce.aggregates.topk import TopK

__all__ = [
    "Aggregate",
    "Count",
    "Coverage",
    "Distinct",
    "First",
    "Gaps",
    "Histogram",
    "Increase",
    "Integral",
    "Last",
    "Max",
    "Mean",
    "MeanDirection",
    "Min",
    "MinMax",
    "Quantile",
    "Sum",
    "TimeOn",
    "TimeWeightedMean",
    "TopK",
    "Unsuitable",
    "Variance",
]

_OF_NUMBERS = (
    Sum,
    Mean,
    Variance,
    Min,
    Max,
    MinMax,
    Quantile,
    Histogram,
    Gaps,
    SharedGaps,
    TimeWeightedMean,
    Integral,
    Coverage,
    Increase,
    MeanDirection,
    TimeOn,
)


def is_built_in(aggregate: object) -> bool:
    """Whether an aggregate has a built-in type. A subclass does not count, since it may override `add`."""
    return type(aggregate) in (*_OF_NUMBERS, Count, First, Last, Distinct, TopK)


def takes_numbers(aggregate: object) -> bool:
    """Whether the aggregate needs numbers, so that a record with a text value is a bad record."""
    return isinstance(aggregate, _OF_NUMBERS)
