"""A printed command starts the same installation again."""

import sys

import pytest

from underlay.kernel.users import NOBODY
from underlay.support import launcher


@pytest.mark.parametrize(
    ("caller", "path", "expected"),
    [
        pytest.param(NOBODY, "own", ("sudo", "{}/own/birdhouse"), id="sudo"),
        pytest.param(None, "own", ("birdhouse",), id="on the PATH"),
        pytest.param(None, "empty", ("{}/own/birdhouse",), id="not on the PATH"),
        pytest.param(None, "other", ("{}/own/birdhouse",), id="another installation is on the PATH"),
    ],
)
def test_launcher(tmp_path, monkeypatch, caller, path, expected):
    for name in ("own", "other"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "birdhouse").touch(0o755)
    monkeypatch.setattr(sys, "executable", str(tmp_path / "own/python"))
    monkeypatch.setattr(launcher, "sudo_caller", lambda: caller)
    monkeypatch.setenv("PATH", str(tmp_path / path))
    assert launcher.launcher() == tuple(word.format(tmp_path) for word in expected)
