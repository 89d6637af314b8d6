"""Calls a function on all rows of the compared tables. Large inputs are processed in parallel."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace as replace_columns
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple, TypeVar

import numpy as np
from msgspec.structs import replace
from numpy.typing import NDArray

from gateway.mapreduce.columnar.batch import Batch
from gateway.mapreduce.compute.isolation import tune_memory
from gateway.mapreduce.duplicates.identity import Compared, WideColumn, batches_of
from gateway.mapreduce.duplicates.runs import starts_run
from gateway.mapreduce.inputs.splits import SPLIT_BYTES, FileSplit, InputPlan, as_one_split
from underlay.kernel.system import cores
from underlay.support.pool import process_pool

T = TypeVar("T")


class Extent(NamedTuple):
    """A range of the bytes that a task wrote to its `output`."""

    task: str
    start: int
    end: int


class Workspace:
    """Where passes run and keep their temporary files: on this machine, unless a subclass says otherwise."""

    round_factor = 1
    """Enlarges the groups of `read`, for a workspace in which each extent is expensive."""

    def __init__(self, folder: Path, may_fork: bool) -> None:
        self._folder = folder
        self._may_fork = may_fork

    def splits(self, files: Sequence[FileSplit]) -> list[FileSplit]:
        """Divide and group whole files."""
        return InputPlan(files=tuple(files)).splits(2 * SPLIT_BYTES)

    def run(self, function: Callable[[Task], T], tasks: Sequence[Task], *, is_small: bool = False) -> list[T]:
        """Call a function for each task. Their outputs replace those of the previous call."""
        tasks = [task._replace(folder=self._folder) for task in tasks]
        if is_small or not self._may_fork:
            return list(map(function, tasks))
        with process_pool(min(cores(), len(tasks)), after_fork=tune_memory) as pool:
            return list(pool.map(function, tasks))

    def read(self, function: Callable[[bytes], T], groups: Iterable[Sequence[Extent]]) -> Iterator[T]:
        """Call a function on the joined bytes of each group."""
        for extents in groups:
            yield function(b"".join(map(self._bytes_of, extents)))

    def _bytes_of(self, extent: Extent) -> bytes:
        with (self._folder / extent.task).open("rb") as file:
            file.seek(extent.start)
            return file.read(extent.end - extent.start)


class Task(NamedTuple):
    """A split of tables with the same fields."""

    split: FileSplit
    numbers: list[int]
    """`Compared.number` for each of the split's files."""
    columns: tuple[WideColumn, ...]
    name: str = ""
    """Distinguishes the outputs of a pass."""
    folder: Path = Path()
    """Set by the workspace, on the machine that runs the task."""

    @property
    def output(self) -> Path:
        """A temporary file that the task may write."""
        return self.folder / self.name

    def batches(self, *, decodes: bool = True) -> Iterator[Batch]:
        """Rows whose `file` is their table's number."""
        numbers = np.array(self.numbers)
        for batch in batches_of(self.split, decodes=decodes):
            yield replace_columns(batch, file=numbers[batch.file], line=batch.sequence + 1)


Survey = Callable[[Callable[[Task], Any], Sequence[Compared]], list[Any]]
"""Runs a pass whose tasks write no output, like `run_pass`."""


def run_pass(function: Callable[[Task], T], tables: Sequence[Compared], workspace: Workspace) -> list[T]:
    """Call a function for each task. Raises BadFile."""
    files_by_shape = _by_shape(tables)
    number_of = {table.file.path: table.number for table in tables}
    tasks: list[Task] = []
    for (_, columns), files in files_by_shape.items():
        for split in workspace.splits(files):
            numbers = [number_of[file.path] for file in split.files]
            tasks.append(Task(split, numbers, columns, name=str(len(tasks))))
    # If no group of tables needed a second split, the input is small.
    return workspace.run(function, tasks, is_small=len(tasks) == len(files_by_shape))


def write_by_table(
    rows_of: Callable[[Batch, Task], NDArray[Any]],
    tables: Sequence[Compared],
    workspace: Workspace,
    *,
    decodes: bool = True,
) -> dict[int, list[Extent]]:
    """Write an array element for each row. Return the extents by `Compared.number`. Raises BadFile."""
    extents: dict[int, list[Extent]] = {}
    for written in run_pass(partial(_write_rows, rows_of, decodes=decodes), tables, workspace):
        for number, extent in written:
            extents.setdefault(number, []).append(extent)
    return extents


def _write_rows(
    rows_of: Callable[[Batch, Task], NDArray[Any]], task: Task, *, decodes: bool
) -> list[tuple[int, Extent]]:
    extents = []
    with task.output.open("wb") as file:
        for batch in task.batches(decodes=decodes):
            rows = rows_of(batch, task)
            starts = np.flatnonzero(starts_run(batch.file))
            for number, part in zip(batch.file[starts].tolist(), np.split(rows, starts[1:]), strict=True):
                extents.append((number, Extent(task.name, file.tell(), file.tell() + part.nbytes)))
                file.write(part.data)
    return extents


def tasks_within(split: FileSplit, by_path: Mapping[str, Compared]) -> list[Task]:
    """The tasks of a `Survey` that read the same bytes as one of the job's splits."""
    tables = [by_path[file.path]._replace(file=file) for file in split.files if file.path in by_path]
    return [
        Task(as_one_split(files), [by_path[file.path].number for file in files], columns)
        for (_, columns), files in _by_shape(tables).items()
    ]


def _by_shape(tables: Sequence[Compared]) -> dict[tuple[object, tuple[WideColumn, ...]], list[FileSplit]]:
    files: dict[tuple[object, tuple[WideColumn, ...]], list[FileSplit]] = {}
    for table in tables:
        fields = table.layout.fields, table.layout.named, table.layout.has_payloads
        files.setdefault((fields, table.columns), []).append(replace(table.file, layout=table.layout))
    return files
