"""Keeps what a job's code prints out of the result, which goes to standard output."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stdout


@contextmanager
def printing_to_stderr() -> Iterator[None]:
    """Send `print`, and a debugger's output, to standard error. Also works as a decorator."""
    if sys.stdout is sys.stderr:
        # Blocks in different threads can end in any order, so only the first may restore the stream.
        yield
        return
    with redirect_stdout(sys.stderr):
        yield
