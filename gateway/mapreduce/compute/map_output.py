"""Writes a map task's output as one sorted run for each partition, and merges runs.

A *run* is a file of sorted key-value pairs. A *spill* is a temporary run for each partition. A *block* is one
pair that holds the states of many keys (`columnar.states`).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import ExitStack
from heapq import merge
from zlib import crc32

import numpy as np

from gateway.mapreduce.columnar.states import States, has_columnar_states, key_ranges
from gateway.mapreduce.compute.scratch import Scratch
from gateway.mapreduce.data import keys
from gateway.mapreduce.data.sorted_runs import FAN_IN_MAX, Pair, read_run, write_run
from gateway.mapreduce.model.job import Job
from gateway.mapreduce.model.operators import Operator, UserCodeError, combined

_UNCOMBINED_MAX = 8
"""Up to this many spills of columnar states are not combined: shuffling them is cheaper."""
_BUFFERED_PAIRS_MAX = 1024


class MapOutput:
    """The files `<name>.0`, `<name>.1` and so on. All pairs and states must be given sorted."""

    def __init__(self, job: Job, scratch: Scratch, name: str) -> None:
        self._job = job
        self._scratch = scratch
        self._name = name
        self._spills = 0
        self._has_blocks = False

    def spill(self, run: States | Iterable[Pair]) -> None:
        prefix = f"{self._name}.spill{self._spills}"
        self._spills += 1
        if not isinstance(run, States):
            self._write(run, prefix)
            return
        self._has_blocks = True
        part_of = self._part_of if self._job.partition else crc32  # as in `Job.part_of`
        parts = np.fromiter(map(part_of, run.keys), np.int64) % self._job.reduces
        for part in range(self._job.reduces):
            with self._scratch.writing(f"{prefix}.{part}") as file:
                write_run(file, run.take(np.flatnonzero(parts == part)).blocks())

    def finish(self, last: Iterable[Pair]) -> tuple[int, ...]:
        """Write the final run of each partition and return the sizes."""
        if not self._spills:
            return self._write(last, self._name)
        combines = not self._has_blocks or self._spills > _UNCOMBINED_MAX
        self.spill(last)
        operator = self._job.does
        sizes: list[int] = []
        for part in range(self._job.reduces):
            runs = [f"{self._name}.spill{number}.{part}" for number in range(self._spills)]
            pairs = merged_runs(self._scratch, runs, f"{self._name}.m", operator)
            if combines:
                pairs = _combined(operator, pairs)
            with self._scratch.writing(f"{self._name}.{part}") as file:
                sizes.append(write_run(file, pairs))
        self._scratch.remove(f"{self._name}.spill")
        return tuple(sizes)

    def _write(self, pairs: Iterable[Pair], prefix: str) -> tuple[int, ...]:
        job = self._job
        parts = range(job.reduces)
        buffers: list[list[Pair]] = [[] for _ in parts]
        sizes = [0] * job.reduces
        with ExitStack() as open_files:
            files = [open_files.enter_context(self._scratch.writing(f"{prefix}.{part}")) for part in parts]
            for pair in pairs:
                packed_key, _ = pair
                if job.partition is None:
                    part = job.part_of(None, packed_key)
                else:
                    part = self._part_of(packed_key)
                batch = buffers[part]
                batch.append(pair)
                if len(batch) >= _BUFFERED_PAIRS_MAX:
                    sizes[part] += write_run(files[part], batch)
                    batch.clear()
            for part, batch in enumerate(buffers):
                sizes[part] += write_run(files[part], batch)
        return tuple(sizes)

    def _part_of(self, packed: bytes) -> int:
        key = keys.unpack(packed)
        try:
            return self._job.part_of(key, packed)
        except Exception as error:
            raise UserCodeError("partition", f"key {key!r}") from error


def merged_runs(scratch: Scratch, names: Iterable[str], temporary: str, operator: Operator) -> Iterator[Pair]:
    """Merge runs with at most `FAN_IN_MAX` open at once. `temporary` prefixes the intermediate files."""
    remaining = list(names)
    number = 0
    while len(remaining) > FAN_IN_MAX:
        to_merge, remaining = remaining[:FAN_IN_MAX], remaining[FAN_IN_MAX:]
        name = f"{temporary}{number}"
        number += 1
        with ExitStack() as open_files, scratch.writing(name) as file:
            pairs = merge(*[read_run(open_files.enter_context(scratch.reading(run))) for run in to_merge])
            write_run(file, _combined(operator, pairs))
        remaining.append(name)
    with ExitStack() as open_files:
        yield from merge(*[read_run(open_files.enter_context(scratch.reading(run))) for run in remaining])
    scratch.remove(temporary)


def _combined(operator: Operator, run: Iterator[Pair]) -> Iterator[Pair]:
    if has_columnar_states(operator):
        for states, pairs in key_ranges(operator, run):
            yield from merge(states.blocks(), combined(operator, pairs))
    elif operator.combines:
        yield from combined(operator, run)
    else:
        yield from run
