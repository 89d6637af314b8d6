"""The rules of size for a map task: when reading by columns pays, and how much memory it may use."""

from __future__ import annotations

from gateway.mapreduce.compute.requests import MapRequest
from gateway.mapreduce.compute.scratch import Scratch
from gateway.mapreduce.inputs.split_file import unpacks_to
from gateway.mapreduce.inputs.splits import FileSplit
from gateway.mapreduce.model.job import Job

COLUMNAR_BYTES_MIN: float = 1 << 17
"""A smaller input takes less time row by row than DuckDB needs to start."""


def is_worth_columns(given: str | FileSplit, scratch: Scratch) -> bool:
    """Whether the input is large enough to read by columns.

    Always false in the simulation (scratch in memory), whose traces must not depend on what is installed.
    """
    if scratch.path("") is None:
        return False
    if isinstance(given, str):
        with scratch.reading(given) as file:
            return unpacks_to(file, 2 * COLUMNAR_BYTES_MIN)  # twice the size of a row of CSV
    return is_large_enough(given)


def is_large_enough(split: FileSplit) -> bool:
    """Whether DuckDB reads a split faster than the row reader."""
    return sum(file.size * _expansion(file) for file in split.files) >= COLUMNAR_BYTES_MIN


def budget_of(order: MapRequest, job: Job) -> int:
    return min(order.budget_bytes, (job.memory_mb << 20) // 6)


def database_mb(job: Job) -> int:
    return max(128, job.memory_mb // 2)


def _expansion(split: FileSplit) -> int:
    """About how many bytes of text a byte of the file may stand for."""
    if split.layout and split.layout.container == "parquet":
        return 100
    if split.layout and split.layout.packing:
        return 8
    return 1
