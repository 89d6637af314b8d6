"""DuckDB in a process whose address space is limited."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.integration

SCRIPT = """
import os
from gateway.tables.database import connect
from underlay.kernel.system import limit_memory

limit_memory(16)
with connect() as database:
    print(database.sql("SELECT count(DISTINCT range) FROM range(1_000_000)").fetchall())
    print(len(os.listdir("/proc/self/task")), "thread")
bytes(8 << 20)
try:
    bytes(100 << 20)
except MemoryError:
    print("limited")
"""


def test_a_connection_starts_no_threads_and_leaves_the_process_its_limit():
    output = subprocess.check_output([sys.executable, "-c", SCRIPT], text=True)
    assert output.splitlines() == ["[(1000000,)]", "1 thread", "limited"]
