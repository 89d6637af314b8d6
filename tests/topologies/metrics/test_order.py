"""Arrivals out of order, within a sensor and across devices."""

from math import inf

import numpy as np
from hypothesis import given
from hypothesis import strategies as st

from topologies.metrics.checks.service import reordered_across
from topologies.metrics.records.observations import GeneratedObservation
from topologies.metrics.timeliness.delivery import Pairs


@given(st.lists(st.tuples(st.integers(0, 5), st.sampled_from("abc"), st.sampled_from([6, 7, 8, 9, inf]))))
def test_an_observation_counts_if_a_later_one_of_another_device_arrived_first(rows):
    rows.sort()
    generated = [GeneratedObservation(t_s, source, "kind", 1) for t_s, source, _ in rows]
    arrived_s = np.array([arrived for *_, arrived in rows], float).reshape(-1, 1)
    pairs = Pairs(
        generated,
        ["sink"],
        np.array([sample.t_s for sample in generated], float),
        arrived_s,
        np.ones(len(rows)),
    )
    overtaken = [any(b[0] > a[0] and b[1] != a[1] and b[2] < a[2] < inf for b in rows) for a in rows]
    assert reordered_across(pairs) == sum(overtaken)
