"""Maps a function over items in worker processes, or on a Dask cluster.

Workers are fresh interpreters that never import `__main__`, so a user's script needs no main guard. Unlike
those of `multiprocessing`, they exit when their parent is killed. Functions must be importable;
items and results must be picklable.
"""

from __future__ import annotations

import os
import pickle
import subprocess
import sys
import threading
import traceback
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import FIRST_COMPLETED, CancelledError, Future, ThreadPoolExecutor, wait
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from itertools import islice
from queue import SimpleQueue
from typing import Any, TypeVar

from underlay.errors import InputError, RunFailed, Unavailable

Item = TypeVar("Item")
Result = TypeVar("Result")

WORKERS_MAX = 1024
_START = (
    "import signal, sys; signal.signal(signal.SIGINT, signal.SIG_IGN); sys.path[:] = sys.argv[1:]; "
    "from topologies.running.parallel import serve; serve()"
)


@dataclass(frozen=True)
class Workers:
    """Runs `count` calls at a time. Items are drawn as workers become free, so memory stays flat."""

    count: int = 1
    submit: Callable[..., Future[Any]] | None = None
    """None runs the calls in this process."""

    def map(self, function: Callable[[Item], Result], items: Iterable[Item]) -> Iterator[Result]:
        """The results in the order of `items`. An exception is raised in its item's place."""
        if self.submit is None:
            yield from map(function, items)
            return
        pending: deque[Future[Result]] = deque()
        for item in items:
            pending.append(self.submit(function, item))
            if len(pending) >= 4 * self.count:
                yield pending.popleft().result()
        while pending:
            yield pending.popleft().result()

    def unordered(self, function: Callable[[Item], Result], items: Iterable[Item]) -> Iterator[Result]:
        """Each result as soon as it is ready."""
        if self.submit is None:
            yield from map(function, items)
            return
        rest = iter(items)
        pending = [self.submit(function, item) for item in islice(rest, 2 * self.count)]
        while pending:
            wait(pending, return_when=FIRST_COMPLETED)
            done = next(future for future in pending if future.done())
            pending.remove(done)
            yield done.result()
            pending += [self.submit(function, item) for item in islice(rest, 1)]


def parallel_map(
    function: Callable[[Item], Result], items: Iterable[Item], workers: int | None = None
) -> Iterator[Result]:
    """`map` over `workers` processes, by default one per core."""
    with local_workers(workers) as pool:
        yield from pool.map(function, items)


def worker_count(asked: int | None = None) -> int:
    """`asked`, or the number of cores that this process may use. Raises InputError."""
    if asked is None:
        return len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
    if not 1 <= asked <= WORKERS_MAX:
        raise InputError(f"cannot use {asked} workers", key="--workers", hint=f"use 1 to {WORKERS_MAX}")
    return asked


@contextmanager
def local_workers(count: int | None = None) -> Iterator[Workers]:
    """Processes that start on demand and end with the block. A single worker is this process itself."""
    count = worker_count(count)
    if count == 1:
        yield Workers()
        return
    processes = _Processes()
    with ThreadPoolExecutor(count) as threads:
        try:
            yield Workers(count, lambda function, item: threads.submit(processes.call, function, item))
        finally:
            processes.kill()
            threads.shutdown(cancel_futures=True)
            processes.close()


@contextmanager
def dask_workers(scheduler: str) -> Iterator[Workers]:
    """The workers of the Dask scheduler at an address. Raises Unavailable."""
    try:
        from distributed import Client, KilledWorker
    except ImportError as error:
        raise Unavailable("Dask is not installed", hint="pip install 'birdhouse[cluster]'") from error
    try:
        client = Client(scheduler, timeout=10, set_as_default=False)
    except (OSError, ValueError) as error:
        problem = f"no Dask scheduler answers at {scheduler}"
        raise Unavailable(problem, key="--scheduler", hint="start one with `dask scheduler`") from error
    with client:
        count = sum(client.nthreads().values())
        if not count:
            hint = f"start some with `dask worker {scheduler} --nworkers auto --nthreads 1`"
            raise Unavailable("the Dask scheduler has no workers", key="--scheduler", hint=hint)
        try:
            yield Workers(count, client.get_executor(pure=False).submit)
        except (KilledWorker, CancelledError) as error:
            raise RunFailed(f"the Dask cluster at {scheduler} lost a run: {error!r}") from error


class _Processes:
    """One worker process for each thread that calls."""

    def __init__(self) -> None:
        self._by_thread: dict[int, subprocess.Popen[bytes]] = {}
        self._lock = threading.Lock()
        self._killed = False

    def call(self, function: Callable[[Any], Any], item: Any) -> Any:
        process = self._own()
        assert process.stdin is not None
        assert process.stdout is not None
        request = pickle.dumps((function, item))
        try:
            pickle.dump(request, process.stdin)
            process.stdin.flush()
            reply = pickle.load(process.stdout)
        except (OSError, EOFError, pickle.UnpicklingError):
            raise RunFailed(
                f"a worker process ended with status {process.wait()}; if memory ran out, use fewer --workers"
            ) from None
        result, error = pickle.loads(reply)
        if error is not None:
            raise error
        return result

    def kill(self) -> None:
        with self._lock:
            self._killed = True
            for process in self._by_thread.values():
                process.kill()

    def close(self) -> None:
        for process in self._by_thread.values():
            with suppress(OSError), process:  # closes the pipes and waits
                pass

    def _own(self) -> subprocess.Popen[bytes]:
        thread = threading.get_ident()
        with self._lock:
            if self._killed:
                raise RunFailed("the workers were stopped")
            if thread not in self._by_thread:
                self._by_thread[thread] = subprocess.Popen(
                    [sys.executable, "-P", "-c", _START, *map(str, sys.path)],
                    stdin=subprocess.PIPE,
                    stdout=subprocess.PIPE,
                    env={"OPENBLAS_NUM_THREADS": "1", **os.environ},
                )
            return self._by_thread[thread]


def serve() -> None:
    """The main function of a worker: answer the requests on stdin until it is closed."""
    incoming, replies = os.fdopen(os.dup(0), "rb"), os.fdopen(os.dup(1), "wb")
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    os.dup2(2, 1)  # a job may print
    requests: SimpleQueue[bytes] = SimpleQueue()

    def read() -> None:
        with suppress(EOFError, pickle.UnpicklingError):
            while True:
                requests.put(pickle.load(incoming))
        os._exit(0)

    threading.Thread(target=read, daemon=True).start()
    with suppress(BrokenPipeError):
        while True:
            pickle.dump(_answer(requests.get()), replies)
            sys.stdout.flush()
            replies.flush()
    os._exit(0)


def _answer(request: bytes) -> bytes:
    try:
        function, item = pickle.loads(request)
        return pickle.dumps((function(item), None))
    except Exception as error:
        trace = traceback.format_exc()
        error.add_note(f"In a worker process:\n{trace}")
        try:
            return pickle.dumps((None, pickle.loads(pickle.dumps(error))))
        except Exception:  # not every exception survives pickling
            return pickle.dumps((None, RuntimeError(trace)))
