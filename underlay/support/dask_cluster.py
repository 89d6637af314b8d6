"""Runs calls on Dask, and reports the loss of the scheduler or of all workers as one error.

Dask itself waits forever for a new worker, and reports a lost scheduler in a different way for each call.
So every wait for a result also waits for a watchdog, which runs on the event loop of Dask's client.
"""

# This is not a node, so it may use threads and clocks; Dask is an extra.
# ruff: noqa: TID251, PLC0415

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from concurrent.futures import Future, wait
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING, Any, cast
from uuid import uuid4

from underlay.errors import RunFailed, Unavailable
from underlay.support.dask_release import Installation, guarded, own_installation, probe
from underlay.support.pool import dask_client
from underlay.support.stages import announce

if TYPE_CHECKING:
    from distributed import Client
    from distributed import Future as Task

NO_WORKERS_S_MAX = 15.0
"""How long a cluster may have no worker. Dask needs a few seconds to restart one that has died."""
SILENCE_S_MAX = 30.0
"""How long the scheduler may take to answer. A machine that loses power does not close its connections."""
_POLL_S = 0.5


class ClusterFailed(RunFailed):
    """The Dask cluster cannot finish the work."""


@contextmanager
def dask_cluster(scheduler: str, workers: int = 1, modules: Sequence[str] = ()) -> Iterator[DaskCluster]:
    """Connect like `underlay.support.pool.dask_client`.

    Raises Unavailable, also if the cluster has another release or a worker cannot import the `modules`.
    """
    logger = logging.getLogger("distributed.client")
    clients: list[Client] = []  # empty until the connection is made

    def is_connected(_: logging.LogRecord) -> bool:
        """Filter the log of a disconnected client, which has a traceback for each attempt to reconnect."""
        return all(client.status == "running" for client in clients)

    logger.addFilter(is_connected)
    try:
        with dask_client(scheduler, workers) as client:
            clients.append(client)
            cluster = DaskCluster(client, modules)
            if scheduler:
                cluster.check()
            yield cluster
    finally:
        logger.removeFilter(is_connected)


class DaskCluster:
    """A watched connection, which ends with its client. Its methods and futures raise ClusterFailed."""

    def __init__(self, client: Client, modules: Sequence[str] = ()) -> None:
        assert client.scheduler is not None
        self._client = client
        self._modules = [probe.__module__, *modules]
        self._address = client.scheduler.address
        self._loop = cast("Any", client.loop).asyncio_loop
        self._watchdog: asyncio.Task[ClusterFailed] | None = None

    def threads(self) -> list[int]:
        """The number of threads of each worker."""
        return list(asyncio.run_coroutine_threadsafe(self._threads(), self._loop).result().values())

    def check(self) -> None:
        """Raise Unavailable if the scheduler or a worker cannot run our tasks. This sends no task."""
        error = asyncio.run_coroutine_threadsafe(self._unsuitable(), self._loop).result()
        if error:
            raise error

    def start(
        self, function: Callable[..., Any], *arguments: Any, inputs: Sequence[Task[Any]] = ()
    ) -> Task[Any]:
        """Start a call whose result stays on its worker.

        The results of `inputs` are passed after the `arguments`. No task names a preferred worker: if all
        workers are lost, Dask gives such a task to none of their replacements.
        """
        from distributed.protocol.pickle import dumps

        code, names = guarded(dumps(partial(function, *arguments)), inputs)
        # Dask estimates a task's duration from others whose keys begin alike.
        key = f"{_name_of(function, *arguments[:1])}-{uuid4().hex}"
        try:
            return self._client.submit(eval, code, names, key=key)
        except Exception as error:
            if self._client.status == "running":
                raise
            raise self._scheduler_lost() from error

    def gather(self, tasks: Sequence[Task[Any]], stage: str = "") -> list[Any]:
        """Wait for the results of tasks. With a `stage`, announce how many are done."""
        results = asyncio.run_coroutine_threadsafe(self._results(tasks), self._loop)
        while stage and not results.done():
            announce(stage, sum(task.done() for task in tasks), len(tasks))
            wait([results], timeout=0.25)
        return results.result()

    def submit(self, function: Callable[..., Any], *arguments: Any, **options: Any) -> Future[Any]:
        """Start a call and fetch its result, like `Executor.submit`. The `options` are those of `start`."""
        task = self.start(function, *arguments, **options)

        async def result() -> Any:
            results = await self._results([task])
            return results[0]

        return asyncio.run_coroutine_threadsafe(result(), self._loop)

    async def _results(self, tasks: Sequence[Task[Any]]) -> list[Any]:
        """Wait for the tasks. Raises a task's own error, or ClusterFailed if Dask is the cause."""
        from distributed import KilledWorker

        outcome = await self._watched(self._client.gather(list(tasks), asynchronous=True))
        if not isinstance(outcome, BaseException):
            return list(outcome)
        if isinstance(outcome, KilledWorker):
            raise ClusterFailed(
                f"the workers of the Dask scheduler at {self._address} died repeatedly during one task "
                "(see their logs; memory may have run out)"
            ) from outcome
        if isinstance(outcome, ImportError):
            error = await self._unsuitable()  # such a worker may have joined since the check
            if error:
                raise ClusterFailed(str(error)) from outcome
        call_raised = any(task.status == "error" for task in tasks)
        if not call_raised:
            await self._threads()  # raises if the scheduler is gone
            if isinstance(outcome, OSError) or any(task.cancelled() for task in tasks):
                raise ClusterFailed(
                    f"the Dask scheduler at {self._address} dropped a task (it may have been restarted)"
                ) from outcome
        raise outcome

    async def _unsuitable(self) -> Unavailable | None:
        calls = asyncio.gather(
            self._client.run_on_scheduler(eval, *probe(()), asynchronous=True),
            # A worker that has just died is no reason to stop.
            self._client.run(eval, *probe(self._modules), on_error="ignore", asynchronous=True),
        )
        outcome = await self._watched(calls)
        if isinstance(outcome, BaseException):
            await self._threads()  # raises if the scheduler is gone
            raise ClusterFailed(f"the Dask cluster at {self._address} did not report its versions: {outcome}")
        of_scheduler, of_workers = outcome
        answers = {f"scheduler at {self._address}": of_scheduler}
        answers |= {f"worker at {address}": of_workers[address] for address in sorted(of_workers)}
        problems = [(name, Installation(*fields).problem()) for name, fields in answers.items()]
        unsuitable = [f"the Dask {name} {problem}" for name, problem in problems if problem]
        if not unsuitable:
            return None
        problem, *others = unsuitable
        if others:
            problem += f", and {len(others)} more of the workers cannot run the tasks either"
        hint = f"install Birdhouse {own_installation().release} there, with the same extras, and restart it"
        return Unavailable(problem, key="--scheduler", hint=hint)

    async def _watched(self, call: Awaitable[Any]) -> Any:
        """Return the result or the exception of a call. Raises ClusterFailed if the cluster is lost first."""
        if self._watchdog is None:
            self._watchdog = asyncio.create_task(self._watch())
        # With return_exceptions, asyncio does not log an error that arrives after the watchdog fired.
        fetch = asyncio.gather(call, return_exceptions=True)
        either: list[asyncio.Future[Any]] = [fetch, self._watchdog]
        await asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED)
        if not fetch.done():
            raise self._watchdog.result()
        (outcome,) = fetch.result()
        return outcome

    async def _watch(self) -> ClusterFailed:
        """Return the error once the cluster is lost."""
        worker_seen_s = time.monotonic()
        while True:
            try:
                threads = await self._threads()
            except ClusterFailed as error:
                return error
            if threads:
                worker_seen_s = time.monotonic()
            elif time.monotonic() - worker_seen_s > NO_WORKERS_S_MAX:
                return ClusterFailed(
                    f"the Dask scheduler at {self._address} lost its last worker, and none joined within "
                    f"{NO_WORKERS_S_MAX:g} s (start one with `dask worker {self._address} --nthreads 1`, "
                    "then run the command again)"
                )
            await asyncio.sleep(_POLL_S)

    async def _threads(self) -> dict[str, int]:
        if self._client.status != "running":
            raise self._scheduler_lost()
        try:
            async with asyncio.timeout(SILENCE_S_MAX):
                return dict(await self._client.nthreads(asynchronous=True))
        except (OSError, RuntimeError) as error:  # a closed pool of connections raises RuntimeError
            raise self._scheduler_lost() from error

    def _scheduler_lost(self) -> ClusterFailed:
        return ClusterFailed(
            f"lost the connection to the Dask scheduler at {self._address} "
            "(check that it is running, then run the command again)"
        )


def _name_of(*parts: object) -> str:
    """Name a task after the functions among `parts`."""
    functions = [part.func if isinstance(part, partial) else part for part in parts if callable(part)]
    return "_".join(
        getattr(function, "__name__", type(function).__name__).strip("_") for function in functions
    )
