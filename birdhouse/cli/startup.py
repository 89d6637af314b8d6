"""Shortens the start of a command. `bench/start.py` measures it."""

from __future__ import annotations

import gc
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager

_BLAS_THREADS = "OPENBLAS_NUM_THREADS"


@contextmanager
def loading() -> Iterator[None]:
    """Make the imports in the block cheaper.

    Classes and functions live until the process ends, so they are hidden from the garbage collector, which
    would scan them again and again. And numpy's OpenBLAS gets no threads: it would start one for each core,
    and they would spin for a while without ever getting work.
    """
    modules_before = len(sys.modules)
    gc_was_enabled = gc.isenabled()
    user_set_threads = _BLAS_THREADS in os.environ
    gc.disable()
    os.environ.setdefault(_BLAS_THREADS, "1")
    try:
        yield
    finally:
        if not user_set_threads:
            del os.environ[_BLAS_THREADS]  # the user's programs would inherit it
        if len(sys.modules) > modules_before:
            gc.freeze()
        if gc_was_enabled:
            gc.enable()
