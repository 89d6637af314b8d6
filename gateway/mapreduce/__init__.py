"""MapReduce over stored observations and files. Job files import their names from this package.

Start with `api.job_runs`, which follows a job from its file to its result:

- `model` defines jobs, over the records and keys of `data`. `aggregates` has their statistics.
- `loading` reads a job's file, such as one of the ready-made `jobs`.
- `inputs` selects files or stored readings, and divides them into splits.
- `planning` prepares the input, and has `duplicates` mark the rows that it has twice.
- `executors` run the tasks on this machine, on Dask, or on a deployment's `engine`.
- `compute` runs a single task, with `columnar` as its fast path.
- `output` formats the result, and turns the tasks' `facts` into warnings.

`sql` is the job behind a query of the store, and `in_network` aggregates on the devices themselves.

The names are imported on first use: the aggregates need numpy, and a gateway without jobs does not.

Source: Dean and Ghemawat, "MapReduce: Simplified Data Processing on Large Clusters" (OSDI 2004).
"""

from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from gateway.mapreduce.aggregates import (
        Aggregate,
        Count,
        Coverage,
        Distinct,
        First,
        Gaps,
        Histogram,
        Increase,
        Integral,
        Last,
        Max,
        Mean,
        MeanDirection,
        Min,
        MinMax,
        Quantile,
        Sum,
        TimeOn,
        TimeWeightedMean,
        TopK,
        Variance,
    )
    from gateway.mapreduce.data.counters import count
    from gateway.mapreduce.data.errors import JobFailed
    from gateway.mapreduce.data.line import Line
    from gateway.mapreduce.data.records import Record
    from gateway.mapreduce.model.job import Job, JobSource
    from gateway.mapreduce.model.query import Observations
    from gateway.tables.options import TableOptions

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
    "Job",
    "JobFailed",
    "JobSource",
    "Last",
    "Line",
    "Max",
    "Mean",
    "MeanDirection",
    "Min",
    "MinMax",
    "Observations",
    "Quantile",
    "Record",
    "Sum",
    "TableOptions",
    "TimeOn",
    "TimeWeightedMean",
    "TopK",
    "Variance",
    "count",
]

_NOT_AGGREGATES = {
    "Job": "gateway.mapreduce.model.job",
    "JobFailed": "gateway.mapreduce.data.errors",
    "JobSource": "gateway.mapreduce.model.job",
    "Line": "gateway.mapreduce.data.line",
    "Observations": "gateway.mapreduce.model.query",
    "Record": "gateway.mapreduce.data.records",
    "TableOptions": "gateway.tables.options",
    "count": "gateway.mapreduce.data.counters",
}

if not TYPE_CHECKING:  # type checkers would otherwise accept misspelt names

    def __getattr__(name: str) -> object:
        if name not in __all__:
            raise AttributeError(f"module 'gateway.mapreduce' has no attribute {name!r}")
        return getattr(import_module(_NOT_AGGREGATES.get(name, "gateway.mapreduce.aggregates")), name)

    def __dir__() -> list[str]:
        return sorted({*globals(), *__all__})
