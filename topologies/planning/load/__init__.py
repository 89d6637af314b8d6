"""The load that an experiment is expected to have.

- How much is sent? `workloads`. What repeats, and how often? `periods`.
- How long would a run's load take at the mean rate? `load_spans`.
- What happens only once? `one_offs`.
"""
