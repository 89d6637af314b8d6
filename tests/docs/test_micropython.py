"""The test in examples/micropython fails for the buggy client and passes for the fixed one."""

import os
import re
import shutil
import subprocess
import sys
import textwrap

import pytest

from tests.docs.manual import ROOT, blocks, read
from tests.needs import skip_or_fail

EXAMPLE = ROOT / "examples/micropython"


@pytest.mark.emulation
@pytest.mark.patient
@pytest.mark.needs("mosquitto")
@pytest.mark.parametrize(
    ("client", "status", "output"),
    [
        ("buggy", 1, r"(?s)readings \[\d+(, \d+)+\] were taken but never stored.*offline, will retry"),
        ("fixed", 0, "1 passed"),
    ],
    ids=["buggy", "fixed"],
)
def test_only_the_buggy_client_loses_readings(client, status, output, tmp_path):
    path = os.pathsep.join([str(ROOT / ".venv/bin"), os.environ["PATH"]])
    if not shutil.which("micropython", path=path):
        skip_or_fail("MicroPython (`make dev` installs it)")
    result = subprocess.run(
        [sys.executable, "-m", "pytest", "-k", client, f"--basetemp={tmp_path / 'temp'}"],
        cwd=shutil.copytree(EXAMPLE, tmp_path / "project"),
        env=os.environ | {"PATH": path},
        stdout=subprocess.PIPE,
        text=True,
        check=False,
    )
    assert result.returncode == status, result.stdout
    assert re.search(output, result.stdout), result.stdout


def test_the_guide_quotes_the_example():
    test, buggy, fixed = (block for block in blocks("docs/failures/testing.md") if "sensor" in block.file)
    for block in (buggy, test, fixed):
        source = read(EXAMPLE / block.file)
        assert block.text in source or textwrap.indent(block.text, "    ") in source
