"""States computed from columns equal those built value by value."""

import numpy as np
from hypothesis import given
from hypothesis import strategies as st

from gateway.mapreduce.aggregates import MinMax, Quantile, Sum, Variance
from gateway.mapreduce.aggregates.coded import Coded
from gateway.mapreduce.aggregates.columns import Grouped

VALUES = st.none() | st.floats(-1e15, 1e15) | st.floats(0.5, 1) | st.integers(-(2**53), 2**53)


@given(st.lists(st.tuples(st.integers(0, 2), VALUES), min_size=1), st.integers(1, 40))
def test_states_are_exact_at_any_magnitude(rows, repeats):
    groups, values = zip(*rows * repeats, strict=True)
    grouped = Grouped(Coded(list(values), np.arange(len(values))), np.array(groups), 3)
    by_group = [[v for group, v in rows * repeats if group == n and v is not None] for n in range(3)]
    for each in (Sum(), Variance(), MinMax(), Quantile(0.5)):
        assert grouped.packed_states(each) == [each.pack(each.add_many(each.zero(), v)) for v in by_group]
