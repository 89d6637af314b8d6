"""Calls a function on all rows of the compared tables. Large inputs are processed in parallel."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace as replace_columns
from pathlib import Path
from typing import NamedTuple, TypeVar

import numpy as np
from msgspec.structs import replace

from gateway.mapreduce.columnar.batch import Batch
from gateway.mapreduce.compute.isolation import tune_memory
from gateway.mapreduce.duplicates.identity import Compared, WideColumn, batches_of
from gateway.mapreduce.inputs.splits import SPLIT_BYTES, FileSplit, InputPlan
from underlay.kernel.system import cores
from underlay.support.pool import process_pool

T = TypeVar("T")


class Workspace(NamedTuple):
    """The folder for temporary files, and whether a pass may start processes."""

    folder: Path
    may_fork: bool


class Task(NamedTuple):
    """A split of tables with the same fields."""

    split: FileSplit
    numbers: list[int]
    """`Compared.number` for each of the split's files."""
    columns: tuple[WideColumn, ...]
    output: Path
    """A temporary file that the task may write."""

    def batches(self, *, decodes: bool = True) -> Iterator[Batch]:
        """Rows whose `file` is their table's number."""
        numbers = np.array(self.numbers)
        for batch in batches_of(self.split, decodes=decodes):
            yield replace_columns(batch, file=numbers[batch.file], line=batch.sequence + 1)


def run_pass(function: Callable[[Task], T], tables: Sequence[Compared], workspace: Workspace) -> list[T]:
    """Call a function for each task. Raises BadFile."""
    files_by_shape: dict[tuple[object, tuple[WideColumn, ...]], list[FileSplit]] = {}
    for table in tables:
        fields = table.layout.fields, table.layout.named, table.layout.has_payloads
        file = replace(table.file, layout=table.layout)
        files_by_shape.setdefault((fields, table.columns), []).append(file)
    number_of = {table.file.path: table.number for table in tables}
    tasks: list[Task] = []
    for (_, columns), files in files_by_shape.items():
        for split in InputPlan(files=tuple(files)).splits(2 * SPLIT_BYTES):
            numbers = [number_of[file.path] for file in split.files]
            output = workspace.folder / str(len(tasks))
            tasks.append(Task(split, numbers, columns, output))
    # If no group of tables needed a second split, the input is small, and is read in this process.
    if len(tasks) == len(files_by_shape) or not workspace.may_fork:
        return list(map(function, tasks))
    with process_pool(min(cores(), len(tasks)), after_fork=tune_memory) as pool:
        return list(pool.map(function, tasks))
