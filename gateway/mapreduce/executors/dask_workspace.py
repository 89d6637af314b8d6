"""Reads a job's input on Dask's workers for planning and checking, with a task for each file or split.

The client runs the same planning code as for a local job, and gets only samples and summaries. The workers
share no folder, so a task's temporary file becomes its result, which Dask stores, spills and moves.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from concurrent.futures import Future
from functools import partial
from itertools import groupby
from operator import attrgetter, itemgetter
from pathlib import Path
from typing import Any, TypeVar

from gateway.mapreduce.compute.isolation import tune_memory
from gateway.mapreduce.duplicates.passes import Extent, Task, Workspace
from gateway.mapreduce.inputs.splits import CLUSTER_TASKS_MIN, FileSplit, InputPlan, as_bad_file, cut_into
from gateway.tables.layout import Layout
from gateway.tables.opening.blocks import parts, parts_key
from gateway.tables.opening.locations import pinned_name
from gateway.tables.opening.per_file import reading_with
from gateway.tables.opening.s3 import S3Path, fetching_once
from underlay.errors import InputError
from underlay.kernel.temporary import temporary_folder
from underlay.support.dask_cluster import DaskCluster
from underlay.support.pool import Workers, process_pool

T = TypeVar("T")
_Parts = dict[Hashable, list[tuple[int, int, int]]]
"""Results of `blocks.parts`, by `_parts_key`."""
SMALL_FILE_BYTES = 256 << 10
"""The client examines a local file of this size itself. Tasks and their samples would cost it more."""
_CALLS_PER_THREAD = 4
"""This many calls are started ahead, so that no worker waits for the client."""


class DaskWorkspace(Workspace):
    round_factor = 4

    def __init__(self, cluster: DaskCluster, split_bytes: int) -> None:
        super().__init__(Path(), may_fork=False)
        self.cluster = cluster
        self._split_bytes = split_bytes
        self._threads = max(1, sum(cluster.threads()))
        self._parts: _Parts = {}
        self._outputs: dict[str, Any] = {}
        """The Dask task that holds each temporary file of the latest pass."""

    def each_file(
        self, function: Callable[..., T], paths: Iterable[Path], *arguments: Iterable[Any]
    ) -> Iterator[T]:
        """Implements `per_file.each_file`."""
        pending: deque[Callable[[], T]] = deque()
        for path, *others in zip(paths, *arguments, strict=False):
            pending.append(self._begin(function, path, others))
            if len(pending) >= _CALLS_PER_THREAD * self._threads:
                yield pending.popleft()()
        while pending:
            yield pending.popleft()()

    def splits(self, files: Sequence[FileSplit]) -> list[FileSplit]:
        plan = InputPlan(files=tuple(files))
        return plan.splits(self._split_bytes, self._divide, tasks_min=CLUSTER_TASKS_MIN)

    def run(self, function: Callable[[Task], T], tasks: Sequence[Task], *, is_small: bool = False) -> list[T]:
        start = self.cluster.start
        self._outputs = {task.name: start(_run_task, function, task) for task in tasks}
        return self.cluster.gather([start(itemgetter(0), inputs=[done]) for done in self._outputs.values()])

    def read(self, function: Callable[[bytes], T], groups: Iterable[Sequence[Extent]]) -> Iterator[T]:
        shared = self.cluster.start(itemgetter(0), [function])  # it may be large, so it is sent once

        def submit(call: Callable[..., T], group: Sequence[Extent]) -> Future[T]:
            pieces = [
                self.cluster.start(_cut_out, list(extents), inputs=[self._outputs[name]])
                for name, extents in groupby(group, attrgetter("task"))
            ]
            return self.cluster.submit(call, inputs=[shared, *pieces])

        call: Callable[..., T] = _call_on_joined
        return Workers(self._threads, submit).map(call, groups)

    def _begin(self, function: Callable[..., T], path: Path, arguments: Sequence[Any]) -> Callable[[], T]:
        """Start a call of `each_file`, and return a function that gives its result."""

        def call_here() -> T:
            with reading_with(map):
                return function(path, *arguments)

        if not isinstance(path, S3Path) and path.is_file() and path.stat().st_size <= SMALL_FILE_BYTES:
            return call_here
        future = self.cluster.submit(_read_file, function, path.absolute(), arguments, self._split_bytes)
        return partial(self._result, future, path, call_here)

    def _result(self, future: Future[tuple[T, _Parts]], path: Path, call_here: Callable[[], T]) -> T:
        try:
            result, found_parts = future.result()
        except (InputError, OSError):
            if isinstance(path, S3Path):
                raise
            # The error should name the file as the user did. If only the worker lacks it, a map task says so.
            return call_here()
        self._parts |= found_parts
        return result

    def _divide(
        self, divide: Callable[[FileSplit], list[FileSplit]], files: Sequence[FileSplit]
    ) -> list[list[FileSplit]]:
        """Divide files, and read only those whose parts are not known yet."""
        keys = [_parts_key(file.file, file.layout) for file in files]
        unknown = {key: file for key, file in zip(keys, files, strict=True) if key not in self._parts}
        divided = self.cluster.gather([self.cluster.start(divide, file) for file in unknown.values()])
        for key, splits in zip(unknown, divided, strict=True):
            self._parts[key] = [(split.start, split.end, split.line) for split in splits]
        return [cut_into(file, self._parts[key]) for key, file in zip(keys, files, strict=True)]


def _parts_key(path: Path, layout: Layout | None) -> Hashable:
    return pinned_name(path), layout and parts_key(layout)


# --------------------------------------------------------------------------------------------- on the workers


def in_child(function: Callable[[Task], T], tasks: Sequence[Task]) -> list[T]:
    """Run tasks in a child process, so that the worker keeps none of their memory."""
    with process_pool(1, after_fork=tune_memory) as pool:
        return list(pool.map(function, tasks))


def _read_file(
    function: Callable[..., T], path: Path, arguments: Sequence[Any], split_bytes: int
) -> tuple[T, _Parts]:
    """Make one call of `each_file`. If that fetched a whole table, also divide it, which saves a transfer."""
    if not isinstance(path, S3Path):
        return function(path, *arguments), {}
    with fetching_once(path.stat().st_size):
        result = function(path, *arguments)
        layout = arguments[0] if arguments else None
        if isinstance(layout, Layout) and path.is_fetched():
            return result, {_parts_key(path, layout): parts(path, layout, split_bytes)}
    return result, {}


def prefetch(split: FileSplit) -> None:
    """Within `fetching_once`, fetch exactly a split's text. A reader would read ahead beyond its end."""
    for file in split.files:
        path = file.file
        is_parquet = file.layout and file.layout.container == "parquet"
        if isinstance(path, S3Path) and not is_parquet:
            with as_bad_file():
                path.prefetch(file.start, file.end)


def _run_task(function: Callable[[Task], T], task: Task) -> tuple[T, bytes]:
    with temporary_folder("birdhouse-job-") as folder, fetching_once(task.split.size):
        prefetch(task.split)
        task = task._replace(folder=Path(folder))
        (result,) = in_child(function, [task])
        return result, task.output.read_bytes() if task.output.exists() else b""


def _cut_out(extents: Sequence[Extent], done: tuple[object, bytes]) -> bytes:
    _, data = done
    return b"".join(data[extent.start : extent.end] for extent in extents)


def _call_on_joined(function: Callable[[bytes], T], *pieces: bytes) -> T:
    return function(b"".join(pieces))
