"""Writes bugs that a process survives to its log. Other bugs end it, with a traceback (`process`)."""

from __future__ import annotations

import asyncio
import sys
import traceback
from contextlib import suppress


def log_internal_error(where: str, error: BaseException) -> None:
    """Write the error and its traceback to standard error."""
    text = "".join(traceback.format_exception(error))
    with suppress(OSError):  # The log may be on a full disk.
        print(f"internal error in {where}:\n{text}", end="", file=sys.stderr, flush=True)


def log_if_it_fails(task: asyncio.Task[None]) -> asyncio.Task[None]:
    """Log the exception of a task whose result nobody awaits. Returns the task.

    asyncio reports such an exception only when the task is garbage collected, and never after `cancel`.
    """
    task.add_done_callback(_log_failure)
    return task


def _log_failure(task: asyncio.Task[None]) -> None:
    error = None if task.cancelled() else task.exception()
    if error is not None:
        log_internal_error("a background task", error)
