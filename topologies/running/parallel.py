"""Chooses where simulations run: in this process, in the processes of `underlay.support.pool`, or on Dask."""

from __future__ import annotations

import gc
import os
import signal
import sys
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from functools import partial
from importlib import import_module
from typing import Any

from underlay.errors import InputError, Unavailable
from underlay.kernel.system import LINUX, cores
from underlay.support.garbage_collection import rare_collections
from underlay.support.pool import Workers, process_pool

WORKERS_MAX = 1024


def worker_count(asked: int | None = None) -> int:
    """`asked`, or the number of cores that this process may use. Raises InputError."""
    if asked is None:
        return cores()
    if not 1 <= asked <= WORKERS_MAX:
        raise InputError(f"cannot use {asked} workers", key="--workers", hint=f"use 1 to {WORKERS_MAX}")
    return asked


def local_workers(count: int | None = None) -> AbstractContextManager[Workers]:
    """Processes that start on demand and end with the block. A single worker is this process itself."""
    count = worker_count(count)
    return nullcontext(Workers()) if count == 1 else process_pool(count)


def prompt_workers(
    count: int, on_note: Callable[[Any], None], preload: Iterable[str] = ()
) -> AbstractContextManager[Workers]:
    """Like `local_workers`, but forks where that is safe, so that even one-second runs get faster.

    A fresh interpreter first repeats this process's imports. Forks share them, and the modules in `preload`.
    `on_note` is as in `underlay.support.pool.process_pool`.
    """
    if count == 1:
        return nullcontext(Workers())
    if not LINUX or threading.active_count() > 1:  # a thread might hold a lock
        return process_pool(count, on_note=on_note)
    with rare_collections():
        for module in preload:
            import_module(module)
    with suppress(AttributeError, OSError, ValueError):  # it may be missing or closed
        sys.stdout.flush()  # or each fork would print the buffer again
    return process_pool(count, partial(_prepare_fork, os.getpid()), on_note)


def _prepare_fork(parent: int) -> None:
    from underlay.kernel.processes import die_with_parent

    die_with_parent()
    # The parent may have died before the call above took effect.
    if os.getppid() != parent:
        os._exit(1)
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # Ctrl-C reaches all processes, and the parent ends them
    gc.freeze()  # a collection would copy every page that is shared with the parent


@contextmanager
def dask_workers(scheduler: str, *, one_each: bool = False, modules: Sequence[str] = ()) -> Iterator[Workers]:
    """The workers of the Dask scheduler at an address. Raises Unavailable, or RunFailed if they are lost.

    With `one_each`, no worker may take two tasks at once. All must be able to import the `modules`.
    """
    from underlay.support.dask_cluster import dask_cluster  # imports asyncio

    with dask_cluster(scheduler, modules=modules) as cluster:
        threads = cluster.threads()
        has_multithreaded_worker = sum(threads) > len(threads)
        if one_each and has_multithreaded_worker:
            hint = f"start one on each machine, as root, with `dask worker {scheduler} --nthreads 1`"
            raise Unavailable(
                "a Dask worker can run only one emulation at a time", key="--scheduler", hint=hint
            )
        yield Workers(max(1, sum(threads)), cluster.submit)
