"""The programming model. Start with `job`. `query` builds a job declaratively.

- What applies a job's logic? `operators` for functions, `grouping` for aggregates, and `joining`.
- What fills empty windows? `filling`. What weights by time? `carrying`.
- What does a reducer get? `values`. What does an aggregate get if a sensor has no value? `marker_operands`.
- What does an operator read, and what does it emit for one record? `getters` and `outputs`.
- When is a mean circular? `directions`. What if times end intervals? `interval_ends`.
"""
