"""Infers who converts the units of jobs and queries that do not state it. Import only from here.

If it misunderstands a job, that job should state `units`. Nothing here stops a job, and nothing runs for a
job that states them.

Over stored or exported readings in mixed units, some jobs convert themselves, and others rely on the engine.
Running their code on trial values tells them apart. No other package invents values.

- What does a job do with each unit? `value_trials`.
- What does an SQL query do? `queries`.
"""

from gateway.mapreduce.inference.queries import QueryTrials, names_unit
from gateway.mapreduce.inference.value_trials import JobTrials

__all__ = ["JobTrials", "QueryTrials", "names_unit"]
