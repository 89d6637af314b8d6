"""Opens DuckDB in a process that may fork, or that has a limit on its address space.

By default a connection starts threads for I/O, and glibc reserves 72 MB of address space for each at a moment
that depends on the scheduler. A task's limit would then be hit by chance. A fork also inherits the locks of
such threads without the threads. These connections therefore do all work in the calling thread.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from importlib.util import find_spec
from typing import TYPE_CHECKING

from underlay.duckdb_guard import GUARD
from underlay.kernel.system import extra_memory

if TYPE_CHECKING:
    from duckdb import DuckDBPyConnection

_LIBRARY_MB = 128
"""Address space for DuckDB's code."""


def has_duckdb() -> bool:
    """Whether DuckDB is installed, and runs on this processor. Does not import it."""
    return find_spec("duckdb") is not None and not GUARD.crashes()


@contextmanager
def connect(memory_mb: int = 384) -> Iterator[DuckDBPyConnection]:
    """Open a private database in memory. Raises MemoryError if a query needs more than `memory_mb`.

    DuckDB enforces that limit itself. Its allocator reserves more than it uses, so twice as much is exempt
    from the limit of the process.
    """
    with extra_memory(_LIBRARY_MB + 2 * memory_mb):
        import duckdb  # noqa: PLC0415 - it may be missing, and takes 0.1 s

        with duckdb.connect(
            config={
                "threads": 1,
                "async_threads": 0,
                "memory_limit": f"{memory_mb}MiB",
                "temp_directory": "",
                "autoinstall_known_extensions": False,
                "enable_external_file_cache": False,
            }
        ) as database:
            hide_progress_bar(database)
            database.execute("SET parquet_metadata_cache = true")  # or each query parses the footer again
            try:
                yield database
            except duckdb.OutOfMemoryException as error:
                raise MemoryError(str(error)) from error


def hide_progress_bar(database: DuckDBPyConnection) -> None:
    """Switch the bar off if it is on. In Jupyter without ipywidgets it is off, and setting it is an error."""
    ((is_on,),) = database.execute("SELECT current_setting('enable_progress_bar')").fetchall()
    if is_on:
        database.execute("SET enable_progress_bar = false")
