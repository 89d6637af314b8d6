"""A query leaves no copy of its input on the disk of its client."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.waiting import until

OWNER = """
import sys
from gateway.sql.database import open_database
with open_database() as (_, folder):
    (folder / "readings.jsonl").write_text("heron")
    print(folder, flush=True)
    sys.stdin.read()
"""


@pytest.mark.linux
@pytest.mark.integration
def test_the_folder_of_a_killed_query_is_removed(tmp_path):
    environment = os.environ | {"TMPDIR": str(tmp_path)}
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen(
        [sys.executable, "-c", OWNER], env=environment, start_new_session=True, **pipes
    ) as owner:
        folder = Path(owner.stdout.readline().strip())
        assert (folder / "readings.jsonl").exists()
        os.killpg(owner.pid, signal.SIGKILL)
    until(lambda: not folder.exists())
