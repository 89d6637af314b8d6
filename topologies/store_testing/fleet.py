"""Runs the further clusters of a stage in threads, and tells clusters when to stop."""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor, wait
from threading import Lock
from typing import Any, TypeVar

T = TypeVar("T")


class Dismissed(Exception):
    """Ends a cluster early, without blame. Its calls are still checked."""


class Fleet:
    """The clusters of one stage, by number. Cluster 0 runs in the calling thread."""

    def __init__(self) -> None:
        self._futures: list[Future[Any]] = []
        self._lock = Lock()
        self._survivor: int | None = None
        self._stopped = False

    def start(self, run: Callable[[int], T]) -> Future[T]:
        """Call `run` with the next number, in a new thread."""
        executor = ThreadPoolExecutor(1)
        future = executor.submit(run, len(self._futures) + 1)
        self._futures.append(future)
        executor.shutdown(wait=False)
        return future

    def check(self, number: int) -> None:
        """Raises Dismissed if this cluster must stop."""
        if self._stopped or self._survivor not in (None, number):
            raise Dismissed

    def leave_alone(self, number: int) -> bool:
        """Dismiss all other clusters. Return False if this one was alone already."""
        with self._lock:
            self.check(number)
            if not self._futures or self._survivor == number:
                return False
            self._survivor = number
            return True

    def stop(self) -> None:
        self._stopped = True

    def close(self) -> None:
        self.stop()
        wait(self._futures)
