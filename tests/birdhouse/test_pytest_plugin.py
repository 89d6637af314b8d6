"""The pytest plugin, as another project sees it."""

import os
import subprocess
import sys

import pytest

from tests.docs.manual import blocks

pytestmark = pytest.mark.integration


def test_loading_imports_nothing_else_of_birdhouse():
    code = (
        "import pytest, sys; old = set(sys.modules);"
        "import birdhouse.pytest_plugin; print(*sys.modules.keys() - old)"
    )
    loaded = subprocess.check_output([sys.executable, "-c", code], text=True).split()
    assert sorted(loaded) == ["birdhouse", "birdhouse.pytest_plugin"]


@pytest.mark.emulation
@pytest.mark.patient
@pytest.mark.needs("mosquitto_pub")
def test_the_manuals_example_works_and_a_failure_shows_the_logs(tmp_path):
    (example,) = (block for block in blocks("docs/failures/testing.md") if block.file == "test_pond.py")
    (tmp_path / example.file).write_text(f"{example.text}    raise ValueError('reached the end')\n")
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "--tb=short"],
        cwd=tmp_path,
        env={**os.environ, "TMPDIR": str(tmp_path)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert "ValueError: reached the end" in done.stdout, done.stdout
    log = done.stdout.partition("Captured hub-mosquitto.log call")[2]
    assert "connected from cam1 (clean session, keep-alive 60 s)" in log
    assert "disconnected" in log
    assert "New connection" not in log
    assert not list(tmp_path.glob("birdhouse-live-*"))
