"""Sorts readings by storage key in temporary files, so that memory does not grow with the input.

In that order each device's readings form large batches, and equal readings are adjacent.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Generator, Iterable, Iterator
from contextlib import ExitStack
from hashlib import blake2b
from itertools import chain, count
from pathlib import Path

from edge.observation import Observation
from gateway.identity import content_of
from gateway.mapreduce.model.sorted_runs import FAN_IN_MAX, Pair, grouped, merged, read_run, write_run

RUN_BYTES = 48 << 20
_PAIR_BYTES = 140
"""Python's overhead for a pair in memory."""
_FILE_BYTES = 4
"""Each value begins with the number of its file."""

Numbered = tuple[bytes, int]
"""An encoded observation, and its `Imported.copy`."""


class SortedReadings:
    """Call `add` for all readings, then `ordered`. Both may raise OSError."""

    def __init__(self, folder: Path, run_bytes: int = RUN_BYTES) -> None:
        self.stored_bytes_max = Counter[str]()
        """By kind, an upper bound of the size that the readings would have in the store."""
        self.digest = blake2b()
        """Of all readings, in the order in which they were added."""
        self._paths = (folder / str(n) for n in count())
        self._run_bytes = run_bytes
        self._runs: deque[Path] = deque()
        self._pairs: list[Pair] = []
        self._size_bytes = 0

    def add(self, file: int, observation: Observation) -> None:
        key, value = observation.key(), file.to_bytes(_FILE_BYTES) + observation.encode()
        self.digest.update(value)
        self._pairs.append((key, value))
        # Alternate keys and chunks add much less than the size itself.
        self.stored_bytes_max[observation.kind] += 2 * (len(key) + len(value))
        self._size_bytes += _PAIR_BYTES + len(key) + len(value)
        if self._size_bytes > self._run_bytes:
            self._write(sorted(self._pairs))
            self._pairs, self._size_bytes = [], 0

    def ordered(self, *, distinct: bool = False) -> Generator[Numbered, None, None]:
        """Yield the readings in order, and number the equal ones of each file.

        With `distinct`, a reading that several files have is yielded once.
        """
        while len(self._runs) > FAN_IN_MAX:
            paths = [self._runs.popleft() for _ in range(FAN_IN_MAX)]
            self._write(_merged(paths, []))
            for path in paths:
                path.unlink()
        for _, values in grouped(_merged(self._runs, sorted(self._pairs))):
            first, second = next(values), next(values, None)
            if second is None:
                yield first[_FILE_BYTES:], 0
            else:
                yield from _numbered(chain((first, second), values), distinct=distinct)

    def _write(self, pairs: Iterable[Pair]) -> None:
        path = next(self._paths)
        with path.open("wb") as file:
            write_run(file, pairs)
        self._runs.append(path)


def _merged(paths: Iterable[Path], in_memory: list[Pair]) -> Iterator[Pair]:
    with ExitStack() as opened:
        yield from merged([in_memory, *(read_run(opened.enter_context(path.open("rb"))) for path in paths)])


def _numbered(values: Iterable[bytes], *, distinct: bool) -> Iterator[Numbered]:
    seen = Counter[tuple[bytes, bytes]]()
    yielded = Counter[bytes]()
    for value in values:
        file, data = value[:_FILE_BYTES], value[_FILE_BYTES:]
        content = content_of(Observation.decode(data))
        copy = seen[file, content]
        seen[file, content] += 1
        if not distinct or copy == yielded[content]:
            yielded[content] += 1
            yield data, copy
